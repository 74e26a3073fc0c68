//! Drives delivery for one group that this node leads. `GroupDeliveryState` makes the decisions; the dispatcher loads
//! rows, starts attempts and proposes commands.
//!
//! In: what apply reports, the view, and the outcomes of attempts.
//! Out: attempts, and commands for the group.
//! Never: an attempt without the group's lease.

mod load;
mod reading;
mod running;

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use bascule_authz::target_authz::DeliveryPermission;
use bascule_model::ambient::PortFuture;
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, GroupId, Uid};
use bascule_routing::quotas::Store;
use bascule_routing::steps::EventKey;
use bascule_statemachine::codec::frame::counted_bytes;
use bascule_statemachine::control;
use bascule_statemachine::ports::propose::ProposeError;
use bascule_statemachine::shard::read::{self, PendingEvent};
use bascule_statemachine::shard::reply::{Reply, StoredIn};
use bascule_statemachine::shard::stored::StoredEvent;
use bascule_targets::kind::MaySend;
use bascule_targets::outcome::{AttemptOutcome, DeliveryScope};
use bascule_view::View;

use self::load::LoadMeter;
use self::running::{EndedAttempt, RunningAttempts};
use crate::attempt::attempt;
use crate::backlog_order::BacklogOrder;
use crate::context::{DeliveryContext, LastRate};
use crate::dead_letter::build_dead_letter;
use crate::delivery_state::{AttemptStart, DeadDelivery, GroupDeliveryState};
use crate::foreign_letters;
use crate::leadership::{ApplySignal, GroupLeadership};
use crate::limits::{
    BUSY_PAUSE_MS, CHECKPOINT_INTERVAL_MS, GROUP_TIME_TOLERANCE_MS, IDLE_LIMIT_MS, INLINE_LIMIT_BYTES,
    RESTART_PAUSE_MAX_MS, RESTART_PAUSE_MS, RETRY_SLOT_WAIT_MS, STOP_LIMIT_MS, VIEW_LIMIT_MS,
};
use crate::loader::{self, Lookup};
use crate::lookup::TargetLookup;
use crate::new_heads::NewHeads;
use crate::pacing::Priority;
use crate::permissions::{PermissionChecker, PermissionUpdate};
use crate::read_ahead::ReadAhead;
use crate::relay;
use crate::retry_slots::RetrySlot;
use crate::step_reporter::StepReporter;
use crate::target_checks::TargetChecks;
use crate::unread_events::UnreadEvents;

/// An error that makes the dispatcher discard its state and reload it.
#[derive(Debug, thiserror::Error)]
enum DispatchError {
    #[error("cannot read the group's tables")]
    Tables(#[from] bascule_statemachine::ports::tables::TableError),
    #[error("cannot load pending deliveries")]
    Reading(#[from] loader::Error),
    #[error("the in-memory delivery state does not match the stored rows")]
    Unexpected(#[from] crate::delivery_state::UnexpectedReply),
    #[error("cannot get the control group's commit index")]
    Barrier(#[from] ProposeError),
    #[error("cannot read the control group's rows")]
    Control(#[from] control::Error),
    #[error("the view did not reach control index `{0}` in time")]
    View(ControlIndex),
}

/// Why a dispatcher run ended.
enum DispatchExit {
    /// The node is stopping, and known outcomes have been written.
    Stopped,
    /// This node's leadership term has ended.
    Deposed,
}

type PendingReplies = PortFuture<'static, Result<Vec<Reply>, ProposeError>>;

/// Dispatches one group's deliveries during one term.
pub(crate) struct Dispatcher {
    context: Arc<DeliveryContext>,
    group: GroupId,
    term: u64,
    signal: Arc<ApplySignal>,
    open_breakers: Arc<Mutex<BTreeSet<Uid>>>,
    leadership: watch::Receiver<BTreeMap<GroupId, GroupLeadership>>,
    stop: watch::Receiver<bool>,
}

/// The state of one dispatcher run.
struct DispatchState {
    delivery_state: GroupDeliveryState,
    lookup: TargetLookup,
    permissions: PermissionChecker,
    checks: TargetChecks,
    steps: StepReporter,
    read_ahead: ReadAhead,
    last_rate: LastRate,
    heads: NewHeads,
    order: BacklogOrder,
    /// Whether there may be unread events.
    unread: bool,
    unread_events: UnreadEvents,
    is_behind: bool,
    load: LoadMeter,
    /// The control index that the view must reach before reading can continue.
    waits: Option<ControlIndex>,
    attempts: RunningAttempts,
    answer: Option<PendingReplies>,
    /// The earliest time for the next proposal.
    next_commands: Millis,
    /// Whether attempts are suspended, for example because leadership is unconfirmed.
    held_back: bool,
    over: CancelAttempts,
    may_send: MaySend,
}

/// When dropped, cancels attempts that have not called their target yet.
#[derive(Default)]
pub(crate) struct CancelAttempts(pub(crate) Arc<AtomicBool>);

impl CancelAttempts {
    fn cancel(&self) {
        self.0.store(true, Ordering::Release);
    }
}

impl Drop for CancelAttempts {
    fn drop(&mut self) {
        self.cancel();
    }
}

impl Dispatcher {
    pub(crate) fn new(
        context: Arc<DeliveryContext>,
        group: GroupId,
        lead: GroupLeadership,
        leadership: watch::Receiver<BTreeMap<GroupId, GroupLeadership>>,
        stop: watch::Receiver<bool>,
    ) -> Self {
        Self {
            context,
            group,
            term: lead.term,
            signal: lead.signal,
            open_breakers: lead.open_breakers,
            leadership,
            stop,
        }
    }

    /// Runs until the term ends or the node stops.
    pub(crate) async fn run(mut self) {
        self.context.attempts.begin_term(self.group, self.context.clock.wall());
        let mut pause_ms = RESTART_PAUSE_MS;
        while self.is_still_leader() && !*self.stop.borrow() {
            match self.run_once().await {
                Ok(DispatchExit::Stopped | DispatchExit::Deposed) => return,
                Err(error) if *self.stop.borrow() => {
                    return tracing::info!(group = %self.group, %error, "delivery was interrupted by the shutdown");
                }
                Err(error) => {
                    let error = &error as &(dyn std::error::Error + 'static);
                    tracing::error!(group = %self.group, term = self.term, error, pause_ms, "delivery failed for this group; reloading its state after a pause");
                    self.context.meters.count_restart();
                }
            }
            let _ = tokio::time::timeout(Duration::from_millis(pause_ms), self.stop.wait_for(|stop| *stop)).await;
            pause_ms = (pause_ms * 2).min(RESTART_PAUSE_MAX_MS);
        }
    }

    fn is_still_leader(&self) -> bool {
        self.leadership.borrow().get(&self.group).is_some_and(|lead| lead.term == self.term)
    }

    /// Returns group time, so that due times mean the same to the next leader.
    fn now(&self) -> Millis {
        self.context.propose.time(self.group, self.term)
    }

    fn lookup(&self, view: Arc<View>) -> TargetLookup {
        let ahead_ms = self.now().since(self.context.clock.wall());
        TargetLookup(view, if ahead_ms > GROUP_TIME_TOLERANCE_MS { ahead_ms } else { 0 })
    }

    async fn begin(&self) -> Result<DispatchState, DispatchError> {
        // Bring the view up to date first, or a new target would be mistaken for a deleted one.
        let index = self.context.propose.control_barrier().await?;
        let index = control::index_of(&*self.context.tables.view(GroupId::CONTROL)?, index)?;
        let view =
            self.context.view_store.reached_within(index, VIEW_LIMIT_MS).await.ok_or(DispatchError::View(index))?;
        let lookup = self.lookup(view);
        let now = self.now();
        // The rows have everything that was reported so far, and an earlier run may have delivered some of it.
        drop(self.signal.take());
        let rows = self.context.tables.view(self.group)?;
        let delivery_state = loader::begin(&*rows, &lookup, self.context.unconfirmed_limit, now)?;
        let (over, context, group, term) =
            (CancelAttempts::default(), Arc::clone(&self.context), self.group, self.term);
        let cancelled = Arc::clone(&over.0);
        Ok(DispatchState {
            delivery_state,
            lookup,
            permissions: PermissionChecker::default(),
            checks: TargetChecks::default(),
            steps: StepReporter::new(Arc::clone(self.context.put.steps())),
            read_ahead: ReadAhead::default(),
            last_rate: LastRate::default(),
            heads: NewHeads::default(),
            order: BacklogOrder::default(),
            unread: true,
            unread_events: UnreadEvents::default(),
            is_behind: false,
            load: LoadMeter::new(Arc::clone(self.context.put.dispatchers()), group, self.context.clock.boot()),
            waits: None,
            attempts: RunningAttempts::new(Arc::clone(&self.context.spawn)),
            answer: None,
            next_commands: now.plus(CHECKPOINT_INTERVAL_MS),
            held_back: false,
            over,
            may_send: Arc::new(move || !cancelled.load(Ordering::Acquire) && context.may_attempt(group, term)),
        })
    }

    async fn run_once(&mut self) -> Result<DispatchExit, DispatchError> {
        let mut state = self.begin().await?;
        let mut changes = self.context.view_store.changes();
        let (mut leadership, mut stop) = (self.leadership.clone(), self.stop.clone());
        let mut timer = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
        let mut woke = self.context.clock.boot();
        loop {
            if !self.is_still_leader() {
                return Ok(DispatchExit::Deposed);
            }
            if *self.stop.borrow() {
                self.finish(state).await;
                return Ok(DispatchExit::Stopped);
            }
            let more = match self.step(&mut state) {
                Ok(more) => more,
                Err(error) => {
                    // Write the outcomes before discarding the state, or each restart would repeat the deliveries.
                    self.finish(state).await;
                    return Err(error);
                }
            };
            let wait_ms = if more { 0 } else { self.wait_ms(&state) };
            // Keep an earlier timer: one needless step costs less than registering a timer in every step.
            let wanted = tokio::time::sleep(Duration::from_millis(wait_ms));
            if timer.is_elapsed() || wanted.deadline() + Duration::from_millis(1) < timer.deadline() {
                timer.set(wanted);
            }
            state.load.worked((woke, self.context.clock.boot()), state.is_behind);
            tokio::select! {
                // A proposal is sent only once it is polled. Many failing targets always have a finished attempt, and
                // must not delay it, because the next event of each ordering key waits for it.
                biased;
                answer = answered(&mut state.answer) => self.handle_replies(&mut state, answer)?,
                () = state.attempts.any_ended() => {}
                () = self.signal.changed() => {}
                _ = changes.changed() => {}
                _ = leadership.changed() => {}
                _ = stop.changed() => {}
                () = &mut timer => {}
            }
            woke = self.context.clock.boot();
            self.report_finished(&mut state);
        }
    }

    /// Does the work that needs no waiting. Returns true if more remains.
    fn step(&self, state: &mut DispatchState) -> Result<bool, DispatchError> {
        // Read the time afterwards, so that the new events are already due.
        let applied = self.signal.take();
        let now = self.now();
        self.refresh_view(state);
        state.delivery_state.appended(applied.last);
        let recent = loader::recent(applied.events, &state.lookup, &mut state.delivery_state)?;
        state.unread |= state.delivery_state.wants_events().is_some_and(|from| applied.last >= from);
        for uid in applied.references {
            let target = state.lookup.target(uid);
            state.delivery_state.references_added(uid, target);
        }
        state.heads.append(applied.heads);
        state.read_ahead.expire(now);
        let more = self.read(state, now)?;
        state.is_behind = state.unread_events.is_behind(state.delivery_state.unread(), now);
        self.check_permissions(state, now);
        state.delivery_state.cancel_gone();
        for dead in state.delivery_state.expired(now) {
            self.dead_letter(state, dead, None);
        }
        let more = self.keep_backlog_order(state, now)? || more;
        state.held_back = !self.may_attempt();
        self.start_due(state, &recent, now);
        let full = state.delivery_state.waiting_outcomes() >= self.context.unconfirmed_limit / 2;
        if state.answer.is_none() && (now >= state.next_commands || full || state.delivery_state.is_urgent()) {
            state.next_commands = now.plus(CHECKPOINT_INTERVAL_MS);
            if !state.held_back {
                state.checks.advance(&self.context, &mut state.delivery_state, now);
            }
            *self.open_breakers.lock() = state.delivery_state.open_breakers();
            let mut commands = state.delivery_state.commands(now);
            state.steps.add_to(&mut commands);
            self.context.meters.unrecorded(state.steps.take_dropped());
            if !commands.is_empty() {
                let (context, group, term) = (Arc::clone(&self.context), self.group, self.term);
                state.answer =
                    Some(Box::pin(async move { foreign_letters::propose(&context, (group, term), commands).await }));
            }
        }
        // Attempts that finished in this step may have made room for more events.
        let unread = state.delivery_state.wants_events().is_some_and(|from| state.unread || applied.last >= from);
        Ok(more || (unread && state.waits.is_none()))
    }

    /// Whether attempts may start. False if another node could be the leader, or if the view could still contain a
    /// revoked permission.
    fn may_attempt(&self) -> bool {
        self.context.may_attempt(self.group, self.term)
    }

    /// Switches to the latest view and updates the lanes' targets.
    fn refresh_view(&self, state: &mut DispatchState) {
        let view = self.context.view_store.current();
        if view.index <= state.lookup.0.index {
            return;
        }
        state.lookup = self.lookup(view);
        if state.waits.is_some_and(|index| state.lookup.index() >= index) {
            state.waits = None;
        }
        let targets: Vec<_> = state.delivery_state.targets().collect();
        for uid in targets {
            let target = state.lookup.target(uid);
            state.delivery_state.update_target(uid, target);
        }
    }

    /// Rechecks the lanes' permissions if a check is due.
    fn check_permissions(&self, state: &mut DispatchState, now: Millis) {
        let view = Arc::clone(&state.lookup.0);
        if now < state.permissions.due(view.index) {
            return;
        }
        let lanes: Vec<_> = state.delivery_state.targets().collect();
        for PermissionUpdate { target, permission, moved } in
            state.permissions.recheck(&view, &lanes, now, self.context.clock.wall())
        {
            if moved {
                state.delivery_state.permissions_changed(target, now);
            }
            let permitted = match permission {
                DeliveryPermission::AllEvents | DeliveryPermission::PerEvent => Ok(()),
                DeliveryPermission::Never(refused) => Err(refused.public_reason),
            };
            self.set_permission(state, target, permitted);
        }
    }

    /// Records whether a lane is allowed, and logs each change once.
    fn set_permission(&self, state: &mut DispatchState, target: Uid, permitted: Result<(), String>) {
        if !state.delivery_state.permit(target, permitted.clone()) {
            return;
        }
        if let Some(lane) = state.lookup.0.lane(target).filter(|_| permitted.is_err()) {
            self.context.put.steps().entrances().add_denied(&state.lookup.0, lane);
        }
        let mut forbidden = self.context.forbidden.lock();
        match permitted {
            Ok(()) if forbidden.remove(&target) => {
                tracing::info!(target_uid = %target, "delivery to a target is allowed again")
            }
            Err(why) if forbidden.insert(target) => {
                forbidden.retain(|target| state.lookup.0.lane(*target).is_some());
                tracing::warn!(target_uid = %target, why, "delivery to a target is denied; its events wait until permission is granted or they expire");
            }
            Ok(()) | Err(_) => {}
        }
    }

    /// Starts all due attempts. Those for `recent` events, and for events that were just read, do not read their rows.
    fn start_due(&self, state: &mut DispatchState, recent: &[PendingEvent], now: Millis) {
        let (boot, mut inline_bytes, mut slot) = (self.context.clock.boot(), 0, None);
        while !state.held_back
            && let Some(start) = state.delivery_state.next(now, |target, priority| {
                let view = &state.lookup.0;
                slot = match priority {
                    Priority::Normal => None,
                    Priority::Low => Some(self.context.retry_slots.take(view, target).ok_or(RETRY_SLOT_WAIT_MS)?),
                };
                self.context
                    .take_rate((view, &mut state.last_rate), target, priority, boot)
                    .inspect_err(|_| state.steps.throttled(view, target, now))
            })
        {
            let found = recent.binary_search_by_key(&start.sequence, |event| event.sequence).ok();
            let known = found.map(|at| recent[at].stored.clone()).or_else(|| state.read_ahead.take(start.sequence));
            inline_bytes += known.as_ref().map_or(0, |event| counted_bytes(&event.frame));
            self.start(state, start, known.filter(|_| inline_bytes <= INLINE_LIMIT_BYTES), slot.take());
        }
        state.attempts.continue_begun();
    }

    /// Starts an attempt. If its event is `known`, it begins here. Otherwise it must read the event, in its own task.
    fn start(
        &self,
        state: &mut DispatchState,
        start: AttemptStart,
        known: Option<StoredEvent>,
        slot: Option<RetrySlot>,
    ) {
        let (context, lead) = (Arc::clone(&self.context), (self.group, self.term));
        let (may_send, inline) = (Arc::clone(&state.may_send), known.is_some());
        let work = Box::pin(async move {
            let _slot = slot;
            attempt(&context, lead, start, known, &may_send).await
        });
        if !inline {
            state.attempts.spawn(vec![(start, work)]);
        } else if let Some(ended) = state.attempts.begin((start, work)) {
            self.report(state, start, ended);
        }
    }

    /// Processes all finished attempts before the next step.
    fn report_finished(&self, state: &mut DispatchState) {
        for (start, attempted) in state.attempts.take_ended() {
            self.report(state, start, attempted);
        }
    }

    fn report(&self, state: &mut DispatchState, start: AttemptStart, (attempted, details): EndedAttempt) {
        if attempted.is_interrupted() {
            // Start nothing before the next step has seen what changed.
            state.held_back = true;
            return state.delivery_state.withdraw(start, self.now());
        }
        relay::attempted(&self.context, &state.lookup.0, start.target, (&attempted, details.is_relayed));
        let mut random = [0; 8];
        if !matches!(attempted, AttemptOutcome::Accepted | AttemptOutcome::Settled) {
            // If randomness is unavailable, retry without jitter.
            let _ = self.context.entropy.fill(&mut random);
        }
        let (target, now) = (start.target, self.now());
        // A denial from an outdated view must not block the lane. Recheck only this delivery.
        let stale = matches!(attempted, AttemptOutcome::Forbidden { index, .. } if state.permissions.is_stale(index));
        let attempted = match attempted {
            AttemptOutcome::Forbidden { index, message, .. } if stale => {
                AttemptOutcome::Forbidden { scope: DeliveryScope::Single, index, message }
            }
            attempted => attempted,
        };
        if let AttemptOutcome::Forbidden { scope: DeliveryScope::Lane, message, .. } = &attempted {
            self.set_permission(state, target, Err(message.clone()));
        }
        let described = details.describe(start, &attempted);
        let is_retried = matches!(
            attempted,
            AttemptOutcome::Failed { .. } | AttemptOutcome::NoKey { .. } | AttemptOutcome::Postponed { .. }
        );
        let dead = state.delivery_state.report(start, attempted, now, u64::from_be_bytes(random));
        if let Some(mut attempt) = described {
            let due = (is_retried && dead.is_none()).then(|| state.delivery_state.planned_retry(start)).flatten();
            attempt.next_ms = due.map_or(0, |due| due.0);
            state.steps.attempted(&state.lookup.0, attempt, &details);
        }
        if stale {
            state.delivery_state.permissions_changed(target, now);
        }
        if let Some(dead) = dead {
            self.dead_letter(state, dead, details.event);
        }
    }

    /// Queues a dead letter. Unless an attempt has just read its `event`, that is looked up.
    fn dead_letter(&self, state: &mut DispatchState, dead: DeadDelivery, event: Option<EventKey>) {
        tracing::info!(
            group = %self.group, target_uid = %dead.target, sequence = dead.sequence.0, code = dead.code.as_str(),
            attempts = dead.attempts, "delivery failed permanently; writing a dead letter"
        );
        let has_room = |bus, account| {
            self.context.put.quotas().check_delivery(&state.lookup.0, bus, account, Store::Queues).is_ok()
        };
        let letter = build_dead_letter(&state.lookup.0, &dead, self.context.clock.wall(), &has_room);
        state.delivery_state.dead_letter(letter);
        let stored = || read::event(&*self.context.tables.view(self.group).ok()?, dead.sequence).ok()?;
        if let Some(event) = event.or_else(|| stored().as_ref().map(EventKey::of)) {
            state.steps.gave_up(event, dead);
        }
    }

    fn handle_replies(
        &self,
        state: &mut DispatchState,
        answer: Result<Vec<Reply>, ProposeError>,
    ) -> Result<(), DispatchError> {
        state.answer = None;
        let now = self.now();
        match answer {
            Ok(replies) if replies.contains(&Reply::Deposed) => {
                // The term has ended, and the notification will arrive shortly. Pause proposals until then.
                state.delivery_state.requeue_commands();
                state.steps.requeue();
                state.next_commands = now.plus(CHECKPOINT_INTERVAL_MS);
            }
            Ok(replies) => {
                let full = replies.iter().filter(|reply| matches!(reply, Reply::Stored(StoredIn::Full(_)))).count();
                if full > 0 {
                    tracing::error!(group = %self.group, full, "dropping dead letters because the bus's dead-letter table is full; give the target a \
                         dead-letter queue");
                    self.context.meters.table_full(full as u64);
                }
                let written = replies
                    .iter()
                    .filter(|reply| matches!(reply, Reply::Stored(StoredIn::Queue(_) | StoredIn::Bus(_))));
                self.context.meters.dead_lettered(written.count() as u64);
                state.steps.answered(&state.lookup.0, &replies);
                state.delivery_state.handle_replies(&replies, now)?;
            }
            Err(error) => {
                tracing::debug!(group = %self.group, %error, "checkpoint proposal failed; will retry");
                state.delivery_state.requeue_commands();
                state.steps.requeue();
                state.next_commands = now.plus(BUSY_PAUSE_MS);
            }
        }
        Ok(())
    }

    fn wait_ms(&self, state: &DispatchState) -> u64 {
        let now = self.now();
        let is_busy = state.delivery_state.is_busy() || state.steps.is_busy();
        let commands = (state.answer.is_none() && is_busy).then_some(state.next_commands);
        let permissions = state.delivery_state.targets().next().map(|_| state.permissions.due(state.lookup.0.index));
        let until = [state.delivery_state.wake_at(now), commands, permissions].into_iter().flatten().min();
        // Blocked work stays due, so wait a minimum time to avoid spinning. A view change ends the wait early.
        let least_ms = if state.waits.is_some() || state.held_back { BUSY_PAUSE_MS } else { 1 };
        until.map_or(IDLE_LIMIT_MS, |until| until.since(now).clamp(least_ms, IDLE_LIMIT_MS))
    }

    /// Waits for attempts in flight and writes their outcomes, so that a clean stop causes no duplicates. A call with
    /// a long timeout may not end in time; its event stays pending.
    async fn finish(&self, mut state: DispatchState) {
        state.over.cancel();
        let ends = self.context.clock.boot();
        let left = || Duration::from_millis(STOP_LIMIT_MS.saturating_sub(self.context.clock.boot().since(ends)));
        while !state.attempts.is_empty() || state.answer.is_some() {
            tokio::select! {
                () = state.attempts.any_ended() => self.report_finished(&mut state),
                answer = answered(&mut state.answer) => if self.handle_replies(&mut state, answer).is_err() { return },
                () = tokio::time::sleep(left()) => break,
            }
        }
        let mut commands = state.delivery_state.commands(self.now());
        state.steps.add_to(&mut commands);
        if commands.is_empty() || state.answer.is_some() {
            return;
        }
        let last = foreign_letters::propose(&self.context, (self.group, self.term), commands);
        if let Ok(Ok(replies)) = tokio::time::timeout(left().max(Duration::from_secs(1)), last).await {
            state.steps.answered(&state.lookup.0, &replies);
        } else {
            tracing::warn!(group = %self.group, "could not write the final checkpoint; some events may be delivered again");
        }
    }
}

/// Waits for the replies to the proposal in flight. Never returns if there is none.
async fn answered(answer: &mut Option<PendingReplies>) -> Result<Vec<Reply>, ProposeError> {
    match answer {
        Some(answer) => answer.await,
        None => pending().await,
    }
}
