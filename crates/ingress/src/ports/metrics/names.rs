//! The metrics of accounts, buses, rules and queues, with their names in the API and in Prometheus.

use bascule_api::v1::Statistic;

/// What a series describes. An account includes its buses, and a bus its rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// An account.
    Account,
    /// A bus.
    Bus,
    /// A rule.
    Rule,
    /// A queue. Its metrics exist for no other level.
    Queue,
}

impl Level {
    /// Every level, the widest first.
    pub const ALL: [Self; 4] = [Self::Account, Self::Bus, Self::Rule, Self::Queue];

    /// Its name in messages, which is also its label in Prometheus.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Account => "account",
            Self::Bus => "bus",
            Self::Rule => "rule",
            Self::Queue => "queue",
        }
    }
}

/// What kind of measurements a metric has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricKind {
    /// Occurrences. A counter in Prometheus.
    Count,
    /// One duration per occurrence. A histogram in Prometheus, in seconds.
    Milliseconds,
    /// One size per occurrence. A histogram in Prometheus.
    Bytes,
    /// A number that each shard group's leader samples. The groups are added up. A gauge in Prometheus.
    Backlog,
    /// Seconds that each shard group's leader samples. The highest counts. A gauge in Prometheus.
    BacklogAge,
}

impl MetricKind {
    /// The unit, as CloudWatch spells it.
    #[must_use]
    pub const fn unit(self) -> &'static str {
        match self {
            Self::Count | Self::Backlog => "Count",
            Self::Milliseconds => "Milliseconds",
            Self::Bytes => "Bytes",
            Self::BacklogAge => "Seconds",
        }
    }

    /// The statistics that have a meaning for it, the default first.
    const fn statistics(self) -> &'static [Statistic] {
        use Statistic::{Average, Maximum, Minimum, SampleCount, Sum};
        match self {
            Self::Count => &[Sum],
            Self::Milliseconds | Self::Bytes => &[Average, Minimum, Maximum, Sum, SampleCount],
            Self::Backlog | Self::BacklogAge => &[Maximum, Average, Minimum],
        }
    }

    /// Whether the leaders of shard groups sample it.
    #[must_use]
    pub const fn is_gauge(self) -> bool {
        matches!(self, Self::Backlog | Self::BacklogAge)
    }
}

/// The description of a metric.
#[derive(Debug, Clone, Copy)]
pub struct Definition {
    /// Its name in the API.
    pub name: &'static str,
    /// Its kind.
    pub kind: MetricKind,
    /// It exists for this level and those that include it.
    pub narrowest: Level,
    /// Its meaning, without a full stop.
    pub description: &'static str,
    /// Its names in Prometheus, which contain their level. A level that a query can derive from another has none.
    pub prometheus: &'static [&'static str],
}

impl Definition {
    /// Whether the metric is kept for this level.
    #[must_use]
    pub fn exists_for(&self, level: Level) -> bool {
        level == self.narrowest || (level < self.narrowest && self.narrowest != Level::Queue)
    }
}

macro_rules! metrics {
    ($($name:ident $kind:ident $level:ident $description:literal $prometheus:tt;)+) => {
        /// A metric. Its number is stored and sent between nodes, so add new ones at the end.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Metric { $(#[doc = $description] $name,)+ }

        impl Metric {
            /// Every metric, in the order of their numbers.
            pub const ALL: &'static [Self] = &[$(Self::$name,)+];

            /// Its description.
            #[must_use]
            pub const fn definition(self) -> &'static Definition {
                match self {
                    $(Self::$name => &Definition {
                        name: stringify!($name),
                        kind: MetricKind::$kind,
                        narrowest: Level::$level,
                        description: $description,
                        prometheus: &$prometheus,
                    },)+
                }
            }
        }
    };
}

metrics! {
    EventsPublished Count Bus "Accepted events, also forwarded ones, but not those that Bascule itself creates"
        ["bascule_bus_events_published_total"];
    UnmatchedEvents Count Bus "Published events that matched no enabled rule with a target, even if archived"
        ["bascule_bus_unmatched_events_total"];
    RefusedEvents Count Bus "Authorized entries that failed, and forwarded events that a validator rejected"
        ["bascule_bus_refused_events_total"];
    MatchedEvents Count Rule "Events that matched the rule, or any rule of the bus"
        ["bascule_bus_matched_events_total", "bascule_rule_matched_events_total"];
    TriggeredRules Count Rule "Matches of an event with a rule"
        ["bascule_bus_triggered_rules_total"];
    InvocationsCreated Count Rule "Deliveries created for matches, one per target"
        ["bascule_bus_invocations_created_total", "bascule_rule_invocations_created_total"];
    Invocations Count Rule "Deliveries that succeeded or failed permanently"
        ["bascule_bus_invocations_total", "bascule_rule_invocations_total"];
    FailedInvocations Count Rule "Deliveries that failed permanently, including those stopped as a loop"
        ["bascule_bus_failed_invocations_total", "bascule_rule_failed_invocations_total"];
    InvocationAttempts Count Rule "Attempts to deliver, including retries"
        ["bascule_bus_invocation_attempts_total", "bascule_rule_invocation_attempts_total"];
    SuccessfulInvocationAttempts Count Rule "Attempts that the target accepted"
        ["bascule_bus_successful_invocation_attempts_total", "bascule_rule_successful_invocation_attempts_total"];
    RetryInvocationAttempts Count Rule "Attempts after a delivery's first"
        ["bascule_bus_retry_invocation_attempts_total", "bascule_rule_retry_invocation_attempts_total"];
    ThrottledRules Count Rule "Waits for a target's rate limit, at most one a second per shard group"
        ["bascule_bus_throttled_rules_total", "bascule_rule_throttled_rules_total"];
    InvocationsSentToDlq Count Rule "Failed deliveries that went to a dead-letter queue"
        ["bascule_bus_invocations_sent_to_dlq_total", "bascule_rule_invocations_sent_to_dlq_total"];
    InvocationsFailedToBeSentToDlq Count Rule "Failed deliveries whose dead-letter queue was unusable"
        ["bascule_bus_invocations_failed_to_be_sent_to_dlq_total", "bascule_rule_invocations_failed_to_be_sent_to_dlq_total"];
    IngestionToInvocationStartLatency Milliseconds Rule "From arrival to the start of the first attempt"
        ["bascule_bus_start_latency_seconds", "bascule_rule_start_latency_seconds"];
    IngestionToInvocationCompleteLatency Milliseconds Rule "From arrival to the end of the first attempt"
        ["bascule_bus_complete_latency_seconds", "bascule_rule_complete_latency_seconds"];
    IngestionToInvocationSuccessLatency Milliseconds Rule "From arrival to the end of the successful attempt"
        ["bascule_bus_success_latency_seconds", "bascule_rule_success_latency_seconds"];
    PendingEvents Backlog Rule "Deliveries that wait, one per event and target"
        ["bascule_bus_pending_events", "bascule_rule_pending_events"];
    ApproximateBacklogAge BacklogAge Rule "Age of the oldest event that waits for a target"
        ["bascule_bus_backlog_age_seconds", "bascule_rule_backlog_age_seconds"];
    PutEventsApproximateCallCount Count Account "PutEvents calls by the account, except dry runs"
        ["bascule_account_put_calls_total"];
    PutEventsApproximateSuccessCount Count Account "PutEvents calls that got a result for each entry"
        ["bascule_account_put_successful_calls_total"];
    PutEventsApproximateFailedCount Count Account "PutEvents calls that failed as a whole"
        ["bascule_account_put_failed_calls_total"];
    PutEventsApproximateThrottledCount Count Account "PutEvents calls that were wholly or partly throttled"
        ["bascule_account_put_throttled_calls_total"];
    PutEventsEntriesCount Count Account "Entries in all PutEvents calls of the account"
        ["bascule_account_put_entries_total"];
    PutEventsFailedEntriesCount Count Account "Entries that were denied, refused, or part of a failed call"
        ["bascule_account_put_failed_entries_total"];
    PutEventsLatency Milliseconds Account "Duration of a PutEvents call"
        ["bascule_account_put_latency_seconds"];
    PutEventsRequestSize Bytes Account "Size of a PutEvents request, as protobuf"
        ["bascule_account_put_request_bytes"];
    InvalidEvents Count Bus "Events that a validator found invalid, in any mode"
        ["bascule_bus_invalid_events_total"];
    QuarantinedEvents Count Bus "Invalid events that became dead letters of the bus"
        ["bascule_bus_quarantined_events_total"];
    ApproximateNumberOfMessagesVisible Backlog Queue "Messages that can be received"
        ["bascule_queue_visible_messages"];
    ApproximateNumberOfMessagesNotVisible Backlog Queue "Messages in flight: received, and still hidden"
        ["bascule_queue_in_flight_messages"];
    ApproximateNumberOfMessagesDelayed Backlog Queue "Messages whose delay has not ended"
        ["bascule_queue_delayed_messages"];
    ApproximateAgeOfOldestMessage BacklogAge Queue "Time since the oldest undeleted message was first sent"
        ["bascule_queue_backlog_age_seconds"];
    ApproximateNumberOfDeadLetters Backlog Queue "Messages in the queue, if it is a dead-letter queue"
        ["bascule_queue_dead_letters"];
    NumberOfMessagesSent Count Queue "Messages that the queue got, also from rules, moves and redrive policies" [];
    NumberOfMessagesReceived Count Queue "Receives of a message by a consumer, including repeated ones" [];
    NumberOfMessagesDeleted Count Queue "Messages that a consumer deleted" [];
    NumberOfMessagesFailed Count Queue "Failures that consumers reported" [];
}

impl Metric {
    /// The statistics that it has, the default first.
    #[must_use]
    pub const fn statistics(self) -> &'static [Statistic] {
        use Statistic::{Average, Maximum, Minimum, P50, P99, SampleCount, Sum};
        match self {
            Self::IngestionToInvocationSuccessLatency => &[Average, Minimum, Maximum, Sum, SampleCount, P50, P99],
            _ => self.definition().kind.statistics(),
        }
    }

    /// Finds a metric by name. Case is ignored, because AWS spells some names in two ways.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|metric| metric.definition().name.eq_ignore_ascii_case(name))
    }
}
