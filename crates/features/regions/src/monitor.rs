//! Sends a hello on each link from the control leader. That pairs links, follows CA rotations, and feeds the metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use opentelemetry::metrics::Meter;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use bascule_api::peer::v1::RegionHello;
use bascule_api::v1::RegionLinkStatus;
use bascule_model::ambient::PortFuture;
use bascule_model::time::BootMillis;
use bascule_view::regions::{Link, Pairing, Side};

use crate::client::{Greeting, LinkClient, has_secret};
use crate::gauges::Gauges;
use crate::limits::{CHECK_INTERVAL_MS, HELLO_INTERVAL_MS, PROTOCOL};
use crate::pins::{self, Pins};
use crate::status::Status;
use crate::wire::{Backlog, HelloRequest};

/// A link or an acceptance, by its region.
pub(crate) type Key = (Side, String);

/// Watches the links and acceptances. Every node runs one.
pub struct Monitor {
    /// Calls other regions.
    pub client: Arc<LinkClient>,
    /// Stores pairings.
    pub pins: Arc<Pins>,
    /// Collects the status.
    pub status: Arc<Status>,
}

impl Monitor {
    /// Runs until `stop` is set.
    pub fn run(self, meter: Meter, mut stop: watch::Receiver<bool>) -> PortFuture<'static, ()> {
        Box::pin(async move {
            let (gauges, clock) = (Gauges::register(&meter), &self.status.clock);
            // When each check is due, unless it is running, and the version of the pairing that it last saw.
            let mut schedule: BTreeMap<Key, (Option<BootMillis>, u64)> = BTreeMap::new();
            let mut running: FuturesUnordered<PortFuture<'_, (Key, RegionLinkStatus)>> = FuturesUnordered::new();
            let mut ticks = tokio::time::interval(Duration::from_millis(CHECK_INTERVAL_MS));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                tokio::select! {
                    _ = ticks.tick() => {}
                    Some((key, status)) = running.next() => {
                        if let Some((due, _)) = schedule.get_mut(&key) {
                            *due = Some(BootMillis(clock.boot().0 + HELLO_INTERVAL_MS));
                        }
                        gauges.set(key, status);
                    }
                    _ = stop.changed() => return,
                }
                self.client.prune();
                self.status.contacts.prune();
                let (watched, now) = (self.watched(), clock.boot());
                gauges.retain(|key| watched.contains_key(key));
                schedule.retain(|key, (due, _)| due.is_none() || watched.contains_key(key));
                for (key, version) in watched {
                    let (due, seen) = schedule.entry(key.clone()).or_insert((Some(now), version));
                    if due.take_if(|due| *due <= now || *seen != version).is_some() {
                        *seen = version;
                        running.push(Box::pin(self.check(key)));
                    }
                }
            }
        })
    }

    /// Returns what this node has to check, with the version of each pairing.
    fn watched(&self) -> BTreeMap<Key, u64> {
        let view = self.pins.views.current();
        let links = view.links().map(|it| ((Side::Link, it.region.clone()), it.pairing_changed_at));
        let acceptances = view.acceptances().map(|it| ((Side::Acceptance, it.region.clone()), it.pairing_changed_at));
        links.chain(acceptances).filter(|_| self.status.nodes.is_control_leader()).collect()
    }

    async fn check(&self, key: Key) -> (Key, RegionLinkStatus) {
        let (side, region) = (key.0, key.1.as_str());
        let mut backlog = None;
        if side == Side::Link {
            backlog = self.status.backlog(region).await;
            let link = self.pins.views.current().link(region).cloned();
            if let Some(link) = link {
                let outcome = Box::pin(self.greet(&link, backlog.clone())).await;
                // A call that a change of the link has ended says nothing about the other region.
                if outcome.is_ok() || self.client.is_current(&link) {
                    self.status.contacts.greeted(side, region, outcome);
                }
            }
        }
        let status = self.status.collect(side, region, backlog).await;
        (key, status)
    }

    async fn greet(&self, link: &Link, backlog: Option<Backlog>) -> Result<RegionHello, String> {
        let (old, clock) = (&link.pairing, &self.status.clock);
        let wants_secret = !old.secret_hash.is_empty() && clock.wall().0 < old.secret_expires_ms;
        let request = || HelloRequest {
            protocol: PROTOCOL,
            region: self.client.ends(link).from.to_owned(),
            to_region: link.region.clone(),
            wants_secret,
            ..HelloRequest::default()
        };
        let full =
            HelloRequest { backlog, paused: old.paused, pinned_ca_sha256: pins::hash(&old.peer_ca), ..request() };
        let mut greeted = self.client.hello(link, &full).await;
        let mut received_ms = clock.wall().0;
        // The pinned cluster must not be able to keep a new token from being used, merely by answering.
        if wants_secret && !greeted.as_ref().is_ok_and(|greeting| has_secret(link, &greeting.response)) {
            let found = self.client.find_receiver(link, &request()).await;
            if found.is_ok() || old.peer_ca.is_empty() {
                greeted = found;
                received_ms = clock.wall().0;
            }
        }
        let greeting = greeted?;
        let is_paired_now = wants_secret && has_secret(link, &greeting.response);
        let new = updated(old, &greeting, is_paired_now);
        if new != *old {
            let stored = self.pins.store((Side::Link, &link.region), (old, link.pairing_changed_at), &new).await;
            stored.map_err(|why| format!("cannot store what {} answered: {why}; trying again", link.region))?;
        }
        if is_paired_now {
            self.status.contacts.paired(&link.region);
        }
        let response = greeting.response;
        Ok(RegionHello {
            clock_offset_ms: response.time_ms.checked_signed_diff(received_ms).unwrap_or(0),
            is_peer_paused: response.paused,
            pinned_ca_sha256: response.pinned_ca_sha256.iter().copied().take(32).collect(),
            ..RegionHello::default()
        })
    }
}

/// Returns the pairing after a hello with the pinned cluster, or with the one that has the token's secret.
fn updated(old: &Pairing, greeting: &Greeting, is_paired_now: bool) -> Pairing {
    let Greeting { response, connection } = greeting;
    let mut new = Pairing {
        peer_cluster: Bytes::copy_from_slice(&connection.peer.cluster.0),
        peer_ca: pins::next_ca(&connection.peer, &response.newer_ca),
        peer_rate: response.max_events_per_second,
        ..old.clone()
    };
    if is_paired_now {
        (new.secret_hash, new.secret_expires_ms) = (Bytes::new(), 0);
    }
    new
}
