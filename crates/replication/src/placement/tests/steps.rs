//! Tests for computing a group's next step.

use bascule_ports::cluster::MembershipAction;

use super::*;

fn set(nodes: &[u64]) -> BTreeSet<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

fn wanted(voters: &[u64], learners: &[u64]) -> Assignment {
    let voters = voters.iter().copied().map(NodeId).collect();
    Assignment { group: GroupId(1), voters, learners: set(learners) }
}

#[test]
fn next_step_follows_from_the_current_membership() {
    let add = |node| Some(MembershipAction::AddLearner(NodeId(node)));
    let remove = |node| Some(MembershipAction::RemoveLearner(NodeId(node)));
    let lead = |node| Some(MembershipAction::TransferLeader(NodeId(node)));
    let vote = |nodes: &[u64]| Some(MembershipAction::ChangeVoters(set(nodes)));
    // Current voters, learners and leader; desired voters and learners; caught-up nodes; expected step.
    for (voters, learners, leader, to, wanted_learners, caught_up, step) in [
        (&[1, 2, 3][..], &[][..], 1, &[1, 2, 3][..], &[][..], &[1, 2, 3][..], None),
        // The preferred leader leads, as soon as it can.
        (&[1, 2, 3], &[], 1, &[2, 1, 3], &[], &[1, 2, 3], lead(2)),
        (&[1, 2, 3], &[], 1, &[2, 1, 3], &[], &[1, 3], None),
        // From one voter to three: both new nodes are added, catch up and are promoted together.
        (&[1], &[], 1, &[1, 2, 3], &[], &[1], add(2)),
        (&[1], &[2], 1, &[1, 2, 3], &[], &[1], add(3)),
        (&[1], &[2, 3], 1, &[1, 2, 3], &[], &[1, 2], None),
        (&[1], &[2, 3], 1, &[1, 2, 3], &[], &[1, 2, 3], vote(&[1, 2, 3])),
        // Replacement: the new node is added and promoted, then the old one is removed.
        (&[1, 2, 3], &[], 1, &[1, 2, 4], &[], &[1, 2, 3], add(4)),
        (&[1, 2, 3], &[4], 1, &[1, 2, 4], &[], &[1, 2, 3], None),
        (&[1, 2, 3], &[4], 1, &[1, 2, 4], &[], &[1, 2, 4], vote(&[1, 2, 4])),
        (&[1, 2, 4], &[3], 1, &[1, 2, 4], &[], &[1, 2, 4], remove(3)),
        // A departing leader transfers leadership first, even if some replicas still lag.
        (&[1, 2, 3], &[4], 3, &[1, 2, 4], &[], &[2, 3], lead(2)),
        (&[1, 2, 3], &[4], 3, &[1, 2, 4], &[], &[1, 2, 3, 4], lead(1)),
        // The preferred leader takes over while a new replica catches up.
        (&[1, 2, 3], &[4], 1, &[2, 1, 4], &[], &[1, 2, 3], lead(2)),
        // No old voter remains: the old leader keeps its vote until a new voter leads.
        (&[1], &[2], 1, &[2], &[], &[1], None),
        (&[1], &[2], 1, &[2], &[], &[1, 2], vote(&[1, 2])),
        (&[1, 2], &[], 1, &[2], &[], &[1], None),
        (&[1, 2], &[], 1, &[2], &[], &[1, 2], lead(2)),
        (&[1, 2], &[], 2, &[2], &[1], &[1, 2], vote(&[2])),
        (&[2], &[1], 2, &[2], &[1], &[1, 2], None),
        (&[1, 2, 3], &[4, 5, 6], 1, &[4, 5, 6], &[], &[4, 5, 6], vote(&[1, 4, 5, 6])),
        // Learners are added and removed without changing the voters.
        (&[1, 2, 3], &[5], 1, &[1, 2, 3], &[4, 5], &[1, 2, 3], add(4)),
        (&[1, 2, 3], &[4, 5], 1, &[1, 2, 3], &[4], &[1, 2, 3], remove(5)),
        // There is no step without a leader.
        (&[1, 2, 3], &[], 0, &[1, 2, 4], &[], &[1, 2, 3], None),
    ] {
        let leader = Some(NodeId(leader)).filter(|leader| leader.0 != 0);
        let now = CurrentMembership { configs: vec![set(voters)], learners: set(learners), leader };
        assert_eq!(
            next_step(&now, &wanted(to, wanted_learners), &set(caught_up)),
            step,
            "{now:?} to {to:?} {wanted_learners:?}"
        );
    }
}

#[test]
fn interrupted_membership_change_is_completed() {
    let configs = vec![set(&[1, 2, 3]), set(&[1, 2, 4])];
    let now = CurrentMembership { configs, learners: BTreeSet::new(), leader: Some(NodeId(1)) };
    for to in [wanted(&[1, 2, 4], &[]), wanted(&[5, 6, 7], &[])] {
        let step = next_step(&now, &to, &set(&[]));
        assert_eq!(step, Some(MembershipAction::ChangeVoters(set(&[1, 2, 4]))));
        let after = now.clone().after(&step.unwrap());
        assert_eq!((after.configs, after.learners), (vec![set(&[1, 2, 4])], set(&[3])));
    }
}

#[test]
fn plan_lists_its_steps() {
    let mut three = nodes("abc");
    let all = carried_out(&initial_assignments(1), &plan(&three, &shards(1), &initial_assignments(1), 3));
    three.push(node(4, "c", NodeState::Active));
    three[2].state = NodeState::Leaving;
    let plan = plan(&three, &shards(1), &all, 3);
    for group in [0, 1] {
        let steps: Vec<&MembershipAction> =
            plan.steps.iter().filter(|step| step.group == GroupId(group)).map(|step| &step.action).collect();
        let expected = [
            MembershipAction::AddLearner(NodeId(4)),
            MembershipAction::ChangeVoters(set(&[1, 2, 4])),
            MembershipAction::RemoveLearner(NodeId(3)),
        ];
        assert_eq!(steps, expected.iter().collect::<Vec<_>>(), "{group}");
    }
}
