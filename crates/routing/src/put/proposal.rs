//! Chooses a shard group for a command, and proposes it there.

use std::time::Duration;

use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec::shard::{Command, Kind};
use bascule_statemachine::ports::propose::ProposeError;
use bascule_statemachine::shard::reply::Reply;
use bascule_view::{Bus, View, group_selector};

use super::EventPublisher;
use crate::error::EntryError;
use crate::limits::{PUT_LEADER_LIMIT_MS, PUT_RETRY_MS};

/// Where an event comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EventOrigin {
    /// An API caller. Rejected when a disk is nearly full.
    Caller,
    /// A delivery from another bus. Accepted even when a disk is nearly full.
    Delivery,
}

impl EventPublisher {
    /// Proposes to `group`, or to any. A given group gets the time of an election, and no other takes its place.
    pub(super) async fn propose_to(
        &self,
        group: Option<GroupId>,
        kind: &Kind,
        bytes: usize,
        origin: EventOrigin,
    ) -> Result<Reply, EntryError> {
        let Some(group) = group else { return self.propose_to_any_group(kind, bytes, origin).await };
        if let Some(shortage) = self.propose.disk_shortage(group).filter(|_| origin == EventOrigin::Caller) {
            return Err(EntryError::StorageFull(shortage));
        }
        let began = self.clock.boot();
        loop {
            match self.propose(group, kind.clone()).await {
                Err(EntryError::NoLeader) if self.clock.boot().since(began) < PUT_LEADER_LIMIT_MS => {
                    tokio::time::sleep(Duration::from_millis(PUT_RETRY_MS)).await
                }
                done => return done,
            }
        }
    }

    /// Proposes to a group that this node leads, or else to another leader. Tries another group only when the previous
    /// one certainly wrote nothing.
    pub(super) async fn propose_to_any_group(
        &self,
        kind: &Kind,
        bytes: usize,
        origin: EventOrigin,
    ) -> Result<Reply, EntryError> {
        let (began, mut passed, mut was_busy) = (self.clock.boot(), Vec::new(), false);
        loop {
            let refused = match self.candidate(&passed, bytes, origin) {
                Ok(group) => {
                    match self.propose(group, kind.clone()).await {
                        Err(EntryError::NoLeader) => {}
                        // Only here is it known that another node's group is busy. A put that has waited goes back to
                        // its producer, so that an overload does not make it wait in every group.
                        Err(EntryError::Busy) if self.clock.boot().since(began) < PUT_LEADER_LIMIT_MS => {
                            was_busy = true
                        }
                        done => return done,
                    }
                    passed.push(group);
                    continue;
                }
                Err(EntryError::NoLeader) if was_busy => EntryError::Busy,
                Err(refused) => refused,
            };
            let waited_ms = self.clock.boot().since(began);
            if !matches!(refused, EntryError::NoLeader) || waited_ms >= PUT_LEADER_LIMIT_MS {
                return Err(refused);
            }
            // Every group was tried: an election is in progress, or this node is partitioned.
            passed.clear();
            tokio::time::sleep(Duration::from_millis(PUT_RETRY_MS)).await;
        }
    }

    fn candidate(&self, passed: &[GroupId], bytes: usize, origin: EventOrigin) -> Result<GroupId, EntryError> {
        let short = |group: GroupId| self.propose.disk_shortage(group).filter(|_| origin == EventOrigin::Caller);
        let view = self.view_store.current();
        let last_open = view.cluster.as_ref().and_then(|cluster| cluster.open_groups().last().copied());
        let is_open = |group: GroupId| last_open.is_none_or(|last| group <= last);
        let mut led = self.propose.led_groups();
        led.retain(|led| is_open(led.group));
        let full = led.iter().find_map(|led| short(led.group));
        led.retain(|led| short(led.group).is_none());
        // Skip groups where this leader has lost its majority: a proposal there would hang with an unknown outcome.
        led.retain(|led| !passed.contains(&led.group) && self.propose.is_confirmed_leader(led.group, led.term));
        self.dispatchers.prefer_idle(&mut led);
        if let Some(group) = group_selector::pick(&led, bytes) {
            return Ok(group);
        }
        let mut elsewhere = self.propose.remote_groups();
        elsewhere.retain(|group| is_open(*group));
        let full = full.or_else(|| elsewhere.iter().copied().find_map(short));
        elsewhere.retain(|group| short(*group).is_none());
        let found = elsewhere.iter().find(|group| !passed.contains(group)).copied();
        found.ok_or(match full {
            // Report full disks only if no other group remains, because a leaderless group may recover soon.
            Some(shortage) if led.is_empty() && elsewhere.is_empty() => EntryError::StorageFull(shortage),
            _ if led.is_empty() => EntryError::NoLeader,
            _ => EntryError::Busy,
        })
    }

    /// Proposes one command and returns its reply.
    pub(super) async fn propose(&self, group: GroupId, kind: Kind) -> Result<Reply, EntryError> {
        let event = match &kind {
            Kind::Append(append) => append.events.first(),
            Kind::AppendTransfer(transfer) => transfer.events.first(),
            _ => None,
        };
        // Webhooks, schedules and deliveries have no caller for whose account they could wait.
        let account = event.and_then(|event| Some(self.view_store.current().bus_by_uid(Uid(event.bus))?.account));
        let replies = self.propose.shard_for(account, group, None, vec![Command { kind: Some(kind) }]).await;
        match <[Reply; 1]>::try_from(replies.map_err(|error| entry_error(&error))?) {
            // A later term dropped the command, so nothing was written.
            Ok([Reply::Deposed]) => Err(EntryError::NoLeader),
            Ok([reply]) => Ok(reply),
            Err(replies) => Err(unexpected(&replies)),
        }
    }
}

/// Returns the group that gets all events of a bus with this name, however the cluster grows.
pub(super) fn fixed_group(view: &View, bus: &Bus, name: &[u8]) -> Result<GroupId, EntryError> {
    let cluster = view.cluster.as_ref().ok_or(EntryError::NoLeader)?;
    group_selector::fixed_group(cluster, bus.account, bus.uid, name).ok_or(EntryError::NoLeader)
}

pub(super) fn unexpected(replies: &[Reply]) -> EntryError {
    EntryError::Internal(format!("unexpected reply from the state machine: {replies:?}"))
}

pub(super) fn entry_error(error: &ProposeError) -> EntryError {
    match error {
        ProposeError::NotLeading { .. } => EntryError::NoLeader,
        ProposeError::Busy { .. } => EntryError::Busy,
        ProposeError::NoSpace { shortage, .. } => EntryError::StorageFull(*shortage),
        ProposeError::TooLarge { .. } | ProposeError::FeatureNotReady { .. } => EntryError::Internal(error.to_string()),
        ProposeError::Unknown { .. } => EntryError::Unknown,
    }
}
