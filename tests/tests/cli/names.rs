//! Tests names in place of ARNs, and the flags that create what a target or a schedule needs.

use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use serde_json::json;

use super::full_export::terminal;
use super::schemas::{answer, check};

const RULE: &str = r#"rule put r --pattern {"source":["shop"]}"#;

#[tokio::test(flavor = "multi_thread")]
async fn names_work_in_place_of_arns() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let at = "us-east-1:000000000000";
    check(
        &terminal(&daemon)?,
        &[
            ("queue create failed", 0, "created"),
            ("queue create orders --redrive-arn failed --max-receive-count 3", 0, "created"),
            ("queue describe orders", 0, &format!("arn:aws:sqs:{at}:failed")),
            ("bus create shop --dead-letter-arn failed -o json", 0, &format!("arn:aws:sqs:{at}:failed")),
            ("role create send --for-rules", 0, "created"),
            (&format!("{RULE} --role-arn send"), 0, "written"),
            ("rule describe r", 0, "arn:aws:iam::000000000000:role/send"),
            ("target put --rule r --id q --arn orders --dead-letter-arn failed --role-arn send", 0, "written"),
            ("target list --rule r", 0, &format!("arn:aws:sqs:{at}:orders")),
            ("connection create c --no-login", 0, "created"),
            ("destination create d --connection-arn c --endpoint https://example.com --method POST", 0, "created"),
            ("destination list --connection-arn c", 0, "example.com"),
            ("registry create shop", 0, "created"),
            ("schema create Order --registry shop --type draft4 --content {}", 0, "created"),
            ("validator create v --schema-arn shop/Order", 0, "created"),
            ("log-group create failures", 0, "created"),
            ("log-delivery source create errors --bus shop --log-type ERROR_LOGS", 0, "created"),
            ("log-delivery destination create failures --log-group failures", 0, "created"),
            ("log-delivery create errors --source errors --destination failures", 0, "created"),
        ],
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_url_is_enough_for_a_webhook_and_a_refusal_leaves_nothing() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (terminal, client, receiver) =
        (terminal(&daemon)?, Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    let put = |path: &str| format!("target put --rule r --id hook --create-role --url {}", receiver.url(path));
    check(
        &terminal,
        &[
            (&put("/ok/first"), 3, "rule `r` does not exist"),
            (RULE, 0, "written"),
            ("target put --rule r --id hook --create-role --url ftp://example.com", 3, "InvocationEndpoint"),
            (&format!("{} --max-retry-attempts 999", put("/ok/first")), 1, "999"),
            (
                "target put --rule r --id f --create-role --arn arn:aws:ecs:us-east-1:000000000000:cluster/a",
                2,
                "--role-arn",
            ),
            ("connection list", 0, "no connections"),
            ("role list", 0, "no roles"),
        ],
    )?;
    for (path, said) in [("/ok/first", "destination `r-hook-"), ("/ok/second", "written")] {
        check(&terminal, &[(&put(path), 0, said)])?;
        client.put_one(entry("shop", "order", "{}")).await?;
        until("the event arrives", WAIT_TIMEOUT, async || Ok(receiver.at(path)?.pop())).await?;
    }
    let destinations = answer(&terminal, "destination list", 0)?["ApiDestinations"].take();
    assert_eq!(destinations.as_array().map(Vec::len), Some(1));
    let (name, secret) = (destinations[0]["Name"].as_str().unwrap_or_default(), terminal.path("secret"));
    std::fs::write(&secret, "a-long-enough-secret")?;
    let role = answer(&terminal, "role list", 0)?["Roles"][0]["RoleName"].as_str().unwrap_or_default().to_owned();
    check(
        &terminal,
        &[
            (&format!("role attach {role} BasculePublisher"), 0, "attached"),
            (&put("/ok/third"), 2, "exists with other policies"),
            (
                &format!("connection update {name} --api-key-name k --api-key-value-file {}", secret.display()),
                0,
                "changed",
            ),
            (&put("/ok/third"), 2, "may have a login"),
            ("destination list", 0, "/ok/second"),
        ],
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_created_role_allows_only_its_target_and_is_shared() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (terminal, client) = (terminal(&daemon)?, Client::operator(&daemon).await?);
    let remind = "--expression at(2020-01-01T00:00:00) --target-arn reminders --create-role --input hello";
    check(
        &terminal,
        &[
            ("queue create reminders", 0, "created"),
            (&format!("schedule create a {remind} --window-minutes 9999"), 3, "9999"),
            ("role list", 0, "no roles"),
            (&format!("schedule create a {remind}"), 0, "role `scheduler-reminders-"),
            (&format!("schedule create b {remind}"), 0, "created"),
        ],
    )?;
    assert!(client.drain_at_least("reminders", 2).await?.iter().all(|message| message.body == "hello"));
    let roles = answer(&terminal, "role list", 0)?["Roles"].take();
    assert_eq!(roles.as_array().map(Vec::len), Some(1), "{roles}");
    let shown = answer(&terminal, &format!("role show {}", roles[0]["RoleName"].as_str().unwrap_or_default()), 0)?;
    let text = shown.to_string().replace('\\', "");
    let resources = json!(["arn:aws:sqs:us-east-1:000000000000:reminders"]).to_string();
    assert!(text.contains(&resources) && text.contains("schedule-group/default") && !text.contains('*'), "{text}");

    check(
        &terminal,
        &[
            ("bus create other", 0, "created"),
            (RULE, 0, "written"),
            ("target put --rule r --id bus --arn bus/other --create-role", 0, "role `events-other-"),
            ("target put --rule r --id log --arn log-group/orders --create-role", 0, "role `events-orders-"),
        ],
    )?;
    client.put_one(entry("shop", "order", "{}")).await?;
    assert!(client.settled("", "r", WAIT_TIMEOUT).await?.iter().all(|target| target.delivered == 1));
    Ok(())
}
