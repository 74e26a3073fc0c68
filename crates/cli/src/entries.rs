//! Parses PutEvents entries from JSON and groups them into batches within the request limits.
//!
//! In: JSON entries from a file or stdin.
//! Out: batches of entries, with their positions in the input.
//! Never: calls the cluster.

use std::path::{Path, PathBuf};

use bascule_api::v1::PutEventsRequestEntry;
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::Problem;
use bascule_cli_io::inputs::events::{Events, Origin};
use bascule_cli_io::inputs::time;
use bascule_cli_io::limits::{BATCH_MAX_BYTES, BATCH_MAX_COUNT, ENTRY_TIME_BYTES};
use bascule_model::time::Millis;

mod parse;

/// The hint for a file that cannot be read as events.
pub const FORM: &str = r#"give JSON objects such as {"Source":"shop","DetailType":"Order","Detail":{"id":1}}, one after another or in an array"#;

/// One entry and where it comes from.
#[derive(Debug, Clone, PartialEq)]
pub struct NumberedEntry {
    /// Its position in the file.
    pub origin: Origin,
    /// The entry to publish.
    pub wire: PutEventsRequestEntry,
}

/// Where entries come from.
#[derive(Debug, Clone)]
pub enum EntrySource {
    /// A single entry.
    One(Box<PutEventsRequestEntry>),
    /// A file of entries; `-` for the standard input.
    File(PathBuf),
}

/// Reads the next entry, or `None` at the end.
///
/// # Errors
/// Fails if an entry is unreadable. The error gives the entry's position and the problem.
pub fn next(events: &mut Events) -> Result<Option<NumberedEntry>, (Origin, Problem)> {
    let Some(item) = events.next_item().map_err(|problem| (events.unread(), problem))? else { return Ok(None) };
    match parse::entry(&item) {
        Ok(wire) => Ok(Some(NumberedEntry { origin: item.origin, wire })),
        Err(problem) => {
            let entry = item.origin.entry.map(|number| format!("entry {number}: ")).unwrap_or_default();
            Err((item.origin, Problem { text: entry + &problem.text, ..problem }))
        }
    }
}

/// Checks a whole file before any of it is sent, so that a corrected file can be sent without duplicates.
///
/// # Errors
/// The first entry that cannot be read.
pub fn check(path: &Path, mut events: Events) -> Result<(), Error> {
    let refuse =
        |(_, it): (Origin, Problem)| Problem { text: it.text + "; nothing was sent", ..it }.in_file(path, FORM);
    while next(&mut events).map_err(refuse)?.is_some() {}
    Ok(())
}

/// Parses the flag for an event's time into Unix seconds.
///
/// # Errors
/// Fails like [`time::parse_or_ago`].
pub fn time_flag(text: &str) -> Result<u64, String> {
    time::parse_or_ago(text).map(|millis| millis.0 / 1_000)
}

/// Parses an RFC 3339 timestamp into Unix seconds.
///
/// # Errors
/// Fails if the timestamp is invalid.
pub fn seconds(text: &str) -> Result<u64, String> {
    Millis::parse(text).map(|millis| millis.0 / 1_000).map_err(|error| error.to_string())
}

/// Sets an entry's event time.
pub fn set_time(wire: &mut PutEventsRequestEntry, seconds: u64) {
    wire.time.get_or_insert_default().seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
}

/// Returns an entry's size in bytes, as PutEvents calculates it.
pub fn size(wire: &PutEventsRequestEntry) -> usize {
    let time = if wire.time.is_some() { ENTRY_TIME_BYTES } else { 0 };
    let resources: usize = wire.resources.iter().map(String::len).sum();
    time + wire.source.len() + wire.detail_type.len() + wire.detail.len() + resources
}

/// Groups entries into batches, preserving their order.
#[derive(Debug, Default)]
pub struct EntryBatcher {
    held: Vec<NumberedEntry>,
    held_bytes: usize,
}

impl EntryBatcher {
    /// Adds an entry and returns any batches that have reached the size or count limit. An oversized entry gets its own
    /// batch, which the cluster then rejects.
    pub fn add(&mut self, entry: NumberedEntry) -> Vec<Vec<NumberedEntry>> {
        let bytes = size(&entry.wire);
        let mut ready = Vec::new();
        // A batch must be strictly smaller than the limit.
        if !self.held.is_empty() && self.held_bytes + bytes >= BATCH_MAX_BYTES {
            ready.extend(self.flush());
        }
        self.held_bytes += bytes;
        self.held.push(entry);
        if self.held.len() == BATCH_MAX_COUNT {
            ready.extend(self.flush());
        }
        ready
    }

    /// Takes the buffered entries, if any.
    pub fn flush(&mut self) -> Option<Vec<NumberedEntry>> {
        self.held_bytes = 0;
        let held = std::mem::take(&mut self.held);
        Some(held).filter(|held| !held.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(bytes: &[u8]) -> Result<Option<PutEventsRequestEntry>, Problem> {
        let mut events = Events::new(Box::new(std::io::Cursor::new(bytes.to_vec())));
        Ok(next(&mut events).map_err(|(_, problem)| problem)?.map(|entry| entry.wire))
    }

    fn told(line: &str) -> String {
        match parse(line.as_bytes()) {
            Ok(None) => "nothing".to_owned(),
            Ok(Some(it)) => {
                let time = it.time.as_ref().map(|time| time.seconds);
                let (bus, trace) = (&it.event_bus_name, &it.trace_header);
                format!("{}|{}|{}|{:?}|{time:?}|{bus}|{trace}", it.source, it.detail_type, it.detail, it.resources)
            }
            Err(error) => format!("error: {error}"),
        }
    }

    #[test]
    fn entry_lines_parse_or_report_the_problem() {
        let rows = [
            ("", "nothing".to_owned()),
            ("  \t", "nothing".to_owned()),
            (r#"{"Source":"a","DetailType":"b","Detail":"{\"x\":1}"}"#, r#"a|b|{"x":1}|[]|None||"#.to_owned()),
            (
                r#"{"Source":"a","DetailType":"b","Detail":{"x": 1.0, "y":10000000000000000001}}"#,
                r#"a|b|{"x": 1.0, "y":10000000000000000001}|[]|None||"#.to_owned(),
            ),
            (
                r#"{"Source":"a","DetailType":"b","Detail":{},"Resources":["r"],"Time":"2026-11-23T09:30:00Z","EventBusName":"o","TraceHeader":"t"}"#,
                r#"a|b|{}|["r"]|Some(1795426200)|o|t"#.to_owned(),
            ),
            (r#"{"Source":"a","Time":1795426200.75}"#, "a|||[]|Some(1795426200)||".to_owned()),
            (r#"{"Source":"a","Time":null,"Detail":null}"#, "a|||[]|None||".to_owned()),
            ("\u{feff}{\"Source\":\"a\"}", "a|||[]|None||".to_owned()),
            (r#"{"Detail":[1]}"#, "||[1]|[]|None||".to_owned()),
            (r#"{"source":"a","detail-type":"b","Resources":"r"}"#, r#"a|b||["r"]|None||"#.to_owned()),
            (r#"{"Resources":null,"EventBusName":null,"Time":1767323045123}"#, "|||[]|Some(1767323045)||".to_owned()),
            (
                r#"{"version":"0","id":"1","detail-type":"b","source":"a","account":"2","region":"r","detail":{}}"#,
                "a|b|{}|[]|None||".to_owned(),
            ),
            (r#"{"Time":1.7e9}"#, "|||[]|Some(1700000000)||".to_owned()),
            (r#"{"Source":"a","Source":"b"}"#, "error: line 1: the key `Source` appears twice".to_owned()),
            ("{\n\"Source\":7}", "error: line 2: `Source`: expected a string, found a number".to_owned()),
            (r#"[{"Sorce":null}]"#, "error: line 1: entry 1: unknown key `Sorce`".to_owned()),
        ];
        for time in ["\"yesterday\"", "-5", "1767323045123456", "\"20260102\"", "\"2026-01-02T03:04:05\""] {
            let message = told(&format!("{{\"Time\":{time}}}"));
            assert!(message.starts_with(&format!("error: line 1: `Time`: found {time}, expected")), "{message}");
        }
        for (line, expected) in rows {
            assert_eq!(told(line), expected, "{line}");
        }
        assert!(parse(b"{\"Source\":\"\xff\"}").is_err());
        // A detail may be a thousand levels deep.
        let deep = format!("{}1{}", "{\"a\":".repeat(999), "}".repeat(999));
        let entry = parse(format!("{{\"Source\":\"a\",\"Detail\":{deep}}}").as_bytes()).unwrap().unwrap();
        assert_eq!(entry.detail, deep);
    }

    fn entry(line: u64, bytes: usize) -> NumberedEntry {
        let wire = PutEventsRequestEntry { detail: "x".repeat(bytes), ..Default::default() };
        NumberedEntry { origin: line.into(), wire }
    }

    #[test]
    fn batches_are_filled_up_to_the_limits() {
        let mib = 1024 * 1024;
        let rows: [(&[usize], &[&[u64]]); 7] = [
            (&[], &[]),
            (&[1], &[&[1]]),
            (&[1; 10], &[&[1, 2, 3, 4, 5, 6, 7, 8, 9, 10]]),
            (&[1; 12], &[&[1, 2, 3, 4, 5, 6, 7, 8, 9, 10], &[11, 12]]),
            (&[mib / 2, mib / 2 - 1, 5], &[&[1, 2], &[3]]),
            (&[mib / 2, mib / 2, 5], &[&[1], &[2, 3]]),
            (&[5, mib, 5], &[&[1], &[2], &[3]]),
        ];
        for (sizes, expected) in rows {
            let mut gather = EntryBatcher::default();
            let mut puts = Vec::new();
            for (at, bytes) in sizes.iter().enumerate() {
                puts.extend(gather.add(entry(at as u64 + 1, *bytes)));
            }
            puts.extend(gather.flush());
            let lines: Vec<Vec<u64>> =
                puts.iter().map(|put| put.iter().map(|entry| entry.origin.line).collect()).collect();
            assert_eq!(lines, expected, "{sizes:?}");
        }
    }

    #[test]
    fn entry_sizes_match_put_events() {
        let mut wire = PutEventsRequestEntry {
            source: "ab".to_owned(),
            detail_type: "ü".to_owned(),
            detail: "{}".to_owned(),
            resources: vec!["abc".to_owned(), "d".to_owned()],
            event_bus_name: "does not count".to_owned(),
            trace_header: "nor this".to_owned(),
            ..Default::default()
        };
        assert_eq!(size(&wire), 10);
        set_time(&mut wire, 7);
        assert_eq!(size(&wire), 24);
    }
}
