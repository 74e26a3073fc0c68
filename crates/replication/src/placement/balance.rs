//! Balances load across nodes by moving units along paths from heavier to lighter nodes. These are the cost-reducing
//! paths of Harvey, Ladner, Lovász and Tamir, "Semi-matchings for bipartite graphs and load balancing", 2003.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bascule_model::uid::NodeId;

/// A load that can be moved in units of one.
pub(super) trait MovableLoad {
    /// A saved state for rollback.
    type Mark;

    /// The nodes, ascending.
    fn nodes(&self) -> Vec<NodeId>;

    /// Returns each node's load.
    fn load(&self) -> BTreeMap<NodeId, usize>;

    /// Whether one unit can currently move between two nodes.
    fn can_move(&self, from: NodeId, to: NodeId) -> bool;

    /// Moves one unit if allowed, and returns whether it moved.
    fn move_unit(&mut self, from: NodeId, to: NodeId) -> bool;

    /// Saves the current state.
    fn save(&self) -> Self::Mark;

    /// Restores a saved state.
    fn restore(&mut self, mark: Self::Mark);
}

/// Moves units of load from heavier nodes to reachable nodes that have at least two units fewer, until there are none.
/// This terminates because each round lowers the sum of squared loads.
pub(super) fn even_out(moves: &mut impl MovableLoad) {
    move_while(moves, |load, from, to| count(load, from) >= count(load, to) + 2);
}

/// Moves units while a path connects two nodes for which `better` returns true. To terminate, `better` must accept
/// fewer and fewer pairs.
pub(super) fn move_while<M: MovableLoad>(
    moves: &mut M,
    better: impl Fn(&BTreeMap<NodeId, usize>, NodeId, NodeId) -> bool,
) {
    loop {
        let load = moves.load();
        let mut heaviest: Vec<NodeId> = moves.nodes();
        heaviest.sort_by_key(|node| (std::cmp::Reverse(count(&load, *node)), *node));
        let moved = heaviest.into_iter().any(|from| {
            let path = path(moves, from, |to| better(&load, from, to));
            path.is_some_and(|path| walk(moves, &path))
        });
        if !moved {
            return;
        }
    }
}

fn count(load: &BTreeMap<NodeId, usize>, node: NodeId) -> usize {
    load.get(&node).copied().unwrap_or_default()
}

/// Finds a shortest path from `from` to a node that satisfies `will_do`.
fn path(moves: &impl MovableLoad, from: NodeId, will_do: impl Fn(NodeId) -> bool) -> Option<Vec<NodeId>> {
    let nodes = moves.nodes();
    let mut before: BTreeMap<NodeId, NodeId> = BTreeMap::new();
    let mut seen = BTreeSet::from([from]);
    let mut waiting = VecDeque::from([from]);
    while let Some(node) = waiting.pop_front() {
        for next in nodes.iter().copied() {
            if seen.contains(&next) || !moves.can_move(node, next) {
                continue;
            }
            seen.insert(next);
            before.insert(next, node);
            if will_do(next) {
                let mut path = vec![next];
                while let Some(node) = path.last().and_then(|last| before.get(last)) {
                    path.push(*node);
                }
                path.reverse();
                return Some(path);
            }
            waiting.push_back(next);
        }
    }
    None
}

/// Moves one unit along a path, starting at its end so that no intermediate node gains load. Rolls back if one move
/// makes a later one impossible.
fn walk<M: MovableLoad>(moves: &mut M, path: &[NodeId]) -> bool {
    let mark = moves.save();
    let whole = path.windows(2).rev().all(|pair| moves.move_unit(pair[0], pair[1]));
    if !whole {
        moves.restore(mark);
    }
    whole
}
