//! Exports and verifies the logs of running nodes with the CLI.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{GetAuditPublicKeyRequest, ReadAuditLogRequest};
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, entry, reason};
use bascule_tests::command::{self, CliOutput};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::{Outcome, wait};
use serde_json::Value;
use tempfile::TempDir;

use super::python::Python;

const ANCHOR_OFTEN: &str = "audit.anchor_interval_s=1";

/// Keeps exports and the public key outside the nodes.
pub struct Auditor {
    folder: TempDir,
    key: String,
    python: Option<Python>,
}

fn public_key(node: &Daemon, flags: &[&str]) -> Outcome<String> {
    let answer = command::run_json(node, &[&["audit", "public-key"], flags].concat())?;
    Ok(answer["PublicKey"].as_str().context("no key")?.to_owned())
}

impl Auditor {
    pub fn new(node: &Daemon) -> Outcome<Self> {
        Ok(Self { folder: tempfile::tempdir()?, key: public_key(node, &[])?, python: Python::start("nodes")? })
    }

    pub fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_string_lossy().into_owned()
    }

    pub fn export(&self, node: &Daemon, name: &str, flags: &[&str], code: i32) -> Outcome {
        let said = command::run(node, &[&["audit", "export-tiles", &self.path(name)], flags].concat())?;
        ensure!(said.code == Some(code), "{name}: {said:?}");
        Ok(())
    }

    /// Runs without a context, and with the key as an editor on Windows saves it.
    pub fn run_verify(&self, name: &str, flags: &[&str]) -> Outcome<CliOutput> {
        let (folder, key) = (self.path(name), self.path("audit.pub"));
        fs::write(&key, format!("\u{feff}{}\r\n", self.key))?;
        let words = [&["audit", "verify", &folder, "--public-key", &key], flags].concat();
        command::run_with_context(Path::new(&self.path("no-context")), &words)
    }

    /// Checks that both verifiers give exactly the `expected` findings, as `KIND LOG`. Returns the list of logs.
    pub fn verify(&mut self, name: &str, earlier: Option<&str>, expected: &[&str]) -> Outcome<Vec<Value>> {
        let (folder, earlier) = (self.path(name), earlier.map(|name| self.path(&format!("{name}/manifest"))));
        let said = self.run_verify(name, &earlier.iter().flat_map(|path| ["--earlier", path]).collect::<Vec<_>>())?;
        let report: Value = serde_json::from_str(&said.output).with_context(|| format!("{said:?}"))?;
        let line = |it: &Value| ["Kind", "Log"].map(|field| it[field].as_str().unwrap_or_default()).join(" ");
        let found: BTreeSet<String> = report["Findings"].as_array().context("findings")?.iter().map(line).collect();
        ensure!(found.iter().eq(expected) && said.code == Some(i32::from(!found.is_empty())), "{name}: {said:?}");
        if let Some(python) = &mut self.python {
            let second = python.verify(Path::new(&folder), &self.key, earlier.as_deref().map(Path::new))?;
            ensure!(found == second.iter().map(|(kind, log, _)| format!("{kind} {log}")).collect(), "{second:?}");
        }
        Ok(report["Logs"].as_array().cloned().unwrap_or_default())
    }
}

pub async fn await_metric(node: &Daemon, name: &str, log: &str, least: f64) -> Outcome {
    wait::until_every(wait::LONG_PAUSE, name, FORM_LIMIT, async || {
        let reached =
            node.metrics()?.iter().any(|(key, value)| key.starts_with(name) && key.contains(log) && *value >= least);
        Ok(reached.then_some(()))
    })
    .await
}

async fn put_and_await_anchor(node: &Daemon, calls: u32) -> Outcome {
    let client = Client::operator(node).await?;
    for _ in 0..calls {
        client.put_one(entry("shop", "order", "{}")).await?;
    }
    await_metric(node, "bascule_audit_anchored_records", "data", calls.into()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_verifies_until_it_is_changed() -> Outcome {
    let node = Daemon::start(&Options::default().set(ANCHOR_OFTEN))?;
    let mut auditor = Auditor::new(&node)?;
    auditor.export(&node, "old", &[], 0)?;
    put_and_await_anchor(&node, 300).await?;
    auditor.export(&node, "new", &[], 0)?;
    auditor.export(&node, "new", &[], 2)?;
    auditor.export(&node, "part", &["--log", "management"], 0)?;
    node.end()?;

    let logs = auditor.verify("new", Some("old"), &[])?;
    ensure!(logs[1]["Size"] == 300 && logs[1]["Anchored"] == 300, "{logs:?}");
    auditor.verify("old", Some("new"), &["old-head node-1/data", "old-head node-1/management"])?;
    auditor.verify("part", None, &["missing-log node-1/data"])?;
    ensure!(auditor.run_verify("part", &["--log", "management"])?.code == Some(0));
    let path = auditor.path("new/node-1/data/tile/entries/000");
    let mut bundle = fs::read(&path)?;
    bundle[20] ^= 1;
    fs::write(path, bundle)?;
    auditor.verify("new", None, &["changed node-1/data"])?;

    ensure!(auditor.run_verify("nowhere", &[])?.code == Some(2));
    ensure!(auditor.run_verify("old", &["--earlier", &auditor.path("audit.pub")])?.code == Some(2));
    auditor.key.pop();
    ensure!(auditor.run_verify("old", &[])?.code == Some(2));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_log_is_reported_even_after_it_has_grown_again() -> Outcome {
    let mut node = Daemon::start(&Options::default().set(ANCHOR_OFTEN))?;
    let mut auditor = Auditor::new(&node)?;
    put_and_await_anchor(&node, 3).await?;
    await_metric(&node, "bascule_audit_anchored_records", "management", 1.0).await?;
    node.kill9()?;
    node.start_again()?;
    auditor.export(&node, "after-a-kill", &[], 0)?;
    auditor.verify("after-a-kill", None, &[])?;
    node.terminate()?;
    assert_eq!(doctor(&node)?, "ok");
    fs::remove_dir_all(node.data().join("audit"))?;
    assert_eq!(doctor(&node)?, "fail");
    node.start_again()?;
    await_metric(&node, "bascule_audit_anchor_mismatch", "data", 1.0).await?;
    assert_eq!(doctor(&node)?, "warn");
    for (name, calls) in [("shorter", 0), ("longer", 5)] {
        put_and_await_anchor(&node, calls).await?;
        auditor.export(&node, name, &[], 0)?;
        auditor.verify(name, None, &["anchor-mismatch node-1/data", "anchor-mismatch node-1/management"])?;
    }
    acknowledge_all(&auditor, &node, "longer")?;
    let is_calm = async || {
        let is_raised =
            |(key, value): (&String, &f64)| key.starts_with("bascule_audit_anchor_mismatch") && *value > 0.0;
        Ok((!node.metrics()?.iter().any(is_raised)).then_some(()))
    };
    wait::until("the alert has ended", FORM_LIMIT, is_calm).await?;
    assert_eq!(doctor(&node)?, "ok");
    node.end()
}

/// Returns the status of the row `audit_log` of `doctor`, whether the node runs or not.
fn doctor(node: &Daemon) -> Outcome<String> {
    let admin = node.admin().map_or_else(|_| "127.0.0.1:0".to_owned(), |address| address.to_string());
    let config = node.home().join("doctor.toml");
    let text = format!(
        "[node]\ndata = \"data\"\nregion = \"us-east-1\"\naccount = \"000000000000\"\n\
         [listen]\ngrpc = \"127.0.0.1:0\"\npeer = \"127.0.0.1:0\"\nadmin = \"{admin}\"\n\
         [tls]\nfolder = \"pki\"\n[keys]\nroot = \"keys/root.key\"\n"
    );
    fs::write(&config, text)?;
    let mut command = Command::new(Program::Daemon.find()?);
    let output = command.args(["doctor", "--responsibilities", "--json", "--config"]).arg(&config).output()?;
    let report: Value = serde_json::from_slice(&output.stdout)?;
    let rows = report["responsibilities"].as_array().context("no rows")?;
    let row = rows.iter().find(|row| row["name"] == "audit_log").context("no such row")?;
    Ok(row["status"].as_str().unwrap_or_default().to_owned())
}

/// Acknowledges the findings of an export one by one. A new export must pass only after the last, and only if asked to.
pub fn acknowledge_all(auditor: &Auditor, node: &Daemon, export: &str) -> Outcome {
    let acknowledge =
        |loss: &str, reason: &str| command::run(node, &["audit", "acknowledge", loss, "--reason", reason]);
    let report: Value = serde_json::from_str(&auditor.run_verify(export, &[])?.output)?;
    let findings = report["Findings"].as_array().context("findings")?;
    let mut name = String::new();
    for (count, finding) in (1..).zip(findings) {
        let last = finding.get("Last").map(|last| format!(":{}", last.to_string().trim_matches('"')));
        let loss = format!("{}{}", finding["Log"].as_str().context("log")?, last.unwrap_or_default());
        for (loss, reason) in [(&*format!("{loss}0"), "known"), ("node-1/data", "known"), (&loss, " "), (&loss, "a\nb")]
        {
            let said = acknowledge(loss, reason)?;
            ensure!(said.code == Some(3) && format!("{said:?}").contains("VALIDATION_FAILED"), "{loss}: {said:?}");
        }
        ensure!(acknowledge(&loss, "the disk broke")?.code == Some(0));
        ensure!(format!("{:?}", acknowledge(&loss, "another story")?).contains("RESOURCE_ALREADY_EXISTS"));
        name = format!("{export}-{count}");
        command::run(node, &["audit", "export-tiles", &auditor.path(&name)])?;
        let said = auditor.run_verify(&name, &["--accept-acknowledged"])?;
        ensure!(said.code == Some(i32::from(count < findings.len())), "{said:?}");
    }
    let said = auditor.run_verify(&name, &[])?;
    let shown = serde_json::from_str::<Value>(&said.output)?;
    let first = &shown["Acknowledgements"][0];
    ensure!(said.code == Some(1) && shown["Findings"].as_array().map(Vec::len) == Some(findings.len()), "{said:?}");
    ensure!(
        first["Reason"] == "the disk broke" && first["Caller"].to_string().contains("user/administrator"),
        "{first}"
    );
    let records = command::run(node, &["audit", "lookup", "--event-name", "AcknowledgeAuditLoss"])?;
    ensure!(records.output.contains("the disk broke"), "{records:?}");

    fs::write(auditor.path(&format!("{name}/node-9")), "")?;
    let said = auditor.run_verify(&name, &["--accept-acknowledged"])?;
    ensure!(said.code == Some(1) && said.output.contains("inserted"), "a loss hides a foreign file: {said:?}");
    fs::copy(auditor.path(&format!("{name}/acknowledgements")), auditor.path(&format!("{export}/acknowledgements")))?;
    let said = auditor.run_verify(export, &["--accept-acknowledged"])?;
    ensure!(said.code == Some(1) && said.output.contains("bad-signature"), "it fits another manifest: {said:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_reads_are_refused() -> Outcome {
    let node = Daemon::start(&Options::default())?;
    let mut stub = Client::operator(&node).await?.session().audit_proofs();
    for (node_id, log, start_index, end_index, expected) in [
        (1, "other", 0, 0, "VALIDATION_FAILED"),
        (1, "data", 1, 0, "VALIDATION_FAILED"),
        (1, "data", 0, u64::MAX, "VALIDATION_FAILED"),
        (9, "data", 0, 0, "RESOURCE_NOT_FOUND"),
    ] {
        let request = ReadAuditLogRequest { node_id, log: log.to_owned(), start_index, end_index, include_tree: true };
        let status = stub.read_audit_log(request).await.err().context("accepted")?;
        ensure!(reason(&status) == expected, "{status:?}");
    }
    node.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_key_verifies_all_nodes_through_a_join_a_removal_and_its_rotation() -> Outcome {
    let mut nodes =
        Nodes::begin(&Plan { ways: Ways::Straight, groups: 4, ..Plan::zones(4) }.set(ANCHOR_OFTEN), 3).await?;
    let mut auditor = Auditor::new(nodes.node(1)?)?;
    nodes.client(1).await?.queue("orders").await?;
    await_metric(nodes.node(3)?, "bascule_audit_anchored_records", "management", 1.0).await?;
    auditor.export(nodes.node(1)?, "before", &["--manifest-only"], 0)?;
    nodes.admit(4).await?;
    nodes.whole(FORM_LIMIT).await?;
    nodes.node_mut(3)?.terminate()?;
    auditor.export(nodes.node(1)?, "down", &["--allow-stale"], 1)?;
    auditor.verify("down", Some("before"), &["missing-log node-3/data", "missing-log node-3/management"])?;

    command::run_json(nodes.node(1)?, &["cluster", "remove", "3", "--yes"])?;
    let current = wait::until("a new root key", 2 * FORM_LIMIT, async || {
        let status = command::run_json(nodes.node(1)?, &["cluster", "rotation", "status", "--wait", "120"])?;
        Ok((status["RemovedNodeId"] == 3).then_some(public_key(nodes.node(1)?, &["--current"])?))
    })
    .await?;
    // The node was down, so nothing shows that its copies reach to the end of its logs.
    let gaps = ["gap node-3/data", "gap node-3/management"];
    auditor.export(nodes.node(1)?, "after", &[], 0)?;
    let logs = auditor.verify("after", Some("before"), &gaps)?;
    ensure!(logs.len() == 8 && logs[4]["State"] == "present" && logs[4]["Anchored"] != 0, "{logs:?}");
    let joined =
        nodes.client(4).await?.session().audit_proofs().get_audit_public_key(GetAuditPublicKeyRequest {}).await?;
    ensure!(joined.get_ref().public_key == auditor.key && joined.get_ref().current_public_key == current);
    auditor.key = current;
    auditor.verify("after", None, &gaps)?;
    auditor.verify("down", None, &["bad-signature "])?;
    Ok(())
}
