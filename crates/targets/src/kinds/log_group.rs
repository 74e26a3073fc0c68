//! Delivers to log groups by writing one line per event to the daemon's log sink.

use std::sync::Arc;

use bascule_model::ambient::PortFuture;
use bascule_model::arn::Arn;
use bascule_model::fault::Fault;
use bascule_model::target::Target;
use bascule_statemachine::level::Feature;

use crate::code::DeadLetterCode;
use crate::kind::{Invocation, Invoker, RuleLocation, TargetKind, TargetPorts};
use crate::log::{Line, Sink};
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
        if group(arn).is_empty() {
            return Err(Fault::invalid("Arn", "the log group has no name", &arn.to_string()));
        }
        Ok(())
    }

    fn action(&self) -> &'static str {
        "logs:PutLogEvents"
    }

    /// Log groups are identified only by name, so any region is accepted.
    fn check_location(&self, _: &Arn, _: &RuleLocation<'_>) -> Result<(), Fault> {
        Ok(())
    }

    fn is_built_in(&self) -> bool {
        true
    }

    fn invoker(&self, ports: &Arc<TargetPorts>) -> Option<Box<dyn Invoker>> {
        Some(Box::new(LogInvoker(Arc::clone(&ports.log))))
    }
}

/// Returns the group's name, without the `:*` suffix that AWS adds for its streams.
fn group(arn: &Arn) -> &str {
    let name = arn.resource_of("logs", "log-group").unwrap_or_default();
    name.strip_suffix(":*").unwrap_or(name)
}

struct LogInvoker(Arc<dyn Sink>);

impl Invoker for LogInvoker {
    fn call<'a>(&'a self, target: &'a Target, invocation: Invocation<'a>) -> PortFuture<'a, AttemptOutcome> {
        Box::pin(async move {
            let Ok(event) = std::str::from_utf8(&invocation.payload.body) else {
                return AttemptOutcome::Refused {
                    code: DeadLetterCode::InvalidJson,
                    message: "the event is not valid UTF-8".to_owned(),
                };
            };
            let trace = invocation.payload.trace();
            let line =
                Line { group: group(&target.arn), event, delivery_id: invocation.delivery, trace: trace.as_ref() };
            match self.0.write(line).await {
                Ok(()) => AttemptOutcome::Accepted,
                Err(error) => AttemptOutcome::internal(format!("the log could not be written: {error}")),
            }
        })
    }
}
