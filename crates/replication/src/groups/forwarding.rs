//! Forwards proposals and reads to the leader, and retries a proposal only if it is certain that nothing was written.

use std::sync::Arc;
use std::time::Duration;

use bascule_api::peer::v1::ReadIndexRequest;
use bascule_model::ambient::PortFuture;
use bascule_model::name::AccountId;
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::codec::shard::Command;
use bascule_statemachine::control::reply::Reply as ControlReply;
use bascule_statemachine::level::NeedsLevel;
use bascule_statemachine::ports::propose::{ControlChange, ProposeError};
use bascule_statemachine::shard::reply::Reply as ShardReply;

use crate::groups::Groups;
use crate::limits::{LEADER_POLL_MS, LEADER_WAIT_LIMIT_MS, PROPOSE_LIMIT_MS, READ_APPLY_LIMIT_MS};
use crate::peers::{PeerError, ShardProposal};
use crate::waiting_receives;

/// A proposal being forwarded to a leader.
type ProposeCall<'a, T> = PortFuture<'a, Result<Result<T, ProposeError>, PeerError>>;

impl Groups {
    /// Proposes a change to the control group's leader, local or remote. Waits for an election if necessary.
    pub(super) async fn route_change(&self, change: ControlChange) -> Result<ControlReply, ProposeError> {
        let (group, began) = (GroupId::CONTROL, self.clock.boot());
        self.check_feature_level(group, change.needs_level()).await?;
        loop {
            let tried = match self.live_leader(GroupId::CONTROL, &self.control.group, &self.control.heard) {
                Some(leader) if leader != self.node && change.only_in_term.is_none() => {
                    self.send(leader, group, self.peers.propose_control(leader, change.clone())).await
                }
                Some(_) => self.change_locally(change.clone()).await,
                None => Err(ProposeError::NotLeading { group, leader: None }),
            };
            let waited_ms = self.clock.boot().since(began);
            match tried {
                Err(ProposeError::NotLeading { .. })
                    if change.only_in_term.is_none() && waited_ms < LEADER_WAIT_LIMIT_MS =>
                {
                    self.wait_before_retry().await;
                }
                other => return other,
            }
        }
    }

    /// Proposes commands to a shard group's leader, local or remote.
    pub(super) async fn route_commands(
        &self,
        account: Option<AccountId>,
        group: GroupId,
        only_in_term: Option<u64>,
        commands: Vec<Command>,
    ) -> Result<Vec<ShardReply>, ProposeError> {
        let shard = self.shard_of(group)?;
        self.check_feature_level(group, commands.needs_level()).await?;
        let waits = waiting_receives::of_call(&commands).is_some();
        let replies = match self.live_leader(group, &shard.group, &shard.heard) {
            // Commands tied to a term are never forwarded.
            Some(leader) if leader != self.node && only_in_term.is_none() => {
                let proposal = ShardProposal { group, only_in_term, commands, account };
                let call = self.peers.propose_shard(leader, proposal);
                // The late answer to a waiting receive does not make its leader unresponsive.
                if waits { Self::send_once(leader, group, call).await } else { self.send(leader, group, call).await }
            }
            Some(_) => match self.check_not_paused(group) {
                Ok(()) => shard.handle.propose(only_in_term, commands).await,
                Err(error) => Err(error),
            },
            None => Err(ProposeError::NotLeading { group, leader: None }),
        };
        match replies {
            Err(error) if waits && error.nothing_written() => Ok(waiting_receives::no_messages()),
            replies => replies,
        }
    }

    /// Waits until all control entries committed before this call are applied locally. Returns the index.
    pub(super) async fn barrier(&self) -> Result<u64, ProposeError> {
        let index = self.control_index().await?;
        self.control.group.applied(index, Duration::from_millis(READ_APPLY_LIMIT_MS)).await?;
        Ok(index)
    }

    /// Returns the control group's commit index, confirmed by its leader after this call began.
    async fn control_index(&self) -> Result<u64, ProposeError> {
        let began = self.clock.boot();
        loop {
            let leader = self.live_leader(GroupId::CONTROL, &self.control.group, &self.control.heard);
            let (control, peers, node) = (self.control.group.clone(), Arc::clone(&self.peers), self.node);
            let round = self.rounds.next(|| async move {
                let group = GroupId::CONTROL;
                match leader {
                    Some(leader) if leader != node => {
                        let limit = Duration::from_millis(LEADER_WAIT_LIMIT_MS);
                        let call = tokio::time::timeout(limit, peers.read_index(leader, ReadIndexRequest {}));
                        let answer = tokio::select! {
                            biased;
                            answer = call => answer.ok(),
                            // Stop waiting once the leader changes: the old leader may be paused or partitioned.
                            () = control.wait_for_leader_change(leader) => None,
                        };
                        match answer {
                            Some(Ok(answer)) if answer.index > 0 => Ok(answer.index),
                            // A read is always safe to retry.
                            _ => Err(ProposeError::NotLeading { group, leader: Some(leader) }),
                        }
                    }
                    Some(_) => control.read_index().await,
                    None => Err(ProposeError::NotLeading { group, leader: None }),
                }
            });
            match round.await {
                Err(ProposeError::NotLeading { .. }) if self.clock.boot().since(began) < LEADER_WAIT_LIMIT_MS => {
                    self.wait_before_retry().await;
                }
                other => return other,
            }
        }
    }

    async fn wait_before_retry(&self) {
        let look = Duration::from_millis(LEADER_POLL_MS);
        // The timeout covers a change that happened just before the wait began.
        let _ = tokio::time::timeout(look, self.control.group.changed()).await;
    }

    async fn send<T>(&self, leader: NodeId, group: GroupId, call: ProposeCall<'_, T>) -> Result<T, ProposeError> {
        self.unanswered.sent(leader, self.clock.boot());
        let answer = Self::send_once(leader, group, call).await;
        // A leader that timed out waiting for a majority still counts as unresponsive.
        if answer.as_ref().err().is_none_or(ProposeError::nothing_written) {
            self.unanswered.answered(leader);
        }
        answer
    }

    async fn send_once<T>(leader: NodeId, group: GroupId, call: ProposeCall<'_, T>) -> Result<T, ProposeError> {
        // Wait slightly longer than the leader does, so that its own error usually arrives first.
        let limit = Duration::from_millis(PROPOSE_LIMIT_MS + 500);
        match tokio::time::timeout(limit, call).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(error)) if error.had_no_effect() => {
                tracing::debug!(%group, leader = leader.0, %error, "could not forward a proposal to the leader");
                Err(ProposeError::NotLeading { group, leader: None })
            }
            Ok(Err(error)) => Err(unknown(group, &error)),
            Err(_) => Err(unknown(group, &format!("node {} did not respond", leader.0))),
        }
    }
}

fn unknown(group: GroupId, why: &impl ToString) -> ProposeError {
    ProposeError::Unknown { group, why: why.to_string() }
}
