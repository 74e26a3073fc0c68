//! A group leader's in-memory delivery state: events above the watermark, lanes and uncommitted outcomes.
//!
//! In: events, attempt outcomes and command replies, each with the current time.
//! Out: attempts to start, rows to read, commands to propose.
//! Never: does I/O, waits, reads a clock, or moves the watermark past a delivery that is neither finished nor
//! referenced.

mod answers;
mod commands;
mod items;
mod rights;
mod sent;
mod track;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};
use bascule_statemachine::codec::shard::{DeadLetter, Outcome, Owed as OwedRow, Terminal, Why};
use bascule_targets::attempted::{Attempted, Scope};
use bascule_targets::code::Code;

use crate::book::sent::Sent;
use crate::book::track::{Source, Standing, Track};
use crate::limits::{
    LANE_BEHIND_LIMIT_MS, LANE_SHARE_ATTEMPTS, RIGHTS_LOOK_MS, WINDOW_LIMIT_DELIVERIES, WINDOW_LIMIT_EVENTS,
};
use crate::pacing::{Exhausted, Full, Owed, Report, Verdict};

pub use items::{Dead, Start, Target, Wanted};
pub use sent::Unexpected;

/// An event with deliveries that are neither finished nor referenced.
#[derive(Debug)]
struct Above {
    accepted: Millis,
    outstanding: BTreeSet<Uid>,
}

/// The delivery state of one group for one term.
#[derive(Debug)]
pub struct Book {
    unconfirmed_limit: usize,
    tracks: BTreeMap<Uid, Track>,
    window: BTreeMap<Sequence, Above>,
    /// Number of unfinished deliveries in the window.
    outstanding: usize,
    followed: Sequence,
    /// The committed watermark.
    watermark: Sequence,
    ended: Vec<Outcome>,
    dead: VecDeque<DeadLetter>,
    sent: Vec<Sent>,
    open: usize,
    /// The lane whose turn is next.
    turn: Uid,
    /// The start of the term. Lane lag is measured from here at the earliest.
    began: Millis,
}

impl Book {
    /// Creates the state for a term that starts at `now` with the given watermark.
    #[must_use]
    pub fn new(unconfirmed_limit: usize, watermark: Sequence, now: Millis) -> Self {
        Self {
            unconfirmed_limit,
            began: now,
            tracks: BTreeMap::new(),
            window: BTreeMap::new(),
            outstanding: 0,
            followed: Sequence(watermark.0.saturating_sub(1)),
            watermark,
            ended: Vec::new(),
            dead: VecDeque::new(),
            sent: Vec::new(),
            open: 0,
            turn: Uid(0),
        }
    }

    /// Returns the next sequence number to read, or `None` while at capacity.
    #[must_use]
    pub fn wants_events(&self) -> Option<Sequence> {
        let room = self.window.len() < WINDOW_LIMIT_EVENTS && self.outstanding < WINDOW_LIMIT_DELIVERIES;
        let room = room && self.ended.len() < self.unconfirmed_limit;
        room.then_some(Sequence(self.followed.0 + 1))
    }

    /// Adds an event and its pending targets. Finished and referenced deliveries must not be included.
    ///
    /// # Errors
    /// Fails with [`Full`] if a lane has no capacity, which DL-1 rules out. Nothing more may then be committed, or the
    /// delivery would be skipped.
    pub fn event(&mut self, sequence: Sequence, accepted: Millis, targets: &[Target]) -> Result<(), Full> {
        let mut outstanding = BTreeSet::new();
        for target in targets {
            let track = self.tracks.entry(target.uid).or_insert_with(|| Track::new(*target));
            track.retarget(*target);
            // INVARIANT DL-1: a lane has capacity for a full window plus the maximum number of loaded references.
            track.lane.accept(Owed { sequence, accepted, attempts: 0, due: accepted, refused: false })?;
            track.held.insert(sequence, Source::Window);
            outstanding.insert(target.uid);
        }
        self.outstanding += outstanding.len();
        if !outstanding.is_empty() {
            self.window.insert(sequence, Above { accepted, outstanding });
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
        self.ended.push(outcome(sequence, rule, Terminal::Cancelled, "rule-gone"));
    }

    /// Restores a detached lane at the start of a term. `target` is `None` if it was deleted.
    pub fn detached(&mut self, uid: Uid, target: Option<Target>, why: Why) {
        let track = self.track(uid, target);
        track.standing = Standing::Detached;
        track.told = Some(why);
        track.reading = Some(Sequence(0));
    }

    /// Records that a target has unread references. `target` is `None` if it was deleted.
    pub fn references_added(&mut self, uid: Uid, target: Option<Target>) {
        let track = self.track(uid, target);
        // Appends add references in sequence order, and parked ones are already known, so continue after the last one
        // seen.
        if track.reading.is_none() {
            track.reading = Some(Sequence(track.seen.0 + 1));
        }
    }

    /// Returns the targets that have a lane.
    pub fn targets(&self) -> impl Iterator<Item = Uid> + '_ {
        self.tracks.keys().copied()
    }

    /// Updates a target's limits. `None` means that it was deleted, which cancels its pending deliveries.
    pub fn look_again(&mut self, uid: Uid, target: Option<Target>) {
        if self.tracks.contains_key(&uid) {
            self.track(uid, target);
        }
    }

    fn track(&mut self, uid: Uid, target: Option<Target>) -> &mut Track {
        let track = self.tracks.entry(uid).or_insert_with(|| Track::new(target.unwrap_or(Target::gone(uid))));
        match target {
            Some(target) => track.retarget(target),
            None => track.abandon(),
        }
        track
    }

    /// Returns the references to read now. Pass each result to [`Book::references`].
    pub fn wants_references(&mut self, now: Millis) -> Vec<Wanted> {
        let wants = self
            .tracks
            .values_mut()
            .filter_map(|track| track.wants(now).map(|from| Wanted { target: track.target.uid, from }));
        wants.collect()
    }

    /// Returns the targets whose oldest references need an age check, with each target's maximum event age.
    #[must_use]
    pub fn wants_aged(&self, now: Millis) -> Vec<(Uid, u64)> {
        let wants = self.tracks.values().filter(|track| track.age_at().is_some_and(|at| at <= now));
        wants.map(|track| (track.target.uid, track.target.limits.age_ms)).collect()
    }

    /// Loads expired references, oldest first. `more` is true if others may follow.
    pub fn aged(&mut self, target: Uid, rows: &[Owed], more: bool, now: Millis) {
        if let Some(track) = self.tracks.get_mut(&target) {
            track.load_aged(rows, more, now);
        }
    }

    /// Whether a reference that is due at `due` would be loaded now.
    #[must_use]
    pub fn is_wanted(&self, target: Uid, due: Millis, now: Millis) -> bool {
        self.tracks.get(&target).is_some_and(|track| track.takes_up(due, now))
    }

    /// Loads references in order. `next` is where reading continues, or `None` at the end.
    pub fn references(&mut self, target: Uid, rows: &[Owed], next: Option<Sequence>, now: Millis) {
        if let Some(track) = self.tracks.get_mut(&target) {
            track.load(rows, next, now);
        }
    }

    /// Returns how many deliveries a crash could repeat: those in flight, or finished but not committed.
    #[must_use]
    pub fn unconfirmed(&self) -> usize {
        let sent: usize = self.sent.iter().map(Sent::unconfirmed).sum();
        self.open + self.ended.len() + self.dead.len() + sent
    }

    fn room(&self) -> usize {
        self.unconfirmed_limit.saturating_sub(self.unconfirmed())
    }

    /// Returns the next attempt, whose outcome the caller must report. Returns `None` if nothing is due or too many
    /// deliveries are unconfirmed.
    ///
    /// `gate` enforces rate limits shared between lanes. It takes a token, or returns the milliseconds until one is
    /// available.
    pub fn next(&mut self, now: Millis, mut gate: impl FnMut(Uid) -> Result<(), u64>) -> Option<Start> {
        loop {
            // INVARIANT DL-2: no attempt starts while the limit of unconfirmed deliveries is reached.
            if self.room() == 0 {
                return None;
            }
            // Count only attempts in flight. Uncommitted outcomes clear with the next commit, so they should not
            // throttle a lane.
            let roomy = self.open < self.unconfirmed_limit / 2;
            let may = |track: &Track| {
                let starts = !track.gone && track.starts_at(now).is_some_and(|at| at <= now);
                // Slow lanes share half of the capacity, which leaves the rest for other lanes.
                starts && (roomy || track.lane.open() < LANE_SHARE_ATTEMPTS)
            };
            // Round robin, so that a long lane does not starve the others.
            let mut turns = self.tracks.range(self.turn..).chain(self.tracks.range(..self.turn));
            let (uid, _) = turns.find(|(_, track)| may(track))?;
            let uid = *uid;
            self.turn = Uid(uid.0 + 1);
            let track = self.tracks.get_mut(&uid)?;
            if let Err(wait_ms) = gate(uid) {
                track.lane.hold(now.plus(wait_ms.max(1)));
                continue;
            }
            let owed = track.lane.next(now)?;
            self.open += 1;
            return Some(Start { target: uid, sequence: owed.sequence, attempt: owed.attempts });
        }
    }

    /// Cancels pending deliveries to deleted targets, up to the unconfirmed limit.
    pub fn cancel_gone(&mut self) {
        let gone: Vec<Uid> = self.tracks.values().filter(|track| track.gone).map(|track| track.target.uid).collect();
        for target in gone {
            let room = self.room();
            let Some(track) = self.tracks.get_mut(&target) else { continue };
            let held: Vec<Sequence> = track.lane.waiting_last_first().map(|owed| owed.sequence).take(room).collect();
            for sequence in &held {
                track.lane.forget(*sequence);
            }
            for sequence in held {
                self.end(target, sequence, Terminal::Cancelled, "target-gone");
            }
        }
    }

    /// Removes and returns waiting deliveries that exceed the maximum age, up to the unconfirmed limit.
    pub fn expired(&mut self, now: Millis) -> Vec<Dead> {
        let mut room = self.room();
        let mut dead = Vec::new();
        for track in self.tracks.values_mut().filter(|track| !track.gone) {
            while room > 0
                && let Some(owed) = track.lane.expire(now)
            {
                room -= 1;
                let Owed { sequence, attempts, .. } = owed;
                let (code, message) = too_old(track, &owed);
                let (target, exhausted) = (track.target.uid, Some(Exhausted::Age));
                dead.push(Dead { target, sequence, code, message, attempts, exhausted, undecryptable: false });
            }
        }
        dead
    }

    /// Returns when [`Book::next`], [`Book::expired`] or [`Book::wants_references`] may next have work, or `None` if no
    /// timer is needed.
    #[must_use]
    pub fn wake_at(&self, now: Millis) -> Option<Millis> {
        let blocked = self.room() == 0;
        let lanes = self.tracks.values().filter(|_| !blocked);
        let lanes = lanes.flat_map(|track| [track.starts_at(now), track.lane.expires_at()]).flatten();
        let rest = self.tracks.values().flat_map(|track| [track.rest_at(), track.age_at()]).flatten();
        lanes.chain(rest).min()
    }

    /// Whether there is, or soon will be, something to propose: outcomes, parks, a watermark, a lane that falls behind.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        let news = !self.ended.is_empty() || !self.dead.is_empty() || self.rises().is_some();
        news || !self.window.is_empty() || self.tracks.values().any(Track::is_busy)
    }

    /// Returns the number of outcomes not yet proposed.
    #[must_use]
    pub fn waiting_outcomes(&self) -> usize {
        self.ended.len() + self.dead.len()
    }

    /// Records the outcome of an attempt from [`Book::next`]. Returns the delivery if it now needs a dead letter.
    pub fn report(&mut self, start: Start, attempted: Attempted, now: Millis, chance: u64) -> Option<Dead> {
        self.open = self.open.saturating_sub(1);
        let Start { target, sequence, .. } = start;
        let track = self.tracks.get_mut(&target)?;
        if let Attempted::Failed { code, message, .. } | Attempted::Refused { code, message } = &attempted {
            track.last_failure = Some((*code, message.clone()));
        }
        let (code, message) = track.last_failure.clone().unwrap_or((Code::Unknown, String::new()));
        match track.lane.report(sequence, report_of(&attempted), now, chance)? {
            Verdict::Done => {
                match attempted {
                    Attempted::Settled => self.release(target, sequence),
                    Attempted::Cancelled => self.end(target, sequence, Terminal::Cancelled, "target-gone"),
                    _ => self.end(target, sequence, Terminal::Delivered, ""),
                }
                None
            }
            Verdict::Again { attempts, due } => {
                let due_ms = due.0;
                if let Attempted::Forbidden { scope, message, .. } = attempted {
                    track.refuse(
                        scope,
                        message,
                        OwedRow { sequence: sequence.0, attempts, due_ms, fault: String::new() },
                    );
                    return None;
                }
                let key = matches!(attempted, Attempted::NoKey { .. });
                let held = key || matches!(attempted, Attempted::Held { .. });
                track.why = if key { Why::Key } else { Why::Failing };
                let fault = if held { Code::InternalError } else { code }.word().to_owned();
                track.parks.insert(sequence, OwedRow { sequence: sequence.0, attempts, due_ms, fault });
                None
            }
            Verdict::Dead { attempts, exhausted } => {
                let (code, message, undecryptable) = match attempted {
                    Attempted::Undecryptable => {
                        (Code::InternalError, "the event's frame is not what was sealed".to_owned(), true)
                    }
                    _ => (code, message, false),
                };
                Some(Dead { target, sequence, code, message, attempts, exhausted, undecryptable })
            }
        }
    }

    /// Queues a dead letter for the next proposal.
    pub fn dead_letter(&mut self, letter: DeadLetter) {
        if let Some(track) = self.tracks.get_mut(&Uid(letter.target)) {
            track.parks.remove(&Sequence(letter.sequence));
        }
        self.dead.push_back(letter);
    }

    fn end(&mut self, target: Uid, sequence: Sequence, terminal: Terminal, reason: &str) {
        self.ended.push(outcome(sequence, target, terminal, reason));
        if let Some(track) = self.tracks.get_mut(&target) {
            track.settling.insert(sequence);
        }
        self.release(target, sequence);
    }

    /// Removes a delivery from its lane and from the window.
    fn release(&mut self, target: Uid, sequence: Sequence) {
        if let Some(track) = self.tracks.get_mut(&target) {
            track.let_go(sequence);
        }
        self.unwait(target, sequence);
    }

    /// Removes a delivery from the window, so that it no longer holds back the watermark.
    fn unwait(&mut self, target: Uid, sequence: Sequence) {
        if let Some(above) = self.window.get_mut(&sequence) {
            self.outstanding -= usize::from(above.outstanding.remove(&target));
            if above.outstanding.is_empty() {
                self.window.remove(&sequence);
            }
        }
    }

    /// Returns the watermark to propose, if it is above the committed one.
    // INVARIANT DL-3: the watermark never passes an event with a delivery that is neither finished nor stored as a
    // reference.
    fn rises(&self) -> Option<Sequence> {
        let first = self.window.first_key_value().map(|(first, _)| *first);
        let watermark = first.unwrap_or(Sequence(self.followed.0 + 1));
        (watermark > self.watermark).then_some(watermark)
    }

    /// Returns the targets that have held back the watermark for too long.
    fn late(&self, now: Millis) -> BTreeSet<Uid> {
        let behind_ms = |above: &&Above| now.since(above.accepted.max(self.began));
        let old = self.window.values().take_while(|above| behind_ms(above) > LANE_BEHIND_LIMIT_MS);
        old.flat_map(|above| above.outstanding.iter().copied()).collect()
    }
}

/// Returns the error code and message for an expired delivery.
fn too_old(track: &Track, owed: &Owed) -> (Code, String) {
    let attempts = owed.attempts;
    if let Some(why) = track.refusal(owed) {
        return (Code::NoPermissions, why.to_owned());
    }
    match &track.last_failure {
        Some((code, message)) if attempts > 0 => (*code, message.clone()),
        Some((code, _)) => {
            (Code::Unknown, format!("it grew too old before an attempt; its target failed with {}", code.word()))
        }
        None => (Code::Unknown, "it grew too old before an attempt".to_owned()),
    }
}

fn outcome(sequence: Sequence, target: Uid, terminal: Terminal, reason: &str) -> Outcome {
    Outcome { sequence: sequence.0, target: target.0, terminal: terminal.into(), reason: reason.to_owned() }
}

fn report_of(attempted: &Attempted) -> Report {
    match attempted {
        Attempted::Taken | Attempted::Settled | Attempted::Cancelled => Report::Taken,
        Attempted::Failed { retry_after_ms, quiet_ms, .. } => {
            Report::Failed { retry_after_ms: *retry_after_ms, quiet_ms: *quiet_ms }
        }
        Attempted::NoKey { .. } | Attempted::Held { .. } => Report::Held,
        Attempted::Forbidden { scope: Scope::Lane, .. } => Report::Forbidden { wait_ms: None },
        Attempted::Forbidden { scope: Scope::Single, .. } => Report::Forbidden { wait_ms: Some(RIGHTS_LOOK_MS) },
        Attempted::Refused { .. } | Attempted::Undecryptable => Report::Refused,
    }
}

#[cfg(test)]
mod tests;
