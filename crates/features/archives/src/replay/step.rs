//! Builds one step of a replay: decrypts a page of events, selects and matches them, and encrypts them again.

use std::sync::Arc;

use bascule_authz::AuthzDenial;
use bascule_authz::entrance::{Destination, Sender};
use bascule_authz::permit::Permit;
use bascule_authz::target_authz::EventAttributes;
use bascule_delivery::context::DeliveryContext;
use bascule_model::id::{self, ArrivalId, EventId};
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Uid};
use bascule_routing::error::{EntryError, PayloadCryptoError};
use bascule_routing::replay_envelope::StoredEnvelope;
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::replay::{ReplayCounts, ReplayPosition, ReplayProgress, ReplayedEvent};
use bascule_statemachine::level::Feature;
use bascule_statemachine::limits::{COMMANDS_LIMIT_BYTES, STAMP_UIDS_LIMIT_COUNT};
use bascule_statemachine::ports::propose::ProposeError;
use bascule_statemachine::shard::archive_gap::Gap;
use bascule_statemachine::{codec, shard};
use bascule_view::replay::Replay;
use bascule_view::{Bus, Lane, View};

use crate::replay::source::{SourceEvent, SourcePage, position};
use crate::replay::status;

/// A step ends before the event that would exceed this size, unless that is its first.
const STEP_LIMIT_BYTES: usize = 768 * 1_024;
/// Leaves room in a log entry for the rest of the command.
const EVENT_LIMIT_BYTES: usize = COMMANDS_LIMIT_BYTES - 65_536;

/// Why a step must be tried again later.
#[derive(Debug, thiserror::Error)]
pub(super) enum StepError {
    #[error(transparent)]
    Read(#[from] shard::Error),
    #[error(transparent)]
    Decrypt(#[from] PayloadCryptoError),
    #[error(transparent)]
    Encrypt(#[from] EntryError),
    #[error(transparent)]
    Write(#[from] ProposeError),
    #[error("cannot store events in the group that has their ordering key now: {0}")]
    Moved(EntryError),
    #[error("{0}")]
    Denied(String),
}

/// Events to append, each with its targets, and the progress after them.
pub(super) struct Step {
    pub(super) events: Vec<(ReplayedEvent, Vec<Uid>)>,
    pub(super) progress: ReplayProgress,
}

struct SelectedEvent {
    id: EventId,
    time: Millis,
    payload: Payload,
    targets: Vec<Arc<Lane>>,
}

enum Selection {
    Selected(Box<SelectedEvent>),
    NotChosen,
    /// The event can never be replayed.
    Skipped,
}

/// Builds a step against one view.
pub(super) struct StepBuilder<'a> {
    pub(super) context: &'a DeliveryContext,
    pub(super) view: &'a View,
    pub(super) bus: &'a Bus,
    pub(super) replay: &'a Replay,
    pub(super) group: GroupId,
}

impl StepBuilder<'_> {
    /// Examines the page up to the first event that would exceed `limit_events`.
    pub(super) async fn build(
        &self,
        before: &ReplayProgress,
        page: SourcePage,
        limit_events: usize,
    ) -> Result<Step, StepError> {
        let mut progress = ReplayProgress { next: page.next, waiting_for: String::new(), ..before.clone() };
        let (mut events, mut bytes) = (Vec::new(), 0);
        let sender = Sender::replay(self.view, self.replay);
        let for_all = self.permit_for_all(&sender)?;
        for source in page.events {
            match self.select(&source).await? {
                Selection::NotChosen => {}
                Selection::Skipped => progress.counts.skipped += 1,
                Selection::Selected(selected) if self.replay.record.dry_run || selected.targets.is_empty() => {
                    self.count(&mut progress.counts, &selected);
                }
                Selection::Selected(selected) => {
                    let Some(permit) = for_all.or_else(|| self.permit_for(&sender, &selected.payload)) else {
                        progress.counts.skipped += 1;
                        progress.counts.examined += 1;
                        continue;
                    };
                    let event = self.encrypt(permit, &source, &selected).await?;
                    let size = codec::size(&event);
                    if size > EVENT_LIMIT_BYTES {
                        progress.counts.skipped += 1;
                    } else if events.len() >= limit_events || (bytes > 0 && bytes + size > STEP_LIMIT_BYTES) {
                        progress.next = source.position;
                        break;
                    } else {
                        bytes += size;
                        self.count(&mut progress.counts, &selected);
                        events.push((event, selected.targets.iter().map(|lane| lane.uid).collect()));
                    }
                }
            }
            progress.counts.examined += 1;
            tokio::task::coop::consume_budget().await;
        }
        self.skip(&mut progress, page.gaps);
        self.record(&sender, None, events.len());
        Ok(Step { events, progress })
    }

    /// Returns `None` if each event needs its own decision. Fails if all are denied, so that the replay waits.
    fn permit_for_all(&self, sender: &Sender) -> Result<Option<Permit>, StepError> {
        let now = self.context.clock.wall();
        match sender.decide(self.view, Destination::Bus(self.bus), None, now, |_, _| {}) {
            Err(denial) if !self.replay.record.dry_run && sender.is_always_denied(self.view, self.bus, now) => {
                self.record(sender, Some(&denial), 1);
                Err(StepError::Denied(denial.why))
            }
            decided => Ok(decided.ok()),
        }
    }

    fn permit_for(&self, sender: &Sender, payload: &Payload) -> Option<Permit> {
        let event = std::str::from_utf8(&payload.body).ok().and_then(EventAttributes::of);
        let decided =
            sender.decide(self.view, Destination::Bus(self.bus), event.as_ref(), self.context.clock.wall(), |_, _| {});
        decided.inspect_err(|denial| self.record(sender, Some(denial), 1)).ok()
    }

    fn record(&self, sender: &Sender, denial: Option<&AuthzDenial>, events: usize) {
        self.context.put.steps().entrances().add(self.view, sender, Destination::Bus(self.bus), denial, events as u64);
    }

    /// Counts the missing events that the step has passed. The next step meets the others again.
    fn skip(&self, progress: &mut ReplayProgress, gaps: Vec<Gap>) {
        let passed = gaps.into_iter().filter(|gap| position(gap.position) < progress.next).reduce(Gap::merge);
        let Some(gap) = passed else { return };
        progress.counts.skipped += gap.events;
        progress.counts.examined += gap.events;
        let (replay, archive) = (self.replay.resource.uid.0, self.replay.record.archive);
        tracing::warn!(replay, archive, group = %self.group, %gap, "a replay skips events that its archive lacks");
    }

    async fn select(&self, source: &SourceEvent) -> Result<Selection, StepError> {
        let Replay { resource, record } = self.replay;
        let Some(binding) = source.binding else { return Ok(Selection::Skipped) };
        let failed_lane = source.failed_target.and_then(|target| self.view.lane(target));
        let failed_rule = failed_lane.map_or(0, |lane| lane.rule.0);
        let listed = record.event_ids.is_empty() || record.event_ids.contains(&binding.event.to_string());
        // Only a redrive releases a quarantined event, because it validates the event again.
        let is_quarantined = source.failed_target == Some(self.bus.uid);
        if !listed
            || is_quarantined
            || source.failed_target.is_some_and(|target| !record.chooses(failed_rule, target.0))
        {
            return Ok(Selection::NotChosen);
        }
        let payload = match self.context.crypto.decrypt(self.view, binding, &source.frame).await {
            Err(error) if error.is_final() => return Ok(Selection::Skipped),
            result => result?,
        };
        // Duplicates of an event still share an ID, so consumers can recognize them.
        let id = EventId::from_random(id::hash("replay", &[&resource.uid.0.to_be_bytes(), &binding.event.0]));
        let envelope = StoredEnvelope::parse(&payload.body);
        let Some((time, text)) = envelope.and_then(|it| it.time().zip(it.replayed(id, &resource.name))) else {
            return Ok(Selection::Skipped);
        };
        if !(record.from_ms..record.to_ms).contains(&time.0) {
            return Ok(Selection::NotChosen);
        }
        let targets = match source.failed_target {
            Some(_) => failed_lane.map(|lane| vec![Arc::clone(lane)]),
            None => self.context.put.replay_targets(self.view, self.bus, record, &text).ok(),
        };
        let payload =
            Payload { body: text.into(), is_sent_again: self.view.has(Feature::DeliveryDeduplication), ..payload };
        let targets = targets.filter(|targets| targets.len() <= STAMP_UIDS_LIMIT_COUNT);
        Ok(targets.map_or(Selection::Skipped, |targets| {
            Selection::Selected(Box::new(SelectedEvent { id, time, payload, targets }))
        }))
    }

    async fn encrypt(
        &self,
        permit: Permit,
        source: &SourceEvent,
        selected: &SelectedEvent,
    ) -> Result<ReplayedEvent, EntryError> {
        let (SelectedEvent { id, payload, targets, .. }, ReplayPosition { major, minor }) = (selected, source.position);
        // An event from another bus can have arrived several times, and each arrival has its own delivery IDs.
        let place = [u64::from(self.group.0), major, minor].map(u64::to_be_bytes);
        let arrival = match source.hops {
            0 => id.arrival(),
            _ => ArrivalId(id::hash("replayed arrival", &[&id.0, place.as_flattened()])),
        };
        let identity = (*id, arrival, source.hops);
        let event = self.context.put.replayed_event(self.view, permit, targets, identity, payload).await?;
        Ok(ReplayedEvent { dead_letter: source.failed_target.map(|_| source.position), ..event })
    }

    fn count(&self, counts: &mut ReplayCounts, selected: &SelectedEvent) {
        counts.latest_ms = counts.latest_ms.max(selected.time.0);
        counts.replayed += u64::from(!selected.targets.is_empty());
        counts.deliveries += selected.targets.len() as u64;
        if self.replay.record.dry_run {
            let by_rule = selected.targets.chunk_by(|a, b| a.rule == b.rule);
            for rule in by_rule.filter_map(|lanes| self.view.rule(lanes.first()?.rule)) {
                status::count_rule(&mut counts.rules, rule.name.as_str(), 1);
            }
        }
    }
}
