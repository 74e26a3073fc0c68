//! A node's series, with their open periods and their past. Time is an argument.

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_ingress::ports::metrics::Level;
use bascule_model::name::AccountId;
use bascule_model::uid::ControlIndex;
use bascule_view::View;

use super::limits::RESOLUTIONS;
use super::rows::{PackedRows, Row, Slot, Tally};
use super::series::{NODE_KEY, Places, Subject, Totals};
use super::tiers::{Frame, Tiers};

/// The row of the step in progress, per resolution. A row is added to the next coarser one when its step ends.
type OpenRows = [Row; RESOLUTIONS.len()];

pub(super) struct Series {
    pub(super) subject: Subject,
    /// A view this new has the subject, unless that was deleted.
    seen_at: ControlIndex,
    open: OpenRows,
    pub(super) totals: Totals,
    /// In an account's series: the totals of its buses that have none.
    pub(super) other_buses: Totals,
}

pub(super) struct Store {
    pub(super) series: BTreeMap<u64, Box<Series>>,
    pub(super) places: Places,
    /// Per level, how often something could not be counted for lack of room.
    pub(super) missed: [u64; Level::ALL.len()],
    pub(super) tiers: Tiers,
    node: OpenRows,
    /// A time in the steps that are open.
    open_s: u64,
    /// Whether something found no room in the open step of the coarsest resolution.
    is_crowded: bool,
}

impl Store {
    pub(super) fn new(tiers: Tiers, now_s: u64) -> Self {
        let (series, places, missed, node) = Default::default();
        Self { series, places, missed, tiers, node, open_s: now_s, is_crowded: false }
    }

    /// Adds to a subject's series, which is created if there is room. Add to the account first.
    pub(super) fn add(&mut self, subject: Subject, seen_at: ControlIndex, tallies: &[(Slot, Tally)]) {
        if let Some(series) = self.series.get_mut(&subject.key()) {
            series.open[0].add(tallies);
            series.totals.add(tallies);
            return;
        }
        let account = Subject::account(subject.account);
        if (subject == account || self.series.contains_key(&account.key())) && self.places.take(subject) {
            self.create(subject, seen_at);
            self.add(subject, seen_at, tallies);
            return;
        }
        self.missed[subject.level as usize] += 1;
        self.is_crowded = true;
        let Some(series) = self.series.get_mut(&account.key()) else {
            self.add_to_node(Slot::missed(Level::Account));
            return;
        };
        series.open[0].add(&[(Slot::missed(subject.level), Tally::ONE)]);
        if subject.level == Level::Bus {
            series.other_buses.add(tallies);
        }
    }

    pub(super) fn add_to_node(&mut self, slot: Slot) {
        self.node[0].add(&[(slot, Tally::ONE)]);
    }

    /// Notes that any rule of the account may lack something in the open period.
    pub(super) fn miss_rules_of(&mut self, account: AccountId) {
        self.missed[Level::Rule as usize] += 1;
        for series in self.series.values_mut().filter(|series| series.subject.account == account) {
            match series.subject.level {
                Level::Account => series.open[0].add(&[(Slot::missed(Level::Rule), Tally::ONE)]),
                Level::Bus | Level::Queue => {}
                Level::Rule => series.open[0].add(&[(Slot::INCOMPLETE, Tally::ONE)]),
            }
        }
    }

    fn create(&mut self, subject: Subject, seen_at: ControlIndex) {
        let mut open = OpenRows::default();
        for (tier, row) in open.iter_mut().enumerate() {
            let has = |key: u64, slot: Slot| match key {
                NODE_KEY => Some(self.node[tier].has(slot)),
                _ => self.series.get(&key).map(|series| series.open[tier].has(slot)),
            };
            // It may have found no room earlier in the step.
            if !subject.is_complete(&has) {
                row.add(&[(Slot::INCOMPLETE, Tally::ONE)]);
            }
        }
        let (totals, other_buses) = Default::default();
        self.series.insert(subject.key(), Box::new(Series { subject, seen_at, open, totals, other_buses }));
    }

    /// Closes the steps that have ended, and frees the places of deleted buses and rules.
    pub(super) fn advance(&mut self, now_s: u64, view: &View) {
        self.places.accounts = view.iam.account_count();
        let open_s = self.open_s;
        let ended = RESOLUTIONS.iter().take_while(|it| now_s / it.step_s != open_s / it.step_s);
        for (tier, resolution) in ended.enumerate() {
            if tier == 0 {
                self.retain(&|series| view.index < series.seen_at || series.subject.exists(view));
            }
            let frame = self.open_frame(tier, &|_| true);
            self.tiers[tier].make_room(&frame, resolution, self.places.accounts, &|key| Subject::account_of(key, view));
            self.tiers[tier].push(frame, resolution, now_s);
            // Otherwise the first rules to match would keep their places forever. Their past stays in the frames.
            if tier + 1 == RESOLUTIONS.len() && std::mem::take(&mut self.is_crowded) {
                self.retain(&|series| !series.open[tier].tallies().is_empty());
            }
            for open in self.series.values_mut().map(|series| &mut series.open).chain([&mut self.node]) {
                let closed = std::mem::take(&mut open[tier]);
                if let Some(coarser) = open.get_mut(tier + 1) {
                    coarser.add(closed.tallies());
                }
            }
        }
        self.open_s = now_s;
    }

    fn retain(&mut self, is_kept: &dyn Fn(&Series) -> bool) {
        self.series.extract_if(.., |_, series| !is_kept(series)).for_each(|(_, it)| self.places.release(it.subject));
    }

    fn open_frame(&self, tier: usize, is_wanted: &dyn Fn(u64) -> bool) -> Frame {
        let rows = self.series.iter().filter(|(key, _)| is_wanted(**key)).map(|(key, it)| (*key, &it.open[tier]));
        Frame { time_s: self.open_s, rows: PackedRows::of(rows.chain([(NODE_KEY, &self.node[tier])])) }
    }

    /// Returns the tiers, with the steps in progress for the wanted keys.
    pub(super) fn snapshot(&self, is_wanted: &dyn Fn(u64) -> bool) -> Tiers {
        let mut tiers = self.tiers.clone();
        for finer in 0..tiers.len() {
            let frame = Arc::new(self.open_frame(finer, is_wanted));
            tiers[finer..].iter_mut().for_each(|tier| tier.frames.push_back(Arc::clone(&frame)));
        }
        tiers
    }

    /// The memory of the series and the frames, without the allocator's overhead.
    #[cfg(test)]
    pub(super) fn size_bytes(&self) -> usize {
        let rows = self.series.values().flat_map(|it| it.open.iter().chain([&it.totals.row, &it.other_buses.row]));
        let frames: usize = self.tiers.iter().map(|tier| tier.size_bytes).sum();
        self.series.len() * size_of::<Series>() + rows.map(Row::size_bytes).sum::<usize>() + frames
    }
}
