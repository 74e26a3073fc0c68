//! Samples daemons with `perf`, and divides their processor time into the stages that an event passes through.
//!
//! A sample counts for the innermost function that belongs to a stage. So a stage includes the libraries and the system
//! calls that it uses, but not another stage.

use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

/// The stages, and parts of their functions' names. A function belongs to the first stage that names it.
const STAGES: [(&str, &[&str]); 12] = [
    ("history, metrics", &["bascule_history", "bascule_telemetry", "bascule_routing::steps", "step_reporter"]),
    ("audit", &["bascule_audit", "bascule_ingress::audit"]),
    ("compress, encrypt", &["PayloadCrypto::encrypt", "FrameEncryptor"]),
    (
        "decrypt, call the target",
        &["PayloadCrypto::decrypt", "bascule_targets::kinds", "bascule_egress", "services::log_target"],
    ),
    ("routing, parsing, matching", &["bascule_routing::put", "bascule_events"]),
    ("dispatcher, attempt", &["bascule_delivery"]),
    ("apply, tables", &["GroupMachine", "bascule_statemachine::shard", "rocksdb::DBImpl::Background"]),
    ("log: encode, write, sync", &["raftlog", "LogStore"]),
    (TRANSPORT, &["bascule_replication::transport"]),
    ("openraft, proposer", &["openraft", "bascule_replication::proposer"]),
    ("authentication, authorization", &["bascule_ingress"]),
    (GRPC, &["h2::", "hyper::", "tonic::", "TlsStream"]),
];
const TRANSPORT: &str = "transport between nodes";
const GRPC: &str = "clients' gRPC and TLS";
const OTHER: &str = "scheduler, wake-ups, the rest";

/// A running `perf record`. It stops when it is dropped.
pub struct Recording {
    perf: Child,
    folder: TempDir,
}

impl Recording {
    /// Starts to sample these processes.
    pub fn start(pids: &[u32]) -> Outcome<Self> {
        let (folder, pids) = (TempDir::new()?, pids.iter().map(u32::to_string).collect::<Vec<_>>().join(","));
        let mut command = Command::new("perf");
        command.args(["record", "--quiet", "-g", "-e", "cpu-clock", "-F", "1999", "--no-buildid-cache", "-p", &pids]);
        // Without a file name, `perf` writes its samples to standard output if that is a pipe.
        command.args(["-o", "perf.data"]);
        let perf = command.current_dir(folder.path()).stdin(Stdio::null()).spawn();
        Ok(Self { perf: perf.context("cannot run `perf`; on Debian, install linux-perf")?, folder })
    }

    /// Stops, and returns each stage's share of the samples.
    pub fn finish(mut self) -> Outcome<Vec<(&'static str, f64)>> {
        kill_process(Pid::from_child(&self.perf), Signal::INT)?;
        self.perf.wait()?;
        let mut command = Command::new("perf");
        command.args(["script", "-i", "perf.data", "--no-inline", "-F", "comm,ip,sym"]).current_dir(self.folder.path());
        let text = String::from_utf8_lossy(&command.output()?.stdout).into_owned();
        let samples: Vec<&str> = text.split("\n\n").map(str::trim).filter(|it| !it.is_empty()).map(stage_of).collect();
        ensure!(!samples.is_empty(), "`perf` took no samples. The daemons refuse to be traced, so it must run as root");
        let names = STAGES.iter().map(|(name, _)| *name).chain([OTHER]);
        let share = |name: &str| samples.iter().filter(|it| **it == name).count() as f64 / samples.len() as f64;
        Ok(names.map(|name| (name, share(name))).collect())
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        // It has usually ended already.
        let _ = self.perf.kill().and_then(|()| self.perf.wait());
    }
}

/// A sample is the name of its thread, and then one function per line, the innermost first.
fn stage_of(sample: &str) -> &'static str {
    let of_function = |function: &str| STAGES.iter().find(|(_, parts)| parts.iter().any(|it| function.contains(it)));
    match sample.lines().find_map(of_function) {
        // Nodes use the same libraries among themselves, on other threads.
        Some(&(GRPC, _)) if sample.starts_with("bascule-raft") => TRANSPORT,
        Some(&(stage, _)) => stage,
        None => OTHER,
    }
}
