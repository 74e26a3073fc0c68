//! The key management operations of AWS KMS, in its JSON 1.1 protocol. A key id is the name of an encryption key.
//!
//! `CreateKey` picks a UUID as that name, and takes the name of a key provider as `CustomKeyStoreId`. With a policy, it
//! also needs `kms:PutKeyPolicy`. A policy that takes that permission from the caller is refused, even with
//! `BypassPolicyLockoutSafetyCheck`.
//!
//! A resource does not follow its alias to another key. Otherwise a change of the alias could move data under a key
//! that the resource's owner may not use. There are no AWS managed keys: `ListAliases` has `alias/aws/sqs`, and
//! `DescribeKey` answers for any `alias/aws/…` with the ARN of that alias.
//!
//! In: an authenticated request with `X-Amz-Target: TrentService.*`.
//! Out: a JSON response with the members of the service model, or an error.
//! Never: decides permissions, or encrypts or decrypts for a caller.

mod aliases;
mod keys;
mod rotation;
mod tags;

use serde_json::{Value, json};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1;
use bascule_model::cause::Cause;

use crate::errors::AwsError;
use crate::query::{Params, excerpt};
use crate::service::{Context, Request, Response, respond};

/// The prefix of `X-Amz-Target`.
pub(crate) const TARGET: &str = "TrentService";
const LIST_DEFAULT_ITEMS: u32 = 100;
const LIST_LIMIT_ITEMS: u32 = 1_000;
/// Metadata key that marks the error for an alias in place of a key, which has its own code.
const ALIAS_AS_KEY: &str = "alias_as_key";

type Output = Result<Value, Refusal>;

struct Call<'a> {
    context: &'a Context,
    params: Params,
}

impl Call<'_> {
    /// Returns the ARN of `key/NAME` or `alias/NAME` in the caller's account. An ARN is returned as it is.
    fn arn(&self, resource: &str) -> String {
        let scope = &self.context.scope;
        match resource.starts_with("arn:") {
            true => resource.to_owned(),
            false => format!("arn:{}:kms:{}:{}:{resource}", scope.partition(), scope.region(), scope.account()),
        }
    }

    fn page_size(&mut self) -> Result<u32, Refusal> {
        Ok(self.params.number_in("Limit", 1, LIST_LIMIT_ITEMS)?.unwrap_or(LIST_DEFAULT_ITEMS))
    }

    /// Takes `KeyId` as the ARN of a key or an alias, and rejects any parameter that has not been taken.
    fn finish_with_key_or_alias(&mut self) -> Result<String, Refusal> {
        let id = self.params.required("KeyId")?;
        self.params.finish()?;
        let is_bare = !id.starts_with("arn:") && !id.starts_with("alias/");
        Ok(self.arn(&if is_bare { format!("key/{id}") } else { id }))
    }

    /// Like [`Self::finish_with_key_or_alias`], but rejects an alias, as all operations but `DescribeKey` do.
    fn finish_with_key(&mut self) -> Result<String, Refusal> {
        let arn = self.finish_with_key_or_alias()?;
        if arn.contains(":alias/") {
            let message = "Key Aliases are not supported for this operation. Use the key's id or ARN.";
            return Err(Refusal::new(Reason::ValidationFailed, message).with_metadata(ALIAS_AS_KEY, "KeyId"));
        }
        Ok(arn)
    }

    /// Like [`Self::finish_with_key`], but returns the key.
    async fn describe(mut self) -> Result<v1::EncryptionKey, Refusal> {
        let name = self.finish_with_key()?;
        self.fetch(name).await
    }

    /// As in KMS, a destroyed key does not exist.
    async fn fetch(&self, name: String) -> Result<v1::EncryptionKey, Refusal> {
        let response = self.context.call(v1::DescribeEncryptionKeyRequest { name, allow_stale: false }).await?;
        let key = response.encryption_key.unwrap_or_default();
        if key.state() == v1::KeyState::Destroyed {
            return Err(Refusal::new(Reason::ResourceNotFound, format!("Key '{}' was destroyed.", key.arn)));
        }
        Ok(key)
    }
}

pub(crate) async fn handle(context: &Context, request: &Request) -> Result<Response, AwsError> {
    let operation = request.target(TARGET).unwrap_or_default();
    let context = &context.named("kms", operation);
    let call = Call { context, params: Params::from_json(&request.body)? };
    let output = match operation {
        "CreateKey" => keys::create(call).await,
        "DescribeKey" => keys::describe(call).await,
        "ListKeys" => keys::list(call).await,
        "UpdateKeyDescription" => keys::update_description(call).await,
        "EnableKey" => keys::enable(call).await,
        "DisableKey" => keys::disable(call).await,
        "RotateKeyOnDemand" => rotation::on_demand(call).await,
        "EnableKeyRotation" => rotation::enable(call).await,
        "DisableKeyRotation" => rotation::disable(call).await,
        "GetKeyRotationStatus" => rotation::status(call).await,
        "ListKeyRotations" => rotation::list(call).await,
        "CreateAlias" => aliases::create(call).await,
        "UpdateAlias" => aliases::update(call).await,
        "DeleteAlias" => aliases::delete(call).await,
        "ListAliases" => aliases::list(call).await,
        "ScheduleKeyDeletion" => keys::schedule_deletion(call).await,
        "CancelKeyDeletion" => keys::cancel_deletion(call).await,
        "GetKeyPolicy" => keys::get_policy(call).await,
        "PutKeyPolicy" => keys::put_policy(call).await,
        "ListKeyPolicies" => keys::list_policies(call).await,
        "TagResource" => tags::add(call).await,
        "UntagResource" => tags::remove(call).await,
        "ListResourceTags" => tags::list(call).await,
        other => {
            let message = format!(
                "Bascule has no KMS operation '{}'. It only manages keys for buses, archives, queues and connections. See docs/reference/compatibility.md.",
                excerpt(other)
            );
            return Err(AwsError::new(400, "UnknownOperationException", message));
        }
    };
    Ok(respond("application/x-amz-json-1.1", output.map_err(translate)?.to_string()))
}

/// A page of a list. An empty marker means that it is the last.
fn page(name: &str, items: Vec<Value>, marker: &str) -> Value {
    let mut page = json!({ name: items, "Truncated": !marker.is_empty() });
    if !marker.is_empty() {
        page["NextMarker"] = marker.into();
    }
    page
}

fn translate(refusal: Refusal) -> AwsError {
    let (status, code) = match refusal.reason {
        Reason::ResourceNotFound => (400, "NotFoundException"),
        Reason::ResourceAlreadyExists => (400, "AlreadyExistsException"),
        Reason::ValidationFailed if refusal.metadata.contains_key(ALIAS_AS_KEY) => (400, "InvalidArnException"),
        Reason::InvalidState if refusal.cause == Some(Cause::KeyDisabled) => (400, "DisabledException"),
        Reason::InvalidState => (400, "KMSInvalidStateException"),
        Reason::PageTokenInvalid => (400, "InvalidMarkerException"),
        Reason::PolicyInvalid => (400, "MalformedPolicyDocumentException"),
        Reason::PolicyTooLong => (400, "LimitExceededException"),
        Reason::ConcurrentModification => (400, "ThrottlingException"),
        Reason::FeatureNotReady => (400, "UnsupportedOperationException"),
        Reason::KeyUnavailable => (500, "DependencyTimeoutException"),
        reason => match reason.aws_error() {
            "InternalException" => (500, "KMSInternalException"),
            code => (400, code),
        },
    };
    AwsError::new(status, code, refusal.message)
}
