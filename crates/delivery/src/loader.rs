//! Loads pending events and references from a group's rows, or straight from apply, into its delivery state.

use std::collections::BTreeMap;

use smallvec::SmallVec;

use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, Sequence, Uid};
use bascule_statemachine::codec::shard::{DetachReason, RefRow};
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::new_events::NewEvents;
use bascule_statemachine::shard::{self, read};
use bascule_statemachine::table_ids::Table;
use bascule_targets::code::DeadLetterCode;

use crate::delivery_state::{GroupDeliveryState, LaneTarget, ReferenceRead, ScanKind};
use crate::limits::{
    EVENTS_CHUNK_ROWS, FOLLOWER_WAIT_LIMIT_MS, NEWEST_LIMIT_DELIVERIES, NEWEST_SEARCH_LIMIT_ROWS, REFS_CHUNK_ROWS,
};
use crate::pacing::{LaneFull, PendingDelivery, RETRY_AFTER_LONGEST_MS};
use crate::read_ahead::ReadAhead;
use crate::recent_events::RecentEvents;

/// Looks up rules and targets in a view.
pub trait Lookup {
    /// Returns the view's control index. Events with a later match stamp cannot be resolved yet.
    fn index(&self) -> ControlIndex;
    /// Returns a rule's targets, or `None` if the rule was deleted.
    fn targets_of(&self, rule: Uid) -> Option<Vec<LaneTarget>>;
    /// Returns a target, or `None` if it was deleted.
    fn target(&self, uid: Uid) -> Option<LaneTarget>;
    /// Returns the targets that keep one order with this one, including itself. Empty if it is not ordered.
    fn ordered_with(&self, uid: Uid) -> Vec<Uid>;
}

/// An error in loading rows. The delivery state must be discarded afterwards.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum Error {
    /// A row is corrupt, or this build cannot read it.
    #[error(transparent)]
    Rows(#[from] shard::Error),
    /// A lane is full, which violates invariant DL-1.
    #[error("internal error: invariant DL-1 is violated")]
    Full(#[from] LaneFull),
}

/// How far a read got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoadProgress {
    /// All stored rows were read.
    End,
    /// There may be more.
    More,
    /// Reading cannot continue until the view reaches this control index.
    NeedsView(ControlIndex),
}

/// Builds a group's delivery state at the start of a term.
///
/// # Errors
/// Fails if a row is unreadable or the delivery state is inconsistent.
pub fn begin(
    rows: &dyn Read,
    lookup: &dyn Lookup,
    unconfirmed_limit: usize,
    now: Millis,
) -> Result<GroupDeliveryState, Error> {
    let meta = read::meta(rows)?;
    let mut delivery_state = GroupDeliveryState::new(unconfirmed_limit, Sequence(meta.watermark), now);
    let mut from = Uid(0);
    loop {
        let lanes = read::lanes(rows, from, REFS_CHUNK_ROWS)?;
        for (uid, lane) in &lanes {
            delivery_state.detached(
                *uid,
                lookup.target(*uid),
                DetachReason::try_from(lane.why).unwrap_or(DetachReason::Slow),
            );
            from = Uid(uid.0 + 1);
        }
        if lanes.len() < REFS_CHUNK_ROWS {
            break;
        }
    }
    for uid in read::referenced(rows)? {
        delivery_state.references_added(uid, lookup.target(uid));
    }
    delivery_state.repeat_retry_requests(now);
    Ok(delivery_state)
}

/// Loads the next events, if there is capacity.
///
/// # Errors
/// Fails if a row is unreadable or the delivery state is inconsistent.
pub fn events(
    rows: &dyn Read,
    lookup: &dyn Lookup,
    delivery_state: &mut GroupDeliveryState,
    read_ahead: &mut ReadAhead,
) -> Result<LoadProgress, Error> {
    let Some(from) = delivery_state.wants_events() else { return Ok(LoadProgress::More) };
    let next_sequence = read::meta(rows)?.next_sequence;
    delivery_state.appended(Sequence(next_sequence.saturating_sub(1)));
    let found = read::pending_events(rows, from, EVENTS_CHUNK_ROWS)?;
    let (full, mut rules) = (found.len() == EVENTS_CHUNK_ROWS, RuleTargets::of(lookup));
    for event in found {
        if delivery_state.wants_events().is_none() {
            return Ok(LoadProgress::More);
        }
        let stamped = event.stored.stamped_at();
        if stamped > lookup.index() {
            return Ok(LoadProgress::NeedsView(stamped));
        }
        let is_referenced =
            |target| Ok(event.stored.owners > 0 && read::reference(rows, target, event.sequence)?.is_some());
        let deliveries = load_event(&mut rules, delivery_state, &event, is_referenced)?;
        read_ahead.keep(event.sequence, event.stored, deliveries);
    }
    if full {
        return Ok(LoadProgress::More);
    }
    // Sequence numbers without a row have no pending deliveries.
    delivery_state.followed(Sequence(next_sequence.saturating_sub(1)));
    Ok(LoadProgress::End)
}

/// Loads the `recent` events that directly follow those already loaded, and returns them in order. The others are left
/// to [`events`].
///
/// # Errors
/// Fails if the delivery state is inconsistent.
pub fn recent(
    recent: RecentEvents,
    lookup: &dyn Lookup,
    delivery_state: &mut GroupDeliveryState,
) -> Result<Vec<read::PendingEvent>, Error> {
    let mut loaded = Vec::with_capacity(recent.entries.iter().map(NewEvents::count).sum());
    let mut rules = RuleTargets::of(lookup);
    for entry in recent.entries {
        if delivery_state.wants_recent_events().is_none_or(|from| from.0 < entry.sequences.start) {
            break;
        }
        let last = Sequence(entry.sequences.end.saturating_sub(1));
        for event in entry.into_pending() {
            let event = event.filter(|event| event.stored.stamped_at() <= lookup.index());
            let Some((event, from)) = event.zip(delivery_state.wants_events()) else { return Ok(loaded) };
            if event.sequence >= from {
                load_event(&mut rules, delivery_state, &event, |_| Ok(false))?;
                loaded.push(event);
            }
        }
        delivery_state.followed(last);
    }
    Ok(loaded)
}

/// Looks up the targets of each rule once for all events that are loaded together.
struct RuleTargets<'a> {
    lookup: &'a dyn Lookup,
    known: BTreeMap<Uid, Option<Vec<LaneTarget>>>,
}

impl<'a> RuleTargets<'a> {
    fn of(lookup: &'a dyn Lookup) -> Self {
        Self { lookup, known: BTreeMap::new() }
    }

    fn get(&mut self, rule: Uid) -> Option<&[LaneTarget]> {
        self.known.entry(rule).or_insert_with(|| self.lookup.targets_of(rule)).as_deref()
    }
}

/// Returns the number of deliveries that it added.
fn load_event(
    rules: &mut RuleTargets<'_>,
    delivery_state: &mut GroupDeliveryState,
    event: &read::PendingEvent,
    is_referenced: impl Fn(Uid) -> Result<bool, Error>,
) -> Result<usize, Error> {
    let index = event.stored.stamped_at();
    let is_done = |uid: Uid| event.done.binary_search(&uid).is_ok();
    let mut pending = SmallVec::<LaneTarget, 2>::new();
    for rule in event.stored.stamp.rules.iter().copied().map(Uid) {
        let Some(targets) = rules.get(rule) else {
            if !is_done(rule) {
                delivery_state.rule_gone(event.sequence, rule);
            }
            continue;
        };
        for target in targets {
            if index < target.limits.order_changed_at && event.stored.stamp.order.is_some() {
                delivery_state.event_from_before_change(target.uid, event.sequence);
            }
            // Deliver only to targets that existed when the event was stamped.
            if target.created_at > index || is_done(target.uid) {
                continue;
            }
            if !is_referenced(target.uid)? {
                pending.push(*target);
            }
        }
    }
    delivery_state.event(event.sequence, event.stored.accepted, &pending)?;
    Ok(pending.len())
}

/// Loads the requested references.
///
/// # Errors
/// Fails if a row is unreadable or the delivery state is inconsistent.
pub fn references(
    rows: &dyn Read,
    lookup: &dyn Lookup,
    delivery_state: &mut GroupDeliveryState,
    read_ahead: &mut ReadAhead,
    request @ ReferenceRead { target, from, .. }: ReferenceRead,
    now: Millis,
) -> Result<LoadProgress, Error> {
    if request.newest {
        return newest(rows, lookup, delivery_state, request, now);
    }
    let found = read::refs_of(rows, target, from, REFS_CHUNK_ROWS)?;
    let mut next = found.get(REFS_CHUNK_ROWS - 1).map(|(last, _)| Sequence(last.0 + 1));

    let most = delivery_state.reference_room(request);
    let (mut pending, mut wanted) = (Vec::with_capacity(found.len()), Vec::new());
    for (sequence, row) in found {
        if wanted.len() == most {
            next = Some(sequence);
            break;
        }

        // A reference that will be skipped needs no acceptance time, and so no event.
        let reference = pending_of(delivery_state, (target, sequence), &row, now);
        wanted.extend(delivery_state.is_wanted(request, &reference, now).then_some(sequence.0));
        pending.push(reference);
    }
    let (mut stored, mut too_new) = (0, None);
    read::events(rows, &wanted, |sequence, event| {
        stored += 1;
        let Ok(position) = pending.binary_search_by_key(&sequence, |it| it.sequence) else { return };
        if event.stamped_at() > lookup.index() {
            pending.truncate(position);
            (next, too_new) = (Some(sequence), Some(event.stamped_at()));
        } else {
            pending[position].accepted = age_start(event.accepted, pending[position].accepted);
            read_ahead.keep(sequence, event, 1);
        }
    })?;
    if stored < wanted.len() {
        // INVARIANT SH-2: an event's row is kept as long as a reference to it exists.
        return Err(Error::Rows(shard::Error::Inconsistent { table: Table::Refs, invariant: "SH-2" }));
    }
    delivery_state.references(request, &pending, next, now);
    Ok(match (too_new, next) {
        (Some(index), _) => LoadProgress::NeedsView(index),
        (None, Some(_)) => LoadProgress::More,
        (None, None) => LoadProgress::End,
    })
}

/// Converts a reference without its event. `accepted` is when it became the first of its ordering key, or else zero.
pub(crate) fn pending_of(
    state: &GroupDeliveryState,
    (target, sequence): (Uid, Sequence),
    row: &RefRow,
    now: Millis,
) -> PendingDelivery {
    let refused = row.fault == DeadLetterCode::NoPermissions.as_str();
    // Cap due times, because an earlier leader's clock may have been ahead.
    let due = Millis(row.due_ms).min(now.plus(RETRY_AFTER_LONGEST_MS));
    // A new head takes its turn among the events without a key, which are due from their acceptance.
    let due = due.max(Millis(row.head_since_ms()).min(now));
    let due = if refused { state.refused_until(target, due) } else { due };
    PendingDelivery { sequence, accepted: Millis(row.head_since_ms()), attempts: row.attempts, due, refused }
}

/// The time that an event has waited for others of its ordering key does not count as its age.
pub(crate) fn age_start(accepted: Millis, head_since: Millis) -> Millis {
    head_since.clamp(accepted, accepted.plus(FOLLOWER_WAIT_LIMIT_MS))
}

/// Loads a lane's newest references of one kind that are due. What it leaves out is left to the scan.
fn newest(
    rows: &dyn Read,
    lookup: &dyn Lookup,
    delivery_state: &mut GroupDeliveryState,
    request: ReferenceRead,
    now: Millis,
) -> Result<LoadProgress, Error> {
    let chosen = find_newest(rows, delivery_state, request, now)?;
    let is_wanted = |it: &&PendingDelivery| delivery_state.is_wanted(request, it, now);
    let wanted: BTreeMap<u64, _> = chosen.iter().filter(is_wanted).map(|it| (it.sequence.0, *it)).collect();
    let mut pending = Vec::new();
    read::events(rows, &wanted.keys().copied().collect::<Vec<_>>(), |sequence, event| {
        if let Some(reference) = wanted.get(&sequence.0).filter(|_| event.stamped_at() <= lookup.index()) {
            // Being due only now, they stay behind the older events unless it is their turn.
            let accepted = age_start(event.accepted, reference.accepted);
            pending.push(PendingDelivery { accepted, due: now, ..*reference });
        }
    })?;
    let chosen: Vec<u64> = chosen.iter().map(|it| it.sequence.0).collect();
    delivery_state.newest(request, &chosen, &pending, now);
    Ok(LoadProgress::End)
}

/// Returns them newest first. Rows can only be read forwards, so it steps back in ranges. These grow while they hold the
/// events of other targets, and shrink once one has too many references for one read.
fn find_newest(
    rows: &dyn Read,
    delivery_state: &GroupDeliveryState,
    ReferenceRead { target, from, kind, .. }: ReferenceRead,
    now: Millis,
) -> Result<Vec<PendingDelivery>, Error> {
    let mut end = match kind {
        ScanKind::Untried => read::meta(rows)?.next_sequence,
        ScanKind::Retries => delivery_state.last_stored_retry(target).map_or(0, |last| last.0 + 1),
    };
    let (mut span, mut may_grow) = (REFS_CHUNK_ROWS as u64, true);
    let (mut chosen, mut rows_read) = (Vec::new(), 0);
    while end > from.0 && chosen.len() < NEWEST_LIMIT_DELIVERIES && rows_read < NEWEST_SEARCH_LIMIT_ROWS {
        let start = end.saturating_sub(span).max(from.0);
        let found = read::refs_of(rows, target, Sequence(start), REFS_CHUNK_ROWS)?;
        rows_read += found.len().max(1);
        if found.get(REFS_CHUNK_ROWS - 1).is_some_and(|(last, _)| last.0 + 1 < end) {
            (span, may_grow) = ((end - start) / 2, false);
            continue;
        }
        for (sequence, row) in found.into_iter().rev().filter(|(sequence, _)| sequence.0 < end) {
            let is_of_kind = match kind {
                ScanKind::Untried => row.attempts == 0 && !delivery_state.has_started(target, sequence),
                ScanKind::Retries => row.attempts > 0,
            };
            if is_of_kind && row.due_ms <= now.0 {
                chosen.push(pending_of(delivery_state, (target, sequence), &row, now));
            }
        }
        (end, span) = (start, if may_grow { span.saturating_mul(2) } else { span });
    }
    chosen.truncate(NEWEST_LIMIT_DELIVERIES);
    Ok(chosen)
}

/// Loads a lane's oldest references that exceed `age_ms`. They expire regardless of their due time.
///
/// # Errors
/// Fails if a row is unreadable or the delivery state is inconsistent.
pub fn aged(
    rows: &dyn Read,
    delivery_state: &mut GroupDeliveryState,
    (target, from, age_ms): (Uid, Sequence, u64),
    now: Millis,
) -> Result<(), Error> {
    let found = read::refs_of(rows, target, from, REFS_CHUNK_ROWS)?;
    let mut next = found.get(REFS_CHUNK_ROWS - 1).map(|(last, _)| Sequence(last.0 + 1));
    let mut old = Vec::new();
    for (sequence, row) in found {
        let accepted = read::event(rows, sequence)?.map_or(Millis(0), |event| event.accepted);
        // Later sequence numbers are newer, so stop here.
        if now.since(accepted) <= age_ms {
            next = None;
            break;
        }
        let accepted = age_start(accepted, Millis(row.head_since_ms()));
        if now.since(accepted) <= age_ms {
            continue;
        }
        let refused = row.fault == DeadLetterCode::NoPermissions.as_str();
        old.push(PendingDelivery { sequence, accepted, attempts: row.attempts, due: now, refused });
    }
    delivery_state.aged(target, &old, next, now);
    Ok(())
}
