//! Plans the faults and their victims' roles from a seed.

use bascule_tests::chance::TestRng;

/// A fault to inject into a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// SIGKILL, and a start on the same folder.
    Kill,
    /// SIGSTOP for a while.
    Pause,
    /// All of the node's peer traffic is blocked.
    CutOff,
    /// Only the node's outgoing traffic is blocked.
    CutOneWay,
    /// The node is repeatedly partitioned and reconnected.
    Flapping,
    /// The node's disk loses unsynced data.
    PowerCut,
    /// All nodes lose power at once.
    PowerCutOfAll,
}

impl Fault {
    /// All faults, in report order.
    pub const ALL: [Self; 7] =
        [Self::Kill, Self::Pause, Self::CutOff, Self::CutOneWay, Self::Flapping, Self::PowerCut, Self::PowerCutOfAll];

    /// Whether the fault needs a simulated disk.
    #[must_use]
    pub const fn takes_a_disk(self) -> bool {
        matches!(self, Self::PowerCut | Self::PowerCutOfAll)
    }

    /// The name used in reports.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::CutOff => "cut off",
            Self::CutOneWay => "cut one way",
            Self::Flapping => "flapping",
            Self::PowerCut => "power cut",
            Self::PowerCutOfAll => "power cut of all",
        }
    }
}

/// A node's leadership role at the time of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The node leads only the control group.
    Control,
    /// The node leads only shard groups.
    Shards,
    /// The node leads both the control group and a shard group.
    Both,
    /// A node that leads no group.
    Follower,
}

impl Role {
    /// Every role.
    pub const ALL: [Self; 4] = [Self::Control, Self::Shards, Self::Both, Self::Follower];

    /// The name used in reports.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Control => "leader of control",
            Self::Shards => "leader of shards",
            Self::Both => "leader of both",
            Self::Follower => "follower",
        }
    }

    /// Derives the role from the groups that a node leads.
    #[must_use]
    pub const fn of(leads_control: bool, shards: usize) -> Self {
        match (leads_control, shards) {
            (true, 0) => Self::Control,
            (true, _) => Self::Both,
            (false, 0) => Self::Follower,
            (false, _) => Self::Shards,
        }
    }
}

/// The number of faults of each kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FaultCounts {
    /// Kills.
    pub kills: u32,
    /// Pauses and partitions.
    pub cuts: u32,
    /// Power cuts. Every third one affects all nodes.
    pub power: u32,
}

/// Returns the faults in random order, with each kind spread across all roles.
#[must_use]
pub fn plan(wanted: FaultCounts, rng: &mut TestRng) -> Vec<(Fault, Role)> {
    const CUTS: [Fault; 4] = [Fault::Pause, Fault::CutOff, Fault::CutOneWay, Fault::Flapping];
    const POWER: [Fault; 3] = [Fault::PowerCutOfAll, Fault::PowerCut, Fault::PowerCut];
    let kills = std::iter::repeat_n(Fault::Kill, wanted.kills as usize);
    let cuts = CUTS.into_iter().cycle().take(wanted.cuts as usize);
    let power = POWER.into_iter().cycle().take(wanted.power as usize);
    let mut plan: Vec<(Fault, Role)> = Vec::new();
    for fault in kills.chain(cuts).chain(power) {
        let before = plan.iter().filter(|(other, _)| *other == fault).count();
        plan.push((fault, Role::ALL[before % Role::ALL.len()]));
    }
    // Fisher-Yates shuffle.
    for last in (1..plan.len()).rev() {
        let other = usize::try_from(rng.below(last as u64 + 1)).unwrap_or_default();
        plan.swap(last, other);
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_plan_covers_all_roles_and_is_deterministic() {
        let wanted = FaultCounts { kills: 200, cuts: 60, power: 30 };
        let made = plan(wanted, &mut TestRng::seeded(7));
        let count = |fault, role| made.iter().filter(|row| **row == (fault, role)).count();
        for (fault, all) in Fault::ALL.into_iter().zip([200, 15, 15, 15, 15, 20, 10]) {
            let roles = Role::ALL.map(|role| count(fault, role));
            assert_eq!(roles.iter().sum::<usize>(), all, "{fault:?}");
            assert!(roles.iter().all(|role| *role >= all / 4), "{fault:?}: {roles:?}");
        }
        assert_eq!(made, plan(wanted, &mut TestRng::seeded(7)));
        assert_ne!(made, plan(wanted, &mut TestRng::seeded(8)));
        assert!(plan(FaultCounts { kills: 0, cuts: 0, power: 0 }, &mut TestRng::seeded(7)).is_empty());
    }
}
