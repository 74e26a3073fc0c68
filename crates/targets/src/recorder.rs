//! Keeps what the emulator's targets in AWS would have received.
//!
//! In: attempts for targets whose route is `Recorded`.
//! Out: the latest of those deliveries. A bus in another of the emulator's regions also gets its events.
//! Never: contacts anybody outside the emulator, or exists on a node that is not the emulator.

mod other_region;

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use bascule_api::admin::v1::RecordedDelivery;
use bascule_api::v1::HttpParameters;
use bascule_authz::target_authz::rule_arn;
use bascule_model::ambient::PortFuture;
use bascule_model::target::Target;
use bascule_model::uid::Uid;
use bascule_view::{Lane, View};

use crate::adapter::MessageAttribute;
use crate::kind::{Invocation, Invoker};
use crate::limits::{RECORDED_LIMIT_BYTES, RECORDED_LIMIT_DELIVERIES};
use crate::message_key;
use crate::outcome::AttemptOutcome;

pub use other_region::{FindRegion, OtherRegion};

/// The latest deliveries. When it is full, it drops the oldest.
#[derive(Default)]
pub struct Recorder {
    records: Mutex<Records>,
    find_region: OnceLock<FindRegion>,
}

#[derive(Default)]
struct Records {
    /// Each with its bus.
    kept: VecDeque<(Uid, Arc<RecordedDelivery>)>,
    bytes: usize,
    last_sequence: u64,
}

impl Recorder {
    /// Lets events go on to the emulator's other regions. Only the first call counts.
    pub fn connect(&self, find_region: FindRegion) {
        drop(self.find_region.set(find_region));
    }

    /// The deliveries from one bus, or from all, oldest first.
    #[must_use]
    pub fn list(&self, bus: Option<Uid>) -> Vec<Arc<RecordedDelivery>> {
        let records = self.records.lock();
        let selected = records.kept.iter().filter(|(from, _)| bus.is_none_or(|bus| bus == *from));
        selected.map(|(_, delivery)| Arc::clone(delivery)).collect()
    }

    /// Forgets all deliveries, and counts from 1 again.
    pub fn clear(&self) {
        *self.records.lock() = Records::default();
    }

    fn region_of(&self, target: &Target) -> Result<Option<OtherRegion>, String> {
        if target.arn.resource_of("events", "event-bus").is_none() {
            return Ok(None);
        }
        self.find_region.get().ok_or("the emulator is starting")?(target.arn.region())
    }

    fn add(&self, bus: Uid, mut delivery: RecordedDelivery) {
        let mut records = self.records.lock();
        records.last_sequence += 1;
        delivery.sequence = records.last_sequence;
        records.bytes += size_bytes(&delivery);
        records.kept.push_back((bus, Arc::new(delivery)));
        while records.kept.len() > RECORDED_LIMIT_DELIVERIES || records.bytes > RECORDED_LIMIT_BYTES {
            let Some((_, oldest)) = records.kept.pop_front() else { break };
            records.bytes -= size_bytes(&oldest);
        }
    }

    fn record(&self, target: &Target, invocation: &Invocation<'_>) -> Result<(), AttemptOutcome> {
        let lane = invocation.view.lane(invocation.target).ok_or(AttemptOutcome::Cancelled)?;
        let event: serde_json::Value = serde_json::from_slice(&invocation.event).unwrap_or_default();
        let http = HttpParameters {
            header_parameters: invocation.http.headers.iter().cloned().collect(),
            query_string_parameters: invocation.http.query.iter().cloned().collect(),
            path_parameter_values: invocation.http.path_values.clone(),
        };
        let text = |it: &MessageAttribute| (it.name.clone(), String::from_utf8_lossy(&it.value).into_owned());
        let delivery = RecordedDelivery {
            message_attributes: invocation.payload.attributes.iter().map(text).collect(),
            sequence: 0,
            rule_arn: rule_arn(&invocation.view, lane).map(|arn| arn.to_string()).unwrap_or_default(),
            target_id: target.id.as_str().to_owned(),
            target_arn: target.arn.to_string(),
            event_id: event["id"].as_str().unwrap_or_default().to_owned(),
            delivery_id: invocation.delivery.to_string(),
            body: String::from_utf8_lossy(&invocation.payload.body).into_owned(),
            key: message_key::of(target, &invocation.event, invocation.payload.order().as_ref())?.unwrap_or_default(),
            http_parameters: Some(http).filter(|http| *http != HttpParameters::default()),
        };
        self.add(lane.bus, delivery);
        Ok(())
    }
}

/// The size of the parts that come from the event.
fn size_bytes(delivery: &RecordedDelivery) -> usize {
    let values = delivery.http_parameters.iter().flat_map(|http| {
        http.header_parameters.values().chain(http.query_string_parameters.values()).chain(&http.path_parameter_values)
    });
    values.chain(delivery.message_attributes.values()).chain([&delivery.body, &delivery.key]).map(String::len).sum()
}

impl Invoker for Recorder {
    fn call<'a>(&'a self, target: &'a Target, invocation: Invocation<'a>) -> PortFuture<'a, AttemptOutcome> {
        Box::pin(async move {
            let forwarded = match self.region_of(target) {
                Ok(Some(region)) => Box::pin(region.forward(&invocation)).await,
                Ok(None) => None,
                Err(why) => Some(AttemptOutcome::postponed(why)),
            };
            let failure = forwarded.filter(|outcome| *outcome != AttemptOutcome::Accepted);
            failure.or_else(|| self.record(target, &invocation).err()).unwrap_or(AttemptOutcome::Accepted)
        })
    }

    fn check<'a>(&'a self, _: &'a View, _: &'a Arc<Lane>) -> PortFuture<'a, Result<String, AttemptOutcome>> {
        Box::pin(std::future::ready(Ok("The emulator records this target's events. Nothing was contacted.".to_owned())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_deliveries_are_dropped_at_either_limit() {
        let recorder = Recorder::default();
        let sequences = |bus| recorder.list(bus).iter().map(|delivery| delivery.sequence).collect::<Vec<_>>();
        for bus in [1, 2, 1] {
            let body = "x".repeat(RECORDED_LIMIT_BYTES / 3 + 1);
            recorder.add(Uid(bus), RecordedDelivery { body, ..RecordedDelivery::default() });
        }
        assert_eq!((sequences(None), sequences(Some(Uid(1)))), (vec![2, 3], vec![3]));
        recorder.clear();
        assert!(sequences(None).is_empty());
        (0..=RECORDED_LIMIT_DELIVERIES).for_each(|_| recorder.add(Uid(1), RecordedDelivery::default()));
        assert_eq!((sequences(None).len(), sequences(None)[0]), (RECORDED_LIMIT_DELIVERIES, 2));
    }
}
