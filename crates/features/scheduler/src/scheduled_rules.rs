//! Fires scheduled rules. For each due time, the control leader puts one event and records the firing.
//!
//! In: the view's schedules, and the time.
//! Out: an event addressed only to the scheduled rule, then a record of the firing in the rule's row.
//! Never: replays every missed due time of a rule; only the latest one fires.
//!
//! The event id derives from the rule and due time and also serves as the client token. A new leader can therefore
//! repeat a put without creating a duplicate
//! (<https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-create-rule-schedule.html>).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tokio::sync::watch;

use bascule_delivery::context::DeliveryContext;
use bascule_delivery::limits::VIEW_LIMIT_MS;
use bascule_model::shares::in_turns;
use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::{ControlIndex, GroupId};
use bascule_statemachine::codec::control::{self, Fired, RuleName};
use bascule_statemachine::control::index_of;
use bascule_statemachine::ports::propose::ControlChange;
use bascule_view::{Bus, Rule, View};

use crate::limits::{FIRST_RUN_DELAY_MS, SCHEDULER_INTERVAL_MS, SCHEDULER_LIMIT_RULES, SCHEDULER_RETRY_LIMIT_MS};

/// A rule that is due, with its due time.
pub(crate) struct DueRule {
    bus: Arc<Bus>,
    rule: Arc<Rule>,
    at: Millis,
}

/// The cached schedule state of one rule.
struct CachedSchedule {
    /// The rule's anchor time, last firing and last change. If any differs, the entry is recomputed.
    of: (Millis, Millis, ControlIndex),
    next: Option<Millis>,
    /// Number of consecutive failures.
    failures: u32,
    again: BootMillis,
}

/// Caches each rule's next due time, so that unchanged schedules are not reevaluated.
#[derive(Default)]
pub(crate) struct ScheduleCache(BTreeMap<u64, CachedSchedule>);

impl ScheduleCache {
    /// Returns each rule's latest due time up to `now` that is not yet recorded as fired. The accounts take turns,
    /// and the rules that have been due for longest come first, unless they keep failing.
    fn due(&mut self, view: &View, now: Millis, boot: BootMillis) -> Vec<DueRule> {
        let mut due = Vec::new();
        let mut seen = BTreeSet::new();
        for (bus, rule) in view.scheduled() {
            let Some(schedule) = &rule.schedule else { continue };
            seen.insert(rule.uid.0);
            let (anchor, of) = (rule.anchored, (rule.anchored, rule.fired, rule.changed_at));
            let after = anchor.max(rule.fired);
            let fresh =
                || CachedSchedule { of, next: schedule.next_after(after, anchor), failures: 0, again: BootMillis(0) };
            let known = self.0.entry(rule.uid.0).or_insert_with(fresh);
            if known.of != of {
                *known = fresh();
            }
            if let Some(at) = schedule.pending_first_run(now, rule.fired, anchor)
                && now.since(at) >= FIRST_RUN_DELAY_MS
                && known.again <= boot
            {
                due.push(DueRule { bus: Arc::clone(bus), rule: Arc::clone(rule), at });
                continue;
            }
            if known.next.is_none_or(|next| next > now) || known.again > boot {
                continue;
            }
            if let Some(at) = schedule.last_until(now, after, anchor) {
                due.push(DueRule { bus: Arc::clone(bus), rule: Arc::clone(rule), at });
            }
        }
        self.0.retain(|uid, _| seen.contains(uid));
        due.sort_by_key(|due| self.0.get(&due.rule.uid.0).map(|it| (it.failures, it.next)));
        in_turns(due, |due| due.bus.account)
    }

    /// Backs off after a rule failed to fire: one second, doubling up to one minute.
    fn failed(&mut self, rule: u64, boot: BootMillis) {
        if let Some(known) = self.0.get_mut(&rule) {
            let wait_ms = (1_000_u64 << known.failures.min(6)).min(SCHEDULER_RETRY_LIMIT_MS);
            known.failures = known.failures.saturating_add(1);
            known.again = BootMillis(boot.0.saturating_add(wait_ms));
        }
    }
}

/// Runs the scheduler until `stop` is set. A rule that fails to fire stays due.
pub(crate) async fn run(context: &DeliveryContext, mut stop: watch::Receiver<bool>) {
    let mut ticks = tokio::time::interval(Duration::from_millis(SCHEDULER_INTERVAL_MS));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut sure_of, mut calendar) = (None, ScheduleCache::default());
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        let Some(term) = context.propose.control_term() else { continue };
        // The view must include the previous leader's firings before any rule fires.
        if sure_of != Some(term) {
            if let Err(why) = catch_up(context).await {
                tracing::info!(why, "scheduled rules are delayed until this node's view has caught up");
                continue;
            }
            sure_of = Some(term);
        }
        let view = context.view_store.current();
        let boot = context.clock.boot();
        // Use group time, so that a briefly wrong clock cannot fire rules far in advance.
        let now = context.propose.time(GroupId::CONTROL, term);
        let (due, began) = (calendar.due(&view, now, boot), context.clock.boot());
        // The rest waits for the next pass, which also has the rules of other accounts that became due meanwhile.
        let due = due.into_iter().take_while(|_| context.clock.boot().since(began) < SCHEDULER_INTERVAL_MS);
        let firing = stream::iter(due).map(|due| {
            let view = &view;
            async move {
                let fired = fire(context, term, view, &due).await;
                (due, fired)
            }
        });
        let mut firing = std::pin::pin!(firing.buffer_unordered(SCHEDULER_LIMIT_RULES));
        loop {
            let fired = tokio::select! {
                fired = firing.next() => fired,
                _ = stop.wait_for(|stop| *stop) => return,
            };
            let Some((due, fired)) = fired else { break };
            if let Err(why) = fired {
                calendar.failed(due.rule.uid.0, context.clock.boot());
                tracing::warn!(rule = due.rule.uid.0, due = %due.at, why, "a scheduled rule failed to fire; will retry");
            }
        }
    }
}

/// Waits until the view has every committed change.
pub(crate) async fn catch_up(context: &DeliveryContext) -> Result<(), String> {
    let index = context.propose.control_barrier().await.map_err(|error| error.to_string())?;
    let rows = context.tables.view(GroupId::CONTROL).map_err(|error| error.to_string())?;
    let index: ControlIndex = index_of(&*rows, index).map_err(|error| error.to_string())?;
    let reached = context.view_store.reached_within(index, VIEW_LIMIT_MS).await;
    reached.map(drop).ok_or_else(|| format!("the view did not reach control index `{index}` in time"))
}

async fn fire(context: &DeliveryContext, term: u64, view: &View, due: &DueRule) -> Result<(), String> {
    context.put.scheduled(view, &due.bus, &due.rule, due.at).await.map_err(|error| error.to_string())?;
    let rule = RuleName { bus: due.bus.name.as_str().to_owned(), name: due.rule.name.as_str().to_owned() };
    let fired = Fired { rule: Some(rule), uid: due.rule.uid.0, due_ms: due.at.0 };
    let command = control::Command {
        account: due.bus.account.number(),
        request_id: String::new(),
        content: Bytes::new(),
        if_changed_at: 0,
        epochs: None,
        kind: Some(control::Kind::Fired(fired)),
    };
    // A rejection means that the rule was deleted, or that this node's clock is ahead of group time.
    let change = ControlChange { command, record: Bytes::new(), only_in_term: Some(term) };
    let reply = context.propose.control(change).await.map_err(|error| error.to_string())?;
    // Wait for the view, or the next round would fire the rule again.
    context.view_store.reached_within(reply.index, VIEW_LIMIT_MS).await;
    Ok(())
}

#[cfg(test)]
mod tests;
