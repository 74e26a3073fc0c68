//! The client's messages of a SCRAM login (RFC 5802). As in Kafka, passwords are not normalized.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use bascule_keyring::scram::{self, Hash};
use bascule_keyring::signature::constant_time_eq;
use bascule_model::connection::Secret;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// Kafka's own range. Fewer would let a false broker guess the password cheaply, and more would let it waste our time.
const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;

/// A login that has not seen the broker's challenge yet.
pub(crate) struct Scram {
    hash: Hash,
    password: Secret,
    nonce: String,
    /// The first message without its header.
    introduction: String,
}

/// The answer to the broker's challenge.
pub(crate) struct Answer {
    pub(crate) message: String,
    server_signature: Vec<u8>,
}

impl Scram {
    pub(crate) fn new(hash: Hash, user: &str, password: Secret, random: &[u8]) -> Self {
        let (user, nonce) = (user.replace('=', "=3D").replace(',', "=2C"), STANDARD.encode(random));
        Self { hash, password, introduction: format!("n={user},r={nonce}"), nonce }
    }

    pub(crate) fn first_message(&self) -> String {
        format!("n,,{}", self.introduction)
    }

    pub(crate) fn answer(&self, challenge: &[u8]) -> Result<Answer, String> {
        let malformed = || "its SCRAM challenge is malformed".to_owned();
        let challenge = std::str::from_utf8(challenge).map_err(|_| malformed())?;
        let mut parts = challenge.split(',');
        let mut next = |name: &str| parts.next().and_then(|part| part.strip_prefix(name)).ok_or_else(malformed);
        let (nonce, salt, iterations) = (next("r=")?, next("s=")?, next("i=")?);
        if nonce.strip_prefix(&self.nonce).is_none_or(str::is_empty) {
            return Err("its SCRAM challenge belongs to another login".to_owned());
        }
        let salt = STANDARD.decode(salt).map_err(|_| malformed())?;
        let iterations: NonZeroU32 = iterations.parse().map_err(|_| malformed())?;
        if !ITERATIONS.contains(&iterations.get()) {
            let (lowest, highest) = (ITERATIONS.start(), ITERATIONS.end());
            return Err(format!(
                "it asks for {iterations} SCRAM iterations. Store the user's password with {lowest} to {highest}"
            ));
        }
        // `biws` is the first message's header in Base64.
        let unsigned = format!("c=biws,r={nonce}");
        let exchange = format!("{},{challenge},{unsigned}", self.introduction);
        let proofs = scram::proofs(self.hash, self.password.reveal(), &salt, iterations, &exchange);
        let message = format!("{unsigned},p={}", STANDARD.encode(proofs.client));
        Ok(Answer { message, server_signature: proofs.server })
    }
}

impl Answer {
    /// Checks the broker's last message, which proves that it knows the password too.
    pub(crate) fn verify(&self, last: &[u8]) -> Result<(), String> {
        let signature = last.split(|byte| *byte == b',').next().and_then(|part| part.strip_prefix(b"v="));
        match signature.and_then(|signature| STANDARD.decode(signature).ok()) {
            Some(signature) if constant_time_eq(&signature, &self.server_signature) => Ok(()),
            _ => Err("it did not prove that it knows the password. Check the address and the password".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";

    fn login(user: &str) -> Scram {
        Scram::new(Hash::Sha256, user, Secret::new("pencil".to_owned()), &STANDARD.decode(NONCE).unwrap())
    }

    #[test]
    fn the_example_of_rfc_7677_holds() {
        let (scram, nonce) = (login("user"), format!("{NONCE}%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"));
        assert_eq!(scram.first_message(), format!("n,,n=user,r={NONCE}"));
        let answer = scram.answer(format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096").as_bytes()).unwrap();
        assert_eq!(answer.message, format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        for (last, is_good) in [
            ("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=", true),
            ("v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=", false),
            ("v=", false),
            ("e=invalid-proof", false),
            ("", false),
        ] {
            assert_eq!(answer.verify(last.as_bytes()).is_ok(), is_good, "{last}");
        }
        assert_eq!(login("a=b,c").first_message(), format!("n,,n=a=3Db=2Cc,r={NONCE}"));
    }

    #[test]
    fn unsafe_challenges_get_no_answer() {
        for (challenge, expected) in [
            ("r=NONCEx,s=AA==,i=4095", "4095 SCRAM iterations"),
            ("r=NONCEx,s=AA==,i=4000000000", "4000000000 SCRAM iterations"),
            ("r=NONCEx,s=AA==,i=0", "malformed"),
            ("r=NONCEx,s=!,i=4096", "malformed"),
            ("m=x,r=NONCEx,s=AA==,i=4096", "malformed"),
            ("r=NONCE,s=AA==,i=4096", "another login"),
            ("r=other,s=AA==,i=4096", "another login"),
        ] {
            let error = login("user").answer(challenge.replace("NONCE", NONCE).as_bytes()).err().unwrap_or_default();
            assert!(error.contains(expected), "{challenge}: {error}");
        }
    }
}
