//! The consumer on the NATS side, which acknowledges whole batches and discards them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::bail;
use async_nats::jetstream;
use async_nats::jetstream::consumer::{AckPolicy, pull};
use bascule_bench_cluster::nats::{Nats, STREAM};
use bascule_tests::Outcome;
use futures_util::StreamExt;
use tokio::task::JoinSet;

/// Messages that the consumer fetches and acknowledges per batch.
const TAKEN: usize = 500;

/// The consumer. It stops when it is dropped.
pub struct Discard {
    received: Arc<AtomicU64>,
    _task: JoinSet<()>,
}

impl Discard {
    /// Creates the consumer and starts fetching.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn start(nats: &Nats) -> Outcome<Self> {
        let client = nats.connect(&[0, 1, 2]).await?;
        let stream = jetstream::new(client).get_stream(STREAM).await?;
        let config = pull::Config {
            durable_name: Some("discard".to_owned()),
            ack_policy: AckPolicy::All,
            max_ack_pending: 100_000,
            ..pull::Config::default()
        };
        let consumer = stream.create_consumer(config).await?;
        let (total, mut task) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
        let received = Arc::clone(&total);
        task.spawn(async move {
            loop {
                let batch = consumer.batch().max_messages(TAKEN).expires(Duration::from_millis(250)).messages();
                let Ok(mut batch) = batch.await else { continue };
                let mut last = None;
                while let Some(Ok(message)) = batch.next().await {
                    received.fetch_add(1, Ordering::Relaxed);
                    last = Some(message);
                }
                if let Some(last) = last {
                    // A failed ack only causes a redelivery.
                    let _ = last.ack().await;
                }
            }
        });
        Ok(Self { received: total, _task: task })
    }

    /// Returns the total number of messages that the consumer has received.
    pub fn delivered(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// Waits until `count` messages in total have been received, and returns the time waited.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn drained(&self, count: u64, limit: Duration) -> Outcome<Duration> {
        let began = Instant::now();
        while self.delivered() < count {
            if began.elapsed() > limit {
                bail!("{} of {count} were received after {limit:?}", self.delivered());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(began.elapsed())
    }
}
