//! Puts the workload's events, delivers them to their FIFO queue, and consumes them there.

use std::sync::atomic::Ordering;

use bascule_model::name::AccountId;
use bascule_model::uid::Uid;
use bascule_replication::groups::Groups;
use bascule_routing::put::order_stamp;
use bascule_statemachine::codec::shard::{
    Append, Command, EventGuard, FifoMessage, Guards, Kind, NewMessage, Receive, SendMessages, Settle, Settlement,
    Stamp, Token,
};
use bascule_statemachine::ports::propose::Propose;
use bascule_statemachine::shard::reply::{Reply, SettleResult};
use bascule_statemachine::shard::stored::StoredEvent;
use bascule_targets::outcome::AttemptOutcome;
use bascule_view::{Lane, View};

use super::super::clients::{Client, event_of, token_of};
use super::super::injected_faults::InjectedBug;
use super::{FIFO_QUEUES, FifoStep, Observations, RULES, fifo_queue};

const EVENTS_PER_KEY: usize = 40;
const TRIES_LIMIT: usize = 100;
/// The longest window, so that no clock jump ends it.
const TOKEN_KEPT_MS: u64 = 86_400_000;

impl Client {
    /// Puts the events of one key in turn, each for one of the rules. A final failure stops the key.
    pub(crate) async fn produce_for_rules(self, key: u8, observed: Observations) {
        for _ in 0..EVENTS_PER_KEY {
            self.wait(10, 1_000).await;
            let (event, rule) = (self.rng.bytes(), self.rng.pick(&RULES));
            let mut is_acked = false;
            for _ in 0..TRIES_LIMIT {
                is_acked = self.put_for_rule(event, key, rule).await.is_some();
                if is_acked {
                    break;
                }
                self.wait(20, 500).await;
            }
            self.history.line(&format!("key {key} for `{rule}`: {} {is_acked}", hex::encode(event)));
            observed.lock().puts.push((event, key, is_acked));
            if !is_acked {
                return;
            }
        }
    }

    /// Stamps the event by the view of the node that gets it, which may be old.
    async fn put_for_rule(&self, event: [u8; 16], key: u8, rule: &str) -> Option<()> {
        let reached = self.reach()?;
        let view = reached.views.current()?;
        let rule = view.bus(AccountId::default(), "default")?.rules.get(rule).filter(|it| !it.targets.is_empty())?;
        let rules = vec![rule.uid.0];
        let mut order = order_stamp(&view, [key; 16], &rules);
        if self.bug == InjectedBug::OrderPerTarget {
            order.destinations.clear();
        }
        let stamp = Stamp {
            control_index: view.index.0,
            rules: rules.into(),
            order: Some(Box::new(order)),
            ..Stamp::default()
        };
        let guard = EventGuard { position: 0, token: Some(lasting_token(event, 5)), skip: Vec::new() };
        let guards = Some(Guards { events: vec![guard], ..Guards::default() });
        let append = Append {
            events: vec![event_of(event, stamp)],
            token: None,
            origin: None,
            guards,
            defers_index: self.defers_index(),
        };
        let group = self.shards[usize::from(key) % self.shards.len()];
        let put = reached.groups.shard(group, None, vec![Command { kind: Some(Kind::Append(append)) }]);
        reached.ask(put).await?.ok().map(drop)
    }

    /// Receives from both queues until the simulation is over. It often leaves messages for another receive.
    pub(crate) async fn consume_in_order(self, observed: Observations) {
        while !self.over.load(Ordering::Acquire) {
            self.wait(20, 300).await;
            self.receive_in_order(self.rng.pick(&FIFO_QUEUES), &observed).await;
        }
    }

    async fn receive_in_order(&self, name: &'static str, observed: &Observations) -> Option<()> {
        let reached = self.reach()?;
        let (queue, group) = fifo_queue(&*reached.views.current()?, name)?;
        let propose = async |kind| {
            reached.ask(reached.groups.shard(group, None, vec![Command { kind: Some(kind) }])).await?.ok()?.pop()
        };
        let receive = Receive {
            queue: queue.0,
            limit: 10,
            visibility_ms: 2_000,
            redrive: None,
            fifo: Some(Box::default()),
            wait_ms: 0,
        };
        let Reply::Received(messages) = propose(Kind::Receive(receive)).await? else { return None };
        let note = |event: [u8; 16], step| {
            self.history.line(&format!("{name}: {} {step:?}", hex::encode(event)));
            observed.lock().steps.push((name, event, step));
        };
        let received: Vec<_> = messages.iter().map(|it| (it.message.event_id().unwrap().0, it.receipt)).collect();
        received.iter().for_each(|(event, _)| note(*event, FifoStep::Received));
        for (event, receipt) in received {
            if self.rng.per_mille(100) {
                break;
            }
            let settlements = vec![Settlement { receipt: Some(receipt), ..Settlement::default() }];
            if propose(Kind::Settle(Settle { settlements })).await? != Reply::Settled(vec![SettleResult::Deleted]) {
                break;
            }
            note(event, FifoStep::Deleted);
        }
        Some(())
    }
}

/// Delivers an event to its target's FIFO queue, as the queue target does.
pub(crate) async fn send(groups: &Groups, view: &View, lane: &Lane, event: &StoredEvent) -> AttemptOutcome {
    let found = fifo_queue(view, lane.target.arn.resource()).filter(|_| !lane.paused);
    let Some((Uid(queue), group)) = found else { return AttemptOutcome::postponed("the target is paused") };
    let key = event.stamp.order.as_ref().map(|order| order.key.clone()).unwrap_or_default();
    let message = NewMessage {
        id: event.id.0.to_vec().into(),
        frame: event.frame.clone(),
        fifo: Some(Box::new(FifoMessage { group: key, control_index: view.index.0, received_ms: 0 })),
        token: Some(lasting_token(event.id.0, queue)),
        ..NewMessage::default()
    };
    let send = Kind::SendMessages(SendMessages { queue, messages: vec![message] });
    match groups.shard(group, None, vec![Command { kind: Some(send) }]).await.as_deref() {
        Ok([Reply::Results(_)]) => AttemptOutcome::Accepted,
        Ok(other) => panic!("a delivery was answered {other:?}"),
        Err(_) => AttemptOutcome::postponed("the queue's group has no leader"),
    }
}

fn lasting_token(event: [u8; 16], owner: u64) -> Box<Token> {
    Box::new(Token { bus: owner, kept_ms: TOKEN_KEPT_MS, ..token_of(event, event) })
}
