//! Remembers who consumes each queue through this node.
//!
//! In: the receives, deletions and failures of calls.
//! Out: one report for each consumer, which the asking node adds to those of the other nodes.
//! Never: stored, or larger than its limits.

mod activity;
mod holders;
pub(crate) mod report;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use bascule_ingress::stack::Authorized;
use bascule_model::ambient::Clock;
use bascule_model::name::AccountId;
use bascule_model::time::BootMillis;
use bascule_model::uid::Uid;
use bascule_permissions::operation::Operation;

use activity::Activity;
pub(crate) use activity::Call;
use holders::Holders;
pub(crate) use holders::Place;
use report::{Holder, Identity, Report};

/// A consumer is forgotten this long after its last call.
const KEPT_MS: u64 = 3_600_000;
/// How often forgotten consumers are removed.
const SWEEP_INTERVAL_MS: u64 = 60_000;
/// How often a consumer's right to delete is checked.
const RIGHT_CHECK_INTERVAL_MS: u64 = 10_000;
pub(crate) const QUEUE_LIMIT_CONSUMERS: usize = 100;
const ACCOUNT_LIMIT_CONSUMERS: usize = 2_000;
const USER_AGENT_LIMIT_CHARS: usize = 128;

/// One consumer of one queue.
#[derive(Debug, Clone)]
pub(crate) struct Consumer {
    /// The queue's account.
    account: AccountId,
    pub(crate) queue: Uid,
    /// The same on every node, and never zero.
    id: u64,
    identity: Identity,
}

impl Consumer {
    pub(crate) fn of(permit: &Authorized, queue: Uid) -> Self {
        let (address, user_agent) = permit.client();
        let identity = Identity {
            principal_arn: permit.resolved_caller().map(|caller| caller.arn().to_owned()).unwrap_or_default(),
            address: address.map(|address| address.to_canonical().to_string()).unwrap_or_default(),
            // The rest can differ from call to call, as with AWS's SDKs.
            user_agent: user_agent.split(' ').next().unwrap_or_default().chars().take(USER_AGENT_LIMIT_CHARS).collect(),
        };
        Self { account: permit.account(), queue, id: identity.id(), identity }
    }

    /// How the history names it.
    pub(crate) fn name(&self) -> String {
        match &self.identity {
            Identity { principal_arn, address, .. } if address.is_empty() => principal_arn.clone(),
            Identity { principal_arn, address, .. } => format!("{principal_arn} at {address}"),
        }
    }
}

/// By the queue and the consumer's id.
type OfAccount = BTreeMap<(Uid, u64), (Identity, Activity)>;

#[derive(Default)]
struct State {
    /// By the queue's account.
    accounts: BTreeMap<AccountId, OfAccount>,
    holders: Holders,
    swept: Option<BootMillis>,
}

impl State {
    /// Returns `None` if the consumer is new, and all whose place it could take are waiting.
    fn activity(&mut self, consumer: &Consumer, now: BootMillis) -> Option<&mut Activity> {
        if now.since(*self.swept.get_or_insert(now)) >= SWEEP_INTERVAL_MS {
            self.swept = Some(now);
            self.accounts.retain(|_, all| {
                all.retain(|_, (_, activity)| activity.idle_ms(now) < KEPT_MS);
                !all.is_empty()
            });
        }
        let (all, key) = (self.accounts.entry(consumer.account).or_default(), (consumer.queue, consumer.id));
        if !all.contains_key(&key) {
            let of_queue = (consumer.queue, 0)..=(consumer.queue, u64::MAX);
            let rivals = if all.range(of_queue.clone()).count() >= QUEUE_LIMIT_CONSUMERS {
                Some(all.range(of_queue))
            } else {
                (all.len() >= ACCOUNT_LIMIT_CONSUMERS).then(|| all.range(..))
            };
            if let Some(rivals) = rivals {
                let idle = rivals.filter(|(_, (_, activity))| !activity.is_waiting());
                let longest = *idle.max_by_key(|(_, (_, activity))| activity.idle_ms(now))?.0;
                all.remove(&longest);
            }
        }
        Some(&mut all.entry(key).or_insert_with(|| (consumer.identity.clone(), Activity::new(now))).1)
    }
}

/// The consumers of all queues that have called this node.
#[derive(Default)]
pub(crate) struct Consumers(Mutex<State>);

impl Consumers {
    /// Notes a call about the messages at `places`.
    pub(crate) fn note(&self, consumer: &Consumer, call: Call, places: &[Place], clock: &dyn Clock) {
        let (now, wall, mut state) = (clock.boot(), clock.wall(), self.0.lock());
        if let Some(activity) = state.activity(consumer, now) {
            activity.add(call, places.len(), now);
        }
        for place in places {
            match call {
                Call::Receive { .. } | Call::Extension => state.holders.set(*place, consumer.id, wall),
                Call::Failure { .. } => state.holders.set(*place, 0, wall),
                Call::Deletion | Call::LateDeletion => state.holders.remove(place),
            }
        }
    }

    /// Finds out from time to time whether a consumer that receives may also delete. A denied call reaches no handler.
    pub(crate) fn check_right(&self, consumer: &Consumer, permit: &Authorized, now: BootMillis) {
        let is_due = |it: &mut Activity| it.right_checked.is_none_or(|at| now.since(at) >= RIGHT_CHECK_INTERVAL_MS);
        if self.0.lock().activity(consumer, now).is_some_and(is_due) {
            let may_delete = permit.may_also(Operation::DeleteMessage);
            if let Some(activity) = self.0.lock().activity(consumer, now) {
                (activity.right_checked, activity.may_delete) = (Some(now), may_delete);
            }
        }
    }

    /// Counts a consumer as waiting for messages until the result is dropped.
    pub(crate) fn wait(self: &Arc<Self>, consumer: Consumer, is_subscription: bool, clock: &Arc<dyn Clock>) -> Wait {
        let now = clock.boot();
        let is_counted = self.0.lock().activity(&consumer, now).map(|activity| activity.start_waiting(now)).is_some();
        Wait { consumers: Arc::clone(self), clock: Arc::clone(clock), consumer, is_subscription, is_counted }
    }

    pub(crate) fn reports(&self, account: AccountId, queue: Uid, now: BootMillis) -> Vec<Report> {
        let state = self.0.lock();
        let all = state.accounts.get(&account).into_iter().flat_map(|all| all.range((queue, 0)..=(queue, u64::MAX)));
        let known = all.filter(|(_, (_, activity))| activity.idle_ms(now) < KEPT_MS);
        known.map(|(_, (identity, activity))| activity.report(identity.clone(), now)).collect()
    }

    /// Returns, for each message, who last received or extended it through this node.
    pub(crate) fn holders(&self, places: &[Place]) -> Vec<Holder> {
        let state = self.0.lock();
        places.iter().map(|place| state.holders.get(place)).collect()
    }
}

/// An open receive or subscription.
pub(crate) struct Wait {
    consumers: Arc<Consumers>,
    clock: Arc<dyn Clock>,
    pub(crate) consumer: Consumer,
    is_subscription: bool,
    is_counted: bool,
}

impl Drop for Wait {
    fn drop(&mut self) {
        let now = self.clock.boot();
        if self.is_counted
            && let Some(activity) = self.consumers.0.lock().activity(&self.consumer, now)
        {
            activity.stop_waiting(self.is_subscription, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn consumer(account: u64, queue: u64, id: u64) -> Consumer {
        let account = AccountId::from_number(account).unwrap();
        Consumer { account, queue: Uid(queue), id, identity: Identity::default() }
    }

    #[test]
    fn a_new_consumer_takes_the_place_of_the_longest_idle_one_of_its_own_queue_or_account() {
        let mut state = State::default();
        state.activity(&consumer(2, 9_000, 1), BootMillis(0));
        state.activity(&consumer(1, 1, 1), BootMillis(0)).unwrap().start_waiting(BootMillis(0));
        (2..=150).for_each(|id| _ = state.activity(&consumer(1, 1, id), BootMillis(id)));
        let ids = |state: &State| state.accounts.values().next().unwrap().keys().map(|key| key.1).collect::<Vec<_>>();
        assert_eq!(ids(&state), [1].into_iter().chain(52..=150).collect::<Vec<_>>());
        (2..3_000).for_each(|queue| _ = state.activity(&consumer(1, queue, 1), BootMillis(queue)));
        assert_eq!(state.accounts.values().map(BTreeMap::len).collect::<Vec<_>>(), [ACCOUNT_LIMIT_CONSUMERS, 1]);
        state.activity(&consumer(1, 1, 1), BootMillis(2 * KEPT_MS));
        assert_eq!((state.accounts.len(), ids(&state)), (1, vec![1]));
    }
}
