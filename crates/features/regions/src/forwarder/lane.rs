//! Makes the transfers of one forwarder in one shard group.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use bascule_authz::target_authz::{DeliveryPermission, ForwardingRule, forwarding_rule};
use bascule_model::ambient::PortFuture;
use bascule_model::uid::{GroupId, Sequence, Uid};
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::{self, read};
use bascule_targets::batcher::{Answer, BatchSink};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::kind::MaySend;
use bascule_targets::outcome::{AttemptOutcome, DeliveryScope};
use bascule_targets::{authorization, forwarders};
use bascule_view::View;
use bascule_view::regions::{Link, Side};

use crate::client::LinkError;
use crate::forwarder::floors::FloorReports;
use crate::forwarder::{ForwarderPorts, outcomes};
use crate::limits::{PROTOCOL, TRANSFER_SHORTEST_MS, TRANSFER_SLOWEST_BYTES_PER_MS, VIEW_LIMIT_MS};
use crate::wire::{EventResult, RefusalCode, Sender, TransferEvent, TransferRequest, TransferResponse};

/// An event that waits for a transfer.
pub(super) struct Outgoing {
    pub(super) event: TransferEvent,
    /// The term of the leader that sends it.
    pub(super) term: u64,
    pub(super) may_send: MaySend,
}

impl bascule_targets::batcher::Batched for Outgoing {
    fn size_bytes(&self) -> usize {
        self.event.body.len()
    }
}

/// The sink of a lane.
pub(super) struct LaneSink {
    ports: Arc<ForwarderPorts>,
    target: Uid,
    group: GroupId,
    /// The last floor that was read.
    floor: AtomicU64,
    /// Whether the receiver's floor has yet to be lowered. The call that finds this out can use up the receiver's rate,
    /// so later calls must remember it.
    rewinds: AtomicBool,
    failures: AtomicU64,
    reports: Mutex<FloorReports>,
}

impl LaneSink {
    pub(super) fn new(ports: Arc<ForwarderPorts>, target: Uid, group: GroupId) -> Self {
        Self {
            ports,
            target,
            group,
            floor: AtomicU64::new(0),
            rewinds: AtomicBool::new(false),
            failures: AtomicU64::new(0),
            reports: Mutex::default(),
        }
    }

    /// Returns how many transfers have made the lane wait.
    pub(super) fn failures(&self) -> u64 {
        self.failures.load(Ordering::Acquire)
    }

    /// Sends the floor without events, if the receiver can release a slot with it.
    pub(super) async fn report_floor(&self, term: u64) -> Result<(), AttemptOutcome> {
        let (floor, next_sequence) = (self.floor()?, self.next_sequence()?);
        self.reports.lock().leading(term, self.ports.clock.boot().0, next_sequence);
        if !self.reports.lock().is_due(floor) {
            return Ok(());
        }
        outcomes::of_events(&Box::pin(self.transfer(&[], floor, false)).await?, 0)?;
        self.reports.lock().confirmed(floor);
        Ok(())
    }

    fn next_sequence(&self) -> Result<u64, AttemptOutcome> {
        let rows = self.ports.tables.view(self.group).map_err(AttemptOutcome::internal)?;
        Ok(read::meta(&*rows).map_err(AttemptOutcome::internal)?.next_sequence)
    }

    async fn forward(&self, batch: &[Outgoing]) -> Result<Vec<AttemptOutcome>, AttemptOutcome> {
        let highest = batch.iter().map(|outgoing| outgoing.event.sequence).max().unwrap_or(0);
        self.reports.lock().sending(highest);
        let (floor, mut rewinds) = (self.floor()?, self.rewinds.load(Ordering::Acquire));
        let mut response = self.transfer(batch, floor, rewinds).await?;
        let is_below = |(outgoing, result): (&Outgoing, &EventResult)| {
            result.refusal.as_ref().is_some_and(|refusal| refusal.code() == RefusalCode::BelowFloor)
                && self.ports.propose.holds_lease(self.group, outgoing.term)
                && self.floor().is_ok_and(|floor| floor <= outgoing.event.sequence)
        };
        // No floor of this cluster has passed such a delivery, and only this leader can finish it. The receiver must
        // have its floor from before this cluster was restored from a backup.
        if batch.iter().zip(&response.results).any(is_below) {
            tracing::info!(group = %self.group, target_uid = %self.target, floor, "lowering the position of a forwarder in the other region");
            rewinds = true;
            self.rewinds.store(true, Ordering::Release);
            response = self.transfer(batch, self.floor()?, true).await?;
        }
        if rewinds && response.results.iter().any(|result| result.refusal.is_none()) {
            self.rewinds.store(false, Ordering::Release);
        }
        outcomes::of_events(&response, batch.len())
    }

    /// Returns a sequence number below which the committed rows hold nothing as pending for this lane.
    fn floor(&self) -> Result<u64, AttemptOutcome> {
        if self.group == GroupId::CONTROL {
            return Ok(0);
        }
        // Read before the rows, so that it is not from a later commit than they are.
        let known = self.floor.load(Ordering::Acquire);
        let rows = self.ports.tables.view(self.group).map_err(AttemptOutcome::internal)?;
        let floor = floor(&*rows, self.target, known).map_err(AttemptOutcome::internal)?;
        self.floor.store(floor, Ordering::Release);
        Ok(floor)
    }

    /// Makes one call. Without events, it is a health check, which reports a floor above zero.
    async fn transfer(&self, batch: &[Outgoing], floor: u64, rewind: bool) -> Result<TransferResponse, AttemptOutcome> {
        let ForwarderPorts { client, audit, contacts, .. } = &*self.ports;
        let view = self.fresh_view()?;
        let (link, header) = self.authorize(&view)?;
        if !batch.iter().all(|outgoing| (outgoing.may_send)()) {
            return Err(AttemptOutcome::interrupted());
        }
        let events = batch.iter().map(|outgoing| outgoing.event.clone()).collect();
        let request = TransferRequest { floor, rewind, validate_only: batch.is_empty(), events, ..header };
        let subject = audit.sending(&view, &link, &request).map_err(|why| {
            let message = format!("this node sends nothing, because it cannot write its audit log: {why}");
            AttemptOutcome::unreachable(DeadLetterCode::InternalError, message)
        })?;
        let bytes = batch.iter().map(|outgoing| outgoing.event.body.len() as u64).sum::<u64>();
        let timeout = Duration::from_millis(TRANSFER_SHORTEST_MS + bytes / TRANSFER_SLOWEST_BYTES_PER_MS);
        let response = Box::pin(client.transfer(&link, request, timeout)).await.map_err(|error| {
            contacts.failed(Side::Link, &link.region, &error.to_string());
            let code = match error {
                LinkError::Timeout(_) => DeadLetterCode::Timeout,
                LinkError::Failed(_) => DeadLetterCode::ConnectionFailure,
            };
            AttemptOutcome::unreachable(code, error.to_string())
        })?;
        let sent = response.results.iter().filter(|result| result.refusal.is_none()).count().min(batch.len());
        contacts.count(Side::Link, &link.region, "sent", sent as u64);
        contacts.count(Side::Link, &link.region, "refused", (batch.len() - sent) as u64);
        if sent > 0 {
            contacts.succeeded(Side::Link, &link.region);
        }
        Box::pin(audit.answered(&subject, &response)).await;
        Ok(response)
    }

    /// Returns a view that has every revocation but those of the last [`VIEW_LIMIT_MS`].
    fn fresh_view(&self) -> Result<Arc<View>, AttemptOutcome> {
        let ForwarderPorts { views, clock, .. } = &*self.ports;
        if !views.freshness().is_within(clock.boot(), VIEW_LIMIT_MS) {
            let message = format!(
                "this node has not reached a majority of its cluster for {VIEW_LIMIT_MS} ms, so it cannot know whether \
                 the link still holds; check that the other nodes are running"
            );
            return Err(AttemptOutcome::unreachable(DeadLetterCode::InternalError, message));
        }
        Ok(views.current())
    }

    /// Returns the link, and a request that says who sends to which bus.
    fn authorize(&self, view: &View) -> Result<(Arc<Link>, TransferRequest), AttemptOutcome> {
        let lane = view.lane(self.target).ok_or(AttemptOutcome::Cancelled)?;
        if let DeliveryPermission::Never(refused) = authorization::permission(view, lane, self.ports.clock.wall()) {
            let (scope, message) = (DeliveryScope::Lane, refused.public_reason);
            return Err(AttemptOutcome::Forbidden { scope, index: view.index, message });
        }
        let link = forwarders::usable_link(view, lane.target.arn.region())
            .map_err(|why| AttemptOutcome::unreachable(DeadLetterCode::CrossRegionIngestionFailed, why))?;
        let ForwardingRule { arn: rule_arn, account, role: role_arn, organization, organization_path } =
            forwarding_rule(view, lane).ok_or_else(|| AttemptOutcome::internal("a forwarder has no rule or role"))?;
        let account = account.to_string();
        let request = TransferRequest {
            protocol: PROTOCOL,
            bus_arn: lane.target.arn.canonical().to_string(),
            sender: Some(Sender { account, role_arn, organization_id: organization, organization_path, rule_arn }),
            lane: [self.target.0, u64::from(self.group.0)].map(u64::to_be_bytes).concat().into(),
            reports_floors: view.has(Feature::Growth),
            ..TransferRequest::default()
        };
        Ok((Arc::clone(link), request))
    }
}

impl BatchSink<Outgoing> for LaneSink {
    fn send<'a>(&'a self, batch: &'a [Outgoing]) -> PortFuture<'a, Vec<Answer>> {
        Box::pin(async move {
            let outcomes = self.forward(batch).await.unwrap_or_else(|outcome| vec![outcome; batch.len()]);
            if outcomes.iter().any(|outcome| matches!(outcome, AttemptOutcome::Unreachable { .. })) {
                self.failures.fetch_add(1, Ordering::AcqRel);
            }
            outcomes.into_iter().map(Answer::Own).collect()
        })
    }

    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>> {
        Box::pin(async move {
            outcomes::of_events(&self.transfer(&[], 0, false).await?, 0)?;
            Ok("The other region answers, accepts this account and bus, and the bus's policy allows the role. Its pattern \
                and any conditions on events were not checked."
                .to_owned())
        })
    }
}

/// Returns the lower of the watermark and the first event of the target's backlog.
///
/// Events join a backlog only at or above the watermark, so none is below an earlier floor. Starting the search at that
/// `known` floor does not step over the keys of all the references that were deleted.
fn floor(rows: &dyn Read, target: Uid, known: u64) -> Result<u64, shard::Error> {
    let watermark = read::meta(rows)?.watermark;
    let first = read::first_of_backlog(rows, target, Sequence(known))?;
    Ok(first.map_or(watermark, |sequence| sequence.0.min(watermark)))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use bascule_statemachine::codec::shard::{
        Append, Checkpoint, Command, Detach, DetachReason, Entry, Event, FinalStatus, Kind, Outcome, ParkedDelivery,
        Stamp,
    };
    use bascule_statemachine::overlay::{InMemory, Overlay};

    use super::*;

    #[test]
    fn the_floor_never_passes_a_pending_delivery() {
        let append = |id: u8| {
            let (id, stamp) =
                (Bytes::from(vec![id; 16]), Stamp { control_index: 1, rules: [10].into(), ..Stamp::default() });
            let event = Event { event_id: id.clone(), arrival_id: id, bus: 5, stamp: Some(stamp), frame: Bytes::new() };
            Kind::Append(Append { events: vec![event], token: None, origin: None, guards: None, defers_index: false })
        };
        let park = |target, sequence| {
            let (pending, why) =
                (vec![ParkedDelivery { sequence, ..ParkedDelivery::default() }], DetachReason::Slow.into());
            Kind::Detach(Detach { target, rule: 10, pending, followed: 4, lane: false, why, created_at: 1 })
        };
        let finish = |sequence, watermark| {
            let outcome =
                Outcome { sequence, target: 11, terminal: FinalStatus::Delivered.into(), reason: String::new() };
            Kind::Checkpoint(Checkpoint { watermark, outcomes: vec![outcome] })
        };
        let (mut rows, mut known) = (InMemory::default(), 0);
        for (kinds, expected) in [
            (vec![append(1), append(2), append(3), append(4)], 1),
            (vec![park(11, 2), park(12, 1)], 1),
            (vec![finish(1, 3)], 2),
            (vec![finish(3, 4)], 2),
            (vec![finish(2, 4)], 4),
        ] {
            let commands = kinds.into_iter().map(|kind| Command { kind: Some(kind) }).collect();
            let mut overlay = Overlay::over(&rows);
            shard::apply(&mut overlay, 1, &Entry { time_ms: 1, only_in_term: 0, commands }).unwrap();
            let batch = overlay.into_batch();
            rows.write(batch);
            known = floor(&rows, Uid(11), known).unwrap();
            assert_eq!(known, expected);
        }
    }
}
