//! Table output for dead letters.

use bascule_api::admin::v1::DeadLetter;

use crate::client::RemainingItems;
use crate::output::record::Record;
use crate::output::{CommandOutput, OutputBlock};

/// Lists dead letters and notes whether there are more. Tables omit the event bodies.
pub fn list(letters: &[DeadLetter], rest: RemainingItems) -> CommandOutput {
    let columns = [
        ("SINCE", "DeadLetteredTime"),
        ("EVENT", "EventId"),
        ("TARGET", "TargetId"),
        ("CODE", "ERROR_CODE"),
        ("RETRIES", "RETRY_ATTEMPTS"),
        ("RULE", "RULE_ARN"),
        ("MESSAGE", "ERROR_MESSAGE"),
    ];
    let more = [("TARGET ARN", "TARGET_ARN"), ("EXHAUSTED", "EXHAUSTED_RETRY_CONDITION")];
    let are_runs = letters.iter().any(|letter| !letter.schedule_arn.is_empty());
    let columns = columns.map(|it| if are_runs && it.0 == "RULE" { ("SCHEDULE", "SCHEDULE_ARN") } else { it });
    let mut view = CommandOutput::list("DeadLetters", Record::all(letters), &columns, &more, "no dead letters");
    if rest == RemainingItems::More {
        view.add(OutputBlock::Line("there are more dead letters; raise `--limit` to list them".to_owned()));
        view.json = view.json.flag("Truncated", true);
    }
    view
}
