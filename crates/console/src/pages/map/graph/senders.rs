//! Adds what sends to a bus: the sources that are set up for it, and the origins of its newest events.

use std::collections::BTreeMap;

use bascule_api::time::millis;
use bascule_api::v1::{EventOriginKind as Origin, EventSourceState, RecentEvent};

use crate::html::{format, links};
use crate::pages::map::graph::{Column, Flow, Graph, Node, Problem, rules, targets};
use crate::pages::map::selection::{Fold, Rank, pick};
use crate::pages::map::survey::{Bus, SAMPLE_EVENTS, Survey};
use crate::pages::map::totals::{MATCHED, PUT, UNMATCHED};
use crate::pages::queues::consumers::principal;
use crate::pages::severity::Severity;
use crate::params::url;

/// Senders that are drawn for one bus.
const SENDERS_COUNT: usize = 5;

/// Whether the filter asks for a source of this bus by name.
pub(super) fn has_wanted(survey: &Survey, bus: &Bus) -> bool {
    sources(survey, &bus.name).iter().any(|it| survey.filter.admits(&it.name))
}

pub(super) fn add(graph: &mut Graph, survey: &Survey, bus: &Bus, to: usize) {
    let mut all: BTreeMap<String, (Node, u64)> =
        sources(survey, &bus.name).into_iter().map(|it| (it.key.clone(), (it, 0))).collect();
    let window_ms = (survey.totals.seconds() * 1_000.0) as u64;
    let mut recent = 0;
    for event in &bus.sample {
        let time = event.received_time.as_ref().and_then(millis);
        let is_recent = u64::from(bus.is_sample_old || time.is_some_and(|time| survey.now.since(time) <= window_ms));
        recent += is_recent;
        if let Some(node) = origin(&bus.name, event) {
            all.entry(node.key.clone()).or_insert((node, 0)).1 += is_recent;
        }
    }
    // If the window has more events than the sample, each sender gets its share of them.
    let counts = survey.totals.bus(&bus.name);
    let total = counts.get(PUT).max(counts.get(MATCHED) + counts.get(UNMATCHED)).max(if bus.is_sample_old {
        0
    } else {
        recent
    });
    let scale = |count: u64| if recent < SAMPLE_EVENTS.into() { count } else { count.saturating_mul(total) / recent };
    let rank =
        |(node, count): &(Node, u64)| Rank { severity: node.trouble().map(|it| it.severity), count: scale(*count) };
    let (shown, rest) = pick(all.into_values().collect(), SENDERS_COUNT, rank);
    let fold = Fold::of(rest.iter().map(rank), false);
    let others = Node::folded(Column::Senders, ("sender", "senders"), fold, url("/events", &[("bus", &bus.name)]));
    let shown = shown.into_iter().map(|(node, count)| (node, scale(count)));
    for (node, count) in shown.chain(others.map(|node| (node, fold.rank.count))) {
        let flow = Flow::at(survey.totals.per_second(count)).with(node.problem.as_ref());
        let from = graph.add(node);
        graph.connect(from, to, flow);
    }
}

/// Their keys are those that [`origin`] gives to their events.
fn sources(survey: &Survey, bus: &str) -> Vec<Node> {
    let is_bus = |arn: &str| survey.bus_of(arn) == Some(bus);
    let webhooks = survey.webhooks.iter().filter(|it| is_bus(&it.event_bus_arn)).map(|it| Node {
        problem: it.paused.then(|| Problem::new(Severity::Warning, "paused", "It refuses its sender's requests.")),
        ..webhook(&it.name)
    });
    let partners = survey.partners.iter().filter(|it| it.name == bus).map(|it| {
        let is_inactive = it.state() != EventSourceState::Active;
        Node {
            problem: is_inactive.then(|| Problem::new(Severity::Warning, "inactive", &it.state_reason)),
            ..partner(bus)
        }
    });
    let schedules = survey.schedules.iter().filter(|it| it.target.as_ref().is_some_and(|it| is_bus(&it.arn)));
    let pipes = survey.pipes.iter().filter(|(it, _)| is_bus(&it.target));
    (webhooks.chain(partners))
        .chain(schedules.map(|it| rules::schedule_node(Column::Senders, it)))
        .chain(pipes.map(|(it, status)| rules::pipe_node(Column::Senders, it, status.as_ref())))
        .collect()
}

fn webhook(name: &str) -> Node {
    Node::new(Column::Senders, "Webhook source", name, links::named("/webhook", name))
}

fn partner(bus: &str) -> Node {
    let name = bus.split('/').nth(1).unwrap_or(bus);
    Node::new(Column::Senders, "Partner", name, url("/events", &[("bus", bus), ("source", bus)]))
}

/// Nothing for the event of a scheduled rule, which comes from the bus itself.
fn origin(bus: &str, event: &RecentEvent) -> Option<Node> {
    let origin = event.origin.as_ref()?;
    let name = targets::short_name(&origin.name);
    let events = |kind, name: &str| Node {
        key: format!("{kind} {name}"),
        ..Node::new(Column::Senders, kind, name, url("/events", &[("bus", bus)]))
    };
    Some(match origin.kind() {
        Origin::Webhook => webhook(format::name_of(&origin.name)),
        Origin::Partner => partner(bus),
        Origin::Pipe => Node::new(Column::Senders, "Pipe", name, links::named("/pipe", name)),
        Origin::Schedule => {
            let (group, name) = name.split_once('/').filter(|_| origin.name.contains(":scheduler:"))?;
            Node::new(Column::Senders, "Schedule", name, links::schedule(group, name))
        }
        Origin::Put => {
            let (kind, name) = principal(&origin.name);
            // The sessions of a role come and go.
            events(kind, if kind == "Role" { name.split('/').next().unwrap_or(name) } else { name })
        }
        Origin::Bus | Origin::Region => {
            let (from, rule) = name.rsplit_once('/').unwrap_or(("default", name));
            let node = events(if origin.kind() == Origin::Bus { "Rule" } else { "Other region" }, rule);
            Node { detail: format!("of {from}"), key: origin.name.clone(), ..node }
        }
        Origin::Replay => events("Replay", name),
        Origin::Alarm => events("Bascule", "alarms"),
        Origin::Audit => events("Bascule", "audit log"),
        Origin::Finding => events("Bascule", "findings"),
        Origin::Redrive | Origin::Release => events("Bascule", "redrives"),
        Origin::Unspecified => events("Sender", "unknown"),
    })
}
