//! Grows, drains and shrinks random clusters, checking after each change that all rules hold and all groups converge.

use bascule_ports::cluster::MembershipAction;

use super::*;

const SEEDS: u64 = 40;
const CHANGES: usize = 40;

struct World {
    nodes: Vec<PlacementNode>,
    groups: Vec<GroupId>,
    all: Vec<Assignment>,
    zones: usize,
    replicas: usize,
}

impl World {
    fn of(rng: &mut SplitMix) -> Self {
        let groups = 1 + rng.below(16) as u32;
        let nodes = vec![node(1, "z0", NodeState::Active)];
        let replicas = [1, 3, 3, 3, 5][rng.below(5)];
        Self { nodes, groups: shards(groups), all: initial_assignments(groups), zones: 1 + rng.below(5), replicas }
    }

    fn count(&self, states: &[NodeState]) -> usize {
        self.nodes.iter().filter(|node| states.contains(&node.state)).count()
    }

    /// Makes one node change that the control group would allow.
    fn change(&mut self, rng: &mut SplitMix) {
        use NodeState::{Active, Draining, Gone, Joining, Leaving};
        let usable = self.count(&[Active, Draining]);
        if rng.below(3) == 0 && self.nodes.len() < 14 {
            let zone = format!("z{}", rng.below(self.zones));
            let state = if rng.below(4) == 0 { Joining } else { Active };
            self.nodes.push(node(self.nodes.len() as u64 + 1, &zone, state));
            return;
        }
        let place = rng.below(self.nodes.len());
        let others = self.count(&[Active]) - usize::from(self.nodes[place].state == Active);
        let id = self.nodes[place].id;
        let assigned = self.all.iter().any(|assignment| assignment.includes(id));
        let next = match (self.nodes[place].state, rng.below(2)) {
            (Joining, _) | (Draining, 0) => Active,
            (Active, 0) if others > 0 => Draining,
            (Active, _) if others > 0 && usable > 1 => Leaving,
            (Draining, _) if usable > 1 => Leaving,
            (Leaving, _) if !assigned => Gone,
            (same, _) => same,
        };
        self.nodes[place].state = next;
    }

    fn plan(&self) -> RebalancePlan {
        plan(&self.nodes, &self.groups, &self.all, self.replicas)
    }
}

/// Checks all placement rules, independently of the implementation.
fn check(world: &World, context: &str) {
    let usable_nodes = UsableNodes::of(&world.nodes);
    let usable: BTreeSet<NodeId> = usable_nodes.nodes.keys().copied().collect();
    let count = usable.len();
    for assignment in &world.all {
        let control = assignment.group == GroupId::CONTROL;
        let voters: BTreeSet<NodeId> = assignment.voters.iter().copied().collect();
        let expected = match (control, count) {
            (_, 1 | 2) => 1,
            (true, 3 | 4) => 3,
            (true, _) => 5,
            (false, _) if world.replicas > count => 3,
            (false, _) => world.replicas,
        };
        assert_eq!((voters.len(), assignment.voters.len()), (expected, expected), "{context}: {assignment:?}");
        assert!(voters.is_subset(&usable), "{context}: {assignment:?}");
        let others: BTreeSet<NodeId> = usable.difference(&voters).copied().collect();
        let learners = if control || count == 2 { others.clone() } else { BTreeSet::new() };
        assert_eq!(assignment.learners, learners, "{context}: {assignment:?}");
        let zones: BTreeSet<&str> = usable.iter().map(|node| usable_nodes.zone(*node)).collect();
        let own: BTreeSet<&str> = voters.iter().map(|node| usable_nodes.zone(*node)).collect();
        assert_eq!(own.len(), zones.len().min(expected), "zones, {context}: {assignment:?}");
        for (out, into) in voters.iter().flat_map(|out| others.iter().map(move |into| (*out, *into))) {
            let uneven = usable_nodes.voters_in_zone(&voters, out) >= usable_nodes.voters_in_zone(&voters, into) + 2;
            assert!(!uneven, "zones are uneven, {context}: {assignment:?}");
        }
        let active = voters.iter().any(|node| usable_nodes.is_active(*node));
        assert_eq!(usable_nodes.is_active(assignment.voters[0]), active, "the leader, {context}: {assignment:?}");
    }
    check_spread(world, &usable_nodes, context);
}

fn check_spread(world: &World, usable_nodes: &UsableNodes<'_>, context: &str) {
    let loads = loads(&world.nodes, &world.all);
    let [mut most_nodes, mut least_nodes] = [0, usize::MAX];
    let zones: BTreeSet<&str> = usable_nodes.nodes.keys().map(|node| usable_nodes.zone(*node)).collect();
    for zone in &zones {
        let count = usable_nodes.nodes.keys().filter(|node| usable_nodes.zone(**node) == *zone).count();
        (most_nodes, least_nodes) = (most_nodes.max(count), least_nodes.min(count));
    }
    let voters = usable_nodes.voters(GroupId(1), world.replicas);
    let level =
        usable_nodes.nodes.len() >= 3 && most_nodes == least_nodes && (zones.len() >= voters || zones.len() == 1);
    let all_active = usable_nodes.nodes.keys().all(|node| usable_nodes.is_active(*node));
    if level && all_active {
        assert!(spread(loads.values().map(|load| load.0)) <= 1, "replicas, {context}: {loads:?} {:?}", world.all);
    }
    // With unequal zones, check only that no single allowed move would improve the balance.
    for assignment in world.all.iter().filter(|a| a.group != GroupId::CONTROL && usable_nodes.nodes.len() >= 3) {
        let set: BTreeSet<NodeId> = assignment.voters.iter().copied().collect();
        for (from, to) in set.iter().flat_map(|from| usable_nodes.nodes.keys().map(move |to| (*from, *to))) {
            let same = usable_nodes.zone(from) == usable_nodes.zone(to);
            let allowed = usable_nodes.is_active(to)
                && !set.contains(&to)
                && (same || usable_nodes.voters_in_zone(&set, to) < usable_nodes.voters_in_zone(&set, from));
            assert!(!allowed || loads[&from].0 <= loads[&to].0 + 1, "replicas, {context}: {assignment:?} {loads:?}");
        }
    }
    for assignment in &world.all {
        let leads = loads[&assignment.voters[0]].1;
        for other in assignment.voters.iter().filter(|node| usable_nodes.is_active(**node)) {
            assert!(leads <= loads[other].1 + 1, "leaders, {context}: {assignment:?} {loads:?}");
        }
    }
    if level && all_active && world.replicas >= 3 && world.all.len() >= usable_nodes.nodes.len() {
        assert!(spread(loads.values().map(|load| load.1)) <= 1, "leaders, {context}: {loads:?} {:?}", world.all);
    }
}

/// Moves every group to its assignment, while learners catch up at random.
fn converge(before: &[Assignment], after: &[Assignment], rng: &mut SplitMix, context: &str) {
    for wanted in after {
        let Some(old) = before.iter().find(|old| old.group == wanted.group) else {
            continue;
        };
        let mut now = CurrentMembership::at(old);
        let fewest = old.voters.len().min(wanted.voters.len());
        let mut caught_up: BTreeSet<NodeId> = old.voters.iter().copied().collect();
        let mut idle = 0;
        while idle < 64 {
            let Some(action) = next_step(&now, wanted, &caught_up) else {
                idle += 1;
                caught_up.extend(now.learners.iter().copied().filter(|_| rng.below(3) == 0));
                continue;
            };
            idle = 0;
            check_step(&now, &action, &caught_up, fewest, &format!("{context}: {now:?} {wanted:?} {action:?}"));
            now = if let (MembershipAction::ChangeVoters(voters), 0) = (&action, rng.below(4)) {
                // The leader failed during the change, and a node in both voter sets took over.
                let leader = now.configs[0].intersection(voters).next().copied().or(now.leader);
                CurrentMembership { configs: vec![now.configs[0].clone(), voters.clone()], leader, ..now }
            } else {
                now.after(&action)
            };
        }
        assert_eq!(now, CurrentMembership::at(wanted), "{context}: from {old:?}");
    }
}

fn check_step(
    now: &CurrentMembership,
    action: &MembershipAction,
    caught_up: &BTreeSet<NodeId>,
    fewest: usize,
    context: &str,
) {
    let [voters] = &now.configs[..] else {
        assert!(
            matches!(action, MembershipAction::ChangeVoters(voters) if now.configs.last() == Some(voters)),
            "{context}"
        );
        return;
    };
    match action {
        MembershipAction::AddLearner(node) => {
            assert!(!voters.contains(node) && !now.learners.contains(node), "{context}")
        }
        MembershipAction::RemoveLearner(node) => assert!(now.learners.contains(node), "{context}"),
        MembershipAction::TransferLeader(node) => {
            assert!(voters.contains(node) && caught_up.contains(node), "{context}")
        }
        MembershipAction::ChangeVoters(next) => {
            assert!(next.len() >= fewest && next != voters, "{context}");
            assert!(now.leader.is_some_and(|leader| next.contains(&leader)), "{context}");
            assert!(next.difference(voters).all(|node| caught_up.contains(node)), "{context}");
        }
    }
}

#[test]
fn every_rule_holds_through_every_history() {
    for seed in 0..SEEDS {
        let mut rng = SplitMix(seed);
        let mut world = World::of(&mut rng);
        for change in 0..CHANGES {
            let drained = world.count(&[NodeState::Draining]);
            let (before, usable) = (world.all.clone(), world.count(&[NodeState::Active, NodeState::Draining]));
            world.change(&mut rng);
            let context = format!("seed {seed}, change {change}");
            let plan = world.plan();
            world.all = carried_out(&before, &plan);
            check(&world, &context);
            assert_eq!(world.plan(), RebalancePlan::default(), "what is planned stays, {context}");
            converge(&before, &world.all, &mut rng, &context);
            let same = usable == world.count(&[NodeState::Active, NodeState::Draining]);
            // The only voter of a group has to lead it.
            if usable >= 3 && world.replicas >= 3 && same && drained < world.count(&[NodeState::Draining]) {
                assert_eq!(moved(&before, &world.all), 0, "a drain moves no replica, {context}");
            }
        }
    }
}
