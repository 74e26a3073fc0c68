//! Injects each kind of fault and then undoes it.

use std::time::Duration;

use anyhow::Context as _;
use bascule_tests::Outcome;
use bascule_tests::chance::TestRng;
use tokio::task::block_in_place;
use tokio::time::sleep;

use crate::failover::cluster::Cluster;
use crate::failover::plan::Fault;
use crate::unsynced::UnsyncedFiles;

/// The lower and upper bound of a random value.
type Span = (u64, u64);

/// How long a killed node stays down.
const AWAY_MS: Span = (300, 2_500);
/// How long a node is paused.
const PAUSED_MS: Span = (1_000, 5_000);
/// How long a node is partitioned: longer than a lease, and sometimes longer than a view may be stale.
const CUT_MS: Span = (1_000, 11_000);
/// How long a flapping link stays up or down.
const FLAP_MS: Span = (100, 1_200);
/// The number of flapping cycles.
const FLAPS: Span = (3, 6);
/// How long a daemon runs without its disk, during which it must not acknowledge anything.
const DISKLESS_MS: Span = (0, 150);

/// The result of injecting a fault.
pub struct InjectionResult {
    /// Errors of daemons that failed to restart.
    pub wrong: Vec<String>,
}

/// Injects a fault and then undoes it.
///
/// # Errors
/// Fails if the fault cannot be injected. A failed restart is reported as a finding instead.
pub async fn inject_and_heal(
    cluster: &mut Cluster,
    fault: Fault,
    victim: u64,
    rng: &mut TestRng,
    is_planted: InjectedLoss,
) -> Outcome<InjectionResult> {
    let mut wrong = Vec::new();
    match fault {
        Fault::Kill => {
            cluster.nodes.node_mut(victim)?.kill9()?;
            pause(rng, AWAY_MS).await;
            wrong = start(cluster, &[victim], is_planted)?;
        }
        Fault::Pause => {
            cluster.nodes.node(victim)?.pause()?;
            pause(rng, PAUSED_MS).await;
            cluster.nodes.node(victim)?.go_on()?;
        }
        Fault::CutOff => {
            cluster.nodes.links().cut_off(victim)?;
            pause(rng, CUT_MS).await;
            cluster.nodes.links().heal()?;
        }
        Fault::CutOneWay => {
            cluster.nodes.links().cut_outward(victim)?;
            pause(rng, CUT_MS).await;
            cluster.nodes.links().heal()?;
        }
        Fault::Flapping => {
            for _ in 0..drawn(rng, FLAPS) {
                cluster.nodes.links().cut_off(victim)?;
                pause(rng, FLAP_MS).await;
                cluster.nodes.links().heal()?;
                pause(rng, FLAP_MS).await;
            }
        }
        Fault::PowerCut => wrong = power_cut(cluster, &[victim], rng, is_planted).await?,
        Fault::PowerCutOfAll => {
            let all = cluster.nodes.numbers();
            wrong = power_cut(cluster, &all, rng, is_planted).await?;
        }
    }
    for number in cluster.nodes.numbers() {
        // Failed starts have already been reported.
        let node = cluster.nodes.node_mut(number)?;
        if wrong.is_empty() && !node.is_running()? {
            wrong.push(format!("node {number} ended by itself:\n{}", node.log_tail()));
        }
    }
    Ok(InjectionResult { wrong })
}

/// Whether the daemons deliberately lose acknowledged data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InjectedLoss {
    /// The daemons acknowledge without syncing.
    NoSync,
    /// The daemons behave normally.
    Nothing,
}

async fn power_cut(
    cluster: &mut Cluster,
    victims: &[u64],
    rng: &mut TestRng,
    is_planted: InjectedLoss,
) -> Outcome<Vec<String>> {
    // Half of the power cuts corrupt unsynced data. A negative control always loses all of it.
    let mut written = Vec::new();
    if is_planted == InjectedLoss::Nothing && rng.below(2) == 0 {
        for victim in victims {
            let node = cluster.nodes.node(*victim)?;
            node.pause()?;
            written.push(UnsyncedFiles::read(&node.data())?);
        }
    }
    for victim in victims {
        block_in_place(|| cluster.disk(*victim)?.cut())?;
    }
    pause(rng, DISKLESS_MS).await;
    for victim in victims {
        // This also reaps a daemon that exited after losing its disk.
        cluster.nodes.node_mut(*victim)?.kill9()?;
    }
    for victim in victims {
        block_in_place(|| cluster.disk(*victim)?.remount()).with_context(|| format!("the disk of node {victim}"))?;
    }
    for written in written {
        written.restore_corrupted(rng)?;
    }
    if victims.len() == 1 {
        pause(rng, AWAY_MS).await;
    }
    start(cluster, victims, is_planted)
}

/// Starts daemons concurrently and returns their failures. A negative control uses `--accept-loss`, so that the daemons
/// start and the loss can be measured.
fn start(cluster: &mut Cluster, victims: &[u64], is_planted: InjectedLoss) -> Outcome<Vec<String>> {
    let words: &[&str] = if is_planted == InjectedLoss::NoSync { &["--accept-loss"] } else { &[] };
    let refused = block_in_place(|| cluster.nodes.start_together(victims, words))?;
    Ok(refused.into_iter().map(|(_, error)| format!("{error:#}")).collect())
}

fn drawn(rng: &mut TestRng, (least, most): Span) -> u64 {
    least + rng.below(most - least + 1)
}

async fn pause(rng: &mut TestRng, span: Span) {
    sleep(Duration::from_millis(drawn(rng, span))).await;
}
