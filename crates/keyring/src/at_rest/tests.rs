//! Tests at-rest encryption: location binding, and nonce uniqueness across restarts.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::testing::CounterEntropy;

fn at_rest(cluster: u8, secret: u8, seed: u64) -> AtRestCipher {
    AtRestCipher::start(ClusterId([cluster; 16]), Secret::new([secret; 32]), Arc::new(CounterEntropy::new(seed)))
        .unwrap()
}

const ROW: RowLocation<'static> = RowLocation::Row { group: GroupId(1), table: 2, key: b"key" };

#[test]
fn row_decrypts_only_at_its_own_location() {
    let salt = at_rest(1, 1, 1);
    for plain in [&b""[..], b"plain text", &[0; 5_000]] {
        let encrypted = salt.encrypt(&ROW, plain).unwrap();
        assert_eq!(encrypted.len(), plain.len() + OVERHEAD_BYTES);
        assert!(plain.len() < 4 || !encrypted.windows(4).any(|window| window == &plain[..4]));
        // A restarted process has a new salt but can decrypt older data.
        assert_eq!(*at_rest(1, 1, 2).decrypt(&ROW, &encrypted).unwrap(), plain);
        let rows = [
            ("group", RowLocation::Row { group: GroupId(2), table: 2, key: b"key" }),
            ("table", RowLocation::Row { group: GroupId(1), table: 3, key: b"key" }),
            ("key", RowLocation::Row { group: GroupId(1), table: 2, key: b"kez" }),
            ("longer key", RowLocation::Row { group: GroupId(1), table: 2, key: b"key\0" }),
            ("encoded", RowLocation::Encoded(b"\0\0\0\x01\x02key")),
        ];
        for (what, location) in rows {
            assert_eq!(salt.decrypt(&location, &encrypted), Err(DecryptError::Unauthentic), "{what}");
        }
        assert_eq!(at_rest(2, 1, 1).decrypt(&ROW, &encrypted), Err(DecryptError::Unauthentic), "cluster");
        assert_eq!(at_rest(1, 2, 1).decrypt(&ROW, &encrypted), Err(DecryptError::Unauthentic), "at-rest key");
    }
    let location = RowLocation::Encoded(b"log 7");
    let encrypted = salt.encrypt(&location, b"entry").unwrap();
    assert_eq!(*salt.decrypt(&location, &encrypted).unwrap(), b"entry");
}

#[test]
fn format_1_is_stable() {
    // Stored rows last for years. If this fails, add a new format number and keep a reader for the old one.
    let encrypted = at_rest(1, 1, 1).encrypt(&ROW, b"plain").unwrap();
    assert_eq!(
        hex::encode(crate::cipher::digest("print", &[&encrypted])),
        "8bc5cd990700259e8916583cb0943cfbd5480bd229f4c88c630560a251dbfceb"
    );
}

#[test]
fn every_flipped_bit_is_refused() {
    let salt = at_rest(1, 1, 1);
    let encrypted = salt.encrypt(&ROW, b"plain").unwrap();
    for bit in 0..encrypted.len() * 8 {
        let mut altered = encrypted.clone();
        altered[bit / 8] ^= 1 << (bit % 8);
        let expected =
            if bit < 8 { DecryptError::UnknownVersion { version: altered[0] } } else { DecryptError::Unauthentic };
        assert_eq!(salt.decrypt(&ROW, &altered), Err(expected), "bit {bit}");
    }
    for length in 0..encrypted.len() {
        assert_eq!(salt.decrypt(&ROW, &encrypted[..length]), Err(DecryptError::Unauthentic), "{length} bytes");
    }
}

#[test]
fn nonces_never_repeat_across_restarts() {
    let mut heads = BTreeSet::new();
    let mut bodies = BTreeSet::new();
    for start in 0..5 {
        let salt = at_rest(1, 1, start);
        for _ in 0..20_000 {
            let encrypted = salt.encrypt(&ROW, &[0; 16]).unwrap();
            heads.insert(encrypted[..HEAD_BYTES].to_vec());
            bodies.insert(encrypted[HEAD_BYTES..HEAD_BYTES + 16].to_vec());
        }
    }
    assert_eq!((heads.len(), bodies.len()), (100_000, 100_000));
}

#[test]
fn forged_salts_do_not_fill_the_cache() {
    let salt = at_rest(1, 1, 1);
    let mut encrypted = salt.encrypt(&ROW, b"plain").unwrap();
    encrypted[1..=SALT_BYTES].copy_from_slice(&[9; SALT_BYTES]);
    assert_eq!(salt.decrypt(&ROW, &encrypted), Err(DecryptError::Unauthentic));
    assert!(salt.subkeys.get(&[9; SALT_BYTES]).is_none());
}

proptest! {
    #[test]
    fn arbitrary_bytes_are_rejected_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), known in any::<bool>()) {
        let mut bytes = bytes;
        if let (true, Some(first)) = (known, bytes.first_mut()) {
            *first = FORMAT;
        }
        if bytes.first() != Some(&0xf0) {
            prop_assert!(at_rest(1, 1, 1).decrypt(&ROW, &bytes).is_err());
        }
    }
}

#[cfg(feature = "planted-faults")]
#[test]
fn injected_fault_leaves_rows_unencrypted() {
    for (sealing, plain) in [(Sealing::Off, true), (Sealing::On, false)] {
        let entropy = Arc::new(CounterEntropy::new(1));
        let salt = AtRestCipher::start_with(ClusterId([1; 16]), Secret::new([1; 32]), entropy, sealing).unwrap();
        let encrypted = salt.encrypt(&ROW, b"canary").unwrap();
        assert_eq!(encrypted.windows(6).any(|window| window == b"canary"), plain);
        assert_eq!(*salt.decrypt(&ROW, &encrypted).unwrap(), b"canary");
    }
}
