//! Fuzzes PutEvents entries and their trace contexts, and checks that the matcher can read every accepted event.

use bascule_model::arn::Scope;
use bascule_model::event::Entry;
use bascule_model::id::EventId;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::trace::TraceContext;
use bascule_pattern::Event;
use bascule_routing::envelope;

use super::run;

const DETAILS: [&str; 6] = [
    r#"{"a":1,"b":[true,null,{"c":"\ud83e\udd8a"}],"d":{"e":{"f":-1.5e-7}}}"#,
    r#"{ "a" : "tab\t quote\" back\\ solidus\/ control\u0001" , "b" : [ ] }"#,
    r#"{"a":12345678901234567890,"a":{"a.b":[[],[[]]]}}"#,
    r#"{"Ω":"日本語","":{"":""}}"#,
    "{}",
    " {\"a\":\"\u{feff}\"}\r\n",
];

#[test]
fn entries_become_events_or_are_refused() {
    let scope = Scope::new("aws", "us-east-1", AccountId::parse("000000000000").unwrap()).unwrap();
    let (mut taken, mut refused) = (0, 0);
    run::each("entries", &run::corpus(DETAILS), |input| {
        let text = String::from_utf8_lossy(input).into_owned();
        let short: String = text.chars().take(200).collect();
        let entry = Entry {
            source: short.clone(),
            detail_type: short.chars().rev().collect(),
            detail: text,
            resources: vec![short.clone(), String::new()],
            bus: Some(short.clone()),
            trace_header: Some(short),
            ..Entry::default()
        };
        let checked = entry.check();
        match envelope::render(&entry, EventId([7; 16]), &scope, Millis(1_764_000_000_000)) {
            Ok(event) => {
                taken += 1;
                let read = Event::parse(&event);
                assert!(read.is_ok_and(|event| event.is_testable()), "what was accepted can be matched: {event}");
            }
            Err(refusal) => {
                refused += 1;
                assert!(refusal.message.len() < 4_096, "a refusal repeats no whole input");
            }
        }
        // Either check may reject the entry, since an error in one field implies nothing about the others.
        drop(checked);
    });
    assert!(taken > 0 && refused > 0, "{taken} taken, {refused} refused");
}

#[test]
fn a_trace_context_that_is_read_is_safe_as_headers_and_reads_the_same_again() {
    const PARENT: &str = "00-0123456789abcdef0123456789abcdef-00112233445566aa-01";
    const XRAY: &str = "Root=1-01234567-89abcdef0123456789abcdef;Parent=00112233445566aa;Sampled=1;Lineage=a:1";
    let long: Vec<String> = (0..40).map(|key| format!("k{key}={}", "v".repeat(key * 6 + 1))).collect();
    run::each("trace contexts", &run::corpus([PARENT, XRAY, "a=1, t@v= x ,,b=2", &long.join(",")]), |input| {
        let text = String::from_utf8_lossy(input);
        let read =
            [TraceContext::parse(&text, &text), TraceContext::parse(PARENT, &text), TraceContext::of_xray(&text)];
        assert!(read[1].is_some(), "a tracestate made its traceparent invalid");
        for context in read.into_iter().flatten() {
            let is_safe = context.state.len() <= 512 && context.state.bytes().all(|byte| matches!(byte, b' '..=b'~'));
            assert!(is_safe, "{context:?}");
            assert_eq!(TraceContext::parse(&context.traceparent(), &context.state).as_ref(), Some(&context));
            let header = context.update_xray(&text).unwrap_or_else(|| context.xray());
            assert_eq!(TraceContext::of_xray(&header).map(|it| it.xray()), Some(context.xray()));
        }
    });
}
