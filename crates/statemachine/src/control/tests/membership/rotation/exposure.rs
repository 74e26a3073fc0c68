//! Tests the record of issued credentials, and the deadline that a removal sets.

use super::*;
use crate::codec::control::issued::{
    ChangeIssued, CloseFirstUse, CredentialKind, DeadlinePassed, IssuedAction, IssuedCredential, IssuedState,
    Postponement, RecordCredentials,
};

const DAY_MS: u64 = 86_400_000;

impl World {
    fn issued(&self) -> IssuedState {
        *self.state.cluster.clone().unwrap().issued.unwrap_or_default()
    }

    fn now_ms(&self) -> u64 {
        self.state.cluster.as_ref().unwrap().time_ms
    }

    fn deadline_ms(&self) -> u64 {
        self.issued().exposure.unwrap().deadline_ms
    }

    fn changes(&mut self, action: IssuedAction) -> bool {
        matches!(self.run(Kind::ChangeIssued(ChangeIssued { action: Some(action) })), Outcome::Done(_))
    }

    fn postpones(&mut self, days: u32) -> bool {
        self.changes(IssuedAction::Postpone(Postponement { days, reason: "audit".to_owned() }))
    }

    fn report_due(&mut self, node: u64, deadline_ms: u64) -> Option<RotationStep> {
        assert!(self.changes(IssuedAction::Due(DeadlinePassed { node, deadline_ms })));
        self.rotation().step()
    }

    fn finish_steps(&mut self, count: usize, members: &[u64]) {
        for _ in 0..count {
            let at = self.rotation().step_at;
            assert!(members.iter().all(|id| self.finish_step(*id, at)));
        }
    }
}

#[test]
fn credentials_are_recorded_once_and_deleted_when_both_clocks_say_that_they_expired() {
    let mut world = World::with_two_nodes(4);
    let soon = world.now_ms() + DAY_MS;
    let record = |all: &[(u8, usize, CredentialKind, u64)], clock_ms| {
        let one = |&(byte, length, kind, expires_ms): &(u8, usize, CredentialKind, u64)| IssuedCredential {
            digest: vec![byte; length].into(),
            kind: kind.into(),
            expires_ms,
            ..IssuedCredential::default()
        };
        IssuedAction::Record(RecordCredentials { credentials: all.iter().map(one).collect(), clock_ms })
    };
    let counts = |world: &World| (world.issued().long_lived_count, world.issued().short_lived_count);
    let (client, session) = ((1, 32, CredentialKind::Client, soon), (2, 32, CredentialKind::Session, soon));
    assert!(!world.changes(record(&[client, (3, 31, CredentialKind::Client, soon)], 0)));
    assert!(world.state.issued.is_empty());
    assert!(world.changes(record(&[client, session, client, (3, 32, CredentialKind::Node, u64::MAX)], 0)));
    assert!(world.changes(record(&[client], u64::MAX)));
    assert_eq!(counts(&world), (2, 1));
    world.wait(2 * DAY_MS);
    assert!(world.changes(record(&[], 0)));
    assert_eq!(counts(&world), (2, 1));
    assert!(world.changes(record(&[], u64::MAX)));
    assert_eq!((counts(&world), world.state.issued.len()), ((1, 0), 1));
}

#[test]
fn a_certificate_gains_its_holder_whichever_node_records_it_first() {
    let (first_use, own) = ((CredentialKind::FirstUse, 0), (CredentialKind::Operator, 1));
    for order in [[first_use, own], [own, first_use], [own, (CredentialKind::Operator, 2)]] {
        let mut world = World::of_level(4);
        for (kind, holder) in order {
            let (digest, kind) = (vec![1; 32].into(), kind.into());
            let one = IssuedCredential { digest, kind, holder, expires_ms: u64::MAX, ..IssuedCredential::default() };
            assert!(world.changes(IssuedAction::Record(RecordCredentials { credentials: vec![one], clock_ms: 0 })));
        }
        let rows: Vec<_> = world.state.issued.values().map(|row| (row.kind(), row.holder)).collect();
        assert_eq!((rows, world.issued().long_lived_count), (vec![own], 1));
    }
}

#[test]
fn an_upgrade_opens_the_first_use_window_and_the_operator_or_a_removal_closes_it() {
    assert_eq!(World::with_two_nodes(4).issued().first_use_before_ms, 0);
    for is_removal in [false, true] {
        let mut world = World::with_two_nodes(3);
        let placement_at = world.placement_at();
        world.run(Kind::RaiseLevel(wire::RaiseLevel { level: 4, placement_at, ..wire::RaiseLevel::default() }));
        assert_eq!(world.issued().first_use_before_ms, world.now_ms());
        match is_removal {
            true => world.remove_node(2),
            false => assert!(world.changes(IssuedAction::CloseFirstUse(CloseFirstUse {}))),
        }
        assert_eq!((world.issued().first_use_before_ms, world.issued().exposure.is_some()), (0, is_removal));
    }
    let mut world = World::with_two_nodes(3);
    world.remove_node(2);
    assert_eq!(world.state.cluster.unwrap().issued, None);
}

#[test]
fn exposed_keys_are_retired_when_most_members_have_seen_the_current_deadline_pass() {
    let mut world = World::with_two_nodes(4);
    (3..=4).for_each(|id| world.admit_next(id));
    assert!(!world.postpones(60));
    world.remove_node(4);
    let first = world.deadline_ms();
    assert_eq!(first, world.now_ms() + 30 * DAY_MS);
    assert_eq!([1, 2].map(|id| world.report_due(id, first)), [Some(RotationStep::DistributeAuthority); 2]);
    world.finish_steps(8, &[1, 2, 3]);
    assert_eq!([1, 1, 4].map(|id| world.report_due(id, first)), [None; 3]);

    assert_eq!([0, 29, 91, 60].map(|days| world.postpones(days)), [false, false, false, true]);
    let second = world.deadline_ms();
    assert_eq!(second, world.now_ms() + 60 * DAY_MS);
    assert_eq!([(3, first), (2, second)].map(|(id, deadline)| world.report_due(id, deadline)), [None; 2]);
    assert_eq!(world.report_due(3, second), Some(RotationStep::Retire));
    assert!(!world.postpones(90));
    world.finish_steps(1, &[1, 2, 3]);
    assert_eq!(world.issued().exposure, None);
}

#[test]
fn a_further_removal_keeps_the_deadline_if_a_week_is_left_and_outlasts_a_running_retirement() {
    let mut world = World::with_two_nodes(4);
    (3..=4).for_each(|id| world.admit_next(id));
    world.remove_node(4);
    let first = world.deadline_ms();
    world.wait(DAY_MS);
    world.remove_node(3);
    assert_eq!(world.deadline_ms(), first);
    world.finish_steps(8, &[1, 2]);
    world.wait(28 * DAY_MS);
    assert!(world.accepts(RotationAction::Retire(world.rotation().step_at)));
    world.remove_node(2);
    let extended = world.now_ms() + 7 * DAY_MS;
    world.finish_steps(9, &[1]);
    assert_eq!(world.deadline_ms(), extended);
}

#[test]
fn a_change_of_the_signer_stops_a_retirement_and_the_deadline_comes_again() {
    let mut world = World::with_two_nodes(4);
    world.remove_node(2);
    world.finish_steps(8, &[1]);
    world.wait(31 * DAY_MS);
    let first = world.deadline_ms();
    assert_eq!(world.report_due(1, first), Some(RotationStep::Retire));
    assert!(world.accepts(move_to("")));
    let second = world.now_ms() + 7 * DAY_MS;
    world.finish_steps(5, &[1]);
    assert_eq!((world.rotation().step(), world.deadline_ms()), (None, second));
    assert_eq!(world.report_due(1, second), Some(RotationStep::Retire));
}
