//! Computes the steps from a group's current membership to its assignment, adding replicas before removing any.

use std::collections::BTreeSet;

use bascule_model::uid::NodeId;
use bascule_ports::cluster::{MembershipAction, RebalanceStep};
use bascule_statemachine::ports::assignment::Assignment;

/// Maximum number of steps listed for one group. Each node is added, removed or made leader at most once.
const STEPS_LIMIT_COUNT: usize = 256;

/// A group's actual membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CurrentMembership {
    /// The voter sets that must each reach a majority: one, or two during a change.
    pub configs: Vec<BTreeSet<NodeId>>,
    /// Members that do not vote.
    pub learners: BTreeSet<NodeId>,
    /// The leader, which executes the steps.
    pub leader: Option<NodeId>,
}

impl CurrentMembership {
    /// Returns the membership of a group that matches its assignment.
    #[must_use]
    pub fn at(assignment: &Assignment) -> Self {
        Self {
            configs: vec![assignment.voters.iter().copied().collect()],
            learners: assignment.learners.clone(),
            leader: assignment.voters.first().copied(),
        }
    }

    /// Returns the membership after `action`.
    #[must_use]
    pub fn after(mut self, action: &MembershipAction) -> Self {
        match action {
            MembershipAction::AddLearner(node) => drop(self.learners.insert(*node)),
            MembershipAction::RemoveLearner(node) => drop(self.learners.remove(node)),
            MembershipAction::TransferLeader(node) => self.leader = Some(*node),
            MembershipAction::ChangeVoters(voters) => {
                let before: BTreeSet<NodeId> = self.configs.drain(..).flatten().collect();
                self.learners = self.learners.union(&before).copied().filter(|node| !voters.contains(node)).collect();
                self.configs.push(voters.clone());
                self.leader = self.leader.filter(|leader| voters.contains(leader));
            }
        }
        self
    }
}

/// Returns the leader's next action, or `None` if the group is done or must wait for replicas to catch up.
///
/// New members are added as learners, then promoted together by joint consensus, and only then are old members removed.
/// The voter count never drops below both its old and new value. A departing leader transfers leadership first.
#[must_use]
pub fn next_step(
    now: &CurrentMembership,
    wanted: &Assignment,
    caught_up: &BTreeSet<NodeId>,
) -> Option<MembershipAction> {
    let leader = now.leader?;
    let voters = now.configs.last()?;
    if now.configs.len() > 1 {
        // The previous leader failed during a change, so finish it.
        return Some(MembershipAction::ChangeVoters(voters.clone()));
    }
    let target: BTreeSet<NodeId> = wanted.voters.iter().copied().collect();
    let all = target.union(&wanted.learners);
    if let Some(missing) = all.copied().find(|node| !voters.contains(node) && !now.learners.contains(node)) {
        return Some(MembershipAction::AddLearner(missing));
    }
    let is_ready = |node: &NodeId| voters.contains(node) && caught_up.contains(node);
    if target != *voters {
        let ready = target.iter().all(|node| voters.contains(node) || caught_up.contains(node));
        if target.contains(&leader) {
            if ready {
                return Some(MembershipAction::ChangeVoters(target));
            }
        } else if let Some(successor) = wanted.voters.iter().copied().find(is_ready) {
            return Some(MembershipAction::TransferLeader(successor));
        } else {
            // No desired voter can take over yet, so the leader remains a voter until one of them leads.
            let both = target.iter().copied().chain([leader]).collect();
            return (ready && both != *voters).then_some(MembershipAction::ChangeVoters(both));
        }
    }
    let first = wanted.voters.first().copied().filter(|first| *first != leader && is_ready(first));
    if let Some(first) = first {
        return Some(MembershipAction::TransferLeader(first));
    }
    let over = now.learners.iter().copied().find(|node| !wanted.learners.contains(node));
    over.filter(|_| target == *voters).map(MembershipAction::RemoveLearner)
}

/// Returns all steps from one assignment to another, assuming that every replica catches up.
pub(super) fn all(before: Option<&Assignment>, after: &Assignment) -> Vec<RebalanceStep> {
    let mut steps = Vec::new();
    let Some(mut now) = before.map(CurrentMembership::at) else {
        return steps;
    };
    let everybody = after.voters.iter().copied().collect();
    while steps.len() < STEPS_LIMIT_COUNT {
        let Some(action) = next_step(&now, after, &everybody) else {
            break;
        };
        now = now.after(&action);
        steps.push(RebalanceStep { group: after.group, action });
    }
    steps
}
