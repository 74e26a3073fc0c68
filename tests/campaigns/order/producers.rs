//! The applications of the order campaign. Each ends at its first error.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::ensure;
use bascule_api::v1::{PutEventsRequest, PutEventsRequestEntry};
use bascule_tests::client::entry;
use bascule_tests::ledger::{Put, PutStatus};
use bascule_tests::{Outcome, wait};
use serde_json::json;

use crate::production::cluster::Login;
use crate::production::programs::JsonProgram;

/// The source and the mark of the events that have a key.
pub const KEYED: &str = "keyed";
const BATCH: usize = 10;

/// What the campaign and its producers share.
#[derive(Default)]
pub struct Progress {
    events: AtomicU64,
    /// Beyond this many events the producers slow down, so that a restarted node can catch up.
    wanted: AtomicU64,
    is_stopped: AtomicBool,
}

impl Progress {
    pub fn events(&self) -> u64 {
        self.events.load(Ordering::Relaxed)
    }

    pub fn want_more(&self, events: u64) {
        self.wanted.fetch_add(events, Ordering::Relaxed);
    }

    pub fn has_enough(&self) -> bool {
        self.events() >= self.wanted.load(Ordering::Relaxed)
    }

    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }
}

/// All but the last use the Rust client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Producer {
    Plain,
    Keys,
    KeysAndTokens,
    Python,
}

impl Producer {
    /// Puts events until it is stopped, and returns them.
    pub async fn run(self, login: Login, progress: Arc<Progress>) -> Outcome<Vec<Put>> {
        let (endpoints, mut puts) = (login.connect()?, Vec::new());
        let mut driver =
            if self == Self::Python { Some(JsonProgram::driver(&login.file, "python").await?) } else { None };
        while !progress.is_stopped.load(Ordering::Relaxed) {
            let entries: Vec<_> = (puts.len()..).take(BATCH).map(|at| self.entry(at)).collect();
            let mark = entries[0].source.clone();
            let ids: Vec<String> = if let Some(driver) = &mut driver {
                let entry = json!({"source": mark, "detail_type": "Order", "detail": "{}", "event_bus_name": ""});
                let answer = driver.require(json!({"op": "put", "entries": vec![entry; BATCH]})).await?;
                ensure!(answer["failed_entry_count"] == 0, "{self:?}: {answer}");
                (0..BATCH).map(|at| answer["entries"][at]["event_id"].as_str().unwrap_or_default().to_owned()).collect()
            } else {
                let response = endpoints.put_events(&PutEventsRequest { entries, ..Default::default() }).await?;
                ensure!(response.failed_entry_count == 0, "{self:?}: {response:?}");
                response.entries.into_iter().map(|it| it.event_id).collect()
            };
            puts.extend(ids.into_iter().map(|id| Put { mark: mark.clone(), fate: PutStatus::Acknowledged(id) }));
            progress.events.fetch_add(BATCH as u64, Ordering::Relaxed);
            if progress.has_enough() {
                wait::let_pass(Duration::from_millis(200), "the nodes must catch up").await;
            } else if mark == KEYED {
                wait::let_pass(Duration::from_millis(100), "the targets must keep up").await;
            }
        }
        Ok(puts)
    }

    /// A batch has two events of each key.
    fn entry(self, at: usize) -> PutEventsRequestEntry {
        let client_token = match self {
            Self::Plain | Self::Python => return entry("plain", "Order", "{}"),
            Self::Keys => String::new(),
            Self::KeysAndTokens => at.to_string(),
        };
        let ordering_key = format!("{self:?}-{}", at % (BATCH / 2));
        let detail = json!({"key": ordering_key, "number": at / (BATCH / 2)}).to_string();
        PutEventsRequestEntry { ordering_key, client_token, ..entry(KEYED, "Order", &detail) }
    }
}
