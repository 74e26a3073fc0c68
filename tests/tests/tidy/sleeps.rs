//! Checks that tests of whole daemons wait for conditions, and do not sleep for a fixed time.

use super::paths::{self, ScanExtent};
use super::project::{self, Finding, Source};

const CHECKED: &str = "tests/tests/";
/// Sleeps in the simulation take no real time. Two tests of releases poll from code that is not async.
const EXEMPT: [&str; 3] =
    ["tests/tests/simulation", "tests/tests/releases/commands.rs", "tests/tests/releases/replay.rs"];
const SLEEPS: [&str; 3] = ["sleep", "sleep_until", "park_timeout"];
const ADVICE: &str = "a fixed sleep is too short on a busy machine and too long on an idle one: wait for the condition \
                      with `wait::until`, or use `wait::let_pass` if time itself is the subject";

fn findings(sources: &[Source]) -> Vec<Finding> {
    let is_checked = |path: &str| path.starts_with(CHECKED) && !EXEMPT.iter().any(|exempt| path.starts_with(exempt));
    let mut found = Vec::new();
    for source in sources.iter().filter(|source| is_checked(&source.path)) {
        match paths::named(source, ScanExtent::Everything) {
            Ok(names) => {
                let sleeps = names.iter().filter(|named| SLEEPS.iter().any(|name| named.holds(&[name])));
                found.extend(sleeps.map(|named| Finding::new(&source.path, named.line, ADVICE)));
            }
            Err(text) => found.push(Finding::new(&source.path, 1, text)),
        }
    }
    found
}

#[test]
fn tests_have_no_fixed_sleeps() {
    project::assert_no_findings(&findings(&project::rust()));
}

#[test]
fn injected_sleeps_are_detected() {
    let rows = [
        ("tests/tests/a.rs", "#[tokio::test]\nasync fn f() { tokio::time::sleep(SPAN).await }", vec![2]),
        ("tests/tests/a/b.rs", "fn f() { thread::sleep(SPAN) }", vec![1]),
        ("tests/tests/a.rs", "use tokio::time::{sleep as nap, timeout};", vec![1]),
        ("tests/tests/a.rs", "async fn f() { select! { () = sleep_until(end) => {} } }", vec![1]),
        ("tests/tests/a.rs", "async fn f() { let_pass(SPAN, \"sleep\").await } // sleep", vec![]),
        ("tests/tests/simulation/a.rs", "async fn f() { sleep(SPAN).await }", vec![]),
        ("tests/harness/wait.rs", "async fn f() { sleep(SPAN).await }", vec![]),
    ];
    for (path, text, expected) in rows {
        let lines: Vec<usize> = findings(&[Source::new(path, text)]).iter().map(|finding| finding.line).collect();
        assert_eq!(lines, expected, "{path}: {text}");
    }
}
