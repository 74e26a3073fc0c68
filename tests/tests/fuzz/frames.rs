//! Fuzzes encrypted frames: tampered frames must not decrypt, and malformed ones must not cause a panic.

use std::sync::Arc;

use bascule_keyring::context::{FrameContext, RecordKind};
use bascule_keyring::data_keys::DataKey;
use bascule_keyring::encryptor::FrameEncryptor;
use bascule_keyring::frame;
use bascule_model::id::{ClusterId, EventId};
use bascule_model::uid::Uid;
use bascule_tests::chance::SystemAmbient;

use super::run;

#[test]
fn tampered_frames_do_not_decrypt() {
    let context = FrameContext {
        cluster: ClusterId([1; 16]),
        bus: Uid(7),
        event: EventId([2; 16]),
        kind: RecordKind::Event,
        stamp_hash: [3; 16],
    };
    let keys: Vec<Arc<DataKey>> = (0..2).map(|_| Arc::new(DataKey::generate(&SystemAmbient).unwrap())).collect();
    let sealer = FrameEncryptor::start(Arc::new(SystemAmbient)).unwrap();
    let seal = |payload: &[u8], keys: &[Arc<DataKey>]| sealer.encrypt(payload, &context, keys).unwrap().to_vec();
    let corpus = vec![
        seal(b"", &keys[..1]),
        seal(b"{\"a\":1}", &keys[..1]),
        seal(&[0x20; 3_000], &keys),
        seal(b"{\"detail\":{}}", &keys[1..]),
    ];
    let lookup = |id| keys.iter().find(|key| key.id() == id).cloned();
    let mut same = 0;
    run::each("frames", &corpus, |input| {
        // A mutation may change nothing, or only an unused key slot, so compare frames by their decrypted content.
        let known = corpus.iter().any(|frame| frame == input);
        let opened = frame::decrypt(input, &context, lookup);
        same += u64::from(known);
        assert!(!known || opened.is_ok(), "an unchanged frame opens");
        if let Ok(payload) = &opened {
            let sealed = corpus
                .iter()
                .any(|frame| frame::decrypt(frame, &context, lookup).is_ok_and(|other| *other == **payload));
            assert!(sealed, "what opens was sealed");
        }
        let elsewhere = FrameContext { bus: Uid(8), ..context };
        assert!(frame::decrypt(input, &elsewhere, lookup).is_err(), "no frame opens in another place");
        if let Ok(ids) = frame::key_ids(input) {
            for id in ids {
                // This function authenticates nothing, so only check that it does not panic.
                drop(frame::keep_slot(input, id));
            }
        }
    });
    eprintln!("frames: {same} inputs were unchanged");
}
