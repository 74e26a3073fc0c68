//! Tests that anchors only move forward and change nothing else.

use bascule_model::uid::NodeId;

use super::*;
use crate::codec::control::audit_anchors::{AnchorAuditLog, AnchoredHead};

fn anchor(node: u64, compared_size: u64, size: Option<u64>, mismatch: bool) -> Kind {
    let head = size.map(|size| AnchoredHead { size, root: Bytes::from_static(&[7; 32]) });
    Kind::AnchorAuditLog(AnchorAuditLog {
        node,
        data: false,
        compared_size,
        mismatch,
        head,
        ..AnchorAuditLog::default()
    })
}

#[test]
fn anchors_never_move_back_or_forget_a_mismatch() {
    for mut world in [World::organized(), World::of_one()] {
        let others = |world: &World| {
            (world.placement_at(), State { cluster: None, audit_anchors: [].into(), ..world.state.clone() })
        };
        let before = others(&world);
        for (command, accepted, expected) in [
            (anchor(1, 0, Some(5), false), true, (5, 0)),
            (anchor(1, 5, Some(5), false), false, (5, 0)),
            (anchor(1, 5, Some(4), true), false, (5, 0)),
            (anchor(1, 0, Some(9), false), false, (5, 0)),
            (anchor(2, 0, Some(9), false), false, (5, 0)),
            (anchor(1, 5, None, true), true, (5, 5)),
            (anchor(1, 5, Some(9), false), true, (9, 5)),
        ] {
            assert_eq!(command.needs_level(), 1);
            assert_eq!(matches!(world.run(command.clone()), Outcome::Done(_)), accepted, "{command:?}");
            let stored = &world.state.audit_anchors[&(NodeId(1), false)];
            assert_eq!((stored.size(), stored.mismatch_size), expected, "{command:?}");
        }
        assert_eq!(world.state.audit_anchors.len(), 1);
        assert_eq!(others(&world), before, "epochs and placement are unchanged");
    }
}

#[test]
fn only_a_complete_hand_over_proves_where_a_log_ends() {
    let end = |compared_size, is_complete| {
        let command = AnchorAuditLog { node: 1, compared_size, ends: true, is_complete, ..AnchorAuditLog::default() };
        Kind::AnchorAuditLog(command)
    };
    assert_eq!(end(5, false).needs_level(), 2);
    let mut world = World::of_one();
    for (command, proven_size) in [
        (anchor(1, 0, Some(5), false), None),
        (end(5, false), None),
        (end(5, true), Some(5)),
        (anchor(1, 5, Some(6), false), None),
    ] {
        assert!(matches!(world.run(command.clone()), Outcome::Done(_)), "{command:?}");
        let stored = &world.state.audit_anchors[&(NodeId(1), false)];
        assert!((0..9).filter(|size| stored.proves_end(*size)).eq(proven_size), "{command:?}");
    }
}
