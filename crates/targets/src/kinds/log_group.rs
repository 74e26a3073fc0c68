//! Delivers to log groups by writing one line per event to the daemon's log sink.

use std::sync::Arc;

use bascule_model::ambient::Pending;
use bascule_model::arn::Arn;
use bascule_model::fault::Fault;
use bascule_model::target::Target;

use crate::attempted::Attempted;
use crate::code::Code;
use crate::kind::{Caller, Order, Ports, RulePlace, TargetKind};
use crate::log::{Line, Sink};

/// The log group target kind.
pub(super) struct LogGroup;

impl TargetKind for LogGroup {
    fn name(&self) -> &'static str {
        "log group"
    }

    fn label(&self) -> &'static str {
        "log"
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
    fn check_place(&self, _: &Arn, _: &RulePlace<'_>) -> Result<(), Fault> {
        Ok(())
    }

    fn caller(&self, ports: &Arc<Ports>) -> Box<dyn Caller> {
        Box::new(Lines(Arc::clone(&ports.log)))
    }
}

/// Returns the group's name, without the `:*` suffix that AWS adds for its streams.
fn group(arn: &Arn) -> &str {
    let name = arn.resource_of("logs", "log-group").unwrap_or_default();
    name.strip_suffix(":*").unwrap_or(name)
}

struct Lines(Arc<dyn Sink>);

impl Caller for Lines {
    fn call<'a>(&'a self, target: &'a Target, order: Order<'a>) -> Pending<'a, Attempted> {
        Box::pin(async move {
            let Ok(event) = std::str::from_utf8(&order.payload.body) else {
                return Attempted::Refused {
                    code: Code::InvalidJson,
                    message: "the event is not valid UTF-8".to_owned(),
                };
            };
            match self.0.write(Line { group: group(&target.arn), event, delivery_id: order.delivery }) {
                Ok(()) => Attempted::Taken,
                Err(error) => Attempted::internal(format!("the log could not be written: {error}")),
            }
        })
    }
}
