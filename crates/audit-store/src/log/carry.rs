//! Gives each account a share of a log that has a size limit. A log can lose only its oldest segments, so the records in
//! them that are within their account's share are first appended again.
//!
//! A log for each account would multiply syncs, copies and anchors. Refusing a busy account's calls instead would turn
//! `audit.data_max_mib` into a limit on that account's events for the whole retention period.

use std::sync::Arc;

use bascule_audit::reader::{Filter, ReadError};
use bascule_model::shares::{self, BytesByAccount};
use bascule_model::time::Millis;

use super::SegmentLog;
use crate::index::Summary;
use crate::limits::CARRY_WORK_BYTES;
use crate::snapshot::SpanLocation;

/// What is left to do for the oldest segment. A restart begins it again, and look-ups show a repeated record once.
pub(super) struct Carry {
    segment: u64,
    spans: Vec<SpanLocation>,
    room: BytesByAccount,
}

impl SegmentLog {
    /// Works on the first `count` segments, and returns how many of them are ready to be deleted.
    pub(super) fn carry_over(&mut self, count: usize, excess_bytes: u64, now: Millis) -> usize {
        // On a full or failing disk, new records need the room more.
        if count == 0 || !self.unsynced.is_empty() || self.is_short_of_space() {
            return count;
        }
        let work_limit = if excess_bytes > self.settings.limit_bytes / 4 { usize::MAX } else { CARRY_WORK_BYTES };
        let (closed, mut work) = (Arc::clone(&self.closed), 0);
        for (number, segment) in closed[..count].iter().enumerate() {
            if now.since(segment.written) > self.settings.retention_ms {
                continue;
            }
            let begun = self.carry.take().filter(|carry| carry.segment == segment.bounds.first);
            let mut carry = begun.unwrap_or_else(|| self.begin_carry(segment, &closed[number + 1..]));
            // The newest spans get the room first.
            while let Some(span) = carry.spans.pop_if(|_| work < work_limit && !self.is_segment_full(now)) {
                self.carry_span(segment, span, (&mut carry.room, &mut work), now).unwrap_or_else(warn);
            }
            self.end_carried_block(&mut carry.room, now);
            if !carry.spans.is_empty() {
                self.carry = Some(carry);
                return number;
            }
        }
        count
    }

    const fn is_short_of_space(&self) -> bool {
        self.allocated < self.open.end() + self.settings.reserve_bytes
    }

    fn begin_carry(&self, segment: &Summary, later: &[Summary]) -> Carry {
        let later = later.iter().chain([&self.open.summary]).map(|summary| &summary.accounts);
        let room = shares::room_in_log(self.settings.limit_bytes, &segment.accounts, later);
        let spans = (!room.is_empty()).then(|| self.snapshot.spans(segment, &Filter::default(), &mut 0));
        let spans = spans.and_then(|spans| spans.map_err(warn).ok()).unwrap_or_default();
        Carry { segment: segment.bounds.first, spans, room }
    }

    fn carry_span(
        &mut self,
        segment: &Summary,
        span: SpanLocation,
        (room, work): (&mut BytesByAccount, &mut usize),
        now: Millis,
    ) -> Result<(), ReadError> {
        Arc::clone(&self.snapshot).scan(segment, span, work, |_, entry| {
            if now.since(entry.key.time) <= self.settings.retention_ms
                && entry.account().is_some_and(|account| self.has_room(room, account, entry.json, now))
                && let Some(carried) = entry.carry_to(&mut self.entries)
            {
                self.open.add(&carried, now);
                if self.open.is_span_full() {
                    self.end_carried_block(room, now);
                }
            }
        })
    }

    /// A record's stored size is known only when its block is compressed. Until then, the size of its JSON counts.
    /// Near the end of the room, that is too coarse, so the block ends and the record is measured alone.
    fn has_room(&mut self, room: &mut BytesByAccount, account: u64, json: &[u8], now: Millis) -> bool {
        let (Some(&left), pending) = (room.get(&account), self.open.pending_bytes(account)) else { return false };
        if pending + json.len() as u64 <= left {
            return true;
        }
        if pending > 0 {
            self.end_carried_block(room, now);
        }
        let needed = self.open.pending_bytes(account) + lz4_flex::block::compress(json).len() as u64;
        let fits = room.get(&account).is_some_and(|left| needed <= *left);
        if !fits {
            room.remove(&account);
        }
        fits
    }

    fn end_carried_block(&mut self, room: &mut BytesByAccount, now: Millis) {
        // After an error, `sync` tries again and reports it.
        for (account, bytes) in self.end_block(now).unwrap_or_default() {
            shares::take_room(room, account, bytes);
        }
    }
}

fn warn(error: ReadError) {
    tracing::warn!(%error, "some audit records expire early although they are within their account's share");
}
