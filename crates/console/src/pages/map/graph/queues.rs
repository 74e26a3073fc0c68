//! Adds the queues that no drawn rule leads to, and the consumers and dead-letter queues of all.

use bascule_api::v1::QueueConsumer;

use crate::html::{format, links};
use crate::pages::map::graph::{Column, Flow, Graph, Node, Problem};
use crate::pages::map::selection::{Fold, Rank, pick};
use crate::pages::map::survey::Survey;
use crate::pages::map::totals::{RECEIVED, SENT};
use crate::pages::queues::{ListedQueue, consumers, message_count, problem};
use crate::pages::rates;
use crate::pages::severity::Severity;

/// Queues that are drawn although no drawn rule leads to them.
const LOOSE_QUEUES_COUNT: usize = 8;
/// Consumers that are drawn for one queue.
const CONSUMERS_COUNT: usize = 3;

pub(super) fn node(column: Column, ListedQueue { queue, counts, status }: &ListedQueue) -> Node {
    let cause = format!("{} {}", status.summary, problem::advice(status));
    Node {
        key: queue.arn.clone(),
        detail: message_count(counts).map(|it| format::counted(it, "message")).unwrap_or_default(),
        problem: problem::of(status).map(|(severity, words)| Problem::new(severity, words, &cause)),
        ..Node::new(column, "Queue", &queue.name, links::named("/queue", &queue.name))
    }
}

fn dead_letter_arn(it: &ListedQueue) -> Option<&String> {
    it.queue.redrive_policy.as_ref().map(|policy| &policy.dead_letter_target_arn)
}

pub(super) fn complete(graph: &mut Graph, survey: &Survey) {
    add_dead_letter_queues_of_rules(graph, survey);
    let (shown, rest) = choose_loose(graph, survey);
    graph.nodes.extend(shown.iter().map(|it| node(Column::Targets, it)));
    for it in &survey.queues {
        let Some(at) = graph.find(Column::Targets, &it.queue.arn) else { continue };
        add_consumers(graph, it, at);
        let dead = dead_letter_arn(it).and_then(|arn| survey.queues.iter().find(|it| it.queue.arn == *arn));
        if let Some(dead) = dead {
            connect_dead_letters(graph, at, Column::Consumers, dead);
        }
    }
    let hidden = rest.into_iter().filter(|it| graph.find(Column::Consumers, &it.queue.arn).is_none());
    let has_more = !survey.has_all_queues && !survey.queues.is_empty() && survey.filter.bus.is_empty();
    let fold = Fold::of(hidden.map(|it| rank(survey, it)), has_more);
    graph.nodes.extend(Node::folded(Column::Targets, ("queue", "queues"), fold, "/queues".to_owned()));
}

fn rank(survey: &Survey, it: &ListedQueue) -> Rank {
    let counts = survey.totals.queue(&it.queue.name);
    Rank { severity: problem::of(&it.status).map(|it| it.0), count: counts.get(SENT).max(counts.get(RECEIVED)) }
}

/// Splits the queues that the filter admits, and that are not drawn yet, into those to draw and the rest.
fn choose_loose<'a>(graph: &Graph, survey: &'a Survey) -> (Vec<&'a ListedQueue>, Vec<&'a ListedQueue>) {
    let is_drawn = |it: &ListedQueue| graph.find(Column::Targets, &it.queue.arn).is_some();
    let is_wanted = |it: &&ListedQueue| survey.filter.bus.is_empty() && survey.filter.admits(&it.queue.name);
    let mut loose: Vec<_> = survey.queues.iter().filter(|it| is_wanted(it) && !is_drawn(it)).collect();
    // A dead-letter queue is drawn after its source. It needs a place of its own only if it has consumers.
    let follows = |sources: &[&ListedQueue], it: &ListedQueue| {
        let is_source = |source: &&ListedQueue| dead_letter_arn(source) == Some(&it.queue.arn);
        it.status.active_consumer_count == 0 && dead_letter_arn(it).is_none() && sources.iter().any(is_source)
    };
    let drawn: Vec<_> = survey.queues.iter().filter(|it| is_drawn(it)).collect();
    loose.retain(|it| !follows(&drawn, it));
    let (mut shown, rest) = pick(loose, LOOSE_QUEUES_COUNT, |it| rank(survey, it));
    let sources = shown.clone();
    shown.retain(|it| !follows(&sources, it));
    (shown, rest)
}

fn add_dead_letter_queues_of_rules(graph: &mut Graph, survey: &Survey) {
    for bus in &survey.buses {
        for (rule, _) in &bus.rules {
            let from = graph.find(Column::Rules, &links::rule(&bus.name, &rule.name));
            let dead = survey.queues.iter().find(|it| it.status.dead_letter_source_arns.contains(&rule.arn));
            if let Some((from, dead)) = from.zip(dead) {
                connect_dead_letters(graph, from, Column::Targets, dead);
            }
        }
    }
}

fn connect_dead_letters(graph: &mut Graph, from: usize, column: Column, queue: &ListedQueue) {
    let to = graph.find(column, &queue.queue.arn).unwrap_or_else(|| graph.add(node(column, queue)));
    let flow = Flow { is_dead_letters: true, ..Flow::default() }.with(graph.nodes[to].problem.as_ref());
    graph.connect(from, to, flow);
}

fn add_consumers(graph: &mut Graph, ListedQueue { queue, status, .. }: &ListedQueue, from: usize) {
    let page = format!("{}#consumers", links::named("/queue", &queue.name));
    // With no active consumer, those that have left show who is missing.
    let mut all: Vec<_> =
        status.consumers.iter().filter(|it| it.is_active || status.active_consumer_count == 0).collect();
    all.sort_by_key(|it| (&it.principal_arn, &it.address, &it.user_agent));
    let rank = |it: &&QueueConsumer| Rank {
        severity: consumer_problem(&queue.name, it).map(|it| it.severity),
        count: (it.received_per_second * 60.0) as u64,
    };
    let (shown, _) = pick(all, CONSUMERS_COUNT, rank);
    for it in &shown {
        let (kind, name) = consumers::principal(&it.principal_arn);
        let page = if kind == "Pipe" { links::named("/pipe", name) } else { page.clone() };
        let node = Node {
            key: format!("{} {} {}", it.principal_arn, it.address, it.user_agent),
            detail: it.address.clone(),
            problem: consumer_problem(&queue.name, it),
            ..Node::new(Column::Consumers, kind, name, page)
        };
        let flow = Flow::at(Some(it.received_per_second)).with(node.problem.as_ref());
        graph.add_after(from, node, flow);
    }
    let fold =
        Fold { size: u64::from(status.active_consumer_count).saturating_sub(shown.len() as u64), ..Fold::default() };
    if let Some(node) = Node::folded(Column::Consumers, ("consumer", "consumers"), fold, page) {
        graph.add_after(from, node, Flow::default());
    }
}

fn consumer_problem(queue: &str, it: &QueueConsumer) -> Option<Problem> {
    if !it.is_active {
        // Its queue is the one in trouble, and only if messages wait.
        return Some(Problem::new(Severity::Unchecked, "gone", ""));
    }
    let words = format!("fails {}", rates::text(it.failed_per_second));
    let cause = format!("It reads `{queue}`. The errors are with the messages there, or in the dead-letter queue.");
    (!rates::is_idle(it.failed_per_second)).then(|| Problem::new(Severity::Warning, words, &cause))
}
