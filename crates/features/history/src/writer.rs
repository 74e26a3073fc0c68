//! Moves queued records to the store. It names their targets, and encrypts the payloads of events that were not stored.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;

use bascule_model::id::EventId;
use bascule_model::uid::{ControlIndex, GroupId, Uid};
use bascule_routing::payload_crypto::FrameBinding;
use bascule_statemachine::codec::shard::Stamp;
use bascule_view::View;

use crate::block::{Block, KeptEvent};
use crate::encoded_block::EncodedBlock;
use crate::node::NodeHistory;
use crate::payload_rates::PayloadRates;
use crate::record::TargetName;
use crate::recorder::{Batch, Plaintext, is_below_level};
use crate::shares::owner_of;
use crate::store::Retention;

/// How long records wait for the writer. A crash loses those of events that were not stored.
const WRITE_INTERVAL: Duration = Duration::from_millis(250);
/// How often the retention is applied while nothing is recorded.
const IDLE_INTERVAL_MS: u64 = 5_000;
/// How long a batch waits for the view that matched its events, and for each key.
const WAIT_LIMIT_MS: u64 = 1_000;
/// A batch gets one encoding thread for this many cores.
const CORES_PER_ENCODER: usize = 4;
/// The threads that encode one batch. They come from the pool that all blocking work shares.
const ENCODERS_LIMIT_COUNT: usize = 8;

/// Writes until the node stops, or its history is dropped.
pub(crate) async fn run(node: Weak<NodeHistory>) {
    let Some(payload_rates) = node.upgrade().map(|it| PayloadRates::new(it.config.payloads_per_second)) else { return };
    let mut writer = Writer { previous_view: None, was_below_level: false, next_idle_write_ms: 0, payload_rates };
    while let Some(node) = node.upgrade() {
        let _ = tokio::time::timeout(WRITE_INTERVAL, node.recorder.wake.notified()).await;
        let is_last = node.is_stopping.load(Ordering::SeqCst);
        let batch = node.recorder.take();
        let number = batch.number;
        writer.write(&node, batch, is_last).await;
        node.written_batches.send_replace(if is_last { u64::MAX } else { number + 1 });
        if is_last {
            return;
        }
    }
}

struct Writer {
    /// The view at the previous batch. It may have matched events whose rule was deleted before they were applied.
    previous_view: Option<Arc<View>>,
    was_below_level: bool,
    next_idle_write_ms: u64,
    /// For stored events.
    payload_rates: PayloadRates,
}

impl Writer {
    async fn write(&mut self, node: &Arc<NodeHistory>, batch: Batch, is_last: bool) {
        let Batch { mut blocks, plaintexts, views, gaps, .. } = batch;
        if !is_last {
            node.ports.views.reached_within(newest_control_index(&blocks), WAIT_LIMIT_MS).await;
        }
        let (view, boot_ms) = (node.ports.views.current(), node.ports.clock.boot().0);
        let previous = self.previous_view.replace(Arc::clone(&view));
        if is_below_level(&view) {
            self.was_below_level = true;
            return;
        }
        let is_idle = blocks.is_empty() && gaps.is_empty();
        if is_idle && !is_last && (view.cluster.is_none() || boot_ms < self.next_idle_write_ms) {
            return;
        }
        self.next_idle_write_ms = boot_ms + IDLE_INTERVAL_MS;
        let followed = node.followed_groups();
        self.payload_rates.limit_stored(&mut blocks, &followed, boot_ms * 1_000);
        encrypt_payloads(node, &view, plaintexts, &mut blocks).await;
        let views: Vec<Arc<View>> = previous.into_iter().chain(views).chain([view]).collect();
        let Some(blocks) = encode(node, blocks, views, followed).await else { return };
        let begins_now = std::mem::take(&mut self.was_below_level);
        let write = move |node: &NodeHistory| {
            let (now_ms, mut store) = (node.ports.clock.wall().0, node.store.lock());
            if begins_now {
                store.begin_at(now_ms);
            }
            let max_bytes = node.config.max_bytes.min((node.ports.disk_allowance)(store.disk_bytes()));
            let lost = store.write(blocks, &gaps, Retention { max_bytes, max_age_ms: node.config.max_age_ms }, now_ms);
            if is_last {
                store.close();
            }
            node.recorder.dropped.fetch_add(lost, Ordering::Relaxed);
            node.disk_bytes.store(store.disk_bytes(), Ordering::Relaxed);
            node.since_ms.store(store.since_ms(), Ordering::Relaxed);
        };
        node.blocking(write).await;
    }
}

/// Completes and encodes the blocks on several threads, and keeps their order. Returns `None` if the node stops first.
async fn encode(
    node: &Arc<NodeHistory>,
    blocks: Vec<Block>,
    views: Vec<Arc<View>>,
    followed: Vec<GroupId>,
) -> Option<Vec<EncodedBlock>> {
    let mut encoders = Vec::new();
    for part in split(blocks, node.ports.spawn.threads()) {
        let (views, followed) = (views.clone(), followed.clone());
        encoders.push(node.blocking(move |_| encode_part(part, &views, &followed)));
    }
    let mut encoded = Vec::new();
    for part in join_all(encoders).await {
        encoded.extend(part?);
    }
    Some(encoded)
}

/// Divides the blocks into a run of consecutive ones for each encoding thread.
fn split<T>(blocks: Vec<T>, cores: usize) -> Vec<Vec<T>> {
    let encoders = cores.div_ceil(CORES_PER_ENCODER).clamp(1, ENCODERS_LIMIT_COUNT);
    let length = blocks.len().div_ceil(encoders);
    let (mut parts, mut rest) = (Vec::new(), blocks.into_iter());
    while !rest.as_slice().is_empty() {
        parts.push(rest.by_ref().take(length).collect());
    }
    parts
}

fn encode_part(blocks: Vec<Block>, views: &[Arc<View>], followed: &[GroupId]) -> Vec<EncodedBlock> {
    let encode = |mut block: Block| {
        name_targets(&mut block, views, followed);
        block.note_owners(|uid| views.iter().rev().find_map(|view| owner_of(view, Uid(uid))));
        EncodedBlock::from(block)
    };
    blocks.into_iter().map(encode).collect()
}

fn newest_control_index(blocks: &[Block]) -> ControlIndex {
    let events = blocks.iter().flat_map(|block| &block.arrivals).flat_map(|arrivals| &arrivals.events);
    let stamps = events.filter_map(|kept| kept.event.stamp.as_ref());
    ControlIndex(stamps.map(|stamp| stamp.control_index).max().unwrap_or_default())
}

/// Returns what a record's frame is bound to. An event that was not stored has the empty stamp, which no other has.
pub(crate) fn binding(bus: u64, event_id: &[u8], stamp: Option<&Stamp>) -> FrameBinding {
    let id = EventId::from_slice(event_id).unwrap_or_default();
    FrameBinding::of_stamp(Uid(bus), id, stamp.unwrap_or(&Stamp::default()))
}

/// An event whose key cannot be used stays without a frame.
async fn encrypt_payloads(node: &NodeHistory, view: &View, plaintexts: Vec<Plaintext>, blocks: &mut [Block]) {
    let mut failed_keys = Vec::new();
    for Plaintext { place: (block, arrivals, event), key, payload } in plaintexts {
        if failed_keys.contains(&key) {
            continue;
        }
        let event = &mut blocks[block].arrivals[arrivals].events[event].event;
        let frame = node.ports.crypto.encrypt(view, key, binding(event.bus, &event.event_id, None), &payload);
        match tokio::time::timeout(Duration::from_millis(WAIT_LIMIT_MS), frame).await {
            Ok(Ok(frame)) => event.frame = frame,
            _ => failed_keys.push(key),
        }
        tokio::task::coop::consume_budget().await;
    }
}

/// Lists the targets of each event, and their names. `views` are in order of index.
fn name_targets(block: &mut Block, views: &[Arc<View>], followed: &[GroupId]) {
    let mut names = BTreeMap::new();
    for arrivals in &mut block.arrivals {
        let is_followed = followed.contains(&GroupId(arrivals.group));
        for KeptEvent { event, skip, targets, .. } in &mut arrivals.events {
            let Some(stamp) = &event.stamp else { continue };
            let view = views.iter().find(|view| view.index.0 >= stamp.control_index).or(views.last());
            let Some(view) = view else { return };
            *targets = targets_of(view, stamp, skip);
            // Beyond a bus's rate of payloads, only the leader keeps the names.
            for uid in targets.iter().filter(|_| !is_followed || !event.frame.is_empty()) {
                names.entry(*uid).or_insert_with(|| name_of(view, Uid(*uid)));
            }
        }
    }
    block.names = names.into_values().flatten().collect();
}

/// Returns the uids of the targets that were to get an event, ascending.
fn targets_of(view: &View, stamp: &Stamp, skip: &[u64]) -> Vec<u64> {
    let rules = stamp.rules.iter().filter_map(|uid| view.rule(Uid(*uid)));
    let lanes = rules.flat_map(|rule| rule.targets.values()).filter(|it| it.created_at.0 <= stamp.control_index);
    let mut targets: Vec<u64> = lanes.map(|lane| lane.uid.0).filter(|uid| !skip.contains(uid)).collect();
    targets.extend(stamp.direct.iter().map(|direct| direct.target));
    targets.sort_unstable();
    targets.dedup();
    targets
}

pub(crate) fn name_of(view: &View, target: Uid) -> Option<TargetName> {
    let lane = view.lane(target)?;
    Some(TargetName {
        uid: target.0,
        rule_uid: lane.rule.0,
        rule_name: view.rule(lane.rule)?.name.as_str().to_owned(),
        target_id: lane.target.id.as_str().to_owned(),
        target_arn: lane.target.arn.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_cores_share_a_batch_and_keep_its_order() {
        let none: &[usize] = &[];
        for (cores, count, expected) in [
            (16, 0, none),
            (2, 16, &[16]),
            (4, 16, &[16]),
            (8, 15, &[8, 7]),
            (16, 1, &[1]),
            (16, 16, &[4; 4]),
            (256, 16, &[2; 8]),
        ] {
            let blocks: Vec<u32> = (0..count).collect();
            let parts = split(blocks.clone(), cores);
            assert_eq!(parts.iter().map(Vec::len).collect::<Vec<_>>(), expected, "{cores} cores");
            assert_eq!(parts.concat(), blocks, "{cores} cores");
        }
    }
}
