//! Decides for whose quota an event or dead letter counts that a bus keeps for another account's target.
//!
//! Neither side may be able to fill the other's quota. So the receiver pays only while it takes deliveries, and what it
//! leaves behind does not return to the owner. Such rows count only for the owner's share of the disk.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use bascule_authz::target_authz::{self, DeliveryPermission, PUT_EVENTS, SEND_MESSAGE};
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::{Sequence, Uid};
use bascule_routing::quotas::GUEST_ATTRIBUTE;
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::{Error, read, usage};
use bascule_view::{Lane, View};

use super::Chunk;
use crate::limits::SUBSCRIBER_CHUNK_ROWS;

/// The error code of a delivery that failed because its receiver was full.
const RECEIVER_FULL: &str = "RESOURCE_LIMIT_EXCEEDED";

/// How a target that leads to another account stands with that account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    /// This account takes its deliveries.
    Accepted(AccountId),
    /// That account has put it, but it cannot deliver now.
    StalledGuest,
    /// The bus's owner has put it, and the other account does not take its deliveries now.
    Refused,
}

pub(super) fn standings(view: &View, now: Millis) -> BTreeMap<Uid, Standing> {
    let each = view.every_bus().flat_map(|bus| {
        let lanes = bus.rules.values().flat_map(|rule| rule.targets.values());
        lanes.filter_map(move |lane| Some((lane.uid, standing(view, lane, bus.account, now)?)))
    });
    each.collect()
}

/// Returns `None` for a target whose backlog is the owner's. That includes one of its own that it has paused.
fn standing(view: &View, lane: &Lane, owner: AccountId, now: Millis) -> Option<Standing> {
    let (arn, is_guest) = (lane.target.local_arn(), target_authz::acting_account(view, lane) != owner);
    if !is_guest && (lane.paused || view.account_here(arn?).is_none_or(|it| it == owner)) {
        return None;
    }
    let queue = || Some((view.queue_of(arn?)?.account, SEND_MESSAGE));
    let receiver = queue().or_else(|| Some((view.bus_of(arn?)?.account, PUT_EVENTS))).filter(|(account, action)| {
        let is_denied = || matches!(target_authz::permission(view, lane, action, now), DeliveryPermission::Never(_));
        *account != owner && !lane.paused && !is_denied()
    });
    Some(match receiver {
        Some((account, _)) => Standing::Accepted(account),
        None if is_guest => Standing::StalledGuest,
        None => Standing::Refused,
    })
}

/// The targets whose backlog in one group does not count for their bus's account, each with its payer if it has one.
#[derive(Default)]
pub(super) struct Payers(pub(super) BTreeMap<Uid, Option<AccountId>>);

impl Payers {
    pub(super) fn update(&mut self, rows: &dyn Read, standings: &BTreeMap<Uid, Standing>) -> Result<(), Error> {
        let before = std::mem::take(&mut self.0);
        for (lane, standing) in standings {
            let payer = match standing {
                Standing::Accepted(account) => Some(*account),
                // Otherwise any account could store without limit, behind a target that was never permitted.
                Standing::Refused if !before.contains_key(lane) && read::counts(rows, *lane)?.delivered == 0 => {
                    continue;
                }
                Standing::Refused | Standing::StalledGuest => None,
            };
            self.0.insert(*lane, payer);
        }
        Ok(())
    }

    pub(super) fn events(&self, rows: &dyn Read, view: &View, from: u64) -> Result<Chunk, Error> {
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

    pub(super) fn dead_letters(&self, rows: &dyn Read, view: &View, bus: Uid, from: u64) -> Result<Chunk, Error> {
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
            let attribute = |name: &str| letter.attributes().find_map(|(key, value)| (key == name).then_some(value));
            let is_of_guest = attribute(GUEST_ATTRIBUTE).is_some();
            // The owner could make its own target fail in other ways, and the receiver cannot purge the letters.
            let pays = is_of_guest || attribute("ERROR_CODE") == Some(RECEIVER_FULL);
            let payer = self.0.get(&target).map(|payer| payer.filter(|_| pays)).or(is_of_guest.then_some(None));
            chunk.moved.add(owner, &payer.into_iter().collect(), bytes);
        }
        Ok(chunk)
    }
}
