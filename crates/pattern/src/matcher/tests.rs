//! Compares the matcher with the reference evaluator on random rules and events, fixed cases and corrupted JSON.

mod generate;
mod objects;
mod offsets;
mod related;
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
mod tokens;

use generate::PatternRng;

use super::*;
use crate::json;

/// Statistics of a test run.
#[derive(Debug, Default)]
struct MatchStats {
    sets: usize,
    pairs: usize,
    matches: usize,
    undecided: usize,
    repeated: usize,
    or: usize,
    arrays: usize,
}

/// A rule with its text.
type Rule = (u32, String, Arc<Pattern>);

/// Generates rules, most of them derived from the event `about`.
fn rules(rng: &mut PatternRng, count: usize, about: &str) -> Vec<Rule> {
    let mut rules = Vec::new();
    while rules.len() < count {
        let met = if rng.chance(70) { related::pattern(rng, about) } else { None };
        let text = met.unwrap_or_else(|| generate::pattern(rng));
        if let Ok(pattern) = Pattern::parse(&text) {
            // Numbers are neither dense nor in order.
            rules.push(((rules.len() as u32 * 7919) % 100_003, text, Arc::new(pattern)));
        }
    }
    rules
}

fn expected(rules: &[Rule], event: &Event) -> Option<Vec<u32>> {
    let mut numbers = Vec::new();
    for (number, _, pattern) in rules {
        if pattern.matches(event).ok()? {
            numbers.push(*number);
        }
    }
    numbers.sort_unstable();
    Some(numbers)
}

fn one_set(seed: u64, scratch: &mut Scratch, tally: &mut MatchStats) {
    let mut rng = PatternRng(seed);
    let count = if rng.chance(4) { 400 } else { 1 + rng.roll(30) };
    let base = generate::event(&mut rng);
    let rules = rules(&mut rng, count, &base);
    let matcher = Matcher::build(rules.iter().map(|(number, _, pattern)| (*number, Arc::clone(pattern))));
    let mut found = Vec::new();
    tally.sets += 1;
    for text in related::events(&mut rng, &base, 8) {
        json::tests::agree(&text);
        let event = Event::parse(&text).unwrap_or_else(|error| panic!("seed {seed}: {text}: {error}"));
        let ours = matcher.find(&text, scratch, &mut found);
        tally.pairs += rules.len();
        tally.repeated += usize::from(event.irregular) * rules.len();
        tally.arrays += usize::from(event.elements.len() > 1) * rules.len();
        tally.or += rules.iter().filter(|(.., pattern)| pattern.alternatives.len() > 1).count();
        let Some(expected) = expected(&rules, &event) else {
            // The matcher may still have a result when the reference hits its limit.
            tally.undecided += 1;
            continue;
        };
        tally.matches += expected.len();
        if ours != Ok(()) || found != expected {
            let only = |one: &[u32], other: &[u32]| -> Vec<String> {
                let of =
                    |number: &u32| rules.iter().find(|(known, ..)| known == number).map(|(_, text, _)| text.clone());
                one.iter().filter(|number| !other.contains(number)).filter_map(of).collect()
            };
            panic!(
                "seed {seed}, event {text}: {ours:?}\nmissing {:#?}\ntoo many {:#?}",
                only(&expected, &found),
                only(&found, &expected)
            );
        }
    }
}

/// Set `BASCULE_LONG` to test 10,000 rule sets (100,000 in a release build). `BASCULE_SEED` sets the first seed.
#[test]
fn matcher_agrees_with_the_reference_evaluator() {
    let first = std::env::var("BASCULE_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(0);
    let sets = match std::env::var_os("BASCULE_LONG") {
        Some(_) if cfg!(debug_assertions) => 10_000,
        Some(_) => 100_000,
        None => 400,
    };
    let (mut scratch, mut tally) = (Scratch::default(), MatchStats::default());
    for seed in first..first + sets {
        one_set(seed, &mut scratch, &mut tally);
    }
    println!("from seed {first}: {tally:?}");
    assert!(tally.matches * 5 >= tally.pairs && tally.undecided * 1_000 < tally.sets * 8, "{tally:?}");
}

#[test]
fn the_probes() {
    let (mut scratch, mut found) = (Scratch::default(), Vec::new());
    for line in include_str!("../tests/probes.tsv").lines().skip(1) {
        let cells: Vec<&str> = line.split('\t').collect();
        let (Ok(pattern), text) = (Pattern::parse(cells[1]), cells[2]) else { continue };
        let expected = Event::parse(text).map(|event| pattern.matches(&event).unwrap());
        let matcher = Matcher::build([(7, Arc::new(pattern.clone()))]);
        let ours = matcher.find(text, &mut scratch, &mut found).map(|()| !found.is_empty());
        match (ours, expected) {
            (Ok(ours), Ok(expected)) => assert_eq!(ours, expected, "{line}"),
            (Err(Unmatched::Event(ours)), Err(expected)) => assert_eq!(ours, expected, "{line}"),
            (ours, expected) => panic!("{line}: {ours:?}, expected {expected:?}"),
        }
    }
}

/// The matcher rejects the same texts as the reference, with the same error.
#[test]
fn broken_texts() {
    let mut rng = PatternRng(11);
    let rules = rules(&mut rng, 20, "{}");
    let matcher = Matcher::build(rules.iter().map(|(number, _, pattern)| (*number, Arc::clone(pattern))));
    let (mut scratch, mut found, mut refused) = (Scratch::default(), Vec::new(), 0);
    for _ in 0..20_000 {
        let mut text = generate::event(&mut rng).into_bytes();
        for _ in 0..rng.roll(3) {
            let at = rng.roll(text.len());
            match rng.roll(3) {
                0 => drop(text.remove(at)),
                1 => text.insert(at, b"{}[]\",:\\u0e-+.truefalsn \t\x01\x7f"[rng.roll(26)]),
                _ => text.truncate(at),
            }
            if text.is_empty() {
                break;
            }
        }
        let Ok(text) = String::from_utf8(text) else { continue };
        json::tests::agree(&text);
        let event = Event::parse(&text);
        refused += usize::from(event.is_err());
        match (matcher.find(&text, &mut scratch, &mut found), event) {
            (Ok(()) | Err(Unmatched::TooManyCombinations(_)), Ok(_)) => {}
            (Err(Unmatched::Event(ours)), Err(expected)) => assert_eq!(ours, expected, "{text}"),
            (ours, expected) => panic!("{text}: {ours:?}, expected {:?}", expected.map(|_| ())),
        }
    }
    assert!(refused > 4_000, "{refused} refused");
}

#[test]
fn deep_texts() {
    let pattern = Pattern::parse(r#"{"a":{"b":[1]}}"#).unwrap();
    let matcher = Matcher::build([(1, Arc::new(pattern))]);
    let (mut scratch, mut found) = (Scratch::default(), Vec::new());
    for key in ["a", "x"] {
        for (open, close) in [("[", "]"), ("{\"b\":", "}"), ("{\"a\":", "}")] {
            for depth in [999, 1_000, 1_001, 1_002] {
                let text = format!("{{\"{key}\":{}1{}}}", open.repeat(depth), close.repeat(depth));
                let ours = matcher.find(&text, &mut scratch, &mut found);
                assert_eq!(ours.is_ok(), Event::parse(&text).is_ok(), "{key} {open} {depth}");
            }
        }
    }
}

/// After any single or bulk update, the matcher behaves like a fresh build and earlier clones are unchanged.
#[test]
fn updated_matcher_equals_a_fresh_build() {
    let (mut scratch, mut found, mut again) = (Scratch::default(), Vec::new(), Vec::new());
    let seeds = if std::env::var_os("BASCULE_LONG").is_some() { 25 } else { 6 };
    for seed in 0..seeds {
        let mut rng = PatternRng(seed + 1_000_000);
        let base = generate::event(&mut rng);
        let drawn = rules(&mut rng, 60, &base);
        let (mut matcher, mut now): (Matcher, BTreeMap<u32, Arc<Pattern>>) = (Matcher::default(), BTreeMap::new());
        let mut kept: Option<(Matcher, String, Vec<u32>)> = None;
        let mut merging: Option<Merge> = None;
        for step in 0..40 {
            let crowd = if rng.chance(5) { 700 } else { 1 };
            let (mut removed, mut new) = (Vec::new(), Vec::new());
            for _ in 0..crowd {
                let number = rng.roll(if crowd > 1 { 1_000 } else { 40 }) as u32;
                if rng.chance(60) {
                    new.push((number, Arc::clone(&drawn[rng.roll(drawn.len())].2)));
                } else {
                    removed.push(number);
                }
            }
            removed.iter().for_each(|number| drop(now.remove(number)));
            now.extend(new.iter().cloned());
            matcher.change(removed, new);
            match merging.take() {
                // Install the merge result a few steps later.
                Some(merge) if rng.chance(30) => {
                    assert!(matcher.merged(merge.run()), "seed {seed}, step {step}");
                }
                Some(merge) => merging = Some(merge),
                None if rng.chance(30) => merging = matcher.merge(),
                None if rng.chance(10) => {
                    matcher.settle();
                    assert!(!matcher.needs_merge() && matcher.parts.len() < 12, "seed {seed}, step {step}");
                }
                None => {}
            }
            assert_eq!(matcher.len(), now.len(), "seed {seed}, step {step}");
            let text = related::events(&mut rng, &base, 1).remove(0);
            let fresh = Matcher::build(now.clone());
            let answers = (matcher.find(&text, &mut scratch, &mut found), fresh.find(&text, &mut scratch, &mut again));
            assert_eq!((&answers.0, &found), (&answers.1, &again), "seed {seed}, step {step}, event {text}");
            if let Some((before, text, numbers)) = &kept {
                before.find(text, &mut scratch, &mut again).unwrap();
                assert_eq!(&again, numbers, "seed {seed}, step {step}: a copy changed");
            }
            if answers.0.is_ok() {
                kept = Some((matcher.clone(), text, found.clone()));
            }
        }
    }
}

/// A merge result is accepted once, and only by the matcher that started the merge.
#[test]
fn merge_result_is_accepted_once() {
    let pattern = |value: u32| Arc::new(Pattern::parse(&format!(r#"{{"a": [{value}]}}"#)).unwrap());
    let mut matcher = Matcher::build((0..600).map(|number| (number, pattern(number))));
    matcher.change([], (600..1_200).map(|number| (number, pattern(number))));
    assert!(matcher.needs_merge());
    let mut other = Matcher::build([(1, pattern(1))]);
    let merge = matcher.merge().unwrap();
    assert!(!matcher.needs_merge() && matcher.merge().is_none());
    // Updates made during the merge must survive it.
    matcher.change([3, 700], [(4, pattern(5)), (5_000, pattern(5))]);
    let (mut scratch, mut found) = (Scratch::default(), Vec::new());
    let mut find = |matcher: &Matcher, value: u32| {
        matcher.find(&format!(r#"{{"a":{value}}}"#), &mut scratch, &mut found).unwrap();
        found.clone()
    };
    let merged = merge.run();
    let before = matcher.clone();
    assert!(matcher.merged(merged));
    assert_eq!((matcher.len(), matcher.parts.len()), (1_199, 2));
    for matcher in [&before, &matcher] {
        assert_eq!([3, 4, 5, 6, 700, 701].map(|value| find(matcher, value)).concat(), [4, 5, 5_000, 6, 701]);
    }
    matcher.change([], (6_000..8_000).map(|number| (number, pattern(number))));
    assert!(!other.merged(matcher.merge().unwrap().run()));
    assert_eq!(find(&other, 1), [1]);
}

/// Directly passed fields match like the same fields in JSON text.
#[test]
fn direct_fields_match_like_json() {
    let (mut scratch, mut found, mut again) = (Scratch::default(), Vec::new(), Vec::new());
    let texts = ["x", "", "a\"b", "10.0.0.1"].map(str::to_owned);
    for seed in 0..300 {
        let mut rng = PatternRng(seed + 2_000_000);
        let detail = generate::event(&mut rng);
        let some = &texts[..rng.roll(texts.len() + 1)];
        let source = &texts[rng.roll(texts.len())];
        let whole = format!(
            "{{\"a\":{},\"b\":{},\"c\":{detail}}}",
            serde_json::Value::from(source.as_str()),
            serde_json::Value::from(some)
        );
        let drawn = rules(&mut rng, 20, &whole);
        let matcher = Matcher::build(drawn.iter().map(|(number, _, pattern)| (*number, Arc::clone(pattern))));
        let fields = [("a", EnvelopeValue::Text(source)), ("b", EnvelopeValue::Texts(some))];
        let ours = matcher.find_in(&fields, ("c", &detail), &mut scratch, &mut found);
        assert_eq!(ours, matcher.find(&whole, &mut scratch, &mut again), "seed {seed}, {whole}");
        assert_eq!(found, again, "seed {seed}, {whole}");
    }
}

/// A key with a quote or backslash matches only its escaped form in the event.
#[test]
fn keys_with_quotes_and_backslashes() {
    let zeros = "\\u0000".repeat(8);
    let far = "x".repeat(118);
    let rows = [
        (format!(r#"{{"{zeros}\":":[""]}}"#), r#"{"@abcdefg":""}"#.to_owned(), false),
        (format!(r#"{{"{zeros}\":":[""]}}"#), format!(r#"{{"{zeros}\":":""}}"#), true),
        // The backslash is in a later block than the start of the key.
        (r#"{"a\\b":[1]}"#.to_owned(), format!(r#"{{"p":"{far}","a\b":1}}"#), false),
        (r#"{"a\\b":[1]}"#.to_owned(), format!(r#"{{"p":"{far}","a\\b":1}}"#), true),
        (r#"{"a\bcde":[1]}"#.to_owned(), format!(r#"{{"p":"{far}","a\bcde":1}}"#), true),
    ];
    let (mut scratch, mut found) = (Scratch::default(), Vec::new());
    for (pattern, event, expected) in rows {
        let pattern = Pattern::parse(&pattern).unwrap();
        assert_eq!(pattern.matches(&Event::parse(&event).unwrap()), Ok(expected), "{event}");
        let matcher = Matcher::build([(7, Arc::new(pattern))]);
        matcher.find(&event, &mut scratch, &mut found).unwrap();
        assert_eq!(found.len(), usize::from(expected), "{event}");
    }
}

/// Every element leads to the rule. Checking all 60,000 leaves for each of them would take hours.
#[test]
fn array_elements_are_checked_once_per_event() {
    let pattern = Pattern::parse(r#"{"a": {"x": [1], "y": [1]}}"#).unwrap();
    let matcher = Matcher::build([(7, Arc::new(pattern))]);
    let (mut scratch, mut found) = (Scratch::default(), Vec::new());
    for (element, expected) in [(r#"{"x":1,"y":1}"#, &[7][..]), (r#"{"x":1,"y":2}"#, &[])] {
        let elements = vec![element; 30_000].join(",");
        matcher.find(&format!(r#"{{"a":[{elements}]}}"#), &mut scratch, &mut found).unwrap();
        assert_eq!(found, expected, "{element}");
    }
}

/// Deeply nested arrays under a repeated key give each element hundreds of ancestors. Without the limit this would take
/// hours.
#[test]
fn deep_arrays_with_repeated_keys_hit_the_work_limit() {
    let pattern = Pattern::parse(r#"{"a": {"x": [1], "y": [2]}}"#).unwrap();
    let matcher = Matcher::build([(7, Arc::new(pattern.clone()))]);
    let (mut scratch, mut found) = (Scratch::default(), Vec::new());
    let elements = vec![r#"{"x":1},{"y":2}"#; 5_000].join(",");
    let (open, close) = ("[".repeat(900), "]".repeat(900));
    let text = format!(r#"{{"a":{open}{elements}{close},"a":{open}{elements}{close}}}"#);
    assert!(matches!(matcher.find(&text, &mut scratch, &mut found), Err(Unmatched::TooManyCombinations(_))));
    assert!(pattern.matches(&Event::parse(&text).unwrap()).is_err());
}

/// Memory needed by one large event is eventually released, while memory for typical events is kept.
#[test]
fn memory_for_a_large_event_is_released() {
    let pattern = Pattern::parse(r#"{"a": [1]}"#).unwrap();
    let matcher = Matcher::build([(7, Arc::new(pattern))]);
    let (mut scratch, mut found) = (Scratch::default(), Vec::new());
    matcher.find(&format!(r#"{{"a":[{}1]}}"#, "0,".repeat(500_000)), &mut scratch, &mut found).unwrap();
    let kept = |scratch: &Scratch| (scratch.marks.heap_bytes(), scratch.leaves.all.capacity());
    let large = kept(&scratch);
    for _ in 0..2 * SCRATCH_KEPT_EVENTS {
        matcher.find(r#"{"a":[0,1]}"#, &mut scratch, &mut found).unwrap();
        assert_eq!(found, [7]);
    }
    let small = kept(&scratch);
    assert!(small.0 * 100 < large.0 && small.1 * 100 < large.1, "{large:?}, {small:?}");
}
