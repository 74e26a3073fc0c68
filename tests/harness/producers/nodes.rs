//! A producer's connections: it prefers one node, and goes to the next while that one fails.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bascule_api::client::Deadlines;
use bascule_api::v1::PutEventsRequest;
use tokio::time::timeout;

use super::outcome::{self, NO_CONNECTION, is_retryable};
use super::{Sender, SentEvent, SharedState};
use crate::client::Client;
use crate::ledger::PutStatus;

/// How long one node may take to answer a producer that has other nodes.
const DEADLINES: Deadlines = Deadlines { attempt_ms: 5_000, call_ms: 5_000 };
/// Connection timeout per node.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// After a failover, a producer returns to its preferred node after this long.
const AWAY_SPAN: Duration = Duration::from_secs(1);

pub(super) struct NodeSender {
    state: SharedState,
    fails_over: bool,
    /// By the number of redirects and the node.
    clients: BTreeMap<(u64, usize), Client>,
    preferred: usize,
    at: usize,
    left: Instant,
}

impl NodeSender {
    pub(super) fn new(preferred: usize, state: SharedState, fails_over: bool) -> Self {
        Self { state, fails_over, clients: BTreeMap::new(), preferred, at: preferred, left: Instant::now() }
    }

    /// Takes the client of the present node out of `clients`, or connects.
    async fn take_client(&mut self) -> Option<((u64, usize), Client)> {
        let (key, context) = {
            let state = self.state.lock();
            let key = (state.redirects, self.at % state.contexts.len());
            if let Some(known) = self.clients.remove_entry(&key) {
                return Some(known);
            }
            (key, state.contexts[key.1].clone())
        };
        self.clients.retain(|other, _| other.0 == key.0);
        let client = timeout(CONNECT_LIMIT, Client::connect(&context)).await.ok()?.ok()?;
        Some((
            key,
            if self.fails_over { Client::over(client.session().clone().with_deadlines(DEADLINES)) } else { client },
        ))
    }
}

impl Sender for NodeSender {
    async fn send(&mut self, request: PutEventsRequest, events: &mut [SentEvent]) {
        if self.left.elapsed() > AWAY_SPAN {
            self.at = self.preferred;
        }
        match self.take_client().await {
            None => outcome::set_all(events, &PutStatus::Refused(NO_CONNECTION.to_owned())),
            Some((key, client)) => {
                let answer = client.session().events().put_events(request).await;
                match answer {
                    Ok(answer) => outcome::set_each(events, answer.get_ref()),
                    Err(status) => outcome::set_all(events, &outcome::of_status(&status)),
                }
                if !events.iter().any(|event| matches!(event.put.fate, PutStatus::Unknown(_))) {
                    self.clients.insert(key, client);
                }
            }
        }
        let has_failed = |event: &SentEvent| match &event.put.fate {
            PutStatus::Acknowledged(_) => false,
            PutStatus::Refused(why) => is_retryable(why),
            PutStatus::Unknown(_) => true,
        };
        if events.iter().any(has_failed) {
            (self.at, self.left) = (self.at + 1, Instant::now());
        }
    }
}
