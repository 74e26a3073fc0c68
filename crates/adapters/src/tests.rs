//! The clock and the tasks of unit tests, which follow tokio's virtual time.

use std::sync::Arc;

use tokio::time::Instant;

use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};
use bascule_model::id::DeliveryId;
use bascule_model::time::{BootMillis, Millis};
use bascule_targets::adapter::Message;
use bascule_targets::outcome::AttemptOutcome;

pub struct Ambient(Instant);

pub fn ambient() -> Arc<Ambient> {
    Arc::new(Ambient(Instant::now()))
}

impl Clock for Ambient {
    fn wall(&self) -> Millis {
        Millis(0)
    }

    fn boot(&self) -> BootMillis {
        BootMillis(self.0.elapsed().as_millis() as u64)
    }
}

impl Spawn for Ambient {
    fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
        tokio::spawn(work);
    }

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}

pub async fn pass(ms: u64) {
    tokio::time::sleep(std::time::Duration::from_millis(ms)).await;
}

/// `ok`, `later`, `retry:CODE` or `dead:CODE`.
pub fn word(outcome: &AttemptOutcome) -> String {
    match outcome {
        AttemptOutcome::Accepted => "ok".to_owned(),
        AttemptOutcome::Postponed { .. } => "later".to_owned(),
        AttemptOutcome::Failed { code, .. } => format!("retry:{code:?}"),
        AttemptOutcome::Refused { code, .. } => format!("dead:{code:?}"),
        other => format!("{other:?}"),
    }
}

/// A message whose event and body are `text`.
pub fn message(text: &'static str) -> Message {
    Message {
        delivery: DeliveryId([1; 16]),
        event: text.into(),
        body: text.into(),
        trace_header: None,
        trace: None,
        http: Default::default(),
        order: None,
        attributes: Vec::new(),
        deduplication_id: None,
        record_key: None,
        answer: None,
    }
}
