//! Finds what a bus stores only for other accounts, so that it counts against their quotas and not the bus's.
//!
//! Rows do not say who they wait for, so a leader reads them: the newest first, and some of the others in each round.
//! The result for a large backlog can therefore be some minutes old. Rows that were not read yet never stop a bus.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use bascule_authz::target_authz::{self, DeliveryPermission, PUT_EVENTS, SEND_MESSAGE};
use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::stored::StoredMessage;
use bascule_statemachine::shard::{Error, read, usage};
use bascule_view::{Lane, View};

use crate::limits::{SUBSCRIBER_CHUNK_ROWS, SUBSCRIBER_ROUND_LIMIT_BYTES};

/// The error code of a delivery that failed because its receiver was full.
const RECEIVER_FULL: &str = "RESOURCE_LIMIT_EXCEEDED";

/// Bytes that the buses of one account store for others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Moved {
    /// By the account of the bus.
    pub(crate) from: BTreeMap<AccountId, u64>,
    /// By the account that they wait for. An event counts for each.
    pub(crate) to: BTreeMap<AccountId, u64>,
    /// The bytes that were read, and stay with the account of their bus.
    pub(crate) kept: BTreeMap<AccountId, u64>,
    /// The accounts whose buses have a backlog for others, and rows that were not read yet.
    pub(crate) unfinished: BTreeSet<AccountId>,
}

impl Moved {
    fn add(&mut self, owner: AccountId, payers: &BTreeSet<AccountId>, bytes: u64) {
        *if payers.is_empty() { &mut self.kept } else { &mut self.from }.entry(owner).or_default() += bytes;
        payers.iter().for_each(|payer| *self.to.entry(*payer).or_default() += bytes);
    }
}

/// Consecutive rows of a table.
#[derive(Default)]
struct Chunk {
    moved: Moved,
    /// The sequence number of its last row, or `None` if it has none.
    last: Option<u64>,
    rows: usize,
    bytes: u64,
}

/// What is known of one table.
#[derive(Default)]
struct Sweep {
    /// By the sequence number of each chunk's last row.
    chunks: BTreeMap<u64, Moved>,
    /// Where the next round reads again.
    next: u64,
}

impl Sweep {
    /// Returns whether every row has been read at some time.
    fn advance(&mut self, read: &dyn Fn(u64) -> Result<Chunk, Error>) -> Result<bool, Error> {
        let unread = self.read_from(self.chunks.last_key_value().map_or(0, |(last, _)| last + 1), read)?;
        self.next = self.read_from(self.next, read)?;
        Ok(unread == 0)
    }

    /// Returns where to go on, which is zero after the last row.
    fn read_from(&mut self, mut from: u64, read: &dyn Fn(u64) -> Result<Chunk, Error>) -> Result<u64, Error> {
        let mut work = 0;
        while work < SUBSCRIBER_ROUND_LIMIT_BYTES {
            let Chunk { moved, last, rows, bytes } = read(from)?;
            let end = last.filter(|_| rows >= SUBSCRIBER_CHUNK_ROWS).unwrap_or(u64::MAX);
            self.chunks.extract_if(from..=end, |_, _| true).for_each(drop);
            self.chunks.extend(last.map(|last| (last, moved)));
            let Some(next) = end.checked_add(1) else { return Ok(0) };
            (from, work) = (next, work + bytes + rows as u64 * 1_024);
        }
        Ok(from)
    }
}

/// What is known of one shard group: of its events under `None`, and of the dead letters of each bus.
#[derive(Default)]
pub(crate) struct Subscribers(BTreeMap<Option<Uid>, Sweep>);

impl Subscribers {
    /// Reads some more rows, and returns the sums. All groups of a round share `payers`.
    pub(crate) fn advance(
        &mut self,
        rows: &dyn Read,
        view: &View,
        payers: &OnceLock<Payers>,
        now: Millis,
    ) -> Result<Moved, Error> {
        if !view.has(Feature::ReceiversOwnDeliveries) || view.iam.account_count() < 2 {
            return Ok(Moved::default());
        }
        let payers = payers.get_or_init(|| Payers::of(view, now));
        let bus_of = |lane: &Uid| view.bus_by_uid(view.lane(*lane)?.bus);
        let waiting = if payers.0.is_empty() { BTreeSet::new() } else { read::targets_with_backlog(rows)? };
        let owners = waiting.iter().filter(|lane| payers.0.contains_key(lane)).filter_map(bus_of);
        // Each table, with the accounts whose buses it has.
        let mut tables = BTreeMap::from([(None, BTreeSet::from_iter(owners.map(|bus| bus.account)))]);
        // A bus with a quota can have the dead letters of a subscriber that has left.
        let limited = view.every_bus().filter(|bus| view.quotas_of(bus.account).stored_bytes > 0);
        let buses = payers.0.keys().filter_map(bus_of).chain(limited).map(|bus| (bus.uid, bus.account));
        for (bus, account) in BTreeSet::from_iter(buses) {
            tables.extend((read::counts(rows, bus)?.held > 0).then(|| (Some(bus), BTreeSet::from([account]))));
        }
        tables.retain(|_, owners| !owners.is_empty());
        self.0.retain(|table, _| tables.contains_key(table));
        let mut sum = Moved::default();
        for (table, owners) in tables {
            let sweep = self.0.entry(table).or_default();
            let is_finished = sweep.advance(&|from| match table {
                None => payers.events(rows, view, from),
                Some(bus) => payers.dead_letters(rows, view, bus, from),
            })?;
            sum.unfinished.extend(owners.into_iter().filter(|_| !is_finished));
            for chunk in sweep.chunks.values() {
                for (sums, part) in
                    [(&mut sum.from, &chunk.from), (&mut sum.to, &chunk.to), (&mut sum.kept, &chunk.kept)]
                {
                    part.iter().for_each(|(account, bytes)| *sums.entry(*account).or_default() += bytes);
                }
            }
        }
        Ok(sum)
    }
}

/// The targets whose backlog counts for another account than that of their bus.
pub(crate) struct Payers(BTreeMap<Uid, AccountId>);

impl Payers {
    fn of(view: &View, now: Millis) -> Self {
        let each = view.every_bus().flat_map(|bus| {
            let lanes = bus.rules.values().flat_map(|rule| rule.targets.values());
            lanes.filter_map(move |lane| Some((lane.uid, payer(view, lane, bus.account, now)?)))
        });
        Self(each.collect())
    }

    fn events(&self, rows: &dyn Read, view: &View, from: u64) -> Result<Chunk, Error> {
        let (mut chunk, mut oldest) = (Chunk::default(), BTreeMap::new());
        for (sequence, event, bytes) in usage::events_from(rows, from, SUBSCRIBER_CHUNK_ROWS)? {
            (chunk.last, chunk.rows, chunk.bytes) = (Some(sequence.0), chunk.rows + 1, chunk.bytes + bytes);
            let rules = event.stamp.rules.iter().filter_map(|rule| view.rule(Uid(*rule)));
            let lanes = rules.flat_map(|rule| rule.targets.values()).filter(|it| it.created_at <= event.stamped_at());
            let (ordered, others): (Vec<_>, Vec<_>) = lanes.partition(|lane| lane.target.is_ordered());
            let Some(bus) = view.bus_by_uid(event.bus) else { continue };
            let others: Vec<Uid> = others.iter().map(|lane| lane.uid).collect();
            let mut pending = Vec::from_iter(read::pending_targets(rows, sequence, &event, &others)?.into_keys());
            // An event that waits behind another of its key has no reference. So it counts if an older one waits.
            for lane in ordered {
                let first = match oldest.entry(lane.uid) {
                    Entry::Occupied(known) => *known.get(),
                    Entry::Vacant(new) => *new.insert(read::first_of_backlog(rows, lane.uid, Sequence(0))?),
                };
                pending.extend(first.filter(|first| *first <= sequence).map(|_| lane.uid));
            }
            let payers: Option<BTreeSet<_>> = pending.iter().map(|uid| self.0.get(uid).copied()).collect();
            chunk.moved.add(bus.account, &payers.unwrap_or_default(), bytes);
        }
        Ok(chunk)
    }

    fn dead_letters(&self, rows: &dyn Read, view: &View, bus: Uid, from: u64) -> Result<Chunk, Error> {
        let (mut chunk, after) = (Chunk::default(), (Sequence(from.saturating_sub(1)), Uid(u64::MAX)));
        let owner = view.bus_by_uid(bus).map(|bus| bus.account).unwrap_or_default();
        let mut letters = read::dead_letters(rows, bus, after, SUBSCRIBER_CHUNK_ROWS)?;
        // The next chunk starts with the next event, so this one takes all letters of its last.
        while let Some((last, target, _)) = letters.last().filter(|_| letters.len() >= SUBSCRIBER_CHUNK_ROWS) {
            let mut more = read::dead_letters(rows, bus, (*last, *target), SUBSCRIBER_CHUNK_ROWS)?;
            more.retain(|(sequence, ..)| sequence == last);
            if more.is_empty() {
                break;
            }
            letters.extend(more);
        }
        for (sequence, target, letter) in letters {
            let bytes = letter.counted_bytes() as u64;
            (chunk.last, chunk.rows, chunk.bytes) = (Some(sequence.0), chunk.rows + 1, chunk.bytes + bytes);
            let guest = view.lane(target).map(|lane| target_authz::acting_account(view, lane));
            let payer = guest.into_iter().chain(full_receiver(view, &letter)).find(|it| *it != owner);
            chunk.moved.add(owner, &payer.into_iter().collect(), bytes);
        }
        Ok(chunk)
    }
}

/// Returns the account that had no room for the event. Any other failure of the owner's target is the owner's to purge.
fn full_receiver(view: &View, letter: &StoredMessage) -> Option<AccountId> {
    let attribute = |name: &str| letter.attributes().find_map(|(key, value)| (key == name).then_some(value));
    attribute("ERROR_CODE").filter(|code| *code == RECEIVER_FULL)?;
    view.account_here(&Arn::parse("Arn", attribute("TARGET_ARN")?).ok()?).filter(|it| view.iam.account(*it).is_some())
}

/// Returns the account that has put the target on another's bus, or that lets it deliver. An owner that pauses its own
/// target, or lacks the permission, pays itself.
fn payer(view: &View, lane: &Lane, owner: AccountId, now: Millis) -> Option<AccountId> {
    let guest = target_authz::acting_account(view, lane);
    if guest != owner {
        return Some(guest);
    }
    let arn = lane.target.local_arn().filter(|arn| arn.account() != Some(owner) && !lane.paused)?;
    let (receiver, action) = match view.queue_of(arn) {
        Some(queue) => (queue.account, SEND_MESSAGE),
        None => (view.bus_of(arn)?.account, PUT_EVENTS),
    };
    (!matches!(target_authz::permission(view, lane, action, now), DeliveryPermission::Never(_))).then_some(receiver)
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// Advances over rows of 1 MiB with these sequence numbers, and returns how many are counted.
    fn counted(sweep: &mut Sweep, stored: Range<u64>) -> u64 {
        let account = AccountId::default();
        let read = |from: u64| {
            let found = stored.clone().filter(|it| *it >= from).take(SUBSCRIBER_CHUNK_ROWS);
            let (rows, mut moved) = (found.clone().count(), Moved::default());
            moved.add(account, &BTreeSet::from([account]), rows as u64);
            Ok(Chunk { moved, last: found.last(), rows, bytes: (rows as u64) << 20 })
        };
        sweep.advance(&read).unwrap();
        sweep.chunks.values().map(|moved| moved.from.get(&account).unwrap_or(&0)).sum()
    }

    #[test]
    fn a_sweep_does_bounded_work_and_follows_a_backlog_that_grows_and_drains() {
        let mut sweep = Sweep::default();
        assert!(counted(&mut sweep, 1..1_001) < 1_000);
        for stored in [1..1_001, 1..1_500, 700..1_500, 1_490..1_500, 0..0] {
            let last = (0..200).map(|_| counted(&mut sweep, stored.clone())).last().unwrap();
            assert_eq!(last, stored.end - stored.start);
        }
    }
}
