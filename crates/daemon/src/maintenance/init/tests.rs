//! Tests that a node starts from the files that `init` creates, and refuses to start if any of them is damaged.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use tempfile::TempDir;
use tokio::runtime::Runtime;

use bascule_pki::inventory;
use bascule_pki::revoked::hex;

use super::*;
use crate::config::{self, ConfigSources};
use crate::process::error::{EXIT_CONFIG, EXIT_FAILURE};
use crate::process::fault_injection::InjectedFault;
use crate::process::system::{self, Env, LeaderTaskLifetime, System, TaskMonitor, TaskSpawner};
use crate::services::bootstrap::load;
use crate::trust::certificates::issue::{self, ClientSubject};
use crate::trust::certificates::revoke::{self, CertSelector};

struct Fixture {
    outer: TempDir,
    runtime: Runtime,
}

impl Fixture {
    fn new() -> Self {
        Self { outer: tempfile::tempdir().unwrap(), runtime: system::runtime("test", Some(1)).unwrap() }
    }

    /// Creates a fixture with an initialized cluster.
    fn initialized() -> Self {
        let fixture = Self::new();
        fixture.init(&[]).unwrap();
        fixture
    }

    fn at(&self, name: &str) -> PathBuf {
        self.outer.path().join(name)
    }

    fn settings(&self, flags: &[&str]) -> Settings {
        let path = |name: &str| self.at(name).display().to_string();
        let defaults = vec![
            ("node.data", path("data")),
            ("node.region", "us-east-1".to_owned()),
            ("node.account", "000000000000".to_owned()),
            ("tls.folder", path("pki")),
            ("keys.root", path("keys/root.key")),
            // Provide a target CA, in case the test machine has no system CA certificates.
            ("delivery.roots", path("pki/authority.pem")),
        ];
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        config::read(&ConfigSources { defaults, flags, ..ConfigSources::default() }).unwrap()
    }

    fn init(&self, flags: &[&str]) -> Result<(), Error> {
        let entropy: Arc<dyn Entropy> = Arc::new(System);
        initialize(&self.settings(flags), &System, &entropy).map(drop)
    }

    /// Runs the startup sequence up to the point where the databases would be opened.
    fn start(&self, flags: &[&str]) -> Result<(), Error> {
        let settings = self.settings(flags);
        let folder = DataDir::open(&settings.node.data)?;
        let env = Env { clock: Arc::new(System), entropy: Arc::new(System) };
        let tasks =
            Arc::new(TaskSpawner::on(self.runtime.handle(), &TaskMonitor::default(), LeaderTaskLifetime::Terms));
        load(&settings, &folder, None, &env, InjectedFault::Nothing, tasks).map(drop)
    }

    fn check(&self, flags: &[&str], said: &str) {
        let error = self.start(flags).expect_err(said);
        assert!(error.chain().contains(said), "{}", error.chain());
        assert_eq!(error.exit_code(), EXIT_CONFIG, "{}", error.chain());
    }
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o777
}

#[test]
fn init_creates_usable_owner_only_files() {
    let fixture = Fixture::initialized();
    fixture.start(&[]).unwrap();
    for name in
        ["keys/root.key", "pki/authority.key", "pki/node.key", "pki/server.key", "pki/operator.key", "data/keys"]
    {
        assert_eq!(mode(&fixture.at(name)), 0o600, "{name}");
    }
    for name in ["keys", "pki", "data"] {
        assert_eq!(mode(&fixture.at(name)), 0o700, "{name}");
    }
    let settings = fixture.settings(&[]);
    let text = fs::read_to_string(context(&settings).unwrap()).unwrap();
    for line in ["endpoint = \"https://localhost:6470\"", "ca = \"authority.pem\"", "key = \"operator.key\""] {
        assert!(text.contains(line), "{text}");
    }
    let before = fs::read(fixture.at("pki/server.pem")).unwrap();
    let NodeIdentity { cluster, node, .. } = data_dir::identity(&settings.node.data).unwrap();
    renew(&settings, (cluster, node), &System, &System).unwrap();
    assert_ne!(fs::read(fixture.at("pki/server.pem")).unwrap(), before);
    fixture.start(&[]).unwrap();
}

#[test]
fn node_certificates_always_come_from_the_cluster_ca() {
    let external =
        ["tls.certificate=/x/a.pem", "tls.key=/x/a.key", "tls.authorities=/x/b.pem", "tls.operators=spiffe://a/b"];
    for (flags, count) in [(&[][..], 8), (&external, 4)] {
        let fixture = Fixture::new();
        fixture.init(flags).unwrap();
        assert_eq!(walk(&fixture.at("pki")).len(), count, "{flags:?}");
        let settings = fixture.settings(flags);
        let NodeIdentity { cluster, node, .. } = data_dir::identity(&settings.node.data).unwrap();
        let shown = || fs::read_to_string(fixture.at("pki/node.pem")).unwrap();
        let before = shown();
        let facts = &inventory::parse_pem(&before).unwrap()[0];
        assert_eq!(facts.uris, [format!("spiffe://{cluster}/node/1")]);
        assert_eq!(facts.dns, [format!("node-1.{cluster}.bascule.internal")]);
        renew(&settings, (cluster, node), &System, &System).unwrap();
        assert_ne!(shown(), before);
        assert_eq!(walk(&fixture.at("pki")).len(), count, "{flags:?}");
        assert!(matches!(fixture.init(flags), Err(Error::PathsExist { .. })));
    }
}

#[test]
fn uninitialized_folder_does_not_start_a_new_cluster() {
    let fixture = Fixture::new();
    fixture.check(&[], "Run `basculed init` only to create a new cluster");
    assert!(!fixture.at("data").exists(), "a start made something");
    fs::create_dir(fixture.at("data")).unwrap();
    fixture.check(&[], "Run `basculed init` only to create a new cluster");
}

#[test]
fn init_creates_nothing_if_any_path_exists() {
    for name in ["data/anything", "keys/root.key", "pki/authority.pem", "pki/context.toml"] {
        let fixture = Fixture::new();
        data_dir::create_dir(fixture.at(name).parent().unwrap()).unwrap();
        fs::write(fixture.at(name), b"").unwrap();
        let error = fixture.init(&[]).unwrap_err();
        assert!(matches!(error, Error::PathsExist { .. }) && error.exit_code() == EXIT_CONFIG, "{name}: {error}");
        let found = walk(fixture.outer.path());
        assert_eq!(found, [fixture.at(name)], "{name}");
    }
    let fixture = Fixture::initialized();
    let before = walk(fixture.outer.path());
    assert!(matches!(fixture.init(&[]), Err(Error::PathsExist { .. })));
    assert_eq!(walk(fixture.outer.path()), before);
}

/// Every file below a folder.
fn walk(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap().flatten() {
        if entry.path().is_dir() { found.extend(walk(&entry.path())) } else { found.push(entry.path()) }
    }
    found.sort();
    found
}

#[test]
fn only_secrets_that_are_open_to_all_users_prevent_startup() {
    let fixture = Fixture::initialized();
    let vault = "[v]\ntype = 'vault'\naccounts = ['*']\nendpoint = 'https://127.0.0.1:1'\ntoken_file = 'token'";
    fs::write(fixture.at("providers.toml"), format!("{vault}\nca_file = 'pki/authority.pem'")).unwrap();
    fs::create_dir(fixture.at("local")).unwrap();
    let providers = format!("keys.providers={}", fixture.at("providers.toml").display());
    let folder = format!("keys.folder={}", fixture.at("local").display());
    let flags = [providers.as_str(), folder.as_str()];
    // The program that writes the token may start after the node.
    fixture.start(&flags).unwrap();
    for name in ["keys/root.key", "pki/server.key", "pki/authority.key", "token", "local/a.key"] {
        if !fixture.at(name).exists() {
            fs::write(fixture.at(name), "secret").unwrap();
        }
        fs::set_permissions(fixture.at(name), fs::Permissions::from_mode(0o644)).unwrap();
        fixture.check(&flags, &format!("{name}` is open to all users: it has mode `0644`"));
        fs::set_permissions(fixture.at(name), fs::Permissions::from_mode(0o660)).unwrap();
    }
    fixture.start(&flags).unwrap();
}

#[test]
fn a_root_key_inside_the_data_folder_stops_the_start() {
    let fixture = Fixture::initialized();
    fs::rename(fixture.at("keys/root.key"), fixture.at("data/root.key")).unwrap();
    symlink(fixture.at("data/root.key"), fixture.at("keys/root.key")).unwrap();
    fixture.check(&[], "is inside the data folder");
}

#[test]
fn unreadable_or_damaged_files_prevent_startup() {
    for (name, said) in [
        ("keys/root.key", "is not a valid key file"),
        ("data/keys", "is not a valid key file"),
        ("data/identity", "invalid `identity` file"),
        ("pki/server.pem", "cannot load the API certificates"),
        ("pki/server.key", "cannot load the API certificates"),
        ("pki/authority.pem", "cannot load the API certificates"),
    ] {
        let fixture = Fixture::initialized();
        let path = fixture.at(name);
        let mut bytes = fs::read(&path).unwrap();
        let middle = bytes.len() / 2;
        // Startup only parses certificates and leaves signature checks to the other side, so truncate instead of
        // flipping a bit.
        if name.starts_with("pki") {
            bytes.truncate(middle)
        } else {
            bytes[middle] ^= 0x10
        }
        fs::write(&path, bytes).unwrap();
        fixture.check(&[], said);
        fs::remove_file(&path).unwrap();
        let error = fixture.start(&[]).unwrap_err();
        assert_eq!(error.exit_code(), EXIT_CONFIG, "{name}: {}", error.chain());
    }
    // Another cluster's root key is well-formed but cannot decrypt these keys.
    let (fixture, other) = (Fixture::initialized(), Fixture::initialized());
    fs::copy(other.at("keys/root.key"), fixture.at("keys/root.key")).unwrap();
    fixture.check(&[], "wrapped by provider key");
}

#[test]
fn configuration_cannot_change_immutable_settings() {
    let fixture = Fixture::initialized();
    for (flag, said) in [
        ("node.id=2", "`node.id` is `2`"),
        ("node.groups=7", "`node.groups` is `7`"),
        ("node.region=eu-west-1", "`node.region` is `eu-west-1`"),
        ("node.account=000000000001", "`node.account` is `000000000001`"),
        ("node.partition=aws-cn", "`node.partition` is `aws-cn`"),
    ] {
        fixture.check(&[flag], said);
    }
    fixture.start(&["node.zone=elsewhere"]).unwrap();
}

#[test]
fn log_target_folder_must_be_outside_the_data_folder() {
    let fixture = Fixture::initialized();
    symlink(fixture.at("data"), fixture.at("logs")).unwrap();
    let flag = format!("delivery.log_folder={}", fixture.at("logs/lines").display());
    fixture.check(&[&flag], "inside the data folder");
}

#[test]
fn second_daemon_cannot_use_the_same_folder() {
    let fixture = Fixture::initialized();
    let held = DataDir::open(&fixture.at("data")).unwrap();
    let error = fixture.start(&[]).unwrap_err();
    assert!(error.to_string().ends_with("is in use by another basculed"), "{error}");
    assert_eq!(error.exit_code(), EXIT_FAILURE);
    drop(held);
    fixture.start(&[]).unwrap();
}

/// Issues a client certificate into `out` and returns the printed text.
fn issued(fixture: &Fixture, whose: ClientSubject, valid_seconds: i64, out: &str) -> Result<String, Error> {
    let settings = fixture.settings(&[]);
    let cluster = data_dir::identity(&settings.node.data).unwrap().cluster;
    let wish = issue::IssueRequest {
        subject: whose,
        valid_seconds,
        out: fixture.at(out),
        endpoint: None,
        node_arguments: Vec::new(),
    };
    issue::issue(&settings, cluster, &wish, &System, &System)
}

#[test]
fn issue_writes_one_identity_and_all_client_files() {
    const DAY: i64 = 86_400;
    let fixture = Fixture::initialized();
    let cluster = data_dir::identity(&fixture.at("data")).unwrap().cluster;
    let rows = [
        (ClientSubject::Name("team/app-1".to_owned()), "app", format!("spiffe://{cluster}/team/app-1")),
        (ClientSubject::Dns("app.prod.test".to_owned()), "named", "dns:app.prod.test".to_owned()),
    ];
    for (whose, out, identity) in rows {
        let text = issued(&fixture, whose.clone(), DAY, out).unwrap();
        for part in
            [format!("--identity {identity}\n"), fixture.at(out).display().to_string(), "revoke --serial".to_owned()]
        {
            assert!(text.contains(&part), "{part}: {text}");
        }
        assert_eq!(mode(&fixture.at(out)), 0o700);
        assert_eq!(mode(&fixture.at(out).join("client.key")), 0o600);
        let pem = fs::read_to_string(fixture.at(out).join("client.pem")).unwrap();
        let facts = &inventory::parse_pem(&pem).unwrap()[0];
        let names: Vec<_> = facts.uris.iter().chain(&facts.dns).collect();
        assert_eq!(names, [identity.trim_start_matches("dns:")]);
        assert!(text.contains(&hex(&facts.serial)), "{text}");
        let context = fs::read_to_string(fixture.at(out).join("context.toml")).unwrap();
        assert!(context.contains("certificate = \"client.pem\"\nkey = \"client.key\"\n"), "{context}");
        let authority = fs::read(fixture.at("pki/authority.pem")).unwrap();
        assert_eq!(fs::read(fixture.at(out).join("authority.pem")).unwrap(), authority);
        // Existing files are never overwritten.
        let before = fs::read(fixture.at(out).join("client.key")).unwrap();
        let error = issued(&fixture, whose, DAY, out).unwrap_err();
        assert!(error.to_string().contains("client.key") && error.exit_code() == EXIT_CONFIG, "{error}");
        assert_eq!(fs::read(fixture.at(out).join("client.key")).unwrap(), before);
    }
}

#[test]
fn invalid_issue_request_leaves_no_files() {
    const DAY: i64 = 86_400;
    let fixture = Fixture::initialized();
    let name = |name: &str| ClientSubject::Name(name.to_owned());
    let dns = |name: &str| ClientSubject::Dns(name.to_owned());
    for (whose, valid_seconds, said) in [
        (name(""), DAY, "empty or relative segment"),
        (name("/app"), DAY, "empty or relative segment"),
        (name("app/"), DAY, "empty or relative segment"),
        (name("../operator"), DAY, "empty or relative segment"),
        (name("a b"), DAY, "not allowed"),
        (name("a%62"), DAY, "not allowed"),
        (name("a\0"), DAY, "not allowed"),
        (name("spiffe://x/app"), DAY, "not allowed"),
        (name("node"), DAY, "is reserved for nodes"),
        (name("node/1"), DAY, "is reserved for nodes"),
        (dns(""), DAY, "empty or too long"),
        (dns("*.test"), DAY, "wildcard"),
        (dns("App.test"), DAY, "lower-case"),
        (dns("10.0.0.1"), DAY, "an address"),
        (dns("localhost"), DAY, "one label"),
        (name("app"), 0, "between 1s and 365d"),
        (name("app"), -1, "between 1s and 365d"),
        (name("app"), 366 * DAY, "between 1s and 365d"),
    ] {
        let error = issued(&fixture, whose.clone(), valid_seconds, "out").unwrap_err();
        assert!(
            matches!(error, Error::NotIssued { .. }) && error.chain().contains(said),
            "{whose:?}: {}",
            error.chain()
        );
        assert_eq!(error.exit_code(), EXIT_CONFIG);
        assert!(!fixture.at("out").exists(), "{whose:?}");
    }
    fs::remove_file(fixture.at("pki/authority.key")).unwrap();
    let error = issued(&fixture, name("app"), DAY, "out").unwrap_err();
    assert!(error.chain().contains("authority.key") && !fixture.at("out").exists(), "{}", error.chain());
}

#[test]
fn revocation_list_only_grows() {
    let fixture = Fixture::initialized();
    let settings = fixture.settings(&[]);
    let revoked = |which: CertSelector| {
        revoke::revoke(&settings, &which, &System, &System).map(|revoked| revoke::summary(&revoked))
    };
    let list = || inventory::parse_crl(&fs::read_to_string(fixture.at("pki/revoked.pem")).unwrap()).unwrap();
    issued(&fixture, ClientSubject::Name("app".to_owned()), 86_400, "app").unwrap();
    let pem = fixture.at("app/client.pem");
    let serial = inventory::parse_pem(&fs::read_to_string(&pem).unwrap()).unwrap()[0].serial.clone();
    for (which, said, number, revoked_count) in [
        (CertSelector::Certificate(pem), "is revoked", 1, 1),
        (CertSelector::Serial(hex(&serial).to_uppercase()), "was already revoked", 2, 1),
        (CertSelector::Serial("00:4a:01".to_owned()), "4a01 is revoked", 3, 2),
    ] {
        let text = revoked(which.clone()).unwrap();
        assert!(text.contains(said), "{text}");
        assert_eq!((list().number, list().revoked.len()), (number, revoked_count), "{which:?}");
        fixture.start(&[]).unwrap();
    }
    assert_eq!(list().revoked[0], serial);
    // `renew` re-signs the list and keeps its entries.
    let NodeIdentity { cluster, node, .. } = data_dir::identity(&settings.node.data).unwrap();
    renew(&settings, (cluster, node), &System, &System).unwrap();
    assert_eq!((list().number, list().revoked.len()), (4, 2));
    for (which, said) in [
        (CertSelector::Serial("no".to_owned()), "is not a hexadecimal serial number"),
        (CertSelector::Certificate(fixture.at("app/client.key")), "contains no certificate"),
        (CertSelector::Certificate(fixture.at("absent.pem")), "could not be read"),
    ] {
        let error = revoked(which).unwrap_err();
        assert!(error.chain().contains(said), "{}", error.chain());
    }
    // An unreadable list is never replaced, and it prevents the daemon from starting.
    fs::write(fixture.at("pki/revoked.pem"), "no list").unwrap();
    let error = revoked(CertSelector::Serial("4a02".to_owned())).unwrap_err();
    assert!(error.chain().contains("revocation list"), "{}", error.chain());
    assert!(renew(&settings, (cluster, node), &System, &System).is_err());
    assert_eq!(fs::read_to_string(fixture.at("pki/revoked.pem")).unwrap(), "no list");
    fixture.check(&[], "cannot load the API certificates");
}

#[test]
fn init_writes_nothing_if_a_path_is_unusable() {
    let fixture = Fixture::new();
    fs::write(fixture.at("file"), "").unwrap();
    for (key, path) in [("tls.folder", "file/pki"), ("keys.root", "x/../data/root.key"), ("keys.root", "pki")] {
        let error = fixture.init(&[&format!("{key}={}", fixture.at(path).display())]).unwrap_err();
        assert!(format!("{error:?}").contains(key), "{error:?}");
        assert_eq!(fs::read_dir(fixture.outer.path()).unwrap().count(), 1, "{path}");
    }
    fixture.init(&[]).unwrap();
}
