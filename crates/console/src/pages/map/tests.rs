//! Tests the way from a survey to the picture.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use bascule_api::admin::v1::{DeliveryState, TargetDelivery};
use bascule_api::time::timestamp;
use bascule_api::v1::{
    EventOrigin, EventOriginKind, GetMetricTotalsResponse, MetricTotals, Queue, QueueConsumer, QueueProblem,
    QueueStatus, RecentEvent, RedrivePolicy, Rule, Schedule, ScheduleTarget, WebhookSource,
};
use bascule_model::time::Millis;

use super::graph::{Column, Graph, Node};
use super::layout::Layout;
use super::selection::Filter;
use super::survey::{RULES_COUNT, SAMPLE_EVENTS, Survey};
use super::totals::{DELIVERED, FAILED, MATCHED, PUT, Totals};
use super::{outline, picture};
use crate::pages::queues::ListedQueue;

const NOW: Millis = Millis(1_000_000);

fn arn(service: &str, resource: &str) -> String {
    format!("arn:aws:{service}:us-east-1:000000000001:{resource}")
}

fn queue(name: &str, problem: QueueProblem, dead_letters: Option<&str>) -> ListedQueue {
    let policy = |to| RedrivePolicy { dead_letter_target_arn: arn("sqs", to), max_receive_count: 1 };
    let redrive_policy = dead_letters.map(policy);
    ListedQueue {
        queue: Queue { name: name.to_owned(), arn: arn("sqs", name), redrive_policy, ..Default::default() },
        status: QueueStatus { problem: problem.into(), ..Default::default() },
        ..Default::default()
    }
}

/// An account with the bus `shop`. Rule number N sends to the queue `qN`, modulo the number of queues.
#[derive(Default)]
struct Account {
    rules: usize,
    queues: usize,
    /// The rule's number, or none for the bus, with a metric and its count in a window of 10 seconds.
    counts: Vec<(Option<usize>, &'static str, u64)>,
    filter: (&'static str, &'static str),
    /// Whether the list of rules goes on.
    has_more: bool,
}

impl Account {
    fn survey(&self) -> Survey {
        let name = |number: usize| format!("r{number:04}");
        let mut totals = BTreeMap::<String, BTreeMap<String, u64>>::new();
        for (rule, metric, count) in &self.counts {
            totals.entry(rule.map(name).unwrap_or_default()).or_default().insert((*metric).to_owned(), *count);
        }
        let of_rule =
            |(rule, values)| MetricTotals { event_bus_name: "shop".to_owned(), rule, values, ..Default::default() };
        let totals = totals.into_iter().map(of_rule).collect();
        let mut survey = Survey {
            filter: Filter::new(self.filter.0.to_owned(), self.filter.1),
            now: NOW,
            home: ":us-east-1:000000000001:".to_owned(),
            totals: Totals::of(GetMetricTotalsResponse { totals, seconds: 10.0, notes: Vec::new() }),
            bus_names: vec!["shop".to_owned()],
            queues: (0..self.queues).map(|it| queue(&format!("q{it}"), QueueProblem::None, None)).collect(),
            has_all_queues: true,
            ..Survey::default()
        };
        survey.choose_buses(false);
        let rules = (0..self.rules).map(|it| Rule { name: name(it), ..Default::default() }).collect();
        survey.choose_rules(vec![Some((rules, if self.has_more { "more" } else { "" }.to_owned()))]);
        for (rule, targets) in &mut survey.buses[0].rules {
            let number = rule.name[1..].parse::<usize>().unwrap() % self.queues.max(1);
            let (target_arn, state) = (arn("sqs", &format!("q{number}")), DeliveryState::Flowing.into());
            *targets =
                Some(vec![TargetDelivery { target_id: "t".to_owned(), target_arn, state, ..Default::default() }]);
        }
        survey
    }
}

fn label(node: &Node) -> String {
    node.problem.as_ref().map_or_else(|| node.name.clone(), |it| format!("{} ({})", node.name, it.words))
}

/// The nodes of a column, from the top.
fn column(survey: &Survey, column: Column) -> Vec<String> {
    let graph = Graph::of(survey);
    let nodes = Layout::of(&graph).order.into_iter().map(|at| &graph.nodes[at]);
    nodes.filter(|it| it.column == column).map(label).collect()
}

fn edges(survey: &Survey) -> BTreeSet<String> {
    let graph = Graph::of(survey);
    let each = graph.edges.iter().map(|it| {
        let rate = picture::rate(it.flow).map(|it| format!(" {it}")).unwrap_or_default();
        format!("{} > {}{rate}", label(&graph.nodes[it.from]), label(&graph.nodes[it.to]))
    });
    each.collect()
}

#[test]
fn an_event_is_followed_from_its_sender_to_its_consumer() {
    let counts = vec![(None, PUT, 1_000), (Some(0), MATCHED, 1_000), (Some(0), DELIVERED, 900)];
    let mut survey = Account { rules: 1, queues: 1, counts, ..Account::default() }.survey();
    survey.queues =
        vec![queue("failed", QueueProblem::DeadLetters, None), queue("q0", QueueProblem::None, Some("failed"))];
    let principal_arn = "arn:aws:iam::000000000001:user/worker".to_owned();
    let worker = QueueConsumer { principal_arn, is_active: true, received_per_second: 80.0, ..Default::default() };
    survey.queues[1].status.consumers = vec![worker];
    survey.queues[1].status.active_consumer_count = 3;
    let event = |kind: EventOriginKind, name: String| RecentEvent {
        received_time: Some(timestamp(NOW)),
        origin: Some(EventOrigin { kind: kind.into(), name, ..Default::default() }),
        ..Default::default()
    };
    survey.buses[0].sample = (0..SAMPLE_EVENTS)
        .map(|it| match it % 5 {
            0 => event(EventOriginKind::Webhook, arn("bascule", "webhook-source/github")),
            _ => event(EventOriginKind::Put, format!("arn:aws:sts::000000000001:assumed-role/web/pod-{it}")),
        })
        .collect();
    let event_bus_arn = arn("events", "event-bus/shop");
    survey.webhooks = vec![WebhookSource { name: "github".to_owned(), event_bus_arn, ..Default::default() }];
    let target = Some(ScheduleTarget { arn: arn("sqs", "gone"), ..Default::default() });
    survey.schedules = vec![Schedule { name: "nightly".to_owned(), target, ..Default::default() }];
    let expected = [
        "web > shop 80/s",
        "github > shop 20/s",
        "shop > r0000 100/s",
        "r0000 > q0 90/s",
        "q0 > worker 80/s",
        "q0 > 2 more consumers",
        "q0 > failed (dead letters)",
        "nightly > gone (does not exist)",
    ];
    assert_eq!(edges(&survey), expected.map(str::to_owned).into());
    assert_eq!(column(&survey, Column::Targets), ["q0", "gone (does not exist)"]);
}

#[test]
fn of_many_rules_the_troubled_and_the_busiest_are_shown() {
    let counts = vec![(Some(900), FAILED, 2), (Some(700), MATCHED, 500), (Some(2_000), MATCHED, 500)];
    let account = Account { rules: 1_000, queues: 300, counts, ..Account::default() };
    let rules = column(&account.survey(), Column::Rules);
    assert_eq!(rules[RULES_COUNT - 2..], ["r0700", "r0900 (2 failed)", "985 more rules"]);
    // The totals name a rule beyond the end of what was listed.
    let survey = Account { has_more: true, ..account }.survey();
    assert_eq!(column(&survey, Column::Rules)[RULES_COUNT - 1..], ["r2000", "986+ more rules"]);
    assert_eq!(survey.left_out.len(), 1);

    let counts = (0..1_000).map(|it| (Some(it), FAILED, 1)).collect();
    let survey = Account { rules: 1_000, queues: 300, counts, ..Account::default() }.survey();
    assert_eq!(column(&survey, Column::Rules).last().unwrap(), "985 more rules (985 in trouble)");
    assert_eq!(column(&survey, Column::Targets).last().unwrap(), "277 more queues");
}

#[test]
fn a_filter_leaves_what_it_names_and_what_follows() {
    for (filter, buses, rules, queues) in [
        (("", ""), 1, 2, &["q0", "q1", "q2"][..]),
        (("shop", ""), 1, 2, &["q0", "q1"]),
        (("", "SHO"), 1, 2, &["q0", "q1"]),
        (("", "r0001"), 1, 1, &["q1"]),
        (("", "q2"), 0, 0, &["q2"]),
        (("", "nothing"), 0, 0, &[]),
    ] {
        let survey = Account { rules: 2, queues: 3, filter, ..Account::default() }.survey();
        let counts = [Column::Buses, Column::Rules].map(|it| column(&survey, it).len());
        assert_eq!(counts, [buses, rules], "{filter:?}");
        assert_eq!(column(&survey, Column::Targets), queues, "{filter:?}");
    }
}

#[test]
fn what_was_not_read_is_neither_fine_nor_missing() {
    let mut survey = Account { rules: 2, ..Account::default() }.survey();
    survey.has_all_queues = false;
    survey.buses[0].rules[1].1 = None;
    let expected = ["shop > r0000", "shop > r0001 (targets left out)", "r0000 > q0 (not checked)"];
    assert_eq!(edges(&survey), expected.map(str::to_owned).into());
}

#[test]
fn markup_stays_text_and_nothing_is_inline() {
    let mut survey = Account::default().survey();
    survey.queues = vec![queue("\"><img>", QueueProblem::Full, None)];
    let graph = Graph::of(&survey);
    let layout = Layout::of(&graph);
    for html in [picture::draw(&graph, &layout), outline::list(&graph, &layout)].map(maud::Html::into_string) {
        assert!(html.contains("&lt;img&gt;") && html.contains("full"), "{html}");
        assert!(!html.contains("<img") && !html.contains("style") && !html.contains("script"), "{html}");
    }
}

proptest! {
    #[test]
    fn nodes_never_overlap_and_rates_never_move_them(
        counts in prop::collection::vec(0..10_000_u64, 0..=RULES_COUNT),
        dead_letters in prop::collection::vec(prop::option::of(0..7_usize), 1..7),
    ) {
        let places = |counts: &[u64]| {
            let matched = counts.iter().enumerate().map(|(at, count)| (Some(at), MATCHED, *count)).collect();
            let (rules, queues) = (counts.len(), dead_letters.len());
            let mut survey = Account { rules, queues, counts: matched, ..Account::default() }.survey();
            for (at, (it, to)) in survey.queues.iter_mut().zip(&dead_letters).enumerate() {
                let to = to.filter(|to| *to != at).map(|to| format!("q{to}"));
                *it = queue(&it.queue.name, QueueProblem::None, to.as_deref());
            }
            let graph = Graph::of(&survey);
            let layout = Layout::of(&graph);
            let column = |at: usize| graph.nodes[at].column as u8;
            assert!(graph.edges.iter().all(|it| column(it.from) + 1 == column(it.to)));
            assert!(layout.order.len() == graph.nodes.len() && layout.rows.iter().all(|it| *it < layout.row_count));
            let each = graph.nodes.iter().zip(&layout.rows);
            let places: BTreeMap<_, _> = each.map(|(node, row)| ((node.column, *row), node.name.clone())).collect();
            assert_eq!(places.len(), graph.nodes.len());
            assert!(survey.queues.iter().all(|it| places.values().any(|name| *name == it.queue.name)));
            places
        };
        prop_assert_eq!(places(&counts), places(&vec![0; counts.len()]));
    }
}
