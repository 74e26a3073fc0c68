//! The permissions that a handler asks for while it runs, because they depend on what it finds.

use bascule_authz::target_authz::rule_arn;
use bascule_model::arn::Arn;
use bascule_view::{Lane, View};

use crate::operation::Operation;
use crate::target_use::{TargetUse, UsedTarget};
use crate::{Access, ConditionKeyValue, RequestScope};

impl Access {
    /// The permissions to send dead letters to `lane`. Returns `None` if the view lacks its rule or bus.
    pub fn to_redrive(operation: Operation, view: &View, lane: &Lane, scope: &RequestScope) -> Option<Vec<Self>> {
        let target = UsedTarget::stored(lane, view, scope);
        if operation == Operation::RedriveDeadLetters {
            return Some(target.accesses(TargetUse::Trigger, view, scope));
        }
        let on_target = target.accesses(TargetUse::Send, view, scope);
        let owner = if lane.is_of_schedules() {
            rule_arn(view, lane)?.to_string()
        } else {
            let bus = view.bus_by_uid(lane.bus)?;
            Arn::bus(&view.cluster.as_ref()?.scope.of_account(bus.account), &bus.name).to_string()
        };
        let redrive = Self::of(Operation::RedriveDeadLetters, scope.by_arn(&owner));
        // In the queue they are still under the bus's key, which the permission to receive does not cover.
        let read = Self::to_read_events(Operation::ListDeadLetters, &owner, scope);
        Some([redrive, read].into_iter().chain(on_target).collect())
    }

    /// The permission that `operation` needs to show the events of the bus or archive with this ARN.
    pub fn to_read_events(operation: Operation, arn: &str, request_scope: &RequestScope) -> Self {
        let read = Self::of(operation, request_scope.by_arn(arn));
        match operation {
            Operation::ListDeadLetters => read.with("bascule:OmitEvent", ConditionKeyValue::Bool(false)),
            _ => read,
        }
    }

    /// The permission to let a discoverer see the events of the bus with this ARN.
    pub fn to_discover(arn: &str, request_scope: &RequestScope) -> Self {
        Self::to_read_events(Operation::TailEvents, arn, request_scope).with_text("bascule:ReadFor", "discovery")
    }
}
