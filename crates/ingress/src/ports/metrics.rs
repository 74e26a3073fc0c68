//! The port through which handlers and alarms read the metrics of accounts, buses, rules and queues.
//!
//! In: queries; the outcomes of PutEvents calls.
//! Out: one value per period, added up over all nodes; the names of the metrics.
//! Never: decides who may read a metric.

mod names;

use std::collections::BTreeMap;

use bascule_model::ambient::PortFuture;
use bascule_model::fault::Fault;
use bascule_model::name::{AccountId, BusName, QueueName, RuleName};
use bascule_model::time::Millis;
use bascule_model::uid::{NodeId, Uid};

pub use bascule_api::v1::Statistic;
pub use names::{Definition, Level, Metric, MetricKind};

/// The shortest period. Every period is a multiple of it.
pub const PERIOD_STEP_S: u32 = 10;
/// The longest period.
pub const PERIOD_LIMIT_S: u32 = 86_400;
/// Maximum periods in the range of one query.
pub const QUERY_LIMIT_PERIODS: u64 = 1_440;
/// Maximum queries in one read.
pub const READ_LIMIT_QUERIES: usize = 100;

/// Asks for one metric of an account, bus, rule or queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetricQuery {
    /// The account. A rule belongs to the account of its bus, whichever account created it.
    pub account: AccountId,
    /// The metric's name, in any case.
    pub metric: String,
    /// The name of a bus. `None` means the whole account, or the default bus if there is a rule.
    pub bus: Option<String>,
    /// The name of a rule.
    pub rule: Option<String>,
    /// The name of a queue, instead of a bus or rule.
    pub queue: Option<String>,
    /// `Unspecified` means the metric's default.
    pub statistic: Statistic,
    /// Periods start at multiples of this since 1970. Whole hours reach back 14 days, whole minutes three hours to a
    /// day, and others 15 minutes to an hour.
    pub period_s: u32,
    /// A time in the first period.
    pub from: Millis,
    /// Only periods that start before this.
    pub to: Millis,
}

impl MetricQuery {
    /// What the query is about.
    #[must_use]
    pub const fn level(&self) -> Level {
        match (&self.bus, &self.rule) {
            _ if self.queue.is_some() => Level::Queue,
            (_, Some(_)) => Level::Rule,
            (Some(_), None) => Level::Bus,
            (None, None) => Level::Account,
        }
    }
}

/// The answer to a [`MetricQuery`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MetricData {
    /// The start and value of each period, oldest first. A count is 0 in a quiet period that a node observed. Periods
    /// that no node observed are absent, and so are those without a measurement of a latency or size. A bus or rule
    /// that does not exist has no points.
    pub points: Vec<(Millis, f64)>,
    /// The nodes that did not answer, and why.
    pub silent: Vec<(NodeId, String)>,
    /// What else the points lack, in sentences for the user.
    pub notes: Vec<String>,
    /// Whether measurements are known to be missing, so that the values may be too low.
    pub is_partial: bool,
}

/// Recent totals of all buses, rules and queues of an account.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Totals {
    /// The sum of each count, and the latest sample of each backlog. Zeros are left out.
    pub values: BTreeMap<(Level, Uid), BTreeMap<Metric, u64>>,
    /// How long the counted time is.
    pub span_ms: u64,
    /// What the values lack, in sentences for the user.
    pub notes: Vec<String>,
}

/// A PutEvents call that has ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PutCall {
    /// The caller's account.
    pub account: AccountId,
    /// The entries in the request.
    pub entries: u64,
    /// The entries that were not accepted, which is all of them if the call failed.
    pub failed_entries: u64,
    /// The size of the request.
    pub size_bytes: u64,
    /// How long it took.
    pub took_ms: u64,
    /// Whether the call as a whole was refused or failed.
    pub is_failed: bool,
    /// Whether a rate limit refused the call or one of its entries.
    pub is_throttled: bool,
}

/// Keeps this node's metrics, and reads those of the cluster.
pub trait MetricSource: Send + Sync {
    /// Answers up to [`READ_LIMIT_QUERIES`] queries in one round trip, in their order. A query that [`check_query`]
    /// refuses gets no points and a note.
    fn read<'a>(&'a self, queries: &'a [MetricQuery]) -> PortFuture<'a, Vec<MetricData>>;

    /// Returns the totals of counts and backlogs since the start of the period that was `window_s` ago.
    fn totals<'a>(&'a self, account: AccountId, metrics: &'a [Metric], window_s: u32) -> PortFuture<'a, Totals>;

    /// Counts a PutEvents call. Never blocks.
    fn count_put(&self, _call: &PutCall) {}
}

/// Validates a query, and returns its metric and the statistic to use. The bus and rule need not exist.
///
/// # Errors
/// Fails with [`Fault::Invalid`] for the field `MetricName`, `Statistic`, `PeriodSeconds` or `StartTime`, or for a name.
pub fn check_query(query: &MetricQuery) -> Result<(Metric, Statistic), Fault> {
    let unknown = || Fault::invalid("MetricName", "it must be a name from `bascule metric list`", &query.metric);
    let metric = Metric::parse(&query.metric).ok_or_else(unknown)?;
    let Definition { name, narrowest, .. } = *metric.definition();
    query.bus.as_deref().map(BusName::parse).transpose()?;
    query.rule.as_deref().map(RuleName::parse).transpose()?;
    if let Some(queue) = &query.queue {
        QueueName::parse(queue)?;
        if query.bus.is_some() || query.rule.is_some() {
            return Err(Fault::invalid("QueueName", "it must be empty if a bus or rule is given", queue));
        }
    }
    if !metric.definition().exists_for(query.level()) {
        let reason = format!("it is not kept per {}, only per {}", query.level().word(), narrowest.word());
        return Err(Fault::invalid("MetricName", reason, name));
    }
    let has = |it: &Statistic| query.statistic == Statistic::Unspecified || *it == query.statistic;
    let Some(statistic) = metric.statistics().iter().copied().find(has) else {
        let word = |it: &Statistic| it.as_str_name().trim_start_matches("STATISTIC_");
        let known: Vec<&str> = metric.statistics().iter().map(word).collect();
        let reason = format!("for {name} it must be {}", known.join(" or "));
        return Err(Fault::invalid("Statistic", reason, word(&query.statistic)));
    };
    if !(1..=PERIOD_LIMIT_S).contains(&query.period_s) || !query.period_s.is_multiple_of(PERIOD_STEP_S) {
        let reason = format!("it must be a multiple of {PERIOD_STEP_S} from {PERIOD_STEP_S} to {PERIOD_LIMIT_S}");
        return Err(Fault::invalid("PeriodSeconds", reason, &query.period_s.to_string()));
    }
    let periods = query.to.since(query.from) / (u64::from(query.period_s) * 1_000);
    if periods > QUERY_LIMIT_PERIODS {
        let reason = format!(
            "the range has {periods} periods and the limit is {QUERY_LIMIT_PERIODS}, so start later or use a longer \
             period"
        );
        return Err(Fault::invalid("StartTime", reason, &query.from.rfc3339_seconds()));
    }
    Ok((metric, statistic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_get_their_default_statistic_or_name_the_invalid_field() {
        use Statistic::{Average, Maximum, Sum, Unspecified};
        let check = |metric: &str, bus: Option<&str>, rule: Option<&str>, statistic, period_s| {
            let (bus, rule) = (bus.map(str::to_owned), rule.map(str::to_owned));
            let (account, metric, from, to) = (AccountId::default(), metric.to_owned(), Millis(0), Millis(86_400_000));
            match check_query(&MetricQuery { account, metric, bus, rule, queue: None, statistic, period_s, from, to }) {
                Ok((_, statistic)) => Ok(statistic),
                Err(Fault::Invalid { field, .. }) => Err(field),
                Err(other) => panic!("{other:?}"),
            }
        };
        for (found, expected) in [
            (check("Invocations", None, Some("r"), Unspecified, 60), Ok(Sum)),
            (check("IngestiontoInvocationStartLatency", Some("b"), None, Unspecified, 60), Ok(Average)),
            (check("PendingEvents", None, None, Unspecified, 86_400), Ok(Maximum)),
            (check("PutEventsLatency", None, None, Maximum, 300), Ok(Maximum)),
            (check("ApproximateAgeOfOldestMessage", None, None, Maximum, 60), Err("MetricName")),
            (check("Invocation", None, None, Sum, 60), Err("MetricName")),
            (check("PutEventsLatency", Some("b"), None, Sum, 60), Err("MetricName")),
            (check("UnmatchedEvents", Some("b"), Some("r"), Sum, 60), Err("MetricName")),
            (check("Invocations", None, None, Average, 60), Err("Statistic")),
            (check("PendingEvents", None, None, Sum, 60), Err("Statistic")),
            (check("Invocations", None, None, Sum, 0), Err("PeriodSeconds")),
            (check("Invocations", None, None, Sum, 65), Err("PeriodSeconds")),
            (check("Invocations", None, None, Sum, 86_410), Err("PeriodSeconds")),
            (check("Invocations", None, None, Sum, 50), Err("StartTime")),
        ] {
            assert_eq!(found, expected.map_err(str::to_owned));
        }
        assert!(check("Invocations", Some("a b"), None, Sum, 60).is_err());
    }
}
