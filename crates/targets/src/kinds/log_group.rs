//! Delivers to log groups. If the operator chose that, the events for a missing group are written as plain lines.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Map, Value};

use bascule_model::ambient::PortFuture;
use bascule_model::arn::Arn;
use bascule_model::fault::Fault;
use bascule_model::id::EventId;
use bascule_model::target::Target;
use bascule_model::time::Millis;
use bascule_routing::error::EntryError;
use bascule_routing::put::LogEntry;
use bascule_statemachine::level::Feature;
use bascule_view::{Lane, log_groups};

use crate::code::DeadLetterCode;
use crate::kind::{Invocation, Invoker, RuleLocation, TargetKind, TargetPorts};
use crate::log::Line;
use crate::log::store::{GroupWriter, StoreError, group_name};
use crate::outcome::AttemptOutcome;

/// The log group target kind.
pub(super) struct LogGroup;

impl TargetKind for LogGroup {
    fn name(&self) -> &'static str {
        "log group"
    }

    fn label(&self) -> &'static str {
        "log"
    }

    fn feature(&self) -> Feature {
        Feature::Base
    }

    fn owns(&self, arn: &Arn) -> bool {
        arn.resource_of("logs", "log-group").is_some()
    }

    fn check_arn(&self, arn: &Arn) -> Result<(), Fault> {
        if group_name(arn).is_empty() {
            return Err(Fault::invalid("Arn", "the log group has no name", &arn.to_string()));
        }
        Ok(())
    }

    fn action(&self) -> &'static str {
        "logs:PutLogEvents"
    }

    /// Any region is accepted, because plain lines need only a name.
    fn check_location(&self, _: &Arn, _: &RuleLocation<'_>) -> Result<(), Fault> {
        Ok(())
    }

    fn is_built_in(&self) -> bool {
        true
    }

    fn invoker(&self, ports: &Arc<TargetPorts>) -> Option<Box<dyn Invoker>> {
        Some(Box::new(LogInvoker(Arc::clone(ports))))
    }
}

struct LogInvoker(Arc<TargetPorts>);

impl LogInvoker {
    async fn store(&self, (lane, group): (&Lane, &Arn), invocation: &Invocation<'_>) -> AttemptOutcome {
        let (view, now) = (&*invocation.view, self.0.clock.wall());
        let Some(bus) = view.bus_by_uid(lane.bus) else { return AttemptOutcome::Cancelled };
        let (time, message) = unwrapped(&invocation.payload.body, now);
        let entries = vec![LogEntry { id: EventId(invocation.delivery.0), time, message }];
        let writer = GroupWriter { view, bus, lane: Some(lane), group, now };
        let Err(error) = writer.store(&self.0.put, entries).await else { return AttemptOutcome::Accepted };
        let message = error.to_string();
        match error {
            StoreError::Missing(_) => AttemptOutcome::refused(DeadLetterCode::NoResource, message),
            StoreError::Denied(_) => AttemptOutcome::failed(DeadLetterCode::NoPermissions, message),
            StoreError::TooManyGroups | StoreError::TooManySources => {
                AttemptOutcome::failed(DeadLetterCode::ErrorFromTarget, message)
            }
            StoreError::Changed => AttemptOutcome::postponed(message),
            StoreError::Entry(EntryError::Quota(exceeded)) => AttemptOutcome::over_quota(&exceeded),
            StoreError::Entry(EntryError::Key(error)) => AttemptOutcome::NoKey { message: error.to_string() },
            StoreError::Entry(error) => AttemptOutcome::internal(error),
        }
    }
}

/// Returns the time and message of a log event. As in AWS, an input of the form `{"timestamp": …, "message": …}` sets both.
fn unwrapped(body: &Bytes, now: Millis) -> (Millis, Bytes) {
    // An event without a transformation has other members, so it need not be parsed.
    if body.starts_with(br#"{"version":"#) {
        return (now, body.clone());
    }
    let parts = || {
        let members = serde_json::from_slice::<Map<String, Value>>(body).ok().filter(|members| members.len() == 2)?;
        let (time, message) = (members.get("timestamp")?, members.get("message")?.as_str()?);
        let time = time.as_u64().map(Millis).or_else(|| Millis::parse(time.as_str()?).ok())?;
        (time <= now.plus(log_groups::AHEAD_LIMIT_MS)).then(|| (time, Bytes::copy_from_slice(message.as_bytes())))
    };
    parts().unwrap_or_else(|| (now, body.clone()))
}

impl Invoker for LogInvoker {
    fn call<'a>(&'a self, target: &'a Target, invocation: Invocation<'a>) -> PortFuture<'a, AttemptOutcome> {
        Box::pin(async move {
            let Ok(event) = std::str::from_utf8(&invocation.payload.body) else {
                return AttemptOutcome::refused(DeadLetterCode::InvalidJson, "the event is not valid UTF-8".to_owned());
            };
            let view = &*invocation.view;
            let Some(lane) = view.lane(invocation.target) else { return AttemptOutcome::Cancelled };
            let has_key = invocation.payload.had_customer_key || view.keys.own_key(lane.bus).is_some();
            let permit = self.0.log.output().permit(view, has_key);
            let Some(permit) = permit.filter(|_| log_groups::of_arn(view, &target.arn).is_none()) else {
                // Unboxed, this large future would be copied for each plain line too.
                return Box::pin(self.store((lane, &target.arn), &invocation)).await;
            };
            let trace = invocation.payload.trace();
            let line = Line {
                permit,
                account: view.bus_by_uid(lane.bus).map(|bus| bus.account).unwrap_or_default(),
                group: group_name(&target.arn),
                event,
                delivery_id: invocation.delivery,
                trace: trace.as_ref(),
            };
            match self.0.log.write(line).await {
                Ok(()) => AttemptOutcome::Accepted,
                Err(error) => AttemptOutcome::internal(format!("the log could not be written: {error}")),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_timestamp_with_a_message_is_unwrapped() {
        for (body, expected) in [
            (r#"{"timestamp":5,"message":"a"}"#, Some(5)),
            (r#"{"message":"a","timestamp":"1970-01-01T00:00:02Z"}"#, Some(2_000)),
            (r#"{"timestamp":99999999,"message":"a"}"#, None),
            (r#"{"timestamp":5,"message":"a","more":1}"#, None),
            (r#"{"timestamp":5,"message":{}}"#, None),
            (r#"{"version":"0","timestamp":5,"message":"a"}"#, None),
            ("text", None),
        ] {
            let (time, message) = expected.map_or((9, body), |time| (time, "a"));
            assert_eq!(unwrapped(&Bytes::from(body), Millis(9)), (Millis(time), Bytes::from(message)), "{body}");
        }
    }
}
