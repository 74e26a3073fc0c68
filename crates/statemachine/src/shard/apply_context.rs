//! The context of one shard entry being applied, and the only code that marks a delivery as finished.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops;

use bytes::{Bytes, BytesMut};
use prost::Message;
use smallvec::SmallVec;

use bascule_model::id::{ArrivalId, DeliveryId};
use bascule_model::uid::Uid;

use super::ordered;
use crate::codec;
use crate::codec::shard::{
    BodyRef, CountRow, Event, EventRow, ExceptionRow, FinalStatus, LaneRow, MessageRow, MetaRow, OutcomeRow, RefRow,
    SizeRow, Stamp, TombstoneRow, stamp_hash,
};
use crate::key::{Key, Range};
use crate::overlay::Overlay;
use crate::ports::tables::Read;
use crate::shard::bodies::OwnerPages;
use crate::shard::event_rows::EventPages;
use crate::shard::facts::Facts;
use crate::shard::messages::{MessagePages, VisiblePages};
use crate::shard::new_events::NewEvents;
use crate::shard::references::{self, RefPages};
use crate::shard::reply::Effect;
use crate::shard::{Error, event_rows, outcome_rows, read, rows, usage, with_pages};
use crate::table_ids::Table;

/// The stored status of a delivery.
pub(super) enum StoredDelivery {
    /// Finished, or never pending.
    Ended,
    /// Pending, and holding back the watermark.
    Open(EventRow),
    /// Pending, and stored as a reference.
    Referenced(EventRow, RefRow),
}

/// The data about a detached lane that appends need.
#[derive(Debug, Clone, Copy)]
pub(super) struct DetachedTarget {
    pub(super) target: u64,
    /// Control index at which the target was created.
    pub(super) created_at: u64,
}

struct FinishedTargets {
    targets: SmallVec<u64, 2>,
    changed: bool,
}

impl FinishedTargets {
    /// Adds a target, and returns whether it is new.
    fn insert(&mut self, target: u64) -> bool {
        let Err(position) = self.targets.binary_search(&target) else { return false };
        self.targets.insert(position, target);
        self.changed = true;
        true
    }
}

/// Wraps the overlay, and caches rows that are read once per entry and written back at its end.
pub(super) struct ShardApplyContext<'entry, 'rows> {
    pub(super) overlay: &'entry mut Overlay<'rows>,
    pub(super) meta: MetaRow,
    pub(super) event_pages: EventPages,
    /// Room for the next new rows of `event_pages`.
    pub(super) paged_rows: BytesMut,
    pub(super) ref_pages: RefPages,
    pub(super) message_pages: MessagePages,
    pub(super) visible_pages: VisiblePages,
    pub(super) owner_pages: OwnerPages,
    /// Whether a caller waits for this replica's replies.
    pub(super) is_awaited: bool,
    /// Whether the current command allows events without an entry in the index by id.
    pub(super) defers_index: bool,
    counts: BTreeMap<u64, CountRow>,
    done: BTreeMap<u64, FinishedTargets>,
    /// The range of sequence numbers whose finished targets are all loaded into `done`.
    done_read: ops::Range<u64>,
    tombstoned: BTreeMap<u64, bool>,
    /// Queues whose messages are not counted.
    uncounted: BTreeSet<u64>,
    lanes: Option<BTreeMap<u64, Vec<DetachedTarget>>>,
    effects: BTreeSet<Effect>,
    pub(super) new_events: NewEvents,
    pub(super) facts: Facts,
    pub(super) usage: usage::Changes,
    /// Whether to delete old outcome rows at the end of the entry.
    pub(super) sweeps: bool,
}

impl<'entry, 'rows> ShardApplyContext<'entry, 'rows> {
    pub(super) fn open(overlay: &'entry mut Overlay<'rows>, time_ms: u64, is_awaited: bool) -> Result<Self, Error> {
        let mut meta = read::meta(overlay)?;
        // INVARIANT SH-3: group time never goes back, regardless of the entry's timestamp.
        meta.time_ms = meta.time_ms.max(time_ms);
        Ok(Self {
            overlay,
            new_events: NewEvents { sequences: meta.next_sequence..meta.next_sequence, events: Vec::new() },
            meta,
            event_pages: EventPages::new(Table::EventPages),
            paged_rows: BytesMut::new(),
            ref_pages: RefPages::new(Table::RefPages),
            message_pages: MessagePages::new(Table::MessagePages),
            visible_pages: VisiblePages::new(Table::VisiblePages),
            owner_pages: OwnerPages::new(Table::BodyOwners),
            is_awaited,
            defers_index: false,
            counts: BTreeMap::new(),
            done: BTreeMap::new(),
            done_read: 0..0,
            tombstoned: BTreeMap::new(),
            uncounted: BTreeSet::new(),
            lanes: None,
            effects: BTreeSet::new(),
            facts: Facts::default(),
            usage: usage::Changes::new(),
            sweeps: false,
        })
    }

    /// Returns the events stored so far. Returns none if any of them already has finished targets, or if no
    /// caller awaits the entry.
    pub(super) fn take_new_events(&mut self) -> NewEvents {
        let first = self.new_events.sequences.start;
        if !self.is_awaited || self.meta.watermark > first || self.done.range(first..).any(|(_, done)| done.changed) {
            return NewEvents::default();
        }
        NewEvents { sequences: first..self.meta.next_sequence, events: std::mem::take(&mut self.new_events.events) }
    }

    /// Writes the cached rows and returns the effects.
    pub(super) fn close(mut self) -> Result<Vec<Effect>, Error> {
        outcome_rows::sweep(&mut self)?;
        usage::write(&mut self)?;
        self.event_pages.write(self.overlay);
        self.ref_pages.write(self.overlay);
        self.message_pages.write(self.overlay);
        self.visible_pages.write(self.overlay);
        self.owner_pages.write(self.overlay);
        for (uid, row) in &self.counts {
            self.overlay.put(rows::count(*uid), codec::encode(row));
        }
        for (sequence, done) in self.done {
            if done.changed {
                self.overlay
                    .put(rows::exception(sequence), codec::encode(&ExceptionRow { done: done.targets.into_vec() }));
            }
        }
        self.overlay.put(rows::meta(), codec::encode(&self.meta));
        Ok(self.effects.into_iter().collect())
    }

    pub(super) fn fetch<M: Message + Default>(&self, key: &Key) -> Result<Option<M>, Error> {
        rows::fetch(self.overlay, key)
    }

    /// The rows, without the changes that are cached here.
    pub(super) fn rows(&self) -> &dyn Read {
        &*self.overlay
    }

    /// Like [`Self::rows`], with the changes in the pages that belong to `table`.
    pub(super) fn rows_with_pages_of(&mut self, table: Table) -> &dyn Read {
        match table {
            Table::Events => self.event_pages.write(self.overlay),
            Table::Refs => self.ref_pages.write(self.overlay),
            Table::Messages => self.message_pages.write(self.overlay),
            Table::Visible => self.visible_pages.write(self.overlay),
            _ => {}
        }
        self.rows()
    }

    pub(super) fn contains(&self, key: &Key) -> Result<bool, Error> {
        Ok(self.overlay.get(key)?.is_some())
    }

    pub(super) fn put(&mut self, key: Key, row: &impl Message) {
        self.overlay.put(key, codec::encode(row));
    }

    /// Writes an index row with an empty value.
    pub(super) fn mark(&mut self, key: Key) {
        self.overlay.put(key, Bytes::new());
    }

    pub(super) fn delete(&mut self, key: Key) {
        self.overlay.delete(key);
    }

    pub(super) fn scan(&self, range: &Range, limit_rows: usize) -> Result<Vec<(Key, Bytes)>, Error> {
        let has_pages = matches!(range.table, Table::Events | Table::Refs | Table::Messages | Table::Visible);
        debug_assert!(!has_pages, "this would miss the pages");
        Ok(self.overlay.scan(range, limit_rows)?)
    }

    /// See [`with_pages::scan`].
    pub(super) fn scan_with_pages(&mut self, range: &Range, limit_rows: usize) -> Result<Vec<(Key, Bytes)>, Error> {
        with_pages::scan(self.rows_with_pages_of(range.table), range, limit_rows)
    }

    pub(super) fn effect(&mut self, effect: Effect) {
        self.effects.insert(effect);
    }

    /// Whether a queue or bus was deleted. By SH-5, no new rows are stored for it.
    pub(super) fn has_tombstone(&mut self, uid: u64) -> Result<bool, Error> {
        if let Some(known) = self.tombstoned.get(&uid) {
            return Ok(*known);
        }
        let tombstoned = self.fetch::<TombstoneRow>(&rows::tombstone(uid))?.is_some();
        self.tombstoned.insert(uid, tombstoned);
        Ok(tombstoned)
    }

    pub(super) fn cache_tombstone(&mut self, uid: u64) {
        self.tombstoned.insert(uid, true);
    }

    pub(super) fn count(&mut self, uid: u64) -> Result<&mut CountRow, Error> {
        Ok(match self.counts.entry(uid) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(rows::fetch(self.overlay, &rows::count(uid))?.unwrap_or_default()),
        })
    }

    /// Returns a queue's size if it is tracked. Creates no row for an untracked queue.
    pub(super) fn size(&mut self, queue: u64) -> Result<Option<&mut SizeRow>, Error> {
        if self.uncounted.contains(&queue) {
            return Ok(None);
        }
        if !self.counts.contains_key(&queue) {
            let row: Option<CountRow> = self.fetch(&rows::count(queue))?;
            let Some(row) = row.filter(|row| row.size.is_some()) else {
                self.uncounted.insert(queue);
                return Ok(None);
            };
            self.counts.insert(queue, row);
        }
        Ok(self.counts.get_mut(&queue).and_then(|row| row.size.as_mut()))
    }

    /// Sets a queue's size and starts tracking it.
    pub(super) fn set_size(&mut self, queue: u64, size: SizeRow) -> Result<(), Error> {
        self.uncounted.remove(&queue);
        self.count(queue)?.size = Some(size);
        Ok(())
    }

    /// Returns the detached lanes of `rule`. The table is read at most once per entry, and not at all if it is empty.
    pub(super) fn lanes_of(&mut self, rule: u64) -> Result<&[DetachedTarget], Error> {
        if self.meta.lanes == 0 {
            return Ok(&[]);
        }
        if self.lanes.is_none() {
            let limit_rows = usize::try_from(self.meta.lanes).unwrap_or(usize::MAX);
            let mut lanes: BTreeMap<u64, Vec<DetachedTarget>> = BTreeMap::new();
            for (key, bytes) in self.scan(&Range::all(Table::Lanes, []), limit_rows)? {
                let row: LaneRow = codec::decode(&bytes)?;
                lanes
                    .entry(row.rule)
                    .or_default()
                    .push(DetachedTarget { target: rows::number(&key, 0)?, created_at: row.created_at });
            }
            self.lanes = Some(lanes);
        }
        Ok(self.lanes.as_ref().and_then(|lanes| lanes.get(&rule)).map_or(&[], Vec::as_slice))
    }

    pub(super) fn forget_lanes(&mut self) {
        self.lanes = None;
    }

    // INVARIANT SH-1: a delivery finishes at most once. A delivery with a reference is pending. Without a reference, it
    // is pending only if its event is stored at or above the watermark and its target is neither finished nor direct.
    // One that waits in a chain cannot finish yet, so it counts as not pending here.
    pub(super) fn delivery_status(&mut self, sequence: u64, target: u64) -> Result<StoredDelivery, Error> {
        // INVARIANT SH-2: an event without a row has no references.
        let Some(event) = event_rows::get(self, sequence)? else {
            return Ok(StoredDelivery::Ended);
        };
        if event.owners > 0
            && let Some(reference) = references::get(self, [target, sequence])?
        {
            return Ok(StoredDelivery::Referenced(event, reference));
        }
        let ended = sequence < self.meta.watermark
            || is_tracked_apart(stamp(&event)?, target)
            || self.done(sequence)?.targets.binary_search(&target).is_ok();
        Ok(if ended { StoredDelivery::Ended } else { StoredDelivery::Open(event) })
    }

    /// Finishes a delivery and returns its event. Returns `None` and changes nothing if it was already finished.
    pub(super) fn end(&mut self, sequence: u64, target: u64, end: &OutcomeRow) -> Result<Option<EventRow>, Error> {
        let event = match self.delivery_status(sequence, target)? {
            StoredDelivery::Ended => return Ok(None),
            StoredDelivery::Open(event) => event,
            StoredDelivery::Referenced(mut event, _) => {
                references::delete(self, [target, sequence])?;
                if let Some(order) = stamp(&event)?.order_for(target) {
                    ordered::advance(self, sequence, target, order)?;
                }
                // INVARIANT SH-2: the owner count shrinks with each deleted reference.
                let owners = event.owners.checked_sub(1);
                event.owners = owners.ok_or(Error::Inconsistent { table: Table::Events, invariant: "SH-2" })?;
                if event.owners == 0 && sequence < self.meta.watermark {
                    event_rows::delete(self, sequence, event_rows::footprint(sequence, &event))?;
                } else {
                    event_rows::update(self, sequence, &mut event)?;
                }
                event
            }
        };
        if sequence >= self.meta.watermark {
            self.done(sequence)?.insert(target);
        }
        self.count_outcome(sequence, target, end)?;
        Ok(Some(event))
    }

    /// Like [`Self::end`], for an event that is known to be stored at or above the watermark, without references or
    /// direct targets. Returns whether the delivery was pending.
    pub(super) fn end_unreferenced(&mut self, sequence: u64, target: u64, end: &OutcomeRow) -> Result<bool, Error> {
        let was_pending = self.done(sequence)?.insert(target);
        if was_pending {
            self.count_outcome(sequence, target, end)?;
        }
        Ok(was_pending)
    }

    /// Like [`Self::end`], for a delivery that is known to be the only reference to an event below the watermark.
    pub(super) fn end_last_reference(
        &mut self,
        (sequence, footprint): (u64, event_rows::Footprint),
        target: u64,
        end: &OutcomeRow,
    ) -> Result<(), Error> {
        references::delete(self, [target, sequence])?;
        event_rows::delete(self, sequence, footprint)?;
        self.count_outcome(sequence, target, end)
    }

    /// Counts an outcome, and reports it to the history.
    pub(super) fn count_outcome(&mut self, sequence: u64, target: u64, end: &OutcomeRow) -> Result<(), Error> {
        let count = self.count(target)?;
        match end.terminal() {
            FinalStatus::Delivered => count.delivered += 1,
            FinalStatus::DeadLettered => count.dead_lettered += 1,
            FinalStatus::Cancelled => count.cancelled += 1,
            FinalStatus::Undecryptable => count.undecryptable += 1,
            FinalStatus::Expired => count.expired += 1,
            FinalStatus::Unspecified => return Err(Error::NewerBuild),
        }
        self.facts.ended(sequence, target, end);
        outcome_rows::add(self, sequence, target, end);
        Ok(())
    }

    /// Builds an outcome row at the current group time.
    pub(super) fn outcome(&self, terminal: FinalStatus, reason: &str) -> OutcomeRow {
        OutcomeRow { terminal: terminal as i32, reason: reason.to_owned(), at_ms: self.meta.time_ms }
    }

    /// Builds a message at the current group time. It refers to `body`, or else holds the event's frame.
    pub(super) fn message(&self, event: &Event, body: Option<BodyRef>, target: u64) -> Result<MessageRow, Error> {
        let inconsistent = Error::Inconsistent { table: Table::Events, invariant: "SH-7" };
        let arrival = ArrivalId::from_slice(&event.arrival_id).ok_or_else(|| inconsistent.clone())?;
        let stamp = event.stamp.as_ref().ok_or(inconsistent)?;
        let mut row = MessageRow {
            delivery_id: Bytes::copy_from_slice(&DeliveryId::of(arrival, Uid(target)).0),
            bus: event.bus,
            enqueued_ms: self.meta.time_ms,
            due_ms: self.meta.time_ms,
            kind: codec::shard::KIND_EVENT,
            body,
            ..MessageRow::default()
        };
        if body.is_none() {
            (row.event_id, row.frame) = (event.event_id.clone(), event.frame.clone());
            row.stamp_hash = Bytes::copy_from_slice(&stamp_hash(stamp));
        }
        Ok(row)
    }

    /// Prefetches the finished targets of these events, up to `limit_rows`. Most have none, so one scan is cheaper than
    /// point reads.
    pub(super) fn read_done(&mut self, sequences: ops::Range<u64>, limit_rows: usize) -> Result<(), Error> {
        let (from, to) = (Some(sequences.start), Some(sequences.end));
        let found = self.scan(&Range { from, to, ..Range::all(Table::Exceptions, []) }, limit_rows)?;
        let whole = found.len() < limit_rows;
        let mut end = sequences.start;
        for (key, bytes) in found {
            let sequence = rows::number(&key, 0)?;
            let row: ExceptionRow = codec::decode(&bytes)?;
            self.done.entry(sequence).or_insert(FinishedTargets { targets: row.done.into(), changed: false });
            end = sequence + 1;
        }
        self.done_read = sequences.start..if whole { sequences.end } else { end };
        Ok(())
    }

    /// Deletes up to `limit_rows` rows of finished targets below the watermark.
    pub(super) fn drop_done(&mut self, from: u64, limit_rows: usize) -> Result<(), Error> {
        let below = Range { from: Some(from), to: Some(self.meta.watermark), ..Range::all(Table::Exceptions, []) };
        for (key, _) in self.scan(&below, limit_rows)? {
            self.delete(key);
        }
        self.done = self.done.split_off(&self.meta.watermark);
        Ok(())
    }

    /// Marks targets of a new event as finished, without counting an outcome.
    pub(super) fn skip_targets(&mut self, sequence: u64, targets: &[u64]) {
        self.done.insert(sequence, FinishedTargets { targets: targets.into(), changed: !targets.is_empty() });
    }

    fn done(&mut self, sequence: u64) -> Result<&mut FinishedTargets, Error> {
        if !self.done_read.contains(&sequence) && !self.done.contains_key(&sequence) {
            let row: ExceptionRow = self.fetch(&rows::exception(sequence))?.unwrap_or_default();
            self.done.insert(sequence, FinishedTargets { targets: row.done.into(), changed: false });
        }
        Ok(self.done.entry(sequence).or_insert(FinishedTargets { targets: SmallVec::new(), changed: false }))
    }
}

/// Returns an event's match stamp.
pub(super) fn stamp(row: &EventRow) -> Result<&Stamp, Error> {
    let stamp = row.event.as_ref().and_then(|event| event.stamp.as_ref());
    // INVARIANT SH-7: every stored event has a match stamp.
    stamp.ok_or(Error::Inconsistent { table: Table::Events, invariant: "SH-7" })
}

/// Whether the target is direct or ordered, so that the append has already stored its message or its place in a chain.
pub(super) fn is_tracked_apart(stamp: &Stamp, target: u64) -> bool {
    stamp.direct.binary_search_by_key(&target, |direct| direct.target).is_ok() || stamp.key_for(target).is_some()
}
