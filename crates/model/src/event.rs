//! PutEvents entries: their size by EventBridge's formula, and the checks made before the detail is parsed.

use crate::cause::Cause;
use crate::fault::Fault;
use crate::limits::{
    DETAIL_TYPE_LIMIT_CHARS, ENTRY_TIME_BYTES, PUT_EVENTS_LIMIT_BYTES, PUT_EVENTS_LIMIT_ENTRIES, RESOURCE_LIMIT_CHARS,
    TRACE_HEADER_LIMIT_CHARS,
};
use crate::time::Millis;
use crate::trace::TraceContext;

/// The fault for a call whose entries have too many bytes together, in EventBridge's words.
#[must_use]
pub fn entries_too_large(bytes: usize) -> Fault {
    let reason = "Total size of the entries in the request is over the limit.";
    Fault::invalid("Entries", reason, &bytes.to_string()).because(Cause::EntriesTooLarge)
}

/// One entry as the caller sent it. Empty text counts as absent.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Entry {
    /// The source of the event.
    pub source: String,
    /// The type of the event, at most 128 characters.
    pub detail_type: String,
    /// An unparsed JSON object.
    pub detail: String,
    /// The resources that the event concerns, each at most 2,048 characters.
    pub resources: Vec<String>,
    /// The time of the event; defaults to the time it is accepted.
    pub time: Option<Millis>,
    /// Name or ARN of the bus; the default bus if absent.
    pub bus: Option<String>,
    /// Trace header, 1 to 500 characters.
    pub trace_header: Option<String>,
    /// W3C trace context.
    pub trace: Option<TraceContext>,
    /// The ordering key, or empty.
    pub ordering_key: String,
    /// The client token, or empty.
    pub client_token: String,
}

/// The error codes for a single failed entry, which does not affect the rest of the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EntryCode {
    /// A field is invalid.
    InvalidArgument,
    /// The detail is not a JSON object.
    MalformedDetail,
    /// A validator of the bus found the event invalid.
    SchemaViolated,
    /// The source is reserved.
    NotAuthorizedForSource,
    /// An internal error; a retry may succeed.
    InternalFailure,
    /// A rate limit was exceeded; retry later.
    Throttling,
}

impl EntryCode {
    /// The `ErrorCode` of the API.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::InvalidArgument | Self::SchemaViolated => "InvalidArgument",
            Self::MalformedDetail => "MalformedDetail",
            Self::NotAuthorizedForSource => "NotAuthorizedForSourceException",
            Self::InternalFailure => "InternalFailure",
            Self::Throttling => "ThrottlingException",
        }
    }
}

/// Why one entry is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct EntryRefusal {
    /// The error code.
    pub code: EntryCode,
    /// The message, in EventBridge's wording.
    pub message: String,
}

impl EntryRefusal {
    /// The error for a detail that is not a JSON object.
    #[must_use]
    pub fn malformed_detail() -> Self {
        Self { code: EntryCode::MalformedDetail, message: "Detail is malformed.".to_owned() }
    }

    /// The error for an invalid parameter, in EventBridge's wording.
    #[must_use]
    pub fn argument(parameter: &str, reason: &str) -> Self {
        let message = format!("Parameter {parameter} is not valid. Reason: {reason}");
        Self { code: EntryCode::InvalidArgument, message }
    }
}

impl Entry {
    /// Returns the entry's size: the UTF-8 length of source, detail type, detail and resources, plus 14 bytes if it has
    /// a time. The bus, trace header and trace context do not count.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let time = if self.time.is_some() { ENTRY_TIME_BYTES } else { 0 };
        let resources: usize = self.resources.iter().map(String::len).sum();
        time + self.source.len() + self.detail_type.len() + self.detail.len() + resources
    }

    /// Validates the entry without parsing its detail.
    ///
    /// # Errors
    /// Fails at the first invalid field.
    pub fn check(&self) -> Result<(), EntryRefusal> {
        for (name, text) in [("Source", &self.source), ("DetailType", &self.detail_type), ("Detail", &self.detail)] {
            if text.is_empty() {
                return Err(EntryRefusal::argument(name, &format!("{name} is a required argument.")));
            }
        }
        let at_most = |name: &str, text: &str, max: usize| {
            if text.chars().count() > max {
                return Err(EntryRefusal::argument(name, &format!("{name} must have at most {max} characters.")));
            }
            Ok(())
        };
        at_most("DetailType", &self.detail_type, DETAIL_TYPE_LIMIT_CHARS)?;
        for resource in &self.resources {
            at_most("Resources", resource, RESOURCE_LIMIT_CHARS)?;
        }
        match self.trace_header.as_deref() {
            Some("") => Err(EntryRefusal::argument("TraceHeader", "TraceHeader must not be empty.")),
            Some(header) => at_most("TraceHeader", header, TRACE_HEADER_LIMIT_CHARS),
            None => Ok(()),
        }
    }

    /// Rejects sources reserved for internal use: those starting with `aws.` or `bascule.`.
    ///
    /// # Errors
    /// Fails if the source is reserved.
    pub fn check_from_outside(&self) -> Result<(), EntryRefusal> {
        if RESERVED_PREFIXES.iter().any(|prefix| self.source.starts_with(prefix)) {
            let message = "Not authorized for the source.".to_owned();
            return Err(EntryRefusal { code: EntryCode::NotAuthorizedForSource, message });
        }
        Ok(())
    }
}

/// How the sources start that only Bascule may use.
const RESERVED_PREFIXES: [&str; 2] = ["aws.", "bascule."];

/// Rejects a source that starts like a reserved one in another letter case.
///
/// # Errors
/// Fails if it does.
pub fn check_source_spelling(source: &str) -> Result<(), EntryRefusal> {
    let folded = || source.chars().flat_map(char::to_uppercase).flat_map(char::to_lowercase);
    let imitates = |prefix: &str| !source.starts_with(prefix) && folded().take(prefix.len()).eq(prefix.chars());
    if RESERVED_PREFIXES.into_iter().any(imitates) {
        let message =
            "Not authorized for the source: `aws.` and `bascule.` are reserved in any letter case.".to_owned();
        return Err(EntryRefusal { code: EntryCode::NotAuthorizedForSource, message });
    }
    Ok(())
}

/// Checks count and total size of one call's entries.
///
/// # Errors
/// Fails if the count or total size is out of range, which rejects the whole request.
pub fn check_call(entries: &[Entry]) -> Result<(), Fault> {
    if entries.is_empty() || entries.len() > PUT_EVENTS_LIMIT_ENTRIES {
        let reason = format!("there must be 1 to {PUT_EVENTS_LIMIT_ENTRIES} entries");
        return Err(Fault::invalid("Entries", reason, &entries.len().to_string()));
    }
    let total: usize = entries.iter().map(Entry::size_bytes).sum();
    // EventBridge's user guide requires strictly less than the limit.
    if total >= PUT_EVENTS_LIMIT_BYTES {
        return Err(entries_too_large(total));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry() -> Entry {
        let text = str::to_owned;
        Entry { source: text("s"), detail_type: text("t"), detail: text("{}"), ..Entry::default() }
    }

    fn of(length: usize) -> String {
        "ä".repeat(length)
    }

    #[test]
    fn sizes_follow_the_formula() {
        let named = Entry { bus: Some("b".to_owned()), trace_header: Some("x".to_owned()), ..entry() };
        for (entry, bytes) in [
            (entry(), 4),
            (named, 4),
            (Entry { time: Some(Millis(1)), ..entry() }, 18),
            (Entry { source: of(2), resources: vec![of(1), of(3)], ..entry() }, 15),
        ] {
            assert_eq!(entry.size_bytes(), bytes, "{entry:?}");
        }
    }

    #[test]
    fn entry_errors_use_eventbridge_wording() {
        let needed = |name: &str| format!("Parameter {name} is not valid. Reason: {name} is a required argument.");
        let none = String::new();
        for (entry, message) in [
            (entry(), None),
            (Entry { source: none.clone(), ..entry() }, Some(needed("Source"))),
            (Entry { detail_type: none.clone(), ..entry() }, Some(needed("DetailType"))),
            (Entry { detail: none.clone(), ..entry() }, Some(needed("Detail"))),
            (Entry { detail_type: of(128), resources: vec![of(2_048)], trace_header: Some(of(500)), ..entry() }, None),
        ] {
            assert_eq!(entry.check().err().map(|refusal| refusal.message), message, "{entry:?}");
        }
        for entry in [
            Entry { detail_type: of(129), ..entry() },
            Entry { resources: vec![of(1), of(2_049)], ..entry() },
            Entry { trace_header: Some(of(501)), ..entry() },
            Entry { trace_header: Some(none), ..entry() },
        ] {
            assert_eq!(entry.check().unwrap_err().code, EntryCode::InvalidArgument);
        }
        for (source, good) in [("aws.ec2", false), ("bascule.audit", false), ("aws", true), ("my.aws.x", true)] {
            assert_eq!(Entry { source: source.to_owned(), ..entry() }.check_from_outside().is_ok(), good, "{source}");
        }
        assert_eq!(EntryRefusal::malformed_detail().to_string(), "Detail is malformed.");
    }

    #[test]
    fn put_call_limits_are_enforced() {
        let big = |detail: usize| Entry { detail: "x".repeat(detail), ..entry() };
        for (entries, good) in [
            (vec![], false),
            (vec![entry(); 10], true),
            (vec![entry(); 11], false),
            (vec![big(PUT_EVENTS_LIMIT_BYTES - 3)], true),
            (vec![big(PUT_EVENTS_LIMIT_BYTES - 2)], false),
            (vec![big(PUT_EVENTS_LIMIT_BYTES - 7), entry()], true),
            (vec![big(PUT_EVENTS_LIMIT_BYTES - 6), entry()], false),
        ] {
            assert_eq!(check_call(&entries).is_ok(), good, "{} entries", entries.len());
        }
    }

    #[test]
    fn other_spellings_of_reserved_sources_are_refused() {
        for (source, is_accepted) in [
            ("AWS.iam", false),
            ("Bascule.Security", false),
            ("aw\u{17f}.iam", false),
            ("awsx.iam", true),
            ("AWS", true),
        ] {
            assert_eq!(check_source_spelling(source).is_ok(), is_accepted, "{source}");
        }
    }
}
