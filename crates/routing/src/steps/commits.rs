//! Reports what shard groups apply as steps.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use bascule_model::id::{ArrivalId, EventId};
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Uid};
use bascule_ports::shard_observer::{AppliedEntries, ShardObserver};
use bascule_statemachine::codec::shard::{Attempt, AttemptResult, Event, OriginKind};
use bascule_statemachine::shard::facts::Fact;
use bascule_statemachine::shard::message_steps::StepKind;
use bascule_view::View;
use bascule_view::store::ViewStore;

use super::{Attempted, EventKey, Step, Steps};

/// Observes the shard groups, and passes everything on to another observer.
pub struct CommitReporter {
    steps: Arc<Steps>,
    view_store: Arc<ViewStore>,
    next: Arc<dyn ShardObserver>,
    led: Mutex<BTreeSet<GroupId>>,
}

impl CommitReporter {
    /// Reports to `steps`, after `next` has been told.
    #[must_use]
    pub fn new(steps: &Arc<Steps>, view_store: &Arc<ViewStore>, next: Arc<dyn ShardObserver>) -> Self {
        Self { steps: Arc::clone(steps), view_store: Arc::clone(view_store), next, led: Mutex::default() }
    }

    /// Reports the direct targets of an event that passed no entrance. It is encrypted, so they have no input or span.
    fn report_direct_targets(&self, view: &View, stored: &Event, received: Millis) {
        let ids = EventId::from_slice(&stored.event_id).zip(ArrivalId::from_slice(&stored.arrival_id));
        let (Some((id, arrival)), Some(stamp)) = (ids, &stored.stamp) else { return };
        let (event, result) = (EventKey { id, arrival, received }, AttemptResult::Delivered.into());
        for lane in stamp.direct.iter().filter_map(|direct| view.lane(Uid(direct.target))) {
            let attempt =
                &Attempt { target: lane.uid.0, number: 1, started_ms: received.0, result, ..Attempt::default() };
            self.steps.observe(
                view,
                Step::Attempted(&Attempted { lane, event, attempt, input: None, had_customer_key: false, span: None }),
            );
        }
    }
}

impl ShardObserver for CommitReporter {
    fn leading(&self, group: GroupId, term: u64) {
        self.led.lock().insert(group);
        self.next.leading(group, term);
    }

    fn stopped(&self, group: GroupId) {
        self.led.lock().remove(&group);
        self.next.stopped(group);
    }

    fn applied(&self, group: GroupId, index: u64, mut entries: AppliedEntries) {
        let facts = std::mem::take(&mut entries.facts);
        self.next.applied(group, index, entries);
        if facts.is_empty() {
            return;
        }
        let view = self.view_store.current();
        self.steps.observe(&view, Step::Committed(group, index, &facts));
        // Every replica applies the entry, so only the leader reports the rest.
        if !self.led.lock().contains(&group) {
            return;
        }
        for fact in &facts {
            match fact {
                Fact::Messages(steps) => {
                    if steps.kind() == StepKind::DeadLettered {
                        let (from, to) = (Uid(steps.queue), Uid(steps.to_queue));
                        (0..steps.count()).for_each(|_| self.steps.entrances.add_moved(&view, from, to));
                    }
                    self.steps.observe(&view, Step::Messages(steps));
                }
                Fact::Enqueued { queue, count } => self.steps.observe(&view, Step::Enqueued(Uid(*queue), *count)),
                Fact::Stored { at_ms, origin, events }
                    if matches!(origin.kind(), OriginKind::Replay | OriginKind::Redrive) =>
                {
                    events.iter().for_each(|stored| self.report_direct_targets(&view, &stored.event, Millis(*at_ms)));
                }
                Fact::Stored { .. } | Fact::Attempted(_) | Fact::Ended(_) => {}
            }
        }
    }
}
