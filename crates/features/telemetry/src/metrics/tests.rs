//! Tests counting, limits, reads over several nodes, and the export, with time as an argument.

use std::collections::BTreeMap;

use futures_util::FutureExt;

use bascule_ingress::ports::metrics::{Level, Metric, Statistic};
use bascule_keyring::secret::KeyId;
use bascule_model::id::EventId;
use bascule_model::name::AccountId;
use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::{ControlIndex, GroupId, NodeId, Uid};
use bascule_ports::backlogs::{QueueBacklog, RuleBacklog};
use bascule_ports::node_queries::TopicHandler;
use bascule_routing::steps::{Arrival, ArrivalResult, Attempted, EventKey, GaveUp, LetterPlace};
use bascule_statemachine::codec::control::{Queue, Rule, Target, rows};
use bascule_statemachine::codec::shard::{Attempt, AttemptResult, DirectTarget, Origin, OriginKind, Stamp};
use bascule_statemachine::control::state::State;
use bascule_view::Lane;

use super::export::Scrape;
use super::limits::{EXPORT_LIMIT_QUEUES, RESOLUTIONS, series_limits};
use super::*;

/// The start of an hour.
const START_S: u64 = 1_800_000_000;
const BUS: u64 = 1;
const RULE: u64 = 1_000_000;
const QUEUE: u64 = 8_000_000;
const TARGET: u64 = 9_000_000;

/// Each account 1 to 3 has the bus of that uid. Bus 1 has these rules, named `rN` from `RULE` on; `r0` has a target.
/// Account 1 also has a queue `qN` for each rule.
fn view_at(index: u64, rules: impl Iterator<Item = u64> + Clone) -> View {
    let key_id = Bytes::copy_from_slice(KeyId::from_random([1; 12]).as_bytes());
    let bus =
        |uid| rows::BusRow { uid, account: uid, name: "b".to_owned(), key_id: key_id.clone(), ..Default::default() };
    let rule = |number: u64| {
        let rule = Rule { bus: "b".to_owned(), name: format!("r{number}"), ..Rule::default() };
        (Uid(RULE + number), rows::RuleRow { uid: RULE + number, bus_uid: BUS, rule: Some(rule), ..Default::default() })
    };
    let queue = |number: u64| {
        let queue = Some(Queue { name: format!("q{number}"), retention_ms: 60_000, ..Queue::default() });
        (Uid(QUEUE + number), rows::QueueRow { uid: QUEUE + number, account: 1, queue, ..Default::default() })
    };
    let arn = "arn:aws:sqs:us-east-1:000000000001:q".to_owned();
    let target = Some(Target { id: "t".to_owned(), arn, retry_age_s: 60, ..Target::default() });
    let (partition, region) = ("aws".to_owned(), "us-east-1".to_owned());
    let cluster_id = Bytes::from_static(&[1; 16]);
    let state = State {
        cluster: Some(rows::MetaRow { cluster_id, partition, region, groups: vec![1, 2], ..Default::default() }),
        buses: (1..=3).map(|uid| (Uid(uid), bus(uid))).collect(),
        queues: rules.clone().map(queue).collect(),
        rules: rules.map(rule).collect(),
        targets: BTreeMap::from([(
            Uid(TARGET),
            rows::TargetRow { uid: TARGET, rule_uid: RULE, target, ..Default::default() },
        )]),
        ..State::default()
    };
    View::of(ControlIndex(index), state)
}

struct Node {
    store: Mutex<Store>,
    view: View,
    lane: Lane,
}

impl Node {
    fn with_rules(count: u64) -> Self {
        let view = view_at(5, 0..count);
        let lane = Lane::clone(view.lane(Uid(TARGET)).unwrap());
        Self { store: Mutex::new(Store::new(Default::default(), START_S)), view, lane }
    }

    fn pass_to(&self, offset_s: u64) {
        self.store.lock().advance(START_S + offset_s, &self.view);
    }

    fn arrive(&self, bus: u64, kind: OriginKind, result: ArrivalResult<'_>) {
        let (bus, origin) = (self.view.bus_by_uid(Uid(bus)).unwrap(), &Origin::of(kind, String::new()));
        let arrival = Arrival {
            bus,
            event: event(),
            origin,
            result,
            violation: None,
            payload: None,
            ended: Millis(0),
            span: None,
        };
        counting::step(&self.store, &self.view, Step::Arrived(&arrival));
    }

    fn matches(&self, bus: u64, rule: u64) {
        self.arrive(
            bus,
            OriginKind::Put,
            ArrivalResult::Stored(&Stamp { rules: [RULE + rule].into(), ..Stamp::default() }),
        );
    }

    /// An attempt that takes 10 ms.
    fn attempt(&self, number: u32, started_ms: u64, result: AttemptResult) {
        let attempt = &Attempt { number, started_ms, took_ms: 10, result: result.into(), ..Attempt::default() };
        let attempted =
            Attempted { lane: &self.lane, event: event(), attempt, input: None, had_customer_key: false, span: None };
        counting::step(&self.store, &self.view, Step::Attempted(&attempted));
    }

    fn sample(&self, group: u32, pending: u64, age_ms: u64) {
        self.sample_at_least(group, pending, age_ms, false);
    }

    fn sample_at_least(&self, group: u32, pending: u64, age_ms: u64, has_more: bool) {
        let rule = RuleBacklog { bus: Uid(BUS), rule: Some(Uid(RULE)), pending, age_ms, has_more };
        let rule = (pending > 0).then_some(rule);
        counting::backlog(
            &self.store,
            &self.view,
            &GroupBacklog { group: GroupId(group), rules: rule.into_iter().collect(), queues: Arc::default() },
        );
    }

    fn scrape(&self) -> String {
        let families = Scrape::of(&self.store.lock()).families(&self.view, &[]);
        prometheus::TextEncoder::new().encode_to_string(&families).unwrap()
    }
}

fn event() -> EventKey {
    let id = EventId([7; 16]);
    EventKey { id, arrival: id.arrival(), received: Millis(0) }
}

/// `subject` is empty for account 1, `b` for its bus, or the name of a rule. The range is the first two hours.
fn query(metric: Metric, subject: &str, period_s: u32) -> MetricQuery {
    MetricQuery {
        account: AccountId::from_number(1).unwrap(),
        metric: metric.definition().name.to_owned(),
        bus: (!subject.is_empty()).then(|| "b".to_owned()),
        rule: subject.starts_with('r').then(|| subject.to_owned()),
        queue: None,
        statistic: Statistic::Unspecified,
        period_s,
        from: Millis(START_S * 1_000),
        to: Millis((START_S + 7_200) * 1_000),
    }
}

/// Reads through the first node. `None` is a node that does not answer.
fn read(nodes: &[Option<&Node>], query: MetricQuery) -> MetricData {
    let plan = Plan::of(&nodes[0].unwrap().view, &[query]);
    let question = Question::decode(plan.question().encode_to_vec().as_slice()).unwrap();
    let keys = question.keys();
    let answer = |node: &Node| question.answer(&node.store.lock().snapshot(&|key| keys.contains(&key))).encode_to_vec();
    let answers =
        (1..).map(NodeId).zip(nodes.iter().map(|node| node.map(answer).map(Bytes::from).ok_or("down".to_owned())));
    plan.merge(answers.collect()).remove(0)
}

/// The points, with their times in seconds from the start.
fn points(data: &MetricData) -> Vec<(u64, f64)> {
    data.points.iter().map(|(start, value)| (start.0 / 1_000 - START_S, *value)).collect()
}

#[test]
fn steps_are_counted_as_eventbridge_defines_its_metrics() {
    let node = Node::with_rules(2);
    let direct = [TARGET, TARGET + 1].map(|target| DirectTarget { target, queue: 5, rule: RULE }).into();
    node.arrive(
        BUS,
        OriginKind::Put,
        ArrivalResult::Stored(&Stamp { rules: [RULE + 1].into(), direct, ..Stamp::default() }),
    );
    node.arrive(BUS, OriginKind::Schedule, ArrivalResult::Stored(&Stamp { rules: [RULE].into(), ..Stamp::default() }));
    // Only an archive wants this one.
    node.arrive(BUS, OriginKind::Bus, ArrivalResult::Stored(&Stamp::default()));
    node.arrive(BUS, OriginKind::Put, ArrivalResult::Unmatched);
    node.arrive(BUS, OriginKind::Alarm, ArrivalResult::Unmatched);
    node.arrive(BUS, OriginKind::Put, ArrivalResult::Refused { code: "", message: "" });
    node.arrive(2, OriginKind::Put, ArrivalResult::Unmatched);
    node.attempt(1, 5, AttemptResult::Denied);
    node.attempt(1, 20, AttemptResult::Failed);
    node.attempt(2, 990, AttemptResult::Delivered);
    node.attempt(1, 41, AttemptResult::Refused);
    for place in [LetterPlace::Queue, LetterPlace::Bus, LetterPlace::Dropped] {
        let gave_up = GaveUp { lane: &node.lane, event: event(), attempts: 1, code: "", message: "", place };
        counting::step(&node.store, &node.view, Step::GaveUp(&gave_up));
    }
    counting::step(&node.store, &node.view, Step::Throttled(&node.lane));
    for (metric, of_bus, of_rule) in [
        (Metric::EventsPublished, 3.0, None),
        (Metric::UnmatchedEvents, 2.0, None),
        (Metric::RefusedEvents, 1.0, None),
        (Metric::MatchedEvents, 2.0, Some(2.0)),
        (Metric::TriggeredRules, 3.0, Some(2.0)),
        (Metric::InvocationsCreated, 2.0, Some(2.0)),
        (Metric::Invocations, 4.0, Some(4.0)),
        (Metric::FailedInvocations, 3.0, Some(3.0)),
        (Metric::InvocationAttempts, 3.0, Some(3.0)),
        (Metric::SuccessfulInvocationAttempts, 1.0, Some(1.0)),
        (Metric::RetryInvocationAttempts, 1.0, Some(1.0)),
        (Metric::ThrottledRules, 1.0, Some(1.0)),
        (Metric::InvocationsSentToDlq, 1.0, Some(1.0)),
        (Metric::InvocationsFailedToBeSentToDlq, 1.0, Some(1.0)),
        (Metric::IngestionToInvocationStartLatency, 30.5, Some(30.5)),
        (Metric::IngestionToInvocationCompleteLatency, 40.5, Some(40.5)),
        (Metric::IngestionToInvocationSuccessLatency, 1_000.0, Some(1_000.0)),
    ] {
        let found = ["", "b", "r0"].map(|it| read(&[Some(&node)], query(metric, it, 60)).points.first().map(|it| it.1));
        assert_eq!(found, [Some(of_bus), Some(of_bus), of_rule], "{metric:?}");
    }
    let text = node.scrape();
    for line in [
        r#"bascule_bus_unmatched_events_total{account="000000000002",bus="b"} 1"#,
        r#"bascule_rule_failed_invocations_total{account="000000000001",bus="b",rule="r0"} 3"#,
        r#"bascule_rule_success_latency_seconds_sum{account="000000000001",bus="b",rule="r0"} 1"#,
        r#"bascule_bus_success_latency_seconds_bucket{account="000000000001",bus="b",le="0.25"} 0"#,
        r#"bascule_bus_success_latency_seconds_bucket{account="000000000001",bus="b",le="1"} 1"#,
    ] {
        assert!(text.lines().any(|found| found == line), "no `{line}` in\n{text}");
    }
}

#[test]
fn what_has_had_no_event_is_exported_as_zero() {
    let text = Node::with_rules(2).scrape();
    let all = Metric::ALL.iter().map(|metric| metric.definition());
    for name in all.filter(|it| it.narrowest != Level::Queue).flat_map(|it| it.prometheus) {
        assert!(text.lines().any(|line| line.starts_with(name)), "no `{name}` in\n{text}");
    }
    assert!(text.contains(r#"bascule_rule_failed_invocations_total{account="000000000001",bus="b",rule="r1"} 0"#));
    assert!(text.lines().all(|line| line.starts_with('#') || line.ends_with(" 0")), "{text}");
}

#[test]
fn periods_add_up_over_nodes_resolutions_and_restarts() {
    let (mut one, two) = (Node::with_rules(1), Node::with_rules(1));
    one.matches(BUS, 0);
    two.matches(BUS, 0);
    for offset_s in [10, 60] {
        one.pass_to(offset_s);
        two.pass_to(offset_s);
    }
    one.matches(BUS, 0);
    let file = tiers::encode(&one.store.lock().snapshot(&|_| true));
    assert!(tiers::decode(&file[..file.len() - 1], START_S).is_none());
    one.store = Mutex::new(Store::new(tiers::decode(&file, START_S + 65).unwrap(), START_S + 65));
    one.matches(BUS, 0);
    one.pass_to(3_600);
    two.pass_to(3_600);
    two.matches(BUS, 0);
    let both = |period_s| read(&[Some(&one), Some(&two)], query(Metric::MatchedEvents, "r0", period_s));
    // Neither node observed the periods in between.
    assert_eq!(points(&both(10)), [(0, 2.0), (10, 0.0), (60, 2.0), (3_600, 1.0)]);
    assert_eq!(points(&both(60)), [(0, 2.0), (60, 2.0), (3_600, 1.0)]);
    assert_eq!(points(&both(300)), [(0, 4.0), (3_600, 1.0)]);
    assert_eq!(points(&both(3_600)), [(0, 4.0), (3_600, 1.0)]);
    assert_eq!((both(60).is_partial, both(60).notes), (false, Vec::new()));
    let alone = read(&[Some(&one), None], query(Metric::MatchedEvents, "r0", 3_600));
    assert_eq!((points(&alone), alone.is_partial), (vec![(0, 3.0), (3_600, 0.0)], true));
    assert_eq!(alone.silent, [(NodeId(2), "down".to_owned())]);
    // What one node has dropped is not reported from the other alone.
    one.pass_to(3_690);
    assert_eq!(points(&both(10)), [(60, 2.0), (3_600, 1.0), (3_690, 0.0)]);
    assert!(both(10).notes[0].starts_with("periods of 10 seconds reach back only to"), "{:?}", both(10).notes);
    let missing = read(&[Some(&one)], query(Metric::MatchedEvents, "r7", 60));
    assert_eq!((missing.points.len(), missing.notes[0].as_str()), (0, "the rule `r7` does not exist on the bus `b`"));
}

#[test]
fn backlog_follows_a_new_leader_without_counting_twice() {
    let (old, new) = (Node::with_rules(1), Node::with_rules(1));
    old.sample(1, 30, 4_000);
    new.sample(1, 30, 9_000);
    new.sample(2, 8, 2_000);
    new.sample(2, 0, 0);
    let value = |nodes: &[Option<&Node>], metric, statistic| {
        let data = read(nodes, MetricQuery { statistic, ..query(metric, "r0", 10) });
        (points(&data), data.is_partial)
    };
    for (metric, statistic, expected) in [
        (Metric::PendingEvents, Statistic::Maximum, 38.0),
        (Metric::PendingEvents, Statistic::Average, 34.0),
        (Metric::PendingEvents, Statistic::Minimum, 30.0),
        (Metric::ApproximateBacklogAge, Statistic::Maximum, 9.0),
    ] {
        assert_eq!(value(&[Some(&old), Some(&new)], metric, statistic), (vec![(0, expected)], false), "{statistic:?}");
    }
    // A silent node matters only while it leaves a group without a sample.
    assert_eq!(value(&[Some(&new), None], Metric::PendingEvents, Statistic::Maximum), (vec![(0, 38.0)], false));
    assert_eq!(value(&[Some(&old), None], Metric::PendingEvents, Statistic::Maximum), (Vec::new(), true));
}

#[test]
fn rule_without_room_counts_for_its_bus_until_a_place_is_freed() {
    let limit = series_limits(Level::Rule).1 as u64;
    let (mut node, last) = (Node::with_rules(limit + 1), format!("r{limit}"));
    (0..=limit).for_each(|rule| node.matches(BUS, rule));
    let matched = |node: &Node, subject: &str, period_s| {
        let data = read(&[Some(node)], query(Metric::MatchedEvents, subject, period_s));
        assert_eq!(data.is_partial, !data.notes.is_empty(), "{data:?}");
        (points(&data), data.is_partial)
    };
    assert_eq!(matched(&node, "b", 60), (vec![(0, limit as f64 + 1.0)], false));
    assert_eq!(matched(&node, "r1", 60), (vec![(0, 1.0)], false));
    assert_eq!(matched(&node, &last, 60), (Vec::new(), true));
    assert!(node.scrape().contains("bascule_metric_updates_dropped_total{level=\"rule\"} 1\n"));
    // A view that is older than a series does not end it.
    node.store.lock().advance(START_S + 10, &View::default());
    assert_eq!(node.store.lock().places.used(Level::Rule) as u64, limit);
    node.view = view_at(6, (0..=limit).filter(|rule| *rule != 1));
    assert!(!node.scrape().contains("rule=\"r1\""));
    node.pass_to(20);
    node.matches(BUS, limit);
    assert_eq!(matched(&node, &last, 10), (vec![(10, 0.0), (20, 1.0)], true));
    assert_eq!(matched(&node, &last, 60), (vec![(0, 1.0)], true));
    // After a crowded hour, the rules that were idle in it make room. Their past remains.
    node.pass_to(3_600);
    node.matches(BUS, limit);
    node.matches(BUS, limit + 1);
    node.pass_to(7_200);
    assert_eq!(node.store.lock().places.used(Level::Rule), 1);
    assert_eq!(matched(&node, "r2", 3_600), (vec![(0, 1.0), (3_600, 0.0)], false));
}

#[test]
fn bus_without_room_is_exported_as_other() {
    let node = Node::with_rules(1);
    let (account, mut store) = (AccountId::from_number(1).unwrap(), node.store.lock());
    let buses = (100..).take(series_limits(Level::Bus).1).map(|uid| series::Subject::bus(account, Uid(uid)));
    for subject in [series::Subject::account(account)].into_iter().chain(buses) {
        store.add(subject, ControlIndex(5), &[]);
    }
    drop(store);
    node.matches(BUS, 0);
    assert!(node.scrape().contains(r#"bascule_bus_matched_events_total{account="000000000001",bus="(other)"} 1"#));
    assert_eq!(points(&read(&[Some(&node)], query(Metric::MatchedEvents, "", 60))), [(0, 1.0)]);
    assert!(read(&[Some(&node)], query(Metric::MatchedEvents, "b", 60)).is_partial);
}

#[test]
fn memory_stays_flat_with_100_000_rules() {
    let mut node = Node::with_rules(1);
    let mut size_after = |rules: std::ops::Range<u64>| {
        for rule in rules {
            (node.lane.bus, node.lane.rule) = (Uid(1 + rule % 3), Uid(RULE + rule));
            node.matches(1 + rule % 3, rule);
            node.attempt(1, 200, AttemptResult::Delivered);
        }
        let store = node.store.lock();
        (Level::ALL.map(|level| store.places.used(level)), store.series.len(), store.size_bytes())
    };
    let (early, late) = (size_after(0..2_000), size_after(2_000..100_000));
    assert_eq!(early, late);
    assert_eq!((late.0, late.1), ([3, 3, 1_000, 0], 1_006));
    assert!(late.2 < 2 << 20, "{} bytes", late.2);
    assert_eq!(points(&read(&[Some(&node)], query(Metric::Invocations, "b", 60))), [(0, 33_334.0)]);
    // With every place in use in every period, the past stays within its limit and still reaches back as documented.
    let frame = Arc::clone(&node.store.lock().snapshot(&|_| true)[0].frames[0]);
    for (resolution, least_s) in RESOLUTIONS.iter().zip([900, 3 * 3_600, 14 * 86_400]) {
        let mut tier = tiers::Tier::default();
        for time_s in (0..500).map(|step| step * resolution.step_s) {
            tier.push(tiers::Frame { time_s, rows: frame.rows.clone() }, resolution, time_s);
        }
        let kept_s = tier.frames.len() as u64 * resolution.step_s;
        assert!(
            tier.size_bytes <= resolution.limit_bytes && kept_s >= least_s,
            "{} bytes, {kept_s} s",
            tier.size_bytes
        );
    }
}

#[test]
fn a_lower_bound_of_pending_events_is_marked_as_partial() {
    for has_more in [false, true] {
        let node = Node::with_rules(1);
        node.sample(1, 0, 0);
        node.sample_at_least(2, 5_000, 1_000, has_more);
        let found = read(&[Some(&node)], query(Metric::PendingEvents, "b", 10));
        assert_eq!((points(&found), found.is_partial), (vec![(0, 5_000.0)], has_more));
    }
}

fn queue_sample(group: u32, number: u64, visible: u64, age_ms: u64) -> GroupBacklog {
    let queue = QueueBacklog { queue: Uid(QUEUE + number), visible, in_flight: 1, delayed: 0, age_ms, has_more: false };
    GroupBacklog { group: GroupId(group), rules: Arc::default(), queues: [queue].into() }
}

#[test]
fn a_queue_has_a_value_only_when_every_group_was_sampled() {
    let (old, new) = (Node::with_rules(2), Node::with_rules(2));
    // A sample of rules alone, as older builds took it, says nothing about queues.
    old.sample(2, 0, 0);
    for (node, group, visible, age_ms) in [(&old, 1, 30, 4_000), (&new, 1, 30, 9_000), (&new, 2, 8, 2_000)] {
        queues::count(
            &mut node.store.lock(),
            &node.view,
            &queue_sample(group, 0, visible, age_ms),
            &Default::default(),
        );
    }
    for (metric, queue, expected) in [
        (Metric::ApproximateNumberOfMessagesVisible, "q0", 38.0),
        (Metric::ApproximateNumberOfMessagesNotVisible, "q0", 2.0),
        (Metric::ApproximateNumberOfMessagesDelayed, "q0", 0.0),
        (Metric::ApproximateAgeOfOldestMessage, "q0", 9.0),
        (Metric::ApproximateNumberOfMessagesVisible, "q1", 0.0),
    ] {
        let query = MetricQuery { queue: Some(queue.to_owned()), ..query(metric, "", 10) };
        assert_eq!(points(&read(&[Some(&old), Some(&new)], query.clone())), [(0, expected)], "{metric:?}");
        let partial = read(&[Some(&old), None], query);
        assert!(partial.points.is_empty() && partial.is_partial, "{partial:?}");
    }
}

#[test]
fn a_scrape_is_limited_to_the_queues_with_the_oldest_messages() {
    let last = EXPORT_LIMIT_QUEUES as u64 + 5;
    let node = Node::with_rules(last + 1);
    assert!(!node.scrape().contains("bascule_queue"));
    let samples = [queue_sample(1, last, 3, 7_000), queue_sample(2, last, 2, 4_000)];
    let families = Scrape::of(&node.store.lock()).families(&node.view, &samples);
    let text = prometheus::TextEncoder::new().encode_to_string(&families).unwrap();
    assert_eq!(text.matches("queue=").count(), 5 * EXPORT_LIMIT_QUEUES);
    for (name, queue, value) in
        [("visible_messages", last, 5), ("backlog_age_seconds", last, 7), ("visible_messages", 0, 0)]
    {
        let line = format!(r#"bascule_queue_{name}{{account="000000000001",queue="q{queue}"}} {value}"#);
        assert!(text.lines().any(|found| found == line), "no `{line}`");
    }
}

/// Stands for a node's file, clock and threads, and for peers that never answer. It counts the questions to them.
#[derive(Default)]
struct Silent(Mutex<usize>);

impl MetricFile for Silent {
    fn read(&self) -> Option<Vec<u8>> {
        None
    }

    fn write(&self, _: &[u8]) {}
}

impl Clock for Silent {
    fn wall(&self) -> Millis {
        Millis(START_S * 1_000)
    }

    fn boot(&self) -> BootMillis {
        BootMillis(0)
    }
}

impl Spawn for Silent {
    fn spawn(&self, _: TaskKind, _: PortFuture<'static, ()>) {}

    fn block(&self, _: TaskKind, _: Box<dyn FnOnce() + Send>) {}
}

impl NodeQueries for Silent {
    fn ask_all(&self, _: Topic, _: Bytes) -> PortFuture<'_, Vec<(NodeId, Result<Bytes, String>)>> {
        *self.0.lock() += 1;
        Box::pin(std::future::pending())
    }

    fn own_node(&self) -> NodeId {
        NodeId(1)
    }

    fn ask_one(&self, _: NodeId, _: Topic, _: Bytes) -> PortFuture<'_, Result<Bytes, String>> {
        Box::pin(std::future::pending())
    }

    fn serve(&self, _: Topic, _: TopicHandler) {}
}

#[test]
fn reads_leave_requests_to_other_nodes_for_other_topics() {
    let silent = Arc::new(Silent::default());
    let (views, nodes) = (ViewStore::start(Arc::clone(&silent) as _), Arc::clone(&silent) as Arc<dyn NodeQueries>);
    let metrics = Metrics::new(Box::new(Silent::default()), views, Arc::clone(&silent) as _, Arc::clone(&silent) as _);
    metrics.nodes.get_or_init(|| Arc::downgrade(&nodes));
    let mut reads: Vec<_> = (0..200).map(|_| MetricSource::read(&metrics, &[])).collect();
    for read in &mut reads {
        assert!(read.now_or_never().is_none());
    }
    assert_eq!(*silent.0.lock(), TOPIC_LIMIT_QUESTIONS);
}

#[test]
fn busy_accounts_leave_places_for_another() {
    let mut places = series::Places::default();
    places.accounts = 4;
    let rule = |account| series::Subject::rule(AccountId::from_number(account).unwrap(), Uid(1));
    assert_eq!([1, 2, 3, 4].map(|it| (0..600).filter(|_| places.take(rule(it))).count()), [500, 500, 125, 125]);
}

#[test]
fn a_busy_account_shortens_only_its_own_past() {
    let mut node = Node::with_rules(500);
    for rule in 0..500 {
        node.lane.rule = Uid(RULE + rule);
        node.attempt(1, 200, AttemptResult::Delivered);
    }
    node.arrive(2, OriginKind::Put, ArrivalResult::Unmatched);
    let (frame, mut tier) = (Arc::clone(&node.store.lock().snapshot(&|_| true)[0].frames[0]), tiers::Tier::default());
    let resolution = limits::Resolution { step_s: 10, age_limit_s: 1_000, limit_bytes: 10 * frame.rows.size_bytes() };
    for time_s in (0..200).map(|step| step * 10) {
        tier.make_room(&frame, &resolution, 2, &|key| series::Subject::account_of(key, &node.view));
        tier.push(tiers::Frame { time_s, rows: frame.rows.clone() }, &resolution, time_s);
    }
    assert!(tier.frames.len() == 101 && tier.size_bytes <= resolution.limit_bytes);
    for (nth, bus, is_kept) in [(0, 1, false), (0, 2, true), (100, 1, true)] {
        let (rows, bus) =
            (&tier.frames[nth].rows, series::Subject::bus(AccountId::from_number(bus).unwrap(), Uid(bus)));
        let is_complete = bus.is_complete(&|key, slot| rows.get(key).map(|row| row.has(slot)));
        assert_eq!((rows.get(bus.key()).is_some(), is_complete), (is_kept, is_kept), "{nth} {bus:?}");
    }
}

#[test]
fn one_accounts_older_queues_do_not_keep_that_of_another_out_of_a_scrape() {
    let last = EXPORT_LIMIT_QUEUES as u64;
    let mut state = State::default();
    for number in 0..=last {
        let queue = Some(Queue { name: format!("q{number}"), retention_ms: 60_000, ..Queue::default() });
        let (uid, account) = (QUEUE + number, 1 + number / last);
        state.queues.insert(Uid(uid), rows::QueueRow { uid, account, queue, ..Default::default() });
    }
    let samples: Vec<_> = (0..=last).map(|number| queue_sample(1, number, 1, (last - number) * 1_000)).collect();
    let view = View::of(ControlIndex(1), state);
    let exported = queues::exported(&view, &samples);
    assert!(exported.len() == EXPORT_LIMIT_QUEUES && exported.iter().any(|(queue, _)| queue.account.number() == 2));
}
