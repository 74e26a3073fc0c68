//! Tests that key policies decide who may read data and manage a key.

use anyhow::ensure;
use bascule_api::v1::DisableEncryptionKeyRequest;
use bascule_tests::client::Client;
use bascule_tests::daemon::Daemon;
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, command};
use serde_json::json;

use super::setup::{arn, cli, destroy, event, receives, refused, route, small};

fn set_policy(effect: &str, principal: &str, action: &str) -> String {
    let statement = json!({"Effect": effect, "Principal": {"AWS": principal}, "Action": action, "Resource": "*"});
    format!("encryption-key update k --policy {}", json!({"Version": "2012-10-17", "Statement": [statement]}))
}

async fn cannot_decrypt(client: &Client) -> Outcome {
    let result = format!("{:?}", client.receive("q", None).await);
    ensure!(result.contains(&format!("needs kms:Decrypt on `{}`", arn("kms", "key/k"))), "{result}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reading_needs_permission_on_the_key() -> Outcome {
    let daemon = Daemon::start(&small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let consumer = principals.user("consumer", &allow("sqs:*", "*")).await?;
    cli(&daemon, "encryption-key create k; queue create q --kms-key-identifier k; queue send q --body secret")?;
    cannot_decrypt(&consumer).await?;
    // The message is still under the earlier key.
    cli(&daemon, "queue update q --kms-key-identifier=")?;
    cannot_decrypt(&consumer).await?;

    cli(&daemon, "bus create b --kms-key-identifier k; archive create a --bus b")?;
    cli(&daemon, &set_policy("Deny", "*", "kms:Decrypt"))?;
    cannot_decrypt(principals.operator()).await?;
    for line in ["archive read a", "archive create other --bus b", "dead-letter list --bus b", "event search --bus b"] {
        refused(&daemon, line, "kms:Decrypt")?;
    }
    refused(&daemon, &set_policy("Deny", "*", "kms:*"), "never change the policy again")?;
    cli(&daemon, &set_policy("Allow", &format!("arn:aws:iam::{ACCOUNT}:user/consumer"), "kms:Decrypt"))?;
    receives(&consumer, "q", &["secret"]).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deny_of_an_earlier_key_refuses_a_route_also_while_that_key_is_disabled() -> Outcome {
    let daemon = Daemon::start(&small())?;
    cli(
        &daemon,
        "encryption-key create k; bus create b --kms-key-identifier k; archive create a --bus b; queue create q",
    )?;
    cli(&daemon, r#"rule put r --bus b --pattern {"source":["test"]}; bus update b --kms-key-identifier="#)?;
    cli(&daemon, "queue create old --kms-key-identifier k; queue update old --kms-key-identifier=")?;
    cli(&daemon, &set_policy("Deny", "*", "kms:Decrypt"))?;
    let (route, pipe) =
        ("target put --bus b --rule r --id t --arn q", "pipe create p --source old --target q --create-role");
    for change in ["encryption-key describe k", "encryption-key disable k"] {
        cli(&daemon, change)?;
        for line in [route, pipe, "replay start p --archive a --all", "archive create other --bus b"] {
            refused(&daemon, line, "kms:Decrypt")?;
        }
    }
    destroy(&daemon, "k").await?;
    cli(&daemon, route)?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_of_a_consumer_stays_under_the_key_that_its_message_came_with() -> Outcome {
    let daemon = Daemon::start(&small())?;
    let client = Client::operator(&daemon).await?;
    cli(&daemon, "encryption-key create k; queue create d")?;
    cli(&daemon, "queue create q --kms-key-identifier k --redrive-arn d --max-receive-count 5")?;
    let id = client.put_after(route(&client, "default", &["q"]).await?, event("default", "e")).await?;
    for (queue, flags) in [("q", "--error first --give-up"), ("d", "--error card-4111")] {
        let message =
            until("a message", WAIT_TIMEOUT, async || Ok(client.receive(queue, Some(600)).await?.pop())).await?;
        cli(&daemon, &format!("queue fail {queue} --receipt-handle={} {flags}", message.receipt_handle))?;
    }
    let explained = || anyhow::Ok(command::run(&daemon, &["event", "explain", &id])?.output);
    until("the history has the error", WAIT_TIMEOUT, async || Ok(explained()?.contains("card-4111").then_some(())))
        .await?;
    cli(&daemon, &set_policy("Deny", "*", "kms:Decrypt"))?;
    let text = explained()?;
    ensure!(text.contains("[withheld]") && !text.contains("card-4111"), "{text}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_is_moved_back_keeps_the_key_of_its_bus() -> Outcome {
    let daemon = Daemon::start(&small())?;
    let client = Client::operator(&daemon).await?;
    cli(&daemon, "encryption-key create k; bus create b --kms-key-identifier k; queue create d")?;
    cli(&daemon, "queue create q --redrive-arn d --max-receive-count 5")?;
    client.put_after(route(&client, "b", &["q"]).await?, event("b", "secret")).await?;
    let message = until("a message", WAIT_TIMEOUT, async || Ok(client.receive("q", Some(600)).await?.pop())).await?;
    cli(
        &daemon,
        &format!("queue fail q --receipt-handle={} --error e --give-up; queue move start d", message.receipt_handle),
    )?;
    let is_shown = || anyhow::Ok(cli(&daemon, "queue peek q")?.to_string().contains("secret"));
    until("the message is back", WAIT_TIMEOUT, async || Ok(is_shown()?.then_some(()))).await?;
    cli(&daemon, &set_policy("Deny", "*", "kms:Decrypt"))?;
    ensure!(!is_shown()?);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn another_account_needs_the_key_policy() -> Outcome {
    let daemon = Daemon::start(&small())?;
    let security = TestPrincipals::of(&daemon).await?.account("222222222222", "").await?;
    cli(&daemon, "encryption-key create k")?;
    let request = DisableEncryptionKeyRequest { name: arn("kms", "key/k"), ..Default::default() };
    let denied = security.session().encryption_keys().disable_encryption_key(request.clone()).await;
    ensure!(denied.is_err_and(|status| status.code() == tonic::Code::PermissionDenied));
    cli(&daemon, &set_policy("Allow", "222222222222", "kms:DisableKey"))?;
    security.session().encryption_keys().disable_encryption_key(request).await?;
    ensure!(cli(&daemon, "encryption-key describe k")?["State"] == "DISABLED");
    daemon.end()
}
