//! Repeats the proof that a sealed node could start again, and reports it in the status, the metrics and the log.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::metrics::{Gauge, Meter};
use tokio::sync::Notify;
use tokio::time::timeout;

use bascule_model::ambient::{Clock, TaskKind};
use bascule_ports::cluster::SealHealth;

use crate::limits::{SEAL_CHECK_INTERVAL_MS, SEAL_CHECK_LIMIT_MS};
use crate::services::readiness::Readiness;
use crate::trust::seal::proof::{SealProof, SealProver, SealedNode};

struct Reporter {
    readiness: Arc<Readiness>,
    clock: Arc<dyn Clock>,
    failing: Gauge<u64>,
    logged: SealProof,
}

/// Starts the proofs, if the node is sealed. Notifying the result starts the next one at once.
pub fn start(node: SealedNode, readiness: &Arc<Readiness>, clock: Arc<dyn Clock>, meter: &Meter) -> Arc<Notify> {
    let check_now = Arc::new(Notify::new());
    if node.settings.seal().header().is_none() {
        return check_now;
    }
    let failing = meter
        .u64_gauge("bascule_seal_failing")
        .with_description(
            "1 if a `step` of the last check of the node's seal failed. After `unseal`, the node could not start \
             again. After `rewrap`, it may need an old version of the provider's key. Absent without a seal.",
        )
        .build();
    readiness.set_seal(SealHealth::default());
    let reporter = Reporter { readiness: Arc::clone(readiness), clock, failing, logged: SealProof::default() };
    let spawn = Arc::clone(&node.spawn);
    spawn.spawn(TaskKind::Maintenance, Box::pin(run(SealProver::new(node), reporter, Arc::clone(&check_now))));
    check_now
}

async fn run(mut prover: SealProver, mut reporter: Reporter, check_now: Arc<Notify>) {
    loop {
        let mut proving = pin!(prover.prove());
        let proof = match timeout(Duration::from_millis(SEAL_CHECK_LIMIT_MS), &mut proving).await {
            Ok(proof) => proof,
            Err(_) => {
                // The last success must not stand, and a second proof would only hang on another thread.
                let why = format!("the check has not ended after {} s", SEAL_CHECK_LIMIT_MS / 1_000);
                reporter.report(SealProof { unseal_error: Some(why), rewrap_error: None });
                proving.await
            }
        };
        reporter.report(proof);
        let _ = timeout(Duration::from_millis(SEAL_CHECK_INTERVAL_MS), check_now.notified()).await;
    }
}

impl Reporter {
    fn report(&mut self, proof: SealProof) {
        for (step, error) in [("unseal", &proof.unseal_error), ("rewrap", &proof.rewrap_error)] {
            self.failing.record(u64::from(error.is_some()), &[KeyValue::new("step", step)]);
        }
        self.readiness.set_seal(SealHealth {
            checked: Some(self.clock.wall()),
            unseal_error: proof.unseal_error.clone().unwrap_or_default(),
            rewrap_error: proof.rewrap_error.clone().unwrap_or_default(),
        });
        if proof == self.logged {
            return;
        }
        match (&proof.unseal_error, &proof.rewrap_error) {
            (Some(why), _) => tracing::error!(
                "this node could not open its seal again: {why}. Do not restart it (docs/troubleshooting.md#seal-fails)"
            ),
            (None, Some(why)) => {
                tracing::warn!("cannot rewrap the key files: {why} (docs/troubleshooting.md#seal-fails)");
            }
            (None, None) => tracing::info!("the check of the seal passes again"),
        }
        self.logged = proof;
    }
}
