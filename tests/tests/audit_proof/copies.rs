//! Tests that audit records are found and verify after removals, damage and restores, and that every loss is named.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{AuditFilter, LookupEventsRequest};
use bascule_tests::backup::TestBackup;
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::released::{Release, ReleasedBinaries};
use bascule_tests::wait::{LONG_PAUSE, WAIT_TIMEOUT, until_every};
use bascule_tests::{Outcome, audit, command};
use serde_json::Value;

use super::nodes::{Auditor, acknowledge_all, await_metric};

/// Three nodes at first. A data segment is closed after 128 KiB.
async fn three_of(count: u32) -> Outcome<Nodes> {
    let plan = Plan { ways: Ways::Straight, groups: 3, ..Plan::zones(count) };
    Nodes::begin(&plan.set("audit.data_max_mib=1").set("storage.scrub_pause_ms=500"), 3).await
}

/// Makes calls that only this node records, because the name is invalid.
async fn refuse(node: &Daemon, count: usize) -> Outcome {
    let client = Client::operator(node).await?;
    for _ in 0..count {
        let error = format!("{:#}", client.bus("not valid!").await.err().context("accepted")?);
        ensure!(!error.contains("STALE_VIEW") && !error.contains("navailable"), "{error}");
    }
    Ok(())
}

/// Counts the records of those calls. Fails if the look-up names a gap.
async fn refusals(node: &Daemon) -> Outcome<usize> {
    let filter = audit::filter(&[("EventName", "CreateEventBus"), ("ErrorCode", "VALIDATION_FAILED")]);
    let request =
        LookupEventsRequest { filter: Some(AuditFilter { all_accounts: true, ..filter }), ..Default::default() };
    let page = Client::operator(node).await?.session().audit().lookup_events(request).await?.into_inner();
    ensure!(page.gaps.is_empty() && page.next_page_token.is_empty(), "{:?}", page.gaps);
    Ok(page.records.len())
}

fn segments(folder: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut segments: Vec<_> = files.filter(|path| path.extension().is_some_and(|it| it == "segment")).collect();
    segments.sort();
    segments
}

/// The bytes of a segment without the zeros at its end.
fn content(path: &Path) -> Outcome<Vec<u8>> {
    let mut bytes = fs::read(path)?;
    bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
    Ok(bytes)
}

/// Flips a bit in the middle of a segment, and returns the bytes up to it as they were.
fn flip(path: &Path) -> Outcome<Vec<u8>> {
    let bytes = content(path)?;
    let offset = bytes.len() / 2;
    fs::OpenOptions::new().write(true).open(path)?.write_all_at(&[bytes[offset] ^ 4], offset as u64)?;
    Ok(bytes[..=offset].to_vec())
}

/// Waits until another of the first three nodes has all that a node's log holds now.
async fn await_copy(nodes: &Nodes, number: u64, log: &str) -> Outcome {
    let last = segments(&nodes.node(number)?.data().join("audit").join(log)).pop().context("no segment")?;
    let (bytes, name) = (content(&last)?, last.file_name().context("no name")?);
    until_every(LONG_PAUSE, "a copy", WAIT_TIMEOUT, async || {
        for other in (1..=3).filter(|other| *other != number) {
            let copy = nodes.node(other)?.data().join(format!("audit/copies/node-{number}/{log}")).join(name);
            if fs::read(copy).is_ok_and(|copy| copy.starts_with(&bytes)) {
                return Ok(Some(()));
            }
        }
        Ok(None)
    })
    .await
}

/// A removal can also warn of certificates.
fn warns_of_a_log(removal: &Value) -> bool {
    let mut warnings = removal["Warnings"].as_array().into_iter().flatten();
    warnings.any(|warning| !warning["WarningMessage"].to_string().contains("certificate"))
}

/// Returns the status of the check `audit_files`, and what it has seen.
fn doctor(nodes: &Nodes, number: u64) -> Outcome<String> {
    let config = nodes.node(number)?.home().join("node.toml").display().to_string();
    let report: Value =
        serde_json::from_str(&nodes.basculed(number, &["doctor", "--json", "--config", &config])?.output)?;
    let findings = report["findings"].as_array().context("no findings")?;
    let finding = findings.iter().find(|finding| finding["check"] == "audit_files").context("no such check")?;
    Ok(["status", "seen"].map(|field| finding[field].as_str().unwrap_or_default()).join(": "))
}

#[tokio::test(flavor = "multi_thread")]
async fn every_record_is_found_and_verifies_after_all_three_nodes_are_replaced() -> Outcome {
    let mut nodes = three_of(6).await?;
    let mut auditor = Auditor::new(nodes.node(1)?)?;
    auditor.export(nodes.node(1)?, "before", &["--manifest-only"], 0)?;
    // Node 1 issues the join tokens, so it goes last.
    for (old, new) in [(3, 4), (2, 5), (1, 6)] {
        nodes.admit(new).await?;
        nodes.client(old).await?.put_one(entry("shop", "order", "{}")).await?;
        refuse(nodes.node(old)?, 20).await?;
        let replace = ["cluster", "replace", &old.to_string(), "--yes", "--wait", "60"];
        let replaced = command::run_json(nodes.node(4)?, &replace)?;
        ensure!(replaced["Stage"] == "GONE" && !warns_of_a_log(&replaced), "{replaced}");
        ensure!(nodes.node_mut(old)?.await_exit()?.code() == Some(78), "node {old}");
        fs::remove_dir_all(nodes.node(old)?.data())?;
    }
    for number in 4..=6 {
        assert_eq!(refusals(nodes.node(number)?).await?, 60);
    }
    let puts = audit::lookup(nodes.client(5).await?.session(), &[("EventName", "PutEvents")]).await?;
    assert_eq!(puts.len(), 3, "{puts:?}");
    let exported = nodes.home().join("records.jsonl").display().to_string();
    command::run_json(nodes.node(6)?, &["audit", "export", &exported, "--error-code", "VALIDATION_FAILED"])?;
    assert_eq!(fs::read_to_string(exported)?.lines().count(), 60);
    auditor.export(nodes.node(5)?, "after", &[], 0)?;
    let logs = auditor.verify("after", Some("before"), &[])?;
    ensure!(logs.len() == 12 && logs.iter().all(|log| log["State"] == "present"), "{logs:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_node_leaves_its_copies_a_warning_and_a_gap_in_exports_and_backups() -> Outcome {
    let mut nodes = three_of(4).await?;
    let mut auditor = Auditor::new(nodes.node(1)?)?;
    refuse(nodes.node(3)?, 10).await?;
    await_copy(&nodes, 3, "management").await?;
    await_copy(&nodes, 3, "data").await?;
    nodes.admit(4).await?;
    nodes.node_mut(3)?.kill9()?;
    let plan = until_every(LONG_PAUSE, "a plan", FORM_LIMIT, async || {
        Ok(command::run_json(nodes.node(1)?, &["cluster", "remove", "3"]).ok())
    });
    let early = command::run(nodes.node(1)?, &["audit", "acknowledge", "node-3/data", "--reason", "it is down"])?;
    ensure!(early.code != Some(0), "the log of a member counts as lost: {early:?}");
    let warning = plan.await?["Warnings"][0]["WarningMessage"].to_string();
    ensure!(
        warning.contains("node 3 does not answer") && warning.contains("records of its management log"),
        "{warning}"
    );
    let replaced = command::run_json(nodes.node(1)?, &["cluster", "replace", "3", "--yes", "--wait", "60"])?;
    ensure!(replaced["Warnings"][0]["Subject"] == "3", "{replaced}");
    assert_eq!(refusals(nodes.node(1)?).await?, 10);
    auditor.export(nodes.node(1)?, "after", &[], 0)?;
    auditor.verify("after", None, &["gap node-3/data", "gap node-3/management"])?;
    acknowledge_all(&auditor, nodes.node(1)?, "after")?;

    let file = nodes.home().join("backup").display().to_string();
    let report = command::run_json(nodes.node(1)?, &["backup", "create", &file])?;
    ensure!(report["AuditGaps"][0].to_string().contains("node-3/management may lack its end"), "{report}");

    for number in [1, 2, 4] {
        nodes.node_mut(number)?.kill9()?;
        let _ = fs::remove_dir_all(nodes.node(number)?.data().join("audit/copies/node-3"));
    }
    let failed = nodes.start_together(&[1, 2, 4], &[])?;
    ensure!(failed.is_empty(), "{failed:?}");
    let gap = format!("{:#}", refusals(nodes.node(1)?).await.err().context("the look-up names no gap")?);
    ensure!(gap.contains("no node that answers has a copy"), "{gap}");
    auditor.export(nodes.node(1)?, "lost", &[], 1)?;
    auditor.verify("lost", None, &["missing-log node-3/data", "missing-log node-3/management"])?;
    acknowledge_all(&auditor, nodes.node(1)?, "lost")
}

#[tokio::test(flavor = "multi_thread")]
async fn flipped_bits_in_open_and_closed_segments_are_repaired() -> Outcome {
    let mut nodes = three_of(3).await?;
    let (mut auditor, dir) = (Auditor::new(nodes.node(1)?)?, nodes.node(2)?.data().join("audit"));
    let client = nodes.client(2).await?;
    command::run_json(nodes.node(2)?, &["bus", "update", "default", "--audit-full-events", "true"])?;
    let mut rng = bascule_tests::chance::TestRng::seeded(1);
    while segments(&dir.join("data")).len() < 2 {
        let noise: String = (0..1_000).map(|_| format!("{:x}", rng.draw())).collect();
        client.put_one(entry("shop", "order", &format!(r#"{{"noise":"{noise}"}}"#))).await?;
    }
    let (open, closed) = (segments(&dir.join("management")).remove(0), segments(&dir.join("data")).remove(0));
    let await_repair = async |path: &Path, intact: Vec<u8>| {
        let is_repaired = async || Ok(fs::read(path)?.starts_with(&intact).then_some(()));
        until_every(LONG_PAUSE, &format!("{} is repaired", path.display()), WAIT_TIMEOUT, is_repaired).await
    };

    await_copy(&nodes, 2, "data").await?;
    refuse(nodes.node(2)?, 10).await?;
    nodes.node_mut(2)?.terminate()?;
    let found = doctor(&nodes, 2)?;
    ensure!(found.starts_with("ok"), "{found}");
    let flipped = [flip(&open)?, flip(&closed)?];
    let found = doctor(&nodes, 2)?;
    ensure!(found.starts_with("fail: 2 of") && found.contains("management") && found.contains("data"), "{found}");
    nodes.node_mut(2)?.start_again()?;
    for (path, intact) in [&open, &closed].into_iter().zip(flipped) {
        await_repair(path, intact).await?;
    }

    // The same while the node runs, and in a copy that it holds.
    await_copy(&nodes, 2, "management").await?;
    let copy = segments(&dir.join("copies/node-1/management")).remove(0);
    for path in [&open, &closed, &copy] {
        await_repair(path, flip(path)?).await?;
    }
    await_metric(nodes.node(2)?, "bascule_audit_repaired_segments", "", 4.0).await?;
    assert_eq!(fs::read_dir(dir.join("set-aside"))?.count(), 5);
    let found = doctor(&nodes, 2)?;
    ensure!(found.starts_with("ok"), "{found}");
    assert_eq!(refusals(nodes.node(1)?).await?, 10);
    auditor.export(nodes.node(1)?, "repaired", &[], 0)?;
    auditor.verify("repaired", None, &[])?;

    // A lost folder comes back too, but nothing shows that the copies had its end.
    nodes.node_mut(2)?.terminate()?;
    fs::remove_dir_all(&dir)?;
    nodes.node_mut(2)?.start_again()?;
    assert_eq!(refusals(nodes.node(2)?).await?, 10);
    auditor.export(nodes.node(2)?, "fetched", &[], 0)?;
    auditor.verify("fetched", Some("repaired"), &["gap node-2/data", "gap node-2/management"]).map(drop)
}

/// Waits until a node has logged `words` this many times.
async fn await_log(node: &Daemon, words: &str, times: usize) -> Outcome {
    let is_logged = async || Ok((fs::read_to_string(node.log_path())?.matches(words).count() >= times).then_some(()));
    until_every(LONG_PAUSE, words, FORM_LIMIT, is_logged).await.with_context(|| node.log_tail())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lost_its_logs_and_starts_first_waits_for_their_copies() -> Outcome {
    const WAITING: &str = "an audit log is missing from `audit.dir`; waiting for nodes 1 and 3";
    let mut nodes = three_of(3).await?;
    let dir = nodes.node(2)?.data().join("audit");
    refuse(nodes.node(2)?, 10).await?;
    await_copy(&nodes, 2, "management").await?;
    await_copy(&nodes, 2, "data").await?;
    until_every(LONG_PAUSE, "node 2 has noted its copies and node 3", WAIT_TIMEOUT, async || {
        let data = nodes.node(2)?.data();
        Ok((data.join("audit-copied").exists() && fs::read_to_string(data.join("peers"))?.contains("3=")).then_some(()))
    })
    .await?;
    nodes.stop_all()?;
    fs::remove_dir_all(&dir)?;
    let _starting = nodes.node_mut(2)?.launch(&[])?;
    await_log(nodes.node(2)?, WAITING, 1).await?;
    ensure!(nodes.node_mut(2)?.terminate()?.success(), "a waiting node does not stop in order");

    let starting = nodes.node_mut(2)?.launch(&[])?;
    // The line is repeated every ten seconds.
    await_log(nodes.node(2)?, WAITING, if bascule_tests::is_long() { 6 } else { 2 }).await?;
    let failed = nodes.start_together(&[1, 3], &[])?;
    ensure!(failed.is_empty(), "{failed:?}");
    nodes.node_mut(2)?.wait_ready(&starting)?;
    nodes.whole(FORM_LIMIT).await?;
    assert_eq!(refusals(nodes.node(2)?).await?, 10);

    // The survivor of a lost majority starts once it is told not to wait.
    nodes.stop_all()?;
    fs::remove_dir_all(&dir)?;
    let _starting = nodes.node_mut(2)?.launch(&["--set", "audit.copy_wait_s=0"])?;
    await_log(nodes.node(2)?, "without the copies that nodes 1 and 3 may have", 1).await?;
    let has_new_log = async || Ok(segments(&dir.join("management")).pop().map(drop));
    until_every(LONG_PAUSE, "a new log", WAIT_TIMEOUT, has_new_log).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_starts_after_damage_and_verification_names_the_gap() -> Outcome {
    let mut node = Daemon::start(&Options::default())?;
    let mut auditor = Auditor::new(&node)?;
    refuse(&node, 20).await?;
    node.terminate()?;
    flip(&segments(&node.data().join("audit/management")).remove(0))?;
    node.start_again()?;
    assert_eq!(refusals(&node).await?, 19);
    auditor.export(&node, "export", &[], 0)?;
    auditor.verify("export", None, &["gap node-1/management"])?;
    let report: Value = serde_json::from_str(&auditor.run_verify("export", &[])?.output)?;
    let index = report["Findings"][0]["Last"].as_u64().context("no position")?;
    for (loss, code) in [(format!("node-1/management:{index}"), 0), (format!("node-1/management:{}", index + 1), 1)] {
        let said = auditor.run_verify("export", &["--accept-loss", &loss])?;
        let report: Value = serde_json::from_str(&said.output)?;
        ensure!(said.code == Some(code) && report["Verified"] == false, "{loss}: {said:?}");
    }
    node.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_brings_back_the_logs_of_all_nodes_and_so_does_the_next() -> Outcome {
    let nodes = three_of(3).await?;
    let mut auditor = Auditor::new(nodes.node(1)?)?;
    for number in 1..=3 {
        refuse(nodes.node(number)?, 5).await?;
    }
    auditor.export(nodes.node(1)?, "0", &["--manifest-only"], 0)?;
    let folder = tempfile::tempdir()?;
    let mut backup = TestBackup::create(nodes.node(1)?, &folder.path().join("backup-0"))?;
    nodes.end()?;
    let report = backup.verify(&[])?;
    ensure!(report["AuditSegments"] == 6 && report["AuditGaps"][0].is_null(), "{report}");
    for (round, logs) in [(1, 8), (2, 10)] {
        let options = backup.restore(&folder.path().join(format!("restored-{round}")))?;
        let node = Daemon::start(&options.set("audit.anchor_interval_s=1"))?;
        refuse(&node, 5).await?;
        assert_eq!(refusals(&node).await?, 15 + 5 * round);
        await_metric(&node, "bascule_audit_anchored_records", "management", 1.0).await?;
        auditor.export(&node, &round.to_string(), &[], 0)?;
        assert_eq!(auditor.verify(&round.to_string(), Some(&(round - 1).to_string()), &[])?.len(), logs);
        backup = TestBackup::create(&node, &folder.path().join(format!("backup-{round}")))?;
        node.end()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_of_the_previous_release_are_copied_once_the_upgrade_is_finished() -> Outcome {
    let Some(released) = ReleasedBinaries::of(Release::V0_2, "audit_proof::copies")? else { return Ok(()) };
    let plan = Plan { ways: Ways::Straight, binary: Some(released.basculed.clone()), ..Plan::zones(2) };
    // Of two nodes, one can be removed. Only the first votes.
    let mut nodes = Nodes::first(&plan)?;
    nodes.admit(2).await?;
    let is_active = async || {
        let members = command::run_json(nodes.node(1)?, &["cluster", "members"])?.to_string();
        Ok((members.matches("ACTIVE").count() == 2).then_some(()))
    };
    until_every(LONG_PAUSE, "node 2 is active", WAIT_TIMEOUT, is_active).await?;
    refuse(nodes.node(2)?, 5).await?;
    for number in [1, 2] {
        nodes.node_mut(number)?.run_program(&Program::Daemon.find()?);
        nodes.node_mut(number)?.restart()?;
    }
    let run = async |words: &[&str]| {
        let node = nodes.node(1)?;
        until_every(LONG_PAUSE, &words.join(" "), WAIT_TIMEOUT, async || Ok(command::run_json(node, words).ok())).await
    };
    let plan = run(&["cluster", "remove", "2"]).await?;
    ensure!(plan["Warnings"][0].to_string().contains("copies need feature level 2"), "{plan}");
    ensure!(!nodes.node(1)?.data().join("audit/copies").exists(), "a log was copied at level 1");

    run(&["cluster", "upgrade", "finish"]).await?;
    let replaced = run(&["cluster", "replace", "2", "--yes", "--wait", "20"]).await?;
    ensure!(replaced["Stage"] == "GONE" && !warns_of_a_log(&replaced), "{replaced}");
    assert_eq!(refusals(nodes.node(1)?).await?, 5);
    let (mut auditor, context) = (Auditor::new(nodes.node(1)?)?, nodes.node(1)?.context_path());
    let (folder, key) = (auditor.path("export"), auditor.path("audit.pub"));
    let said = command::run_program(&released.bascule, &context, &["audit", "export-tiles", &folder])?;
    ensure!(said.code == Some(0), "{said:?}");
    assert_eq!(auditor.verify("export", None, &[])?[2]["State"], "present");
    let said = command::run_program(&released.bascule, &context, &["audit", "verify", &folder, "--public-key", &key])?;
    ensure!(said.code == Some(0), "{said:?}");
    Ok(())
}
