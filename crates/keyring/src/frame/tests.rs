//! Tests frame encryption, and which decryption errors are permanent.

use std::collections::BTreeSet;

use bascule_model::id::{ClusterId, EventId};
use bascule_model::uid::Uid;
use proptest::prelude::*;

use super::*;
use crate::context::RecordKind;
use crate::encryptor::FrameEncryptor;
use crate::testing::CounterEntropy;

fn context() -> FrameContext {
    FrameContext {
        cluster: ClusterId([1; 16]),
        bus: Uid(7),
        event: EventId::from_random([3; 16]),
        kind: RecordKind::Event,
        stamp_hash: [4; 16],
    }
}

fn encryptor(seed: u64) -> FrameEncryptor {
    FrameEncryptor::start(Arc::new(CounterEntropy::new(seed))).unwrap()
}

fn key(seed: u64) -> Arc<DataKey> {
    Arc::new(DataKey::generate(&CounterEntropy::new(1_000 + seed)).unwrap())
}

/// Returns a fresh copy of the key, as a restarted process would unwrap it.
fn reloaded(key: &DataKey) -> Arc<DataKey> {
    Arc::new(DataKey::new(key.id(), Secret::new(*key.secret().expose())))
}

fn among(keys: &[Arc<DataKey>]) -> impl Fn(KeyId) -> Option<Arc<DataKey>> {
    move |id| keys.iter().find(|key| key.id() == id).cloned()
}

#[test]
fn every_key_of_a_frame_can_decrypt_it() {
    let keys = [key(1), key(2), key(3)];
    for length in [0, 1, 15, 16, 17, 1_000, PAYLOAD_LIMIT_BYTES] {
        let payload = vec![0x42; length];
        let frame = encryptor(1).encrypt(&payload, &context(), &keys).unwrap();
        assert_eq!(frame.len(), length + overhead_bytes(3));
        assert_eq!(key_ids(&frame).unwrap(), keys.each_ref().map(|key| key.id()));
        for held in &keys {
            let opened = decrypt(&frame, &context(), among(&[reloaded(held)])).unwrap();
            assert!(*opened == payload, "{length} bytes");
        }
    }
}

#[test]
fn format_1_is_stable() {
    // Stored frames last for years. If this fails, add a new format number and keep a reader for the old one.
    let frame = encryptor(1).encrypt(b"payload", &context(), &[key(1)]).unwrap();
    let print = hex::encode(crate::cipher::digest("print", &[&frame]));
    assert_eq!(print, "a47b1d2292254b17babd08c1b8fa5109035c24ff07991d8066814fe902de8c2a");
}

#[test]
fn format_2_is_stable() {
    // Another version of zstd may compress to other bytes, so the compressed frame is only read.
    let frame = encryptor(1).encrypt_as(Encoding::Uncompressed, b"payload", &context(), &[key(1)]).unwrap();
    let print = hex::encode(crate::cipher::digest("print", &[&frame]));
    assert_eq!(print, "9ec4c0edaa97cfb51143a7ecd86c409e20d0ac687b4473aefd7c266a399c74fc");
    let compressed = hex::decode(concat!(
        "02010000032001019121168aacf64e17130fb2ba6ea1cf3696e5359a00194009cd027d17b05d80e4143b70cf7e763a697565e08586e1",
        "9f000000000000000013c2dae38f787e93631a6e5120e993bab18c5d8c8d5d53466bbdb765c0e30030dc84168ebacc861d975fdb6112",
        "94c40429113a04f60b7aa561af64c7e3e29e4192c2a680c93efcbd17d2952dfeb3908fa2daecba18333a6417f706220e72f086311760",
        "0276b2aa1197b461671ef87983b0dd7974618096c52c"
    ))
    .unwrap();
    assert_eq!(*decrypt(&compressed, &context(), among(&[key(1)])).unwrap(), b"payload ".repeat(100));
}

#[test]
fn only_a_frame_that_asks_for_it_is_compressed() {
    let (keys, payload) = ([key(1), key(2)], b"payload ".repeat(100));
    let plain_bytes = payload.len() + overhead_bytes(2);
    for (encoding, lengths) in [
        (Encoding::Compatible, plain_bytes..plain_bytes + 1),
        (Encoding::Uncompressed, plain_bytes + 5..plain_bytes + 6),
        (Encoding::Compressed, 0..plain_bytes / 2),
    ] {
        let frame = encryptor(1).encrypt_as(encoding, &payload, &context(), &keys).unwrap();
        assert!(lengths.contains(&frame.len()), "{encoding:?}: {}", frame.len());
        let copy = keep_slot(&frame, keys[1].id()).unwrap();
        assert_eq!(*decrypt(&copy, &context(), among(&keys)).unwrap(), payload, "{encoding:?}");
    }
}

#[test]
fn length_and_codec_are_authenticated() {
    let keys = [key(1)];
    let frame = encryptor(1).encrypt_as(Encoding::Compressed, &[7; 1_000], &context(), &keys).unwrap();
    for bit in 8..frame.len() * 8 {
        let mut altered = frame.to_vec();
        altered[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(decrypt(&altered, &context(), among(&keys)), Err(DecryptError::Unauthentic), "bit {bit}");
    }
    let as_format_1 = [&[FORMAT, 1], &frame[SIZED_HEAD_BYTES..]].concat();
    for altered in (0..frame.len()).map(|length| &frame[..length]).chain([&as_format_1[..]]) {
        assert_eq!(decrypt(altered, &context(), among(&keys)), Err(DecryptError::Unauthentic));
    }
}

#[test]
fn even_an_authentic_frame_cannot_expand_beyond_the_limit() {
    for (bytes, is_accepted) in [(PAYLOAD_LIMIT_BYTES, true), (PAYLOAD_LIMIT_BYTES + 1, false)] {
        let (head, compressed) = Head::of(&vec![0; bytes], Encoding::Compressed);
        assert_eq!(head.decode(compressed.unwrap()).is_ok(), is_accepted);
    }
}

#[test]
fn frame_contains_no_plaintext_payload() {
    let canary = b"canary-canary-canary";
    let frame = encryptor(1).encrypt(canary, &context(), &[key(1)]).unwrap();
    assert!(!frame.windows(6).any(|window| window == b"canary"));
}

#[test]
fn every_flipped_bit_is_refused() {
    let keys = [key(1)];
    let frame = encryptor(1).encrypt(b"small", &context(), &keys).unwrap();
    for bit in 0..frame.len() * 8 {
        let mut altered = frame.to_vec();
        altered[bit / 8] ^= 1 << (bit % 8);
        let expected =
            if bit < 8 { DecryptError::UnknownVersion { version: altered[0] } } else { DecryptError::Unauthentic };
        assert_eq!(decrypt(&altered, &context(), among(&keys)), Err(expected), "bit {bit}");
    }
    for length in 0..frame.len() {
        assert_eq!(
            decrypt(&frame[..length], &context(), among(&keys)),
            Err(DecryptError::Unauthentic),
            "{length} bytes"
        );
    }
    let longer = [&frame[..], &[0]].concat();
    assert_eq!(decrypt(&longer, &context(), among(&keys)), Err(DecryptError::Unauthentic));
}

#[test]
fn bit_flip_in_another_slot_never_changes_the_payload() {
    let keys = [key(1), key(2)];
    let frame = encryptor(1).encrypt(b"small", &context(), &keys).unwrap();
    let foreign = HEAD_BYTES * 8..(HEAD_BYTES + SLOT_BYTES) * 8;
    for bit in 8..frame.len() * 8 {
        let mut altered = frame.to_vec();
        altered[bit / 8] ^= 1 << (bit % 8);
        match decrypt(&altered, &context(), among(&keys[1..])) {
            Ok(payload) => assert!(foreign.contains(&bit) && *payload == b"small", "bit {bit}"),
            Err(error) => assert_eq!(error, DecryptError::Unauthentic, "bit {bit}"),
        }
    }
}

#[test]
fn frame_decrypts_only_with_its_own_context() {
    let keys = [key(1)];
    let frame = encryptor(1).encrypt(b"payload", &context(), &keys).unwrap();
    let here = context();
    let mut stamp_hash = here.stamp_hash;
    stamp_hash[15] ^= 1;
    let rows = [
        ("cluster", FrameContext { cluster: ClusterId([2; 16]), ..here }),
        ("bus", FrameContext { bus: Uid(8), ..here }),
        ("event", FrameContext { event: EventId::from_random([9; 16]), ..here }),
        ("kind", FrameContext { kind: RecordKind::Input, ..here }),
        ("stamp", FrameContext { stamp_hash, ..here }),
    ];
    assert!(decrypt(&frame, &here, among(&keys)).is_ok());
    for (what, elsewhere) in rows {
        assert_eq!(decrypt(&frame, &elsewhere, among(&keys)), Err(DecryptError::Unauthentic), "{what}");
    }
}

#[test]
fn slots_and_payloads_of_two_frames_do_not_mix() {
    let keys = [key(1)];
    let sealer = encryptor(1);
    let one = sealer.encrypt(b"one", &context(), &keys).unwrap();
    let two = sealer.encrypt(b"two", &context(), &keys).unwrap();
    let cut = HEAD_BYTES + SLOT_BYTES;
    let mixed = [&one[..cut], &two[cut..]].concat();
    assert_eq!(decrypt(&mixed, &context(), among(&keys)), Err(DecryptError::Unauthentic));
}

#[test]
fn a_missing_key_is_not_a_broken_frame() {
    let keys = [key(1), key(2)];
    let frame = encryptor(1).encrypt(b"payload", &context(), &keys).unwrap();
    let missing = DecryptError::KeyUnavailable { key: keys[0].id() };
    assert_eq!(decrypt(&frame, &context(), |_| None), Err(missing));
    assert_eq!(decrypt(&frame, &context(), among(&[key(3)])), Err(missing));
    let impostor = Arc::new(DataKey::new(keys[0].id(), Secret::new([9; 32])));
    assert_eq!(decrypt(&frame, &context(), among(&[impostor])), Err(DecryptError::Unauthentic));
}

#[test]
fn a_copy_keeps_one_slot() {
    let keys = [key(1), key(2), key(3)];
    let frame = encryptor(1).encrypt(b"payload", &context(), &keys).unwrap();
    for kept in &keys {
        let copy = keep_slot(&frame, kept.id()).unwrap();
        assert_eq!(key_ids(&copy).unwrap(), [kept.id()]);
        assert_eq!(copy.len(), frame.len() - 2 * SLOT_BYTES);
        for tried in &keys {
            let opened = decrypt(&copy, &context(), among(std::slice::from_ref(tried)));
            if tried.id() == kept.id() {
                assert_eq!(*opened.unwrap(), b"payload");
            } else {
                assert_eq!(opened, Err(DecryptError::KeyUnavailable { key: kept.id() }));
            }
        }
        assert_eq!(keep_slot(&copy, kept.id()).unwrap(), copy);
    }
    let absent = key(4).id();
    assert!(matches!(keep_slot(&frame, absent), Err(Error::NoSuchSlot { key }) if key == absent));
    assert!(matches!(keep_slot(&frame[..50], absent), Err(Error::Decrypt(DecryptError::Unauthentic))));
    assert!(matches!(keep_slot(&[3, 1], absent), Err(Error::Decrypt(DecryptError::UnknownVersion { version: 3 }))));
}

#[test]
fn slot_commitment_must_match_the_key() {
    // The crafted slot has a valid tag under the looked-up key; only its commitment is wrong.
    let (right, other) = (key(1), key(2));
    let associated = context().encode(FORMAT);
    let content = Secret::new([5; 32]);
    let sealer = [6; SALT_BYTES];
    let subkey = right.subkey(&sealer).unwrap();
    let foreign = other.subkey(&sealer).unwrap();
    for (commitment, expected) in [(subkey.commitment(), true), (foreign.commitment(), false), (&[0; 32], false)] {
        let slot = make_slot(&associated, &content, right.id(), (&sealer, 0), (&subkey, commitment)).unwrap();
        let frame = assemble((Head::Compatible, b"payload"), &associated, &content, &[slot]).unwrap();
        let opened = decrypt(&frame, &context(), among(&[reloaded(&right)]));
        assert_eq!(opened.is_ok(), expected);
        if !expected {
            assert_eq!(opened, Err(DecryptError::Unauthentic));
        }
    }
}

#[test]
fn equal_secrets_under_two_ids_share_no_subkey() {
    let twins = [1, 2].map(|id| Arc::new(DataKey::new(KeyId::from_random([id; 12]), Secret::new([8; 32]))));
    let frame = encryptor(1).encrypt(b"payload", &context(), &twins).unwrap();
    let wrapped = |location: usize| &frame[HEAD_BYTES + location * SLOT_BYTES + CLEAR_BYTES..][..Secret::LEN_BYTES];
    assert_ne!(wrapped(0), wrapped(1));
}

#[test]
fn invalid_encryption_input_is_reported() {
    let one = key(1);
    let many: Vec<_> = (0..=FRAME_LIMIT_SLOTS as u64).map(key).collect();
    let sealer = encryptor(1);
    let seal = |payload: &[u8], keys: &[Arc<DataKey>]| sealer.encrypt(payload, &context(), keys);
    assert!(matches!(seal(b"", &[]), Err(Error::NoSlots)));
    assert!(matches!(seal(b"", &many), Err(Error::TooManySlots { count: 129, limit_slots: 128 })));
    assert!(seal(b"", &many[1..]).is_ok());
    assert!(matches!(seal(b"", &[one.clone(), one.clone()]), Err(Error::DuplicateSlot { key }) if key == one.id()));
    let long = vec![0; PAYLOAD_LIMIT_BYTES + 1];
    assert!(matches!(seal(&long, &[one]), Err(Error::PayloadTooLong { .. })));
    assert!(FrameEncryptor::start(Arc::new(CounterEntropy::exhausted())).is_err());
}

/// Returns the salt and counter of a one-slot frame, which must be unique per data key.
fn nonce_of(frame: &[u8]) -> Vec<u8> {
    frame[HEAD_BYTES + KeyId::LEN_BYTES..][..SALT_BYTES + COUNTER_BYTES].to_vec()
}

#[test]
fn nonces_never_repeat_across_restarts() {
    const SEALS: usize = 100_000;
    const STARTS: usize = 5;
    let original = key(1);
    let mut nonces = BTreeSet::new();
    for start in 0..STARTS {
        // A restart uses the same data key with new randomness.
        let (sealer, keys) = (encryptor(start as u64), [reloaded(&original)]);
        for _ in 0..SEALS / STARTS {
            let frame = sealer.encrypt(b"", &context(), &keys).unwrap();
            nonces.insert(nonce_of(&frame));
        }
    }
    assert_eq!(nonces.len(), SEALS);
}

#[test]
fn frames_decrypt_after_their_subkeys_are_evicted() {
    let keys = [key(1)];
    let frames: Vec<_> = (0..200).map(|seed| encryptor(seed).encrypt(b"payload", &context(), &keys).unwrap()).collect();
    for frame in frames.iter().chain(frames.iter().rev()) {
        assert_eq!(*decrypt(frame, &context(), among(&keys)).unwrap(), b"payload");
    }
}

proptest! {
    #[test]
    fn arbitrary_bytes_are_rejected_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..600), known in any::<bool>()) {
        let mut bytes = bytes;
        if known && bytes.len() > 1 {
            bytes[0] = FORMAT;
            bytes[1] %= 4;
        }
        if bytes.first() != Some(&0xf0) {
            prop_assert!(decrypt(&bytes, &context(), |_| Some(key(1))).is_err());
            prop_assert!(keep_slot(&bytes, KeyId::from_random([1; 12])).is_err());
        }
        let _ = key_ids(&bytes);
    }

    #[test]
    fn encrypted_frames_round_trip(payload in proptest::collection::vec(any::<u8>(), 0..300), slots in 1_u64..5, seed: u64) {
        let keys: Vec<_> = (0..slots).map(key).collect();
        let frame = encryptor(seed).encrypt(&payload, &context(), &keys).unwrap();
        prop_assert_eq!(&*decrypt(&frame, &context(), among(&keys)).unwrap(), &payload);
    }
}

#[cfg(feature = "planted-faults")]
#[test]
fn injected_fault_leaves_payloads_unencrypted() {
    use crate::encryptor::Sealing;

    let sealer = |sealing| FrameEncryptor::start_with(Arc::new(CounterEntropy::new(1)), sealing).unwrap();
    for (sealing, plain) in [(Sealing::Off, true), (Sealing::On, false)] {
        let frame = encryptor(sealing).encrypt(b"canary", &context(), &[key(1)]).unwrap();
        assert_eq!(frame.windows(6).any(|window| window == b"canary"), plain);
        assert_eq!(*decrypt(&frame, &context(), among(&[key(1)])).unwrap(), b"canary");
        assert!(keep_slot(&frame, key(1).id()).is_ok());
    }
}
