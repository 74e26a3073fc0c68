//! Permission test rows for access keys, which use an existing key because the cluster generates the ids.

use anyhow::{Context as _, ensure};
use bascule_api::iam::v1::{AccessKeyStatus, CreateAccessKeyRequest, CreateAccessKeyResponse, CreateUserRequest};
use bascule_tests::Outcome;
use bascule_tests::client::Client;
use prost::Message as _;

use super::{Row, row, text};

const USER: &str = "iam:user/signer";

fn name() -> String {
    text("signer")
}

/// Creates the user `signer` with an access key and returns the key's id.
pub async fn set_up(operator: &Client) -> Outcome<String> {
    let request = CreateUserRequest { user_name: name(), ..CreateUserRequest::default() };
    operator.session().users().create_user(request).await?;
    let request = CreateAccessKeyRequest { user_name: name(), ..CreateAccessKeyRequest::default() };
    let made = operator.session().access_keys().create_access_key(request).await?.into_inner();
    Ok(made.access_key.context("an answer without the key")?.access_key_id)
}

/// Rows that create a second key, then deactivate and delete `key`.
pub fn rows(key: &str) -> Vec<Row> {
    vec![
        row!(CreateAccessKey { user_name: name() } => [("iam:CreateAccessKey", USER)]).good(|answer| {
            let made = CreateAccessKeyResponse::decode(answer.clone())?;
            ensure!(made.secret_access_key.is_some_and(|secret| secret.value.len() == 40), "no secret is answered");
            Ok(())
        }),
        row!(ListAccessKeys { user_name: name() } => [("iam:ListAccessKeys", USER)]),
        row!(UpdateAccessKey {
            user_name: name(), access_key_id: text(key), status: AccessKeyStatus::Inactive.into(),
        } => [("iam:UpdateAccessKey", USER)]),
        row!(DeleteAccessKey { user_name: name(), access_key_id: text(key) } => [("iam:DeleteAccessKey", USER)]),
    ]
}
