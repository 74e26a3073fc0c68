//! Tests which rewraps apply accepts, and what they leave in a data key's row.

use super::*;
use crate::codec::control::keys::{
    ChangeKey, KIND, KeyChange, KeyOwner, KeySpec, KeyState, RewrapDataKeys, SetDataKey,
};
use crate::codec::control::rotation::{Rotate, RotationAction, RotationScope};

const ID: u8 = 77;

impl World {
    fn add_customer_key(&mut self, name: &str) -> u64 {
        let spec = codec::encode(&KeySpec { state: KeyState::Enabled.into(), ..KeySpec::default() });
        let (kind, name) = (KIND.to_owned(), name.to_owned());
        let put = wire::PutResource { kind, name, spec, create: true, limit: 9, ..wire::PutResource::default() };
        let Outcome::Done(done) = self.run(Kind::PutResource(put)) else { panic!("the key was refused") };
        done.uid.0
    }

    fn add_data_key(&mut self, encryption_key: u64) {
        let owner = Some(KeyOwner::Rotation(wire::keys::Rotation::default()));
        let set = SetDataKey { data_key: data_key(ID), encryption_key, owner, ..SetDataKey::default() };
        assert!(matches!(self.run(Kind::SetDataKey(Box::new(set))), Outcome::Done(_)));
    }

    /// Returns whether it was accepted, and then the data key's form, wrapping key and earlier keys.
    fn rewrap(&mut self, from: &str, to: &str, form: &'static str) -> (bool, Bytes, u64, Vec<u64>) {
        let new = wire::DataKey { wrapped: form.into(), ..data_key(ID).unwrap() };
        let (id, from, to) = (new.key_id.clone(), from.to_owned(), to.to_owned());
        let outcome =
            self.run(Kind::RewrapDataKeys(RewrapDataKeys { data_keys: vec![new], from, to, ..Default::default() }));
        let row = self.state.data_keys[&id].clone();
        (matches!(outcome, Outcome::Done(_)), row.wrapped, row.encryption_key, row.earlier_keys)
    }
}

#[test]
fn a_rewrap_needs_two_enabled_keys_and_remembers_the_earlier_ones() {
    let mut world = World::of_level(4);
    let [a, b, c, _] = ["a", "b", "c", "off"].map(|name| world.add_customer_key(name));
    world.run(Kind::ChangeKey(ChangeKey { name: "off".to_owned(), change: Some(KeyChange::SetEnabled(false)) }));
    world.add_data_key(a);
    assert_eq!(world.rewrap("a", "b", "under b"), (true, "under b".into(), b, vec![a]));
    for (from, to, form, is_accepted) in [
        // A repeated or overtaken command finds the data key under another key.
        ("a", "c", "x", true),
        ("", "", "x", true),
        ("b", "off", "x", false),
        ("off", "c", "x", false),
        ("b", "missing", "x", false),
        ("b", "", "x", false),
        ("", "c", "x", false),
        ("b", "c", "", false),
    ] {
        assert_eq!(world.rewrap(from, to, form), (is_accepted, "under b".into(), b, vec![a]), "{from} to {to}");
    }
    assert_eq!(world.rewrap("b", "c", "under c"), (true, "under c".into(), c, vec![a, b]));
}

#[test]
fn root_keys_are_neither_rewrapped_nor_destroyed_during_a_rotation() {
    let mut world = World::of_level(4);
    world.add_data_key(0);
    assert_eq!(world.rewrap("", "", "new"), (true, "new".into(), 0, vec![]));
    let start = RotationAction::Start(RotationScope { root_key: true, ..RotationScope::default() });
    let mut accepts = |action| matches!(world.run(Kind::Rotate(Rotate { action: Some(action) })), Outcome::Done(_));
    assert!(!accepts(RotationAction::DestroyRootKeys(1)) && accepts(start));
    let step_at = world.state.cluster.clone().unwrap().rotation.unwrap().step_at;
    for kind in [
        Kind::Rotate(Rotate { action: Some(RotationAction::DestroyRootKeys(step_at)) }),
        Kind::RewrapDataKeys(RewrapDataKeys { step_at, ..RewrapDataKeys::default() }),
    ] {
        assert!(matches!(world.run(kind), Outcome::Refused(_)));
    }
    assert_eq!(world.rewrap("", "", "late"), (false, "new".into(), 0, vec![]));
}
