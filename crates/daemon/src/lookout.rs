//! Reloads a listener's certificates when their files change, and warns before a revocation list expires.
//!
//! In: the current time, the certificate files.
//! Out: a new TLS configuration once changed files are stable; one log line and metric increment per distinct reload
//! error.
//! Never: replaces a valid configuration with an invalid one, or logs the same error repeatedly.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry::metrics::Counter;
use tokio::sync::oneshot;

use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_pki::server::ServerTls;

use crate::error::Error;
use crate::limits::{CERTIFICATES_LOOK_INTERVAL_MS, LIST_ALARM_SECONDS};

/// Watches the certificate files of one listener.
pub struct Lookout {
    /// The listener's certificates.
    pub tls: Arc<ServerTls>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Runs blocking file reads.
    pub spawn: Arc<dyn Spawn>,
    /// Counts failed reloads.
    pub failures: Counter<u64>,
}

/// The expiry status of the revocation lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lists {
    /// No list expires within a day.
    Hold,
    /// A list expires within a day.
    EndSoon,
    /// A list has expired, so every client is rejected.
    Over,
}

/// Returns the status, given the earliest expiry of any list.
#[must_use]
pub const fn lists(until_unix_s: Option<i64>, now_unix_s: i64) -> Lists {
    match until_unix_s {
        Some(until) if until <= now_unix_s => Lists::Over,
        Some(until) if until - now_unix_s <= LIST_ALARM_SECONDS => Lists::EndSoon,
        _ => Lists::Hold,
    }
}

/// The state that was last logged, to avoid repeats.
#[derive(Default)]
struct Said {
    generation: u64,
    fault: Option<String>,
    lists: Option<(Lists, Option<i64>)>,
}

impl Lookout {
    /// Polls the files forever.
    pub async fn watch(self) {
        let mut said = Said { generation: self.tls.generation(), ..Said::default() };
        loop {
            self.told_of_lists(&mut said);
            tokio::time::sleep(Duration::from_millis(CERTIFICATES_LOOK_INTERVAL_MS)).await;
            let (done, refreshed) = oneshot::channel();
            let tls = Arc::clone(&self.tls);
            let refresh = move || drop(done.send(tls.refresh().map_err(Error::Pki)));
            self.spawn.block(TaskKind::Upkeep, Box::new(refresh));
            // A panic has already been logged; try again at the next poll.
            let Ok(refreshed) = refreshed.await else { continue };
            self.told_of_files(refreshed, &mut said);
        }
    }

    fn told_of_files(&self, refreshed: Result<bool, Error>, said: &mut Said) {
        let generation = self.tls.generation();
        if generation != said.generation {
            (said.generation, said.fault) = (generation, None);
        }
        match refreshed {
            Ok(false) => {}
            Ok(true) => {
                tracing::info!(generation, "certificate files changed and were reloaded")
            }
            Err(error) => {
                let fault = error.chain();
                if said.fault.as_ref() != Some(&fault) {
                    self.failures.add(1, &[]);
                    tracing::error!(error = fault, "cannot reload the certificates; keeping the previous ones");
                    said.fault = Some(fault);
                }
            }
        }
    }

    fn told_of_lists(&self, said: &mut Said) {
        let until = self.tls.crls_until_unix_s();
        let now = i64::try_from(self.clock.wall().0 / 1_000).unwrap_or(i64::MAX);
        let stands = Some((lists(until, now), until));
        if said.lists == stands {
            return;
        }
        said.lists = stands;
        match lists(until, now) {
            Lists::Hold => {}
            Lists::EndSoon => tracing::warn!(
                until_unix_s = until,
                "a revocation list expires within a day; renew it, or all clients will be rejected"
            ),
            Lists::Over => {
                tracing::error!(
                    until_unix_s = until,
                    "a revocation list has expired; all clients are rejected until it is renewed"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_told_of_a_day_before_its_end() {
        const DAY: i64 = 86_400;
        for (until, expected) in [
            (None, Lists::Hold),
            (Some(2 * DAY + 1), Lists::Hold),
            (Some(2 * DAY), Lists::EndSoon),
            (Some(DAY + 1), Lists::EndSoon),
            (Some(DAY), Lists::Over),
            (Some(0), Lists::Over),
        ] {
            assert_eq!(lists(until, DAY), expected, "{until:?}");
        }
    }
}
