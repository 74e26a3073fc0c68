//! MAC keys: the index key hides names, and the handle keys authenticate handles.

use parking_lot::RwLock;

use crate::cipher::{self, MacKey};
use crate::secret::{KeySet, Secret};

/// Bytes of each MAC.
pub const MAC_BYTES: usize = 16;

/// The MAC key that hides row names, ordering keys and client tokens. It is the same on every node and is never
/// rotated.
#[derive(Debug)]
pub struct IndexKey(MacKey);

impl IndexKey {
    /// Creates the key from the cluster's index secret.
    #[must_use]
    pub fn new(secret: &Secret) -> Self {
        Self(MacKey::new(secret))
    }

    /// Returns the MAC that replaces `name` in a row key. `label` separates equal names in different tables.
    #[must_use]
    pub fn name(&self, label: &str, name: &[u8]) -> [u8; MAC_BYTES] {
        self.0.mac("bascule name", &[label.as_bytes(), name])
    }

    /// Returns the MAC that replaces an ordering key of the bus or queue `owner` in a match stamp.
    #[must_use]
    pub fn ordering(&self, owner: u64, key: &[u8]) -> [u8; MAC_BYTES] {
        self.0.mac("bascule ordering key", &[&owner.to_be_bytes(), key])
    }

    /// Returns the MAC that replaces an account's client token in a token row.
    #[must_use]
    pub fn token(&self, account: &str, token: &[u8]) -> [u8; MAC_BYTES] {
        self.0.mac("bascule token", &[account.as_bytes(), token])
    }

    /// Returns the MAC of the content sent with a client token, which distinguishes a retry from a reused token.
    #[must_use]
    pub fn content(&self, content: &[u8]) -> [u8; MAC_BYTES] {
        self.0.mac("bascule token content", &[content])
    }
}

/// What a handle is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HandleKind {
    /// A queue message's receipt handle.
    Receipt,
    /// A pagination token.
    Page,
}

impl HandleKind {
    const fn label(self) -> &'static str {
        match self {
            Self::Receipt => "bascule receipt handle",
            Self::Page => "bascule page token",
        }
    }
}

/// The current handle key, and earlier ones until they are retired.
#[derive(Debug)]
pub struct HandleKeys(RwLock<KeySet<MacKey>>);

impl HandleKeys {
    /// Signs with `current`, verifies with both.
    #[must_use]
    pub fn new(current: &Secret, previous: Option<&Secret>) -> Self {
        Self(RwLock::new(KeySet { active: current, others: previous.into_iter().collect() }.map(MacKey::new)))
    }

    pub(crate) fn set_keys(&self, keys: KeySet<&Secret>) {
        *self.0.write() = keys.map(MacKey::new);
    }

    /// The MAC to append to a handle's clear part.
    #[must_use]
    pub fn sign(&self, kind: HandleKind, clear: &[u8]) -> [u8; MAC_BYTES] {
        self.0.read().active.mac(kind.label(), &[clear])
    }

    /// Returns whether `mac` is valid for `clear` under any key. Runs in constant time for a given length.
    #[must_use]
    pub fn verify(&self, kind: HandleKind, clear: &[u8], mac: &[u8]) -> bool {
        let by = |key: &MacKey| cipher::equal(&key.mac(kind.label(), &[clear]), mac);
        self.0.read().iter().fold(false, |valid, key| valid | by(key))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn macs_of_equal_names_differ_by_purpose_and_owner() {
        let key = IndexKey::new(&Secret::new([1; 32]));
        let other = IndexKey::new(&Secret::new([2; 32]));
        let macs = [
            key.name("bus", b"orders"),
            key.name("rule", b"orders"),
            key.name("busorders", b""),
            key.name("", b"busorders"),
            key.name("bu", b"sorders"),
            key.ordering(1, b"orders"),
            key.ordering(2, b"orders"),
            key.token("bus", b"orders"),
            key.content(b"orders"),
            other.name("bus", b"orders"),
        ];
        assert_eq!(macs.iter().collect::<BTreeSet<_>>().len(), macs.len());
        assert_eq!(key.name("bus", b"orders"), IndexKey::new(&Secret::new([1; 32])).name("bus", b"orders"));
    }

    #[test]
    fn the_mac_is_hmac_sha_256() {
        // No RFC 4231 test vector has a 32-byte key and our framing. Compute the expected value with the library's
        // plain HMAC instead.
        let secret = Secret::new([1; 32]);
        let mut framed = Vec::new();
        for part in [&b"bascule token content"[..], b"x"] {
            framed.extend_from_slice(&(part.len() as u64).to_be_bytes());
            framed.extend_from_slice(part);
        }
        let plain = aws_lc_rs::hmac::Key::new(aws_lc_rs::hmac::HMAC_SHA256, &[1; 32]);
        let expected = aws_lc_rs::hmac::sign(&plain, &framed);
        assert_eq!(IndexKey::new(&secret).content(b"x"), expected.as_ref()[..MAC_BYTES]);
    }

    #[test]
    fn handles_verify_through_a_rotation() {
        let (old, new) = (Secret::new([1; 32]), Secret::new([2; 32]));
        let before = HandleKeys::new(&old, None);
        let mac = before.sign(HandleKind::Receipt, b"handle");
        let rows = [
            (HandleKeys::new(&old, None), HandleKind::Receipt, &b"handle"[..], &mac[..], true),
            (HandleKeys::new(&new, Some(&old)), HandleKind::Receipt, b"handle", &mac, true),
            (HandleKeys::new(&new, None), HandleKind::Receipt, b"handle", &mac, false),
            (HandleKeys::new(&old, None), HandleKind::Page, b"handle", &mac, false),
            (HandleKeys::new(&old, None), HandleKind::Receipt, b"handlf", &mac, false),
            (HandleKeys::new(&old, None), HandleKind::Receipt, b"handle", &mac[..15], false),
            (HandleKeys::new(&old, None), HandleKind::Receipt, b"handle", &[], false),
        ];
        for (location, (keys, kind, clear, mac, expected)) in rows.into_iter().enumerate() {
            assert_eq!(keys.verify(kind, clear, mac), expected, "row {location}");
        }
        for bit in 0..MAC_BYTES * 8 {
            let mut altered = mac;
            altered[bit / 8] ^= 1 << (bit % 8);
            assert!(!before.verify(HandleKind::Receipt, b"handle", &altered), "bit {bit}");
        }
    }
}
