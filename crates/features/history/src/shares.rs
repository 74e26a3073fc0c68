//! Tells whose records a block holds, and selects those that an account keeps when their segment is deleted.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::shares::{BytesByAccount, take_room};
use bascule_model::uid::Uid;
use bascule_statemachine::codec::shard::Attempt;
use bascule_statemachine::shard::message_steps::MessageSteps;
use bascule_view::View;

use crate::block::{Block, Ended, KeptEvent};

/// Returns the account of a bus, of a target's bus, or of a queue.
pub(crate) fn owner_of(view: &View, uid: Uid) -> Option<u64> {
    let of_bus = view.bus_by_uid(view.lane(uid).map_or(uid, |lane| lane.bus)).map(|bus| bus.account);
    of_bus.or_else(|| Some(view.queue_by_uid(uid)?.account)).map(|account| account.number())
}

// These are only estimates. They divide a block's real size among its records.

fn event_size(kept: &KeptEvent) -> usize {
    200 + kept.event.frame.len() + 16 * kept.targets.len()
}

const fn attempt_size(attempt: &Attempt) -> usize {
    40 + attempt.message.len()
}

fn end_size(ended: &Ended) -> usize {
    30 + ended.end.attributes.iter().map(|it| it.name.len() + it.value.len()).sum::<usize>()
}

const fn ids_size(ids: &[u8]) -> usize {
    if ids.is_empty() { 0 } else { 150 + ids.len() }
}

pub(crate) const fn steps_size(steps: &MessageSteps) -> usize {
    30 + steps.ids.len() + steps.receive_counts.len() + steps.consumer.len() + steps.error.len()
}

impl Block {
    /// Returns the bus, target or queue, and the estimated size, of each record.
    fn sizes(&self) -> impl Iterator<Item = (u64, usize)> {
        let arrivals = self.arrivals.iter().flat_map(|with| {
            with.events
                .iter()
                .map(|kept| (kept.event.bus, event_size(kept)))
                .chain([(with.bus, ids_size(&with.bare_ids))])
        });
        let progress = self.progress.iter().flat_map(|of| {
            let attempts = of.attempts.iter().map(|attempt| (attempt.target, attempt_size(attempt)));
            attempts.chain(of.ends.iter().map(|ended| (ended.end.target, end_size(ended))))
        });
        let messages = self.messages.iter().map(|steps| (steps.queue, steps_size(steps)));
        arrivals.chain(progress).chain(messages).filter(|(_, size)| *size > 0)
    }

    pub(crate) fn estimated_size(&self) -> u64 {
        self.sizes().map(|(_, size)| size as u64).sum::<u64>().max(1)
    }

    pub(crate) fn note_owners(&mut self, owner_of: impl Fn(u64) -> Option<u64>) {
        let mut owners = BTreeMap::new();
        for (uid, _) in self.sizes() {
            if !owners.contains_key(&uid) {
                owners.extend(owner_of(uid).map(|account| (uid, account)));
            }
        }
        self.owners = owners;
    }

    /// Returns what each account takes of the estimated size.
    pub(crate) fn account_sizes(&self) -> BytesByAccount {
        let mut accounts = BytesByAccount::new();
        for (account, size) in self.sizes().filter_map(|(uid, size)| Some((self.owners.get(&uid)?, size))) {
            *accounts.entry(*account).or_default() += size as u64;
        }
        accounts
    }

    /// Keeps the records from `oldest_ms` on for which their account has room. The block takes `bytes` now.
    pub(crate) fn keep_within(&mut self, room: &mut BytesByAccount, bytes: u64, oldest_ms: u64) {
        let (all, owners) = (self.estimated_size(), std::mem::take(&mut self.owners));
        let mut keeps = |uid: u64, size: usize, at_ms: u64| {
            at_ms >= oldest_ms
                && owners.get(&uid).is_some_and(|account| take_room(room, *account, size as u64 * bytes / all))
        };
        // Ends come first, because an event without its end would look pending.
        self.progress.retain_mut(|of| {
            of.ends.retain(|ended| keeps(ended.end.target, end_size(ended), ended.end.at_ms));
            of.attempts.retain(|attempt| keeps(attempt.target, attempt_size(attempt), attempt.started_ms));
            !of.ends.is_empty() || !of.attempts.is_empty()
        });
        self.messages.retain(|steps| keeps(steps.queue, steps_size(steps), steps.at_ms));
        self.arrivals.retain_mut(|with| {
            with.events.retain(|kept| keeps(kept.event.bus, event_size(kept), with.received_ms));
            if !keeps(with.bus, ids_size(&with.bare_ids), with.received_ms) {
                with.bare_ids.clear();
            }
            !with.events.is_empty() || !with.bare_ids.is_empty()
        });
        let events = self.arrivals.iter().flat_map(|with| &with.events);
        let targets: BTreeSet<u64> = events.flat_map(|kept| kept.targets.iter().copied()).collect();
        self.names.retain(|name| targets.contains(&name.uid));
        self.gaps.clear();
        self.note_owners(|uid| owners.get(&uid).copied());
    }
}
