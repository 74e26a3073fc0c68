//! Table output for dead letters.

use bascule_api::admin::v1::DeadLetter;

use crate::client::RemainingItems;
use crate::output::record::Record;
use crate::output::{CommandOutput, OutputBlock};

/// Lists dead letters and notes whether there are more. Tables omit the event bodies. `place` is where they were
/// looked for, such as "on bus `b`".
pub fn list(letters: &[DeadLetter], rest: RemainingItems, place: &str) -> CommandOutput {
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
    let none = format!("no dead letters {place}; `bascule queue list` shows the messages in dead-letter queues");
    let mut view = CommandOutput::list("DeadLetters", Record::all(letters), &columns, &more, &none);
    if rest == RemainingItems::More {
        view.add(OutputBlock::Line("there are more dead letters; raise `--limit` to list them".to_owned()));
        view.json = view.json.flag("Truncated", true);
    }
    view
}
