//! The provider for AWS KMS and servers with the same API.
//!
//! Each key has its label as its description and as a tag. If the response to a creation is lost, an unused key can
//! remain. The node then logs that key's label, and gives its second attempt the suffix `-2`.
//!
//! In: keys to wrap or unwrap, and messages to sign.
//! Out: requests to KMS.
//! Never: takes a wrapping or signing key out of KMS.

mod signing;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use bascule_egress::aws::sigv4;
use bascule_keyring::key_store::{Destruction, StoreError, StoreFuture};
use bascule_keyring::provider::{KeyContext, WrappedKey};
use bascule_keyring::secret::Secret;
use bascule_keyring::signature::sha256_hex;

use crate::aws_identity::Identity;
use crate::backend::{Backend, malformed_response, refused, unavailable};
use crate::config::KmsConfig;
use crate::env::ProviderEnv;
use crate::https::{Document, JsonClient, Reply, invalid_credentials};
use crate::retry::{Cause, Failure, Retry};

/// The shortest waiting period that KMS allows. The key cannot be used during it.
const PENDING_WINDOW_DAYS: u32 = 7;

/// The only operation whose repetition can have a second effect.
const CREATE_KEY: &str = "CreateKey";
/// The errors that new credentials may cure.
const STALE_CREDENTIALS: [&str; 2] = ["ExpiredTokenException", "UnrecognizedClientException"];

pub(crate) struct AwsKms {
    config: KmsConfig,
    identity: Identity,
    client: JsonClient,
    retry: Retry,
    env: ProviderEnv,
}

impl AwsKms {
    pub(crate) fn open(config: KmsConfig, env: &ProviderEnv) -> Result<Arc<dyn Backend>, String> {
        let (identity, client) = (Identity::new(&config, env)?, JsonClient::new(&config.endpoint, env)?);
        Ok(Arc::new(Self { config, identity, client, retry: Retry::new(env), env: env.clone() }))
    }

    /// Makes one attempt.
    async fn send(&self, operation: &str, input: Value) -> Result<Reply, Failure> {
        let body = Document(input).into_body();
        let credentials = self.identity.credentials(&self.env).await?;
        let mut request = http::Request::post(format!("https://{}/", self.config.endpoint.authority))
            .header("content-type", "application/x-amz-json-1.1")
            .header("x-amz-target", format!("TrentService.{operation}"))
            .body(body)
            .map_err(|_| invalid_credentials())?;
        sigv4::sign(&mut request, &credentials, &self.config.region, "kms", self.env.clock.wall())
            .map_err(|_| invalid_credentials())?;
        let reply = self.client.exchange(request).await.map_err(|error| unanswered(operation, error))?;
        if error_code(&reply.document).is_some_and(|code| STALE_CREDENTIALS.contains(&code)) {
            self.identity.discard(&credentials);
        }
        Ok(reply)
    }

    async fn call(&self, operation: &str, input: Value) -> Result<Document, Failure> {
        let reply = self.send(operation, input).await?;
        if reply.status == 200 { Ok(reply.document) } else { Err(failure(operation, &reply)) }
    }

    /// Once an attempt may have created a key, the next one uses another label, so that an operator can tell them apart.
    async fn create_key(&self, name: &str, was_uncertain: &AtomicBool) -> Result<String, Failure> {
        let label = if was_uncertain.load(Ordering::Relaxed) { format!("{name}-2") } else { name.to_owned() };
        let input = json!({ "Description": label, "Tags": [{ "TagKey": "bascule:key", "TagValue": label }] });
        let created = self.call(CREATE_KEY, input).await.and_then(|output| {
            output.text("/KeyMetadata/Arn").map(str::to_owned).map_err(|error| unanswered(CREATE_KEY, error))
        });
        if matches!(created, Err(Failure(Cause::Uncertain, _))) {
            was_uncertain.store(true, Ordering::Relaxed);
            tracing::warn!(%label, "KMS did not confirm a new key; if it has one with this label, that key is unused");
        }
        created
    }

    async fn encrypt(&self, key: &str, context: &KeyContext, secret: &Secret) -> Result<WrappedKey, Failure> {
        let mut input = key_and_context(key, context);
        input["Plaintext"] = BASE64_STANDARD.encode(secret.expose()).into();
        let output = self.call("Encrypt", input).await?;
        Ok(WrappedKey::new(output.bytes("/CiphertextBlob")?).ok_or_else(malformed_response)?)
    }

    async fn decrypt(&self, key: &str, context: &KeyContext, wrapped: &WrappedKey) -> Result<Secret, Failure> {
        let mut input = key_and_context(key, context);
        input["CiphertextBlob"] = BASE64_STANDARD.encode(wrapped.as_bytes()).into();
        let output = self.call("Decrypt", input).await?;
        // Some compatible servers ignore `KeyId` and use the key that the ciphertext names.
        if output.text("/KeyId")? != key {
            return Err(refused("the data key was wrapped by another key").into());
        }
        Ok(output.secret("/Plaintext")?)
    }

    /// Each attempt reads the key's state first, because KMS refuses to schedule a deletion twice.
    async fn schedule_deletion(&self, key: &str) -> Result<Destruction, Failure> {
        let reply = self.send("DescribeKey", json!({ "KeyId": key })).await?;
        if reply.status != 200 {
            return match error_code(&reply.document) {
                Some("NotFoundException") => Ok(Destruction::NotFound),
                _ => Err(failure("DescribeKey", &reply)),
            };
        }
        if reply.document.text("/KeyMetadata/KeyState")? != "PendingDeletion" {
            // Some compatible servers accept no ARN here.
            let id = reply.document.text("/KeyMetadata/KeyId")?;
            self.call("ScheduleKeyDeletion", json!({ "KeyId": id, "PendingWindowInDays": PENDING_WINDOW_DAYS }))
                .await?;
        }
        Ok(Destruction::Done)
    }
}

impl Backend for AwsKms {
    fn signing(&self) -> Option<&dyn crate::signing::Signing> {
        Some(self)
    }

    fn create<'a>(&'a self, name: &'a str) -> StoreFuture<'a, String> {
        Box::pin(async move {
            let was_uncertain = AtomicBool::new(false);
            self.retry.run(|| self.create_key(name, &was_uncertain)).await
        })
    }

    fn wrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, secret: &'a Secret) -> StoreFuture<'a, WrappedKey> {
        Box::pin(self.retry.run(move || self.encrypt(key, context, secret)))
    }

    fn unwrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, wrapped: &'a WrappedKey) -> StoreFuture<'a, Secret> {
        Box::pin(self.retry.run(move || self.decrypt(key, context, wrapped)))
    }

    fn destroy<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Destruction> {
        Box::pin(async move {
            // Another region would report the key as missing although it still exists.
            if key.split(':').nth(3) != Some(self.config.region.as_str()) {
                return Err(refused(
                    "the key is in another region than the provider's; correct the provider's settings",
                ));
            }
            self.retry.run(|| self.schedule_deletion(key)).await
        })
    }
}

fn key_and_context(key: &str, context: &KeyContext) -> Value {
    json!({ "KeyId": key, "EncryptionContext": { "bascule:context": sha256_hex(&context.encode()) } })
}

fn error_code(output: &Document) -> Option<&str> {
    let code = output.text("/__type").ok()?.rsplit('#').next()?;
    (code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphabetic())).then_some(code)
}

/// The failure of a request that may have taken effect.
fn unanswered(operation: &str, error: StoreError) -> Failure {
    Failure(if operation == CREATE_KEY { Cause::Uncertain } else { Cause::Outage }, error)
}

/// Uses only the error's code, because its message may name the operator's identities or repeat the request.
fn failure(operation: &str, reply: &Reply) -> Failure {
    if let Some(error) = reply.outage() {
        return if reply.status >= 500 { unanswered(operation, error) } else { error.into() };
    }
    let Some(code) = error_code(&reply.document) else { return malformed_response().into() };
    let why = format!("{operation} failed with {code}");
    match code {
        "ThrottlingException" | "ExpiredTokenException" | "InvalidSignatureException" | "KeyUnavailableException" => {
            unavailable(why).into()
        }
        "KMSInternalException" | "DependencyTimeoutException" => unanswered(operation, unavailable(why)),
        "UnrecognizedClientException" | "AccessDeniedException" => Failure(Cause::Denied, refused(why)),
        // KMS gives these two for a key that it has just created.
        "NotFoundException" => Failure::key_not_found(),
        "KMSInvalidStateException" => Failure(Cause::Lag, refused(why)),
        _ => refused(why).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_show_only_their_code_and_say_whether_to_repeat() {
        let status = |status: u16| unavailable(format!("it responded with HTTP status {status}"));
        let disabled = refused("Decrypt failed with DisabledException");
        let unrecognized = refused("Decrypt failed with UnrecognizedClientException");
        let throttled = unavailable("CreateKey failed with ThrottlingException");
        for (operation, status, code, expected) in [
            ("Decrypt", 400, "com.amazonaws.kms#DisabledException", Failure(Cause::Final, disabled)),
            ("Decrypt", 400, "UnrecognizedClientException", Failure(Cause::Denied, unrecognized)),
            ("Decrypt", 400, "NotFoundException", Failure::key_not_found()),
            ("Decrypt", 400, "<html>", Failure(Cause::Outage, malformed_response())),
            ("Decrypt", 500, "KMSInternalException", Failure(Cause::Outage, status(500))),
            (CREATE_KEY, 500, "KMSInternalException", Failure(Cause::Uncertain, status(500))),
            (CREATE_KEY, 307, "", Failure(Cause::Outage, status(307))),
            (CREATE_KEY, 400, "ThrottlingException", Failure(Cause::Outage, throttled)),
        ] {
            let document = Document(json!({ "__type": code, "message": "private" }));
            assert_eq!(failure(operation, &Reply { status, location: None, document }), expected);
        }
    }
}
