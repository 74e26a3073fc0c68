//! Looks up an event by id and reports the stored status of each of its deliveries.

use bascule_model::id::EventId;
use bascule_model::uid::{ControlIndex, GroupId, Sequence, Uid};
use bascule_statemachine::codec::shard::Stamp;
use bascule_statemachine::ports::query::{DeliveryProgress, LeaderQueryError, TrackedEvent};
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::blocked_keys::blocker;
use bascule_statemachine::shard::stored::StoredEvent;
use bascule_statemachine::shard::{self, read};
use bascule_view::View;

use crate::leader_queries::{LocalQueries, corrupt_row};
use crate::limits::ARRIVALS_LIMIT_ROWS;

type Search = fn(&dyn Read, Uid, EventId, usize) -> Result<Vec<Sequence>, shard::Error>;

impl LocalQueries {
    /// Returns an event with this id that still has pending deliveries.
    pub(super) async fn tracked(
        &self,
        group: GroupId,
        bus: Uid,
        id: EventId,
    ) -> Result<Option<TrackedEvent>, LeaderQueryError> {
        // A list of blocked keys looks up many events, and the index has them all.
        for search in [read::indexed_sequences_of as Search, read::sequences_of] {
            for (sequence, index) in self.arrivals(group, bus, id, search)? {
                // An older view could miss some of the event's targets.
                let view = self.0.view_store.reached(index).await.ok_or(LeaderQueryError::Behind { group, index })?;
                let rows = self.rows(group)?;
                if let Some(tracked) = tracked(&*rows, &view, sequence).map_err(corrupt_row(group))? {
                    return Ok(Some(tracked));
                }
            }
        }
        Ok(None)
    }

    /// Returns each stored event with this id on the bus, with the control index of its match stamp.
    fn arrivals(
        &self,
        group: GroupId,
        bus: Uid,
        id: EventId,
        search: Search,
    ) -> Result<Vec<(Sequence, ControlIndex)>, LeaderQueryError> {
        let rows = self.rows(group)?;
        let mut arrivals = Vec::new();
        for sequence in search(&*rows, bus, id, ARRIVALS_LIMIT_ROWS).map_err(corrupt_row(group))? {
            let event = read::event(&*rows, sequence).map_err(corrupt_row(group))?;
            arrivals.extend(event.map(|event| (sequence, event.stamped_at())));
        }
        Ok(arrivals)
    }
}

/// Returns the event's delivery status, or `None` if nothing is pending. The row can remain until the watermark passes
/// it.
fn tracked(rows: &dyn Read, view: &View, sequence: Sequence) -> Result<Option<TrackedEvent>, shard::Error> {
    // The row may have been deleted while waiting for the view.
    let Some(event) = read::event(rows, sequence)? else { return Ok(None) };
    let targets = matched_targets(view, &event);
    let mut open = read::pending_targets(rows, sequence, &event, &targets)?;
    let mut deliveries = Vec::with_capacity(targets.len());
    for target in targets {
        let progress = match open.remove(&target) {
            None => blocker(rows, sequence, &event.stamp, target)?
                .map_or(DeliveryProgress::Ended, DeliveryProgress::Blocked),
            Some(None) => DeliveryProgress::Pending,
            Some(Some(reference)) => DeliveryProgress::Parked(reference),
        };
        deliveries.push((target, progress));
    }
    let is_pending = deliveries.iter().any(|(_, progress)| *progress != DeliveryProgress::Ended);
    Ok(is_pending.then_some(TrackedEvent { event, deliveries }))
}

/// Returns the targets of the matched rules that existed when the event was stamped, excluding direct deliveries.
fn matched_targets(view: &View, event: &StoredEvent) -> Vec<Uid> {
    let stamp = &event.stamp;
    let is_direct = |stamp: &Stamp, target: Uid| stamp.direct.iter().any(|direct| direct.target == target.0);
    let rules = stamp.rules.iter().filter_map(|rule| view.rule(Uid(*rule)));
    let lanes = rules.flat_map(|rule| rule.targets.values());
    let lanes = lanes.filter(|lane| lane.created_at <= event.stamped_at() && !is_direct(stamp, lane.uid));
    lanes.map(|lane| lane.uid).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bascule_keyring::secret::KeyId;
    use bascule_statemachine::codec::control::{Rule, Target, rows};
    use bascule_statemachine::codec::shard::{
        Append, Checkpoint, Command, Detach, DetachReason, DirectTarget, Entry, Event, FinalStatus, Kind, Outcome,
        ParkedDelivery, RefRow,
    };
    use bascule_statemachine::control::state::State;
    use bascule_statemachine::overlay::{InMemory, Overlay};
    use bytes::Bytes;

    use super::*;

    const ID: EventId = EventId([7; 16]);

    /// Rule 10 on bus 1, with target 11, direct target 12, and target 13, which was added after the events.
    fn view() -> View {
        let key_id = Bytes::copy_from_slice(KeyId::from_random([1; 12]).as_bytes());
        let bus = rows::BusRow { uid: 1, name: "b".to_owned(), key_id, ..Default::default() };
        let rule = Rule { bus: "b".to_owned(), name: "r".to_owned(), ..Rule::default() };
        let rule = rows::RuleRow { uid: 10, bus_uid: 1, rule: Some(rule), ..Default::default() };
        let target = |uid: u64, created_at| {
            let arn = "arn:aws:sqs:us-east-1:000000000000:q".to_owned();
            let target = Target { id: uid.to_string(), arn, retry_age_s: 60, ..Target::default() };
            (Uid(uid), rows::TargetRow { uid, rule_uid: 10, created_at, target: Some(target), ..Default::default() })
        };
        let state = State {
            buses: BTreeMap::from([(Uid(1), bus)]),
            rules: BTreeMap::from([(Uid(10), rule)]),
            targets: BTreeMap::from([target(11, 5), target(12, 2), target(13, 6)]),
            ..State::default()
        };
        View::of(ControlIndex(9), state)
    }

    fn put() -> Event {
        let direct = [DirectTarget { target: 12, queue: 50, rule: 10 }].into();
        Event {
            event_id: Bytes::copy_from_slice(&ID.0),
            arrival_id: Bytes::copy_from_slice(&ID.0),
            bus: 1,
            stamp: Some(Stamp { control_index: 5, rules: [10].into(), direct, ..Stamp::default() }),
            frame: Bytes::new(),
        }
    }

    fn run(rows: &mut InMemory, kind: Kind) {
        let entry = Entry { time_ms: 1, only_in_term: 0, commands: vec![Command { kind: Some(kind) }] };
        let mut overlay = Overlay::over(rows);
        shard::apply(&mut overlay, 1, &entry).unwrap();
        let batch = overlay.into_batch();
        rows.write(batch);
    }

    fn found(rows: &InMemory, sequence: u64) -> Option<Vec<(Uid, DeliveryProgress)>> {
        tracked(rows, &view(), Sequence(sequence)).unwrap().map(|tracked| tracked.deliveries)
    }

    fn ends(sequence: u64, watermark: u64) -> Kind {
        let terminal = FinalStatus::Delivered as i32;
        let outcomes = vec![Outcome { sequence, target: 11, terminal, reason: String::new() }];
        Kind::Checkpoint(Checkpoint { watermark, outcomes })
    }

    #[test]
    fn backlog_of_a_rule_counts_each_pending_delivery_once() {
        let mut rows = InMemory::default();
        run(
            &mut rows,
            Kind::Append(Append {
                events: vec![put(); 40],
                token: None,
                origin: None,
                guards: None,
                defers_index: false,
            }),
        );
        run(&mut rows, ends(1, 1));
        let pending = vec![ParkedDelivery { sequence: 2, attempts: 3, due_ms: 9, fault: "f".to_owned() }];
        let why = DetachReason::Failing as i32;
        let detach = Detach { target: 11, rule: 10, pending, followed: 2, lane: false, why, created_at: 5 };
        run(&mut rows, Kind::Detach(detach));
        let view = view();
        let mut backlogs = crate::rule_backlogs::RuleBacklogs::new(&rows, &view, bascule_model::time::Millis(8));
        backlogs.add_references(Uid(11), 1, 0, false);
        let found: Vec<_> = backlogs.finish().unwrap().iter().map(|it| (it.rule, it.pending, it.age_ms)).collect();
        assert_eq!(found, [(Some(Uid(10)), 39, 7)]);
    }

    #[test]
    fn each_arrival_is_shown_while_pending() {
        let mut rows = InMemory::default();
        run(
            &mut rows,
            Kind::Append(Append {
                events: vec![put(), put()],
                token: None,
                origin: None,
                guards: None,
                defers_index: false,
            }),
        );
        assert_eq!(found(&rows, 1), Some(vec![(Uid(11), DeliveryProgress::Pending)]));
        // A finished event keeps its row until the watermark moves.
        run(&mut rows, ends(1, 1));
        assert_eq!(read::sequences_of(&rows, Uid(1), ID, 9).unwrap(), [Sequence(1), Sequence(2)]);
        assert_eq!((found(&rows, 1), found(&rows, 3)), (None, None));
        assert_eq!(found(&rows, 2), Some(vec![(Uid(11), DeliveryProgress::Pending)]));
        let owed = vec![ParkedDelivery { sequence: 2, attempts: 3, due_ms: 9, fault: "f".to_owned() }];
        let why = DetachReason::Failing as i32;
        let detach = Detach { target: 11, rule: 10, pending: owed, followed: 2, lane: false, why, created_at: 5 };
        run(&mut rows, Kind::Detach(detach));
        run(&mut rows, Kind::Checkpoint(Checkpoint { watermark: 3, outcomes: Vec::new() }));
        let parked = RefRow { attempts: 3, due_ms: 9, fault: "f".to_owned(), head_since_ms: None };
        assert_eq!(found(&rows, 2), Some(vec![(Uid(11), DeliveryProgress::Parked(parked))]));
        // Without the rule, no delivery is pending.
        assert_eq!(tracked(&rows, &View::default(), Sequence(2)).unwrap(), None);
        run(&mut rows, ends(2, 3));
        assert_eq!(found(&rows, 2), None);
    }
}
