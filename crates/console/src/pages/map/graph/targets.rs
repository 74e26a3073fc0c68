//! Adds targets. Those with the same ARN share a node, and a built-in queue is the node of its targets.

use bascule_api::admin::v1::{DeliveryState, TargetDelivery};
use bascule_model::arn::Arn;

use crate::html::format;
use crate::html::links::{self, TargetPath};
use crate::html::resources::Resource;
use crate::limits::WAITING_LIMIT_SECONDS;
use crate::pages::map::graph::{Column, Flow, Graph, Node, Problem, queues};
use crate::pages::map::selection::{Fold, Rank, pick};
use crate::pages::map::survey::Survey;
use crate::pages::map::totals::{DELIVERED, MATCHED};
use crate::pages::severity::Severity;
use crate::params::url;

/// Targets that are drawn for one rule.
const TARGETS_COUNT: usize = 5;

/// A sentence that follows another, or nothing.
pub(super) fn last_error(it: &TargetDelivery) -> String {
    match (it.last_error_code.as_str(), it.last_error_message.as_str()) {
        ("", _) => String::new(),
        (code, "") => format!(" The last error of `{}`, for any event, was {code}.", it.target_id),
        (code, message) => format!(" The last error of `{}`, for any event, was {code}: {message}", it.target_id),
    }
}

pub(super) fn problem(it: &TargetDelivery) -> Option<Problem> {
    let (severity, words) = match it.state() {
        DeliveryState::Flowing => return None,
        DeliveryState::Unspecified => return Some(Problem::new(Severity::Unchecked, "not checked", "")),
        DeliveryState::Slow => (Severity::Warning, "too slow"),
        DeliveryState::Paused => (Severity::Warning, "paused"),
        DeliveryState::Failing => (Severity::Bad, "failing"),
        DeliveryState::NoKey => (Severity::Bad, "lacks its key"),
        DeliveryState::Forbidden => (Severity::Bad, "not allowed"),
    };
    let error = if it.state() == DeliveryState::Failing { last_error(it) } else { String::new() };
    let waiting = match it.pending {
        0 => String::new(),
        count => format!("Events that wait for `{}`: {}. ", it.target_id, format::count(count)),
    };
    let reason = if it.reason.is_empty() { String::new() } else { format!("Reason: {}", it.reason) };
    let cause = format!("{waiting}{reason}{error}");
    Some(Problem::new(severity, words, &cause))
}

pub(super) fn add_of_rule(
    graph: &mut Graph,
    survey: &Survey,
    (bus, rule): (&str, &str),
    from: usize,
    targets: &[TargetDelivery],
) {
    let counts = survey.totals.rule(bus, rule);
    let rank = |it: &&TargetDelivery| Rank { severity: problem(it).map(|it| it.severity), count: 0 };
    let (shown, rest) = pick(targets.iter().collect(), TARGETS_COUNT, rank);
    for it in shown {
        let problem = problem(it);
        // Metrics end at the rule. One of several targets has its rule's rate only if nothing holds it back.
        let has_no_errors = it.last_error_code.is_empty() || counts.delivery_problem().is_none();
        let keeps_up = problem.is_none() && has_no_errors && it.oldest_pending_age_seconds < WAITING_LIMIT_SECONDS;
        let count =
            if targets.len() == 1 { Some(counts.get(DELIVERED)) } else { keeps_up.then(|| counts.get(MATCHED)) };
        let flow = Flow::at(count.and_then(|it| survey.totals.per_second(it))).with(problem.as_ref());
        let page = TargetPath::new(bus, rule, &it.target_id).url();
        let to = node_for(graph, survey, &it.target_arn, page, problem);
        graph.connect(from, to, flow);
    }
    let fold = Fold::of(rest.iter().map(rank), false);
    if let Some(node) = Node::folded(Column::Targets, ("target", "targets"), fold, links::rule(bus, rule)) {
        graph.add_after(from, node, Flow::default());
    }
}

/// Finds or adds the node for an ARN. It links to the `page` that has its worst problem, or else to the first.
pub(super) fn node_for(graph: &mut Graph, survey: &Survey, arn: &str, page: String, problem: Option<Problem>) -> usize {
    let arn = Arn::parse("Arn", arn).map_or_else(|_| arn.to_owned(), |it| it.canonical().to_string());
    let known = graph.find(Column::Targets, &arn);
    if let Some(queue) = survey.queues.iter().find(|it| it.queue.arn == arn) {
        return known.unwrap_or_else(|| graph.add(queues::node(Column::Targets, queue)));
    }
    let is_own_queue = arn.contains(&format!(":sqs{}", survey.home));
    let absence = is_own_queue.then(|| match survey.has_all_queues {
        true => Problem::new(Severity::Bad, "does not exist", "Create the queue, or change what sends to it."),
        false => Problem::new(Severity::Unchecked, "not checked", ""),
    });
    let problem = Problem::worst([absence, problem]);
    let page = match survey.bus_of(&arn) {
        Some(bus) if problem.as_ref().is_none_or(|it| !it.severity.is_trouble()) => url("/map", &[("bus", bus)]),
        _ => page,
    };
    let (kind, name, detail) = match Resource::parse(&format!("arn::{}", survey.home), &arn) {
        Some(it) => (it.label, it.name, it.place),
        None => ("Target", short_name(&arn).to_owned(), String::new()),
    };
    let node = Node { problem, detail, key: arn, ..Node::new(Column::Targets, kind, &name, page) };
    let Some(at) = known else { return graph.add(node) };
    // A target's page says more about it than that of a schedule or a pipe.
    let order = |it: &Node| {
        (std::cmp::Reverse(it.problem.as_ref().map(|it| it.severity)), !it.url.starts_with("/target?"), it.url.clone())
    };
    if order(&node) < order(&graph.nodes[at]) {
        graph.nodes[at] = node;
    }
    at
}

/// The resource of an ARN without its type. Other text stays as it is.
pub(super) fn short_name(arn: &str) -> &str {
    let Some(resource) = arn.strip_prefix("arn:").and_then(|it| it.splitn(5, ':').nth(4)) else { return arn };
    resource.split_once(['/', ':']).map_or(resource, |(_, name)| name)
}
