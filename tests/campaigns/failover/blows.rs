//! Injects each kind of fault and then undoes it.

use std::time::Duration;

use anyhow::Context as _;
use bascule_tests::Outcome;
use bascule_tests::chance::Chance;
use tokio::task::block_in_place;
use tokio::time::sleep;

use crate::failover::cluster::Cluster;
use crate::failover::plan::Fault;
use crate::unsynced::Written;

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
pub struct Struck {
    /// Errors of daemons that failed to restart.
    pub wrong: Vec<String>,
}

/// Injects a fault and then undoes it.
///
/// # Errors
/// Fails if the fault cannot be injected. A failed restart is reported as a finding instead.
pub async fn strike(
    cluster: &mut Cluster,
    fault: Fault,
    victim: u64,
    chance: &mut Chance,
    is_planted: Planted,
) -> Outcome<Struck> {
    let mut wrong = Vec::new();
    match fault {
        Fault::Kill => {
            cluster.nodes.node_mut(victim)?.kill9()?;
            pause(chance, AWAY_MS).await;
            wrong = start(cluster, &[victim], is_planted)?;
        }
        Fault::Pause => {
            cluster.nodes.node(victim)?.pause()?;
            pause(chance, PAUSED_MS).await;
            cluster.nodes.node(victim)?.go_on()?;
        }
        Fault::CutOff => {
            cluster.nodes.links().cut_off(victim)?;
            pause(chance, CUT_MS).await;
            cluster.nodes.links().heal()?;
        }
        Fault::CutOneWay => {
            cluster.nodes.links().cut_outward(victim)?;
            pause(chance, CUT_MS).await;
            cluster.nodes.links().heal()?;
        }
        Fault::Flapping => {
            for _ in 0..drawn(chance, FLAPS) {
                cluster.nodes.links().cut_off(victim)?;
                pause(chance, FLAP_MS).await;
                cluster.nodes.links().heal()?;
                pause(chance, FLAP_MS).await;
            }
        }
        Fault::PowerCut => wrong = power_cut(cluster, &[victim], chance, is_planted).await?,
        Fault::PowerCutOfAll => {
            let all = cluster.nodes.numbers();
            wrong = power_cut(cluster, &all, chance, is_planted).await?;
        }
    }
    for number in cluster.nodes.numbers() {
        // Failed starts have already been reported.
        let node = cluster.nodes.node_mut(number)?;
        if wrong.is_empty() && !node.is_running()? {
            wrong.push(format!("node {number} ended by itself:\n{}", node.log_end()));
        }
    }
    Ok(Struck { wrong })
}

/// Whether the daemons deliberately lose acknowledged data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Planted {
    /// The daemons acknowledge without syncing.
    NoSync,
    /// The daemons behave normally.
    Nothing,
}

async fn power_cut(
    cluster: &mut Cluster,
    victims: &[u64],
    chance: &mut Chance,
    is_planted: Planted,
) -> Outcome<Vec<String>> {
    // Half of the power cuts corrupt unsynced data. A negative control always loses all of it.
    let mut written = Vec::new();
    if is_planted == Planted::Nothing && chance.below(2) == 0 {
        for victim in victims {
            cluster.nodes.node(*victim)?.pause()?;
            written.push(Written::read(&cluster.nodes.node(*victim)?.data())?);
        }
    }
    for victim in victims {
        block_in_place(|| cluster.disk(*victim)?.cut())?;
    }
    pause(chance, DISKLESS_MS).await;
    for victim in victims {
        // This also reaps a daemon that exited after losing its disk.
        cluster.nodes.node_mut(*victim)?.kill9()?;
    }
    for victim in victims {
        block_in_place(|| cluster.disk(*victim)?.back()).with_context(|| format!("the disk of node {victim}"))?;
    }
    for written in written {
        written.come_back(chance)?;
    }
    if victims.len() == 1 {
        pause(chance, AWAY_MS).await;
    }
    start(cluster, victims, is_planted)
}

/// Starts daemons concurrently and returns their failures. A negative control uses `--accept-loss`, so that the daemons
/// start and the loss can be measured.
fn start(cluster: &mut Cluster, victims: &[u64], is_planted: Planted) -> Outcome<Vec<String>> {
    let words: &[&str] = if is_planted == Planted::NoSync { &["--accept-loss"] } else { &[] };
    let refused = block_in_place(|| cluster.nodes.start_together(victims, words))?;
    Ok(refused.into_iter().map(|(_, error)| format!("{error:#}")).collect())
}

fn drawn(chance: &mut Chance, (least, most): Span) -> u64 {
    least + chance.below(most - least + 1)
}

async fn pause(chance: &mut Chance, span: Span) {
    sleep(Duration::from_millis(drawn(chance, span))).await;
}
