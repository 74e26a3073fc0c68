//! Test harness: the real state machine on in-memory rows, scripted targets and a synchronous dispatcher.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use bascule_model::rate::Bucket;
use bascule_model::uid::ControlIndex;
use bascule_ports::shard_observer::AppliedEntries;
use bascule_statemachine::codec::shard::{Append, Command, Entry, Event, Kind, OrderStamp, Stamp};
use bascule_statemachine::key::Range;
use bascule_statemachine::overlay::{InMemory, Overlay};
use bascule_statemachine::shard::reply::{Effect, Reply};
use bascule_statemachine::shard::{self, read};
use bascule_statemachine::table_ids::Table;

use super::super::*;
use crate::limits::LANE_HELD_LIMIT_DELIVERIES;
use crate::loader::{self, LoadProgress, Lookup};
use crate::new_heads::NewHeads;
use crate::pacing::LaneLimits;
use crate::read_ahead::ReadAhead;
use crate::recent_events::RecentEvents;

pub(super) const TARGETS: [u64; 3] = [11, 12, 21];

/// How a target responds to an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Accepts,
    Fails,
    Half,
    Refuses,
    Hangs,
    /// Fails every fiftieth event and accepts the others.
    Poisoned,
    /// A policy denies every event.
    Forbidden,
    /// A policy denies every fiftieth event, and the target accepts the others.
    Picky,
    /// The link to its region is down.
    Unreachable,
    /// Accepts after this many milliseconds.
    Delayed(u64),
    /// What an attempt that was started as `Delayed` does.
    AcceptsAt(Millis),
    /// The target is up. The events up to this sequence number fail after a delay, and it accepts later ones.
    FailsUpTo {
        last: u64,
        after_ms: u64,
    },
    /// What the attempt of such an event does.
    FailsAt(Millis),
}

/// The target that takes batches.
const BATCH_TARGET: u64 = 21;

/// The targets of each rule, and for some targets whether they are paused and when they were last resumed. The last
/// field is the target that is a forwarder.
struct Rules(BTreeMap<u64, Vec<u64>>, BTreeMap<u64, (bool, Millis)>, Option<u64>);

impl Rules {
    fn of(&self, rule: u64, target: u64) -> LaneTarget {
        let (paused, resumed) = self.1.get(&target).copied().unwrap_or_default();
        let limits = match self.2 == Some(target) {
            true => LaneLimits::forwarder(14 * 24 * 3_600_000),
            false => LaneLimits::new(LANE_HELD_LIMIT_DELIVERIES, 64),
        };
        let batch = if target == BATCH_TARGET { 10 } else { limits.batch };
        let limits = LaneLimits { paused, resumed, retry_asked: resumed, batch, ..limits };
        LaneTarget { uid: Uid(target), rule: Uid(rule), created_at: ControlIndex(1), limits }
    }
}

impl Lookup for Rules {
    fn index(&self) -> ControlIndex {
        ControlIndex(1)
    }

    fn targets_of(&self, rule: Uid) -> Option<Vec<LaneTarget>> {
        let targets = self.0.get(&rule.0)?;
        Some(targets.iter().map(|target| self.of(rule.0, *target)).collect())
    }

    fn target(&self, uid: Uid) -> Option<LaneTarget> {
        let (rule, _) = self.0.iter().find(|(_, targets)| targets.contains(&uid.0))?;
        Some(self.of(*rule, uid.0))
    }

    fn ordered_with(&self, uid: Uid) -> Vec<Uid> {
        vec![uid]
    }
}

fn refused(scope: DeliveryScope) -> AttemptOutcome {
    AttemptOutcome::Forbidden { scope, index: ControlIndex(1), message: "not this".to_owned() }
}

pub(super) struct World {
    pub(super) delivery_state: GroupDeliveryState,
    pub(super) unconfirmed_limit: usize,
    pub(super) loses_answers: bool,
    pub(super) most_held: usize,
    pub(super) frame: Bytes,
    /// The ordering key of new events, which makes all their targets ordered.
    pub(super) key: Option<u128>,
    heads: NewHeads,
    /// The forwarder's events per second.
    pub(super) rate: Option<u32>,
    bucket: Bucket,
    /// The events that the forwarder has delivered, in order.
    pub(super) forwarded: Vec<Sequence>,
    pub(super) proposals: usize,
    rows: InMemory,
    rules: Rules,
    modes: BTreeMap<u64, Mode>,
    now: Millis,
    unread: bool,
    recent: RecentEvents,
    /// The number of events that were loaded without reading their rows.
    pub(super) from_memory: usize,
    open: Vec<(AttemptStart, Mode)>,
    taken: BTreeMap<(Uid, Sequence), usize>,
    pending: BTreeSet<(u64, u64)>,
    attempts: BTreeMap<u64, usize>,
    next_commands: Millis,
    random: u64,
    /// Targets that the dispatcher's permission check denies.
    forbidden: BTreeSet<u64>,
    /// The number of dead letters per error code.
    codes: BTreeMap<DeadLetterCode, usize>,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let unconfirmed_limit = 256;
        Self {
            delivery_state: GroupDeliveryState::new(unconfirmed_limit, Sequence(1), Millis(0)),
            unconfirmed_limit,
            loses_answers: false,
            most_held: 0,
            frame: Bytes::new(),
            key: None,
            heads: NewHeads::default(),
            rate: None,
            bucket: Bucket::default(),
            forwarded: Vec::new(),
            proposals: 0,
            rows: InMemory::default(),
            rules: Rules(BTreeMap::from([(10, vec![11, 12]), (20, vec![21])]), BTreeMap::new(), None),
            modes: TARGETS.into_iter().map(|target| (target, Mode::Accepts)).collect(),
            now: Millis(1_000),
            unread: true,
            recent: RecentEvents::default(),
            from_memory: 0,
            open: Vec::new(),
            taken: BTreeMap::new(),
            pending: BTreeSet::new(),
            attempts: BTreeMap::new(),
            next_commands: Millis(0),
            random: seed ^ 0x9e37_79b9_7f4a_7c15,
            forbidden: BTreeSet::new(),
            codes: BTreeMap::new(),
        }
    }

    /// Returns the next number from a seeded xorshift generator.
    pub(super) fn next_random(&mut self) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    pub(super) fn mode(&mut self, target: u64, mode: Mode) {
        self.modes.insert(target, mode);
    }

    /// Makes a target the forwarder.
    pub(super) fn forward(&mut self, target: u64) {
        self.rules.2 = Some(target);
    }

    /// Denies deliveries to the target from the next permission check.
    pub(super) fn forbid(&mut self, target: u64) {
        self.forbidden.insert(target);
    }

    /// Changes the target's permissions to allow deliveries.
    pub(super) fn allow(&mut self, target: u64) {
        self.forbidden.remove(&target);
        self.delivery_state.permissions_changed(Uid(target), self.now);
    }

    pub(super) fn set_paused(&mut self, target: u64, paused: bool) {
        let pause = self.rules.1.entry(target).or_default();
        if pause.0 != paused {
            *pause = (paused, if paused { pause.1 } else { self.now });
            self.look_again();
        }
    }

    /// Lets the attempts that hang succeed.
    pub(super) fn accept_open(&mut self) {
        self.open.iter_mut().for_each(|(_, mode)| *mode = Mode::Accepts);
        self.finish_attempts();
    }

    fn permit(&mut self) {
        for target in TARGETS {
            // Mimic the dispatcher's permission check, which reevaluates a denial after any change.
            let refuses = self.modes[&target] == Mode::Forbidden;
            if self.forbidden.contains(&target) {
                self.delivery_state.permit(Uid(target), Err("the role is gone".to_owned()));
            } else if !refuses {
                self.delivery_state.permit(Uid(target), Ok(()));
            }
        }
    }

    pub(super) fn advance(&mut self, ms: u64) {
        self.now = self.now.plus(ms);
    }

    fn apply(&mut self, commands: Vec<Command>) -> Vec<Reply> {
        let entry = Entry { time_ms: self.now.0, only_in_term: 0, commands };
        let mut overlay = Overlay::over(&self.rows);
        let applied = shard::apply(&mut overlay, 1, &entry).unwrap();
        let batch = overlay.into_batch();
        self.rows.write(batch);
        let (effects, events) = (applied.effects.clone(), vec![applied.events]);
        self.recent.applied(AppliedEntries { effects, events, bytes: self.frame.len(), facts: Vec::new() });
        for effect in applied.effects {
            match effect {
                Effect::Appended { last, .. } => {
                    self.unread = true;
                    self.delivery_state.appended(last);
                }
                Effect::Head { target, sequence, news } => self.heads.add(target, sequence, news),
                Effect::RefsAdded { target } => {
                    let known = self.rules.target(target);
                    self.delivery_state.references_added(target, known);
                }
                _ => {}
            }
        }
        applied.replies
    }

    /// Appends an event that matches the given rules, ignoring deleted ones.
    pub(super) fn append(&mut self, rules: &[u64]) {
        let rules: Vec<u64> = rules.iter().copied().filter(|rule| self.rules.0.contains_key(rule)).collect();
        let id = Bytes::copy_from_slice(&u128::from(self.next_random()).to_be_bytes());
        let targets = rules.iter().flat_map(|rule| self.rules.0[rule].clone()).collect();
        let order = self.key.map(|key| {
            Box::new(OrderStamp { key: key.to_be_bytes().to_vec().into(), targets, ..OrderStamp::default() })
        });
        let stamp = Stamp { control_index: 1, rules: rules.as_slice().into(), order, ..Stamp::default() };
        let event =
            Event { event_id: id.clone(), arrival_id: id, bus: 5, stamp: Some(stamp), frame: self.frame.clone() };
        let replies = self.apply(vec![Command {
            kind: Some(Kind::Append(Append {
                events: vec![event],
                token: None,
                origin: None,
                guards: None,
                defers_index: true,
            })),
        }]);
        let [Reply::Appended(sequences)] = replies.as_slice() else { panic!("{replies:?}") };
        for rule in &rules {
            for target in self.rules.0.get(rule).into_iter().flatten() {
                self.pending.insert((*target, sequences[0].0));
            }
        }
    }

    pub(super) fn remove(&mut self, target: u64) {
        self.rules.0.values_mut().for_each(|targets| targets.retain(|other| *other != target));
        self.look_again();
    }

    pub(super) fn remove_rule(&mut self, rule: u64) {
        self.rules.0.remove(&rule);
        self.look_again();
    }

    fn look_again(&mut self) {
        for uid in self.delivery_state.targets().collect::<Vec<_>>() {
            let target = self.rules.target(uid);
            self.delivery_state.update_target(uid, target);
        }
    }

    /// Discards all in-memory state. Attempts in flight may have been delivered.
    pub(super) fn crash(&mut self) {
        for (start, mode) in std::mem::take(&mut self.open) {
            if self.next_random() & 1 == 0 && mode == Mode::Accepts {
                *self.taken.entry((start.target, start.sequence)).or_default() += 1;
            }
        }
        self.recent = RecentEvents::default();
        self.delivery_state = loader::begin(&self.rows, &self.rules, self.unconfirmed_limit, self.now).unwrap();
        self.unread = true;
    }

    /// Runs one dispatcher cycle at the current time.
    pub(super) fn step(&mut self) {
        for _ in 0..200 {
            self.permit();
            let more = self.read();
            self.delivery_state.cancel_gone();
            for dead in self.delivery_state.expired(self.now) {
                self.bury(&dead);
            }
            let mut started = false;
            while let Some(start) = self.next() {
                started = true;
                let mode = match self.modes[&start.target.0] {
                    Mode::Delayed(ms) => Mode::AcceptsAt(self.now.plus(ms)),
                    Mode::FailsUpTo { last, .. } if start.sequence.0 > last => Mode::Accepts,
                    Mode::FailsUpTo { after_ms, .. } => Mode::FailsAt(self.now.plus(after_ms)),
                    mode => mode,
                };
                *self.attempts.entry(start.target.0).or_default() += 1;
                self.open.push((start, mode));
            }
            assert!(self.delivery_state.unconfirmed() <= self.unconfirmed_limit, "DL-2");
            let overlooked = self.delivery_state.lane_states.overlooked(self.now);
            assert!(overlooked.is_none(), "DL-5: {overlooked:?}");
            let held = self.delivery_state.window.len()
                + self.delivery_state.lane_states.values().map(|lane_state| lane_state.held.len()).sum::<usize>();
            self.most_held = self.most_held.max(held);
            self.finish_attempts();
            let full = self.delivery_state.waiting_outcomes() >= self.unconfirmed_limit / 2;
            if full || self.now >= self.next_commands {
                self.commands();
                self.next_commands = self.now.plus(250);
            }
            if !more && !started {
                return;
            }
        }
    }

    fn next(&mut self) -> Option<AttemptStart> {
        let gate = |target: Uid, _| match self.rate.filter(|_| self.rules.2 == Some(target.0)) {
            Some(rate) => self.bucket.take(rate, 1, self.now.0).map_err(|wait_us| wait_us.div_ceil(1_000)),
            None => Ok(()),
        };
        self.delivery_state.next(self.now, gate)
    }

    fn read(&mut self) -> bool {
        for event in loader::recent(std::mem::take(&mut self.recent), &self.rules, &mut self.delivery_state).unwrap() {
            assert_eq!(read::pending_events(&self.rows, event.sequence, 1).unwrap(), [event], "DL-4");
            self.from_memory += 1;
        }
        for aged in self.delivery_state.wants_aged(self.now) {
            loader::aged(&self.rows, &mut self.delivery_state, aged, self.now).unwrap();
        }
        let wanted = self.delivery_state.wants_references(self.now);
        let (mut more, ahead) = (false, &mut ReadAhead::default());
        if self.unread && self.delivery_state.wants_events().is_some() {
            match loader::events(&self.rows, &self.rules, &mut self.delivery_state, ahead).unwrap() {
                LoadProgress::End => self.unread = false,
                LoadProgress::More => more = true,
                LoadProgress::NeedsView(_) => unreachable!("the lookup is never behind"),
            }
        }
        self.heads.load((&self.rows, &self.rules), &mut self.delivery_state, ahead, self.now).unwrap();
        more |= !self.heads.is_empty();
        for wanted in wanted {
            let read = loader::references(&self.rows, &self.rules, &mut self.delivery_state, ahead, wanted, self.now);
            more |= read.unwrap() == LoadProgress::More;
        }
        more
    }

    fn finish_attempts(&mut self) {
        for (start, mode) in std::mem::take(&mut self.open) {
            let random_value = self.next_random();
            // The attempt was still waiting for its call when the target was paused.
            if random_value & 2 == 0 && self.rules.1.get(&start.target.0).is_some_and(|(paused, _)| *paused) {
                self.delivery_state.withdraw(start, self.now);
                continue;
            }
            // The attempt detects a denial that the dispatcher has not seen yet.
            let mode = if self.forbidden.contains(&start.target.0) { Mode::Forbidden } else { mode };
            let attempted = match mode {
                // The attempt hangs until the target's mode changes.
                Mode::Hangs if self.modes[&start.target.0] == Mode::Hangs => {
                    self.open.push((start, mode));
                    continue;
                }
                Mode::AcceptsAt(at) | Mode::FailsAt(at) if self.now < at => {
                    self.open.push((start, mode));
                    continue;
                }
                Mode::Accepts | Mode::AcceptsAt(_) => AttemptOutcome::Accepted,
                Mode::Unreachable => AttemptOutcome::unreachable(DeadLetterCode::ConnectionFailure, String::new()),
                Mode::Half if random_value & 1 == 0 => AttemptOutcome::Accepted,
                Mode::Poisoned if start.sequence.0 % 50 != 0 => AttemptOutcome::Accepted,
                Mode::Picky if start.sequence.0 % 50 != 0 => AttemptOutcome::Accepted,
                Mode::Forbidden => refused(DeliveryScope::Lane),
                Mode::Picky => refused(DeliveryScope::Single),
                Mode::Refuses => AttemptOutcome::refused(DeadLetterCode::SdkClientError, String::new()),
                _ => AttemptOutcome::Failed {
                    code: DeadLetterCode::Timeout,
                    message: String::new().into(),
                    retry_after_ms: None,
                    quiet_ms: 0,
                },
            };
            if attempted == AttemptOutcome::Accepted {
                self.forwarded.extend((self.rules.2 == Some(start.target.0)).then_some(start.sequence));
                *self.taken.entry((start.target, start.sequence)).or_default() += 1;
            }
            if let Some(dead) = self.delivery_state.report(start, attempted, self.now, random_value) {
                self.bury(&dead);
            }
        }
    }

    fn bury(&mut self, dead: &DeadDelivery) {
        *self.codes.entry(dead.code).or_default() += 1;
        let letter = DeadLetter { sequence: dead.sequence.0, target: dead.target.0, ..DeadLetter::default() };
        self.delivery_state.dead_letter(letter);
    }

    fn commands(&mut self) {
        for target in self.delivery_state.wants_checks(self.now) {
            let error = (self.modes[&target.0] == Mode::Fails).then_some(DeadLetterCode::ConnectionFailure);
            self.delivery_state.checked(target, error, self.now);
        }
        let commands = self.delivery_state.commands(self.now);
        if commands.is_empty() {
            return;
        }
        self.proposals += 1;
        let lost = if self.loses_answers { self.next_random() % 4 } else { 3 };
        match lost {
            0 => self.delivery_state.requeue_commands(),
            1 => {
                self.apply(commands);
                self.delivery_state.requeue_commands();
            }
            _ => {
                let replies = self.apply(commands);
                self.delivery_state.handle_replies(&replies, self.now).unwrap();
            }
        }
    }

    fn table(&self, table: Table) -> usize {
        shard::with_pages::scan(&self.rows, &Range::all(table, []), usize::MAX).unwrap().len()
    }

    pub(super) fn watermark(&self) -> u64 {
        read::meta(&self.rows).unwrap().watermark
    }

    pub(super) fn lanes(&self) -> usize {
        self.table(Table::Lanes)
    }

    /// Returns the stored reason why a target's lane is detached, if it is.
    pub(super) fn why(&self, target: u64) -> Option<DetachReason> {
        read::lane(&self.rows, Uid(target)).unwrap().map(|lane| lane.why())
    }

    pub(super) fn codes(&self) -> Vec<(DeadLetterCode, usize)> {
        self.codes.iter().map(|(code, count)| (*code, *count)).collect()
    }

    pub(super) fn is_settled(&self) -> bool {
        [Table::Events, Table::Refs, Table::Lanes].iter().all(|table| self.table(*table) == 0) && self.open.is_empty()
    }

    /// Returns the number of duplicate deliveries.
    pub(super) fn repeats(&self) -> usize {
        self.taken.values().map(|takes| takes - 1).sum()
    }

    pub(super) fn attempts_of(&self, target: u64) -> usize {
        self.attempts[&target]
    }

    /// Formats the outcomes per target: delivered, then any dead-lettered or expired (`d`), then any cancelled (`c`).
    pub(super) fn account(&self) -> String {
        let mut told = Vec::new();
        for uid in TARGETS.into_iter().chain([10, 20]) {
            let counts = read::counts(&self.rows, Uid(uid)).unwrap();
            let mut text =
                if TARGETS.contains(&uid) { format!("{uid}:{}", counts.delivered) } else { format!("{uid}:") };
            let plus = if TARGETS.contains(&uid) { "+" } else { "" };
            for (count, letter) in [(counts.dead_lettered + counts.expired, 'd'), (counts.cancelled, 'c')] {
                if count > 0 {
                    text.push_str(&format!("{plus}{count}{letter}"));
                }
            }
            if TARGETS.contains(&uid) || counts.cancelled > 0 {
                told.push(text);
            }
        }
        told.join(" ")
    }

    /// Returns the first inconsistency in the final state, if any.
    pub(super) fn problem(&self) -> Option<String> {
        let mut ended = 0;
        for target in TARGETS {
            let counts = read::counts(&self.rows, Uid(target)).unwrap();
            let dead = counts.dead_lettered + counts.expired;
            let all = counts.delivered + dead + counts.cancelled;
            let pending = self.pending.iter().filter(|(of, _)| *of == target).count() as u64;
            let removed = self.rules.target(Uid(target)).is_none();
            // Counts for a removed target are inexact. Unread events are not counted for it. Its detached lane may also
            // get new references, which are then cancelled.
            if all != pending && !removed {
                return Some(format!("target {target} was owed {pending}, and {all} ended: {counts:?}"));
            }
            let taken = self.taken.keys().filter(|(of, _)| of.0 == target).count() as u64;
            if counts.delivered > taken || taken > pending {
                return Some(format!(
                    "target {target} took {taken} of {pending}, {} are said to be delivered",
                    counts.delivered
                ));
            }
            ended += all;
        }
        let forwarded = &self.delivery_state.forwarded;
        if !forwarded.open.is_empty() || forwarded.ended.len() > self.delivery_state.waiting_outcomes() {
            return Some(format!("deliveries still count as unconfirmed: {forwarded:?}"));
        }
        let meta = read::meta(&self.rows).unwrap();
        if meta.watermark != meta.next_sequence {
            return Some(format!("the watermark stands at {} of {}", meta.watermark, meta.next_sequence));
        }
        (ended == 0 && !self.pending.is_empty()).then(|| "nothing ended".to_owned())
    }
}
