//! A group leader's in-memory delivery state: events above the watermark, lanes and uncommitted outcomes.
//!
//! In: events, attempt outcomes and command replies, each with the current time.
//! Out: attempts to start, rows to read, commands to propose.
//! Never: does I/O, waits, reads a clock, or moves the watermark past a delivery that is neither finished nor
//! referenced.

mod checks;
mod commands;
mod heads;
mod held_back;
mod in_flight;
mod items;
mod lagging;
mod lane_state;
mod lanes;
mod newest;
mod permissions;
mod references;
mod replies;
mod scan;
mod unconfirmed;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use smallvec::SmallVec;

use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};
use bascule_statemachine::codec::shard::{DeadLetter, DetachReason, FinalStatus, Outcome, ParkedDelivery as OwedRow};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::{AttemptOutcome, DeliveryScope};

use crate::delivery_state::in_flight::InFlightCommand;
use crate::delivery_state::lane_state::{AttachState, DeliverySource, LaneState};
use crate::delivery_state::lanes::Lanes;
use crate::delivery_state::unconfirmed::{Forwarded, OpenByAccount};
use crate::limits::{
    FORWARDERS_UNCONFIRMED_LIMIT_DELIVERIES, PERMISSION_CHECK_MS, WINDOW_LIMIT_DELIVERIES, WINDOW_LIMIT_EVENTS,
};
use crate::pacing::{
    AttemptReport, ExhaustedLimit, LONGEST_BACKOFF_MS, LaneFull, PendingDelivery, Priority, RetryDecision,
};

pub use in_flight::UnexpectedReply;
pub use items::{AttemptStart, DeadDelivery, LaneTarget, ReferenceRead};
pub use scan::ScanKind;

/// An event that holds back the watermark: at least one of its deliveries is unfinished and has no stored reference.
#[derive(Debug)]
struct WindowEvent {
    /// Since when it does. The time that it waited to be loaded is not the fault of its lanes.
    since: Millis,
    /// The targets of those deliveries, sorted.
    outstanding: SmallVec<Uid, 2>,
}

/// The delivery state of one group for one term.
#[derive(Debug)]
pub struct GroupDeliveryState {
    unconfirmed_limit: usize,
    lane_states: Lanes,
    window: BTreeMap<Sequence, WindowEvent>,
    /// Number of unfinished deliveries in the window.
    outstanding: usize,
    followed: Sequence,
    /// The last event that is known to be stored.
    appended: Sequence,
    /// The newest event for which a reference was loaded.
    last_referenced: Sequence,
    /// The committed watermark.
    watermark: Sequence,
    ended: Vec<Outcome>,
    dead: VecDeque<DeadLetter>,
    sent: Vec<InFlightCommand>,
    /// Attempts in flight, without those of forwarders.
    open: usize,
    open_by_account: OpenByAccount,
    forwarded: Forwarded,
    forwarded_by_account: OpenByAccount,
    /// The lane whose turn is next.
    turn: Uid,
    /// The start of the term.
    began: Millis,
    /// When commands were last built. Events that are loaded now have not held back the watermark before that.
    checked: Millis,
    is_urgent: bool,
    /// Heads of ordering keys that are to become dead letters.
    given_up: BTreeSet<(Uid, Sequence)>,
    /// For each target, the last event that was loaded and is from before a change of its order.
    changed_targets: BTreeMap<Uid, Sequence>,
    /// The targets with a delivery whose end was committed. `None` unless deliveries are held back.
    advanced_targets: Option<BTreeSet<Uid>>,
}

impl GroupDeliveryState {
    /// Creates the state for a term that starts at `now` with the given watermark.
    #[must_use]
    pub fn new(unconfirmed_limit: usize, watermark: Sequence, now: Millis) -> Self {
        Self {
            unconfirmed_limit,
            began: now,
            checked: now,
            appended: Sequence(0),
            lane_states: Lanes::default(),
            last_referenced: Sequence(0),
            window: BTreeMap::new(),
            outstanding: 0,
            followed: Sequence(watermark.0.saturating_sub(1)),
            watermark,
            ended: Vec::new(),
            dead: VecDeque::new(),
            sent: Vec::new(),
            open: 0,
            open_by_account: OpenByAccount::new(unconfirmed_limit),
            forwarded: Forwarded::default(),
            forwarded_by_account: OpenByAccount::new(FORWARDERS_UNCONFIRMED_LIMIT_DELIVERIES),
            turn: Uid(0),
            is_urgent: false,
            given_up: BTreeSet::new(),
            changed_targets: BTreeMap::new(),
            advanced_targets: None,
        }
    }

    /// Returns the next sequence number to read, or `None` while at capacity.
    #[must_use]
    pub fn wants_events(&self) -> Option<Sequence> {
        let capacity = self.window.len() < WINDOW_LIMIT_EVENTS && self.outstanding < WINDOW_LIMIT_DELIVERIES;
        let capacity = capacity && self.ended.len() < self.unconfirmed_limit + self.forwarded.ended.len();
        capacity.then_some(Sequence(self.followed.0 + 1))
    }

    /// Records that the events up to `last` are stored.
    pub fn appended(&mut self, last: Sequence) {
        self.appended = self.appended.max(last);
    }

    /// Returns how many sequence numbers have not been loaded.
    #[must_use]
    pub const fn unread(&self) -> u64 {
        self.appended.0.saturating_sub(self.followed.0)
    }

    /// Like [`GroupDeliveryState::wants_events`], for events that come straight from apply.
    #[must_use]
    pub fn wants_recent_events(&self) -> Option<Sequence> {
        // INVARIANT DL-4: a reference can be read just before apply reports it. Its event must then be read too.
        self.wants_events().filter(|from| *from > self.last_referenced)
    }

    /// Adds an event and its pending targets. Finished and referenced deliveries must not be included.
    ///
    /// # Errors
    /// Fails with [`LaneFull`] if a lane is full, which would violate invariant DL-1. The caller must then stop
    /// committing, or the delivery would be skipped.
    pub fn event(&mut self, sequence: Sequence, accepted: Millis, targets: &[LaneTarget]) -> Result<(), LaneFull> {
        let mut outstanding = SmallVec::<Uid, 2>::with_capacity(targets.len());
        for target in targets {
            let lane_state = self.lane_states.get_or_create(*target);
            lane_state.retarget(*target);
            // INVARIANT DL-1: a lane has capacity for a full window plus the maximum number of loaded references.
            lane_state.lane.accept(PendingDelivery {
                sequence,
                accepted,
                attempts: 0,
                due: accepted,
                refused: false,
            })?;
            lane_state.held.insert(sequence, DeliverySource::Window);
            outstanding.push(target.uid);
        }
        outstanding.sort_unstable();
        outstanding.dedup();
        self.outstanding += outstanding.len();
        if !outstanding.is_empty() {
            self.window.insert(sequence, WindowEvent { since: accepted.max(self.checked), outstanding });
        }
        self.followed(sequence);
        Ok(())
    }

    /// Marks events up to `sequence` as read, including those without pending deliveries.
    pub fn followed(&mut self, sequence: Sequence) {
        self.followed = self.followed.max(sequence);
    }

    /// Cancels an event's deliveries for a deleted rule. They are counted under the rule's uid.
    pub fn rule_gone(&mut self, sequence: Sequence, rule: Uid) {
        self.ended.push(outcome(sequence, rule, FinalStatus::Cancelled, "rule-gone"));
    }

    /// Restores a detached lane at the start of a term. `target` is `None` if it was deleted.
    pub fn detached(&mut self, uid: Uid, target: Option<LaneTarget>, why: DetachReason) {
        let lane_state = self.lane_state(uid, target);
        lane_state.attach_state = AttachState::Detached;
        lane_state.stored_reason = Some(why);
        lane_state.untried.reading = Some(Sequence(0));
    }

    /// Records that a target has unread references. `target` is `None` if it was deleted.
    pub fn references_added(&mut self, uid: Uid, target: Option<LaneTarget>) {
        let lane_state = self.lane_state(uid, target);
        // Resume reading after the last reference seen. New events add their references in sequence order, and the
        // references of parked deliveries are already known.
        if lane_state.untried.reading.is_none() {
            lane_state.untried.reading = Some(Sequence(lane_state.seen.0 + 1));
        }
    }

    /// Repeats recent requests to retry at once, which the last leader may not have carried out.
    pub fn repeat_retry_requests(&mut self, now: Millis) {
        self.lane_states.for_each_due(now, |lane_state| {
            let asked = lane_state.target.limits.retry_asked;
            if asked > Millis(0) && now.since(asked) < LONGEST_BACKOFF_MS {
                lane_state.retry_now();
            }
        });
    }

    /// Returns the targets that have a lane.
    pub fn targets(&self) -> impl Iterator<Item = Uid> + '_ {
        self.lane_states.values().map(|lane_state| lane_state.target.uid)
    }

    /// Updates a target's limits. `None` means that it was deleted, which cancels its pending deliveries.
    pub fn update_target(&mut self, uid: Uid, target: Option<LaneTarget>) {
        if self.lane_states.get(&uid).is_some() {
            self.lane_state(uid, target);
        }
    }

    fn lane_state(&mut self, uid: Uid, target: Option<LaneTarget>) -> &mut LaneState {
        let lane_state = self.lane_states.get_or_create(target.unwrap_or(LaneTarget::gone(uid)));
        match target {
            Some(target) => lane_state.retarget(target),
            None => lane_state.abandon(),
        }
        lane_state
    }

    /// Returns the references to read now. Pass each result to [`GroupDeliveryState::references`].
    pub fn wants_references(&mut self, now: Millis) -> Vec<ReferenceRead> {
        let mut wanted = Vec::new();
        self.lane_states.for_each_due(now, |lane_state| {
            let target = lane_state.target.uid;
            for kind in ScanKind::ALL {
                wanted.extend(lane_state.wants(kind, now).map(|from| ReferenceRead {
                    target,
                    kind,
                    from,
                    newest: false,
                }));
            }
            wanted.extend(ScanKind::ALL.into_iter().filter_map(|kind| lane_state.wants_newest(kind, now)));
        });
        wanted
    }

    /// Returns the targets whose oldest references need an age check, each with where to start and its maximum event age.
    #[must_use]
    pub fn wants_aged(&mut self, now: Millis) -> Vec<(Uid, Sequence, u64)> {
        self.lane_states.activate_due(now);
        let wants =
            self.lane_states.active_from(Uid(0)).filter(|lane_state| lane_state.age_at().is_some_and(|at| at <= now));
        wants
            .map(|lane_state| (lane_state.target.uid, lane_state.age_cursor, lane_state.target.limits.age_ms))
            .collect()
    }

    /// Loads expired references, oldest first. Others may follow from `next`.
    pub fn aged(&mut self, target: Uid, rows: &[PendingDelivery], next: Option<Sequence>, now: Millis) {
        self.note_references(target, rows);
        if let Some(lane_state) = self.lane_states.get_mut(&target) {
            lane_state.load_aged(rows, next, now);
        }
    }

    /// Returns how many more references a lane may load.
    #[must_use]
    pub fn reference_room(&self, read: ReferenceRead) -> usize {
        self.lane_states.get(&read.target).map_or(0, |lane_state| lane_state.reference_room(read.kind))
    }

    /// Whether a reference would be loaded now.
    #[must_use]
    pub fn is_wanted(&self, read: ReferenceRead, pending: &PendingDelivery, now: Millis) -> bool {
        self.lane_states.get(&read.target).is_some_and(|lane_state| lane_state.should_load(read.kind, pending, now))
    }

    /// Loads references in order. `next` is where reading continues, or `None` at the end.
    pub fn references(&mut self, read: ReferenceRead, rows: &[PendingDelivery], next: Option<Sequence>, now: Millis) {
        self.note_references(read.target, rows);
        if let Some(lane_state) = self.lane_states.get_mut(&read.target) {
            lane_state.load(read.kind, rows, next, now);
        }
    }

    fn note_references(&mut self, target: Uid, sorted: &[PendingDelivery]) {
        // The last leader's progress on the backlog of a pause is not stored, so assume that it made some until the end.
        // References that are skipped come without their time.
        let oldest = sorted.iter().find(|pending| pending.accepted > Millis(0));
        if let Some((lane_state, oldest)) = self.lane_states.get_mut(&target).zip(oldest) {
            lane_state.lane.catch_up(oldest.accepted, self.began);
        }
        self.last_referenced = self.last_referenced.max(sorted.last().map_or(Sequence(0), |last| last.sequence));
    }

    /// Returns the next attempt, whose outcome the caller must report. Returns `None` if nothing is due or too many
    /// deliveries are unconfirmed.
    ///
    /// `gate` enforces rate limits shared between lanes. It takes a token, or returns the milliseconds until one is
    /// available.
    pub fn next(&mut self, now: Millis, gate: impl FnMut(Uid, Priority) -> Result<(), u64>) -> Option<AttemptStart> {
        self.lane_states.activate_due(now);
        let start = self.next_of_active(now, gate);
        if start.is_none() {
            self.lane_states.deactivate_waiting(now);
        }
        start
    }

    fn next_of_active(
        &mut self,
        now: Millis,
        mut gate: impl FnMut(Uid, Priority) -> Result<(), u64>,
    ) -> Option<AttemptStart> {
        loop {
            let capacity = self.capacity();
            let may = |lane_state: &LaneState| {
                // INVARIANT DL-2: no attempt starts while the limit of unconfirmed deliveries is reached.
                let starts = capacity.of(lane_state) > 0 && lane_state.starts_at(now).is_some_and(|at| at <= now);
                let has_expired = || lane_state.lane.expires_at().is_some_and(|at| at <= now);
                starts && !lane_state.gone && !has_expired() && self.is_within_share(lane_state)
            };
            // Round robin, so that a long lane does not starve the others.
            let uid = self.lane_states.active_from(self.turn).find(|lane_state| may(lane_state))?.target.uid;
            self.turn = Uid(uid.0 + 1);
            let lane_state = self.lane_states.get_mut(&uid)?;
            let priority = lane_state.lane.priority(now);
            if let Err(wait_ms) = gate(uid, priority) {
                lane_state.lane.hold(priority, now.plus(wait_ms.max(1)));
                continue;
            }
            let pending = lane_state.lane.next(now)?;
            let start = AttemptStart { target: uid, sequence: pending.sequence, attempt: pending.attempts };
            let by_account = if lane_state.target.limits.is_forwarder {
                self.forwarded.open.insert((uid, pending.sequence));
                &mut self.forwarded_by_account
            } else {
                self.open += 1;
                &mut self.open_by_account
            };
            if let Some((account, _)) = lane_state.target.limits.owner {
                by_account.add(start, account);
            }
            return Some(start);
        }
    }

    /// Cancels pending deliveries to deleted targets, within the unconfirmed limit.
    pub fn cancel_gone(&mut self) {
        let gone: Vec<Uid> = self
            .lane_states
            .active_from(Uid(0))
            .filter(|lane_state| lane_state.gone)
            .map(|lane_state| lane_state.target.uid)
            .collect();
        let mut capacity = self.capacity().without_attempts();
        for target in gone {
            let Some(lane_state) = self.lane_states.get_mut(&target) else { continue };
            let waiting = lane_state.lane.waiting_last_first().map(|pending| pending.sequence);
            let held: Vec<Sequence> = waiting.take(capacity.of(lane_state)).collect();
            for sequence in &held {
                capacity.take_one(lane_state);
                lane_state.lane.forget(*sequence);
            }
            for sequence in held {
                self.end(target, sequence, FinalStatus::Cancelled, "target-gone");
            }
        }
    }

    /// Removes and returns waiting deliveries that were given up or, within the unconfirmed limit, are too old.
    pub fn expired(&mut self, now: Millis) -> Vec<DeadDelivery> {
        let mut capacity = self.capacity().without_attempts();
        let mut dead = self.take_given_up();
        self.lane_states.for_each_due(now, |lane_state| {
            while capacity.of(lane_state) > 0
                && !lane_state.gone
                && let Some(pending) = lane_state.lane.expire(now)
            {
                capacity.take_one(lane_state);
                let PendingDelivery { sequence, attempts, .. } = pending;
                let (code, message) = expiry_error(lane_state, &pending);
                let (target, exhausted) = (lane_state.target.uid, Some(ExhaustedLimit::Age));
                dead.push(DeadDelivery { target, sequence, code, message, attempts, exhausted, undecryptable: false });
            }
        });
        dead
    }

    /// Returns when [`GroupDeliveryState::next`], [`GroupDeliveryState::expired`] or [`GroupDeliveryState::wants_references`] may next have work, or `None` if no
    /// timer is needed.
    #[must_use]
    pub fn wake_at(&self, now: Millis) -> Option<Millis> {
        let capacity = self.capacity();
        let lanes = self.lane_states.active_from(Uid(0)).filter(|lane_state| capacity.of(lane_state) > 0);
        let starts_at = |lane_state: &LaneState| lane_state.starts_at(now).filter(|_| self.is_within_share(lane_state));
        let lanes = lanes.flat_map(|lane_state| [starts_at(lane_state), lane_state.lane.expires_at()]).flatten();
        let rest = self
            .lane_states
            .active_from(Uid(0))
            .flat_map(|lane_state| [lane_state.rescan_at(), lane_state.age_at()])
            .flatten();
        lanes.chain(rest).chain(self.lane_states.next_timer()).min()
    }

    /// Whether a proposal is needed now or soon: to record outcomes, park deliveries, advance the watermark or detach a
    /// lagging lane.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        let news = !self.ended.is_empty() || !self.dead.is_empty() || self.next_watermark().is_some();
        news || !self.window.is_empty() || self.lane_states.values().any(LaneState::is_busy)
    }

    /// Returns the number of outcomes not yet proposed.
    #[must_use]
    pub fn waiting_outcomes(&self) -> usize {
        self.ended.len() + self.dead.len()
    }

    /// Records the outcome of an attempt from [`GroupDeliveryState::next`]. Returns the delivery if it now needs a dead letter.
    pub fn report(
        &mut self,
        start: AttemptStart,
        attempted: AttemptOutcome,
        now: Millis,
        random_value: u64,
    ) -> Option<DeadDelivery> {
        self.close(start);
        if attempted == AttemptOutcome::Settled {
            self.end_committed(start.target);
        }
        let AttemptStart { target, sequence, .. } = start;
        let lane_state = self.lane_states.get_mut(&target)?;
        if let AttemptOutcome::Failed { code, message, .. }
        | AttemptOutcome::Unreachable { code, message, .. }
        | AttemptOutcome::Refused { code, message } = &attempted
        {
            lane_state.last_failure = Some((*code, message.stored()));
        }
        let (code, message) = lane_state.last_failure.clone().unwrap_or((DeadLetterCode::Unknown, String::new()));
        match lane_state.lane.report(sequence, report_of(&attempted), now, random_value)? {
            RetryDecision::Done => {
                match attempted {
                    AttemptOutcome::Settled => self.release(target, sequence),
                    AttemptOutcome::Cancelled => self.end(target, sequence, FinalStatus::Cancelled, "target-gone"),
                    _ => self.end(target, sequence, FinalStatus::Delivered, ""),
                }
                None
            }
            // Nothing about the delivery has changed, so nothing is written.
            RetryDecision::Retry { .. } if matches!(attempted, AttemptOutcome::Unreachable { .. }) => {
                lane_state.why = DetachReason::Failing;
                None
            }
            RetryDecision::Retry { attempts, due } => {
                lane_state.newest.loaded.remove(&sequence);
                lane_state.newest_retries.loaded.remove(&sequence);
                let due_ms = due.0;
                if let AttemptOutcome::Forbidden { scope, message, .. } = attempted {
                    lane_state.refuse(
                        scope,
                        message,
                        OwedRow { sequence: sequence.0, attempts, due_ms, fault: String::new() },
                    );
                    return None;
                }
                let key = matches!(attempted, AttemptOutcome::NoKey { .. });
                let held = key || matches!(attempted, AttemptOutcome::Postponed { .. });
                lane_state.why = if key { DetachReason::Key } else { DetachReason::Failing };
                let fault = if held { DeadLetterCode::InternalError } else { code }.as_str().to_owned();
                lane_state.parks.insert(sequence, OwedRow { sequence: sequence.0, attempts, due_ms, fault });
                None
            }
            RetryDecision::Dead { attempts, exhausted } => {
                let (code, message, undecryptable) = match attempted {
                    AttemptOutcome::Undecryptable => {
                        (DeadLetterCode::InternalError, "the stored event cannot be decrypted".to_owned(), true)
                    }
                    _ => (code, message, false),
                };
                Some(DeadDelivery { target, sequence, code, message, attempts, exhausted, undecryptable })
            }
        }
    }

    /// Returns when a delivery is due again, right after [`GroupDeliveryState::report`] has planned its retry.
    #[must_use]
    pub fn planned_retry(&self, start: AttemptStart) -> Option<Millis> {
        Some(Millis(self.lane_states.get(&start.target)?.parks.get(&start.sequence)?.due_ms))
    }

    /// Takes back an attempt from [`GroupDeliveryState::next`] that did not call its target. It is due again at once.
    pub fn withdraw(&mut self, start: AttemptStart, now: Millis) {
        self.close(start);
        if let Some(lane_state) = self.lane_states.get_mut(&start.target) {
            lane_state.lane.report(start.sequence, AttemptReport::Forbidden { wait_ms: None }, now, 0);
        }
    }

    /// Queues a dead letter for the next proposal.
    pub fn dead_letter(&mut self, letter: DeadLetter) {
        if let Some(lane_state) = self.lane_states.get_mut(&Uid(letter.target)) {
            lane_state.parks.remove(&Sequence(letter.sequence));
            self.is_urgent |= lane_state.awaited.contains(&Sequence(letter.sequence));
            if lane_state.target.limits.is_forwarder {
                self.forwarded.ended.insert((Uid(letter.target), Sequence(letter.sequence)));
            }
        }
        self.dead.push_back(letter);
    }

    fn end(&mut self, target: Uid, sequence: Sequence, terminal: FinalStatus, reason: &str) {
        self.ended.push(outcome(sequence, target, terminal, reason));
        if let Some(lane_state) = self.lane_states.get_mut(&target) {
            lane_state.settling.insert(sequence);
            self.is_urgent |= lane_state.awaited.contains(&sequence);
            if lane_state.target.limits.is_forwarder {
                self.forwarded.ended.insert((target, sequence));
            }
        }
        self.release(target, sequence);
    }

    /// Removes a delivery from its lane and from the window.
    fn release(&mut self, target: Uid, sequence: Sequence) {
        if let Some(lane_state) = self.lane_states.get_mut(&target) {
            lane_state.remove(sequence);
        }
        self.remove_from_window(target, sequence);
    }

    /// Removes a delivery from the window, so that it no longer holds back the watermark.
    fn remove_from_window(&mut self, target: Uid, sequence: Sequence) {
        if let Some(above) = self.window.get_mut(&sequence) {
            if let Ok(position) = above.outstanding.binary_search(&target) {
                above.outstanding.remove(position);
                self.outstanding -= 1;
            }
            if above.outstanding.is_empty() {
                self.window.remove(&sequence);
            }
        }
    }

    /// Returns the watermark to propose, if it is above the committed one.
    // INVARIANT DL-3: the watermark never passes an event with a delivery that is neither finished nor stored as a
    // reference.
    fn next_watermark(&self) -> Option<Sequence> {
        let first = self.window.first_key_value().map(|(first, _)| *first);
        let watermark = first.unwrap_or(Sequence(self.followed.0 + 1));
        (watermark > self.watermark).then_some(watermark)
    }
}

/// Returns the error code and message for an expired delivery.
fn expiry_error(lane_state: &LaneState, pending: &PendingDelivery) -> (DeadLetterCode, String) {
    let attempts = pending.attempts;
    if let Some(why) = lane_state.refusal(pending) {
        return (DeadLetterCode::NoPermissions, why.to_owned());
    }
    // A forwarder's failures are those of the whole lane, and are not counted as attempts.
    let is_waiting = lane_state.target.limits.is_forwarder && lane_state.lane.is_breaker_open();
    match &lane_state.last_failure {
        Some((code, message)) if attempts > 0 || is_waiting => (*code, message.clone()),
        Some((code, _)) => (
            DeadLetterCode::Unknown,
            format!("it grew too old before an attempt; its target failed with {}", code.as_str()),
        ),
        None => (DeadLetterCode::Unknown, "it grew too old before an attempt".to_owned()),
    }
}

fn outcome(sequence: Sequence, target: Uid, terminal: FinalStatus, reason: &str) -> Outcome {
    Outcome { sequence: sequence.0, target: target.0, terminal: terminal.into(), reason: reason.to_owned() }
}

fn report_of(attempted: &AttemptOutcome) -> AttemptReport {
    match attempted {
        AttemptOutcome::Accepted | AttemptOutcome::Settled | AttemptOutcome::Cancelled => AttemptReport::Delivered,
        AttemptOutcome::Failed { retry_after_ms, quiet_ms, .. } => {
            AttemptReport::Failed { retry_after_ms: *retry_after_ms, quiet_ms: *quiet_ms }
        }
        AttemptOutcome::Unreachable { retry_after_ms, .. } => {
            AttemptReport::Unreachable { retry_after_ms: *retry_after_ms }
        }
        AttemptOutcome::NoKey { .. } | AttemptOutcome::Postponed { .. } => AttemptReport::Held,
        AttemptOutcome::Forbidden { scope: DeliveryScope::Lane, .. } => AttemptReport::Forbidden { wait_ms: None },
        AttemptOutcome::Forbidden { scope: DeliveryScope::Single, .. } => {
            AttemptReport::Forbidden { wait_ms: Some(PERMISSION_CHECK_MS) }
        }
        AttemptOutcome::Refused { .. } | AttemptOutcome::Undecryptable => AttemptReport::Refused,
    }
}

#[cfg(test)]
mod tests;
