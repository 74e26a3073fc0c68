//! Gives each node a row, from the names and edges alone.
//!
//! The graph is laid out as a tree: a node is level with its first successor, and each leaf has a row of its own. So
//! the edges of the tree never cross. A node with several predecessors belongs to the first.

use crate::pages::map::graph::{Column, Edge, Graph};

pub(super) struct Layout {
    /// The row of each node.
    pub(super) rows: Vec<usize>,
    pub(super) row_count: usize,
    /// For each node, the one to its left that it is placed after.
    pub(super) parents: Vec<Option<usize>>,
    /// The nodes in the order in which they are read.
    pub(super) order: Vec<usize>,
}

/// Folds come last, and others in order of name.
fn sorted(graph: &Graph, nodes: impl Iterator<Item = usize>) -> Vec<usize> {
    let mut nodes: Vec<_> = nodes.collect();
    nodes.sort_by_key(|at| {
        let node = &graph.nodes[*at];
        (node.column, node.is_fold, node.kind, &node.name, &node.key)
    });
    nodes
}

/// The senders of a bus, from the top.
pub(super) fn senders(graph: &Graph, at: usize) -> Vec<usize> {
    let from = graph.edges.iter().filter(|it| it.to == at).map(|it| it.from);
    sorted(graph, from.filter(|from| graph.nodes[*from].column == Column::Senders))
}

/// The edges that leave a node, from the top. That to a dead-letter queue comes last.
pub(super) fn outgoing(graph: &Graph, at: usize) -> Vec<&Edge> {
    let mut edges: Vec<_> = graph.edges.iter().filter(|it| it.from == at).collect();
    let order = sorted(graph, edges.iter().map(|it| it.to));
    edges.sort_by_key(|it| (it.flow.is_dead_letters, order.iter().position(|to| *to == it.to)));
    edges
}

impl Layout {
    pub(super) fn of(graph: &Graph) -> Self {
        let count = graph.nodes.len();
        let mut layout = Self { rows: vec![0; count], row_count: 0, parents: vec![None; count], order: Vec::new() };
        // The first free row of each column. Trees that need different columns stand side by side.
        let mut free = [0; Column::Consumers as usize + 1];
        for root in sorted(graph, (0..count).filter(|at| graph.nodes[*at].column != Column::Senders)) {
            if layout.order.contains(&root) {
                continue;
            }
            let (column, senders) = (graph.nodes[root].column as usize, senders(graph, root));
            let first = column - usize::from(!senders.is_empty());
            let last = if outgoing(graph, root).is_empty() { column } else { free.len() - 1 };
            let top = free[first..=last].iter().copied().max().unwrap_or_default();
            for (nth, sender) in senders.iter().enumerate() {
                layout.rows[*sender] = top + nth;
                layout.order.push(*sender);
            }
            let bottom = layout.place(graph, root, top).max(top + senders.len());
            free[first..=last].fill(bottom);
            layout.row_count = layout.row_count.max(bottom);
        }
        layout
    }

    /// Returns the first row below the node and its successors. It recurses at most once for each column.
    fn place(&mut self, graph: &Graph, at: usize, row: usize) -> usize {
        self.rows[at] = row;
        self.order.push(at);
        let mut next = row;
        for edge in outgoing(graph, at) {
            if !self.order.contains(&edge.to) {
                self.parents[edge.to] = Some(at);
                next = self.place(graph, edge.to, next);
            }
        }
        next.max(row + 1)
    }
}
