//! Words the answer about a schedule's run, whose bus and rule are hidden and work in no command.

use bascule_api::v1::DiagnosisReason as Reason;
use bascule_statemachine::codec::shard::OriginKind;

use crate::record::EventRecord;

/// Returns the name of the schedule whose run has these arrivals.
pub(super) fn schedule_name(records: &[EventRecord]) -> &str {
    let origin =
        records.iter().filter_map(|record| record.origin.as_ref()).find(|it| it.kind() == OriginKind::Schedule);
    origin.and_then(|origin| origin.name.rsplit('/').next()).unwrap_or("(unknown)")
}

/// Returns the advice for a run, if that for a rule's delivery does not fit.
pub(super) const fn advice(reason: Reason) -> Option<&'static str> {
    Some(match reason {
        Reason::NotFound | Reason::HistoryIncomplete => {
            "Check the id and the group. `bascule event search --schedule-group {group}` lists the recent runs."
        }
        Reason::Backlog => "Wait. The group's schedules with this target share its concurrency.",
        Reason::PermissionDenied => {
            "Grant the permission to the schedule's role with `bascule role put-policy`, or in the target's policy. The \
             run is then delivered, unless it has reached its maximum age."
        }
        Reason::Retrying | Reason::CircuitOpen => "Fix the target or its connection. The run is then delivered.",
        Reason::TargetMissing => {
            "Create it. If its ARN is wrong, correct that for later runs with `bascule schedule update {rule} --group \
             {group} --target-arn ARN`."
        }
        Reason::TransformFailed | Reason::RequestInvalid => {
            "Correct the input for later runs with `bascule schedule update {rule} --group {group} --input TEXT`."
        }
        Reason::ResultNotRecorded => {
            "Look for it with `bascule dead-letter list --schedule-group {group}`, or in the schedule's dead-letter queue."
        }
        _ => return None,
    })
}
