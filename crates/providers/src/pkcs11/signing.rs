//! Signs with key pairs on a PKCS#11 token.

use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use cryptoki::types::Ulong;

use bascule_keyring::key_store::StoreFuture;
use bascule_keyring::signature::sha256;
use bascule_keyring::token_key::{Algorithm, RSA_EXPONENT};

use crate::backend::{malformed_response, refused};
use crate::pkcs11::{Hsm, Login, failure};
use crate::retry::Failure;
use crate::signing::{Signing, public_part};

/// The object identifier of P-256, in DER.
const P256: [u8; 10] = [0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];

impl Login {
    fn find_half(&self, class: ObjectClass, label: &str) -> Result<Option<ObjectHandle>, Failure> {
        let template = [Attribute::Class(class), Attribute::Label(label.as_bytes().to_vec())];
        match self.session.find_objects(&template).map_err(failure)?[..] {
            [key] => Ok(Some(key)),
            // The session of a token that is away may stay open and find nothing.
            [] => Ok(self.library.get_token_info(self.slot).map(|_| None).map_err(failure)?),
            _ => Err(refused("several keys on the token have this key's label").into()),
        }
    }

    fn generate_pair(&self, label: &str, algorithm: Algorithm) -> Result<(), Failure> {
        let (mechanism, mut public) = match algorithm {
            Algorithm::Es256 => (Mechanism::EccKeyPairGen, vec![Attribute::EcParams(P256.to_vec())]),
            Algorithm::Rs256 => (
                Mechanism::RsaPkcsKeyPairGen,
                vec![Attribute::ModulusBits(Ulong::from(2_048)), Attribute::PublicExponent(RSA_EXPONENT.to_vec())],
            ),
        };
        let name = || Attribute::Label(label.as_bytes().to_vec());
        public.extend([name(), Attribute::Token(true), Attribute::Verify(true)]);
        let private = [
            name(),
            Attribute::Token(true),
            Attribute::Private(true),
            Attribute::Sensitive(true),
            Attribute::Extractable(false),
            Attribute::Sign(true),
            Attribute::Decrypt(false),
            Attribute::Unwrap(false),
            Attribute::Derive(false),
        ];
        self.session.generate_key_pair(&mechanism, &public, &private).map_err(failure)?;
        Ok(())
    }
}

impl Signing for Hsm {
    fn create_signing_key<'a>(&'a self, label: &'a str, algorithm: Algorithm) -> StoreFuture<'a, String> {
        let label = label.to_owned();
        self.with_login(move |login| {
            // An attempt that failed may still have created it.
            if login.find_half(ObjectClass::PRIVATE_KEY, &label)?.is_none() {
                login.generate_pair(&label, algorithm)?;
            }
            Ok(label.clone())
        })
    }

    fn public_key<'a>(&'a self, key: &'a str, algorithm: Algorithm) -> StoreFuture<'a, Vec<u8>> {
        let label = key.to_owned();
        self.with_login(move |login| {
            let key = login.find_half(ObjectClass::PUBLIC_KEY, &label)?.ok_or_else(Failure::key_not_found)?;
            let wanted = if algorithm == Algorithm::Es256 { AttributeType::EcPoint } else { AttributeType::Modulus };
            match login.session.get_attributes(key, &[wanted]).map_err(failure)?.pop() {
                // Tokens differ in whether they wrap the point in DER.
                Some(Attribute::EcPoint(point)) => Ok(public_part(&point, algorithm)?),
                Some(Attribute::Modulus(modulus)) => Ok(modulus.into_iter().skip_while(|byte| *byte == 0).collect()),
                _ => Err(malformed_response().into()),
            }
        })
    }

    fn sign<'a>(&'a self, key: &'a str, algorithm: Algorithm, message: &'a [u8]) -> StoreFuture<'a, Vec<u8>> {
        let (label, message) = (key.to_owned(), message.to_vec());
        self.with_login(move |login| {
            let key = login.find_half(ObjectClass::PRIVATE_KEY, &label)?.ok_or_else(Failure::key_not_found)?;
            let signature = match algorithm {
                // Not every token can hash for ECDSA.
                Algorithm::Es256 => login.session.sign(&Mechanism::Ecdsa, key, &sha256(&message)),
                Algorithm::Rs256 => login.session.sign(&Mechanism::Sha256RsaPkcs, key, &message),
            };
            Ok(signature.map_err(failure)?)
        })
    }
}
