//! Tests how the steps of a rotation follow the members' reports, admissions and removals.

mod exposure;

use super::*;
use crate::codec::control::rotation::{
    MoveKeys, Rotate, RotationAction, RotationReport, RotationScope, RotationState, RotationStep, StepPreparation,
};

const ROOT_KEY: RotationAction =
    RotationAction::Start(RotationScope { root_key: true, authority: false, node_certificates: false });

impl World {
    fn with_two_nodes(level: u32) -> Self {
        let mut world = Self::of_level(level);
        assert_eq!(world.run(first(1)), node(1));
        world.admit_next(2);
        world
    }

    fn admit_next(&mut self, id: u64) {
        self.run(token(&id.to_string()));
        assert_eq!(self.run(admit(&id.to_string(), "b", "n")), node(id));
    }

    fn remove_node(&mut self, id: u64) {
        assert_eq!([NodeState::Leaving, NodeState::Gone].map(|state| self.run(to(id, state))), [node(id), node(id)]);
    }

    fn rotation(&self) -> RotationState {
        *self.state.cluster.clone().unwrap().rotation.unwrap()
    }

    fn accepts(&mut self, action: RotationAction) -> bool {
        matches!(self.run(Kind::Rotate(Rotate { action: Some(action) })), Outcome::Done(_))
    }

    fn finish_step(&mut self, node: u64, finished_step_at: u64) -> bool {
        self.accepts(RotationAction::Report(RotationReport { node, finished_step_at, ..RotationReport::default() }))
    }
}

fn preparation(step_at: u64, file: &str) -> RotationAction {
    RotationAction::Prepare(StepPreparation { step_at, file: file.to_owned(), wrapped: Bytes::new() })
}

fn move_to(signer: &str) -> RotationAction {
    RotationAction::Move(MoveKeys { signer: signer.to_owned(), root_key: false })
}

#[test]
fn the_signer_can_be_changed_in_every_step_and_the_work_of_a_removal_is_still_done() {
    use RotationStep::{ActivateRootKey, DistributeAuthority, ReplaceDataKeys};
    for finished in 0..8 {
        let mut world = World::with_two_nodes(4);
        assert!(world.accepts(move_to("lost")));
        world.remove_node(2);
        for _ in 0..finished {
            let at = world.rotation().step_at;
            assert!(world.finish_step(1, at));
        }
        let before = world.rotation();
        assert!(before.signer == "lost" && world.accepts(preparation(before.step_at, "a")));
        assert!(world.accepts(move_to("")) && !world.accepts(preparation(before.step_at, "b")));
        let after = world.rotation();
        let first = before.step().filter(|step| *step == ActivateRootKey).or(Some(DistributeAuthority));
        assert_eq!((after.step(), after.signer.as_str(), after.removed_node), (first, "", 2));
        assert_eq!(after.steps().any(|step| step == ReplaceDataKeys), finished < 7);
        assert!(after.prepared.is_none() && after.transfer_files == ["a"]);
    }
}

#[test]
fn a_step_waits_for_every_member_and_ignores_late_reports() {
    let mut world = World::with_two_nodes(1);
    assert!(world.accepts(ROOT_KEY));
    let at = world.rotation().step_at;
    assert!(!world.accepts(ROOT_KEY) && !world.accepts(RotationAction::Retire(at)));
    assert!(world.accepts(preparation(at, "a")) && !world.accepts(preparation(at, "b")));
    assert!(world.finish_step(1, at) && !world.finish_step(3, at));
    world.admit_next(3);
    assert!(world.finish_step(2, at));
    assert_eq!([1, 2, 3].map(|id| world.rotation().awaits(id)), [false, false, true]);
    assert!([3, 1, 2, 3].into_iter().all(|id| world.finish_step(id, at)));
    assert_eq!(world.rotation().step(), Some(RotationStep::ActivateRootKey));
    for _ in 0..3 {
        let at = world.rotation().step_at;
        assert!((1..=3).all(|id| world.finish_step(id, at)));
    }
    let finished = world.rotation();
    assert!(finished.step().is_none() && finished.transfer_files.is_empty());
    assert!(!world.accepts(RotationAction::Retire(at)) && world.accepts(RotationAction::Retire(finished.step_at)));
    world.remove_node(3);
    assert!(world.rotation().steps().take(2).eq([RotationStep::Retire, RotationStep::DistributeAuthority]));
}

#[test]
fn a_removal_starts_again_with_new_keys_from_level_one() {
    let mut world = World::with_two_nodes(1);
    assert!(world.accepts(ROOT_KEY));
    let at = world.rotation().step_at;
    assert!(world.accepts(preparation(at, "a")));
    world.remove_node(2);
    let restarted = world.rotation();
    assert_eq!((restarted.steps.len(), restarted.removed_node, &restarted.prepared), (8, 2, &None));
    assert_eq!(restarted.transfer_files, ["a"]);
    assert!(!world.accepts(preparation(at, "b")) && !world.finish_step(2, restarted.step_at));
    assert_eq!(world.run(to(2, NodeState::Gone)), node(2));
    assert_eq!(world.rotation(), restarted);

    let mut world = World::with_two_nodes(0);
    world.remove_node(2);
    assert_eq!(world.state.cluster.unwrap().rotation, None);
}

#[test]
fn a_root_key_that_some_nodes_use_is_activated_everywhere_despite_a_removal() {
    let mut world = World::with_two_nodes(1);
    assert!(world.accepts(ROOT_KEY));
    let at = world.rotation().step_at;
    assert!(world.finish_step(1, at) && world.finish_step(2, at));
    world.remove_node(2);
    assert!(world.rotation().steps().take(2).eq([RotationStep::ActivateRootKey, RotationStep::DistributeAuthority]));
}
