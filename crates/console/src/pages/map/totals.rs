//! The recent counts of buses, rules and queues, and the trouble that they show.

use std::collections::BTreeMap;

use bascule_api::v1::GetMetricTotalsResponse;

use crate::html::format;
use crate::limits::WAITING_LIMIT_SECONDS;
use crate::pages::map::graph::Problem;
use crate::pages::map::selection::Rank;
use crate::pages::severity::Severity;

pub(super) const PUT: &str = "EventsPublished";
pub(super) const UNMATCHED: &str = "UnmatchedEvents";
const REFUSED: &str = "RefusedEvents";
const QUARANTINED: &str = "QuarantinedEvents";
pub(super) const MATCHED: &str = "MatchedEvents";
pub(super) const DELIVERED: &str = "SuccessfulInvocationAttempts";
const RETRIED: &str = "RetryInvocationAttempts";
pub(super) const FAILED: &str = "FailedInvocations";
const PENDING: &str = "PendingEvents";
const BACKLOG_AGE: &str = "ApproximateBacklogAge";
pub(super) const RECEIVED: &str = "NumberOfMessagesReceived";
pub(super) const SENT: &str = "NumberOfMessagesSent";

pub(super) const METRICS: [&str; 12] =
    [PUT, UNMATCHED, REFUSED, QUARANTINED, MATCHED, DELIVERED, RETRIED, FAILED, PENDING, BACKLOG_AGE, RECEIVED, SENT];

type Values = BTreeMap<String, u64>;

/// Empty if the totals could not be read.
#[derive(Default)]
pub(super) struct Totals {
    /// By bus and rule. A bus's own counts have an empty rule.
    buses: BTreeMap<String, BTreeMap<String, Values>>,
    queues: BTreeMap<String, Values>,
    seconds: f64,
}

/// The counts of one bus, rule or queue.
#[derive(Clone, Copy)]
pub(super) struct Counts<'a>(Option<&'a Values>);

impl Totals {
    pub(super) fn of(response: GetMetricTotalsResponse) -> Self {
        let mut totals = Self { seconds: response.seconds, ..Self::default() };
        for it in response.totals {
            if it.queue_name.is_empty() {
                totals.buses.entry(it.event_bus_name).or_default().insert(it.rule, it.values);
            } else {
                totals.queues.insert(it.queue_name, it.values);
            }
        }
        totals
    }

    pub(super) fn bus(&self, bus: &str) -> Counts<'_> {
        self.rule(bus, "")
    }

    pub(super) fn rule(&self, bus: &str, rule: &str) -> Counts<'_> {
        Counts(self.buses.get(bus).and_then(|rules| rules.get(rule)))
    }

    /// The rules of a bus that have counts.
    pub(super) fn rules(&self, bus: &str) -> impl Iterator<Item = &String> {
        self.buses.get(bus).into_iter().flat_map(BTreeMap::keys).filter(|rule| !rule.is_empty())
    }

    pub(super) fn queue(&self, queue: &str) -> Counts<'_> {
        Counts(self.queues.get(queue))
    }

    /// The length of the window; 0 if the totals are missing.
    pub(super) const fn seconds(&self) -> f64 {
        self.seconds
    }

    pub(super) fn per_second(&self, count: u64) -> Option<f64> {
        (self.seconds > 0.0).then(|| count as f64 / self.seconds)
    }
}

impl Counts<'_> {
    pub(super) fn get(self, metric: &str) -> u64 {
        self.0.and_then(|values| values.get(metric)).copied().unwrap_or_default()
    }

    fn problem(self, metric: &str, severity: Severity, words: &str, cause: &str) -> Option<Problem> {
        let count = self.get(metric);
        (count > 0).then(|| Problem::new(severity, format!("{} {words}", format::count(count)), cause))
    }

    /// What went wrong before the events reached a rule.
    pub(super) fn arrival_problem(self) -> Option<Problem> {
        self.problem(REFUSED, Severity::Bad, "refused", "The bus did not accept these events.")
            .or_else(|| self.problem(QUARANTINED, Severity::Bad, "quarantined", "A validator found them invalid."))
            .or_else(|| self.problem(UNMATCHED, Severity::Warning, "unmatched", "No rule with a target matched them."))
    }

    pub(super) fn delivery_problem(self) -> Option<Problem> {
        let age = self.get(BACKLOG_AGE);
        let stuck = || {
            let cause = format!("The oldest delivery has waited for {}.", format::duration(age));
            self.problem(PENDING, Severity::Bad, "waiting", &cause).filter(|_| age >= WAITING_LIMIT_SECONDS)
        };
        let given_up = "These deliveries are not tried again. Each event's page shows why.";
        self.problem(FAILED, Severity::Bad, "failed", given_up)
            .or_else(stuck)
            .or_else(|| self.problem(RETRIED, Severity::Warning, "retried", "A target did not accept these at once."))
    }

    /// The rank of a bus or a rule.
    pub(super) fn rank(self) -> Rank {
        let problems = [self.arrival_problem(), self.delivery_problem()];
        let severity = problems.into_iter().flatten().map(|it| it.severity).max();
        Rank { severity, count: self.get(PUT).max(self.get(MATCHED)) }
    }
}
