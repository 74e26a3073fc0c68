//! Updates the delivery state from the replies to its commands, or after a failed proposal.

use std::collections::BTreeSet;

use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};
use bascule_statemachine::codec::shard::{Owed as OwedRow, Why};
use bascule_statemachine::shard::reply::Reply;

use crate::book::Book;
use crate::book::sent::{Sent, Unexpected};
use crate::book::track::{Source, Standing};

impl Book {
    /// Processes the replies to the commands from [`Book::commands`], in order.
    ///
    /// # Errors
    /// Fails with [`Unexpected`] if a reply does not match its command. The state may then differ from the rows and
    /// must be discarded.
    pub fn answered(&mut self, replies: &[Reply], now: Millis) -> Result<(), Unexpected> {
        for (nth, sent) in std::mem::take(&mut self.sent).into_iter().enumerate() {
            match (sent, replies.get(nth)) {
                (Sent::Checkpoint { outcomes }, Some(Reply::Checkpointed { watermark, .. })) => {
                    self.watermark = self.watermark.max(*watermark);
                    for outcome in outcomes {
                        if let Some(track) = self.tracks.get_mut(&Uid(outcome.target)) {
                            track.settling.remove(&Sequence(outcome.sequence));
                        }
                    }
                }
                (Sent::Park { target, rows }, Some(Reply::Detached { taken, .. })) => {
                    self.parked(target, rows, *taken as usize, now);
                }
                (Sent::Detach { target, owed, followed, why }, Some(Reply::Detached { more, .. })) => {
                    self.lane_detached(target, &owed, followed, if *more { None } else { Some(why) });
                }
                (Sent::Attach { target }, Some(Reply::Attached(_))) => {
                    if let Some(track) = self.tracks.get_mut(&target) {
                        track.standing = Standing::Attached;
                        track.told = None;
                    }
                }
                (Sent::Dead(letter), Some(Reply::Placed(_))) => {
                    self.release(Uid(letter.target), Sequence(letter.sequence));
                }
                (_, other) => return Err(Unexpected(other.cloned())),
            }
        }
        self.tracks.retain(|_, track| !track.is_idle(now));
        Ok(())
    }

    /// Queues the commands again after a proposal failed or had an unknown outcome. All of them are idempotent.
    pub fn unanswered(&mut self) {
        for sent in std::mem::take(&mut self.sent) {
            match sent {
                Sent::Checkpoint { outcomes } => drop(self.ended.splice(0..0, outcomes)),
                Sent::Park { target, rows } => self.park_again(target, rows),
                // The stored state is unknown. Assuming "detached" is safe: the lane detaches again if it lags, and
                // attaches once it keeps up.
                Sent::Detach { target, .. } | Sent::Attach { target } => {
                    if let Some(track) = self.tracks.get_mut(&target) {
                        track.standing = Standing::Detached;
                    }
                }
                Sent::Dead(letter) => self.dead.push_back(letter),
            }
        }
    }

    fn parked(&mut self, target: Uid, mut rows: Vec<OwedRow>, taken: usize, now: Millis) {
        // One command parks a limited number of deliveries. The next one parks the rest.
        let rest = rows.split_off(taken.min(rows.len()));
        for row in rows {
            let sequence = Sequence(row.sequence);
            let Some(track) = self.tracks.get_mut(&target) else { return };
            track.seen = track.seen.max(sequence);
            // The delivery may have finished in the meantime. Its outcome then removes the reference.
            if track.held.get(&sequence) == Some(&Source::Parking) {
                track.held.insert(sequence, Source::Reference);
                track.references += 1;
                self.unwait(target, sequence);
            }
            if let Some(track) = self.tracks.get_mut(&target)
                && !track.parks.contains_key(&sequence)
            {
                track.put_off(sequence, Millis(row.due_ms), now);
            }
        }
        self.park_again(target, rest);
        if let Some(track) = self.tracks.get_mut(&target) {
            track.shed();
        }
    }

    fn park_again(&mut self, target: Uid, rows: Vec<OwedRow>) {
        let Some(track) = self.tracks.get_mut(&target) else { return };
        for row in rows {
            let sequence = Sequence(row.sequence);
            if let Some(source) = track.held.get_mut(&sequence) {
                if *source == Source::Parking {
                    *source = Source::Window;
                }
                // Keep a newer row from a later attempt.
                track.parks.entry(sequence).or_insert(row);
            }
        }
    }

    /// Handles a detach reply. `why` is set if the lane is now detached, and `None` if only some references were
    /// written.
    ///
    /// References now exist for the deliveries that the command listed and for all events after `followed`. Deliveries
    /// that were being parked at that time may still lack one.
    fn lane_detached(&mut self, target: Uid, owed: &BTreeSet<Sequence>, followed: Sequence, why: Option<Why>) {
        let Some(track) = self.tracks.get_mut(&target) else { return };
        if why.is_none() {
            // The references written so far act as parked deliveries, so the next detach has less to do.
            track.standing = if track.told.is_some() { Standing::Detached } else { Standing::Attached };
            return;
        }
        track.told = why;
        track.standing = Standing::Detached;
        track.reading = Some(Sequence(0));
        let named = |sequence: &Sequence| *sequence > followed || owed.contains(sequence);
        let following: Vec<Sequence> = track.following().filter(named).collect();
        for sequence in &following {
            track.held.insert(*sequence, Source::Reference);
        }
        track.references += following.len();
        track.shed();
        for sequence in following {
            self.unwait(target, sequence);
        }
    }
}
