//! Sends the tombstones of deleted buses and queues to each shard group, retrying until the group confirms them. Runs
//! on the control leader.

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;

use bascule_model::uid::GroupId;
use bascule_statemachine::codec::control::{self, ConfirmTombstone};
use bascule_statemachine::codec::shard::{Command, Kind, Tombstone};
use bascule_statemachine::ports::propose::{ControlChange, ProposeError};
use bascule_statemachine::shard::reply::Reply;

use crate::context::DeliveryContext;
use crate::limits::TOMBSTONE_SYNC_INTERVAL_MS;

/// Runs until `stop` is set. Failures are retried in the next round.
pub(crate) async fn run(context: &DeliveryContext, mut stop: watch::Receiver<bool>) {
    let mut ticks = tokio::time::interval(Duration::from_millis(TOMBSTONE_SYNC_INTERVAL_MS));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        let Some(term) = context.propose.control_term() else { continue };
        let view = context.view_store.current();
        for tombstone in view.unconfirmed() {
            for group in &tombstone.waiting {
                if let Err(error) =
                    add_tombstone(context, term, tombstone.uid.0, tombstone.account.number(), *group).await
                {
                    tracing::info!(uid = tombstone.uid.0, group = group.0, %error, "could not send a deletion to a shard group; will retry");
                }
            }
        }
    }
}

async fn add_tombstone(
    context: &DeliveryContext,
    term: u64,
    uid: u64,
    account: u64,
    group: GroupId,
) -> Result<(), ProposeError> {
    loop {
        let command = Command { kind: Some(Kind::Tombstone(Tombstone { uid })) };
        let replies = context.propose.shard(group, None, vec![command]).await?;
        match replies.first() {
            Some(Reply::TombstoneAdded { more: true, .. }) => {}
            Some(Reply::TombstoneAdded { more: false, .. }) => break,
            other => {
                return Err(ProposeError::Unknown {
                    group,
                    why: format!("unexpected reply `{other:?}` from the state machine"),
                });
            }
        }
    }
    let kind = control::Kind::ConfirmTombstone(ConfirmTombstone { uid, group: group.0 });
    let command = control::Command {
        account,
        request_id: String::new(),
        content: Bytes::new(),
        if_changed_at: 0,
        epochs: None,
        kind: Some(kind),
    };
    // Ignore a rejection: another confirmation came first, which the next round will see.
    context.propose.control(ControlChange { command, record: Bytes::new(), only_in_term: Some(term) }).await?;
    Ok(())
}
