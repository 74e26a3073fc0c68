//! Output for targets and the results of changing them.

use bascule_api::v1::{Target, TargetFailure};

use crate::output::record::{Record, RecordValue};
use crate::output::{CommandOutput, OutputBlock, whole_rows};

/// A list of targets.
pub fn list(targets: &[Target]) -> CommandOutput {
    let columns = [
        ("ID", "Id"),
        ("ARN", "Arn"),
        ("RETRIES", "RetryPolicy.MaximumRetryAttempts"),
        ("MAX AGE", "RetryPolicy.MaximumEventAgeInSeconds"),
        ("DEAD LETTERS", "DeadLetterConfig.Arn"),
    ];
    let more = [
        ("ROLE", "RoleArn"),
        ("HTTP", "HttpParameters"),
        ("INPUT", "Input"),
        ("INPUT PATH", "InputPath"),
        ("TRANSFORMER", "InputTransformer"),
        ("CONNECTION", "ConnectionArn"),
        ("GROUP", "SqsParameters.MessageGroupId"),
        ("PARTITION KEY", "KinesisParameters.PartitionKeyPath"),
        ("CALLS", "CallSettings"),
        ("ORDERED", "Ordered"),
    ];
    let mut output = CommandOutput::list("Targets", Record::all(targets), &columns, &more, "no targets");
    for target in targets.iter().filter(|target| target.paused) {
        output.add(OutputBlock::Line(format!("target `{}` is paused, so its events are waiting", target.id)));
    }
    output
}

/// The names of rules that have a target.
pub fn rule_names(names: &[String]) -> CommandOutput {
    let lines = names.iter().map(|name| OutputBlock::Line(name.clone()));
    let parts = match names.is_empty() {
        true => vec![OutputBlock::Line("no rules".to_owned())],
        false => lines.collect(),
    };
    let items = names.iter().map(|name| RecordValue::Text(name.clone())).collect();
    CommandOutput::new(parts, Record::new().items("RuleNames", items)).of_items("RuleNames")
}

/// Shows the results of changing the targets `ids`. `done` is the past-tense verb for those that succeeded.
pub fn outcome(ids: &[String], failed: &[TargetFailure], done: &str, control_index: u64) -> CommandOutput {
    let records = failed.iter().map(|it| Record::of(it).without(&["ErrorCause"])).collect::<Vec<_>>();
    let columns = [("TARGET", "TargetId"), ("CODE", "ErrorCode"), ("MESSAGE", "ErrorMessage")];
    let summary = match (failed.len(), ids) {
        (0, [id]) => format!("target `{id}` {done}"),
        (0, ids) => format!("targets `{}` {done}", ids.join("`, `")),
        (count, ids) => format!("{} {done}, {count} failed", ids.len().saturating_sub(count)),
    };
    let mut parts = vec![OutputBlock::Line(summary)];
    if !records.is_empty() {
        // Do not truncate: the end of a message says what to correct.
        parts.push(whole_rows(&records, &columns));
    }
    let json = Record::new()
        .number("FailedEntryCount", records.len() as u64)
        .items("FailedEntries", records.into_iter().map(RecordValue::Record).collect())
        .number("ControlIndex", control_index);
    CommandOutput::new(parts, json)
}
