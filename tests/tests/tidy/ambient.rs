//! Checks that time, randomness and task spawning are passed in, and that only a few named files access them directly.

use super::paths::{self, ScanExtent, TestOnly};
use super::project::{self, Finding, Source};

/// The file that implements the ports of `bascule_model::ambient`.
const FILLS_THE_PORTS: &str = "crates/daemon/src/process/system.rs";

/// openraft gets randomness from its runtime type, which takes no arguments. Simulations seed it in this file.
const OPENRAFTS_RUNTIME: &str = "crates/replication/src/runtime.rs";

/// The CLI is a program of its own, and needs the time to read "an hour ago".
const CLI_CLOCK: &str = "crates/cli-io/src/clock.rs";

/// The Rust client runs in an application, and keeps messages hidden while that does other work.
const CLIENT_RUNTIME: &str = "crates/api/src/client/runtime.rs";

/// What is banned, and what to do instead.
const BANNED: &[(&[&str], &str)] = &[
    (&["Instant", "now"], CLOCK),
    (&["SystemTime", "now"], CLOCK),
    (&["Timestamp", "now"], CLOCK),
    (&["Zoned", "now"], CLOCK),
    (&["OffsetDateTime", "now_utc"], CLOCK),
    (&["tokio", "spawn"], SPAWN),
    (&["task", "spawn"], SPAWN),
    (&["task", "spawn_blocking"], SPAWN),
    (&["task", "spawn_local"], SPAWN),
    (&["thread", "spawn"], SPAWN),
    (&["thread", "Builder"], SPAWN),
    (&["rand"], CHANCE),
    (&["getrandom"], CHANCE),
];

const CLOCK: &str = "take a time as an argument, or a clock of `bascule_model::ambient`";
const SPAWN: &str = "take `bascule_model::ambient::Spawn`, with a task kind";
const CHANCE: &str = "take entropy as an argument, or from `bascule_model::ambient`";

/// Replicated code, which must not use collections with an unspecified iteration order.
const REPLICATED: &str = "crates/statemachine/";
const UNORDERED: &[&str] = &["HashMap", "HashSet"];

/// Code that the simulation runs. The real transport is exempt, since it is never deterministic.
const SIMULATED: &str = "crates/replication/src/";
const NOT_SIMULATED: &str = "crates/replication/src/transport/";

/// Finds `select!` calls that let tokio pick the first branch at random.
fn drawn(source: &Source) -> Vec<Finding> {
    if !source.path.starts_with(SIMULATED) || source.path.starts_with(NOT_SIMULATED) {
        return Vec::new();
    }
    let finding = |(at, opened): (usize, &str)| {
        let line = source.text[..at].matches('\n').count() + 1;
        let text =
            "`select!` picks its first branch at random, which breaks seeded runs: write `biased;` first".to_owned();
        let rest = source.text[at + opened.len()..].trim_start();
        (!rest.starts_with("biased;")).then(|| Finding::new(&source.path, line, text))
    };
    source.text.match_indices("select! {").filter_map(finding).collect()
}

fn findings(sources: &[Source]) -> Vec<Finding> {
    let tests = TestOnly::of(sources);
    let mut found = Vec::new();
    for source in sources.iter().filter(|source| {
        ![FILLS_THE_PORTS, OPENRAFTS_RUNTIME, CLI_CLOCK, CLIENT_RUNTIME].contains(&source.path.as_str())
            && !tests.has(&source.path)
    }) {
        let names = match paths::named(source, ScanExtent::OutsideTests) {
            Ok(names) => names,
            Err(text) => {
                found.push(Finding::new(&source.path, 1, text));
                continue;
            }
        };
        found.extend(drawn(source));
        for name in &names {
            let path = name.path.join("::");
            // A bare `rand` may be a variable, so only longer paths count.
            let whole = |parts: &[&str]| name.holds(parts) && name.path.len() > 1;
            if let Some((_, advice)) = BANNED.iter().find(|(parts, _)| whole(parts)) {
                found.push(Finding::new(&source.path, name.line, format!("`{path}`: {advice}")));
            }
            if source.path.starts_with(REPLICATED) && UNORDERED.iter().any(|kind| name.holds(&[kind])) {
                let text = format!("`{path}` has another order on every replica: use a `BTreeMap` or `BTreeSet`");
                found.push(Finding::new(&source.path, name.line, text));
            }
        }
    }
    found
}

#[test]
fn time_randomness_and_spawning_are_passed_in() {
    project::assert_no_findings(&findings(&project::rust()));
}

#[test]
fn banned_calls_are_found() {
    let code = "crates/a/src/b.rs";
    let rows = [
        (code, "fn f() {\n    let t = std::time::Instant::now();\n}", Some(2)),
        (code, "fn f() { let t = Instant::now(); }", Some(1)),
        (code, "fn f() { let t = SystemTime::now(); }", Some(1)),
        (code, "fn f() { tokio::spawn(g()); }", Some(1)),
        (code, "use tokio::{net, spawn};", Some(1)),
        (code, "use tokio::{net, task::{spawn_blocking}};", Some(1)),
        (code, "fn f() { std::thread::spawn(g); }", Some(1)),
        (code, "fn f() { select! { x = tokio::spawn(g()) => {} } }", Some(1)),
        (code, "fn f() { rand::random::<u8>(); }", Some(1)),
        (code, "use rand::*;", Some(1)),
        (code, "fn f() { aws_lc_rs::rand::fill(b); }", Some(1)),
        (code, "fn f(rand: u8) { g(rand); spawn.spawn(kind, work); clock.now(); }", None),
        (code, "#[cfg(test)]\nmod tests {\n    fn f() { tokio::spawn(g()); }\n}", None),
        (code, "// Instant::now\nfn f() { g(\"SystemTime::now()\"); }", None),
        (FILLS_THE_PORTS, "fn f() { tokio::spawn(g()); }", None),
        ("crates/daemon/src/main.rs", "fn f() { tokio::spawn(g()); }", Some(1)),
        ("crates/a/tests/b.rs", "fn f() { tokio::spawn(g()); }", None),
        ("crates/statemachine/src/b.rs", "use std::collections::HashMap;", Some(1)),
        ("crates/statemachine/src/b.rs", "use std::collections::BTreeMap;", None),
        ("crates/routing/src/b.rs", "use std::collections::HashMap;", None),
        ("crates/replication/src/b.rs", "fn f() { select! {\n x = y => {} } }", Some(1)),
        ("crates/replication/src/b.rs", "fn f() { select! {\n biased;\n x = y => {} } }", None),
        ("crates/replication/src/transport/b.rs", "fn f() { select! { x = y => {} } }", None),
    ];
    for (path, text, expected) in rows {
        let found = findings(&[Source::new(path, text)]);
        assert_eq!(found.first().map(|finding| finding.line), expected, "{text}: {found:?}");
    }
}
