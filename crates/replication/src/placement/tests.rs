//! Checks placement against its rules on random clusters and histories. Failures print their seed.

mod histories;
mod steps;

use super::*;

/// Plans a cluster that has slots in all its groups.
fn plan(nodes: &[PlacementNode], shards: &[GroupId], current: &[Assignment], replicas: usize) -> RebalancePlan {
    super::plan(nodes, (shards, shards.len()), current, replicas)
}

/// A seeded random number generator (`SplitMix64`).
struct SplitMix(u64);

impl SplitMix {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// 0 to `end` - 1.
    fn below(&mut self, end: usize) -> usize {
        (self.next() % end as u64) as usize
    }
}

fn node(id: u64, zone: &str, state: NodeState) -> PlacementNode {
    PlacementNode { id: NodeId(id), zone: zone.to_owned(), state }
}

fn shards(count: u32) -> Vec<GroupId> {
    (1..=count).map(GroupId).collect()
}

/// Creates active nodes 1, 2, …, with one letter of `zones` as the zone of each.
fn nodes(zones: &str) -> Vec<PlacementNode> {
    let of = |(place, zone): (usize, char)| node(place as u64 + 1, &zone.to_string(), NodeState::Active);
    zones.chars().enumerate().map(of).collect()
}

/// Every group on the first node.
fn initial_assignments(groups: u32) -> Vec<Assignment> {
    let of = |group| Assignment { group: GroupId(group), voters: vec![NodeId(1)], learners: BTreeSet::new() };
    (0..=groups).map(of).collect()
}

fn carried_out(current: &[Assignment], plan: &RebalancePlan) -> Vec<Assignment> {
    let mut all: BTreeMap<GroupId, Assignment> = current.iter().cloned().map(|a| (a.group, a)).collect();
    all.extend(plan.assignments.iter().cloned().map(|a| (a.group, a)));
    all.into_values().collect()
}

fn numbers<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<u64> {
    nodes.into_iter().map(|node| node.0).collect()
}

/// Returns each node's number of shard voters and of preferred leaderships.
fn loads(nodes: &[PlacementNode], all: &[Assignment]) -> BTreeMap<NodeId, (usize, usize)> {
    let usable = nodes.iter().filter(|node| node.is_usable());
    let of = |id: NodeId| {
        let shards = all.iter().filter(|assignment| assignment.group != GroupId::CONTROL);
        let replicas = shards.filter(|assignment| assignment.voters.contains(&id)).count();
        (replicas, all.iter().filter(|assignment| assignment.voters[0] == id).count())
    };
    usable.map(|node| (node.id, of(node.id))).collect()
}

fn spread(counts: impl Iterator<Item = usize> + Clone) -> usize {
    counts.clone().max().unwrap_or_default() - counts.min().unwrap_or_default()
}

#[test]
fn each_node_leads_one_key_group_in_whatever_order_nodes_and_groups_are_added() {
    let six = nodes("abcabc");
    for order in [[3, 4, 5], [3, 5, 4], [4, 3, 5], [4, 5, 3], [5, 3, 4], [5, 4, 3]] {
        for nodes_at_growth in 1..=6 {
            let (mut active, mut all) = (Vec::new(), initial_assignments(3));
            let mut groups = shards(3);
            for place in [0, 1, 2].into_iter().chain(order) {
                active.push(six[place].clone());
                for count in [groups.len() as u32, if active.len() >= nodes_at_growth { 12 } else { 3 }] {
                    groups = shards(count);
                    let key_groups = (active.len() / 3 * 3).clamp(3, groups.len());
                    all = carried_out(&all, &super::plan(&active, (&groups, key_groups), &all, 3));
                }
            }
            assert!(loads(&six, &all[1..=6]).values().all(|load| *load == (3, 1)), "{order:?}, {nodes_at_growth}");
        }
    }
}

#[test]
fn each_node_leads_one_key_group_as_the_cluster_grows() {
    let (groups, mut all) = (shards(12), initial_assignments(12));
    for zones in ["abc", "abcabc", "abcabcabc"] {
        let (nodes, key_groups) = (nodes(zones), zones.len());
        all = carried_out(&all, &super::plan(&nodes, (&groups, key_groups), &all, 3));
        assert!(loads(&nodes, &all[1..=key_groups]).values().all(|load| *load == (3, 1)), "{zones}: {all:?}");
        let totals = loads(&nodes, &all);
        assert!(
            spread(totals.values().map(|it| it.0)) <= 1 && spread(totals.values().map(|it| it.1)) <= 1,
            "{totals:?}"
        );
        assert_eq!(super::plan(&nodes, (&groups, key_groups), &all, 3), RebalancePlan::default(), "{zones}");
    }
}

#[test]
fn a_cluster_grows_and_shrinks() {
    let groups = shards(12);
    let mut all = initial_assignments(12);
    let control = |all: &[Assignment]| (numbers(&all[0].voters), numbers(&all[0].learners));
    // Each case has the zones, the control group's expected voters and learners, and each node's expected replicas.
    for (zones, voters, learners, replicas) in [
        ("a", vec![1], vec![], vec![12]),
        ("ab", vec![1], vec![2], vec![12, 0]),
        ("abc", vec![1, 2, 3], vec![], vec![12, 12, 12]),
        ("abca", vec![1, 2, 3], vec![4], vec![6, 12, 12, 6]),
        ("abcab", vec![1, 2, 3, 4, 5], vec![], vec![6, 6, 12, 6, 6]),
        ("abcabc", vec![1, 2, 3, 4, 5], vec![6], vec![6, 6, 6, 6, 6, 6]),
    ] {
        let nodes = nodes(zones);
        all = carried_out(&all, &plan(&nodes, &groups, &all, 3));
        let (mut found, followers) = control(&all);
        found.sort_unstable();
        assert_eq!((found, followers), (voters, learners), "{zones}");
        let loads = loads(&nodes, &all);
        assert_eq!(loads.values().map(|load| load.0).collect::<Vec<usize>>(), replicas, "{zones}");
        assert!(plan(&nodes, &groups, &all, 3) == RebalancePlan::default(), "{zones}: what is planned stays");
    }
    // Shrink again: node 6 leaves, then 5, then 4.
    let mut nodes = nodes("abcabc");
    for (out, zones) in [(6, 5), (5, 4), (4, 3)] {
        nodes[out - 1].state = NodeState::Leaving;
        all = carried_out(&all, &plan(&nodes, &groups, &all, 3));
        assert!(all.iter().all(|assignment| !assignment.includes(NodeId(out as u64))), "{out}");
        assert_eq!(all[0].voters.len(), if zones >= 5 { 5 } else { 3 });
        assert!(spread(loads(&nodes, &all).values().map(|load| load.1)) <= 1, "{out}: {all:?}");
    }
}

#[test]
fn draining_node_loses_leadership_but_keeps_replicas() {
    for zones in ["ab", "abc", "abcabc", "aab"] {
        let (mut nodes, groups) = (nodes(zones), shards(12));
        let all = carried_out(&initial_assignments(12), &plan(&nodes, &groups, &initial_assignments(12), 3));
        nodes[0].state = NodeState::Draining;
        let drained = carried_out(&all, &plan(&nodes, &groups, &all, 3));
        for (before, after) in all.iter().zip(&drained) {
            let set = |a: &Assignment| a.voters.iter().copied().collect::<BTreeSet<NodeId>>();
            assert_ne!(after.voters[0], NodeId(1), "{zones}");
            assert!(set(before) == set(after) || zones.len() < 3, "{zones}: {before:?} {after:?}");
            assert_eq!(after.includes(NodeId(1)), before.includes(NodeId(1)), "{zones}");
        }
        let active = loads(&nodes, &drained).into_iter().filter(|(id, _)| *id != NodeId(1)).map(|(_, load)| load.1);
        assert!(spread(active.collect::<Vec<usize>>().into_iter()) <= 1, "{zones}");
    }
}

#[test]
fn two_nodes_that_lead_three_groups_both_take_events() {
    let groups = shards(2);
    for drained in 0..3 {
        let mut nodes = nodes("abc");
        let all = carried_out(&initial_assignments(2), &plan(&nodes, &groups, &initial_assignments(2), 3));
        nodes[drained].state = NodeState::Draining;
        let all = carried_out(&all, &plan(&nodes, &groups, &all, 3));
        assert_ne!(all[1].voters[0], all[2].voters[0], "node {} drains: {all:?}", drained + 1);
    }
}

#[test]
fn added_node_gets_only_its_share_of_replicas() {
    // Each case has the zones before and after, and the minimum and maximum number of replicas that may move.
    for (before, after, fewest, most) in [
        ("abc", "abca", 6, 6),
        ("abcabc", "abcabca", 4, 4),
        ("abcd", "abcde", 7, 8),
        ("aaa", "aaaa", 9, 9),
        ("aaaaaa", "aaaaaaa", 5, 6),
        ("ab", "ab", 0, 0),
        // The zone rule moves one replica of each group to the third zone.
        ("aabb", "aabbc", 12, 12),
    ] {
        let (groups, old) = (shards(12), nodes(before));
        let all = carried_out(&initial_assignments(12), &plan(&old, &groups, &initial_assignments(12), 3));
        let plan = plan(&nodes(after), &groups, &all, 3);
        let moved = moved(&all, &carried_out(&all, &plan));
        assert!((fewest..=most).contains(&moved), "{before} to {after} moves {moved}");
    }
}

/// Counts the shard replicas that moved to a new node.
fn moved(before: &[Assignment], after: &[Assignment]) -> usize {
    let pairs = before.iter().zip(after).filter(|(old, _)| old.group != GroupId::CONTROL);
    pairs.map(|(old, new)| new.voters.iter().filter(|node| !old.voters.contains(node)).count()).sum()
}

#[test]
fn plan_is_empty_without_usable_nodes() {
    assert_eq!(plan(&[], &shards(3), &initial_assignments(3), 3), RebalancePlan::default());
    let leaving = [node(1, "a", NodeState::Leaving)];
    assert_eq!(plan(&leaving, &shards(3), &initial_assignments(3), 3), RebalancePlan::default());
    // A group without an assignment gets one, but no steps.
    let planned = plan(&nodes("abc"), &shards(1), &[], 3);
    assert_eq!((planned.assignments.len(), planned.steps.len()), (2, 0));
}
