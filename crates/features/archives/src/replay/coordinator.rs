//! Gives each shard group its share of a replay's rate limit, and records the groups' progress in the control group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use bascule_delivery::context::DeliveryContext;
use bascule_delivery::limits::VIEW_LIMIT_MS;
use bascule_model::uid::GroupId;
use bascule_statemachine::codec::control;
use bascule_statemachine::codec::replay::{ReplayRecord, ReplayState};
use bascule_statemachine::codec::shard::replay::{ControlReplay, ReplayProgress};
use bascule_statemachine::codec::shard::{Command, Kind};
use bascule_statemachine::ports::propose::ControlChange;
use bascule_statemachine::shard::reply::Reply;
use bascule_view::Resource;
use bascule_view::replay::{self, KIND, Replay};

use crate::replay::interruptions::Interruptions;
use crate::replay::status::{self, Estimator};

const INTERVAL: Duration = Duration::from_millis(500);

/// Runs until the replay has finished.
pub(super) async fn run(context: Arc<DeliveryContext>, started: Arc<Resource>, term: u64) {
    let mut known: BTreeMap<GroupId, ReplayProgress> = BTreeMap::new();
    let (mut estimator, mut interruptions) = (Estimator::default(), Interruptions::default());
    loop {
        let view = context.view_store.current();
        let resource = view.resource(KIND, started.account, &started.name).filter(|it| it.uid == started.uid);
        let replay = resource.and_then(|it| Replay::of(it).ok()).filter(|it| !it.record.state().is_finished());
        let (Some(replay), Some(cluster)) = (replay, &view.cluster) else { return };
        interruptions.observe(&replay.record, &view);
        if replay.record.state() == ReplayState::Paused {
            store(&context, term, &replay, &interruptions.added_to(&replay.record)).await;
            tokio::time::sleep(INTERVAL).await;
            continue;
        }
        let failure = replay.failure(&view);
        let runs = failure.is_none() && replay.record.state().is_running();
        let before: Vec<_> = cluster.groups.iter().map(|group| known.entry(*group).or_default().clone()).collect();
        let generations: Vec<_> = cluster.groups.iter().map(|group| cluster.key_generation(*group)).collect();
        let shares = status::shares(if runs { replay.record.rate_per_second } else { 0 }, &before, &generations);
        let calls: Vec<_> = cluster
            .groups
            .iter()
            .zip(shares)
            .map(|(group, share)| instruct(&context, &replay, *group, share))
            .collect();
        let replies = join_all(calls).await;
        known.extend(cluster.groups.iter().zip(&replies).filter_map(|(group, reply)| Some((*group, reply.clone()?))));
        // A group also reports that it is done if the archive was deleted in the meantime.
        let view = context.view_store.current();
        if replay.failure(&view) == failure {
            interruptions.observe(&replay.record, &view);
            let old = interruptions.added_to(&replay.record);
            let now = context.propose.time(GroupId::CONTROL, term);
            let progress: Option<Vec<ReplayProgress>> = replies.into_iter().collect();
            let mut record = status::updated(&old, progress.as_deref(), failure, now);
            record.remaining_s = estimator.remaining_s(&record, context.clock.boot());
            store(&context, term, &replay, &record).await;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn store(context: &DeliveryContext, term: u64, replay: &Replay, record: &ReplayRecord) {
    if *record != replay.record {
        write(context, term, &replay.resource, replay::put_command(&replay.resource.name, record, false)).await;
    }
}

async fn instruct(context: &DeliveryContext, replay: &Replay, group: GroupId, share: u64) -> Option<ReplayProgress> {
    let Resource { uid, changed_at, .. } = *replay.resource;
    let control = ControlReplay { replay: uid.0, control_index: changed_at, millievents_per_second: share };
    let command = Command { kind: Some(Kind::ControlReplay(control)) };
    match context.propose.shard(group, None, vec![command]).await.ok()?.pop()? {
        Reply::Replay(progress) => Some(*progress),
        _ => None,
    }
}

/// Changes a replay, unless a caller has changed it since `seen`.
pub(super) async fn write(context: &DeliveryContext, term: u64, seen: &Resource, kind: control::Kind) {
    let command = control::Command {
        account: seen.account.number(),
        if_changed_at: seen.changed_at,
        kind: Some(kind),
        ..control::Command::default()
    };
    let change = ControlChange { command, record: bytes::Bytes::new(), only_in_term: Some(term) };
    match context.propose.control(change).await {
        Ok(reply) => drop(context.view_store.reached_within(reply.index, VIEW_LIMIT_MS).await),
        Err(error) => tracing::info!(replay = seen.uid.0, %error, "could not update a replay; will retry"),
    }
}
