//! The injected faults that change a proposal or its reply.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bascule_model::ambient::PortFuture;
use bascule_model::time::Millis;
use bascule_model::uid::GroupId;
use bascule_statemachine::codec::shard::{Append, Command, EventGuard, Kind, Settle, StoreCode, StoreResult};
use bascule_statemachine::control::reply::Reply as ControlReply;
use bascule_statemachine::ports::disk_space::DiskShortage;
use bascule_statemachine::ports::propose::{ControlChange, LedGroup, Propose, ProposeError};
use bascule_statemachine::shard::reply::{Reply, SettleResult};

use super::fault_injection::InjectedFault;

/// One in this many deletions is skipped.
const EVERY: u64 = 97;

pub struct FaultyProposer {
    groups: Arc<dyn Propose>,
    fault: InjectedFault,
    deletions: AtomicU64,
    /// The answer to a repeat of each token that this node has proposed without success.
    tokens: Mutex<BTreeMap<Vec<u8>, StoreResult>>,
}

impl FaultyProposer {
    pub fn over(groups: Arc<dyn Propose>, fault: InjectedFault) -> Self {
        Self { groups, fault, deletions: AtomicU64::new(0), tokens: Mutex::default() }
    }

    async fn append_with_noted_tokens(
        &self,
        group: GroupId,
        guards: Vec<EventGuard>,
        commands: Vec<Command>,
    ) -> Result<Vec<Reply>, ProposeError> {
        let tokens = || self.tokens.lock().unwrap_or_else(PoisonError::into_inner);
        let noted = guards.iter().map(|guard| tokens().get(&guard.token.as_ref()?.mac[..]).cloned()).collect();
        if let Some(results) = noted {
            return Ok(vec![Reply::Results(results)]);
        }
        self.groups.shard(group, None, commands).await.inspect_err(|_| {
            for token in guards.into_iter().filter_map(|guard| guard.token) {
                let repeat = StoreResult { code: StoreCode::Repeated.into(), id: token.event_id, ..Default::default() };
                tokens().insert(token.mac.to_vec(), repeat);
            }
        })
    }

    async fn append_anywhere(&self, group: GroupId, commands: Vec<Command>) -> Result<Vec<Reply>, ProposeError> {
        let result = self.groups.shard(group, None, commands.clone()).await;
        let mut all = self.led_groups().into_iter().map(|led| led.group).chain(self.remote_groups());
        match all.find(|other| *other != group) {
            Some(other) if result.is_err() => self.groups.shard(other, None, commands).await,
            _ => result,
        }
    }

    /// Removes the deletions to skip from `settle` and returns their indexes.
    fn keep(&self, settle: &mut Settle) -> Vec<usize> {
        let mut kept = Vec::new();
        let all = std::mem::take(&mut settle.settlements);
        for (at, settlement) in all.into_iter().enumerate() {
            let is_deletion = settlement.visible_in_ms.is_none();
            if is_deletion && (self.deletions.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(EVERY) {
                kept.push(at);
            } else {
                settle.settlements.push(settlement);
            }
        }
        kept
    }
}

impl Propose for FaultyProposer {
    fn shard(
        &self,
        group: GroupId,
        only_in_term: Option<u64>,
        mut commands: Vec<Command>,
    ) -> PortFuture<'_, Result<Vec<Reply>, ProposeError>> {
        let mut kept = vec![Vec::new(); commands.len()];
        for (command, kept) in commands.iter_mut().zip(&mut kept) {
            match (self.fault, &mut command.kind) {
                (InjectedFault::NoDelete, Some(Kind::Settle(settle))) => *kept = self.keep(settle),

                (InjectedFault::FallbackGroup, Some(Kind::Append(append)))
                    if append.events.iter().any(|it| it.stamp.as_ref().is_some_and(|stamp| stamp.order.is_some())) =>
                {
                    return Box::pin(self.append_anywhere(group, commands));
                }
                (InjectedFault::TokenBeforeCommit, Some(Kind::Append(Append { guards: Some(guards), .. }))) => {
                    return Box::pin(self.append_with_noted_tokens(group, guards.events.clone(), commands));
                }
                _ => {}
            }
        }
        Box::pin(async move {
            let mut replies = self.groups.shard(group, only_in_term, commands).await?;
            for (reply, kept) in replies.iter_mut().zip(kept) {
                if let Reply::Settled(settled) = reply {
                    kept.into_iter().for_each(|at| settled.insert(at, SettleResult::Deleted));
                }
            }
            Ok(replies)
        })
    }

    fn control(&self, change: ControlChange) -> PortFuture<'_, Result<ControlReply, ProposeError>> {
        self.groups.control(change)
    }

    fn note_events(&self, ids: &mut dyn Iterator<Item = bascule_model::id::EventId>) {
        self.groups.note_events(ids);
    }

    fn dry_run(&self, change: ControlChange) -> PortFuture<'_, Result<ControlReply, ProposeError>> {
        self.groups.dry_run(change)
    }

    fn led_groups(&self) -> Vec<LedGroup> {
        self.groups.led_groups()
    }

    fn remote_groups(&self) -> Vec<GroupId> {
        self.groups.remote_groups()
    }

    fn holds_lease(&self, group: GroupId, term: u64) -> bool {
        self.groups.holds_lease(group, term)
    }

    fn is_confirmed_leader(&self, group: GroupId, term: u64) -> bool {
        self.groups.is_confirmed_leader(group, term)
    }

    fn disk_shortage(&self, group: GroupId) -> Option<DiskShortage> {
        self.groups.disk_shortage(group)
    }

    fn is_paused(&self) -> bool {
        self.groups.is_paused()
    }

    fn time(&self, group: GroupId, term: u64) -> Millis {
        self.groups.time(group, term)
    }

    fn control_term(&self) -> Option<u64> {
        self.groups.control_term()
    }

    fn control_barrier(&self) -> PortFuture<'_, Result<u64, ProposeError>> {
        self.groups.control_barrier()
    }
}
