//! Tests that key policies decide who may read data and manage a key.

use anyhow::ensure;
use bascule_api::v1::DisableEncryptionKeyRequest;
use bascule_tests::Outcome;
use bascule_tests::client::Client;
use bascule_tests::daemon::Daemon;
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow};
use serde_json::json;

use super::setup::{arn, cli, receives, refused, small};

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
