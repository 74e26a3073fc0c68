//! Tests that bus operations stay linearizable through kills, pauses, partitions and flapping, and that the checker
//! detects a stale read.

use std::time::Duration;

use anyhow::ensure;
use bascule_tests::chance::TestRng;
use bascule_tests::history::{Recorder, check_linearizable, inject_stale_read};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, is_long};

/// The number of concurrent clients.
const CLIENTS: u64 = 5;
/// Duration of a pause or partition. Long enough to elect another leader.
const FAULT_SPAN: Duration = Duration::from_millis(2_500);
/// How long a flapping link stays up or down.
const FLAP_SPAN: Duration = Duration::from_millis(400);
/// The number of flapping cycles.
const FLAPS: u32 = 4;

async fn await_progress(recorder: &Recorder) -> Outcome {
    let least = recorder.answered() + if is_long() { 60 } else { 30 };
    wait::until("calls are answered", WAIT_TIMEOUT, async || Ok((recorder.answered() >= least).then_some(()))).await
}

/// Waits while the clients keep calling during a fault.
async fn through(span: Duration) {
    wait::let_pass(span, "the length of the fault").await;
}

async fn faults(nodes: &mut Nodes, recorder: &Recorder) -> Outcome {
    let leader = nodes.leader(0, &nodes.numbers()).await?;
    nodes.node_mut(leader)?.kill9()?;
    await_progress(recorder).await?;
    nodes.node_mut(leader)?.start_again()?;
    await_progress(recorder).await?;

    let leader = nodes.leader(0, &nodes.numbers()).await?;
    nodes.node(leader)?.pause()?;
    through(FAULT_SPAN).await;
    nodes.node(leader)?.go_on()?;
    await_progress(recorder).await?;

    let leader = nodes.leader(0, &nodes.numbers()).await?;
    nodes.links().cut_off(leader)?;
    through(FAULT_SPAN).await;
    nodes.links().heal()?;
    await_progress(recorder).await?;

    // One-way partitions of the leader: first outgoing, then incoming.
    for outward in [true, false] {
        let leader = nodes.leader(0, &nodes.numbers()).await?;
        for other in nodes.others(leader) {
            let (sender, receiver) = if outward { (leader, other) } else { (other, leader) };
            nodes.links().cut(sender, receiver)?;
        }
        through(FAULT_SPAN).await;
        nodes.links().heal()?;
        await_progress(recorder).await?;
    }

    let leader = nodes.leader(0, &nodes.numbers()).await?;
    for _ in 0..FLAPS {
        nodes.links().cut_off(leader)?;
        through(FLAP_SPAN).await;
        nodes.links().heal()?;
        through(FLAP_SPAN).await;
    }
    nodes.whole(FORM_LIMIT).await?;
    await_progress(recorder).await
}

#[tokio::test(flavor = "multi_thread")]
async fn control_plane_stays_linearizable_under_faults() -> Outcome {
    let mut rng = TestRng::from_env("histories");
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let contexts = nodes.numbers().into_iter().zip(nodes.planned_contexts()?).collect();
    let recorder = Recorder::start(contexts, CLIENTS, &mut rng);
    await_progress(&recorder).await?;
    faults(&mut nodes, &recorder).await?;
    let mut calls = recorder.stop().await?;
    let buses = check_linearizable(&calls)?;
    ensure!(buses >= 3, "only {buses} buses in {} calls", calls.len());
    inject_stale_read(&mut calls)?;
    ensure!(check_linearizable(&calls).is_err(), "a planted stale read was not found");
    Ok(())
}
