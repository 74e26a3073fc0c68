//! The nodes and edges of the map.
//!
//! Every edge leads from one column to the next. So a bus that a rule forwards to appears again as a target, and a
//! schedule or pipe stands with the senders if it puts on a bus, and with the rules otherwise.
//!
//! In: a survey.
//! Out: a graph whose size has a limit.
//! Never: a call, or a node without a link.

mod queues;
mod rules;
mod senders;
mod targets;

use crate::html::format;
use crate::pages::map::selection::Fold;
use crate::pages::map::survey::Survey;
use crate::pages::severity::Severity;

/// From left to right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Column {
    Senders,
    Buses,
    Rules,
    Targets,
    Consumers,
}

#[derive(Clone, Debug)]
pub(super) struct Problem {
    pub(super) severity: Severity,
    /// Few enough to fit into a node.
    pub(super) words: String,
    /// Sentences; may be empty.
    pub(super) cause: String,
}

impl Problem {
    pub(super) fn new(severity: Severity, words: impl Into<String>, cause: &str) -> Self {
        Self { severity, words: words.into(), cause: cause.to_owned() }
    }

    /// The first of the worst.
    fn worst(all: impl IntoIterator<Item = Option<Self>>) -> Option<Self> {
        all.into_iter().flatten().min_by_key(|it| std::cmp::Reverse(it.severity))
    }
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) column: Column,
    /// Tells apart nodes that have the same name, and finds those that several edges lead to.
    pub(super) key: String,
    pub(super) kind: &'static str,
    pub(super) name: String,
    pub(super) detail: String,
    pub(super) url: String,
    pub(super) problem: Option<Problem>,
    /// Whether it stands for all that has no room.
    pub(super) is_fold: bool,
}

impl Node {
    fn new(column: Column, kind: &'static str, name: &str, url: String) -> Self {
        let (key, name) = (url.clone(), name.to_owned());
        Self { column, key, kind, name, detail: String::new(), url, problem: None, is_fold: false }
    }

    /// Nothing if the fold is empty.
    fn folded(column: Column, (one, many): (&str, &str), fold: Fold, url: String) -> Option<Self> {
        let name = match (fold.size, fold.has_more) {
            (0, false) => return None,
            (0, true) => format!("More {many}"),
            (1, false) => format!("1 more {one}"),
            (size, has_more) => format!("{}{} more {many}", format::count(size), if has_more { "+" } else { "" }),
        };
        let words = format!("{} in trouble", format::count(fold.troubled));
        let problem = fold.rank.severity.map(|it| Problem::new(it, words, "The map has no room for them."));
        Some(Self { problem, is_fold: true, ..Self::new(column, "Folded", &name, url) })
    }

    pub(super) fn trouble(&self) -> Option<&Problem> {
        self.problem.as_ref().filter(|it| it.severity.is_trouble())
    }

    /// Its kind and its detail.
    pub(super) fn caption(&self) -> String {
        if self.detail.is_empty() { self.kind.to_owned() } else { format!("{} · {}", self.kind, self.detail) }
    }
}

/// What moves along an edge.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Flow {
    /// Absent if it is not known.
    pub(super) per_second: Option<f64>,
    pub(super) severity: Option<Severity>,
    pub(super) is_dead_letters: bool,
}

impl Flow {
    fn at(per_second: Option<f64>) -> Self {
        Self { per_second, ..Self::default() }
    }

    fn with(self, problem: Option<&Problem>) -> Self {
        Self { severity: problem.map(|it| it.severity).filter(|it| it.is_trouble()), ..self }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Edge {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) flow: Flow,
}

#[derive(Default)]
pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
    pub(super) edges: Vec<Edge>,
}

impl Graph {
    pub(super) fn of(survey: &Survey) -> Self {
        let mut graph = Self::default();
        for bus in &survey.buses {
            rules::add_bus(&mut graph, survey, bus);
        }
        let other_buses = Node::folded(Column::Buses, ("bus", "buses"), survey.other_buses, "/buses".to_owned());
        graph.nodes.extend(other_buses);
        rules::add_schedules_and_pipes(&mut graph, survey);
        queues::complete(&mut graph, survey);
        graph
    }

    fn add(&mut self, node: Node) -> usize {
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    fn find(&self, column: Column, key: &str) -> Option<usize> {
        self.nodes.iter().position(|it| it.column == column && it.key == key)
    }

    /// Two edges between the same nodes become one.
    fn connect(&mut self, from: usize, to: usize, flow: Flow) {
        match self.edges.iter_mut().find(|it| (it.from, it.to) == (from, to)) {
            Some(Edge { flow: known, .. }) if !flow.is_dead_letters => {
                known.per_second = known.per_second.zip(flow.per_second).map(|(a, b)| a + b);
                known.severity = known.severity.max(flow.severity);
            }
            Some(_) => {}
            None => self.edges.push(Edge { from, to, flow }),
        }
    }

    fn add_after(&mut self, from: usize, node: Node, flow: Flow) -> usize {
        let to = self.add(node);
        self.connect(from, to, flow);
        to
    }
}
