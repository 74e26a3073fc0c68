//! Table tests for configuration parsing and for the errors and their locations.

use std::collections::BTreeSet;
use std::time::Duration;

use super::keys::KeyDefault;
use super::registry::KEYS;
use super::*;

const NEEDED: &str = "[node]\nregion = \"us-east-1\"\naccount = \"123456789012\"\n";

/// Loads a configuration from the given file contents, variables and flags.
fn load_config(text: &str, variables: &[(&str, &str)], flags: &[&str]) -> Result<Settings, Vec<String>> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("b.toml");
    std::fs::write(&path, text).unwrap();
    let sources = ConfigSources {
        file: Some(path.clone()),
        variables: variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
        ..ConfigSources::default()
    };
    let shorter = |problem: &ConfigError| problem.to_string().replace(&path.display().to_string(), "b.toml");
    read(&sources).map_err(|refused| refused.0.iter().map(shorter).collect())
}

fn check(text: &str, expected: &[&str]) {
    assert_eq!(load_config(text, &[], &[]).err().unwrap_or_default(), expected, "{text}");
}

#[test]
fn config_errors_report_their_line() {
    let node = |more: &str| format!("{NEEDED}{more}\n");
    check(NEEDED, &[]);
    check(&node("dta = \"/x\""), &["b.toml:4: unknown key `dta` in `[node]`; did you mean `data`?"]);
    check(&node("grpc = \"127.0.0.1:1\""), &["b.toml:4: unknown key `grpc` in `[node]`; did you mean `listen.grpc`?"]);
    check(&node("password = \"x\""), &["b.toml:4: unknown key `password` in `[node]`"]);
    check(&node("[lsten]\ngrpc = 1"), &["b.toml:4: unknown section `[lsten]`; did you mean `listen`?"]);
    check(&node("[elsewhere]"), &["b.toml:4: unknown section `[elsewhere]`"]);
    check(
        &format!("zone = \"a\"\n{NEEDED}"),
        &["b.toml:1: `zone` must be inside a section; did you mean `node.zone`?"],
    );
    check(&node("id = 0"), &["b.toml:4: `node.id` must be a whole number of at least 1; found `0`"]);
    check(&node("id = \"1\""), &["b.toml:4: `node.id` must be a whole number of at least 1; found a value in quotes"]);
    check(&node("id = -1"), &["b.toml:4: `node.id` must be a whole number of at least 1; found `-1`"]);
    check(&node("groups = 257"), &["b.toml:4: `node.groups` must be a whole number from 1 to 256; found `257`"]);
    check(
        &node("[history]\nmax_age = \"5s\""),
        &["b.toml:5: `history.max_age` must be from `1m` to `365d`; found `5s`"],
    );
    check(&node("zone = \"a b\""), &["b.toml:4: `node.zone` must match `[A-Za-z0-9._-]{1,64}`"]);
    check(&node("zone = \"\""), &["b.toml:4: `node.zone` must be a non-empty string"]);
    check(&node("partition = \"gcp\""), &["b.toml:4: `node.partition` must match `aws[\\w-]*`"]);
    let address = "must be `address:port`, for example `127.0.0.1:6470` or `[::1]:6470`; found `localhost:1`";
    check(&node("[listen]\ngrpc = \"localhost:1\""), &[&format!("b.toml:5: `listen.grpc` {address}")]);
    check(
        &node("[log]\nlevel = \"loud\""),
        &["b.toml:5: `log.level` must be one of `error`, `warn`, `info`, `debug`, `trace`; found `loud`"],
    );
    check(
        &node("[listen]\nadmin_exposed = \"yes\""),
        &["b.toml:5: `listen.admin_exposed` must be `true` or `false`; found a value in quotes"],
    );
    check(
        &node("[tls]\ncrls = \"a.pem\""),
        &["b.toml:5: `tls.crls` must be a list of strings; found a value without `[` and `]`"],
    );
    check(&node("[tls]\ncrls = [1]"), &["b.toml:5: `tls.crls` must be a list of non-empty strings"]);
    check(&node("[tls]\nnames = []"), &["b.toml:5: `tls.names` must contain at least one name"]);
    check("", &["configuration: `node.account` must be set", "configuration: `node.region` must be set"]);
    check("[node]\nregion = \"us-east-1\"\naccount = \"12\"", &["b.toml:3: `node.account` must have twelve digits"]);
    let region = "b.toml:2: `node.region` must match `[a-z]+-[a-z]+-[\\w-]+`";
    check("[node]\nregion = \"moon\"\naccount = \"123456789012\"", &[region]);
}

#[test]
fn all_config_errors_are_reported_together() {
    let text = "[node]\nregion = 5\nzoen = \"a\"\n[limits]\ncalls = 0\n[nowhere]\n";
    check(
        text,
        &[
            "b.toml:2: `node.region` must be a non-empty string; found a number without quotes",
            "b.toml:3: unknown key `zoen` in `[node]`; did you mean `zone`?",
            "b.toml:5: `limits.calls` must be a whole number from 1 to 1000000; found `0`",
            "b.toml:6: unknown section `[nowhere]`",
            "configuration: `node.account` must be set",
        ],
    );
}

#[test]
fn toml_syntax_errors_report_their_line() {
    for (text, line) in [("[node\n", 1), ("[node]\nid = = 1\n", 2), ("[node]\nid = 1\nid = 2\n", 3)] {
        let problems = load_config(&format!("{text}{}", NEEDED.replace("[node]\n", "")), &[], &[]).unwrap_err();
        assert!(
            problems.iter().any(|problem| problem.starts_with(&format!("b.toml:{line}: "))),
            "{text}: {problems:?}"
        );
    }
    let refused =
        read(&ConfigSources { file: Some("/nowhere/b.toml".into()), ..ConfigSources::default() }).unwrap_err();
    assert!(refused.to_string().starts_with("/nowhere/b.toml: cannot read the file: "), "{refused}");
}

#[test]
fn conflicting_settings_are_reported() {
    let with = |more: &str| load_config(&format!("{NEEDED}{more}"), &[], &[]).unwrap_err().join(" | ");
    let exposed = with("[listen]\nadmin = \"0.0.0.0:6472\"");
    assert!(
        exposed.starts_with("b.toml:5: `listen.admin` is `0.0.0.0:6472`, which is not a loopback address"),
        "{exposed}"
    );
    load_config(&format!("{NEEDED}[listen]\nadmin = \"0.0.0.0:6472\"\nadmin_exposed = true"), &[], &[]).unwrap();
    let nowhere = with("[listen]\npeer = \"0.0.0.0:6473\"");
    assert!(
        nowhere.contains("`peers.address` must be set, because `listen.peer` is the wildcard address `0.0.0.0:6473`"),
        "{nowhere}"
    );
    for (said, part) in [
        ("address = \"n1\"", "`peers.address` must be `host:port`: it has no port"),
        ("address = \"n1:0\"", "the port is invalid"),
        ("seeds = [\"n1:6473\"]", "`n1:6473` must be `N=host:port`"),
        ("seeds = [\"0=n1:6473\"]", "must be `N=host:port`"),
        ("seeds = [\"1=a:1\", \"1=b:1\"]", "names node `1` twice"),
    ] {
        let told = with(&format!("[peers]\n{said}"));
        assert!(told.starts_with("b.toml:5: ") && told.contains(part), "{said}: {told}");
    }
    let inside = with("[keys]\nroot = \"/var/lib/bascule/keys/root.key\"");
    assert!(inside.ends_with("must be outside the data folder `/var/lib/bascule`"), "{inside}");
    let inside = with("[delivery]\nlog_folder = \"/var/lib/bascule/logs\"");
    assert!(inside.contains("`delivery.log_folder` is"), "{inside}");
    let grows = with("[raft]\nheartbeat_ms = 600");
    assert!(grows.contains("must be less than `raft.election_min_ms`"), "{grows}");
    let partly = with("[tls]\ncertificate = \"a.pem\"");
    assert!(partly.contains("must be set together"), "{partly}");
    let operator = with("[tls]\noperators = [\"me\"]");
    assert!(operator.starts_with("b.toml:5: `tls.operators`: `me` is not a workload's SPIFFE ID"), "{operator}");
    let range = with("[delivery]\nallow_private = [\"10.0.0.0/99\"]");
    assert!(range.starts_with("b.toml:5: `delivery.allow_private`: "), "{range}");
}

#[test]
fn later_config_sources_override_earlier_ones() {
    let text = format!("{NEEDED}zone = \"file\"\nid = 2\n[limits]\ncalls = 7\n");
    let variables = [("BASCULE__NODE__ID", "3"), ("BASCULE__NODE__ZONE", "variable"), ("OTHER__NODE__ID", "x")];
    let settings = load_config(&text, &variables, &["node.id=4", "tls.names=a,b", "limits.stop_ms=2_000"]).unwrap();
    assert_eq!(settings.node.id.0, 4);
    assert_eq!(settings.node.zone, "variable");
    assert_eq!(settings.limits.calls, 7);
    assert_eq!(settings.limits.connections, 4_096);
    assert_eq!(settings.limits.stop, Duration::from_secs(2));
    assert_eq!(settings.tls.names, ["a", "b"]);
    let variables = [("BASCULE__NODE__DAAT", "/x"), ("BASCULE__LOG__LEVEL", "loud"), ("BASCULE__", "")];
    let problems = load_config(NEEDED, &variables, &["node.zne=a", "zone"]).unwrap_err();
    assert_eq!(
        problems,
        [
            "environment BASCULE__NODE__DAAT: unknown configuration variable; did you mean `BASCULE__NODE__DATA`?",
            "environment BASCULE__LOG__LEVEL: `log.level` must be one of `error`, `warn`, `info`, `debug`, `trace`; found `loud`",
            "environment BASCULE__: unknown configuration variable",
            "flag node.zne: unknown key `node.zne`; did you mean `node.zone`?",
            "flag zone: expected the form `section.key=value`",
        ]
    );
}

#[test]
fn values_fixed_by_a_subcommand_cannot_be_overridden() {
    let of = |variables: Vec<(String, String)>| ConfigSources {
        defaults: vec![("node.region", "us-east-1".into()), ("node.account", "000000000000".into())],
        variables,
        forced: vec![("node.data", "/d".into())],
        ..ConfigSources::default()
    };
    assert_eq!(read(&of(Vec::new())).unwrap().node.data, Path::new("/d"));
    let refused = read(&of(vec![("BASCULE__NODE__DATA".into(), "/e".into())])).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "environment BASCULE__NODE__DATA: `node.data` cannot be set, because this command chooses its value"
    );
}

#[test]
fn advertised_address_defaults_to_the_listen_address() {
    for (more, address, seeds) in [
        ("", Some("127.0.0.1:6473"), 0),
        ("[listen]\npeer = \"10.0.0.1:7\"", Some("10.0.0.1:7"), 0),
        ("[listen]\npeer = \"127.0.0.1:0\"", None, 0),
        (
            "[listen]\npeer = \"[::]:7\"\n[peers]\naddress = \"n1.test:8\"\nseeds = [\"2=a:1\", \"3=[::1]:2\"]",
            Some("n1.test:8"),
            2,
        ),
    ] {
        let peers = load_config(&format!("{NEEDED}{more}"), &[], &[]).unwrap().peers;
        assert_eq!((peers.address.as_deref(), peers.seeds.len()), (address, seeds), "{more}");
    }
}

#[test]
fn subcommand_can_omit_a_default() {
    let of = |flags: &[&str]| ConfigSources {
        defaults: vec![("node.region", "us-east-1".into()), ("node.account", "000000000000".into())],
        flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
        omitted: vec!["listen.peer"],
        ..ConfigSources::default()
    };
    assert_eq!(read(&of(&[])).unwrap().listen.peer, None);
    assert!(read(&of(&["listen.peer=127.0.0.1:0"])).unwrap().listen.peer.is_some());
    assert!(is_set(&of(&["node.id=2"]), "node.id") && !is_set(&of(&[]), "node.id") && !is_set(&of(&[]), "node.region"));
}

#[test]
fn relative_paths_resolve_against_the_config_folder() {
    let settings = load_config(&format!("{NEEDED}data = \"d\"\n[keys]\nroot = \"k\""), &[], &[]).unwrap();
    assert_eq!(settings.node.data.parent(), settings.root_key.parent());
    assert!(settings.node.data.is_absolute());
}

#[test]
fn example_config_is_valid_and_lists_every_default() {
    let path = std::path::absolute("../../config/basculed.toml").unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    let example = read(&ConfigSources { file: Some(path), ..ConfigSources::default() }).unwrap();
    // Apart from the required keys, every value in the example must equal its default.
    let bare = load_config("[node]\nregion = \"eu-central-1\"\naccount = \"000000000000\"\n", &[], &[]).unwrap();
    assert_eq!(example, bare);
    let mut section = "";
    let mut said = BTreeSet::new();
    for line in text.lines() {
        let line = line.strip_prefix("# ").unwrap_or(line);
        if let Some(name) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            section = name;
        }
        said.extend(line.split_once(" = ").map(|(key, _)| format!("{section}.{key}")));
    }
    for key in KEYS {
        assert!(said.contains(key.name), "config/basculed.toml says nothing of `{}`", key.name);
    }
    let optional = KEYS.iter().filter(|key| key.default == KeyDefault::Unset).count();
    assert_eq!(text.lines().filter(|line| commented(line).is_some()).count(), optional);
}

/// Returns the `key = value` of a commented-out line in the example.
fn commented(line: &str) -> Option<&str> {
    let starts = [
        "address = ",
        "api_url = ",
        "aws = ",
        "console = ",
        "endpoint = ",
        "oidc_",
        "provider = ",
        "recovery_",
        "region = ",
        "token_issuer = ",
        "url = ",
    ];
    line.strip_prefix("# ").filter(|rest| rest.contains(" = \"/") || starts.iter().any(|start| rest.starts_with(start)))
}

#[test]
fn commented_out_example_settings_are_valid() {
    let path = std::path::absolute("../../config/basculed.toml").unwrap();
    let text = std::fs::read_to_string(path).unwrap();
    let key = bascule_keyring::recovery::RecoveryKey::generate(&crate::process::system::System).unwrap();
    let text = text.replace("PUBLIC KEY", &key.public().to_string());
    let uncommented: Vec<&str> = text
        .lines()
        .map(|line| commented(line).unwrap_or(line))
        .map(|line| match line {
            "operators = []" => "operators = [\"spiffe://a/b\"]",
            "oidc_roles = []" => "oidc_roles = [\"arn:aws:iam::000000000000:role/a\"]",
            // It excludes `secret_file`.
            "provider = \"company-vault\"" => "",
            _ => line,
        })
        .collect();
    let settings = load_config(&uncommented.join("\n"), &[], &[]).unwrap();
    assert!(settings.tls.external && settings.delivery.roots.is_some() && settings.delivery.log_folder.is_some());
}

#[test]
fn incomplete_seals_and_certificates_are_refused() {
    for (text, expected) in [
        ("[seal]\nprovider = 'p'", "a seal needs `keys.recovery_public_key`"),
        ("[seal]\nprovider = 'p'\nsecret_file = '/s'", "only one of"),
        ("[keys]\nrecovery_public_key = 'bascule-recovery-private-1 5ec2e7'", "is not a public recovery key"),
        ("[tls]\naws_key = '/k'", "`tls.aws_certificate` and `tls.aws_key` must be set together"),
        ("[tls]\nauthorities = '/a'", "`tls.operators`"),
        ("[listen]\nadmin = '0.0.0.0:1'\nadmin_token_file = '/t'", "`tls.admin_certificate`"),
        ("[delivery]\nallow_private = ['10.0.0.0/8 ports=1']", "`ports=1` is not a condition"),
        ("[proxy]\nurl = 'http://me:5ec2e7@proxy.test:1'", "`proxy.url` must not contain a login"),
        ("[proxy]\nurl = 'proxy.test:1'\nbypass = ['*']", "`proxy.bypass`: `*` is not a domain"),
        ("[backup]\nlocation = 'backups'", "`backup.location` must be an absolute path"),
        ("[backup]\nlocation = '/var/lib/bascule/backups'", "must be outside the data folder"),
        ("[backup]\nendpoint = 'https://me:5ec2e7@s3.test'", "without a login or a path"),
        ("[backup]\ntime = '24:00'", "must be a time in UTC"),
        ("[proxy]\nnames = ['example.com']", "no effect without `proxy.url`"),
        ("[console]\noidc_scopes = ['a\"b']", "is not a scope"),
    ] {
        let text = format!("[node]\nregion = 'eu-central-1'\naccount = '000000000000'\n{text}");
        let error = format!("{:?}", load_config(&text, &[], &[]).unwrap_err());
        assert!(error.contains(expected) && !error.contains("5ec2e7"), "{error}");
    }
}

/// Asserts that a checked-in file matches the generated text.
fn golden(path: &str, command: &str, text: &str) {
    let whole = Path::new("../..").join(path);
    let expected = std::fs::read_to_string(whole).unwrap_or_default();
    assert!(text == expected, "{path} is old: `./x cargo run -q -p bascule-daemon -- {command} > {path}`");
}

#[test]
fn checked_in_schema_and_reference_are_up_to_date() {
    golden("config/basculed.schema.json", "config schema", &schema::schema());
    golden("docs/reference/configuration.md", "config docs", &reference::page());
}

#[test]
fn schema_bounds_match_the_parser() {
    let schema: serde_json::Value = serde_json::from_str(&schema::schema()).unwrap();
    for key in KEYS {
        let (section, name) = key.parts();
        let said = &schema["properties"][section]["properties"][name];
        assert!(said["description"].as_str().is_some_and(|text| text.starts_with(key.about)), "{}", key.name);
        let reads = |text: &str| layers::parse(key.kind, text).is_ok();
        match said["type"].as_str().unwrap() {
            "integer" => {
                let least = said["minimum"].as_u64().unwrap();
                assert!(reads(&least.to_string()) && !reads(&(i128::from(least) - 1).to_string()), "{}", key.name);
                if let Some(most) = said["maximum"].as_u64() {
                    assert!(reads(&most.to_string()) && !reads(&(most + 1).to_string()), "{}", key.name);
                }
            }
            "boolean" => assert!(reads("true") && !reads("yes"), "{}", key.name),
            "array" => assert_eq!(said["items"]["minLength"], 1),
            "string" => {
                let words = said["enum"].as_array().cloned().unwrap_or_default();
                assert!(words.iter().all(|word| reads(word.as_str().unwrap())), "{}", key.name);
                assert!(words.is_empty() || !reads("none of them"), "{}", key.name);
                assert!(!reads(""), "{}", key.name);
            }
            other => panic!("{}: `{other}`", key.name),
        }
        assert_eq!(said.get("default").is_some(), matches!(key.default, KeyDefault::Value(_)), "{}", key.name);
    }
    assert_eq!(schema["properties"]["tls"]["properties"]["names"]["default"][0], "localhost");
    assert_eq!(schema["properties"]["node"]["additionalProperties"], false);
}

#[test]
fn every_value_is_printed_with_its_source() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("b.toml");
    std::fs::write(&path, format!("{NEEDED}zone = \"z\"\n")).unwrap();
    let sources = ConfigSources {
        file: Some(path.clone()),
        variables: vec![("BASCULE__NODE__ID".into(), "3".into())],
        flags: vec!["tls.names=a,b".into()],
        ..ConfigSources::default()
    };
    let text = show::render(&sources, show::ConfigFormat::Toml).unwrap();
    let file = path.display();
    for line in [
        &format!("zone = \"z\" # {file}:4"),
        "id = 3 # environment BASCULE__NODE__ID",
        "names = [\"a\",\"b\"] # flag tls.names",
        "calls = 4096 # default",
        "compress_tables = true # default",
    ] {
        assert!(text.lines().any(|found| found == line), "`{line}` in\n{text}");
    }
    assert!(!text.contains("roots"), "what is unset has no line:\n{text}");
    // The printed TOML must parse back to the same settings.
    let again = folder.path().join("again.toml");
    std::fs::write(&again, &text).unwrap();
    assert_eq!(read(&ConfigSources { file: Some(again), ..ConfigSources::default() }), read(&sources));
    let json: serde_json::Value =
        serde_json::from_str(&show::render(&sources, show::ConfigFormat::Json).unwrap()).unwrap();
    assert_eq!(
        json["node.id"],
        serde_json::json!({"value": 3, "layer": "environment", "place": "environment BASCULE__NODE__ID"})
    );
    assert_eq!(json["limits.calls"], serde_json::json!({"value": 4096, "layer": "default", "place": null}));
    let wrong = ConfigSources { flags: vec!["node.id=0".into()], ..sources };
    assert!(show::render(&wrong, show::ConfigFormat::Toml).is_err());
}

#[test]
fn the_console_needs_a_usable_url_and_a_whole_login() {
    let console = |listen: &str, more: &str| format!("{NEEDED}[listen]\nconsole = \"{listen}:1\"\n[console]\n{more}\n");
    for (listen, url, is_valid) in [
        ("0.0.0.0", "https://a.example/", true),
        ("127.0.0.1", "http://localhost:1", true),
        ("0.0.0.0", "http://localhost:1", false),
        ("127.0.0.1", "http://a.example", false),
        ("127.0.0.1", "https://a.example/console", false),
    ] {
        assert_eq!(load_config(&console(listen, &format!("url = \"{url}\"")), &[], &[]).is_ok(), is_valid, "{url}");
    }
    let together =
        "configuration: `console.oidc_issuer`, `console.oidc_client_id` and `console.oidc_roles` must be set together";
    check(&console("0.0.0.0", "oidc_client_id = \"a\""), &[together]);
    let login = "oidc_issuer = \"https://a\"\noidc_client_id = \"a\"\noidc_roles = [\"viewers\"]";
    check(&console("0.0.0.0", login), &["b.toml:9: `console.oidc_roles`: `viewers` is not a role's ARN"]);
}

#[test]
fn unexpanded_paths_and_invalid_names_are_refused() {
    for (more, expected) in [
        ("data = '~/x'", "b.toml:4: `node.data` is `~/x`"),
        ("[tls]\ncrls = ['$HOME/x']", "b.toml:5: `tls.crls` is `$HOME/x`"),
        ("[tls]\nnames = ['a, b']", "b.toml:5: `tls.names`: `a, b` is not"),
        ("[tls]\nnames = ['a:6470']", "b.toml:5: `tls.names`: `a:6470` is not"),
    ] {
        let problems = load_config(&format!("{NEEDED}{more}"), &[], &[]).unwrap_err();
        assert!(problems[0].starts_with(expected), "{problems:?}");
    }
    let windows = format!("\u{feff}{}", NEEDED.replace('\n', "\r\n"));
    let settings = load_config(&windows, &[("BASCULE__LOG__LEVEL", "DEBUG\r")], &[]).unwrap();
    assert_eq!(settings.log.level, tracing::Level::DEBUG);
}
