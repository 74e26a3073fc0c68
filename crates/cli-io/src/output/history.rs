//! Output for the history of events. An explanation begins with the answer, and then gives the evidence.

use bascule_api::time::millis;
use bascule_api::v1::{
    DeliveryAttempt, Diagnosis, EventArrival, EventOriginKind, EventOutcome, ExplainEventResponse, ExplainedDelivery,
    HistoryCoverage, MessageStep, MessageStepKind, SearchEventsResponse,
};
use bascule_model::quote;
use bascule_model::time::Millis;

use crate::output::record::{Record, RecordValue};
use crate::output::{Column, CommandOutput, OutputBlock};

/// The most bus names in the line that says where an event was looked for.
const NAMED_BUSES_MAX_COUNT: usize = 10;

/// How many of a message's first steps an explanation has, before those that it leaves out.
const FIRST_STEPS_COUNT: usize = 5;

const RUN_COLUMNS: [Column; 4] =
    [("STARTED", "ReceivedTime"), ("ID", "EventId"), ("OUTCOME", "Outcome"), ("FROM", "Origin.Name")];
const GROUP_PREFIX: &str = "schedule-group/";

/// Returns what names a group of schedules in place of a bus.
pub fn of_group(group: &str) -> String {
    format!("{GROUP_PREFIX}{group}")
}

/// An event that some buses know. `headline` is the one whose answer comes first.
pub fn explanation(
    id: &str,
    headline: Option<&ExplainEventResponse>,
    buses: &[ExplainEventResponse],
    notes: &[String],
) -> CommandOutput {
    let top = headline.and_then(|it| it.diagnosis.clone()).unwrap_or_default();
    let place = headline.map_or_else(String::new, |it| match group_name(it) {
        Some(group) => format!(" in the schedule group `{group}`"),
        None => format!(" on the bus `{}`", bus_name(it)),
    });
    let blocks = |is_wide: bool| {
        let mut parts = vec![answer(&top, &place)];
        for bus in buses {
            parts.extend(bus_blocks(bus, &top, is_wide));
        }
        parts.extend(note_block(notes.iter().cloned()));
        parts
    };
    let json = json(id, &top, buses, notes);
    CommandOutput { wide: Some(blocks(true)), ..CommandOutput::new(blocks(false), json) }
}

/// An event that none of these buses knows. `least_sure` has the answer to show.
pub fn not_found(
    id: &str,
    least_sure: Option<&ExplainEventResponse>,
    buses: &[ExplainEventResponse],
    notes: &[String],
) -> CommandOutput {
    let top = least_sure.and_then(|it| it.diagnosis.clone()).unwrap_or_default();
    let names: Vec<&str> = buses.iter().take(NAMED_BUSES_MAX_COUNT).map(bus_name).collect();
    let more = match buses.len() - names.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let asked = format!("These buses were asked: {}{more}.", names.join(", "));
    let mut parts = vec![answer(&top, "")];
    parts.extend(note_block([asked].into_iter().chain(notes.iter().cloned())));
    CommandOutput::new(parts, json(id, &top, buses, notes))
}

/// The result of a search.
pub fn recent_events(bus: &str, found: &SearchEventsResponse) -> CommandOutput {
    let mut columns = vec![
        ("RECEIVED", "ReceivedTime"),
        ("ID", "EventId"),
        ("OUTCOME", "Outcome"),
        ("SOURCE", "Source"),
        ("DETAIL TYPE", "DetailType"),
        ("RULES", "RuleNames"),
    ];
    if found.events.iter().any(|event| !event.violation.is_empty()) {
        columns.push(("VIOLATION", "Violation"));
    }
    let preview = found.events.iter().any(|it| !it.detail_preview.is_empty()).then_some(("DETAIL", "DetailPreview"));
    columns.extend(preview);
    let more = [("ORIGIN", "Origin.Kind"), ("FROM", "Origin.Name")];
    let none = format!("no such events on the bus `{bus}`; name another with --bus");
    let records = Record::all(&found.events);
    let mut view = match bus.strip_prefix(GROUP_PREFIX) {
        Some(group) => {
            let columns: Vec<Column> = RUN_COLUMNS.into_iter().chain(preview).collect();
            CommandOutput::list("Events", records, &columns, &[], &format!("no such runs in the group `{group}`"))
        }
        None => CommandOutput::list("Events", records, &columns, &more, &none),
    };
    let coverage = found.coverage.clone().unwrap_or_default();
    view.json = view.json.record("Coverage", Record::of(&coverage)).text("NextToken", &found.next_page_token);
    let end = match found.next_page_token.as_str() {
        "" => since(&coverage),
        token => Some(format!("Older events may match: raise --limit, or add --page-token {}", quote::word(token))),
    };
    if let Some(notes) = note_block(coverage.gaps.into_iter().chain(end)) {
        view.add(notes);
    }
    view
}

/// Adds a schedule's last runs to its description, or why they are not known.
pub fn add_last_runs(view: &mut CommandOutput, group: &str, found: Result<&SearchEventsResponse, &str>) {
    let found = match found {
        Ok(found) => found,
        Err(why) => return view.add(OutputBlock::Line(format!("note: the last runs cannot be shown: {why}"))),
    };
    let none = match found.next_page_token.as_str() {
        "" => "no run is in the history",
        _ => "no run is among the account's newest; `bascule event search --schedule NAME` looks further",
    };
    let runs = CommandOutput::list("LastRuns", Record::all(&found.events), &RUN_COLUMNS[..3], &[], none);
    view.add(OutputBlock::Line("Last runs:".to_owned()));
    runs.parts.into_iter().for_each(|part| view.add(part));
    let failed = found.events.iter().find(|run| run.outcome() != EventOutcome::Delivered);
    let advice =
        failed.map(|run| format!("See why with `bascule event explain {} --schedule-group {group}`.", run.event_id));
    let gaps = found.coverage.iter().flat_map(|it| it.gaps.clone());
    note_block(advice.into_iter().chain(gaps)).into_iter().for_each(|notes| view.add(notes));
    let runs = Record::all(&found.events).into_iter().map(RecordValue::Record).collect();
    view.json = std::mem::replace(&mut view.json, Record::new()).items("LastRuns", runs);
}

fn json(id: &str, top: &Diagnosis, buses: &[ExplainEventResponse], notes: &[String]) -> Record {
    let record = Record::new().text("EventId", id).choice("Outcome", top.outcome().as_str_name(), "EVENT_OUTCOME_");
    let record = record.choice("Reason", top.reason().as_str_name(), "DIAGNOSIS_REASON_");
    let buses = buses.iter().map(|bus| RecordValue::Record(Record::of(bus))).collect();
    record.text("Summary", &top.summary).text("Advice", &top.advice).items("Buses", buses).texts("Notes", notes)
}

fn answer(top: &Diagnosis, place: &str) -> OutputBlock {
    let mut lines = vec![format!("{}{place} ({})", outcome(top), reason(top)), format!("  why: {}", top.summary)];
    lines.extend((!top.advice.is_empty()).then(|| format!("  do:  {}", top.advice)));
    OutputBlock::Block(lines)
}

fn bus_blocks(bus: &ExplainEventResponse, top: &Diagnosis, is_wide: bool) -> Vec<OutputBlock> {
    let is_run = group_name(bus).is_some();
    let fields = Record::new()
        .text(if is_run { "ScheduleGroup" } else { "Bus" }, &bus.event_bus_arn)
        .text("Source", &bus.source);
    let fields = fields.text("DetailType", &bus.detail_type).text("Event", if is_wide { &bus.event } else { "" });
    let mut parts = vec![OutputBlock::Fields(fields.flat())];
    for arrival in &bus.arrivals {
        let mut lines = arrival_lines(arrival);
        lines.extend(arrival.deliveries.iter().flat_map(|delivery| delivery_lines(delivery, top, is_run)));
        parts.push(OutputBlock::Block(lines));
    }
    let mut missed = Vec::new();
    for rule in &bus.missed_rules {
        let diagnosis = rule.diagnosis.clone().unwrap_or_default();
        missed.push(format!("  `{}`: {}", rule.rule_name, diagnosis.summary));
    }
    if !missed.is_empty() {
        missed.insert(0, "Rules that did not get it, the closest first:".to_owned());
        parts.push(OutputBlock::Block(missed));
    }
    let gaps = bus.coverage.iter().flat_map(|it| &it.gaps);
    parts.extend(note_block(bus.notes.iter().chain(gaps).cloned()));
    parts
}

fn arrival_lines(arrival: &EventArrival) -> Vec<String> {
    let origin = arrival.origin.clone().unwrap_or_default();
    let (verb, by) = match origin.kind() {
        EventOriginKind::Unspecified => ("received", "from"),
        EventOriginKind::Put => ("put", "by"),
        EventOriginKind::Partner => ("put", "by the partner's principal"),
        EventOriginKind::Schedule => ("scheduled", "by"),
        EventOriginKind::Bus | EventOriginKind::Region => ("forwarded", "by"),
        EventOriginKind::Audit => ("recorded in the audit log", "by"),
        EventOriginKind::Finding => ("reported", "by"),
        EventOriginKind::Alarm => ("raised", "by"),
        EventOriginKind::Replay => ("replayed", "by the replay"),
        EventOriginKind::Redrive => ("sent again", "by"),
        EventOriginKind::Release => ("released from quarantine", "by"),
        EventOriginKind::Pipe => ("read from its source", "by"),
        EventOriginKind::Webhook => ("received", "by the webhook source"),
    };
    let who = if origin.name.is_empty() { String::new() } else { format!(" {by} {}", origin.name) };
    let call = if origin.call_id.is_empty() { String::new() } else { format!(" (request {})", origin.call_id) };
    let mut lines = vec![format!("{}  {verb}{who}{call}", time(arrival.received_time.as_ref().and_then(millis)))];
    if !arrival.error_code.is_empty() {
        lines.push(format!("  refused with {}: {}", arrival.error_code, arrival.error_message));
    } else if !arrival.violation.is_empty() {
        lines.push(format!("  invalid: {}", arrival.violation));
    }
    lines.extend(arrival.archives.iter().map(|name| format!("  archive `{name}`: stored")));
    lines
}

fn delivery_lines(delivery: &ExplainedDelivery, top: &Diagnosis, is_run: bool) -> Vec<String> {
    let ExplainedDelivery { rule_name, target_id, target_arn, .. } = delivery;
    let diagnosis = delivery.diagnosis.clone().unwrap_or_default();
    let mut lines = vec![match rule_name.as_str() {
        _ if is_run => format!("  target {target_arn}: {}", outcome(&diagnosis)),
        "" => format!("  a target that was removed: {}", outcome(&diagnosis)),
        _ => format!("  rule `{rule_name}`, target `{target_id}` ({target_arn}): {}", outcome(&diagnosis)),
    }];
    let mut previous = 0;
    for repeats in delivery.attempts.chunk_by(is_repeated) {
        let [attempt, later @ ..] = repeats else { continue };
        if attempt.number > previous + 1 {
            lines.push(format!("    … {} attempts are not listed", attempt.number - previous - 1));
        }
        previous = attempt.number;
        lines.push(attempt_line(attempt));
        if let Some(last) = later.last() {
            lines.push(format!("    {}  still the same", time(last.start_time.as_ref().and_then(millis))));
        }
    }
    if let Some(next) = &delivery.next_attempt_time {
        lines.push(format!("    {}  the next attempt is due", time(millis(next))));
    }
    if let Some(end) = &delivery.end_time {
        let what = if delivery.message_steps.is_empty() { "ended" } else { "stored in the queue" };
        lines.push(format!("    {}  {what}", time(millis(end))));
    }
    lines.extend(message_lines(delivery));
    let is_said = top.summary.contains(&diagnosis.summary) && top.advice == diagnosis.advice;
    if !is_said && reason(&diagnosis) != "DELIVERED" {
        lines.push(format!("    why: {}", diagnosis.summary));
        lines.extend((!diagnosis.advice.is_empty()).then(|| format!("    do:  {}", diagnosis.advice)));
    }
    lines
}

/// What happened to a delivery's message in its queue.
fn message_lines(delivery: &ExplainedDelivery) -> Vec<String> {
    let steps = &delivery.message_steps;
    let mut lines: Vec<String> = steps.iter().map(step_line).collect();
    let count = |kind| steps.iter().filter(|step| step.kind() == kind).count();
    let listed = count(MessageStepKind::Received).saturating_sub(count(MessageStepKind::ReturnedUnread));
    if let missing @ 1.. = (delivery.receive_count as usize).saturating_sub(listed) {
        lines.insert(FIRST_STEPS_COUNT.min(lines.len()), format!("    … receives that are not listed: {missing}"));
    }
    if delivery.receive_count > 1 {
        lines.push(format!("    received {} times in all", delivery.receive_count));
    }
    lines
}

fn step_line(step: &MessageStep) -> String {
    let named = |name: &str| if name.is_empty() { "a deleted queue".to_owned() } else { format!("`{name}`") };
    let (queue, destination) = (named(&step.queue_name), named(&step.destination_queue_name));
    let what = match step.kind() {
        MessageStepKind::Received if step.consumer.is_empty() => format!("received from {queue}"),
        MessageStepKind::Received => format!("received from {queue} by {}", step.consumer),
        MessageStepKind::ReturnedUnread => format!("returned to {queue} before a handler saw it"),
        MessageStepKind::Failed => {
            let retry = step.retry_time.as_ref().map(|due| format!(", to come again at {}", time(millis(due))));
            let colon = if step.error.is_empty() { "" } else { ": " };
            format!("the consumer failed{}{colon}{}", retry.unwrap_or_default(), step.error)
        }
        MessageStepKind::Deleted => format!("deleted from {queue}"),
        MessageStepKind::Expired => format!("expired in {queue}"),
        MessageStepKind::Purged => format!("purged from {queue}"),
        MessageStepKind::DeadLettered => format!("moved from {queue} to its dead-letter queue, {destination}"),
        MessageStepKind::Moved => format!("moved from {queue} to {destination}"),
        MessageStepKind::Unspecified => format!("a step in {queue} that this version of `bascule` does not know"),
    };
    format!("    {}  {what}", time(step.time.as_ref().and_then(millis)))
}

/// An attempt that a key or a policy prevents keeps its number, and recurs every few seconds.
fn is_repeated(one: &DeliveryAttempt, next: &DeliveryAttempt) -> bool {
    one.number == next.number && one.result == next.result && one.error_message == next.error_message
}

fn attempt_line(attempt: &DeliveryAttempt) -> String {
    let result = attempt.result().as_str_name().trim_start_matches("DELIVERY_ATTEMPT_RESULT_");
    let status = if attempt.http_status == 0 { String::new() } else { format!("HTTP {}", attempt.http_status) };
    let details = [&status, &attempt.error_code, &attempt.error_message].into_iter().filter(|it| !it.is_empty());
    let details: String = details.flat_map(|it| [": ", it.as_str()]).collect();
    let began = time(attempt.start_time.as_ref().and_then(millis));
    format!("    {began}  attempt {}, {} ms, {result}{details}", attempt.number, attempt.latency_ms)
}

fn note_block(notes: impl Iterator<Item = String>) -> Option<OutputBlock> {
    let lines: Vec<String> = notes.map(|note| format!("note: {note}")).collect();
    (!lines.is_empty()).then_some(OutputBlock::Block(lines))
}

fn since(coverage: &HistoryCoverage) -> Option<String> {
    let since = millis(coverage.complete_since_time.as_ref()?)?;
    Some(format!("The history reaches back to {}.", since.rfc3339_seconds()))
}

/// With milliseconds, because the steps of an event are close together.
fn time(time: Option<Millis>) -> String {
    let text = |time: Millis| format!("{}.{:03}Z", time.rfc3339_seconds().trim_end_matches('Z'), time.0 % 1_000);
    time.map_or_else(|| "-".to_owned(), text)
}

fn bus_name(answer: &ExplainEventResponse) -> &str {
    answer.event_bus_arn.split_once(":event-bus/").map_or(answer.event_bus_arn.as_str(), |(_, name)| name)
}

fn group_name(answer: &ExplainEventResponse) -> Option<&str> {
    answer.event_bus_arn.splitn(6, ':').nth(5)?.strip_prefix(GROUP_PREFIX)
}

fn outcome(diagnosis: &Diagnosis) -> &'static str {
    diagnosis.outcome().as_str_name().trim_start_matches("EVENT_OUTCOME_")
}

fn reason(diagnosis: &Diagnosis) -> &'static str {
    diagnosis.reason().as_str_name().trim_start_matches("DIAGNOSIS_REASON_")
}

#[cfg(test)]
mod tests {
    use bascule_api::v1::DeliveryAttemptResult;

    use super::*;

    #[test]
    fn a_message_tells_its_steps_and_what_is_left_out() {
        let step = |kind: MessageStepKind| MessageStep {
            kind: kind.into(),
            queue_name: "jobs".to_owned(),
            ..MessageStep::default()
        };
        let retry_time = Some(bascule_api::time::timestamp(Millis(1_500)));
        let rows = [
            (
                MessageStep { consumer: "worker".to_owned(), ..step(MessageStepKind::Received) },
                "received from `jobs` by worker",
            ),
            (step(MessageStepKind::ReturnedUnread), "returned to `jobs` before a handler saw it"),
            (step(MessageStepKind::Received), "received from `jobs`"),
            (
                MessageStep { error: "no stock".to_owned(), retry_time, ..step(MessageStepKind::Failed) },
                "the consumer failed, to come again at 1970-01-01T00:00:01.500Z: no stock",
            ),
            (step(MessageStepKind::Failed), "the consumer failed"),
            (step(MessageStepKind::Moved), "moved from `jobs` to a deleted queue"),
            (step(MessageStepKind::Expired), "expired in `jobs`"),
        ];
        let mut expected: Vec<String> = rows.iter().map(|(_, text)| format!("    -  {text}")).collect();
        let message_steps = rows.into_iter().map(|(step, _)| step).collect();
        let mut delivery = ExplainedDelivery { message_steps, receive_count: 1, ..ExplainedDelivery::default() };
        assert_eq!(message_lines(&delivery), expected);
        delivery.receive_count = 40;
        expected.insert(5, "    … receives that are not listed: 39".to_owned());
        expected.push("    received 40 times in all".to_owned());
        assert_eq!(message_lines(&delivery), expected);
    }

    #[test]
    fn an_attempt_that_stays_prevented_takes_two_lines() {
        let attempt = |result: DeliveryAttemptResult| DeliveryAttempt {
            number: 1,
            result: result.into(),
            ..DeliveryAttempt::default()
        };
        let mut attempts = vec![attempt(DeliveryAttemptResult::KeyUnavailable); 9];
        attempts.push(attempt(DeliveryAttemptResult::Delivered));
        let delivery = ExplainedDelivery { attempts, ..ExplainedDelivery::default() };
        let lines = delivery_lines(&delivery, &Diagnosis::default(), false);
        let expected =
            ["    -  attempt 1, 0 ms, KEY_UNAVAILABLE", "    -  still the same", "    -  attempt 1, 0 ms, DELIVERED"];
        assert_eq!(lines[1..].join("\n"), expected.join("\n"));
    }
}
