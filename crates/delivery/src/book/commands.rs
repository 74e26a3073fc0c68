//! Builds the leader's commands: parks, detaches, dead letters, attaches and finally the checkpoint.

use std::collections::BTreeSet;

use bascule_model::time::Millis;
use bascule_model::uid::Sequence;
use bascule_statemachine::codec;
use bascule_statemachine::codec::shard::{Attach, Checkpoint, Command, Kind, Outcome, Owed as OwedRow};
use bascule_statemachine::limits::CHECKPOINT_OUTCOMES_LIMIT_ROWS;
use bascule_targets::attempted::Scope;

use crate::book::Book;
use crate::book::sent::Sent;
use crate::book::track::{Source, Standing};
use crate::limits::{COMMANDS_LIMIT_BYTES, COMMANDS_LIMIT_COUNT, PARK_LIMIT_ROWS};

/// The commands of one proposal, limited in count and size.
#[derive(Default)]
struct Batch {
    commands: Vec<Command>,
    bytes: usize,
}

impl Batch {
    fn has_room(&self) -> bool {
        self.bytes < COMMANDS_LIMIT_BYTES && self.commands.len() < COMMANDS_LIMIT_COUNT
    }

    fn add(&mut self, kind: Kind) {
        let command = Command { kind: Some(kind) };
        self.bytes += codec::size(&command);
        self.commands.push(command);
    }
}

impl Book {
    /// Returns commands for the changes since the last call, or none while a proposal is in flight. Report the result
    /// with [`Book::answered`] or [`Book::unanswered`].
    pub fn commands(&mut self, now: Millis) -> Vec<Command> {
        if !self.sent.is_empty() {
            return Vec::new();
        }
        let mut batch = Batch::default();
        self.parks(&mut batch);
        self.detaches(&mut batch, now);
        while batch.has_room()
            && let Some(letter) = self.dead.pop_front()
        {
            self.sent.push(Sent::Dead(letter.clone()));
            batch.add(Kind::DeadLetter(letter));
        }
        self.attaches(&mut batch, now);
        self.checkpoint(&mut batch);
        batch.commands
    }

    /// Adds the checkpoint. It must come after all commands for deliveries that its watermark passes.
    fn checkpoint(&mut self, batch: &mut Batch) {
        let rises = self.rises();
        if self.ended.is_empty() && rises.is_none() {
            return;
        }
        let outcomes: Vec<Outcome> = self.ended.drain(..self.ended.len().min(CHECKPOINT_OUTCOMES_LIMIT_ROWS)).collect();
        // Keep the watermark while outcomes remain: below it, they could not be distinguished from duplicates.
        let watermark = if self.ended.is_empty() { rises } else { None }.unwrap_or(self.watermark);
        self.sent.push(Sent::Checkpoint { outcomes: outcomes.clone() });
        batch.add(Kind::Checkpoint(Checkpoint { watermark: watermark.0, outcomes }));
    }

    fn parks(&mut self, batch: &mut Batch) {
        for track in self.tracks.values_mut() {
            while batch.has_room() && !track.parks.is_empty() {
                let mut rows = Vec::new();
                while rows.len() < PARK_LIMIT_ROWS
                    && let Some((sequence, row)) = track.parks.pop_first()
                {
                    if track.held.get(&sequence) == Some(&Source::Window) {
                        track.held.insert(sequence, Source::Parking);
                    }
                    rows.push(row);
                }
                self.sent.push(Sent::Park { target: track.target.uid, rows: rows.clone() });
                batch.add(Kind::Detach(track.detach(rows, self.followed, Scope::Single, track.why)));
            }
        }
    }

    /// Adds detach commands for lanes that are too far behind.
    fn detaches(&mut self, batch: &mut Batch, now: Millis) {
        let late = self.late(now);
        for track in self.tracks.values_mut().filter(|track| track.is_behind(&late)) {
            if !batch.has_room() {
                return;
            }
            let why = track.reason(now);
            let owed: BTreeSet<Sequence> = track.following().collect();
            let rows = owed.iter().map(|sequence| OwedRow { sequence: sequence.0, ..OwedRow::default() }).collect();
            track.standing = Standing::Detaching;
            batch.add(Kind::Detach(track.detach(rows, self.followed, Scope::Lane, why)));
            self.sent.push(Sent::Detach { target: track.target.uid, owed, followed: self.followed, why });
        }
    }

    fn attaches(&mut self, batch: &mut Batch, now: Millis) {
        for track in self.tracks.values_mut().filter(|track| track.keeps_up(now)) {
            if !batch.has_room() {
                return;
            }
            track.standing = Standing::Attaching;
            self.sent.push(Sent::Attach { target: track.target.uid });
            batch.add(Kind::Attach(Attach { target: track.target.uid.0 }));
        }
    }
}
