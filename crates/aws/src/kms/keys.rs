//! Creates, lists and changes KMS keys and their policies.

use serde_json::{Value, json};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{self, EncryptionKey, KeyState};
use bascule_ingress::limits::PAGE_LIMIT_ITEMS;
use bascule_ingress::stack::AwsOperation;
use bascule_keyring::key_store::LOCAL_PROVIDER;

use super::{Call, Output, page};
use crate::query::{Params, invalid, missing};

const PENDING_DEFAULT_DAYS: u32 = 30;
const POLICY_NAME: &str = "default";
const SYMMETRIC: &str = "SYMMETRIC_DEFAULT";
/// Members that have the same value in every key.
const FIXED: [(&str, &str); 4] = [
    ("KeyUsage", "ENCRYPT_DECRYPT"),
    ("KeySpec", SYMMETRIC),
    ("CustomerMasterKeySpec", SYMMETRIC),
    ("Origin", "AWS_KMS"),
];

/// The member only sets its condition key: a policy that locks its author out is always refused.
fn with_lockout_check(action: &str, params: &mut Params) -> Result<AwsOperation, Refusal> {
    let bypasses_lockout_check = params.flag("BypassPolicyLockoutSafetyCheck")?;
    Ok(AwsOperation { action: action.to_owned(), bypasses_lockout_check, ..AwsOperation::default() })
}

pub(super) async fn create(Call { context, mut params }: Call<'_>) -> Output {
    for (name, value) in FIXED {
        params.choice(name, &[value])?;
    }
    if params.flag("MultiRegion")? == Some(true) {
        return Err(invalid("MultiRegion", "is not supported by Bascule. Remove it"));
    }
    let context = context.performing(with_lockout_check("kms:CreateKey", &mut params)?);
    let request = v1::CreateEncryptionKeyRequest {
        // Both are random UUIDs.
        name: context.request_id.clone(),
        description: params.text_or_empty("Description")?,
        provider: params.text_or_empty("CustomKeyStoreId")?,
        policy: params.text_or_empty("Policy")?,
        tags: params.pairs("Tags", "TagKey", "TagValue")?,
        ..Default::default()
    };
    params.finish()?;
    Ok(metadata(context.call(request).await?.encryption_key.unwrap_or_default()))
}

/// An alias such as `alias/aws/sqs` is described as a key with the alias's ARN, which also means the default encryption.
pub(super) async fn describe(mut call: Call<'_>) -> Output {
    let arn = call.finish_with_key_or_alias()?;
    match call.fetch(arn.clone()).await {
        Err(refusal) if refusal.reason == Reason::ResourceNotFound && arn.contains(":alias/aws/") => {
            let (name, state) = (arn.rsplit(':').next().unwrap_or_default().to_owned(), KeyState::Enabled.into());
            let provider = LOCAL_PROVIDER.to_owned();
            let mut output = metadata(EncryptionKey { name, arn, state, provider, ..Default::default() });
            output["KeyMetadata"]["KeyManager"] = "AWS".into();
            Ok(output)
        }
        found => found.map(metadata),
    }
}

fn account(key: &EncryptionKey) -> &str {
    key.arn.split(':').nth(4).unwrap_or_default()
}

fn metadata(key: EncryptionKey) -> Value {
    let state = match key.state() {
        KeyState::Enabled => "Enabled",
        KeyState::Disabled => "Disabled",
        KeyState::PendingDeletion | KeyState::Destroying | KeyState::Destroyed => "PendingDeletion",
        KeyState::Unspecified => "Unavailable",
    };
    let mut metadata = json!({
        "AWSAccountId": account(&key),
        "KeyId": key.name,
        "Arn": key.arn,
        "CreationDate": key.creation_time.unwrap_or_default().seconds,
        "Description": key.description,
        "Enabled": key.state() == KeyState::Enabled,
        "KeyState": state,
        "KeyManager": "CUSTOMER",
        "EncryptionAlgorithms": [SYMMETRIC],
        "MultiRegion": false,
    });
    for (name, value) in FIXED {
        metadata[name] = value.into();
    }
    if let Some(time) = key.deletion_time {
        metadata["DeletionDate"] = time.seconds.into();
    }
    if key.provider != LOCAL_PROVIDER {
        metadata["CustomKeyStoreId"] = key.provider.into();
    }
    json!({ "KeyMetadata": metadata })
}

pub(super) async fn list(mut call: Call<'_>) -> Output {
    let page_size = call.page_size()?.min(PAGE_LIMIT_ITEMS as u32);
    let Call { context, mut params } = call;
    let page_token = params.text_or_empty("Marker")?;
    params.finish()?;
    let response = context.call(v1::ListEncryptionKeysRequest { page_size, page_token, ..Default::default() }).await?;
    // The keys that the emulator's reset destroys would otherwise be listed in the next test.
    let is_gone = |state| state == KeyState::Destroyed || (state == KeyState::Destroying && context.emulator.is_some());
    let existing = response.encryption_keys.iter().filter(|key| !is_gone(key.state()));
    let items = existing.map(|key| json!({ "KeyId": key.name, "KeyArn": key.arn })).collect();
    Ok(page("Keys", items, &response.next_page_token))
}

pub(super) async fn update_description(mut call: Call<'_>) -> Output {
    let description = Some(call.params.text("Description")?.ok_or_else(|| missing("Description"))?);
    let name = call.finish_with_key()?;
    call.context.call(v1::UpdateEncryptionKeyRequest { name, description, ..Default::default() }).await?;
    Ok(json!({}))
}

pub(super) async fn enable(mut call: Call<'_>) -> Output {
    let name = call.finish_with_key()?;
    call.context.call(v1::EnableEncryptionKeyRequest { name, ..Default::default() }).await?;
    Ok(json!({}))
}

pub(super) async fn disable(mut call: Call<'_>) -> Output {
    let name = call.finish_with_key()?;
    call.context.call(v1::DisableEncryptionKeyRequest { name, ..Default::default() }).await?;
    Ok(json!({}))
}

pub(super) async fn schedule_deletion(mut call: Call<'_>) -> Output {
    let days = call.params.number("PendingWindowInDays")?.unwrap_or(PENDING_DEFAULT_DAYS);
    let name = call.finish_with_key()?;
    let request = v1::ScheduleKeyDeletionRequest { name, pending_window_in_days: Some(days), ..Default::default() };
    let key = call.context.call(request).await?.encryption_key.unwrap_or_default();
    let date = key.deletion_time.unwrap_or_default().seconds;
    Ok(json!({ "KeyId": key.arn, "KeyState": "PendingDeletion", "DeletionDate": date, "PendingWindowInDays": days }))
}

pub(super) async fn cancel_deletion(mut call: Call<'_>) -> Output {
    let name = call.finish_with_key()?;
    let response = call.context.call(v1::CancelKeyDeletionRequest { name, ..Default::default() }).await?;
    Ok(json!({ "KeyId": response.encryption_key.unwrap_or_default().arn }))
}

/// In KMS every key has a policy. For a key without one, this returns a policy with the same effect.
pub(super) async fn get_policy(mut call: Call<'_>) -> Output {
    call.params.choice("PolicyName", &[POLICY_NAME])?;
    let context = call.context;
    let mut key = call.describe().await?;
    if key.policy.is_empty() {
        let owner = format!("arn:{}:iam::{}:root", context.scope.partition(), account(&key));
        let statement = json!({ "Effect": "Allow", "Principal": { "AWS": owner }, "Action": "kms:*", "Resource": "*" });
        key.policy = json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string();
    }
    Ok(json!({ "PolicyName": POLICY_NAME, "Policy": key.policy }))
}

pub(super) async fn put_policy(mut call: Call<'_>) -> Output {
    call.params.choice("PolicyName", &[POLICY_NAME])?;
    let context = call.context.performing(with_lockout_check("kms:PutKeyPolicy", &mut call.params)?);
    let policy = Some(call.params.required("Policy")?);
    let name = call.finish_with_key()?;
    context.call(v1::UpdateEncryptionKeyRequest { name, policy, ..Default::default() }).await?;
    Ok(json!({}))
}

pub(super) async fn list_policies(mut call: Call<'_>) -> Output {
    call.page_size()?;
    call.describe().await?;
    Ok(page("PolicyNames", vec![POLICY_NAME.into()], ""))
}
