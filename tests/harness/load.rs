//! Generates background load: retrying producers send events to a webhook and a queue. A final check verifies that no
//! event was lost.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::ensure;
use bascule_api::client::Context;

use crate::client::{Client, target};
use crate::ledger::{Ledger, PutStatus, ReceivedEvent, read_event};
use crate::nodes::Nodes;
use crate::producers::{ProducerPlan, Producers, SentEvent};
use crate::receiver::Receiver;
use crate::wait::{self, WAIT_TIMEOUT};
use crate::{Outcome, is_long};

/// The names of the webhook lane and the queue lane.
const LANES: [&str; 2] = ["hook", "kept"];
/// `source` of every event.
const SOURCE: &str = "test.load";

/// Running producers and their webhook receiver.
#[derive(Debug)]
pub struct Load {
    receiver: Receiver,
    traffic: Producers,
}

impl Load {
    /// Starts six producers that use `contexts`. Their events go to a webhook and a queue.
    ///
    /// # Errors
    /// Fails if the receiver does not start or a setup call is rejected.
    pub async fn start(nodes: &Nodes, contexts: Vec<Context>) -> Outcome<Self> {
        Self::paced(nodes, contexts, Duration::from_millis(if is_long() { 40 } else { 300 })).await
    }

    /// Like [`Load::start`], with a custom pause between puts to limit the number of events in long tests.
    ///
    /// # Errors
    /// As [`Load::start`].
    pub async fn paced(nodes: &Nodes, contexts: Vec<Context>, pause: Duration) -> Outcome<Self> {
        let receiver = nodes.receiver()?;
        let client = nodes.client(1).await?;
        let pattern = format!(r#"{{"source":["{SOURCE}"]}}"#);
        client.webhook("hook", &pattern, &receiver.url("/ok")).await?;
        let arn = client.queue("kept").await?;
        let min_control_index = client.targets("", "hook", vec![target("kept", &arn)]).await?;
        let plan = ProducerPlan { min_control_index, ..ProducerPlan::retrying(6, pause, SOURCE) };
        Ok(Self { receiver, traffic: Producers::start(contexts, plan) })
    }

    /// Events acknowledged so far.
    #[must_use]
    pub fn acknowledged(&self) -> usize {
        self.traffic.acknowledged() as usize
    }

    /// How many puts each producer has begun.
    #[must_use]
    pub fn begun(&self) -> BTreeMap<usize, usize> {
        self.traffic.begun()
    }

    /// Waits until 18 more events are acknowledged, or 60 in a long run.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn await_progress(&self, when: &str) -> Outcome {
        let least = self.acknowledged() + if is_long() { 60 } else { 18 };
        wait::until(&format!("puts are acknowledged {when}"), WAIT_TIMEOUT, async || {
            Ok((self.acknowledged() >= least).then_some(()))
        })
        .await
    }

    /// Returns the longest gap between acknowledgements since `from`.
    #[must_use]
    pub fn longest_gap(&self, from: Instant) -> Duration {
        self.traffic.longest_gap(from, Instant::now())
    }

    /// Stops the producers, waits for all deliveries using the given client, and checks that none is missing.
    ///
    /// # Errors
    /// Fails if an event is missing or a call is rejected.
    pub async fn end(self, asked: &Client) -> Outcome<LoadResult> {
        let Self { receiver, traffic } = self;
        let sent = traffic.stop_with_details().await?;
        asked.settled("", "hook", WAIT_TIMEOUT).await?;
        let mut ledger = Ledger::default();
        for sent in &sent {
            ledger.put(&sent.put, &LANES);
        }
        let taken: Vec<ReceivedEvent> = receiver
            .at("/ok")?
            .into_iter()
            .filter(|record| record.is_accepted())
            .map(|record| ReceivedEvent { id: record.event_id, mark: record.mark })
            .collect();
        for arrived in &taken {
            ledger.delivered("hook", arrived);
        }
        // While leaders move, a receive can be empty although there are messages, and one whose reply is lost hides some.
        let began = Instant::now();
        loop {
            for arrived in asked.drain("kept").await?.iter().filter_map(|message| read_event(&message.body)) {
                ledger.delivered("kept", &arrived);
            }
            if ledger.report().ensure_complete().is_ok() || began.elapsed() > 2 * WAIT_TIMEOUT {
                break;
            }
        }
        ledger.report().ensure_complete()?;
        Ok(LoadResult { sent, taken })
    }
}

/// The puts and webhook deliveries of a finished load.
#[derive(Debug)]
pub struct LoadResult {
    /// Every put with its outcome.
    pub sent: Vec<SentEvent>,
    /// Every event that the webhook accepted.
    pub taken: Vec<ReceivedEvent>,
}

impl LoadResult {
    /// Checks that every put was eventually acknowledged.
    ///
    /// # Errors
    /// Fails if any put was not acknowledged.
    pub fn ensure_acknowledged(&self) -> Outcome {
        let failed = self.sent.iter().filter(|sent| !matches!(sent.put.fate, PutStatus::Acknowledged(_)));
        let failed: Vec<String> = failed.map(|sent| format!("{:?}", sent.put)).collect();
        ensure!(failed.is_empty(), "{} puts of {} failed: {}", failed.len(), self.sent.len(), failed.join("; "));
        Ok(())
    }
}
