//! Drives delivery for one group that this node leads: loads rows, starts attempts and proposes commands, as `Book`
//! decides.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{oneshot, watch};

use bascule_model::ambient::{Pending, TaskKind};
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, GroupId, Uid};
use bascule_routing::rights::invoking::Leave;
use bascule_statemachine::control;
use bascule_statemachine::ports::propose::ProposeError;
use bascule_statemachine::shard::reply::{Place, Reply};
use bascule_targets::attempted::{Attempted, Scope};

use crate::attempt::attempt;
use crate::book::{Book, Dead, Start};
use crate::context::Context;
use crate::leads::{Lead, Signal};
use crate::letter::letter;
use crate::limits::{
    BROKEN_PAUSE_LONGEST_MS, BROKEN_PAUSE_MS, BUSY_PAUSE_MS, CHECKPOINT_INTERVAL_MS, IDLE_LIMIT_MS, STOP_LIMIT_MS,
    VIEW_LIMIT_MS,
};
use crate::lookup::Seen;
use crate::reading::{self, Lookup, Progress};
use crate::rights::{News, Rights};

/// An error that makes the dispatcher discard its state and reload it.
#[derive(Debug, thiserror::Error)]
enum Broken {
    #[error("cannot read the group's tables")]
    Tables(#[from] bascule_statemachine::ports::tables::TableError),
    #[error("cannot load pending deliveries")]
    Reading(#[from] reading::Error),
    #[error("the in-memory delivery state does not match the stored rows")]
    Unexpected(#[from] crate::book::Unexpected),
    #[error("cannot get the control group's commit index")]
    Barrier(#[from] ProposeError),
    #[error("cannot read the control group's rows")]
    Control(#[from] control::Error),
    #[error("the view did not reach control index `{0}` in time")]
    View(ControlIndex),
}

/// Why a dispatcher run ended.
enum Ended {
    /// The node is stopping, and known outcomes have been written.
    Stopped,
    /// This node's leadership term has ended.
    Deposed,
}

type Answer = Pending<'static, Result<Vec<Reply>, ProposeError>>;

/// Dispatches one group's deliveries during one term.
pub(crate) struct Follower {
    context: Arc<Context>,
    group: GroupId,
    term: u64,
    signal: Arc<Signal>,
    leads: watch::Receiver<BTreeMap<GroupId, Lead>>,
    stop: watch::Receiver<bool>,
}

/// The state of one dispatcher run.
struct Desk {
    book: Book,
    seen: Seen,
    rights: Rights,
    /// Whether there may be unread events.
    unread: bool,
    /// The control index that the view must reach before reading can continue.
    waits: Option<ControlIndex>,
    attempts: FuturesUnordered<Pending<'static, (Start, Attempted)>>,
    answer: Option<Answer>,
    /// The earliest time for the next proposal.
    next_commands: Millis,
    /// Whether attempts are suspended, for example because leadership is unconfirmed.
    held_back: bool,
    over: Over,
}

/// When dropped, cancels attempts that have not called their target yet.
#[derive(Default)]
struct Over(Arc<AtomicBool>);

impl Drop for Over {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

impl Follower {
    pub(crate) fn new(
        context: Arc<Context>,
        group: GroupId,
        lead: Lead,
        leads: watch::Receiver<BTreeMap<GroupId, Lead>>,
        stop: watch::Receiver<bool>,
    ) -> Self {
        Self { context, group, term: lead.term, signal: lead.signal, leads, stop }
    }

    /// Runs until the term ends or the node stops.
    pub(crate) async fn run(mut self) {
        let mut pause_ms = BROKEN_PAUSE_MS;
        while self.leads_still() && !*self.stop.borrow() {
            match self.over_one_book().await {
                Ok(Ended::Stopped | Ended::Deposed) => return,
                Err(error) => {
                    let error = &error as &(dyn std::error::Error + 'static);
                    tracing::error!(group = %self.group, term = self.term, error, pause_ms, "delivery failed for this group; reloading its state after a pause");
                    self.context.meters.broke();
                }
            }
            let _ = tokio::time::timeout(Duration::from_millis(pause_ms), self.stop.wait_for(|stop| *stop)).await;
            pause_ms = (pause_ms * 2).min(BROKEN_PAUSE_LONGEST_MS);
        }
    }

    fn leads_still(&self) -> bool {
        self.leads.borrow().get(&self.group).is_some_and(|lead| lead.term == self.term)
    }

    /// Returns group time, so that due times mean the same to the next leader.
    fn now(&self) -> Millis {
        self.context.propose.time(self.group, self.term)
    }

    async fn begin(&self) -> Result<Desk, Broken> {
        // Bring the view up to date first, or a new target would be mistaken for a deleted one.
        let index = self.context.propose.control_barrier().await?;
        let index = control::index_of(&*self.context.tables.view(GroupId::CONTROL)?, index)?;
        let view = self.context.viewer.reached_within(index, VIEW_LIMIT_MS).await.ok_or(Broken::View(index))?;
        let seen = Seen(view);
        let now = self.now();
        let rows = self.context.tables.view(self.group)?;
        let book = reading::begin(&*rows, &seen, self.context.unconfirmed_limit, now)?;
        Ok(Desk {
            book,
            seen,
            rights: Rights::default(),
            unread: true,
            waits: None,
            attempts: FuturesUnordered::new(),
            answer: None,
            next_commands: now.plus(CHECKPOINT_INTERVAL_MS),
            held_back: false,
            over: Over::default(),
        })
    }

    async fn over_one_book(&mut self) -> Result<Ended, Broken> {
        let mut desk = self.begin().await?;
        let mut changes = self.context.viewer.changes();
        let (mut leads, mut stop) = (self.leads.clone(), self.stop.clone());
        loop {
            if !self.leads_still() {
                return Ok(Ended::Deposed);
            }
            if *self.stop.borrow() {
                self.finish(desk).await;
                return Ok(Ended::Stopped);
            }
            let more = match self.step(&mut desk) {
                Ok(more) => more,
                Err(error) => {
                    // Write the outcomes before discarding the state, or each restart would repeat the deliveries.
                    self.finish(desk).await;
                    return Err(error);
                }
            };
            let wait_ms = if more { 0 } else { self.wait_ms(&desk) };
            tokio::select! {
                Some((start, attempted)) = desk.attempts.next() => self.report_all(&mut desk, (start, attempted)),
                answer = answered(&mut desk.answer) => self.answered(&mut desk, answer)?,
                () = self.signal.heard() => {}
                _ = changes.changed() => {}
                _ = leads.changed() => {}
                _ = stop.changed() => {}
                () = tokio::time::sleep(Duration::from_millis(wait_ms)) => {}
            }
        }
    }

    /// Does the work that needs no waiting. Returns true if more remains.
    fn step(&self, desk: &mut Desk) -> Result<bool, Broken> {
        let now = self.now();
        self.look(desk);
        let news = self.signal.take();
        desk.unread |= desk.book.wants_events().is_some_and(|from| news.last >= from);
        for uid in news.references {
            let target = desk.seen.target(uid);
            desk.book.references_added(uid, target);
        }
        let more = self.read(desk, now)?;
        self.permit(desk, now);
        desk.book.cancel_gone();
        for dead in desk.book.expired(now) {
            self.bury(desk, &dead);
        }
        let boot = self.context.clock.boot();
        desk.held_back = !self.may_attempt();
        while !desk.held_back
            && let Some(start) = {
                let Desk { book, seen, .. } = &mut *desk;
                book.next(now, |target| self.context.take_rate(&seen.0, target, boot))
            }
        {
            self.start(desk, start);
        }
        let full = desk.book.waiting_outcomes() >= self.context.unconfirmed_limit / 2;
        if desk.answer.is_none() && (now >= desk.next_commands || full) {
            desk.next_commands = now.plus(CHECKPOINT_INTERVAL_MS);
            let commands = desk.book.commands(now);
            if !commands.is_empty() {
                let (context, group, term) = (Arc::clone(&self.context), self.group, self.term);
                desk.answer = Some(Box::pin(async move { context.propose.shard(group, Some(term), commands).await }));
            }
        }
        Ok(more)
    }

    /// Whether attempts may start. They may not if another node could be the leader, or the view could show a revoked
    /// permission.
    fn may_attempt(&self) -> bool {
        self.context.may_attempt(self.group, self.term)
    }

    /// Switches to the latest view and updates the lanes' targets.
    fn look(&self, desk: &mut Desk) {
        let view = self.context.viewer.now();
        if view.index <= desk.seen.0.index {
            return;
        }
        desk.seen = Seen(view);
        if desk.waits.is_some_and(|index| desk.seen.index() >= index) {
            desk.waits = None;
        }
        let targets: Vec<_> = desk.book.targets().collect();
        for uid in targets {
            let target = desk.seen.target(uid);
            desk.book.look_again(uid, target);
        }
    }

    /// Rechecks the lanes' permissions if a check is due.
    fn permit(&self, desk: &mut Desk, now: Millis) {
        let view = Arc::clone(&desk.seen.0);
        if now < desk.rights.due(view.index) {
            return;
        }
        let lanes: Vec<_> = desk.book.targets().collect();
        for News { target, leave, moved } in desk.rights.look(&view, &lanes, now, self.context.clock.wall()) {
            if moved {
                desk.book.rights_moved(target, now);
            }
            let permitted = match leave {
                Leave::Every | Leave::Each => Ok(()),
                Leave::Never(refused) => Err(refused.told),
            };
            self.told(desk, target, permitted);
        }
    }

    /// Records whether a lane is allowed, and logs each change once.
    fn told(&self, desk: &mut Desk, target: Uid, permitted: Result<(), String>) {
        if !desk.book.permit(target, permitted.clone()) {
            return;
        }
        let mut forbidden = self.context.forbidden.lock();
        match permitted {
            Ok(()) if forbidden.remove(&target) => {
                tracing::info!(target_uid = %target, "delivery to a target is allowed again")
            }
            Err(why) if forbidden.insert(target) => {
                forbidden.retain(|target| desk.seen.0.lane(*target).is_some());
                tracing::warn!(target_uid = %target, why, "delivery to a target is denied; its events wait until permission is granted or they expire");
            }
            Ok(()) | Err(_) => {}
        }
    }

    fn read(&self, desk: &mut Desk, now: Millis) -> Result<bool, Broken> {
        if desk.waits.is_some() {
            return Ok(false);
        }
        let wanted = desk.book.wants_references(now);
        let aged = desk.book.wants_aged(now);
        let events = desk.unread && desk.book.wants_events().is_some();
        if wanted.is_empty() && aged.is_empty() && !events {
            return Ok(false);
        }
        let rows = self.context.tables.view(self.group)?;
        let mut more = false;
        if events {
            match reading::events(&*rows, &desk.seen, &mut desk.book)? {
                Progress::End => desk.unread = false,
                Progress::More => more = desk.book.wants_events().is_some(),
                Progress::Waits(index) => desk.waits = Some(index),
            }
        }
        for wanted in wanted {
            match reading::references(&*rows, &desk.seen, &mut desk.book, wanted, now)? {
                Progress::End => {}
                Progress::More => more = true,
                Progress::Waits(index) => desk.waits = Some(index),
            }
        }
        for aged in aged {
            reading::aged(&*rows, &mut desk.book, aged, now)?;
        }
        Ok(more)
    }

    fn start(&self, desk: &Desk, start: Start) {
        let (done, ended) = oneshot::channel();
        let (context, lead) = (Arc::clone(&self.context), (self.group, self.term));
        let over = Arc::clone(&desk.over.0);
        let work = async move {
            let attempted = attempt(&context, lead, start, &over).await;
            // The dispatcher may have discarded its state in the meantime.
            let _ = done.send(attempted);
        };
        self.context.spawn.spawn(TaskKind::Attempt, Box::pin(work));
        desk.attempts.push(Box::pin(async move {
            (start, ended.await.unwrap_or_else(|_| Attempted::internal("the attempt's task exited without an outcome")))
        }));
    }

    /// Processes all finished attempts together, because each step scans every lane.
    fn report_all(&self, desk: &mut Desk, first: (Start, Attempted)) {
        let mut next = Some(first);
        while let Some((start, attempted)) = next {
            self.report(desk, start, attempted);
            next = desk.attempts.next().now_or_never().flatten();
        }
    }

    fn report(&self, desk: &mut Desk, start: Start, attempted: Attempted) {
        let mut random = [0; 8];
        // If randomness is unavailable, retry without jitter.
        let _ = self.context.entropy.fill(&mut random);
        let (target, now) = (start.target, self.now());
        // A denial from an outdated view must not block the lane. Recheck only this delivery.
        let stale = matches!(attempted, Attempted::Forbidden { index, .. } if desk.rights.is_past(index));
        let attempted = match attempted {
            Attempted::Forbidden { index, message, .. } if stale => {
                Attempted::Forbidden { scope: Scope::Single, index, message }
            }
            attempted => attempted,
        };
        if let Attempted::Forbidden { scope: Scope::Lane, message, .. } = &attempted {
            self.told(desk, target, Err(message.clone()));
        }
        let dead = desk.book.report(start, attempted, now, u64::from_be_bytes(random));
        if stale {
            desk.book.rights_moved(target, now);
        }
        if let Some(dead) = dead {
            self.bury(desk, &dead);
        }
    }

    fn bury(&self, desk: &mut Desk, dead: &Dead) {
        tracing::info!(
            group = %self.group, target_uid = %dead.target, sequence = dead.sequence.0, code = dead.code.word(),
            attempts = dead.attempts, "delivery failed permanently; writing a dead letter"
        );
        let letter = letter(&desk.seen.0, dead, self.context.clock.wall());
        desk.book.dead_letter(letter);
    }

    fn answered(&self, desk: &mut Desk, answer: Result<Vec<Reply>, ProposeError>) -> Result<(), Broken> {
        desk.answer = None;
        let now = self.now();
        match answer {
            Ok(replies) if replies.contains(&Reply::Deposed) => {
                // The term has ended, and the notification will arrive shortly. Pause proposals until then.
                desk.book.unanswered();
                desk.next_commands = now.plus(CHECKPOINT_INTERVAL_MS);
            }
            Ok(replies) => {
                let full = replies.iter().filter(|reply| matches!(reply, Reply::Placed(Place::Full(_)))).count();
                if full > 0 {
                    tracing::error!(group = %self.group, full, "dropping dead letters because the bus's dead-letter table is full; give the target a \
                         dead-letter queue");
                    self.context.meters.table_full(full as u64);
                }
                let written =
                    replies.iter().filter(|reply| matches!(reply, Reply::Placed(Place::Queue(_) | Place::Bus(_))));
                self.context.meters.dead_lettered(written.count() as u64);
                desk.book.answered(&replies, now)?;
            }
            Err(error) => {
                tracing::debug!(group = %self.group, %error, "checkpoint proposal failed; will retry");
                desk.book.unanswered();
                desk.next_commands = now.plus(BUSY_PAUSE_MS);
            }
        }
        Ok(())
    }

    fn wait_ms(&self, desk: &Desk) -> u64 {
        let now = self.now();
        let commands = (desk.answer.is_none() && desk.book.is_busy()).then_some(desk.next_commands);
        let rights = desk.book.targets().next().map(|_| desk.rights.due(desk.seen.0.index));
        let until = [desk.book.wake_at(now), commands, rights].into_iter().flatten().min();
        // Blocked work stays due, so wait a minimum time to avoid spinning. A view change ends the wait early.
        let least_ms = if desk.waits.is_some() || desk.held_back { BUSY_PAUSE_MS } else { 1 };
        until.map_or(IDLE_LIMIT_MS, |until| until.since(now).clamp(least_ms, IDLE_LIMIT_MS))
    }

    /// Waits for attempts in flight and writes their outcomes, so that a clean stop causes no duplicates.
    async fn finish(&self, mut desk: Desk) {
        let ends = self.context.clock.boot();
        let left = || Duration::from_millis(STOP_LIMIT_MS.saturating_sub(self.context.clock.boot().since(ends)));
        while !desk.attempts.is_empty() || desk.answer.is_some() {
            tokio::select! {
                Some((start, attempted)) = desk.attempts.next() => self.report(&mut desk, start, attempted),
                answer = answered(&mut desk.answer) => if self.answered(&mut desk, answer).is_err() { return },
                () = tokio::time::sleep(left()) => break,
            }
        }
        let commands = desk.book.commands(self.now());
        if commands.is_empty() || desk.answer.is_some() {
            return;
        }
        let last = self.context.propose.shard(self.group, Some(self.term), commands);
        if !matches!(tokio::time::timeout(left().max(Duration::from_secs(1)), last).await, Ok(Ok(_))) {
            tracing::warn!(group = %self.group, "could not write the final checkpoint; some events may be delivered again");
        }
    }
}

/// Waits for the replies to the proposal in flight. Never returns if there is none.
async fn answered(answer: &mut Option<Answer>) -> Result<Vec<Reply>, ProposeError> {
    match answer {
        Some(answer) => answer.await,
        None => pending().await,
    }
}
