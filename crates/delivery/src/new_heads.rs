//! Loads the events that have become the first of their ordering key.
//!
//! A lane reads its references in the order of their events, so it can have passed such an event long ago.

use std::collections::BTreeSet;

use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, Sequence, Uid};
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::read;
use bascule_statemachine::shard::reply::HeadNews;

use crate::delivery_state::GroupDeliveryState;
use crate::limits::{HEAD_NEWS_LIMIT_COUNT, REFS_CHUNK_ROWS};
use crate::loader::{self, Error, Lookup};
use crate::pacing::PendingDelivery;
use crate::read_ahead::ReadAhead;

/// What apply has reported of heads, and a dispatcher has yet to load.
#[derive(Debug, Default)]
pub struct NewHeads {
    news: BTreeSet<(Sequence, Uid, HeadNews)>,
    /// The targets with news that found no room.
    overflowed: BTreeSet<Uid>,
}

impl NewHeads {
    /// Takes note of an effect.
    pub fn add(&mut self, target: Uid, sequence: Sequence, news: HeadNews) {
        if self.news.len() < HEAD_NEWS_LIMIT_COUNT {
            self.news.insert((sequence, target, news));
        } else {
            self.overflowed.insert(target);
        }
    }

    pub(crate) fn append(&mut self, later: Self) {
        self.overflowed.extend(later.overflowed);
        later.news.into_iter().for_each(|(sequence, target, news)| self.add(target, sequence, news));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.news.is_empty() && self.overflowed.is_empty()
    }

    /// Loads some heads from rows that were opened after their news came. Returns the control index that the view must
    /// reach for the rest, if any.
    ///
    /// # Errors
    /// Fails if a row is unreadable.
    pub fn load(
        &mut self,
        (rows, lookup): (&dyn Read, &dyn Lookup),
        state: &mut GroupDeliveryState,
        read_ahead: &mut ReadAhead,
        now: Millis,
    ) -> Result<Option<ControlIndex>, Error> {
        let mut reads = 0..REFS_CHUNK_ROWS;
        while let Some(&(sequence, uid, news)) = self.news.first() {
            if reads.next().is_none() {
                return Ok(None);
            }
            if !state.head_changed(uid, sequence, news)
                && let Some(row) = read::reference(rows, uid, sequence)?
                && let Some(event) = read::event(rows, sequence)?
            {
                if event.stamped_at() > lookup.index() {
                    return Ok(Some(event.stamped_at()));
                }
                let pending = loader::pending_of(state, (uid, sequence), &row, now);
                let pending =
                    PendingDelivery { accepted: loader::age_start(event.accepted, pending.accepted), ..pending };
                if state.add_head((uid, lookup.target(uid)), pending, news, now) {
                    read_ahead.keep(sequence, event, 1);
                }
            }
            self.news.pop_first();
        }
        while let Some(&uid) = self.overflowed.first() {
            // A view that lacks a new target would take it for a deleted one.
            let first = read::refs_of(rows, uid, Sequence(0), 1)?.pop();
            if let Some(event) = first.map(|(sequence, _)| read::event(rows, sequence)).transpose()?.flatten() {
                if event.stamped_at() > lookup.index() {
                    return Ok(Some(event.stamped_at()));
                }
                state.read_again(uid, lookup.target(uid));
            }
            self.overflowed.pop_first();
        }
        Ok(None)
    }
}
