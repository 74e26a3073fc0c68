//! Builds the leader's commands in this order: park, detach, dead letter, attach, checkpoint.

use std::collections::BTreeSet;

use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};
use bascule_statemachine::codec;
use bascule_statemachine::codec::shard::{Attach, Checkpoint, Command, Kind, Outcome, ParkedDelivery as OwedRow};
use bascule_statemachine::limits::{CHECKPOINT_OUTCOMES_LIMIT_ROWS, DETACH_SCAN_LIMIT_ROWS};
use bascule_targets::outcome::DeliveryScope;

use crate::delivery_state::GroupDeliveryState;
use crate::delivery_state::in_flight::InFlightCommand;
use crate::delivery_state::lane_state::{AttachState, DeliverySource};
use crate::limits::{COMMANDS_LIMIT_BYTES, COMMANDS_LIMIT_COUNT, DETACHES_SCAN_LIMIT_ROWS, PARK_LIMIT_ROWS};

/// The commands of one proposal, limited in count and size.
#[derive(Default)]
struct CommandBatch {
    commands: Vec<Command>,
    bytes: usize,
}

impl CommandBatch {
    fn has_capacity(&self) -> bool {
        self.bytes < COMMANDS_LIMIT_BYTES && self.commands.len() < COMMANDS_LIMIT_COUNT
    }

    fn add(&mut self, kind: Kind) {
        let command = Command { kind: Some(kind) };
        self.bytes += codec::size(&command);
        self.commands.push(command);
    }
}

impl GroupDeliveryState {
    /// Returns commands for the changes since the last call, or none while a proposal is in flight. Report the result
    /// with [`GroupDeliveryState::answered`] or [`GroupDeliveryState::requeue_commands`].
    pub fn commands(&mut self, now: Millis) -> Vec<Command> {
        self.checked = now;
        if !self.sent.is_empty() {
            return Vec::new();
        }
        self.is_urgent = false;
        let mut batch = CommandBatch::default();
        let detaching = self.choose_detaches(now);
        self.parks(&mut batch);
        self.detaches(&mut batch, &detaching, now);
        while batch.has_capacity()
            && let Some(letter) = self.dead.pop_front()
        {
            self.sent.push(InFlightCommand::Dead(letter.clone()));
            batch.add(Kind::DeadLetter(letter));
        }
        self.attaches(&mut batch, now);
        // Forwarders can have more outcomes than one checkpoint takes, and only the last one moves the watermark.
        while self.ended.len() > CHECKPOINT_OUTCOMES_LIMIT_ROWS
            && !self.forwarded.ended.is_empty()
            && batch.has_capacity()
        {
            self.checkpoint(&mut batch);
        }
        self.checkpoint(&mut batch);
        batch.commands
    }

    /// Adds the checkpoint. Commands for deliveries below the new watermark must come before it.
    fn checkpoint(&mut self, batch: &mut CommandBatch) {
        let rises = self.next_watermark();
        if self.ended.is_empty() && rises.is_none() {
            return;
        }
        let outcomes: Vec<Outcome> = self.ended.drain(..self.ended.len().min(CHECKPOINT_OUTCOMES_LIMIT_ROWS)).collect();
        // Advance the watermark only once all outcomes are included. An outcome that arrives below the watermark looks
        // like a duplicate.
        let watermark = if self.ended.is_empty() { rises } else { None }.unwrap_or(self.watermark);
        self.sent.push(InFlightCommand::Checkpoint { outcomes: outcomes.clone() });
        batch.add(Kind::Checkpoint(Checkpoint { watermark: watermark.0, outcomes }));
    }

    fn parks(&mut self, batch: &mut CommandBatch) {
        for lane_state in self.lane_states.values_mut() {
            while batch.has_capacity() && !lane_state.parks.is_empty() {
                let mut rows = Vec::new();
                while rows.len() < PARK_LIMIT_ROWS
                    && let Some((sequence, row)) = lane_state.parks.pop_first()
                {
                    if lane_state.held.get(&sequence) == Some(&DeliverySource::Window) {
                        lane_state.held.insert(sequence, DeliverySource::Parking);
                    }
                    rows.push(row);
                }
                self.sent.push(InFlightCommand::Park { target: lane_state.target.uid, rows: rows.clone() });
                batch.add(Kind::Detach(lane_state.detach(rows, self.followed, DeliveryScope::Single, lane_state.why)));
            }
        }
    }

    /// Returns the lanes that are too far behind and can be detached now.
    ///
    /// Every replica scans the unread events once for each detach, and gives up if there are too many. The other lanes
    /// park their deliveries instead, which needs no scan. That frees the window, so the unread events become fewer.
    fn choose_detaches(&mut self, now: Millis) -> BTreeSet<Uid> {
        let (late, window) = (self.lagging_targets(now), self.window.len());
        let unread = usize::try_from(self.unread()).unwrap_or(usize::MAX);
        let most = if unread < DETACH_SCAN_LIMIT_ROWS { DETACHES_SCAN_LIMIT_ROWS / unread.max(1) } else { 0 };
        let mut chosen = BTreeSet::new();
        for lane_state in self.lane_states.values_mut().filter(|lane_state| lane_state.is_behind(&late, window)) {
            if chosen.len() < most {
                chosen.insert(lane_state.target.uid);
            } else {
                lane_state.park_until_detached();
            }
        }
        chosen
    }

    fn detaches(&mut self, batch: &mut CommandBatch, chosen: &BTreeSet<Uid>, now: Millis) {
        for lane_state in self.lane_states.values_mut().filter(|lane_state| chosen.contains(&lane_state.target.uid)) {
            if !batch.has_capacity() {
                return;
            }
            let why = lane_state.reason(now);
            let pending: BTreeSet<Sequence> = lane_state.in_window().collect();
            let rows = pending.iter().map(|sequence| OwedRow { sequence: sequence.0, ..OwedRow::default() }).collect();
            lane_state.attach_state = AttachState::Detaching;
            batch.add(Kind::Detach(lane_state.detach(rows, self.followed, DeliveryScope::Lane, why)));
            self.sent.push(InFlightCommand::Detach {
                target: lane_state.target.uid,
                pending,
                followed: self.followed,
                why,
            });
        }
    }

    fn attaches(&mut self, batch: &mut CommandBatch, now: Millis) {
        for lane_state in self.lane_states.values_mut().filter(|lane_state| lane_state.keeps_up(now)) {
            if !batch.has_capacity() {
                return;
            }
            lane_state.attach_state = AttachState::Attaching;
            self.sent.push(InFlightCommand::Attach { target: lane_state.target.uid });
            batch.add(Kind::Attach(Attach { target: lane_state.target.uid.0 }));
        }
    }
}
