//! Bounds the allocations on the way from a put to a target. Unlike time, their number hardly depends on the machine.

use std::time::Duration;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::costs::{BATCH, Destination, Workload};

/// For all three nodes together. Lower it when the path gets cheaper.
const LIMIT_PER_EVENT: f64 = 115.0;
const CALLS: u64 = 300;

#[tokio::test(flavor = "multi_thread")]
async fn an_event_takes_a_bounded_number_of_allocations() -> Outcome {
    let workload = Workload::form(None, Destination::File).await?;
    // With one producer, each call is one Raft entry, however fast the machine is. The first run fills the caches.
    workload.run(1, CALLS / 10).await?;
    let (idle, busy) = (workload.idle(Duration::from_secs(2)).await?, workload.run(1, CALLS).await?);
    let of_timers = idle.total(|it| it.allocations) / idle.seconds * busy.seconds;
    let per_event = (busy.total(|it| it.allocations) - of_timers) / (CALLS * BATCH) as f64;
    ensure!(per_event >= 1.0, "the allocations were not counted: {per_event} per event");
    ensure!(per_event <= LIMIT_PER_EVENT, "an event took {per_event:.0} allocations, and may take {LIMIT_PER_EVENT}");
    workload.end()
}
