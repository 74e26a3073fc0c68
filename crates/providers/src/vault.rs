//! The provider for the Transit secrets engine of Vault.
//!
//! In: keys to wrap or unwrap, and messages to sign.
//! Out: requests to Vault.
//! Never: sends its token to a server that is not configured.

mod session;
mod signing;

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures_util::TryFutureExt;
use http::{Method, Uri};
use serde_json::{Value, json};

use bascule_keyring::key_store::{Destruction, StoreError, StoreFuture};
use bascule_keyring::provider::{KeyContext, WrappedKey};
use bascule_keyring::secret::Secret;
use bascule_model::ambient::PortFuture;

use crate::backend::{Backend, logged, malformed_response, refused, unavailable};
use crate::config::VaultConfig;
use crate::env::ProviderEnv;
use crate::https::{Document, JsonClient, Reply};
use crate::marker::{self, NamedKeys};
use crate::retry::{Cause, Failure, Retry};

use session::Session;

/// Every request here is safe to repeat: creating a key that exists leaves it as it is.
pub(crate) struct Vault {
    config: VaultConfig,
    client: JsonClient,
    session: Session,
    retry: Retry,
    env: ProviderEnv,
}

impl Vault {
    pub(crate) fn open(config: VaultConfig, env: &ProviderEnv) -> Result<Arc<dyn Backend>, String> {
        let client = JsonClient::new(&config.endpoint, env)?;
        let session = Session::new(&config);
        Ok(Arc::new(Self { client, config, session, retry: Retry::new(env), env: env.clone() }))
    }

    fn request(&self, authority: &str, method: &Method, path: &str, token: Option<&str>) -> http::request::Builder {
        let mut request = http::Request::builder()
            .method(method)
            .uri(format!("https://{authority}/v1/{path}"))
            .header("content-type", "application/json")
            .header("x-vault-request", "true");
        if let Some(token) = token {
            request = request.header("x-vault-token", token);
        }
        match &self.config.namespace {
            Some(namespace) => request.header("x-vault-namespace", namespace.as_bytes()),
            None => request,
        }
    }

    /// Makes one attempt at a path of the Transit engine.
    async fn send(&self, method: Method, path: &str, body: Bytes) -> Result<Reply, Failure> {
        let token = Box::pin(self.token()).await?;
        let path = format!("{}/{path}", self.config.mount);
        let reply = self.exchange(method, &path, Some(token.as_str()), body).await?;
        if matches!(reply.status, 401 | 403) {
            self.discard_if_invalid(&token).await;
        }
        Ok(reply)
    }

    /// Sends a request to any path. The future is large, so it is boxed for all callers.
    fn exchange<'a>(
        &'a self,
        method: Method,
        path: &'a str,
        token: Option<&'a str>,
        body: Bytes,
    ) -> StoreFuture<'a, Reply> {
        Box::pin(self.follow_redirect(method, path, token, body))
    }

    /// A standby that does not forward requests redirects them to the active server.
    async fn follow_redirect(
        &self,
        method: Method,
        path: &str,
        token: Option<&str>,
        body: Bytes,
    ) -> Result<Reply, StoreError> {
        let request = self.request(&self.config.endpoint.authority, &method, path, token);
        let mut reply = self.client.send(request, body.clone()).await?;
        if matches!(reply.status, 307 | 308) {
            let authority = redirect_target(&self.config, reply.location.as_deref().unwrap_or_default())?;
            reply = self.client.send(self.request(authority, &method, path, token), body).await?;
        }
        match reply.outage() {
            // Vault gives this the status of a server error.
            Some(_) if says(&reply, "no such key version") => {
                Err(refused("the key's version is gone, or below its `min_decryption_version`"))
            }
            Some(error) => Err(error),
            None => Ok(reply),
        }
    }

    async fn call(&self, method: Method, path: String, input: Value) -> Result<Document, Failure> {
        let reply = self.send(method, &path, Document(input).into_body()).await?;
        if reply.status < 300 { Ok(reply.document) } else { Err(failure(&reply)) }
    }

    async fn look_up(&self, name: &str) -> Result<bool, Failure> {
        let reply = self.send(Method::GET, &format!("keys/{name}"), Bytes::new()).await?;
        match reply.status {
            200 => Ok(true),
            _ if is_missing(&reply) => Ok(false),
            _ => Err(failure(&reply)),
        }
    }

    async fn remove(&self, name: &str) -> Result<(), Failure> {
        let reply = self.send(Method::DELETE, &format!("keys/{name}"), Bytes::new()).await?;
        // An earlier attempt may have deleted it. Only the active server answers a deletion, so this is not lag.
        let is_gone = reply.status == 400 && says(&reply, "could not delete key; not found");
        if reply.status < 300 || is_gone { Ok(()) } else { Err(failure(&reply)) }
    }

    async fn latest_version(&self, key: &str) -> Result<u64, Failure> {
        let reply = self.send(Method::GET, &format!("keys/{key}"), Bytes::new()).await?;
        match reply.status {
            200 => Ok(reply.document.0["data"]["latest_version"].as_u64().ok_or_else(malformed_response)?),
            _ if is_missing(&reply) => Err(Failure::key_not_found()),
            _ => Err(failure(&reply)),
        }
    }

    async fn encrypt(&self, key: &str, context: &KeyContext, secret: &Secret) -> Result<WrappedKey, Failure> {
        // Given enough permissions, `encrypt` would silently replace a deleted key with a new one.
        if !self.look_up(key).await? {
            return Err(Failure::key_not_found());
        }
        let mut input = json!({ "context": BASE64_STANDARD.encode(context.encode()) });
        input["plaintext"] = BASE64_STANDARD.encode(secret.expose()).into();
        let output = match self.call(Method::POST, format!("encrypt/{key}"), input).await {
            // A server that does not know the key yet asks for the permission to create it.
            Err(Failure(Cause::Denied, error)) => return Err(Failure(Cause::Lag, error)),
            output => output?,
        };
        Ok(WrappedKey::new(output.text("/data/ciphertext")?.into()).ok_or_else(malformed_response)?)
    }

    async fn decrypt(&self, key: &str, context: &KeyContext, wrapped: &WrappedKey) -> Result<Secret, Failure> {
        let ciphertext = String::from_utf8_lossy(wrapped.as_bytes());
        let input = json!({ "context": BASE64_STANDARD.encode(context.encode()), "ciphertext": ciphertext });
        Ok(self.call(Method::POST, format!("decrypt/{key}"), input).await?.secret("/data/plaintext")?)
    }
}

/// Returns the configured server that a redirect names. The request keeps its own path, so a redirect can give neither
/// the token nor a data key to anyone else.
fn redirect_target<'a>(config: &'a VaultConfig, location: &str) -> Result<&'a str, StoreError> {
    let url = location.parse::<Uri>().unwrap_or_default();
    let Some(named) = url.authority() else { return Ok(config.endpoint.authority.as_str()) };
    let is_named = |authority: &&String| {
        authority.trim_end_matches(":443").eq_ignore_ascii_case(named.as_str().trim_end_matches(":443"))
    };
    match config.redirect_authorities.iter().chain([&config.endpoint.authority]).find(is_named) {
        Some(authority) if url.scheme_str() == Some("https") => Ok(authority.as_str()),
        _ => {
            let port = named.port().map(|port| format!(":{port}")).unwrap_or_default();
            let cause = format!("{}://{}{port}", url.scheme_str().unwrap_or_default(), named.host());
            Err(logged("it redirects to a server that is not in `redirect_endpoints`", cause))
        }
    }
}

/// A wrong mount path gives 404 too, but with an error message.
fn is_missing(reply: &Reply) -> bool {
    reply.status == 404 && reply.document.0["errors"].as_array().is_some_and(Vec::is_empty)
}

/// A ciphertext has the form `vault:vVERSION:DATA`.
fn version_of(wrapped: &WrappedKey) -> Option<u64> {
    str::from_utf8(wrapped.as_bytes()).ok()?.strip_prefix("vault:v")?.split_once(':')?.0.parse().ok()
}

/// The manual's policy refuses every deletion, so this says who can finish it.
fn explain_refused_deletion(name: &str, failure: Failure) -> Failure {
    match failure {
        Failure(Cause::Denied, _) => Failure(
            Cause::Denied,
            refused(format!("the node may not delete keys; an administrator of Vault must delete `{name}`")),
        ),
        other => other,
    }
}

fn says(reply: &Reply, words: &str) -> bool {
    reply.document.text("/errors/0").is_ok_and(|text| text.contains(words))
}

fn failure(reply: &Reply) -> Failure {
    let status = reply.status;
    let refusal = |why: &str| refused(format!("{why} (HTTP status {status})"));
    match status {
        401 | 403 => Failure(Cause::Denied, refusal("its token has expired or lacks permission")),
        404 | 405 => unavailable(format!("no Transit engine answers at its path (HTTP status {status})")).into(),
        _ if says(reply, "key not found") => Failure::key_not_found(),
        _ if says(reply, "too old") => refusal("the key's version is below its `min_decryption_version`").into(),
        _ => refusal("the key is missing or does not match the data key").into(),
    }
}

impl NamedKeys for Vault {
    fn exists<'a>(&'a self, name: &'a str) -> StoreFuture<'a, bool> {
        Box::pin(self.retry.run(move || self.look_up(name)))
    }

    fn add<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            // Derivation binds each ciphertext to its context.
            let input = json!({ "type": "aes256-gcm96", "derived": true, "exportable": false });
            self.retry.run(|| self.call(Method::POST, format!("keys/{name}"), input.clone())).await.map(drop)
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let input = json!({ "deletion_allowed": true });
            let explain = |failure| explain_refused_deletion(name, failure);
            let allow = || self.call(Method::POST, format!("keys/{name}/config"), input.clone()).map_err(explain);
            self.retry.run(allow).await?;
            self.retry.run(|| self.remove(name).map_err(explain)).await
        })
    }
}

impl Backend for Vault {
    fn signing(&self) -> Option<&dyn crate::signing::Signing> {
        Some(self)
    }

    fn create<'a>(&'a self, name: &'a str) -> StoreFuture<'a, String> {
        Box::pin(async move { self.add(name).await.map(|()| name.to_owned()) })
    }

    fn wrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, secret: &'a Secret) -> StoreFuture<'a, WrappedKey> {
        Box::pin(self.retry.run(move || self.encrypt(key, context, secret)))
    }

    fn unwrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, wrapped: &'a WrappedKey) -> StoreFuture<'a, Secret> {
        Box::pin(self.retry.run(move || self.decrypt(key, context, wrapped)))
    }

    fn destroy<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Destruction> {
        Box::pin(marker::destroy(self, key))
    }

    fn remove_marker<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ()> {
        Box::pin(marker::remove(self, key))
    }

    fn has_newer_version<'a>(&'a self, key: &'a str, wrapped: &'a WrappedKey) -> StoreFuture<'a, bool> {
        Box::pin(async move {
            let used = version_of(wrapped).ok_or_else(malformed_response)?;
            Ok(self.retry.run(|| self.latest_version(key)).await? > used)
        })
    }

    fn renew_login(&self) -> PortFuture<'_, ()> {
        Box::pin(self.renew_token())
    }

    fn log_out(&self) -> PortFuture<'_, ()> {
        Box::pin(self.revoke_token())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Endpoint, VaultAuth};

    #[test]
    fn redirects_lead_only_to_configured_servers() {
        let config = VaultConfig {
            endpoint: Endpoint { authority: "vault:8200".to_owned(), ca_file: None },
            redirect_authorities: vec!["active".to_owned()],
            mount: "transit".to_owned(),
            namespace: None,
            auth: VaultAuth::TokenFile("token".into()),
        };
        for (location, expected) in [
            ("https://vault:8200/v1/x", Some("vault:8200")),
            ("/v1/x", Some("vault:8200")),
            ("", Some("vault:8200")),
            ("https://ACTIVE:443/v1/x", Some("active")),
            ("https://active:8200/v1/x", None),
            ("http://active/v1/x", None),
            ("https://vault/v1/x", None),
            ("https://active.example/v1/x", None),
            ("https://active@other/v1/x", None),
        ] {
            assert_eq!(redirect_target(&config, location).ok(), expected, "{location}");
        }
    }
}
