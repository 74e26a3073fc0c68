//! Output for the status of a pipe, and for a record that it holds back.

use bascule_api::time::millis;
use bascule_api::v1::{FailingRecord, GetPipeStatusResponse as Status, PipeHealth};
use bascule_model::time::Millis;

use crate::output::record::Record;
use crate::output::{self, Column, CommandOutput, OutputBlock};

/// The error comes last, because it is not truncated.
const FAILING_COLUMNS: [Column; 5] =
    [("RECORD", "Name"), ("EVENT ID", "EventId"), ("ATTEMPTS", "Attempts"), ("SINCE", "Since"), ("ERROR", "Error")];

fn health(status: &Status) -> &'static str {
    match status.health() {
        PipeHealth::Unspecified => "UNKNOWN",
        known => known.as_str_name().trim_start_matches("PIPE_HEALTH_"),
    }
}

/// A time with its age, such as `2027-01-08T14:00:00Z (5 min ago)`.
fn with_age(time: Millis, now: Millis) -> String {
    let age = match now.since(time) / 1_000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    };
    format!("{} ({age} ago)", time.rfc3339_seconds())
}

/// Shows the health of a pipe first, then its counts, and then the failing records.
pub fn status(status: &Status, now: Millis) -> CommandOutput {
    let mut head = vec![format!("pipe `{}`: {}", status.name, health(status))];
    head.extend((!status.problem.is_empty()).then(|| format!("  why: {}", status.problem)));
    if status.health() == PipeHealth::Stopped {
        head.push(format!("  Records wait in the source. `bascule pipe start {}` starts it.", status.name));
    }
    let mut parts = vec![OutputBlock::Block(head)];
    if let Some(since) = status.running_since.as_ref().and_then(millis) {
        parts.push(OutputBlock::Fields(counts(status, since, now)));
    }
    if !status.failing_records.is_empty() {
        let (named, all) = (status.failing_records.len(), status.failing_count);
        parts.push(OutputBlock::Line(match all > named as u64 {
            true => format!("Failing records, the oldest {named} of {all}:"),
            false => "Failing records:".to_owned(),
        }));
        parts.push(output::whole_rows(&Record::all(&status.failing_records), &FAILING_COLUMNS));
    }
    CommandOutput::new(parts, Record::with_empty_lists(status).without(&["Health"]).text("Health", health(status)))
}

fn counts(status: &Status, since: Millis, now: Millis) -> Vec<(String, String)> {
    let if_any = |count: u64| (count > 0).then(|| count.to_string());
    let failed_at = status.last_error_time.as_ref().and_then(millis);
    let fields = [
        ("Running", Some(format!("on node {} since {}", status.node_id, with_age(since, now)))),
        ("Backlog", Some(status.backlog.map_or_else(|| "unknown".to_owned(), |count| count.to_string()))),
        ("Oldest record", status.oldest_record_time.as_ref().and_then(millis).map(|it| with_age(it, now))),
        ("Delivered", Some(status.delivered.to_string())),
        ("Dropped by the bus", if_any(status.unmatched)),
        ("Filtered", if_any(status.filtered)),
        ("Dead letters", if_any(status.dead_letters)),
        ("Failed attempts", Some(status.failed_attempts.to_string())),
        ("Last error", failed_at.map(|it| format!("{}: {}", with_age(it, now), status.last_error))),
    ];
    fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

/// Explains the event or record with this id, if it is among the pipe's failing records or recent dead letters.
pub fn held(id: &str, status: &Status) -> Option<CommandOutput> {
    let has_id = |it: &&FailingRecord| !id.is_empty() && (it.event_id == id || it.name == id);
    let Some(record) = status.failing_records.iter().find(has_id) else {
        return status.recent_dead_letters.iter().find(has_id).map(|record| dead_letter(id, status, record));
    };
    let since = record.since.as_ref().and_then(millis).unwrap_or_default().rfc3339_seconds();
    let summary = format!(
        "The record `{}` has been failing since {since}, with {} attempt(s) so far: {}",
        record.name, record.attempts, record.error
    );
    let advice = format!("Fix that cause; the pipe keeps trying. `bascule pipe status {}` shows more.", status.name);
    let head = format!("RETRYING in the pipe `{}` (HELD_BY_PIPE)", status.name);
    let mut view = explanation(id, status, [&head, "RETRYING", "HELD_BY_PIPE", &summary, &advice]);
    view.json = view.json.record("Record", Record::of(record));
    Some(view)
}

fn dead_letter(id: &str, status: &Status, record: &FailingRecord) -> CommandOutput {
    let (name, attempts, error) = (&record.name, record.attempts, &record.error);
    let summary = format!("The record `{name}` went to the dead-letter queue after {attempts} attempt(s): {error}");
    let advice = format!("Fix that cause, and send it again. `bascule pipe describe {}` names the queue.", status.name);
    let head = format!("DEAD_LETTER in the pipe `{}` (DEAD_LETTER_OF_PIPE)", status.name);
    let mut view = explanation(id, status, [&head, "DEAD_LETTER", "DEAD_LETTER_OF_PIPE", &summary, &advice]);
    view.json = view.json.record("Record", Record::of(record));
    view
}

/// Says that the pipe does not name this id among its failing records.
pub fn not_held(id: &str, status: &Status) -> CommandOutput {
    let summary = may_hold(status).unwrap_or_else(|| {
        format!("The pipe is {}, and none of its failing records has this id or name.", health(status))
    });
    let advice = "The record may be delivered, filtered out, or not read yet. Without --pipe, the buses are asked too.";
    let head = format!("UNKNOWN in the pipe `{}` (NOT_HELD_BY_PIPE)", status.name);
    explanation(id, status, [&head, "UNKNOWN", "NOT_HELD_BY_PIPE", &summary, advice])
}

/// Says why a pipe may hold a record that it does not name.
pub fn may_hold(status: &Status) -> Option<String> {
    let (name, named, all) = (&status.name, status.failing_records.len(), status.failing_count);
    match status.health() {
        PipeHealth::Blocked | PipeHealth::Unspecified => Some(format!(
            "The pipe `{name}` is {}, so the record may wait in its source: {}",
            health(status),
            status.problem
        )),
        _ if all > named as u64 => Some(format!("The pipe `{name}` names only {named} of its {all} failing records.")),
        _ if status.dead_letters > status.recent_dead_letters.len() as u64 => {
            Some(format!("The pipe `{name}` names only its newest dead letters. Look in its dead-letter queue."))
        }
        _ => None,
    }
}

/// Has the form and the keys of an explanation from the history.
fn explanation(id: &str, status: &Status, [head, outcome, reason, summary, advice]: [&str; 5]) -> CommandOutput {
    let lines = vec![head.to_owned(), format!("  why: {summary}"), format!("  do:  {advice}")];
    let json = Record::new().text("EventId", id).text("Outcome", outcome).text("Reason", reason);
    let json = json.text("Summary", summary).text("Advice", advice).items("Buses", Vec::new());
    CommandOutput::new(vec![OutputBlock::Block(lines)], json.text("Pipe", &status.name))
}

#[cfg(test)]
mod tests {
    use bascule_api::time::timestamp;

    use super::*;
    use crate::output::OutputFormat;

    fn text(view: &CommandOutput, format: OutputFormat) -> String {
        let mut bytes = Vec::new();
        view.write(format, false, &mut bytes).unwrap();
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn a_status_names_its_trouble() {
        let (start, now) = (Some(timestamp(Millis(1_000))), Millis(301_000));
        let (name, event_id, error) = ("m1".to_owned(), "e1".to_owned(), "refused\u{1b}".to_owned());
        let retrying = Status {
            name: "p".to_owned(),
            health: PipeHealth::Retrying.into(),
            running_since: start,
            failing_records: vec![FailingRecord { name, event_id, attempts: 3, error, since: start }],
            failing_count: 30,
            recent_dead_letters: vec![FailingRecord { name: "m0".to_owned(), ..FailingRecord::default() }],
            ..Status::default()
        };
        for (view, format, expected) in [
            (status(&retrying, now), OutputFormat::Table, "pipe `p`: RETRYING"),
            (status(&retrying, now), OutputFormat::Table, "1970-01-01T00:00:01Z (5 min ago)"),
            (status(&retrying, now), OutputFormat::Table, "the oldest 1 of 30"),
            (status(&retrying, now), OutputFormat::Table, "refused\\u{1b}"),
            (status(&Status::default(), now), OutputFormat::Jsonl, r#""Health":"UNKNOWN""#),
            (held("e1", &retrying).unwrap(), OutputFormat::Table, "`m1` has been failing"),
            (held("m1", &retrying).unwrap(), OutputFormat::Jsonl, r#""Pipe":"p""#),
            (held("m0", &retrying).unwrap(), OutputFormat::Table, "went to the dead-letter queue"),
            (not_held("m2", &retrying), OutputFormat::Table, "names only 1 of its 30"),
        ] {
            let found = text(&view, format);
            assert!(found.contains(expected), "{expected}: {found}");
        }
        assert!(held("m2", &retrying).is_none());
    }
}
