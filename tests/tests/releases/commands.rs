//! Tests that the released CLI gets the same results from the current daemon as from the released one.
//!
//! The current state machines then replay the released daemon's log, and each daemon opens the other's data.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{NodeSight, NodeState};
use bascule_model::uid::GroupId;
use bascule_statemachine::level::Feature;
use bascule_tests::binaries::Program;
use bascule_tests::daemon::Daemon;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::released::{Release, ReleasedBinaries};
use bascule_tests::{Outcome, command, is_long, wait};
use serde_json::{Value, json};

use super::replay::{self, Folder};

const SCRIPT: &str = include_str!("../../fixtures/commands/script.txt");
/// How long a `wait` of the script may last.
const WAIT_LIMIT: Duration = Duration::from_secs(30);
/// Pause between two probes that start a process or open a connection.
const PROBE_PAUSE: Duration = Duration::from_millis(250);
/// Commands whose output differs on purpose from that of version 0.1.0, with the reason.
const CORRECTED: [(&str, &str); 1] = [(
    "delivery describe --rule all --bus orders --target broken",
    "a target whose every attempt fails is FAILING, not FLOWING",
)];

/// Control commands that the script does not trigger: 36 needs a schedule to run for a minute, 39 and 83 need data from
/// an even older build, and 86 needs another node to be up during group placement.
const UNREACHED_COMMANDS: [u64; 4] = [36, 39, 83, 86];
/// The commands for API destinations at level 0, and the commands for generic resources that replace them.
const DESTINATION_COMMANDS: [&[u64]; 2] = [&[30, 31, 32], &[96, 97]];
/// The shard commands that the release writes, except those that need a persistently slow target or old messages.
const OF_SHARDS: [&str; 7] = ["Append", "Checkpoint", "DeadLetter", "Enqueue", "Receive", "Settle", "Tombstone"];

/// A script command and its result.
#[derive(Debug)]
struct ScriptResult {
    line: String,
    code: Option<i32>,
    output: Value,
}

/// Runs the script with `program` as the operator, in its own folder. Resources that cannot be deleted get names based
/// on `round`.
fn run_script(program: &Path, daemon: &Daemon, round: &str) -> Outcome<Vec<ScriptResult>> {
    let folder = daemon.home().join(round);
    fs::create_dir_all(&folder)?;
    let account = if round == "first" { "111122223333" } else { "444455556666" };
    let (mut kept, mut all) = (BTreeMap::new(), Vec::new());
    kept.insert("round".to_owned(), round.to_owned());
    kept.insert("account".to_owned(), account.to_owned());
    let filled = |text: &str, kept: &BTreeMap<String, String>| {
        kept.iter().fold(text.to_owned(), |text, (name, value)| text.replace(&format!("{{{name}}}"), value))
    };
    for line in SCRIPT.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some((name, text)) = line.strip_prefix("file ").and_then(|file| file.split_once(' ')) {
            fs::write(folder.join(name), filled(text, &kept))?;
            // The CLI refuses secret files that other users can read.
            fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o600))?;
            continue;
        }
        // The second round is there for what it writes. The first has compared the answers to reads.
        if round != "first" && !is_long() && only_reads(line) {
            continue;
        }
        let (typed, then) = line.split_once(" > ").unwrap_or((line, ""));
        let (is_refused, typed) = typed.strip_prefix("! ").map_or((false, typed), |typed| (true, typed));
        let (is_awaited, typed) = typed.strip_prefix("wait ").map_or((false, typed), |typed| (true, typed));
        let words =
            kept.iter().fold(typed.to_owned(), |text, (name, value)| text.replace(&format!("{{{name}}}"), value));
        let ask = || ask(program, &daemon.context_path(), &folder, &words);
        let (mut answered, began) = (ask()?, Instant::now());
        if let Some((pointer, value)) = then.rsplit_once('=').filter(|_| is_awaited) {
            while text_at(&answered.output, pointer).as_deref() != Some(value) {
                ensure!(began.elapsed() < WAIT_LIMIT, "`{line}` is still {}", answered.output);
                thread::sleep(Duration::from_millis(50));
                answered = ask()?;
            }
        } else if let Some((name, pointer)) = then.split_once('=') {
            let value = text_at(&answered.output, pointer).with_context(|| format!("`{line}`: {}", answered.output))?;
            kept.insert(name.to_owned(), value);
        }
        ensure!(
            (answered.code != Some(0)) == is_refused,
            "`{line}` ended with {:?}: {}",
            answered.code,
            answered.output
        );
        all.push(ScriptResult { line: typed.to_owned(), ..answered });
    }
    Ok(all)
}

/// Whether a script line changes nothing, and no later line depends on its answer.
fn only_reads(line: &str) -> bool {
    !line.contains(" > ") && line.split(' ').take(3).any(|word| matches!(word, "list" | "show" | "describe"))
}

fn ask(program: &Path, context: &Path, folder: &Path, line: &str) -> Outcome<ScriptResult> {
    let mut command = Command::new(program);
    command.args(words(line)).args(["--output", "json"]).current_dir(folder).env("BASCULE_CONTEXT", context);
    let done = command.stdin(Stdio::null()).output().context("the command line cannot be run")?;
    // Errors are JSON too, on standard error.
    let text = if done.stdout.is_empty() { &done.stderr } else { &done.stdout };
    let output =
        if text.is_empty() { Value::Null } else { serde_json::from_slice(text).with_context(|| line.to_owned())? };
    Ok(ScriptResult { line: line.to_owned(), code: done.status.code(), output })
}

/// Splits a line at spaces, honouring single quotes.
fn words(line: &str) -> Vec<String> {
    let (mut words, mut word, mut is_quoted) = (Vec::new(), String::new(), false);
    for letter in line.chars().chain([' ']) {
        match letter {
            '\'' => is_quoted = !is_quoted,
            ' ' if !is_quoted => words.push(std::mem::take(&mut word)),
            other => word.push(other),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

fn text_at(value: &Value, pointer: &str) -> Option<String> {
    let found = value.pointer(pointer)?;
    Some(found.as_str().map_or_else(|| found.to_string(), str::to_owned))
}

/// Removes values that differ between clusters: times, ids, secrets, addresses and build versions.
fn without_volatile(name: &str, value: &Value) -> Value {
    const PASSING: [&str; 17] = [
        // Log positions depend on how far the second node got before it was removed.
        "AppliedIndex",
        "CommittedIndex",
        "Address",
        "ApiAddress",
        "Build",
        "ClockAheadMs",
        "ControlIndex",
        "Expiration",
        "FreeBytes",
        "MessageId",
        "ReceiptHandle",
        "RequestId",
        "SecretAccessKey",
        "SessionToken",
        "SilentMs",
        "Token",
        "TotalBytes",
    ];
    match value {
        Value::Object(fields) => {
            // A node has no such time until its first scrub has ended.
            let fields = fields.iter().filter(|(name, _)| *name != "ScrubTime");
            fields.map(|(name, value)| (name.clone(), without_volatile(name, value))).collect()
        }
        Value::Array(items) => items.iter().map(|item| without_volatile(name, item)).collect(),
        _ if name.ends_with("Time") || name.ends_with("AgeInSeconds") || PASSING.contains(&name) => json!("passing"),
        // What failed must stay the same. The explanation after it may be reworded, like that of any error.
        Value::String(text) if matches!(name, "ERROR_MESSAGE" | "LastErrorMessage") => {
            without_ids(text.replace(". ", ": ").split(": ").next().unwrap_or_default()).into()
        }
        Value::String(text) => without_ids(text).into(),
        other => other.clone(),
    }
}

fn without_ids(text: &str) -> String {
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || letter == '-';
    let lower = |word: &str| word.chars().all(|letter| matches!(letter, 'a'..='z' | '0'..='9' | '-'));
    let is_id = |word: &str| {
        // A unique id has 16 digits, and depends on what the cluster has created by itself, such as a log group.
        let hex = (word.len() == 16 || word.len() >= 32)
            && word.chars().all(|letter| letter.is_ascii_hexdigit() || letter == '-');
        let organization = ["o-", "r-", "ou-", "p-"].iter().any(|prefix| word.starts_with(prefix)) && lower(word);
        hex || organization || (word.len() == 20 && word.starts_with("AKIA"))
    };
    let mut rest = text;
    let mut kept = String::new();
    while let Some(from) = rest.find(is_part) {
        let end = rest[from..].find(|letter| !is_part(letter)).map_or(rest.len(), |length| from + length);
        let word = &rest[from..end];
        kept.push_str(&rest[..from]);
        kept.push_str(if is_id(word) { "an-id" } else { word });
        rest = &rest[end..];
    }
    kept + rest
}

/// Records the values of `was` that are missing or changed in `is`. New fields are allowed.
fn missing(was: &Value, is: &Value, at: &str, found: &mut Vec<String>) {
    match (was, is) {
        (Value::Object(was), Value::Object(is)) => {
            for (name, was) in was {
                missing(was, is.get(name).unwrap_or(&Value::Null), &format!("{at}/{name}"), found);
            }
        }
        (Value::Array(was), Value::Array(is)) if was.len() == is.len() => {
            for (place, (was, is)) in was.iter().zip(is).enumerate() {
                missing(was, is, &format!("{at}/{place}"), found);
            }
        }
        _ if was != is => found.push(format!("{at}: was {was}, is {is}")),
        _ => {}
    }
}

/// Returns the part of a result that must stay compatible. For errors this is only the codes, since messages may
/// change.
fn stable_output(answered: &ScriptResult) -> Value {
    let mut output = match answered.output.get("Error") {
        Some(error) => json!({"Error": {"Code": error["Code"], "ExitCode": error["ExitCode"]}}),
        None => without_volatile("", &answered.output),
    };
    // A new cluster starts at the highest level of its build.
    if let Some(Value::Object(upgrade)) = output.get_mut("Upgrade") {
        upgrade.retain(|name, _| !name.ends_with("Level"));
    }
    json!({"exit code": answered.code, "output": output})
}

/// Creates a cluster with `program`, then adds and removes a second node so that the log has membership commands.
async fn initialized_cluster(program: &Path) -> Outcome<Nodes> {
    let plan = Plan { groups: 2, binary: Some(program.to_owned()), ways: Ways::Straight, ..Plan::zones(2) };
    let mut nodes = Nodes::first(&plan)?;
    nodes.admit(2).await?;
    wait::until_every(PROBE_PAUSE, "both nodes are active", wait::WAIT_TIMEOUT, async || {
        let seen = nodes.status(1).await?.nodes;
        let is_active = |sight: &NodeSight| sight.node.as_ref().is_some_and(|node| node.state() == NodeState::Active);
        Ok((seen.len() == 2 && seen.iter().all(is_active)).then_some(()))
    })
    .await?;
    for words in [&["cluster", "drain", "2"][..], &["cluster", "resume", "2"], &["cluster", "remove", "2", "--yes"]] {
        command::run_json(nodes.node(1)?, words)?;
    }
    nodes.whole_among(&[1], FORM_LIMIT).await?;
    nodes.node_mut(2)?.await_exit()?;
    Ok(nodes)
}

/// Waits for the end of the key rotation that follows the removal of a node.
async fn rotation_ends(node: &Daemon) -> Outcome {
    wait::until_every(PROBE_PAUSE, "the rotation has ended", WAIT_LIMIT, async || {
        Ok((command::run_json(node, &["cluster", "rotation", "status"])?["InProgress"] == false).then_some(()))
    })
    .await
}

/// Replays a stopped node's whole log with the released daemon and with the current state machines, and compares the
/// rows.
async fn replayed(node: &mut Daemon, released: &ReleasedBinaries) -> Outcome<replay::CommandCoverage> {
    let (data, root, recorded) = (node.data(), node.home().join("root.key"), node.home().join("recorded"));
    let status = Command::new("cp").arg("--recursive").arg(&data).arg(&recorded).status()?;
    ensure!(status.success(), "the data folder was not copied: {status}");
    let folder = Folder::open(&data, &root)?;
    let ends = folder.pad_logs()?;
    folder.close()?;
    Folder::empty_tables(&data, &root)?;
    node.run_program(&released.basculed);
    node.start_again()?;
    wait::until_every(PROBE_PAUSE, "all rows are on disk", WAIT_LIMIT, async || {
        let figures = node.metrics()?;
        let flushed =
            |group: &GroupId| figures.get(&format!("bascule_raft_snapshot_index{{group=\"{group}\"}}")).copied();
        Ok(ends.iter().all(|(group, end)| flushed(group).is_some_and(|index| index >= *end as f64)).then_some(()))
    })
    .await?;
    ensure!(node.terminate()?.success(), "the released daemon did not end well");
    replay::compare(&Folder::open(&recorded, &root)?, &Folder::open(&data, &root)?, &ends)
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_and_log_of_0_1_behave_the_same_on_the_current_build() -> Outcome {
    compare_with(Release::V0_1, "releases::commands::cli_and_log_of_0_1_behave_the_same_on_the_current_build").await
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_and_log_of_0_2_behave_the_same_on_the_current_build() -> Outcome {
    compare_with(Release::V0_2, "releases::commands::cli_and_log_of_0_2_behave_the_same_on_the_current_build").await
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_and_log_of_0_3_behave_the_same_on_the_current_build() -> Outcome {
    compare_with(Release::V0_3, "releases::commands::cli_and_log_of_0_3_behave_the_same_on_the_current_build").await
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_and_log_of_0_4_behave_the_same_on_the_current_build() -> Outcome {
    compare_with(Release::V0_4, "releases::commands::cli_and_log_of_0_4_behave_the_same_on_the_current_build").await
}

async fn compare_with(release: Release, name: &str) -> Outcome {
    let Some(released) = ReleasedBinaries::of(release, name)? else { return Ok(()) };
    let today = Program::Daemon.find()?;
    let (old, new) = (initialized_cluster(&released.basculed).await, initialized_cluster(&today).await);
    let (mut old, new) = (old.context("the release's cluster")?, new.context("today's cluster")?);
    let (was, is) = thread::scope(|scope| {
        let was = scope.spawn(|| run_script(&released.bascule, old.node(1)?, "first"));
        let is = new.node(1).and_then(|node| run_script(&released.bascule, node, "first"));
        (was.join(), is)
    });
    let was = was.map_err(|_| anyhow::anyhow!("the script panicked"))?.context("the release's own daemon")?;
    let is = is.context("today's daemon")?;
    let mut found = Vec::new();
    for (was, is) in was.iter().zip(&is) {
        if release != Release::V0_1 || !CORRECTED.iter().any(|(words, _)| was.line.starts_with(words)) {
            missing(&stable_output(was), &stable_output(is), &format!("`{}`", was.line), &mut found);
        }
    }
    ensure!(found.is_empty(), "{} answers to the released command line differ:\n{}", found.len(), found.join("\n"));

    // Until the upgrade is finished, the current build writes only data that the release can read.
    let node = old.node_mut(1)?;
    if Feature::Rotation.is_enabled_at(release.level) {
        rotation_ends(node).await?;
    }
    ensure!(node.terminate()?.success(), "the released daemon did not end well");
    node.run_program(&today);
    node.start_again().context("today's daemon on the release's data")?;
    run_script(&released.bascule, node, "second").context("today's daemon on the release's data")?;
    ensure!(node.terminate()?.success(), "today's daemon did not end well");
    let applied = replayed(node, &released).await?;
    let [own, generic] = DESTINATION_COMMANDS;
    let unused = if Feature::GenericResources.is_enabled_at(release.level) { own } else { generic };
    let all = (16..=70).chain(80..=86).chain(generic.iter().copied());
    let all = all.filter(|kind| !UNREACHED_COMMANDS.contains(kind) && !unused.contains(kind));
    let never: Vec<u64> = all.filter(|kind| !applied.control.contains(kind)).collect();
    ensure!(never.is_empty(), "these control commands were never written: {never:?}");
    let never: Vec<&str> = OF_SHARDS.into_iter().filter(|kind| !applied.shard.contains(*kind)).collect();
    ensure!(never.is_empty(), "these shard commands were never written: {never:?}, only {:?}", applied.shard);
    Ok(())
}

#[test]
fn script_lines_are_split_like_shell_words() {
    for (line, expected) in [
        ("bus list", &["bus", "list"][..]),
        ("put --detail '{\"a\": 1}' x", &["put", "--detail", "{\"a\": 1}", "x"]),
        ("a 'b c'", &["a", "b c"]),
    ] {
        assert_eq!(words(line), expected);
    }
    assert_eq!(
        without_ids("arn:aws:x::organization/o-hg3z2na3w7, r-m5ru/ and r2"),
        "arn:aws:x::organization/an-id, an-id/ and r2"
    );
    assert_eq!(without_ids("332d2910-f8de-f60d-c79d-f8fb4f9a59e2 p-FullAWSAccess"), "an-id p-FullAWSAccess");
}
