//! `campaign NAME`: long fault-injection runs that account for every event and write a report.
//!
//! In: a name, a seed and a duration; the built `basculed` and `receiver`; for a negative control, the daemon with
//! fault injection.
//! Out: progress on standard error, a report, and exit code 0 if nothing was lost.
//! Never: an unchecked round, a verdict without statistics, or a leftover mount or process.

use std::env;
use std::io::{self, Write};
use std::process::ExitCode;

use anyhow::bail;
use bascule_tests::Outcome;
use tokio::signal::unix::{SignalKind, signal};

use crate::arguments::{Arguments, Name};
use crate::campaign::Verdict;

mod acceptance;
mod arguments;
mod arrivals;
mod campaign;
mod disk;
mod evidence;
mod failover;
mod figures;
mod lanes;
mod queue;
mod rotation;
mod unsynced;
mod world;

/// Prints a line to standard error, ignoring write errors.
fn say(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}

fn main() -> ExitCode {
    let arguments = match Arguments::read(env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(error) => {
            say(&format!("campaign: {error:#}"));
            return ExitCode::from(2);
        }
    };
    match run(&arguments) {
        Ok(Verdict::Passed) => ExitCode::SUCCESS,
        Ok(Verdict::Failed) => ExitCode::FAILURE,
        // Tests treat this exit code as a skip.
        Ok(Verdict::CannotRun) => ExitCode::from(3),
        Err(error) => {
            say(&format!("campaign: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Outcome<Verdict> {
    if arguments.name == Name::PowerCut {
        if let Some(reason) = disk::why_not() {
            say(&format!("campaign: power cannot be cut here: {reason}"));
            return Ok(Verdict::CannotRun);
        }
        // A namespace's mounts disappear with its last process, even after a crash.
        disk::enter_own_namespace()?;
    }
    if arguments.name == Name::Failover && arguments.faults.power > 0 {
        if let Some(reason) = disk::why_not() {
            say(&format!("campaign: power cannot be cut here, `--power 0` goes without: {reason}"));
            return Ok(Verdict::CannotRun);
        }
        disk::enter_own_namespace()?;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        tokio::select! {
            // Install the signal handlers before creating anything that needs cleanup.
            biased;
            stopped = stopped() => stopped,
            verdict = Box::pin(campaign(arguments)) => verdict,
        }
    })
}

async fn campaign(arguments: &Arguments) -> Outcome<Verdict> {
    match arguments.name {
        Name::Crash | Name::PowerCut => campaign::run(arguments).await,
        Name::Queue => queue::run(arguments).await,
        Name::Rotation => rotation::run(arguments).await,
        Name::Failover => failover::run(arguments).await,
    }
}

/// Returns an error on SIGINT or SIGTERM, so that destructors clean up processes and folders.
async fn stopped() -> Outcome<Verdict> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        interrupted = tokio::signal::ctrl_c() => interrupted?,
        _ = terminate.recv() => {}
    }
    bail!("stopped")
}
