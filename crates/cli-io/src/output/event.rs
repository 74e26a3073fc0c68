//! Output for publish results and tailed events.

use std::io::{self, Write};

use bascule_api::v1::TailedEvent;
use serde_json::Value;

use crate::inputs::events::Origin;
use crate::limits::FAILURES_SHOWN_MAX_COUNT;
use crate::output::record::{Record, RecordValue};
use crate::output::{
    CommandOutput, OutputBlock, OutputFormat, escape_controls, escape_json_controls, truncate_cell, whole_rows,
    write_machine_readable,
};

/// The result of publishing one entry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum PublishResult {
    /// Accepted; the id is empty when it was only validated.
    Accepted {
        /// The event id.
        id: String,
        /// Its sequence number, or zero without an ordering key.
        sequence: u64,
        /// Whether its client token was known.
        is_repeat: bool,
    },
    /// Accepted, although a validator found it invalid.
    Warned {
        /// The event id.
        id: String,
        /// The warning code.
        code: String,
        /// The warning message.
        message: String,
    },
    /// Refused.
    Failed {
        /// The error code.
        code: String,
        /// The error message.
        message: String,
    },
    /// It is unknown whether the entry was published.
    Unknown,
}

/// The results of publishing all entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PublishReport {
    /// Entries that were accepted.
    pub accepted_count: u64,
    /// How many of those had been stored before.
    pub repeated_count: u64,
    /// Entries that were refused, plus lines that could not be parsed.
    pub failed_count: u64,
    /// Entries whose outcome is unknown.
    pub unknown_count: u64,
    /// Line numbers with their results. Accepted entries without a warning are included only if `keeps_ids` is set.
    pub statuses: Vec<(Origin, PublishResult)>,
    /// The first line that was not sent, if publishing stopped early.
    pub not_sent_from: Option<Origin>,
    /// The highest control index in the responses.
    pub control_index: u64,
    /// Whether the ids of accepted entries are kept.
    pub keeps_ids: bool,
    /// Whether the entries were only validated.
    pub is_validated_only: bool,
}

impl PublishReport {
    /// Records the result of the entry on `line`.
    pub fn add(&mut self, origin: Origin, status: PublishResult) {
        self.repeated_count += u64::from(matches!(status, PublishResult::Accepted { is_repeat: true, .. }));
        match &status {
            PublishResult::Accepted { .. } | PublishResult::Warned { .. } => self.accepted_count += 1,
            PublishResult::Failed { .. } => self.failed_count += 1,
            PublishResult::Unknown => self.unknown_count += 1,
        }
        if self.keeps_ids || !matches!(status, PublishResult::Accepted { .. }) {
            self.statuses.push((origin, status));
        }
    }

    /// Formats the counts as one line.
    pub fn summary(&self) -> String {
        let word = if self.is_validated_only { "would be accepted" } else { "accepted" };
        let mut summary = format!("{} {word}, {} failed", self.accepted_count, self.failed_count);
        if self.unknown_count > 0 {
            summary.push_str(&format!(", {} unknown", self.unknown_count));
        }
        summary
    }

    /// Renders the report, sorted by line number.
    pub fn view(mut self) -> CommandOutput {
        self.statuses.sort();
        let mut parts = vec![OutputBlock::Line(self.summary())];
        if self.repeated_count > 0 {
            parts.push(OutputBlock::Line(format!("{} deduplicated by client token", self.repeated_count)));
        }
        // Table output shows the event id only for a single entry.
        if let [(_, PublishResult::Accepted { id, .. } | PublishResult::Warned { id, .. })] = self.statuses.as_slice()
            && !id.is_empty()
        {
            parts.push(OutputBlock::Line(format!("event id {id}")));
        }
        if self.unknown_count > 0 {
            let unknown =
                self.statuses.iter().filter(|(_, status)| *status == PublishResult::Unknown).map(|(origin, _)| origin);
            let lines = match unknown.clone().map(|origin| origin.entry).collect::<Option<Vec<_>>>() {
                Some(entries) => ranges(entries.into_iter(), ("entry", "entries")),
                None => ranges(unknown.map(|origin| origin.line), ("line", "lines")),
            };
            parts.push(OutputBlock::Line(format!("outcome unknown for {lines}: possibly published, so not retried")));
        }
        if let Some(Origin { entry: Some(entry), .. }) = self.not_sent_from {
            parts.push(OutputBlock::Line(format!("not sent: from entry {entry} on")));
        } else if let Some(Origin { line, .. }) = self.not_sent_from {
            parts.push(OutputBlock::Line(format!("not sent: from line {line} on")));
        }
        let failures: Vec<Record> = self
            .statuses
            .iter()
            .filter(|(_, status)| matches!(status, PublishResult::Failed { .. }))
            .map(record)
            .collect();
        if !failures.is_empty() {
            let mut columns = vec![("LINE", "Line"), ("CODE", "ErrorCode"), ("MESSAGE", "ErrorMessage")];
            if failures.iter().any(|it| it.get("Entry").is_some()) {
                columns.insert(1, ("ENTRY", "Entry"));
            }
            parts.push(whole_rows(&failures[..failures.len().min(FAILURES_SHOWN_MAX_COUNT)], &columns));
        }
        if let Some(more) = failures.len().checked_sub(FAILURES_SHOWN_MAX_COUNT).filter(|more| *more > 0) {
            parts.push(OutputBlock::Line(format!("and {more} more failures; `-o json` lists them all")));
        }
        parts.extend(self.warning_lines().map(OutputBlock::Line));
        CommandOutput::new(parts, self.json())
    }

    fn warning_lines(&self) -> impl Iterator<Item = String> {
        let warned = self.statuses.iter().filter_map(|(origin, status)| match status {
            PublishResult::Warned { code, message, .. } => Some((origin, code, message)),
            _ => None,
        });
        let more = warned.clone().count().checked_sub(FAILURES_SHOWN_MAX_COUNT).filter(|more| *more > 0);
        let lines = warned.take(FAILURES_SHOWN_MAX_COUNT).map(|(origin, code, message)| {
            let (word, number) = origin.entry.map_or(("line", origin.line), |entry| ("entry", entry));
            format!("warning: {word} {number}: {code}: {message}")
        });
        lines.chain(more.map(|more| format!("and {more} more warnings; `-o json` lists them all")))
    }

    fn json(&self) -> Record {
        let json = Record::new()
            .number("AcceptedEntryCount", self.accepted_count)
            .number("FailedEntryCount", self.failed_count)
            .number("UnknownEntryCount", self.unknown_count)
            .items("Entries", self.statuses.iter().map(|status| RecordValue::Record(record(status))).collect());
        let json = match self.not_sent_from {
            Some(Origin { line, entry: None }) => json.number("NotSentFromLine", line),
            Some(Origin { line, entry: Some(entry) }) => {
                json.number("NotSentFromLine", line).number("NotSentFromEntry", entry)
            }
            None => json,
        };
        json.number("ControlIndex", self.control_index)
    }
}

fn record((origin, status): &(Origin, PublishResult)) -> Record {
    let mut record = Record::new().number("Line", origin.line);
    if let Some(entry) = origin.entry {
        record = record.number("Entry", entry);
    }
    match status {
        PublishResult::Accepted { id, sequence, is_repeat } => {
            record = record.text("EventId", id);
            if *sequence > 0 {
                record = record.number("SequenceNumber", *sequence);
            }
            if *is_repeat { record.flag("Deduplicated", true) } else { record }
        }
        PublishResult::Warned { id, code, message } => {
            record.text("EventId", id).text("WarningCode", code).text("WarningMessage", message)
        }
        PublishResult::Failed { code, message } => record.text("ErrorCode", code).text("ErrorMessage", message),
        PublishResult::Unknown => record.text("ErrorCode", "OUTCOME_UNKNOWN"),
    }
}

/// Formats sorted line numbers as ranges: `lines 3, 11 to 20`.
fn ranges(lines: impl Iterator<Item = u64>, (one, many): (&str, &str)) -> String {
    let mut joined: Vec<(u64, u64)> = Vec::new();
    for line in lines {
        match joined.last_mut() {
            Some((_, last)) if *last + 1 >= line => *last = line,
            _ => joined.push((line, line)),
        }
    }
    let text = |(first, last): &(u64, u64)| match first == last {
        true => first.to_string(),
        false => format!("{first} to {last}"),
    };
    let word = if matches!(joined.as_slice(), [(first, last)] if first == last) { one } else { many };
    format!("{word} {}", joined.iter().map(text).collect::<Vec<_>>().join(", "))
}

/// Writes a tailed event. Tables show time, source, type, id and detail on one line. JSON prints the whole event on one
/// line, and YAML one document per event.
///
/// # Errors
/// Fails if writing to `to` fails.
pub fn write_tailed_event(event: &TailedEvent, format: OutputFormat, to: &mut dyn Write) -> io::Result<()> {
    let whole = match format {
        OutputFormat::Json | OutputFormat::Jsonl => {
            return writeln!(to, "{}", escape_json_controls(&compact_json(&event.event)));
        }
        OutputFormat::Yaml => {
            writeln!(to, "---")?;
            let record = Record::new().text("EventId", &event.event_id).text("Event", &event.event);
            return write_machine_readable(&record, format, to);
        }
        OutputFormat::Wide => true,
        OutputFormat::Table => false,
    };
    let value: Value = serde_json::from_str(&event.event).unwrap_or_default();
    let field = |name: &str| value.get(name).and_then(Value::as_str).map_or_else(|| "-".to_owned(), escape_controls);
    let detail = value.get("detail").map(Value::to_string).unwrap_or_default();
    let detail = escape_controls(&detail);
    let detail = if whole { detail } else { truncate_cell(&detail) };
    let (time, source, kind) = (field("time"), field("source"), field("detail-type"));
    writeln!(to, "{time}  {source}  {kind}  {}  {detail}", escape_controls(&event.event_id))
}

/// Removes whitespace between JSON tokens, preserving number formats and duplicate keys.
fn compact_json(text: &str) -> String {
    let mut packed = String::with_capacity(text.len());
    let (mut inside, mut escaped) = (false, false);
    for c in text.chars() {
        if inside || !c.is_ascii_whitespace() {
            packed.push(c);
        }
        match c {
            _ if escaped => escaped = false,
            '\\' if inside => escaped = true,
            '"' => inside = !inside,
            _ => {}
        }
    }
    packed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compacting_preserves_json_content() {
        for (text, expected) in [
            (
                r#"{ "a" : 1.50 , "b c" : " \" \\" , "b c":[ 1e3 ,null ] }"#,
                r#"{"a":1.50,"b c":" \" \\","b c":[1e3,null]}"#,
            ),
            ("{\n\t\"a\"\r\n:{}}", r#"{"a":{}}"#),
            ("", ""),
        ] {
            assert_eq!(compact_json(text), expected);
        }
    }

    #[test]
    fn tailed_event_prints_as_one_line() {
        let text =
            r#"{"time":"2026-01-02T03:04:05Z","source":"shop","detail-type":"Paid\u001b[2J","detail":{ "n": 1 }}"#;
        let event = TailedEvent { event_id: "i".to_owned(), event: text.to_owned() };
        let json = r#"{"time":"2026-01-02T03:04:05Z","source":"shop","detail-type":"Paid\u001b[2J","detail":{"n":1}}"#;
        for (format, expected) in [
            (OutputFormat::Table, "2026-01-02T03:04:05Z  shop  Paid\\u{1b}[2J  i  {\"n\":1}\n".to_owned()),
            (OutputFormat::Jsonl, format!("{json}\n")),
            (OutputFormat::Json, format!("{json}\n")),
        ] {
            let mut out = Vec::new();
            write_tailed_event(&event, format, &mut out).unwrap();
            assert_eq!(String::from_utf8(out).unwrap(), expected, "{format:?}");
        }
        let mut out = Vec::new();
        write_tailed_event(&event, OutputFormat::Yaml, &mut out).unwrap();
        assert!(String::from_utf8(out).unwrap().starts_with("---\nEventId: i\nEvent: "));
    }
}
