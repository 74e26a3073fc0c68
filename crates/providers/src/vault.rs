//! The provider for the Transit secrets engine of Vault.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use http::Method;
use serde_json::{Value, json};

use bascule_keyring::key_store::{Destruction, StoreError, StoreFuture};
use bascule_keyring::provider::{KeyContext, WrappedKey};
use bascule_keyring::secret::Secret;

use crate::backend::{Backend, malformed_response, refused, unavailable};
use crate::config::VaultConfig;
use crate::credentials;
use crate::env::{ProviderEnv, blocking};
use crate::https::{Document, JsonClient};
use crate::marker::{self, NamedKeys};

pub(crate) struct Vault {
    config: VaultConfig,
    client: JsonClient,
    env: ProviderEnv,
}

impl Vault {
    pub(crate) fn open(config: VaultConfig, env: &ProviderEnv) -> Result<Arc<dyn Backend>, String> {
        Ok(Arc::new(Self { client: JsonClient::new(&config.endpoint, env)?, config, env: env.clone() }))
    }

    async fn send(&self, method: Method, path: String, input: Value) -> Result<(u16, Document), StoreError> {
        let body = Document(input).into_body();
        let VaultConfig { endpoint, mount, namespace, token_file } = self.config.clone();
        let token = blocking(&*self.env.spawn, move || credentials::read(&token_file)).await?;
        let mut request = http::Request::builder()
            .method(method)
            .uri(format!("https://{}/v1/{mount}/{path}", endpoint.authority))
            .header("content-type", "application/json")
            .header("x-vault-request", "true")
            .header("x-vault-token", token.as_str());
        if let Some(namespace) = namespace {
            request = request.header("x-vault-namespace", namespace);
        }
        self.client.send(request, body).await
    }

    async fn call(&self, method: Method, path: String, input: Value) -> Result<Document, StoreError> {
        match self.send(method, path, input).await? {
            (200..=299, output) => Ok(output),
            (status, _) => Err(failure(status)),
        }
    }
}

fn failure(status: u16) -> StoreError {
    let why = match status {
        401 | 403 => "its token has expired or lacks permission",
        404 | 405 => return unavailable(format!("no Transit engine answers at its path (HTTP status {status})")),
        _ => "the key is missing or does not match the data key",
    };
    refused(format!("{why} (HTTP status {status})"))
}

impl NamedKeys for Vault {
    fn exists<'a>(&'a self, name: &'a str) -> StoreFuture<'a, bool> {
        Box::pin(async move {
            match self.send(Method::GET, format!("keys/{name}"), Value::Null).await? {
                (200, _) => Ok(true),
                // A wrong mount path gives 404 too, but with an error message.
                (404, output) if output.0["errors"].as_array().is_some_and(Vec::is_empty) => Ok(false),
                (status, _) => Err(failure(status)),
            }
        })
    }

    fn add<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            // Derivation binds each ciphertext to its context.
            let input = json!({ "type": "aes256-gcm96", "derived": true, "exportable": false });
            self.call(Method::POST, format!("keys/{name}"), input).await.map(drop)
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            self.call(Method::POST, format!("keys/{name}/config"), json!({ "deletion_allowed": true })).await?;
            self.call(Method::DELETE, format!("keys/{name}"), Value::Null).await.map(drop)
        })
    }
}

impl Backend for Vault {
    fn create<'a>(&'a self, name: &'a str) -> StoreFuture<'a, String> {
        Box::pin(async move { self.add(name).await.map(|()| name.to_owned()) })
    }

    fn wrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, secret: &'a Secret) -> StoreFuture<'a, WrappedKey> {
        Box::pin(async move {
            // Given enough permissions, `encrypt` would silently replace a deleted key with a new one.
            if !self.exists(key).await? {
                return Err(refused("the key does not exist"));
            }
            let mut input = json!({ "context": BASE64_STANDARD.encode(context.encode()) });
            input["plaintext"] = BASE64_STANDARD.encode(secret.expose()).into();
            let output = self.call(Method::POST, format!("encrypt/{key}"), input).await?;
            WrappedKey::new(output.text("/data/ciphertext")?.into()).ok_or_else(malformed_response)
        })
    }

    fn unwrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, wrapped: &'a WrappedKey) -> StoreFuture<'a, Secret> {
        Box::pin(async move {
            let ciphertext = String::from_utf8_lossy(wrapped.as_bytes());
            let input = json!({ "context": BASE64_STANDARD.encode(context.encode()), "ciphertext": ciphertext });
            self.call(Method::POST, format!("decrypt/{key}"), input).await?.secret("/data/plaintext")
        })
    }

    fn destroy<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Destruction> {
        Box::pin(marker::destroy(self, key))
    }

    fn remove_marker<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ()> {
        Box::pin(marker::remove(self, key))
    }
}
