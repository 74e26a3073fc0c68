//! Signed notes (c2sp.org/signed-note) with Ed25519 keys.

use std::fmt;

use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::tree::sha256;

const ED25519_TYPE: u8 = 1;
const SIGNATURE_PREFIX: &str = "\u{2014} ";
const SIGNATURES_LIMIT_COUNT: usize = 100;

/// Why a note is not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoteError {
    /// The note or its text has the wrong form.
    #[error("is malformed")]
    Malformed,
    /// No signature names the key.
    #[error("is not signed by this key")]
    OtherKey,
    /// The key's signature does not fit the text.
    #[error("was changed after it was signed")]
    Invalid,
}

/// A named public key. Its text form is `NAME+ID+KEY`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicKey {
    name: String,
    key: [u8; 32],
}

impl PublicKey {
    /// Parses the text form, ignoring white space around it.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (name, rest) = text.trim().split_once('+')?;
        let (id, key) = rest.split_once('+')?;
        let key = STANDARD.decode(key).ok()?.strip_prefix(&[ED25519_TYPE])?.try_into().ok()?;
        let parsed = Self { name: name.to_owned(), key };
        (is_name(name) && hex::encode(parsed.id()) == id).then_some(parsed)
    }

    fn id(&self) -> [u8; 4] {
        let hash = sha256(&[self.name.as_bytes(), &[b'\n', ED25519_TYPE], &self.key].concat());
        [hash[0], hash[1], hash[2], hash[3]]
    }

    /// Returns the text of a note. Signatures of other keys are ignored.
    ///
    /// # Errors
    /// Fails unless this key has signed the text.
    pub fn open<'a>(&self, note: &'a [u8]) -> Result<&'a str, NoteError> {
        let (text, signatures) = split(note).ok_or(NoteError::Malformed)?;
        let mut result = Err(NoteError::OtherKey);
        for line in signatures.split('\n') {
            let (name, bytes) = signature_line(line).ok_or(NoteError::Malformed)?;
            if let Some(signature) = bytes.strip_prefix(&self.id()).filter(|_| name == self.name) {
                let key = UnparsedPublicKey::new(&ED25519, &self.key);
                key.verify(text.as_bytes(), signature).map_err(|_| NoteError::Invalid)?;
                result = Ok(text);
            }
        }
        result
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = STANDARD.encode([&[ED25519_TYPE][..], &self.key].concat());
        write!(out, "{}+{}+{key}", self.name, hex::encode(self.id()))
    }
}

fn is_name(name: &str) -> bool {
    !name.is_empty() && !name.contains(|c: char| c == '+' || c.is_whitespace())
}

fn split(note: &[u8]) -> Option<(&str, &str)> {
    let note = str::from_utf8(note).ok().filter(|note| !note.contains(|c: char| c < ' ' && c != '\n'))?;
    let end = note.rfind("\n\n")?;
    let signatures = note[end + 2..].strip_suffix('\n')?;
    (signatures.lines().count() <= SIGNATURES_LIMIT_COUNT).then_some((&note[..=end], signatures))
}

fn signature_line(line: &str) -> Option<(&str, Vec<u8>)> {
    let (name, encoded) = line.strip_prefix(SIGNATURE_PREFIX)?.split_once(' ')?;
    let bytes = STANDARD.decode(encoded).ok()?;
    (is_name(name) && bytes.len() > 4).then_some((name, bytes))
}

/// A named private key.
pub struct SigningKey {
    pair: Ed25519KeyPair,
    /// The key that verifies its signatures.
    pub public: PublicKey,
}

impl SigningKey {
    /// Derives the key. Returns `None` if the name is invalid or the crypto library fails.
    #[must_use]
    pub fn from_seed(name: &str, seed: &[u8; 32]) -> Option<Self> {
        let pair = Ed25519KeyPair::from_seed_unchecked(seed).ok()?;
        let public = PublicKey { name: name.to_owned(), key: pair.public_key().as_ref().try_into().ok()? };
        is_name(name).then_some(Self { pair, public })
    }
}

/// Signs `text`, which must end with a line break, once with each distinct key.
#[must_use]
pub fn sign(text: &str, keys: &[SigningKey]) -> String {
    let line = |key: &SigningKey| {
        let signature = [&key.public.id()[..], key.pair.sign(text.as_bytes()).as_ref()].concat();
        format!("{SIGNATURE_PREFIX}{} {}\n", key.public.name, STANDARD.encode(signature))
    };
    let mut lines: Vec<String> = keys.iter().map(line).collect();
    lines.dedup();
    format!("{text}\n{}", lines.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(seed: u8) -> SigningKey {
        SigningKey::from_seed("example.com/log", &[seed; 32]).unwrap()
    }

    #[test]
    fn each_signer_opens_a_note_and_nobody_else() {
        let note = sign("a\n\nb\n", &[key(1), key(1), key(2)]);
        assert_eq!(note.matches(SIGNATURE_PREFIX).count(), 2);
        let opened = [1, 2, 3].map(|seed| key(seed).public.open(note.as_bytes()));
        assert_eq!(opened, [Ok("a\n\nb\n"), Ok("a\n\nb\n"), Err(NoteError::OtherKey)]);
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_refused() {
        let (note, public) = (sign("a\n", &[key(1)]).into_bytes(), key(1).public);
        for bit in 0..note.len() * 8 {
            let mut changed = note.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(public.open(&changed).is_err() && public.open(&note[..bit / 8]).is_err(), "{bit}");
        }
    }

    #[test]
    fn public_keys_round_trip_and_check_their_id() {
        for public in (0..20).map(|seed| key(seed).public) {
            assert_eq!(PublicKey::parse(&format!("x{public}")), None);
            assert_eq!(PublicKey::parse(&format!("{public}\r\n")), Some(public));
        }
    }
}
