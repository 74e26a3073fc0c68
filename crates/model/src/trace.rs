//! W3C Trace Context: reading and writing it, its X-Ray form, and the decision which traces to sample.

use crate::id::hash;
use crate::limits::{TRACESTATE_LIMIT_CHARS, TRACESTATE_LIMIT_MEMBERS};

/// The name of the header that identifies a trace and the sender's span.
pub const TRACEPARENT: &str = "traceparent";
/// The name of the header with the data of tracing systems.
pub const TRACESTATE: &str = "tracestate";

const SAMPLED: u8 = 1;
/// Says that the last 7 bytes of the trace id are random. W3C reserves the other flags, and has them sent as zero.
const RANDOM_TRACE_ID: u8 = 2;
/// When a `tracestate` is too long, W3C has members above this length removed first.
const LONG_MEMBER_CHARS: usize = 128;
const KEY_OR_VALUE_LIMIT_CHARS: usize = 256;
const WHITESPACE: [char; 2] = [' ', '\t'];

/// A position in a trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceContext {
    /// The trace. Never zero.
    pub trace_id: [u8; 16],
    /// The span that the next one is a child of. Never zero.
    pub span_id: [u8; 8],
    /// The trace flags.
    pub flags: u8,
    /// A valid `tracestate`, or empty.
    pub state: String,
}

impl TraceContext {
    /// Reads the two headers. Returns `None` if `traceparent` is invalid. Of `tracestate`, it keeps the valid members
    /// that fit the limits.
    #[must_use]
    pub fn parse(traceparent: &str, tracestate: &str) -> Option<Self> {
        let mut fields = traceparent.trim_matches(WHITESPACE).split('-');
        let [version] = unhex::<1>(fields.next()?)?;
        let (trace_id, span_id, [flags]) = (id(fields.next()?)?, id(fields.next()?)?, unhex::<1>(fields.next()?)?);
        // Later versions may append fields.
        if version == 0xff || (version == 0 && fields.next().is_some()) {
            return None;
        }
        Some(Self { trace_id, span_id, flags: flags & (SAMPLED | RANDOM_TRACE_ID), state: valid_state(tracestate) })
    }

    /// Reads an `X-Amzn-Trace-Id`. Returns `None` unless it has a valid `Root` and `Parent`.
    #[must_use]
    pub fn of_xray(header: &str) -> Option<Self> {
        let (trace_id, span_id) = (xray_root(header)?, id(xray_field(header, "Parent")?)?);
        let flags = u8::from(xray_field(header, "Sampled") == Some("1"));
        Some(Self { trace_id, span_id, flags, state: String::new() })
    }

    /// Writes the `traceparent`, in version 00.
    #[must_use]
    pub fn traceparent(&self) -> String {
        let (trace, span) = (u128::from_be_bytes(self.trace_id), u64::from_be_bytes(self.span_id));
        format!("00-{trace:032x}-{span:016x}-{:02x}", self.flags)
    }

    /// Returns the headers with their names: `traceparent`, and `tracestate` unless it is empty.
    pub fn headers(&self) -> impl Iterator<Item = (&'static str, String)> + use<> {
        let headers = [(TRACEPARENT, self.traceparent()), (TRACESTATE, self.state.clone())];
        headers.into_iter().filter(|(_, value)| !value.is_empty())
    }

    /// Writes the `X-Amzn-Trace-Id`, which has no place for the state.
    #[must_use]
    pub fn xray(&self) -> String {
        let (trace, span) = (u128::from_be_bytes(self.trace_id), u64::from_be_bytes(self.span_id));
        let (high, low, sampled) = (trace >> 96, trace & (u128::MAX >> 32), self.flags & SAMPLED);
        format!("Root=1-{high:08x}-{low:024x};Parent={span:016x};Sampled={sampled}")
    }

    /// Moves an `X-Amzn-Trace-Id` to this span, keeping its other fields. Returns `None` if it is of another trace.
    #[must_use]
    pub fn update_xray(&self, header: &str) -> Option<String> {
        xray_root(header).filter(|root| *root == self.trace_id)?;
        let is_other = |field: &&str| !matches!(field.split('=').next(), Some("" | "Root" | "Parent" | "Sampled"));
        Some(header.split(';').map(str::trim).filter(is_other).fold(self.xray(), |all, field| all + ";" + field))
    }

    /// Whether the sender may have recorded its span.
    #[must_use]
    pub fn is_sampled(&self) -> bool {
        self.flags & SAMPLED != 0
    }
}

/// Reads exactly `N` bytes in lower-case hexadecimal.
fn unhex<const N: usize>(text: &str) -> Option<[u8; N]> {
    if text.len() != 2 * N || !text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')) {
        return None;
    }
    u128::from_str_radix(text, 16).ok()?.to_be_bytes().last_chunk().copied()
}

fn id<const N: usize>(text: &str) -> Option<[u8; N]> {
    unhex(text).filter(|id| *id != [0; N])
}

fn xray_field<'a>(header: &'a str, name: &str) -> Option<&'a str> {
    header.split(';').find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('='))
}

fn xray_root(header: &str) -> Option<[u8; 16]> {
    let (high, low) = xray_field(header, "Root")?.strip_prefix("1-")?.split_once('-')?;
    id(&[high, low].concat()).filter(|_| high.len() == 8)
}

/// Returns the key of a member of `tracestate`, if the member is valid.
fn member_key(member: &str) -> Option<&str> {
    let (key, value) = member.split_once('=')?;
    let fits = |text: &str| (1..=KEY_OR_VALUE_LIMIT_CHARS).contains(&text.len());
    let is_key = key.starts_with(|first: char| first.is_ascii_alphanumeric())
        && key.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-' | b'*' | b'/' | b'@'));
    let is_value = value.bytes().all(|byte| matches!(byte, b' '..=b'~') && byte != b'=');
    (fits(key) && fits(value) && is_key && is_value).then_some(key)
}

fn valid_state(tracestate: &str) -> String {
    let (mut keys, mut members) = (Vec::new(), Vec::new());
    for member in tracestate.split(',').map(|member| member.trim_matches(WHITESPACE)) {
        if members.len() == TRACESTATE_LIMIT_MEMBERS {
            break;
        }
        // The leftmost member of a key is its newest.
        if let Some(key) = member_key(member).filter(|key| !keys.contains(key)) {
            keys.push(key);
            members.push(member);
        }
    }
    // Every member but the last is followed by a comma.
    while members.iter().map(|member| member.len() + 1).sum::<usize>() > TRACESTATE_LIMIT_CHARS + 1 {
        let long = members.iter().rposition(|member| member.len() > LONG_MEMBER_CHARS);
        members.remove(long.unwrap_or(members.len() - 1));
    }
    members.join(",")
}

/// A span that this node records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Span {
    /// The context for its children: it has the span's own id, and is sampled.
    pub context: TraceContext,
    /// The id of its parent, unless it starts a trace.
    pub parent: Option<[u8; 8]>,
}

/// Decides which traces to record. It covers the six usual values of `OTEL_TRACES_SAMPLER`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Sampler {
    /// The share of traces to record, from 0 to 1.
    pub ratio: f64,
    /// Whether a parent's flag decides instead of the ratio.
    pub follows_parent: bool,
}

impl Sampler {
    /// Starts a span under `parent` or in a new trace, if it is sampled. New ids are hashes of `seed`.
    ///
    /// The decision depends only on the trace id and the parent's flag, so all nodes agree on it.
    #[must_use]
    pub fn start(&self, parent: Option<&TraceContext>, seed: [u8; 16]) -> Option<Span> {
        let trace_id = parent.map_or_else(|| hash("trace id", &[&seed]), |parent| parent.trace_id);
        let is_sampled = match parent {
            Some(parent) if self.follows_parent => parent.is_sampled(),
            _ => self.includes(trace_id),
        };
        if !is_sampled {
            return None;
        }
        let span_id = (u128::from_be_bytes(hash("span id", &[&seed])) as u64).max(1).to_be_bytes();
        let (flags, state) = parent.map(|parent| (parent.flags, parent.state.clone())).unwrap_or_default();
        let context = TraceContext { trace_id, span_id, flags: flags | SAMPLED, state };
        Some(Span { context, parent: parent.map(|parent| parent.span_id) })
    }

    /// Takes the ids whose last 56 bits are highest, as OpenTelemetry's probability sampling does.
    fn includes(&self, trace_id: [u8; 16]) -> bool {
        const VALUES: u64 = 1 << 56;
        let distance_from_top = !(u128::from_be_bytes(trace_id) as u64) % VALUES;
        distance_from_top < (self.ratio * VALUES as f64) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "0123456789abcdef0123456789abcdef";
    const SPAN: &str = "00112233445566aa";
    const ROOT: &str = "Root=1-01234567-89abcdef0123456789abcdef";

    fn context(flags: &str, state: &str) -> TraceContext {
        TraceContext::parse(&format!("00-{TRACE}-{SPAN}-{flags}"), state).unwrap()
    }

    #[test]
    fn a_valid_traceparent_is_written_in_version_zero_and_others_are_ignored() {
        for (traceparent, flags) in [
            (format!("00-{TRACE}-{SPAN}-01"), Some("01")),
            (format!(" 00-{TRACE}-{SPAN}-00\t"), Some("00")),
            (format!("00-{TRACE}-{SPAN}-ff"), Some("03")),
            (format!("01-{TRACE}-{SPAN}-01"), Some("01")),
            (format!("cc-{TRACE}-{SPAN}-01-more"), Some("01")),
            (format!("cc-{TRACE}-{SPAN}-01.more"), None),
            (format!("00-{TRACE}-{SPAN}-01-"), None),
            (format!("ff-{TRACE}-{SPAN}-01"), None),
            (format!("00-{}-{SPAN}-01", TRACE.to_uppercase()), None),
            (format!("00-{:032}-{SPAN}-01", 0), None),
            (format!("00-{TRACE}-{:016}-01", 0), None),
            (format!("00-{TRACE}0-{SPAN}-01"), None),
            (format!("00-{TRACE}-{SPAN}-+1"), None),
            (format!("00-{TRACE}-{SPAN}"), None),
            (String::new(), None),
        ] {
            let written = TraceContext::parse(&traceparent, "").map(|context| context.traceparent());
            assert_eq!(written, flags.map(|flags| format!("00-{TRACE}-{SPAN}-{flags}")), "{traceparent}");
        }
    }

    #[test]
    fn a_tracestate_keeps_the_valid_members_that_fit() {
        let members = |count: usize, chars: usize| {
            (0..count).map(|index| format!("{index:02}={}", "v".repeat(chars - 3))).collect::<Vec<_>>().join(",")
        };
        let long = format!("long={}", "v".repeat(200));
        for (given, kept) in [
            ("a=1,t@v_-*/= x".to_owned(), "a=1,t@v_-*/= x".to_owned()),
            (" a=1 ,\t, b=2\t".to_owned(), "a=1,b=2".to_owned()),
            ("a=1,b=2,a=3".to_owned(), "a=1,b=2".to_owned()),
            ("A=1,@a=1,=1,a,a=,a=1=2,a=é,a=1\r\nb,ok=1".to_owned(), "ok=1".to_owned()),
            (format!("{}=1,a={}", "k".repeat(257), "v".repeat(257)), String::new()),
            (members(33, 4), members(32, 4)),
            (members(9, 56), members(9, 56)),
            (members(9, 57), members(8, 57)),
            (format!("{long},a=1"), format!("{long},a=1")),
            (format!("{long},{}", members(4, 100)), members(4, 100)),
        ] {
            assert_eq!(context("01", &given).state, kept, "{given}");
        }
    }

    #[test]
    fn the_xray_form_converts_in_both_directions() {
        assert_eq!(context("03", "a=1").xray(), format!("{ROOT};Parent={SPAN};Sampled=1"));
        for (header, flags) in [
            (format!("{ROOT};Parent={SPAN};Sampled=1"), Some("01")),
            (format!("Self=1-2-3; Sampled=0; Parent={SPAN}; {ROOT}"), Some("00")),
            (format!("{ROOT};Parent={SPAN};Sampled=?"), Some("00")),
            (format!("{ROOT};Sampled=1"), None),
            (format!("Root=1-0123456-789abcdef0123456789abcdef;Parent={SPAN}"), None),
            (format!("Root=1-5e;Parent={SPAN}"), None),
        ] {
            assert_eq!(TraceContext::of_xray(&header), flags.map(|flags| context(flags, "")), "{header}");
        }
    }

    #[test]
    fn a_span_continues_its_parent_or_starts_a_trace() {
        let (all, parent) = (Sampler { ratio: 1.0, follows_parent: false }, context("02", "a=1"));
        let child = all.start(Some(&parent), [0; 16]).unwrap();
        assert_eq!(child.parent, Some(parent.span_id));
        assert_eq!(child.context, TraceContext { span_id: child.context.span_id, flags: 3, ..parent });
        let [first, second] = [1, 2].map(|seed| all.start(None, [seed; 16]).unwrap());
        assert_eq!((first.parent, first.context.flags), (None, 1));
        assert_ne!(first.context.trace_id, second.context.trace_id);
        assert_ne!(first.context.span_id, second.context.span_id);
    }

    #[test]
    fn the_parents_flag_or_the_ratio_decides() {
        // The last 56 bits of `TRACE` are at 14 % of their range.
        for (ratio, follows_parent, flags, is_sampled) in [
            (0.0, true, "01", true),
            (1.0, true, "00", false),
            (0.0, false, "01", false),
            (0.8, false, "01", false),
            (0.9, false, "00", true),
        ] {
            let span = Sampler { ratio, follows_parent }.start(Some(&context(flags, "")), [1; 16]);
            assert_eq!(span.is_some(), is_sampled, "{ratio} {follows_parent} {flags}");
        }
        for (ratio, expected) in [(0.0, 0..=0), (0.25, 200..=300), (1.0, 1_000..=1_000)] {
            let sampler = Sampler { ratio, follows_parent: true };
            let count = (0..1_000_u128).filter_map(|seed| sampler.start(None, seed.to_be_bytes())).count();
            assert!(expected.contains(&count), "{ratio}: {count}");
        }
    }
}
