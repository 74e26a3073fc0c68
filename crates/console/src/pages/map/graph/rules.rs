//! Adds buses with their rules, and the schedules and pipes that send to something other than a bus.

use bascule_api::admin::v1::TargetDelivery;
use bascule_api::v1::{GetPipeStatusResponse, Pipe, PipeHealth, PipeState, Rule, RuleState, Schedule, ScheduleState};

use crate::html::links;
use crate::pages::map::graph::{Column, Flow, Graph, Node, Problem, senders, targets};
use crate::pages::map::selection::{Fold, Rank, pick};
use crate::pages::map::survey::{Bus, Survey};
use crate::pages::map::totals::MATCHED;
use crate::pages::severity::Severity;
use crate::params::url;

/// Schedules that are drawn with the rules, and as many pipes.
const OWN_TARGET_COUNT: usize = 4;

pub(super) fn add_bus(graph: &mut Graph, survey: &Survey, bus: &Bus) {
    let has_rules = !bus.rules.is_empty() || bus.other_rules.size > 0;
    if !has_rules && !survey.filter.admits(&bus.name) && !senders::has_wanted(survey, bus) {
        return;
    }
    let counts = survey.totals.bus(&bus.name);
    // A rule beyond the limit of metrics counts only for its bus.
    let is_explained =
        survey.totals.rules(&bus.name).any(|rule| survey.totals.rule(&bus.name, rule).delivery_problem().is_some());
    let problem = Problem::worst([counts.arrival_problem(), counts.delivery_problem().filter(|_| !is_explained)]);
    let page = if problem.is_some() { url("/events", &[("bus", &bus.name)]) } else { links::bus(&bus.name) };
    let at = graph.add(Node { problem, key: bus.name.clone(), ..Node::new(Column::Buses, "Bus", &bus.name, page) });
    senders::add(graph, survey, bus, at);
    for (rule, targets) in &bus.rules {
        let node = rule_node(survey, &bus.name, rule, targets.as_deref());
        let matched = survey.totals.rule(&bus.name, &rule.name).get(MATCHED);
        let rule_at = graph.add_after(at, node, Flow::at(survey.totals.per_second(matched)));
        targets::add_of_rule(graph, survey, (&bus.name, &rule.name), rule_at, targets.as_deref().unwrap_or_default());
    }
    if let Some(node) = Node::folded(Column::Rules, ("rule", "rules"), bus.other_rules, links::bus(&bus.name)) {
        graph.add_after(at, node, Flow::at(survey.totals.per_second(bus.other_rules.rank.count)));
    }
}

fn rule_node(survey: &Survey, bus: &str, rule: &Rule, targets: Option<&[TargetDelivery]>) -> Node {
    let is_disabled = rule.state() == RuleState::Disabled;
    let of_targets = targets.unwrap_or_default().iter().map(|it| {
        let problem = targets::problem(it)?;
        let subject = if problem.severity.is_trouble() { "target" } else { "targets" };
        Some(Problem { words: format!("{subject} {}", problem.words), ..problem })
    });
    let without_targets = match targets {
        None => Some(Problem::new(Severity::Unchecked, "targets left out", "")),
        Some([]) if !is_disabled => Some(Problem::new(Severity::Warning, "no target", "Its events go nowhere.")),
        Some(_) => None,
    };
    let counted = survey.totals.rule(bus, &rule.name).delivery_problem().map(|mut problem| {
        let newest = targets.unwrap_or_default().iter().max_by_key(|it| it.last_error_time.map(|time| time.seconds));
        problem.cause += &newest.map(targets::last_error).unwrap_or_default();
        problem
    });
    Node {
        detail: if is_disabled { "disabled".to_owned() } else { rule.schedule_expression.clone() },
        problem: Problem::worst(of_targets.chain([counted, without_targets])),
        ..Node::new(Column::Rules, "Rule", &rule.name, links::rule(bus, &rule.name))
    }
}

pub(super) fn schedule_node(column: Column, it: &Schedule) -> Node {
    let is_disabled = it.state() == ScheduleState::Disabled;
    Node {
        detail: if is_disabled { "disabled".to_owned() } else { it.schedule_expression.clone() },
        ..Node::new(column, "Schedule", &it.name, links::schedule(&it.group_name, &it.name))
    }
}

pub(super) fn pipe_node(column: Column, it: &Pipe, status: Option<&GetPipeStatusResponse>) -> Node {
    let is_stopped = it.desired_state() == PipeState::Stopped;
    let cause = status.map_or("", |it| it.problem.as_str());
    let problem = match status.map(GetPipeStatusResponse::health) {
        _ if is_stopped => None,
        Some(PipeHealth::Blocked) => Some((Severity::Bad, "blocked")),
        Some(PipeHealth::Retrying) => Some((Severity::Warning, "retrying")),
        Some(PipeHealth::Ok) if !cause.is_empty() => Some((Severity::Warning, "needs attention")),
        Some(PipeHealth::Ok | PipeHealth::Stopped) => None,
        Some(PipeHealth::Starting | PipeHealth::Unspecified) | None => Some((Severity::Unchecked, "not checked")),
    };
    Node {
        detail: if is_stopped { "stopped".to_owned() } else { format!("from {}", targets::short_name(&it.source)) },
        problem: problem.map(|(severity, words)| Problem::new(severity, words, cause)),
        ..Node::new(column, "Pipe", &it.name, links::named("/pipe", &it.name))
    }
}

pub(super) fn add_schedules_and_pipes(graph: &mut Graph, survey: &Survey) {
    let schedules =
        survey.schedules.iter().filter_map(|it| Some((schedule_node(Column::Rules, it), &it.target.as_ref()?.arn)));
    let pipes = survey.pipes.iter().map(|(it, status)| (pipe_node(Column::Rules, it, status.as_ref()), &it.target));
    for (mut all, nouns, list) in [
        (schedules.collect::<Vec<_>>(), ("schedule", "schedules"), "/schedules"),
        (pipes.collect(), ("pipe", "pipes"), "/pipes"),
    ] {
        all.retain(|(node, target)| survey.bus_of(target).is_none() && survey.shows(&node.name, target));
        let rank = |(node, _): &(Node, &String)| Rank { severity: node.trouble().map(|it| it.severity), count: 0 };
        let (shown, rest) = pick(all, OWN_TARGET_COUNT, rank);
        for (node, arn) in shown {
            let (flow, page) = (Flow::default().with(node.problem.as_ref()), node.url.clone());
            let from = graph.add(node);
            let to = targets::node_for(graph, survey, arn, page, None);
            graph.connect(from, to, flow);
        }
        let fold = Fold::of(rest.iter().map(rank), false);
        graph.nodes.extend(Node::folded(Column::Rules, nouns, fold, list.to_owned()));
    }
}
