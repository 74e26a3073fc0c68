//! Moves slots out of the groups that this node leads. `shard::slot_mover` decides each step.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec::control::layout::{AdvanceGrowth, FinishSlots, GrowthStep};
use bascule_statemachine::codec::shard::slots::MoveSlots;
use bascule_statemachine::codec::{control, shard};
use bascule_statemachine::control::topology::Cluster;
use bascule_statemachine::ports::propose::ControlChange;
use bascule_statemachine::shard::reply::Reply;
use bascule_statemachine::shard::slot_mover::{MoveAction, SlotMover};
use bascule_view::{View, group_selector};

use crate::context::DeliveryContext;
use crate::leadership::Leadership;

const INTERVAL: Duration = Duration::from_secs(1);
/// Steps for one group before the others get their turn.
const TURN_LIMIT_STEPS: usize = 64;

/// A group, and the term in which this node leads it.
type Lead = (GroupId, u64);

/// Runs until `stop` is set.
pub(crate) async fn run(context: Arc<DeliveryContext>, leadership: Arc<Leadership>, mut stop: watch::Receiver<bool>) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut movers: BTreeMap<Lead, SlotMover> = BTreeMap::new();
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        let mut earlier = std::mem::take(&mut movers);
        for lead in leadership.led().into_iter().filter_map(|group| Some((group, leadership.term(group)?))) {
            let mut mover = earlier.remove(&lead).unwrap_or_default();
            match take_turn(&context, lead, &mut mover).await {
                Ok(has_more) => {
                    movers.insert(lead, mover);
                    if has_more {
                        ticks.reset_immediately();
                    }
                }
                Err(why) => tracing::info!(group = %lead.0, %why, "could not move slots to another group; will retry"),
            }
        }
    }
}

/// Returns whether steps are left.
async fn take_turn(context: &DeliveryContext, (group, term): Lead, mover: &mut SlotMover) -> Result<bool, String> {
    for _ in 0..TURN_LIMIT_STEPS {
        let view = context.view_store.current();
        let Some(cluster) = view.cluster.as_deref().filter(|_| context.may_attempt(group, term)) else {
            return Ok(false);
        };
        match next_action(context, (group, term), mover, (&view, cluster))? {
            None => return Ok(false),
            Some(MoveAction::Continue) => tokio::task::yield_now().await,
            Some(MoveAction::Finish(slots)) => return finish(context, cluster, slots).await.map(|()| false),
            Some(MoveAction::Propose(to, step)) => {
                let command = shard::Command { kind: Some(shard::Kind::MoveSlots(MoveSlots { step: Some(step) })) };
                let replies = context.propose.shard(to, (to == group).then_some(term), vec![command]).await;
                if replies.map_err(|error| error.to_string())? != [Reply::Noted] {
                    return Err(format!("{to} did not take the step, or has a new leader"));
                }
            }
        }
    }
    Ok(true)
}

fn next_action(
    context: &DeliveryContext,
    (group, term): Lead,
    mover: &mut SlotMover,
    (view, cluster): (&View, &Cluster),
) -> Result<Option<MoveAction>, String> {
    if cluster.moving_slots().all(|(_, from, _)| from != group) {
        return Ok(None);
    }
    let slot_of = |bus: Uid, key: &[u8]| Some(group_selector::slot_of(view.bus_by_uid(bus)?.account, bus, key));
    let (rows, now) =
        (context.tables.view(group).map_err(|error| error.to_string())?, context.propose.time(group, term));
    mover.next((group, &*rows), (cluster, &slot_of), now).map_err(|error| error.to_string())
}

async fn finish(context: &DeliveryContext, cluster: &Cluster, slots: FinishSlots) -> Result<(), String> {
    let kind = Some(control::Kind::AdvanceGrowth(AdvanceGrowth { step: Some(GrowthStep::FinishSlots(slots)) }));
    let command = control::Command { account: cluster.scope.account().number(), kind, ..control::Command::default() };
    let change = ControlChange { command, record: bytes::Bytes::new(), only_in_term: None };
    context.propose.control(change).await.map(drop).map_err(|error| error.to_string())
}
