//! Tests that the steps of a replay take effect once, and only while it runs.

use bascule_model::uid::Uid;

use super::{entry, event, run};
use crate::codec::shard::Kind;
use crate::codec::shard::replay::{AdvanceReplay, ControlReplay, ReplayPosition, ReplayProgress, ReplayedEvent};
use crate::overlay::InMemory;
use crate::shard::{read, replay};

fn control(control_index: u64, millievents_per_second: u64) -> Kind {
    Kind::ControlReplay(ControlReplay { replay: 9, control_index, millievents_per_second })
}

fn step(step: u64, skip: &[u64], dead_letter: Option<ReplayPosition>) -> Kind {
    let events = vec![ReplayedEvent { event: event(1, 5, &[20], &[(31, 50)]), skip: skip.to_vec(), dead_letter }];
    Kind::AdvanceReplay(AdvanceReplay { replay: 9, progress: ReplayProgress { step, ..Default::default() }, events })
}

#[test]
fn a_step_can_be_checked_before_it_is_proposed() {
    let mut rows = InMemory::default();
    for (case, command, checked, expected) in [
        ("running", control(5, 1), step(1, &[], None), true),
        ("dead letter gone", control(5, 1), step(1, &[], Some(ReplayPosition { major: 1, minor: 21 })), false),
        ("taken already", step(1, &[], None), step(1, &[], None), false),
        ("stopped", control(6, 0), step(2, &[], None), false),
        ("resumed", control(7, 1), step(2, &[], None), true),
        ("forgotten", Kind::ForgetReplay(9), step(1, &[], None), false),
    ] {
        run(&mut rows, 1, &entry(1, [command]));
        let Kind::AdvanceReplay(checked) = checked else { panic!("not a step") };
        assert_eq!(replay::is_current(&rows, &checked).unwrap(), expected, "{case}");
    }
}

#[test]
fn events_and_position_change_together() {
    let mut rows = InMemory::default();
    for (case, command, applied) in [
        ("not started", step(1, &[], None), 0),
        ("start", control(5, 1), 0),
        ("first step", step(1, &[], None), 1),
        ("repeated step", step(1, &[], None), 1),
        ("step out of order", step(3, &[], None), 1),
        ("unsorted targets", step(2, &[22, 21], None), 1),
        ("missing dead letter", step(2, &[], Some(ReplayPosition { major: 1, minor: 21 })), 1),
        ("stop", control(6, 0), 1),
        ("late start from a former leader", control(5, 1), 1),
        ("step while stopped", step(2, &[], None), 1),
        ("resume", control(7, 1), 1),
        ("second step", step(2, &[21, 22], None), 2),
    ] {
        run(&mut rows, 1, &entry(1, [command]));
        let position = replay::get(&rows, Uid(9)).unwrap().unwrap_or_default().progress.step;
        assert_eq!((position, read::visible(&rows, Uid(50), 9).unwrap().len() as u64), (applied, applied), "{case}");
    }
    assert_eq!(replay::list(&rows, Uid(0), 9).unwrap().len(), 1);
    run(&mut rows, 1, &entry(1, [Kind::ForgetReplay(9), step(1, &[], None)]));
    assert_eq!(replay::list(&rows, Uid(0), 9).unwrap(), []);
}
