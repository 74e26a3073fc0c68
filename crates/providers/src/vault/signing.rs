//! Signs with keys in Vault's Transit engine. Only a key's first version is used, so a rotation in Vault does no harm.

use base64::prelude::{BASE64_STANDARD, Engine};
use http::Method;
use serde_json::{Value, json};

use bascule_keyring::key_store::StoreFuture;
use bascule_keyring::signature::sha256;
use bascule_keyring::token_key::Algorithm;

use crate::backend::malformed_response;
use crate::signing::{Signing, from_x509, public_part};
use crate::vault::Vault;

impl Signing for Vault {
    fn create_signing_key<'a>(&'a self, label: &'a str, algorithm: Algorithm) -> StoreFuture<'a, String> {
        Box::pin(async move {
            let input = match algorithm {
                Algorithm::Es256 => json!({ "type": "ecdsa-p256" }),
                Algorithm::Rs256 => json!({ "type": "rsa-2048" }),
            };
            self.retry.run(|| self.call(Method::POST, format!("keys/{label}"), input.clone())).await?;
            Ok(label.to_owned())
        })
    }

    fn public_key<'a>(&'a self, key: &'a str, algorithm: Algorithm) -> StoreFuture<'a, Vec<u8>> {
        Box::pin(async move {
            let output = self.retry.run(|| self.call(Method::GET, format!("keys/{key}"), Value::Null)).await?;
            let pem = output.text("/data/keys/1/public_key")?;
            let encoded: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
            public_part(&BASE64_STANDARD.decode(encoded).map_err(|_| malformed_response())?, algorithm)
        })
    }

    fn sign<'a>(&'a self, key: &'a str, algorithm: Algorithm, message: &'a [u8]) -> StoreFuture<'a, Vec<u8>> {
        Box::pin(async move {
            // Vault ignores `signature_algorithm` for ECDSA.
            let input = json!({
                "input": BASE64_STANDARD.encode(sha256(message)),
                "prehashed": true,
                "hash_algorithm": "sha2-256",
                "signature_algorithm": "pkcs1v15",
                "key_version": 1,
            });
            let output = self.retry.run(|| self.call(Method::POST, format!("sign/{key}"), input.clone())).await?;
            let encoded = output.text("/data/signature")?.strip_prefix("vault:v1:").ok_or_else(malformed_response)?;
            from_x509(BASE64_STANDARD.decode(encoded).map_err(|_| malformed_response())?, algorithm)
        })
    }
}
