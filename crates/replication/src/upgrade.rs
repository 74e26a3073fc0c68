//! Decides from the nodes' reports when to raise the cluster's feature level, without I/O.
//!
//! The delay before a raise leaves time to roll back. A hold travels in heartbeats and in a local file, because level 0
//! cannot store anything new.

use std::collections::BTreeMap;
use std::io;

use bascule_model::time::Millis;
use bascule_model::uid::NodeId;
use bascule_ports::cluster::Upgrade;
use bascule_statemachine::level;

use crate::limits::LEVEL_RAISE_AFTER_MS;

/// Whether raising the level is on hold. Nodes exchange this value, and the latest change wins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UpgradeHold {
    /// Whether the upgrade is on hold.
    pub held: bool,
    /// When the value was last set, or zero if never.
    pub changed: Millis,
}

impl UpgradeHold {
    /// Returns the newer value. On a tie, the hold wins.
    #[must_use]
    pub fn latest(self, other: Self) -> Self {
        if (other.changed, other.held) > (self.changed, self.held) { other } else { self }
    }
}

/// Records when all nodes began to support a higher feature level than the cluster's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadySince {
    /// The level.
    pub level: u32,
    /// The start time, by this node's clock.
    pub since: Millis,
}

/// A node's state of an upgrade.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UpgradeState {
    /// Whether the upgrade is held.
    pub hold: UpgradeHold,
    /// When all nodes became ready. Reset at startup, because an older build may have run in the meantime.
    pub ready: Option<ReadySince>,
}

/// Persists a node's [`UpgradeHold`] across restarts. The hold is not replicated, because builds without feature levels could
/// not apply it.
pub trait HoldFile: Send + Sync {
    /// Returns the stored value, or the default if there is none.
    fn read(&self) -> UpgradeHold;
    /// Stores the value atomically.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn write(&self, hold: UpgradeHold) -> io::Result<()>;
}

/// A [`HoldFile`] that stores nothing, for tests and simulations.
#[derive(Debug, Default)]
pub struct NoopHoldFile;

impl HoldFile for NoopHoldFile {
    fn read(&self) -> UpgradeHold {
        UpgradeHold::default()
    }

    fn write(&self, _: UpgradeHold) -> io::Result<()> {
        Ok(())
    }
}

/// One node's upgrade readiness.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberLevel {
    /// The highest level that the node reported, or `None` if it has sent no heartbeat since this node started.
    pub highest: Option<u32>,
    /// Whether the node currently responds.
    pub answers: bool,
}

/// Returns the upgrade's status and the updated state.
#[must_use]
pub fn evaluate(
    now: Millis,
    level: u32,
    members: &BTreeMap<NodeId, MemberLevel>,
    notes: UpgradeState,
) -> (Upgrade, UpgradeState) {
    let known = members.values().filter_map(|member| member.highest);
    let next = known.min().unwrap_or(level).min(level::HIGHEST);
    let is_old = |member: &MemberLevel| member.highest.is_some_and(|highest| highest < level::HIGHEST);
    let older: Vec<NodeId> = members.iter().filter(|(_, member)| is_old(member)).map(|(node, _)| *node).collect();
    let is_silent = |member: &MemberLevel| !member.answers || member.highest.is_none();
    let silent: Vec<NodeId> = members.iter().filter(|(_, member)| is_silent(member)).map(|(node, _)| *node).collect();
    let ready = match notes.ready {
        _ if next <= level => None,
        Some(ready) if ready.level == next => Some(ready),
        // A node that has not reported yet could run any build, so the waiting period does not start.
        _ if members.values().any(|member| member.highest.is_none()) => None,
        _ => Some(ReadySince { level: next, since: now }),
    };
    let raises_at = ready.filter(|_| !notes.hold.held).map(|ready| Millis(ready.since.0 + LEVEL_RAISE_AFTER_MS));
    let upgrade = Upgrade {
        level,
        next: next.max(level),
        highest: level::HIGHEST,
        older,
        silent,
        held: notes.hold.held,
        raises_at,
    };
    (upgrade, UpgradeState { ready, ..notes })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    /// Builds nodes 1, 2, … from their highest levels. `None` means that the node has not reported.
    fn members(highest: &[Option<u32>]) -> BTreeMap<NodeId, MemberLevel> {
        let member = |highest: &Option<u32>| MemberLevel { highest: *highest, answers: highest.is_some() };
        (1..).map(NodeId).zip(highest.iter().map(member)).collect()
    }

    #[test]
    fn the_level_rises_a_day_after_every_node_supports_it() {
        let mut notes = UpgradeState::default();
        // Each case has the hours since startup, the reported levels, and the hour at which the level should be raised.
        let mut check = |hour: u64, highest: &[Option<u32>], expected: Option<u64>| {
            let (upgrade, next) = evaluate(Millis(hour * HOUR_MS), 0, &members(highest), notes);
            notes = next;
            assert_eq!(upgrade.raises_at, expected.map(|hour| Millis(hour * HOUR_MS)), "at {hour} h: {highest:?}");
        };
        let (old, new, unknown) = (Some(0), Some(1), None);
        check(1, &[new, old, old], None);
        check(2, &[new, new, unknown], None);
        check(3, &[new, new, new], Some(27));
        check(9, &[new, new, new], Some(27));
        // A restart or brief outage does not reset the waiting period.
        check(10, &[new, unknown, new], Some(27));
        // After a downgrade, the waiting period restarts once the node is upgraded again.
        check(11, &[new, old, new], None);
        check(12, &[new, new, new], Some(36));
    }

    #[test]
    fn nodes_blocking_the_upgrade_are_listed() {
        let highest = [Some(level::HIGHEST), Some(0), None];
        let (upgrade, _) = evaluate(Millis(5), 0, &members(&highest), UpgradeState::default());
        assert_eq!((upgrade.older, upgrade.silent), (vec![NodeId(2)], vec![NodeId(3)]));
        let held = UpgradeState { hold: UpgradeHold { held: true, changed: Millis(1) }, ready: None };
        let (upgrade, notes) = evaluate(Millis(5), 0, &members(&[Some(1)]), held);
        assert_eq!((upgrade.held, upgrade.raises_at), (true, None));
        // The waiting period continues during a hold, so that releasing it does not add another day.
        assert_eq!(notes.ready, Some(ReadySince { level: 1, since: Millis(5) }));
        let (upgrade, notes) = evaluate(Millis(5), 1, &members(&[Some(1)]), notes);
        assert_eq!((upgrade.next, notes.ready), (1, None), "the cluster is at the highest level of its nodes");
    }

    #[test]
    fn the_level_rises_as_far_as_the_oldest_node_allows() {
        let new = level::HIGHEST;
        for (level, other, next) in [(0, 0, 0), (0, 1, 1), (0, new, new), (1, 1, 1), (1, new, new), (1, new + 1, new)] {
            let (upgrade, _) = evaluate(Millis(5), level, &members(&[Some(new), Some(other)]), UpgradeState::default());
            let found = (upgrade.next, upgrade.raises_at.is_some(), upgrade.older.is_empty());
            assert_eq!(found, (next, next > level, other >= new), "at level {level} with a node of level {other}");
        }
    }

    #[test]
    fn latest_hold_change_wins() {
        let hold = |held, at| UpgradeHold { held, changed: Millis(at) };
        for (a, b, expected) in [
            (hold(true, 5), hold(false, 6), hold(false, 6)),
            (hold(true, 5), hold(false, 4), hold(true, 5)),
            (hold(false, 5), hold(true, 5), hold(true, 5)),
            (UpgradeHold::default(), hold(true, 1), hold(true, 1)),
        ] {
            assert_eq!((a.latest(b), b.latest(a)), (expected, expected), "{a:?} {b:?}");
        }
    }
}
