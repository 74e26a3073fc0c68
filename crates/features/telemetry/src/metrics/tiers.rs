//! The periods that have ended, at each resolution, and their form in the file.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use prost::Message;

use bascule_ingress::ports::metrics::Level;
use bascule_model::name::AccountId;
use bascule_model::shares;

use super::limits::{RESOLUTIONS, Resolution};
use super::rows::{PackedRows, Slot, Tally};
use super::series::NODE_KEY;

/// What a node counted in one step. It has a row for each series that existed, also for a quiet one. After a restart, a
/// step has several frames.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Frame {
    /// A time in the step, in seconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub(super) time_s: u64,
    #[prost(message, required, tag = "2")]
    pub(super) rows: PackedRows,
}

/// The frames of one resolution.
#[derive(Debug, Clone, Default)]
pub(super) struct Tier {
    pub(super) frames: VecDeque<Arc<Frame>>,
    /// Frames before this time were dropped.
    pub(super) kept_from_s: u64,
    pub(super) size_bytes: usize,
    /// This many of the oldest frames have only the accounts within their reserved part.
    reduced: usize,
}

/// One tier per resolution.
pub(super) type Tiers = [Tier; RESOLUTIONS.len()];

/// Returns the account of a row's key.
type AccountOf<'a> = &'a dyn Fn(u64) -> Option<AccountId>;

impl Frame {
    /// Returns a copy without the accounts that exceed their part of `frame_bytes`. Queries find those incomplete.
    fn reduced(&self, frame_bytes: u64, account_of: AccountOf<'_>) -> Self {
        let mut held: BTreeMap<Option<AccountId>, u64> = BTreeMap::new();
        self.rows.sizes().for_each(|(key, bytes)| *held.entry(account_of(key)).or_default() += bytes);
        let limit_bytes = shares::reserved(frame_bytes, held.keys().flatten().count());
        let is_kept = |key: &&u64| account_of(**key).is_some_and(|account| held[&Some(account)] <= limit_bytes);
        let kept = self.rows.keys().iter().filter(is_kept).filter_map(|key| Some((*key, self.rows.get(*key)?)));
        let mut node = self.rows.get(NODE_KEY).unwrap_or_default();
        node.add(&[(Slot::missed(Level::Account), Tally::ONE)]);
        let rows: Vec<_> = kept.chain([(NODE_KEY, node)]).collect();
        Self { time_s: self.time_s, rows: PackedRows::of(rows.iter().map(|(key, row)| (*key, row))) }
    }
}

impl Tier {
    /// Makes room for a frame by dropping the oldest rows of the accounts that exceed their reserved part.
    pub(super) fn make_room(
        &mut self,
        new: &Frame,
        resolution: &Resolution,
        accounts: usize,
        account_of: AccountOf<'_>,
    ) {
        let frame_bytes = resolution.limit_bytes as u64 / (resolution.age_limit_s / resolution.step_s);
        while accounts > 1
            && self.size_bytes + new.rows.size_bytes() > resolution.limit_bytes
            && let Some(frame) = self.frames.get_mut(self.reduced)
        {
            self.size_bytes -= frame.rows.size_bytes();
            *frame = Arc::new(frame.reduced(frame_bytes, account_of));
            self.size_bytes += frame.rows.size_bytes();
            self.reduced += 1;
        }
    }

    /// Adds a frame, and drops those that are too old or no longer fit.
    pub(super) fn push(&mut self, frame: Frame, resolution: &Resolution, now_s: u64) {
        self.size_bytes += frame.rows.size_bytes();
        self.frames.push_back(Arc::new(frame));
        // A frame is in the future if the clock was set back.
        while let Some(oldest) = self.frames.front()
            && (self.size_bytes > resolution.limit_bytes
                || oldest.time_s.abs_diff(now_s) > resolution.age_limit_s
                || (self.reduced > 0 && oldest.rows.keys() == [NODE_KEY]))
        {
            self.size_bytes -= oldest.rows.size_bytes();
            let end_s = (oldest.time_s - oldest.time_s % resolution.step_s).saturating_add(resolution.step_s);
            self.kept_from_s = self.kept_from_s.max(end_s).min(now_s);
            self.frames.pop_front();
            self.reduced = self.reduced.saturating_sub(1);
        }
    }
}

/// In the file, each tier is this header followed by its frames, all with a length prefix.
#[derive(Clone, PartialEq, Eq, Message)]
struct TierHeader {
    #[prost(uint64, tag = "1")]
    kept_from_s: u64,
    #[prost(uint64, tag = "2")]
    frames: u64,
}

pub(super) fn encode(tiers: &Tiers) -> Vec<u8> {
    let mut content = Vec::with_capacity(tiers.iter().map(|tier| tier.size_bytes).sum());
    for tier in tiers {
        let header = TierHeader { kept_from_s: tier.kept_from_s, frames: tier.frames.len() as u64 };
        content.extend(header.encode_length_delimited_to_vec());
        for frame in &tier.frames {
            content.extend(frame.encode_length_delimited_to_vec());
        }
    }
    content
}

pub(super) fn decode(mut content: &[u8], now_s: u64) -> Option<Tiers> {
    let mut tiers = Tiers::default();
    for (tier, resolution) in tiers.iter_mut().zip(&RESOLUTIONS) {
        let header = TierHeader::decode_length_delimited(&mut content).ok()?;
        tier.kept_from_s = header.kept_from_s.min(now_s);
        for _ in 0..header.frames {
            let Frame { time_s, rows } = Frame::decode_length_delimited(&mut content).ok()?;
            // The copy has no spare capacity.
            tier.push(Frame { time_s, rows: rows.clone() }, resolution, now_s);
        }
    }
    Some(tiers)
}
