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

use crate::arguments::{Arguments, CampaignName};
use crate::campaign::CampaignVerdict;

mod accept_loss;
mod archived;
mod arguments;
mod arrivals;
mod audit_records;
mod campaign;
mod disk;
mod failover;
mod lanes;
mod order;
mod production;
mod queue;
mod report;
mod rotation;
mod round_stats;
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
        Ok(CampaignVerdict::Passed) => ExitCode::SUCCESS,
        Ok(CampaignVerdict::Failed) => ExitCode::FAILURE,
        // Tests treat this exit code as a skip.
        Ok(CampaignVerdict::CannotRun) => ExitCode::from(3),
        Err(error) => {
            say(&format!("campaign: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Outcome<CampaignVerdict> {
    if arguments.name == CampaignName::PowerCut {
        if let Some(reason) = disk::unavailable_reason() {
            say(&format!("campaign: power cannot be cut here: {reason}"));
            return Ok(CampaignVerdict::CannotRun);
        }
        // A namespace's mounts disappear with its last process, even after a crash.
        disk::enter_own_namespace()?;
    }
    if arguments.name == CampaignName::Failover && arguments.faults.power > 0 {
        if let Some(reason) = disk::unavailable_reason() {
            say(&format!("campaign: power cannot be cut here, `--power 0` goes without: {reason}"));
            return Ok(CampaignVerdict::CannotRun);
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

async fn campaign(arguments: &Arguments) -> Outcome<CampaignVerdict> {
    match arguments.name {
        CampaignName::Crash | CampaignName::PowerCut => campaign::run(arguments).await,
        CampaignName::Queue => queue::run(arguments).await,
        CampaignName::Order => Box::pin(order::run(arguments)).await,
        CampaignName::Rotation => rotation::run(arguments).await,
        CampaignName::Failover => failover::run(arguments).await,
        CampaignName::Production => Box::pin(production::run(arguments)).await,
    }
}

/// Returns an error on SIGINT or SIGTERM, so that destructors clean up processes and folders.
async fn stopped() -> Outcome<CampaignVerdict> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        interrupted = tokio::signal::ctrl_c() => interrupted?,
        _ = terminate.recv() => {}
    }
    bail!("stopped")
}
