//! Signs with asymmetric keys in AWS KMS.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use bascule_keyring::key_store::StoreFuture;
use bascule_keyring::signature::sha256;
use bascule_keyring::token_key::Algorithm;

use crate::aws_kms::{AwsKms, CREATE_KEY};
use crate::signing::{Signing, from_x509, public_part};

/// The longest message that KMS hashes itself. Some compatible servers take no digests, so only longer ones are hashed here.
const MESSAGE_LIMIT_BYTES: usize = 4_096;

/// The names of the key spec and of the signing algorithm.
const fn names(algorithm: Algorithm) -> (&'static str, &'static str) {
    match algorithm {
        Algorithm::Es256 => ("ECC_NIST_P256", "ECDSA_SHA_256"),
        Algorithm::Rs256 => ("RSA_2048", "RSASSA_PKCS1_V1_5_SHA_256"),
    }
}

impl Signing for AwsKms {
    fn create_signing_key<'a>(&'a self, label: &'a str, algorithm: Algorithm) -> StoreFuture<'a, String> {
        Box::pin(async move {
            let input = json!({
                "KeySpec": names(algorithm).0,
                "KeyUsage": "SIGN_VERIFY",
                "Description": label,
                "Tags": [{ "TagKey": "bascule:key", "TagValue": label }],
            });
            let output = self.retry.run(|| self.call(CREATE_KEY, input.clone())).await?;
            output.text("/KeyMetadata/Arn").map(str::to_owned)
        })
    }

    fn public_key<'a>(&'a self, key: &'a str, algorithm: Algorithm) -> StoreFuture<'a, Vec<u8>> {
        Box::pin(async move {
            let output = self.retry.run(|| self.call("GetPublicKey", json!({ "KeyId": key }))).await?;
            public_part(&output.bytes("/PublicKey")?, algorithm)
        })
    }

    fn sign<'a>(&'a self, key: &'a str, algorithm: Algorithm, message: &'a [u8]) -> StoreFuture<'a, Vec<u8>> {
        Box::pin(async move {
            let (kind, message) = if message.len() <= MESSAGE_LIMIT_BYTES {
                ("RAW", message.to_vec())
            } else {
                ("DIGEST", sha256(message))
            };
            let input = json!({
                "KeyId": key,
                "Message": BASE64_STANDARD.encode(message),
                "MessageType": kind,
                "SigningAlgorithm": names(algorithm).1,
            });
            let output = self.retry.run(|| self.call("Sign", input.clone())).await?;
            from_x509(output.bytes("/Signature")?, algorithm)
        })
    }
}
