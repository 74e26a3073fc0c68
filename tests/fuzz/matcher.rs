//! Fuzz target that compares the matcher with the reference evaluator under AddressSanitizer. Each input has one
//! pattern per line, then an event.

#![no_main]

use std::cell::RefCell;
use std::sync::Arc;

use bascule_pattern::matcher::{Matcher, Scratch, Unmatched};
use bascule_pattern::{Event, Pattern, lint};
use libfuzzer_sys::fuzz_target;

thread_local! {
    /// Reused across inputs, as on a real node, to detect state that leaks between events.
    static MEMORY: RefCell<(Scratch, Vec<u32>, Vec<u32>)> = RefCell::default();
}

fuzz_target!(|data: &[u8]| {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let (patterns, text) = text.rsplit_once('\n').unwrap_or(("", text));
    for line in patterns.lines() {
        let _ = lint::lint(line);
    }
    let rules = patterns.lines().filter_map(|line| Pattern::parse(line).ok()).map(Arc::new);
    let rules: Vec<(u32, Arc<Pattern>)> = (0..).zip(rules).collect();
    let matcher = Matcher::build(rules.iter().cloned());
    let mut grown = Matcher::default();
    rules.iter().for_each(|rule| grown.change([], [rule.clone()]));
    MEMORY.with_borrow_mut(|(scratch, found, again)| match (matcher.find(text, scratch, found), Event::parse(text)) {
        (Ok(()), Ok(event)) => {
            for (number, pattern) in &rules {
                if let Ok(expected) = pattern.matches(&event) {
                    assert_eq!(found.contains(number), expected, "{pattern:?}");
                }
            }
            assert_eq!((grown.find(text, scratch, again), &*again), (Ok(()), &*found), "built in pieces");
        }
        (Err(Unmatched::TooManyCombinations(_)), Ok(_)) => {}
        (Err(Unmatched::Event(ours)), Err(expected)) => assert_eq!(ours, expected),
        (ours, expected) => panic!("{ours:?}, expected {:?}", expected.map(|_| ())),
    });
});
