//! Copies what the delivery log needs of a step, so that it can be formatted later.

use std::sync::Arc;

use bytes::Bytes;

use bascule_model::ambient::Clock;
use bascule_model::delivery_log::{LogConfig, LogLevel};
use bascule_model::time::Millis;
use bascule_model::trace::Span;
use bascule_model::uid::{ControlIndex, Uid};
use bascule_routing::steps::{Arrival, ArrivalResult, EventKey, LetterPlace, Step};
use bascule_statemachine::codec::shard::{Attempt, AttemptResult, OriginKind, Stamp};
use bascule_statemachine::shard::quarantine;
use bascule_view::{Lane, Rule, View};

/// What a step and each of its matched rules count in the queue, besides their texts. It is about the size of a record.
const RECORD_BYTES: usize = 512;

/// The ids of a trace and of a span.
pub(super) type TraceIds = ([u8; 16], [u8; 8]);

/// A step, with the settings that its bus had then.
pub(super) struct LoggedStep {
    pub(super) level: LogLevel,
    pub(super) is_full: bool,
    /// Whether its event has or had a customer-managed key.
    pub(super) has_customer_key: bool,
    /// When it ended.
    pub(super) time: Millis,
    pub(super) trace: Option<TraceIds>,
    /// Its error message with what that quotes, once the writer has read it for a log with content.
    pub(super) whole_error: Option<String>,
    pub(super) kind: StepKind,
}

pub(super) enum StepKind {
    Arrived(Arrived),
    Attempted(Attempted),
    GaveUp(GaveUp),
    Throttled(RuleTarget),
    /// The log itself lacks this many steps, for this reason.
    Gap(u64, &'static str),
}

pub(super) struct Arrived {
    pub(super) event: EventKey,
    /// The number of the caller's account, if there is a caller.
    pub(super) caller: Option<u64>,
    pub(super) request_id: String,
    /// The event as JSON, unless it is invalid.
    pub(super) body: Option<Bytes>,
    pub(super) result: Routed,
}

pub(super) enum Routed {
    /// These rules matched, in the view with this index.
    Matched(Vec<Arc<Rule>>, ControlIndex),
    Unmatched,
    Refused(Failure),
}

pub(super) struct Failure {
    pub(super) code: String,
    pub(super) message: String,
}

#[derive(Clone)]
pub(super) struct RuleTarget {
    /// `None` if it was just deleted.
    pub(super) rule: Option<Arc<Rule>>,
    pub(super) lane: Arc<Lane>,
}

#[derive(Clone)]
pub(super) struct Attempted {
    pub(super) target: RuleTarget,
    pub(super) event: EventKey,
    pub(super) attempt: Attempt,
    pub(super) input: Option<Bytes>,
    pub(super) had_customer_key: bool,
}

pub(super) struct GaveUp {
    pub(super) target: RuleTarget,
    pub(super) event: EventKey,
    pub(super) attempts: u32,
    pub(super) failure: Failure,
    pub(super) place: LetterPlace,
    /// The attempt that failed last, if the writer still has it.
    pub(super) last: Option<Box<Attempted>>,
}

impl LoggedStep {
    /// Returns `None` if the step gives no record at the bus's level.
    pub(super) fn of(view: &View, log: &LogConfig, step: Step<'_>, clock: &dyn Clock) -> Option<Self> {
        let logs_success = log.level >= LogLevel::Info;
        let (kind, time, span) = match step {
            Step::Arrived(arrival)
                if logs_success
                    || matches!(arrival.result, ArrivalResult::Refused { .. } | ArrivalResult::Quarantined) =>
            {
                (StepKind::Arrived(Arrived::of(view, arrival)), arrival.ended, arrival.span)
            }
            Step::Attempted(it) if logs_success || it.attempt.result() != AttemptResult::Delivered => {
                let (target, input) = (RuleTarget::of(view, it.lane), it.input.filter(|_| log.is_full).cloned());
                let ended = Millis(it.attempt.started_ms).plus(it.attempt.took_ms.into());
                let attempted = Attempted {
                    target,
                    event: it.event,
                    attempt: it.attempt.clone(),
                    input,
                    had_customer_key: it.had_customer_key,
                };
                (StepKind::Attempted(attempted), ended, it.span)
            }
            Step::GaveUp(it) => {
                let (target, failure) = (RuleTarget::of(view, it.lane), Failure::of(it.code, it.message));
                let (event, attempts, place) = (it.event, it.attempts, it.place);
                (StepKind::GaveUp(GaveUp { target, event, attempts, failure, place, last: None }), clock.wall(), None)
            }
            Step::Throttled(lane) => (StepKind::Throttled(RuleTarget::of(view, lane)), clock.wall(), None),
            _ => return None,
        };
        let trace = span.map(|span: &Span| (span.context.trace_id, span.context.span_id));
        let has_customer_key = match step {
            Step::Arrived(arrival) => arrival.payload.is_some_and(|payload| payload.had_customer_key),
            Step::Attempted(it) => it.had_customer_key,
            // Its error can quote the event, and only its last attempt knows more.
            Step::GaveUp(_) => !view.keys.is_empty(),
            _ => false,
        };
        Some(Self { has_customer_key, level: log.level, is_full: log.is_full, time, trace, whole_error: None, kind })
    }

    /// The note that a log lacks steps.
    pub(super) const fn gap(steps: u64, reason: &'static str, time: Millis) -> Self {
        Self {
            level: LogLevel::Error,
            is_full: false,
            has_customer_key: false,
            time,
            trace: None,
            whole_error: None,
            kind: StepKind::Gap(steps, reason),
        }
    }

    /// Its error message, in the stored form of an `EventText`.
    pub(super) fn stored_error(&self) -> &str {
        match &self.kind {
            StepKind::Arrived(Arrived { result: Routed::Refused(failure), .. })
            | StepKind::GaveUp(GaveUp { failure, .. }) => &failure.message,
            StepKind::Attempted(it) => &it.attempt.message,
            _ => "",
        }
    }

    /// Leaves the content out of its records, and the source, detail type, time and resources too.
    pub(super) fn remove_event(&mut self) {
        self.is_full = false;
        if let StepKind::Arrived(arrived) = &mut self.kind {
            arrived.body = None;
        }
    }

    pub(super) fn size_bytes(&self) -> usize {
        match &self.kind {
            StepKind::Arrived(it) => {
                let result = match &it.result {
                    Routed::Matched(rules, _) => rules.len() * RECORD_BYTES,
                    Routed::Unmatched => 0,
                    Routed::Refused(failure) => failure.message.len(),
                };
                RECORD_BYTES + it.body.as_ref().map_or(0, Bytes::len) + result
            }
            StepKind::Attempted(it) => it.size_bytes(),
            StepKind::GaveUp(it) => RECORD_BYTES + it.failure.message.len(),
            StepKind::Throttled(_) | StepKind::Gap(..) => RECORD_BYTES,
        }
    }
}

impl Arrived {
    fn of(view: &View, arrival: &Arrival<'_>) -> Self {
        let result = match arrival.result {
            ArrivalResult::Stored(stamp) if !(stamp.rules.is_empty() && stamp.direct.is_empty()) => {
                Routed::Matched(matched_rules(view, stamp), ControlIndex(stamp.control_index))
            }
            ArrivalResult::Stored(_) | ArrivalResult::Unmatched => Routed::Unmatched,
            ArrivalResult::Quarantined => {
                Routed::Refused(Failure::of(quarantine::ERROR_CODE, arrival.violation.unwrap_or_default()))
            }
            ArrivalResult::Refused { code, message } => Routed::Refused(Failure::of(code, message)),
        };
        let origin = arrival.origin;
        Self {
            event: arrival.event,
            caller: (origin.kind() == OriginKind::Put || origin.account != 0).then_some(origin.account),
            request_id: origin.request_id.clone(),
            body: arrival.payload.map(|payload| payload.body.clone()),
            result,
        }
    }
}

fn matched_rules(view: &View, stamp: &Stamp) -> Vec<Arc<Rule>> {
    let uids = stamp.rules.iter().copied().chain(stamp.direct.iter().map(|direct| direct.rule));
    let mut rules: Vec<Arc<Rule>> = uids.filter_map(|uid| view.rule(Uid(uid)).cloned()).collect();
    rules.sort_unstable_by_key(|rule| rule.uid);
    rules.dedup_by_key(|rule| rule.uid);
    rules
}

impl Failure {
    fn of(code: &str, message: &str) -> Self {
        Self { code: code.to_owned(), message: message.to_owned() }
    }
}

impl RuleTarget {
    fn of(view: &View, lane: &Lane) -> Self {
        let shared = view.lane(lane.uid).cloned().unwrap_or_else(|| Arc::new(lane.clone()));
        Self { rule: view.rule(lane.rule).cloned(), lane: shared }
    }
}

impl Attempted {
    pub(super) fn size_bytes(&self) -> usize {
        RECORD_BYTES + self.attempt.message.len() + self.input.as_ref().map_or(0, Bytes::len)
    }
}
