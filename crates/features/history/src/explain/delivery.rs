//! Explains the delivery of an event to one target, from its record and its present state.

use std::sync::Arc;

use bascule_api::time::timestamp;
use bascule_api::v1::{
    DeliveryAttempt, DeliveryAttemptResult, Diagnosis, DiagnosisReason as Reason, EventOutcome, ExplainedDelivery,
};
use bascule_model::arn::Arn;
use bascule_model::id::EventId;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::shard::{Attempt, AttemptResult, DetachReason, FinalStatus, KeyHead};
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::query::TargetBacklog;
use bascule_targets::code::DeadLetterCode;
use bascule_view::{Lane, View};

use super::in_queue::InQueue;
use super::live::{Leader, Live};
use super::reasons::{Names, labelled, quote};
use super::webhooks;
use crate::record::{EndRecord, EventRecord, TargetName};

/// One delivery, and all that is known about it.
pub(super) struct Delivery<'a> {
    pub(super) view: &'a View,
    pub(super) record: &'a EventRecord,
    pub(super) target: &'a TargetName,
    pub(super) live: &'a Live,
    /// The event's id and its bus.
    pub(super) names: Names<'a>,
    pub(super) bus_arn: &'a str,
}

/// Returns the end of a delivery. That of a deleted rule's deliveries is recorded under the rule's uid.
pub(super) fn end_of<'a>(record: &'a EventRecord, target: &TargetName) -> Option<&'a EndRecord> {
    let under = |uid: u64| record.ends.iter().rfind(|end| end.target == uid);
    under(target.uid).or_else(|| under(target.rule_uid))
}

/// Returns a recorded target with the ARN that it has now, if its delivery was still pending when the target changed.
pub(super) fn with_current_arn(view: &View, record: &EventRecord, target: &TargetName) -> TargetName {
    let is_followed = |lane: &&Arc<Lane>| end_of(record, target).is_none_or(|end| end.at_ms >= lane.changed.0);
    match view.lane(Uid(target.uid)).filter(|lane| lane.changed.0 > 0).filter(is_followed) {
        Some(lane) => TargetName { target_arn: lane.target.arn.to_string(), ..target.clone() },
        None => target.clone(),
    }
}

fn attribute<'a>(end: &'a EndRecord, name: &str) -> &'a str {
    end.attributes.iter().find(|attribute| attribute.name == name).map_or("", |attribute| attribute.value.as_str())
}

impl Delivery<'_> {
    pub(super) fn explain(&self) -> ExplainedDelivery {
        let end = end_of(self.record, self.target);
        let diagnosis = end.map_or_else(|| self.without_end(), |end| self.ended(end));
        let is_planned = matches!(diagnosis.reason(), Reason::Retrying | Reason::QueueFull);
        let is_forwarded = diagnosis.reason() == Reason::Forwarded;
        let local_bus = self.arn().filter(|arn| is_forwarded && self.view.bus_of(arn).is_some());
        let letter = end.filter(|end| end.status() == FinalStatus::DeadLettered);
        ExplainedDelivery {
            rule_name: self.names().rule.to_owned(),
            target_id: self.target.target_id.clone(),
            target_arn: self.target.target_arn.clone(),
            diagnosis: Some(diagnosis),
            attempts: self.attempts().map(attempt_to_api).collect(),
            next_attempt_time: self.next_attempt().filter(|_| is_planned).map(timestamp),
            end_time: end.map(|end| timestamp(Millis(end.at_ms))),
            dead_letter_arn: letter.and_then(|end| self.letter_arn(end)).unwrap_or_default(),
            error_code: end.map_or("", |end| attribute(end, "ERROR_CODE")).to_owned(),
            forwarded_to_arn: local_bus.map(|arn| arn.to_string()).unwrap_or_default(),
            message_steps: self.in_queue().to_api(),
            receive_count: self.in_queue().receive_count(),
        }
    }

    const fn in_queue(&self) -> InQueue<'_> {
        InQueue { view: self.view, record: self.record, target: self.target.uid }
    }

    fn attempts(&self) -> impl DoubleEndedIterator<Item = &Attempt> {
        self.record.attempts.iter().filter(|attempt| attempt.target == self.target.uid)
    }

    fn last_attempt(&self) -> Option<&Attempt> {
        self.attempts().next_back()
    }

    fn next_attempt(&self) -> Option<Millis> {
        let stored = match &self.live.leader {
            Leader::Pending { parked: Some(parked), .. } => parked.due_ms,
            _ => 0,
        };
        let due_ms = stored.max(self.last_attempt().map_or(0, |attempt| attempt.next_ms));
        (due_ms > 0).then_some(Millis(due_ms))
    }

    fn arn(&self) -> Option<Arn> {
        Arn::parse("Arn", &self.target.target_arn).ok()
    }

    fn names(&self) -> Names<'_> {
        let TargetName { rule_name, target_id, target_arn, .. } = self.target;
        let rule = if self.names.group.is_empty() { rule_name } else { self.names.rule };
        Names { rule, target: target_id, arn: target_arn, ..self.names }
    }

    fn say(&self, outcome: EventOutcome, reason: Reason, detail: &str) -> Diagnosis {
        let mut diagnosis = self.names().diagnosis(outcome, reason, detail);
        if matches!(reason, Reason::Retrying | Reason::TargetRefused | Reason::TargetMissing | Reason::RetriesExhausted)
            && let Some(advice) = self.webhook_advice()
        {
            diagnosis.advice = advice;
        }
        diagnosis
    }

    fn webhook_advice(&self) -> Option<String> {
        let account = self.view.bus_by_uid(Uid(self.record.bus))?.account;
        webhooks::advice(self.view, account, &self.arn()?, self.last_attempt()?)
    }

    fn ended(&self, end: &EndRecord) -> Diagnosis {
        match end.status() {
            FinalStatus::Delivered => self.delivered(),
            FinalStatus::DeadLettered => self.dead_letter(end),
            FinalStatus::Expired => self.say(EventOutcome::Dropped, Reason::DeadLetterDropped, &self.error(end)),
            FinalStatus::Undecryptable => self.say(EventOutcome::Dropped, Reason::Undecryptable, ""),
            FinalStatus::Cancelled if end.reason == "queue-gone" => {
                self.say(EventOutcome::Cancelled, Reason::QueueDeleted, "")
            }
            FinalStatus::Cancelled if end.reason == "rule-gone" => {
                self.say(EventOutcome::Cancelled, Reason::RuleDeleted, "")
            }
            FinalStatus::Cancelled => self.removed(),
            FinalStatus::Unspecified => self.say(EventOutcome::Unknown, Reason::ResultNotRecorded, ""),
        }
    }

    fn delivered(&self) -> Diagnosis {
        let Some(bus) = self.arn().filter(|arn| arn.resource_of("events", "event-bus").is_some()) else {
            return self.in_queue().diagnosis(self.names()).unwrap_or_else(|| self.accepted());
        };
        let mut diagnosis = self.say(EventOutcome::Delivered, Reason::Forwarded, &format!("That bus is `{bus}`."));
        if self.view.bus_of(&bus).is_none() {
            let advice =
                " Use a `--context` for {region}. A bus in AWS has no such history, and gives the event a new id.";
            diagnosis.advice.push_str(&self.names().fill(advice));
        }
        diagnosis
    }

    /// Explains a delivery of which nothing more is known.
    fn accepted(&self) -> Diagnosis {
        let account = self.view.bus_by_uid(Uid(self.record.bus)).map(|bus| bus.account);
        let queue = self.arn().and_then(|arn| self.view.queue_of(&arn)).filter(|queue| Some(queue.account) == account);
        let Some(name) = queue.filter(|_| self.view.has(Feature::HandlerErrors)).map(|queue| &queue.settings.name)
        else {
            return self.say(EventOutcome::Delivered, Reason::Delivered, "");
        };
        let is_fifo = queue.is_some_and(|queue| queue.is_fifo());
        let waits = if is_fifo { " It waits until the earlier messages of its group are deleted." } else { "" };
        let detail = format!("No receive of its message in `{name}` is recorded.{waits}");
        let advice = format!("`bascule queue status {name}` shows who consumes the queue, and what holds it up.");
        Diagnosis { advice, ..self.say(EventOutcome::Delivered, Reason::Delivered, &detail) }
    }

    fn removed(&self) -> Diagnosis {
        let is_rule_gone = self.target.rule_uid != 0 && self.view.rule(Uid(self.target.rule_uid)).is_none();
        self.say(EventOutcome::Cancelled, if is_rule_gone { Reason::RuleDeleted } else { Reason::TargetRemoved }, "")
    }

    /// A delivery that only waited has no error of its own, but its last attempt says why it waited.
    fn error(&self, end: &EndRecord) -> String {
        let waited = self.last_attempt().map_or("", |attempt| attempt.message.as_str());
        let message = Some(attribute(end, "ERROR_MESSAGE")).filter(|message| !message.is_empty());
        labelled("Last error", attribute(end, "ERROR_CODE"), message.unwrap_or(waited))
    }

    fn dead_letter(&self, end: &EndRecord) -> Diagnosis {
        let reason = match (attribute(end, "EXHAUSTED_RETRY_CONDITION"), DeadLetterCode::parse(&end.reason)) {
            ("MaximumRetryAttempts", _) => Reason::RetriesExhausted,
            ("MaximumEventAgeInSeconds", _) => Reason::EventExpired,
            (_, Some(DeadLetterCode::GivenUp)) => Reason::GivenUp,
            (_, Some(DeadLetterCode::NoResource)) => Reason::TargetMissing,
            (_, Some(DeadLetterCode::InvalidJson)) => Reason::TransformFailed,
            (_, Some(DeadLetterCode::InvalidParameter)) => Reason::RequestInvalid,
            (_, Some(DeadLetterCode::ThirdAccountHopDetected)) => Reason::HopLimit,
            (_, Some(DeadLetterCode::ThirdRegionHopDetected)) => Reason::RegionHopLimit,
            _ => Reason::TargetRefused,
        };
        let has_queue = self.view.lane(Uid(self.target.uid)).is_some_and(|lane| lane.target.dead_letter.is_some());
        let (owner, flag) = match self.names.group {
            "" => ("bus", "--bus {bus}"),
            _ => ("schedule group", "--schedule-group {group}"),
        };
        let place = match (end.queue, self.letter_arn(end)) {
            (0, _) if has_queue => {
                format!("The dead letter went to the {owner}, not to the target's dead-letter queue.")
            }
            (0, _) => format!("The dead letter went to the {owner}'s list of dead letters."),
            (_, Some(queue)) => format!("The dead letter went to `{queue}`."),
            (_, None) => "The dead letter went to a queue that has been deleted since.".to_owned(),
        };
        let mut diagnosis = self.say(EventOutcome::DeadLettered, reason, &format!("{} {place}", self.error(end)));
        let from = match end.queue {
            0 => Some(flag.to_owned()),
            _ => self.letter_arn(end).map(|queue| format!("--queue {queue}")),
        };
        if let Some(from) = from.filter(|_| !matches!(reason, Reason::HopLimit | Reason::RegionHopLimit)) {
            diagnosis.advice += &self.names.fill(&format!(" Then run `bascule dead-letter redrive {{id}} {from}`."));
            if reason == Reason::TargetMissing && self.names.group.is_empty() && self.webhook_advice().is_none() {
                diagnosis.advice +=
                    &self.names().fill(" If you removed the target and put it again, add --fallback-target {target}.");
            }
        }
        diagnosis
    }

    fn letter_arn(&self, end: &EndRecord) -> Option<String> {
        if end.queue == 0 {
            return Some(self.bus_arn.to_owned());
        }
        let queue = self.view.queue_by_uid(Uid(end.queue))?;
        let scope = self.view.cluster.as_ref()?.scope.of_account(queue.account);
        Some(Arn::queue(&scope, &queue.settings.name).to_string())
    }

    fn without_end(&self) -> Diagnosis {
        if self.last_attempt().is_some_and(|attempt| attempt.result() == AttemptResult::Delivered) {
            return self.delivered();
        }
        if self.view.lane(Uid(self.target.uid)).is_none() {
            return self.removed();
        }
        let parked = match &self.live.leader {
            Leader::Ended => return self.say(EventOutcome::Unknown, Reason::ResultNotRecorded, ""),
            Leader::Pending { parked, .. } => parked.as_ref().filter(|parked| parked.attempts > 0),
            Leader::Blocked(head) if self.live.obstacle.is_none() => return self.blocked(head),
            Leader::Blocked(_) | Leader::NotAsked | Leader::Silent => None,
        };
        let has_failed = parked.is_some() || self.attempts().any(|attempt| attempt.result() == AttemptResult::Failed);
        let (reason, detail) = match (&self.live.obstacle, &self.live.leader, self.of_last_attempt(), parked) {
            (Some((reason, why)), ..) => (*reason, labelled("Cause", "", why)),
            (_, Leader::Silent, ..) => (Reason::NoLeader, String::new()),
            (_, _, Some(found), _) => found,
            (_, _, _, Some(parked)) => (Reason::Retrying, labelled("Last error", &parked.fault, "")),
            (_, Leader::Pending { backlog, .. }, ..) => self.of_backlog(backlog),
            _ => (Reason::InProgress, String::new()),
        };
        self.say(if has_failed { EventOutcome::Retrying } else { EventOutcome::Pending }, reason, &detail)
    }

    /// The advice is about the event that blocks.
    fn blocked(&self, head: &KeyHead) -> Diagnosis {
        let id = EventId::from_slice(&head.event_id).unwrap_or_default().to_string();
        let error = labelled("Its last error", &head.reference.fault, "");
        let detail = format!("That is event {id}. Events waiting for it: {}. {error}", head.followers);
        let other = self.view.lane(Uid(head.other_target));
        let other = other.and_then(|lane| Some((self.view.rule(lane.rule)?.name.as_str(), lane.target.id.as_str())));
        let (rule, target) = other.unwrap_or((self.names().rule, self.names().target));
        Names { id: &id, rule, target, ..self.names() }.diagnosis(EventOutcome::Pending, Reason::KeyBlocked, &detail)
    }

    fn of_last_attempt(&self) -> Option<(Reason, String)> {
        let attempt = self.last_attempt()?;
        let reason = match attempt.result() {
            AttemptResult::Failed if attempt.code == DeadLetterCode::ResourceLimitExceeded.as_str() => {
                Reason::QueueFull
            }
            AttemptResult::Failed => Reason::Retrying,
            AttemptResult::Unreachable => Reason::RegionUnreachable,
            AttemptResult::Denied => Reason::PermissionDenied,
            AttemptResult::KeyUnavailable => Reason::KeyUnavailable,
            AttemptResult::Postponed => Reason::NodeProblem,
            // The end follows with the next checkpoint.
            AttemptResult::Delivered
            | AttemptResult::Refused
            | AttemptResult::Undecryptable
            | AttemptResult::Unspecified => Reason::InProgress,
        };
        let mut detail = labelled("Last error", &attempt.code, &attempt.message);
        if let Leader::Pending { backlog, .. } = &self.live.leader
            && reason == Reason::Retrying
            && backlog.last_attempts.as_ref().is_some_and(|last| last.is_breaker_open)
        {
            detail.push_str(" The target's circuit breaker is open, so the next attempt may come later than planned.");
        }
        Some((reason, detail))
    }

    /// Explains why an event has had no attempt.
    fn of_backlog(&self, backlog: &TargetBacklog) -> (Reason, String) {
        if let Some(last) = backlog.last_attempts.as_ref().filter(|last| last.is_breaker_open) {
            let is_forwarder = self.arn().is_some_and(|arn| {
                arn.resource_of("events", "event-bus").is_some() && self.view.link(arn.region()).is_some()
            });
            let reason = if is_forwarder { Reason::RegionUnreachable } else { Reason::CircuitOpen };
            return (reason, labelled("Last error of the target", &last.error_code, &last.error_message));
        }
        let waiting = format!("{} events are pending for it in this event's shard group.", backlog.pending);
        match (backlog.current_detach_reason(), self.live.rate.filter(|rate| backlog.pending > u64::from(*rate))) {
            (Some(DetachReason::Key), _) => (Reason::KeyUnavailable, String::new()),
            (_, Some(rate)) => (Reason::RateLimited, format!("The limit is {rate} a second, and {waiting}")),
            (Some(_), None) if backlog.pending > 1 => (Reason::Backlog, waiting),
            _ => (Reason::InProgress, String::new()),
        }
    }
}

fn attempt_to_api(attempt: &Attempt) -> DeliveryAttempt {
    let result = match attempt.result() {
        AttemptResult::Unspecified => DeliveryAttemptResult::Unspecified,
        AttemptResult::Delivered => DeliveryAttemptResult::Delivered,
        AttemptResult::Failed => DeliveryAttemptResult::Failed,
        AttemptResult::Refused => DeliveryAttemptResult::Refused,
        AttemptResult::Unreachable => DeliveryAttemptResult::Unreachable,
        AttemptResult::Denied => DeliveryAttemptResult::Denied,
        AttemptResult::KeyUnavailable => DeliveryAttemptResult::KeyUnavailable,
        AttemptResult::Undecryptable => DeliveryAttemptResult::Undecryptable,
        AttemptResult::Postponed => DeliveryAttemptResult::Postponed,
    };
    DeliveryAttempt {
        number: attempt.number,
        start_time: Some(timestamp(Millis(attempt.started_ms))),
        latency_ms: attempt.took_ms,
        result: result.into(),
        http_status: attempt.http_status,
        error_code: attempt.code.clone(),
        error_message: quote(&attempt.message),
    }
}
