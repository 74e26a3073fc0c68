//! The provider for AWS KMS and servers with the same API.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use bascule_keyring::key_store::{Destruction, StoreError, StoreFuture};
use bascule_keyring::provider::{KeyContext, WrappedKey};
use bascule_keyring::secret::Secret;
use bascule_keyring::signature::{sha256_hex, sigv4};
use bascule_model::time::Millis;

use crate::backend::{Backend, logged, malformed_response, refused, unavailable};
use crate::config::KmsConfig;
use crate::credentials;
use crate::env::{ProviderEnv, blocking};
use crate::https::{Document, JsonClient};

/// The shortest waiting period that KMS allows. The key cannot be used during it.
const PENDING_WINDOW_DAYS: u32 = 7;

pub(crate) struct AwsKms {
    config: KmsConfig,
    client: JsonClient,
    env: ProviderEnv,
}

impl AwsKms {
    pub(crate) fn open(config: KmsConfig, env: &ProviderEnv) -> Result<Arc<dyn Backend>, String> {
        Ok(Arc::new(Self { client: JsonClient::new(&config.endpoint, env)?, config, env: env.clone() }))
    }

    async fn send(&self, operation: &str, input: Value) -> Result<(u16, Document), StoreError> {
        let body = Document(input).into_body();
        let path = self.config.credentials_file.clone();
        let text = blocking(&*self.env.spawn, move || credentials::read(&path)).await?;
        let credentials = Credentials::parse(&text, &self.config.profile).ok_or_else(|| {
            let (path, profile) = (self.config.credentials_file.display(), &self.config.profile);
            let cause = format!("`{path}` needs `aws_access_key_id` and `aws_secret_access_key` under `[{profile}]`");
            logged("its credentials are incomplete", cause)
        })?;
        let request = signed_request(&self.config, &credentials, operation, &body, self.env.clock.wall());
        self.client.send(request, body).await
    }

    async fn call(&self, operation: &str, input: Value) -> Result<Document, StoreError> {
        match self.send(operation, input).await? {
            (200, output) => Ok(output),
            (_, output) => Err(failure(operation, &output)),
        }
    }
}

impl Backend for AwsKms {
    fn create<'a>(&'a self, name: &'a str) -> StoreFuture<'a, String> {
        Box::pin(async move {
            let input = json!({ "Description": name, "Tags": [{ "TagKey": "bascule:key", "TagValue": name }] });
            Ok(self.call("CreateKey", input).await?.text("/KeyMetadata/Arn")?.to_owned())
        })
    }

    fn wrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, secret: &'a Secret) -> StoreFuture<'a, WrappedKey> {
        Box::pin(async move {
            let mut input = key_and_context(key, context);
            input["Plaintext"] = BASE64_STANDARD.encode(secret.expose()).into();
            WrappedKey::new(self.call("Encrypt", input).await?.bytes("/CiphertextBlob")?).ok_or_else(malformed_response)
        })
    }

    fn unwrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, wrapped: &'a WrappedKey) -> StoreFuture<'a, Secret> {
        Box::pin(async move {
            let mut input = key_and_context(key, context);
            input["CiphertextBlob"] = BASE64_STANDARD.encode(wrapped.as_bytes()).into();
            let output = self.call("Decrypt", input).await?;
            // Some compatible servers ignore `KeyId` and use the key that the ciphertext names.
            if output.text("/KeyId")? != key {
                return Err(refused("the data key was wrapped by another key"));
            }
            output.secret("/Plaintext")
        })
    }

    fn destroy<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Destruction> {
        Box::pin(async move {
            // Another region would report the key as missing although it still exists.
            if key.split(':').nth(3) != Some(self.config.region.as_str()) {
                return Err(refused(
                    "the key is in another region than the provider's; correct the provider's settings",
                ));
            }
            let (status, output) = self.send("DescribeKey", json!({ "KeyId": key })).await?;
            if status != 200 {
                return match error_code(&output) {
                    Some("NotFoundException") => Ok(Destruction::NotFound),
                    _ => Err(failure("DescribeKey", &output)),
                };
            }
            if output.text("/KeyMetadata/KeyState")? != "PendingDeletion" {
                // Some compatible servers accept no ARN here.
                let id = output.text("/KeyMetadata/KeyId")?;
                self.call("ScheduleKeyDeletion", json!({ "KeyId": id, "PendingWindowInDays": PENDING_WINDOW_DAYS }))
                    .await?;
            }
            Ok(Destruction::Done)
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

/// Uses only the error's code, because its message may name the operator's identities or repeat the request.
fn failure(operation: &str, output: &Document) -> StoreError {
    let Some(code) = error_code(output) else { return malformed_response() };
    let why = format!("{operation} failed with {code}");
    match code {
        "ThrottlingException" | "ExpiredTokenException" | "InvalidSignatureException" | "KeyUnavailableException" => {
            unavailable(why)
        }
        _ => refused(why),
    }
}

struct Credentials<'a> {
    key_id: &'a str,
    secret: &'a str,
    session_token: Option<&'a str>,
}

impl<'a> Credentials<'a> {
    /// Reads one profile from a file in the format of `~/.aws/credentials`.
    fn parse(text: &'a str, profile: &str) -> Option<Self> {
        let heading = format!("[{profile}]");
        let find = |wanted: &str| {
            let section = text.lines().map(str::trim).skip_while(|line| *line != heading).skip(1);
            let mut pairs = section.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
            let (_, value) = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted))?;
            Some(value.trim()).filter(|value| !value.is_empty())
        };
        Some(Self {
            key_id: find("aws_access_key_id")?,
            secret: find("aws_secret_access_key")?,
            session_token: find("aws_session_token"),
        })
    }
}

fn signed_request(
    config: &KmsConfig,
    credentials: &Credentials<'_>,
    operation: &str,
    body: &[u8],
    now: Millis,
) -> http::request::Builder {
    let time = now.rfc3339_seconds().replace(['-', ':'], "");
    let target = format!("TrentService.{operation}");
    let host = config.endpoint.authority.as_str();
    // The signature needs the headers in alphabetical order.
    let mut headers =
        vec![("content-type", "application/x-amz-json-1.1"), ("host", host), ("x-amz-date", time.as_str())];
    headers.extend(credentials.session_token.map(|token| ("x-amz-security-token", token)));
    headers.push(("x-amz-target", target.as_str()));
    let names = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
    let lines = headers.iter().map(|(name, value)| format!("{name}:{value}")).collect::<Vec<_>>().join("\n");
    let digest = sha256_hex(format!("POST\n/\n\n{lines}\n\n{names}\n{}", sha256_hex(body)).as_bytes());
    let scope = format!("{}/{}/kms/aws4_request", time.get(..8).unwrap_or_default(), config.region);
    let signature =
        hex::encode(sigv4(credentials.secret, &scope, &format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{digest}")));
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={signature}",
        credentials.key_id
    );
    let request = http::Request::post(format!("https://{host}/")).header("authorization", authorization);
    headers.into_iter().fold(request, |request, (name, value)| request.header(name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_profile_is_read() {
        let text = "[a]\r\naws_access_key_id=A\r\n[b]\r\n# note\r\naws_access_key_id = B\r\nAWS_SECRET_ACCESS_KEY = s==\r\n[c]\r\naws_session_token=t";
        let found = Credentials::parse(text, "b").unwrap();
        assert_eq!((found.key_id, found.secret, found.session_token), ("B", "s==", None));
        assert!(Credentials::parse(text, "a").is_none() && Credentials::parse(text, "default").is_none());
    }

    #[test]
    fn errors_show_only_their_code() {
        for (code, expected) in [
            ("com.amazonaws.kms#DisabledException", refused("Decrypt failed with DisabledException")),
            ("ThrottlingException", unavailable("Decrypt failed with ThrottlingException")),
            ("<html>", malformed_response()),
        ] {
            assert_eq!(failure("Decrypt", &Document(json!({ "__type": code, "message": "private" }))), expected);
        }
    }
}
