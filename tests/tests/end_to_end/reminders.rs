//! Sets, moves and cancels reminders with the CLI and the Rust client, as a user who has only the policy of the setup.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::ensure;
use serde_json::{Value, json};

use bascule_api::client::Client as Application;
use bascule_tests::Outcome;
use bascule_tests::command::{self, CliOutput};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{TestPrincipals, allow, trust};

const DAY: Duration = Duration::from_secs(86_400);

fn operate(daemon: &Daemon, line: &str) -> Outcome<Value> {
    command::run_json(daemon, &Vec::from_iter(line.split(' ')))
}

fn run_as(context: &Path, line: &str) -> Outcome<CliOutput> {
    command::run_with_context(context, &Vec::from_iter(line.split(' ')))
}

fn refused(context: &Path, line: &str, code: i32, text: &str) -> Outcome {
    let said = run_as(context, line)?;
    ensure!(said.code == Some(code) && said.errors.contains(text), "{line}: {said:?}");
    Ok(())
}

/// Creates the user `shop` without any policy, and returns its context file.
async fn shop(daemon: &Daemon, principals: &TestPrincipals) -> Outcome<PathBuf> {
    let context = principals.user_by(principals.operator(), "shop", "").await?;
    let settings = format!(
        "endpoint = {:?}\nca = \"shop.ca\"\ncertificate = \"shop.crt\"\nkey = \"shop.key\"\n",
        context.endpoint
    );
    let files = [("ca", context.ca), ("crt", context.cert), ("key", context.key), ("toml", settings.into_bytes())];
    for (extension, bytes) in files {
        let path = daemon.home().join(format!("shop.{extension}"));
        fs::write(&path, bytes)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
    }
    Ok(daemon.home().join("shop.toml"))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_policy_of_the_setup_allows_the_reminders_of_one_queue_and_nothing_else() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (operator, shop) = (principals.operator(), &shop(&daemon, &principals).await?);
    for queue in ["jobs", "other"] {
        operator.queue(queue).await?;
        operate(&daemon, &format!("reminder setup {queue}"))?;
    }
    let setup = operate(&daemon, "reminder setup jobs --user shop")?;
    assert_eq!(operate(&daemon, "reminder setup jobs --user shop")?, setup);
    for (line, key, expected) in [
        ("put jobs moved --in 2d --body old", "Replaced", false),
        ("put jobs kept --at 2999-01-31T09:00:00.2+01:00 --body kept", "Replaced", false),
        ("put jobs cancelled --in 1d --body cancelled", "Replaced", false),
        ("cancel jobs cancelled --validate-only", "Existed", true),
        ("cancel jobs cancelled", "Existed", true),
        ("cancel jobs cancelled", "Existed", false),
        ("put jobs checked --in 1d --body checked --validate-only", "Replaced", false),
        ("put jobs moved --in 1d --body new", "Replaced", true),
    ] {
        let said = run_as(shop, &format!("reminder {line}"))?;
        ensure!(said.code == Some(0), "{line}: {said:?}");
        assert_eq!(serde_json::from_str::<Value>(&said.output)?[key], expected, "{line}");
    }
    let listed = &operate(&daemon, "reminder list jobs")?["Reminders"];
    let seen = json!([listed[0]["Name"], listed[1]["Name"], listed[1]["DueTime"], listed[2]]);
    assert_eq!(seen, json!(["moved", "kept", "2999-01-31T08:00:01Z", null]));
    assert_eq!(run_as(shop, "reminder put jobs moved --in 0s --body now")?.code, Some(0));
    let sent = operator.drain_at_least("jobs", 1).await?;
    assert_eq!(Vec::from_iter(sent.iter().map(|it| it.body.as_str())), ["now"]);

    let schedule = "schedule create a --expression rate(1day) --target-arn other";
    for line in [
        "reminder put other a --in 1d --body a",
        "queue send jobs --body a",
        &format!("{schedule} --group reminders-other --role-arn reminders-jobs"),
        &format!("{schedule} --group reminders-jobs --role-arn reminders-other"),
    ] {
        let said = run_as(shop, line)?;
        let is_denied = said.errors.contains("ACCESS_DENIED") || said.errors.contains("RESOURCE_NOT_FOUND");
        ensure!(said.code == Some(3) && is_denied, "{line}: {said:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rust_client_reminds_a_fifo_queue_again_with_the_same_name_and_body() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let client = Application::from_context(shop(&daemon, &principals).await?)?;
    operate(&daemon, "queue create jobs.fifo")?;
    operate(&daemon, "reminder setup jobs.fifo --user shop")?;
    client.remind("jobs.fifo", "cart-1", DAY, "cancelled").await?;
    assert!(client.cancel_reminder("jobs.fifo", "cart-1").await?);
    assert!(!client.cancel_reminder("jobs.fifo", "cart-1").await?);
    for _ in 0..2 {
        client.remind("jobs.fifo", "cart-1", DAY, "replaced").await?;
        client.remind("jobs.fifo", "cart-1", UNIX_EPOCH + DAY, json!({"cart": 1})).await?;
        let sent = principals.operator().drain_at_least("jobs.fifo", 1).await?;
        let sent = Vec::from_iter(sent.iter().map(|it| (it.message_group_id.as_str(), it.body.as_str())));
        assert_eq!(sent, [("cart-1", r#"{"cart":1}"#)]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_name_the_setup_which_repairs_its_own_work_and_takes_over_nothing() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (operator, context) = (principals.operator(), &daemon.context_path());
    let client = Application::from_context(context)?;
    operator.queue("jobs").await?;
    for lacks_only_the_role in [false, true] {
        if lacks_only_the_role {
            operate(&daemon, "schedule-group create reminders-jobs")?;
        }
        refused(context, "reminder put jobs a --in 1d --body a", 3, "bascule reminder setup jobs")?;
        let error = client.remind("jobs", "a", DAY, "a").await.err().map(|it| it.to_string());
        ensure!(error.as_ref().is_some_and(|it| it.contains("bascule reminder setup jobs")), "{error:?}");
    }
    operate(&daemon, "reminder setup jobs")?;
    operate(&daemon, "role delete-policy reminders-jobs --policy-name send")?;
    refused(context, "reminder put jobs a --in 1d --body a", 3, "bascule reminder setup jobs")?;
    operate(&daemon, "reminder setup jobs")?;
    client.remind("jobs", "a", Duration::ZERO, "repaired").await?;
    assert_eq!(operator.drain_at_least("jobs", 1).await?[0].body, "repaired");

    operator.queue("taken").await?;
    operator.role("reminders-taken", &trust(r#"{"Service":"scheduler.amazonaws.com"}"#), &allow("*", "*")).await?;
    refused(context, "reminder setup taken", 2, "allows something else")?;
    refused(context, &format!("reminder setup {}", "q".repeat(55)), 2, "at most 54 characters")?;
    refused(context, "reminder setup jobs --user nobody", 3, "nobody")?;
    refused(context, "reminder cancel absent a", 3, "RESOURCE_NOT_FOUND")?;
    refused(context, "reminder put jobs a --in 1d --body=", 2, "cannot be empty")
}
