//! Tests that the CLI takes the names that its lists print, times as programs write them, and a signed URL as a target.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::ensure;
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::receiver::{Receiver, SECRET, SignatureCheck};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, command};

const PATTERN: &str = r#"--pattern {"source":["shop"]}"#;
const ALLOW: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"events:PutEvents","Resource":"*"}]}"#;
const TRUST: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":"000000000000"},"Action":"sts:AssumeRole"}]}"#;

/// Each row has a command line, its exit code, and a part of its output.
fn check(daemon: &Daemon, rows: &[(&str, i32, &str)]) -> Outcome {
    for (line, code, part) in rows {
        let mut program = Command::new(Program::Command.find()?);
        let said = program.args(line.split(' ')).env("BASCULE_CONTEXT", daemon.context_path()).output()?;
        let (exit, text) = (said.status.code(), String::from_utf8([said.stdout, said.stderr].concat())?);
        ensure!(exit == Some(*code) && text.contains(part), "`bascule {line}` ended with {exit:?}: {text}");
        ensure!(!text.contains(SECRET), "`bascule {line}` prints the secret");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_roles_units_and_accounts_go_by_name() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let root = command::run_json(&daemon, &["org", "show"])?["RootId"].as_str().unwrap_or_default().to_owned();
    check(
        &daemon,
        &[
            (&format!("policy create put --path /team/ --document {ALLOW}"), 0, "created"),
            (&format!("policy create AWSOwn --document {ALLOW}"), 0, "created"),
            ("user create shop --path /team/ --attach put --boundary AWSOwn", 0, ":policy/team/put` attached"),
            ("user show shop", 0, "000000000000:policy/AWSOwn"),
            ("user attach shop BasculeAuditor", 0, "aws:policy/BasculeAuditor"),
            ("user detach shop putt", 2, "no policy is named `putt`"),
            (&format!("policy version create put --document {ALLOW}"), 0, "version `v2`"),
            ("policy version set-default put v2", 0, "set as default"),
            ("authz explain shop events:PutEvents bus/default", 0, "ALLOWED"),
            (&format!("role create deploy --path /team/ --trust {TRUST}"), 0, "created"),
            ("role assume deploy", 0, "assumed-role/deploy"),
            ("role assume nobody", 3, "ACCESS_DENIED"),
            ("role create shop --path /rules/ --for-rules --rule default/r -o json", 0, "000000000000:rule/r"),
            ("authz explain shop events:PutEvents", 2, "write one of `user/team/shop`, `role/rules/shop`"),
            (&format!("rule put r {PATTERN}"), 0, "written"),
            ("queue create orders", 0, "created"),
            ("target put --rule r --id t --arn orders --role-arn shop", 0, "written"),
            ("target list --rule r -o json", 0, ":role/rules/shop"),
            ("target put --rule r --id t --arn orders --role-arn shop --request-id a", 1, "write `role/rules/shop`"),
            (&format!("policy create BasculeOwn --document {ALLOW}"), 0, "created"),
            ("user attach shop BasculeOwn", 0, "000000000000:policy/BasculeOwn"),
            (&format!("org unit create prod --parent {root}"), 0, "created"),
            ("org unit create eu --parent prod", 0, "created"),
            ("account create 000000000002 --name sales --parent eu", 0, "created"),
            ("account move sales --parent prod", 0, "account `000000000002` moved to `ou-"),
            ("quota set sales --stored-bytes 1GiB", 0, "000000000002"),
            ("bus permission add default --statement-id s --principal sales", 0, "written"),
            ("bus policy show default", 0, "000000000002"),
            (&format!("org policy create limits --type scp --document {ALLOW}"), 0, "created"),
            ("org attach sales limits", 0, "attached to `000000000002`"),
            (&format!("org unit create eu --parent {root}"), 0, "created"),
            ("org unit delete eu", 2, "write one of `ou-"),
        ],
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bare_name_finds_its_kind_or_the_candidates() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let put = "target put --rule r --id t --arn";
    check(
        &daemon,
        &[
            (&format!("rule put r {PATTERN}"), 0, "written"),
            ("bus create orders", 0, "created"),
            (&format!("{put} orders"), 0, "for the bus, write `bus/orders`"),
            ("target list --rule r", 0, "arn:aws:sqs:us-east-1:000000000000:orders"),
            ("log-group create orders", 0, "created"),
            (&format!("{put} orders"), 0, "`bus/orders`; for the log group, write `log-group/orders`"),
            ("queue create orders", 0, "created"),
            (&format!("{put} orders"), 0, "written"),
            ("target list --rule r", 0, "arn:aws:sqs:us-east-1:000000000000:orders"),
            ("target rules --arn orders", 0, "r"),
            ("queue create failed --redrive-allow orders,later -o json", 0, "000000000000:later"),
            ("queue update orders --redrive-arn failed --max-receive-count 3 -o json", 0, "000000000000:failed"),
            ("queue update failed --redrive-allow none -o json", 0, "denyAll"),
            ("log-group create /shop/all", 0, "created"),
            (&format!("{put} /shop/all"), 0, "written"),
            ("target list --rule r", 0, "log-group:/shop/all"),
            ("tag list orders", 2, "`bus/orders`, `queue/orders`, `log-group/orders`"),
            ("tag list nothing", 2, "no resource is named `nothing`"),
            ("encryption-key create main", 0, "created"),
            ("key-alias create current --key main", 0, "created"),
            ("archive create kept --bus orders --kms-key-identifier current", 0, "created"),
            ("archive update kept --kms-key-identifier main", 0, "changed"),
            ("encryption-key rotate-data-keys kept", 0, ":archive/kept"),
            ("replay list --source-arn kept", 0, "no replays"),
            ("replay start again --archive kept --from 1h --to now", 0, "started"),
            ("registry create shop", 0, "created"),
            ("schema create Order --registry shop --type draft4 --content {}", 0, "created"),
            ("validator create checked --schema-arn Order -o json", 0, "schema/shop/Order"),
            ("registry create old", 0, "created"),
            ("schema create Order --registry old --type draft4 --content {}", 0, "created"),
            ("validator list --schema-arn Order", 2, "`schema/old/Order`, `schema/shop/Order`"),
            (&format!("rule put paid --bus orders {PATTERN}"), 0, "written"),
            ("dead-letter purge --bus orders --rule-arn paid", 0, "0 deleted"),
            ("schedule-group create nightly", 0, "created"),
            ("alarm create late --metric FailedInvocations --above 1", 0, "created"),
            ("user create ci", 0, "created"),
        ],
    )?;
    // The ARN that is built from `KIND/NAME` must be the one that the list has.
    for (kind, name, end) in [
        ("rule/orders", "paid", ":rule/orders/paid"),
        ("archive", "kept", ":archive/kept"),
        ("schedule-group", "nightly", ":schedule-group/nightly"),
        ("alarm", "late", "late"),
        ("encryption-key", "main", ":key/main"),
        ("user", "ci", ":user/ci"),
    ] {
        check(
            &daemon,
            &[(&format!("tag set {name} --tag a=found"), 0, end), (&format!("tag list {kind}/{name}"), 0, "found")],
        )?;
    }
    check(&daemon, &[("tag set arn:aws:iam::000000000002:user/ci --tag a=b", 2, "not in your account")])
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_right_to_list_a_name_is_guessed_only_where_that_is_safe() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let folder = tempfile::tempdir()?;
    let token = folder.path().join("token");
    let allow = ALLOW.replace(r#""events:PutEvents""#, r#"["events:PutTargets","sqs:SendMessage","sqs:TagQueue"]"#);
    check(
        &daemon,
        &[
            (&format!("rule put r {PATTERN}"), 0, "written"),
            ("queue create orders", 0, "created"),
            (&format!("role create narrow --trust {TRUST}"), 0, "created"),
            (&format!("role put-policy narrow --policy-name p --document {allow}"), 0, "written"),
        ],
    )?;
    let session = command::run_json(&daemon, &["role", "assume", "narrow"])?;
    fs::write(&token, session["SessionToken"].as_str().unwrap_or_default())?;
    fs::set_permissions(&token, fs::Permissions::from_mode(0o600))?;
    let narrow = |line: &str| format!("{line} --session-token-file {}", token.display());
    check(
        &daemon,
        &[
            (&narrow("target put --rule r --id t --arn orders"), 0, "written"),
            (&narrow("tag set orders --tag a=b"), 3, "cannot look up the name `orders`"),
            (&narrow("tag set queue/orders --tag a=b"), 0, "tagged"),
        ],
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_takes_times_with_a_zone_and_a_fraction() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let create = "schedule create s --target-arn jobs --create-role --time-zone Europe/Berlin";
    check(
        &daemon,
        &[
            ("queue create jobs", 0, "created"),
            (&format!("{create} --expression at(2100-07-01T09:00:00.250Z)"), 0, "created"),
            ("schedule describe s -o json", 0, "2100-07-01T09:00:01Z"),
            ("schedule update s --expression at(2100-07-02T09:00:00.000000-04:00)", 0, "changed"),
            ("schedule describe s -o json", 0, "2100-07-02T13:00:00Z"),
            ("schedule list", 0, "Europe/Berlin"),
            ("schedule update s --start 2100-01-01T00:00:00.123456 --end 2101-01-01T00:00:00.999Z", 0, "changed"),
            ("schedule update s --expression at(2100-02-30T09:00:00Z)", 2, "is not a time"),
            ("event search --from 2026-01-01T00:00:00.000Z --to 2100-01-01T00:00:00.123456+01:00", 0, ""),
            ("event put --source s --detail-type t --detail {} --time 2026-01-01T00:00:00.123Z", 0, ""),
        ],
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signed_webhook_is_one_command() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver, folder) =
        (Client::operator(&daemon).await?, Receiver::start(&daemon)?, tempfile::tempdir()?);
    for (name, text) in [("right", SECRET), ("other", &format!("whsec_{}", "A".repeat(32))), ("short", "whsec_AAAA")] {
        fs::write(folder.path().join(name), format!("{text}\n"))?;
    }
    let put = |path: &str, secrets: &[&str]| {
        let flags = secrets.iter().map(|it| format!(" --signing-secret-file {}", folder.path().join(it).display()));
        format!("target put --rule r --id hook --url {}{}", receiver.url(path), flags.collect::<String>())
    };
    let arrives = async |path: &str, expected: SignatureCheck| -> Outcome {
        client.put_one(entry("shop", "order", "{}")).await?;
        let record = until("the event arrives", WAIT_TIMEOUT, async || Ok(receiver.at(path)?.pop())).await?;
        ensure!(record.signature == expected, "{path}: {:?}", record.signature);
        Ok(())
    };
    check(
        &daemon,
        &[
            (&format!("rule put r {PATTERN}"), 0, "written"),
            (&put("/ok/short", &["short"]), 3, "VALIDATION_FAILED"),
            (&format!("{} --max-retry-attempts 999", put("/ok/refused", &["right"])), 1, "999"),
            ("connection list", 0, "no connections"),
            (&put("/ok/first", &["right"]), 0, "connection `r-hook-"),
        ],
    )?;
    arrives("/ok/first", SignatureCheck::Valid).await?;

    check(&daemon, &[(&put("/ok/rotating", &["right", "other"]), 0, "written")])?;
    // None of these may change the URL or the secrets.
    check(
        &daemon,
        &[
            (&put("/ok/unsigned", &[]), 2, "Give `--signing-secret-file` again"),
            (&put("/ok/short", &["short"]), 3, "VALIDATION_FAILED"),
            (&format!("{} --max-retry-attempts 999", put("/ok/refused", &["other"])), 1, "999"),
        ],
    )?;
    arrives("/ok/rotating", SignatureCheck::Valid).await?;

    check(&daemon, &[(&put("/ok/rotated", &["other"]), 0, "written")])?;
    arrives("/ok/rotated", SignatureCheck::Invalid).await?;

    let update = "target update --rule r --id hook";
    let targets = || command::run_json(&daemon, &["target", "list", "--rule", "r"]);
    check(
        &daemon,
        &[
            ("queue create failed", 0, "created"),
            (&format!("{update} --max-retry-attempts 3 --dead-letter-arn failed --header A=1"), 0, "changed"),
            (&format!("{update} --max-event-age-seconds 600 --header B=2 --input-path $.detail"), 0, "changed"),
        ],
    )?;
    let before = targets()?;
    let (target, right) = (&before["Targets"][0], folder.path().join("right"));
    ensure!(target["RetryPolicy"]["MaximumRetryAttempts"] == 3 && target["DeadLetterConfig"].is_object(), "{target}");
    assert_eq!(target["HttpParameters"]["HeaderParameters"], serde_json::json!({"A": "1", "B": "2"}));
    check(&daemon, &[(&format!("{update} --url {}", receiver.url("/ok/moved")), 0, "changed")])?;
    check(&daemon, &[(&format!("{update} --signing-secret-file {}", right.display()), 0, "changed")])?;
    arrives("/ok/moved", SignatureCheck::Valid).await?;
    check(&daemon, &[(&format!("{update} --url {}", receiver.url("/ok/again")), 0, "changed")])?;
    arrives("/ok/again", SignatureCheck::Valid).await?;
    assert_eq!(targets()?, before);
    check(
        &daemon,
        &[
            (&format!("{update} --dead-letter-arn="), 0, "changed"),
            (
                &put("/ok/put", &["right"]),
                0,
                "`--max-retry-attempts`, `--max-event-age-seconds`, `--header`, `--input-path`.",
            ),
            ("target put --rule r --id q --arn failed", 0, "written"),
            (&format!("target update --rule r --id q --url {}", receiver.url("/ok")), 2, "was not put with `--url`"),
        ],
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_say_what_was_found_and_where() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    check(
        &daemon,
        &[
            ("queue create jobs", 0, "undo: bascule queue delete jobs"),
            ("queue send jobs --body job", 0, ""),
            ("queue purge jobs", 0, "purged of 1 message\n"),
            ("dead-letter list", 0, "no dead letters on bus `default`; `bascule queue list`"),
            ("dead-letter redrive --all", 0, "no dead letters found on bus `default`"),
            ("target list --rule r", 3, "rule `r` does not exist on bus `default`"),
            ("target put --rule r --id t --arn jobs", 3, "rule `r` does not exist on bus `default`"),
            ("target pause --rule r --id t", 3, "rule `r` does not exist on bus `default`"),
        ],
    )?;
    let mut program = Command::new(Program::Command.find()?);
    let again = program.args(["queue", "create", "jobs"]).env("BASCULE_CONTEXT", daemon.context_path()).output()?;
    ensure!(String::from_utf8_lossy(&again.stdout).contains("exists") && again.stderr.is_empty(), "{again:?}");
    Ok(())
}
