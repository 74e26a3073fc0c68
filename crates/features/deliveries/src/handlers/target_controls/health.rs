//! Handles CheckTargetHealth, which combines the check of a target's kind with the state of its deliveries.

use std::sync::Arc;

use bascule_api::admin::v1::HealthStatus::{self, Delayed, Healthy, Unhealthy, Unknown};
use bascule_api::admin::v1::{CheckTargetHealthRequest, CheckTargetHealthResponse, DeliveryState, HealthCheck};
use bascule_api::problems;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_authz::target_authz::DeliveryPermission;
use bascule_ingress::services::Services;
use bascule_ingress::stack::{Authorized, Validated};
use bascule_model::time::Millis;
use bascule_routing::event_text::TextPermit;
use bascule_routing::queue_space::{ReserveError, SizeSources};
use bascule_statemachine::ports::query::QueueSize;
use bascule_targets::outcome::{AttemptOutcome, NEEDS_SUCCESS};
use bascule_targets::{authorization, kinds};
use bascule_view::{Queue, View};

use super::{TargetName, error_of, probe_error};
use crate::Handlers;
use crate::handlers::status::attempts::Verdict;
use crate::handlers::status::{LaneStatus, text_permit};

type Finding = (HealthStatus, String);

/// A queue counts as full if it has no room for this.
const SMALL_EVENT: QueueSize = QueueSize { messages: 1, bytes: 256 };

pub(super) fn check(_: &Authorized, request: CheckTargetHealthRequest) -> Result<TargetName, Refusal> {
    TargetName::parse(&request.event_bus_name, &request.rule, &request.target_id)
}

impl Handlers {
    pub(super) async fn check_target_health(
        &self,
        validated: Validated<TargetName>,
    ) -> Result<CheckTargetHealthResponse, Refusal> {
        let (permit, name) = validated.into_parts();
        let (view, lane) = self.find_target(&permit, &name).await?;
        let permission = authorization::permission(&view, &lane, self.services.clock.wall());
        let texts = text_permit(&permit, &view, lane.bus);
        // Without its permission the rule may neither use the connection nor learn whether the target exists.
        let is_allowed = !matches!(permission, DeliveryPermission::Never(_));
        let is_built_in = kinds::of(&lane.target).is_some_and(|kind| kind.is_built_in());
        let limited_queue = view.queue_of(&lane.target.arn).filter(|queue| is_built_in && queue.has_limit());
        let target = if !is_allowed {
            (Unknown, "not checked, because the rule may not invoke it".to_owned())
        } else if let Some(queue) = limited_queue {
            Box::pin(self.check_room(&view, queue)).await
        } else {
            let checked = self.services.probe.check(Arc::clone(&view), Arc::clone(&lane)).await;
            of_target(checked.map_err(probe_error)?, texts)
        };
        let status = self.describe_lane(&view, &lane, texts).await?;
        // A built-in target without a check depends on nothing outside, so its deliveries show its health.
        let delivers = status.succeeded_ms > 0 && status.shown.pending == 0;
        let target = match target {
            (Unknown, why) if delivers && is_built_in && is_allowed && limited_queue.is_none() => {
                (Healthy, format!("{why}, but it takes its events"))
            }
            other => other,
        };
        // The checks of these kinds show little more than that the server is there.
        let needs_success = kinds::of(&lane.target).is_none_or(|kind| kind.label() == "http" || kind.is_in_aws());
        Ok(report(target, permission, status, needs_success))
    }

    /// Not a part of the kind's own check, because a full queue must not open the circuit breaker.
    async fn check_room(&self, view: &View, queue: &Queue) -> Finding {
        let Services { put, leaders, propose, clock, .. } = &self.services;
        let sources = SizeSources { tables: None, leaders: &**leaders, propose: &**propose, clock: &**clock };
        let reserved = put.queue_spaces().reserve(&sources, (queue.uid, &queue.settings), view, SMALL_EVENT).await;
        match reserved.map(drop) {
            Ok(()) => (Healthy, "The queue exists, and has room for a small event.".to_owned()),
            Err(ReserveError::Full(message)) => (Unhealthy, message),
            Err(ReserveError::Uncounted(why)) => (Unknown, format!("the queue's free space was not checked: {why}")),
        }
    }
}

fn report(
    target: Finding,
    permission: DeliveryPermission,
    lane: LaneStatus,
    needs_success: bool,
) -> CheckTargetHealthResponse {
    let needs_success = needs_success || target.1.contains(NEEDS_SUCCESS);
    let pause = match lane.shown.state() {
        DeliveryState::Paused => (Delayed, "paused: its events wait until it is resumed".to_owned()),
        _ => (Healthy, "not paused".to_owned()),
    };
    let findings = [
        ("target", target),
        ("permission", of_permission(permission, &lane)),
        ("pause", pause),
        ("circuit breaker", of_breaker(&lane)),
        ("backlog", of_backlog(&lane)),
    ];
    let attempts = of_attempts(&lane);
    let attempts_count = needs_success || lane.verdict != Verdict::Untried;
    let counted = findings.iter().map(|(_, (status, _))| *status).chain(attempts_count.then_some(attempts.0));
    let status = counted.max().unwrap_or(Unknown);
    // Dead letters do not count, because the status says whether the target works now.
    let checks = findings.into_iter().chain([("last attempts", attempts), ("dead letters", of_dead_letters(&lane))]);
    let checks =
        checks.map(|(name, (status, message))| HealthCheck { name: name.into(), status: status.into(), message });
    CheckTargetHealthResponse {
        status: status.into(),
        checks: checks.collect(),
        last_success_time: (lane.succeeded_ms > 0).then(|| timestamp(Millis(lane.succeeded_ms))),
        delivery: Some(lane.shown),
    }
}

fn of_target(checked: Result<String, AttemptOutcome>, texts: Option<TextPermit>) -> Finding {
    match checked {
        Ok(what) => (Healthy, what),
        Err(AttemptOutcome::Postponed { message, .. }) => (Unknown, format!("not checked: {message}")),
        Err(outcome) => match error_of(outcome, texts) {
            Some((code, message)) => (Unhealthy, format!("{}: {message}", code.as_str())),
            None => (Unknown, "not checked".to_owned()),
        },
    }
}

fn of_permission(permission: DeliveryPermission, lane: &LaneStatus) -> Finding {
    match permission {
        DeliveryPermission::AllEvents => (Healthy, "the rule may deliver every event".to_owned()),
        DeliveryPermission::PerEvent if lane.shown.delivered > 0 && lane.shown.pending == 0 => {
            (Healthy, "a policy decides for each event, and no event is waiting".to_owned())
        }
        DeliveryPermission::PerEvent => (Unknown, "a policy decides for each event".to_owned()),
        DeliveryPermission::Never(refused) => (Unhealthy, refused.public_reason),
    }
}

fn of_breaker(lane: &LaneStatus) -> Finding {
    if let Some(problem) = problems::failing_nodes(&lane.shown) {
        return (Unhealthy, problem);
    }
    let open = format!("open in {} of the shard groups, because the target is down", lane.open_breakers);
    match (lane.open_breakers, lane.shown.pending) {
        (0, _) => (Healthy, "closed".to_owned()),
        (_, 0) => (Unknown, format!("{open}; the next event shows whether the target has recovered")),
        _ => (Unhealthy, format!("{open}; its events wait, and it is checked every few seconds")),
    }
}

fn of_backlog(lane: &LaneStatus) -> Finding {
    let (pending, age) = (lane.shown.pending, lane.shown.oldest_pending_age_seconds);
    let at_least = if lane.shown.pending_is_lower_bound { "at least " } else { "" };
    let waiting = format!("{at_least}{pending} pending, the oldest for {age} s");
    match lane.state {
        _ if pending == 0 => (Healthy, "nothing is pending".to_owned()),
        DeliveryState::NoKey => (Unhealthy, format!("{waiting}: an encryption key is unavailable")),
        DeliveryState::Flowing => (Healthy, waiting),
        _ => (Delayed, waiting),
    }
}

fn of_attempts(lane: &LaneStatus) -> Finding {
    let (code, message) = (&lane.shown.last_error_code, &lane.shown.last_error_message);
    let separator = if message.is_empty() { "" } else { ": " };
    let error = format!("{code}{separator}{message}");
    let advice = "The next event, or `bascule target test`, shows whether the target works";
    match lane.verdict {
        Verdict::Failed => (Unhealthy, format!("the last one failed with {error}")),
        Verdict::Retrying => (Delayed, format!("some events arrive, but others wait for a retry after {error}")),
        Verdict::Succeeded => {
            (Healthy, format!("the last one succeeded at {}", Millis(lane.succeeded_ms).rfc3339_seconds()))
        }
        Verdict::Forgotten => {
            (Unknown, format!("events have become dead letters, and no later success is known. {advice}"))
        }
        Verdict::Untried => (Unknown, format!("none is known with its current settings. {advice}")),
    }
}

/// The leaders know the time of the last failure, but not that of the last dead letter.
fn of_dead_letters(lane: &LaneStatus) -> Finding {
    let (count, code) = (lane.shown.dead_lettered, &lane.shown.last_error_code);
    let total = format!("{count} since the target was created, including any that were sent again");
    match (count, lane.has_recent_failure) {
        (0, _) => (Healthy, "none".to_owned()),
        (_, false) => (Healthy, format!("{total}; no recent failure is known")),
        (_, true) => {
            let advice =
                "`bascule dead-letter list` shows what is left, and `bascule dead-letter redrive` sends them again";
            (Unhealthy, format!("{total}, and an attempt has recently failed with {code}. {advice}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use bascule_api::admin::v1::TargetDelivery;
    use bascule_targets::code::DeadLetterCode;

    use super::*;

    #[test]
    fn a_target_is_healthy_only_if_its_checks_ran_and_passed() {
        let lane = |state: DeliveryState, pending| {
            let shown = TargetDelivery { state: state.into(), pending, ..Default::default() };
            LaneStatus { shown, state, ..Default::default() }
        };
        let (idle, passed) = (|| lane(DeliveryState::Flowing, 0), || Ok(String::new()));
        for (checked, lane, expected) in [
            (passed(), idle(), Healthy),
            (Ok(NEEDS_SUCCESS.to_owned()), idle(), Unknown),
            (Ok(NEEDS_SUCCESS.to_owned()), LaneStatus { verdict: Verdict::Succeeded, ..idle() }, Healthy),
            (passed(), lane(DeliveryState::Flowing, 3), Healthy),
            (Err(AttemptOutcome::postponed("")), idle(), Unknown),
            (Err(AttemptOutcome::failed(DeadLetterCode::Timeout, String::new())), idle(), Unhealthy),
            (passed(), lane(DeliveryState::Paused, 0), Delayed),
            (passed(), lane(DeliveryState::Slow, 9), Delayed),
            (passed(), lane(DeliveryState::NoKey, 9), Unhealthy),
            (passed(), LaneStatus { verdict: Verdict::Failed, ..idle() }, Unhealthy),
            (passed(), LaneStatus { verdict: Verdict::Retrying, ..idle() }, Delayed),
            (passed(), LaneStatus { verdict: Verdict::Forgotten, ..idle() }, Unknown),
            (passed(), LaneStatus { open_breakers: 1, ..idle() }, Unknown),
            (passed(), LaneStatus { open_breakers: 1, ..lane(DeliveryState::Flowing, 1) }, Unhealthy),
        ] {
            let found = report(of_target(checked, None), DeliveryPermission::AllEvents, lane, false);
            assert_eq!(found.status(), expected, "{found:?}");
        }
        assert_eq!(report(of_target(passed(), None), DeliveryPermission::PerEvent, idle(), false).status(), Unknown);
        assert_eq!(report(of_target(passed(), None), DeliveryPermission::AllEvents, idle(), true).status(), Unknown);
    }
}
