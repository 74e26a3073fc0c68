//! Reads W3C trace context from the headers of a call, and gives it to the events or messages of that call.

use tonic::codegen::http::HeaderMap;

pub use bascule_model::trace::TraceContext;
use bascule_model::trace::{TRACEPARENT, TRACESTATE};

use crate::v1::{PutEventsRequestEntry, SendMessageEntry};

/// Reads HTTP headers or gRPC metadata. Returns `None` unless there is exactly one `traceparent`, and it is valid.
#[must_use]
pub fn of_headers(headers: &HeaderMap) -> Option<TraceContext> {
    let mut parents = headers.get_all(TRACEPARENT).iter();
    let (Some(parent), None) = (parents.next(), parents.next()) else { return None };
    let states: Vec<&str> = headers.get_all(TRACESTATE).iter().filter_map(|state| state.to_str().ok()).collect();
    TraceContext::parse(parent.to_str().ok()?, &states.join(","))
}

macro_rules! inherit_trace {
    ($($entry:ty),+) => {
        $(impl $entry {
            /// Takes this trace context, unless the entry has its own in either form.
            pub fn inherit_trace(&mut self, context: &TraceContext) {
                if self.traceparent.is_empty() && TraceContext::of_xray(&self.trace_header).is_none() {
                    (self.traceparent, self.tracestate) = (context.traceparent(), context.state.clone());
                }
            }
        })+
    };
}

inherit_trace!(PutEventsRequestEntry, SendMessageEntry);

#[cfg(test)]
mod tests {
    use super::*;

    const PARENT: &str = "00-0123456789abcdef0123456789abcdef-00112233445566aa-01";

    #[test]
    fn states_are_joined_and_a_repeated_parent_is_ignored() {
        let rows: [(&[&str], &[&str], Option<&str>); 4] = [
            (&[PARENT], &["a=1", "", "b=2"], Some("a=1,b=2")),
            (&[PARENT, PARENT], &[], None),
            (&["invalid"], &["a=1"], None),
            (&[], &["a=1"], None),
        ];
        for (parents, states, expected) in rows {
            let mut headers = HeaderMap::new();
            for (name, values) in [(TRACEPARENT, parents), (TRACESTATE, states)] {
                for value in values {
                    headers.append(name, value.parse().unwrap());
                }
            }
            assert_eq!(of_headers(&headers).map(|context| context.state).as_deref(), expected, "{headers:?}");
        }
    }

    #[test]
    fn an_entry_keeps_its_own_context() {
        let context = TraceContext::parse(PARENT, "a=1").unwrap();
        for (traceparent, trace_header, expected) in [
            ("", "", (PARENT, "a=1")),
            ("", "opaque", (PARENT, "a=1")),
            ("own", "", ("own", "")),
            ("", context.xray().as_str(), ("", "")),
        ] {
            let (traceparent, trace_header) = (traceparent.to_owned(), trace_header.to_owned());
            let mut entry = SendMessageEntry { traceparent, trace_header, ..SendMessageEntry::default() };
            entry.inherit_trace(&context);
            assert_eq!((entry.traceparent.as_str(), entry.tracestate.as_str()), expected);
        }
    }
}
