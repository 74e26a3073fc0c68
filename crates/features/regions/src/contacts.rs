//! Remembers this node's last contact and last error with each linked region.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use opentelemetry::KeyValue;
use opentelemetry::metrics::{Counter, Meter};
use parking_lot::Mutex;
use prost::Message;

use bascule_api::peer::v1::{RegionContactsAnswer, RegionContactsRequest, RegionHello};
use bascule_model::ambient::Clock;
use bascule_model::time::BootMillis;
use bascule_model::uid::Uid;
use bascule_pki::link::LinkTls;
use bascule_view::View;
use bascule_view::regions::Side;
use bascule_view::store::ViewStore;

use crate::wire::printable;

#[derive(Clone, Default)]
struct Memory {
    contact: Option<BootMillis>,
    error: Option<(BootMillis, String)>,
    hello: Option<(BootMillis, RegionHello)>,
}

/// The last contact and last error of each link and acceptance, on this node.
pub struct Contacts {
    views: Arc<ViewStore>,
    tls: Arc<LinkTls>,
    clock: Arc<dyn Clock>,
    is_listening: bool,
    started: BootMillis,
    /// By the uid of the link or acceptance, so that one that is created again has no history.
    memories: Mutex<BTreeMap<Uid, Memory>>,
    events: Counter<u64>,
}

impl Contacts {
    /// Creates an empty table. `is_listening` tells whether this node has `listen.region`.
    #[must_use]
    pub fn new(
        views: Arc<ViewStore>,
        tls: Arc<LinkTls>,
        is_listening: bool,
        clock: Arc<dyn Clock>,
        meter: &Meter,
    ) -> Self {
        let events = meter
            .u64_counter("bascule_region_events")
            .with_description(
                "Events between regions, by `peer_region`, `side` and `outcome`. The sender (side `link`) counts \
                 `sent` or `refused`. The receiver (side `acceptance`) counts `stored`, `repeated`, `unmatched` or \
                 `refused`.",
            )
            .build();
        Self { views, tls, started: clock.boot(), clock, is_listening, memories: Mutex::default(), events }
    }

    /// Notes that the other region answered, or sent something that was accepted.
    pub fn succeeded(&self, side: Side, region: &str) {
        self.update(side, region, |memory, now| memory.contact = Some(now));
    }

    /// Notes an error.
    pub fn failed(&self, side: Side, region: &str, message: &str) {
        self.update(side, region, |memory, now| memory.error = Some((now, printable(message))));
    }

    /// Adds to the metric of events by outcome, such as `sent`, `stored`, `repeated`, `unmatched` or `refused`.
    pub fn count(&self, side: Side, region: &str, outcome: &'static str, events: u64) {
        let [side, region] = labels(side, region);
        self.events.add(events, &[side, region, KeyValue::new("outcome", outcome)]);
    }

    /// Forgets the errors of a link that has just been paired, because they only said that it was not.
    pub(crate) fn paired(&self, region: &str) {
        self.update(Side::Link, region, |memory, _| memory.error = None);
    }

    /// Notes the outcome of a hello, and logs it if it differs from the last. A failure keeps the earlier facts.
    pub(crate) fn greeted(&self, side: Side, region: &str, outcome: Result<RegionHello, String>) {
        self.update(side, region, |memory, now| {
            let earlier = memory.hello.take().map(|(_, hello)| hello);
            let earlier_error = earlier.as_ref().map(|hello| hello.error.clone());
            let hello = outcome.unwrap_or_else(|error| RegionHello { error, ..earlier.unwrap_or_default() });
            let is_news = earlier_error.as_ref() != Some(&hello.error);
            if hello.error.is_empty() {
                memory.contact = Some(now);
            } else {
                memory.error = Some((now, hello.error.clone()));
            }
            match (is_news, hello.error.as_str()) {
                (false, _) => {}
                (true, "") => tracing::info!(region, side = side_name(side), "a link between regions is up"),
                (true, why) => tracing::warn!(region, why, "a link between regions is down"),
            }
            memory.hello = Some((now, hello));
        });
    }

    /// Answers another node's question.
    ///
    /// # Errors
    /// Fails if the question cannot be decoded.
    pub fn answer(&self, request: Bytes) -> Result<Bytes, String> {
        let request = RegionContactsRequest::decode(request).map_err(|error| error.to_string())?;
        Ok(self.report(&request).encode_to_vec().into())
    }

    /// Returns what this node remembers.
    #[must_use]
    pub fn report(&self, request: &RegionContactsRequest) -> RegionContactsAnswer {
        let side = if request.is_acceptance { Side::Acceptance } else { Side::Link };
        let uid = uid(&self.views.current(), side, &request.region);
        let memory = uid.and_then(|uid| self.memories.lock().get(&uid).cloned()).unwrap_or_default();
        let now = self.clock.boot();
        let (error_at, error) = memory.error.unwrap_or((now, String::new()));
        let (hello_at, hello) = memory.hello.unzip();
        RegionContactsAnswer {
            contact_age_ms: memory.contact.map(|at| now.since(at)),
            error,
            error_age_ms: now.since(error_at),
            hello,
            hello_age_ms: hello_at.map_or(0, |at| now.since(at)),
            uptime_ms: now.since(self.started),
            is_listening: self.is_listening,
            certificate_problem: self.tls.problem().unwrap_or_default(),
        }
    }

    /// Forgets the links and acceptances that were revoked.
    pub(crate) fn prune(&self) {
        let mut memories = self.memories.lock();
        let view = self.views.current();
        memories.retain(|uid, _| view.links().any(|it| it.uid == *uid) || view.acceptances().any(|it| it.uid == *uid));
    }

    fn update(&self, side: Side, region: &str, change: impl FnOnce(&mut Memory, BootMillis)) {
        if let Some(uid) = uid(&self.views.current(), side, region) {
            change(self.memories.lock().entry(uid).or_default(), self.clock.boot());
        }
    }
}

fn uid(view: &View, side: Side, region: &str) -> Option<Uid> {
    match side {
        Side::Link => view.link(region).map(|link| link.uid),
        Side::Acceptance => view.acceptance(region).map(|acceptance| acceptance.uid),
    }
}

pub(crate) const fn side_name(side: Side) -> &'static str {
    match side {
        Side::Link => "link",
        Side::Acceptance => "acceptance",
    }
}

/// The labels of all metrics. Many scrapers add a label `region` of their own.
pub(crate) fn labels(side: Side, region: &str) -> [KeyValue; 2] {
    [KeyValue::new("side", side_name(side)), KeyValue::new("peer_region", region.to_owned())]
}
