//! What a node tells the others about the shard groups that it leads.

use std::collections::BTreeMap;

use prost::Message;

use bascule_model::name::AccountId;
use bascule_model::uid::Uid;
use bascule_statemachine::limits::{LOG_EVENT_BYTES, TOKEN_BYTES};
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::{Error, archive_read, usage};
use bascule_view::View;

use crate::limits::LISTED_LIMIT_MINUTES;
use crate::subscribers::Moved;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Question {
    /// The archives that must drop their oldest events.
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) full_archives: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct NodeReport {
    #[prost(btree_map = "uint32, message", tag = "1")]
    pub(crate) groups: BTreeMap<u32, GroupReport>,
    /// The events that each account offered to the node in the last second.
    #[prost(btree_map = "uint64, uint32", tag = "2")]
    pub(crate) offered: BTreeMap<u64, u32>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct GroupReport {
    /// A former leader may answer too.
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(bool, tag = "2")]
    pub(crate) is_complete: bool,
    #[prost(btree_map = "uint64, message", tag = "3")]
    pub(crate) accounts: BTreeMap<u64, AccountReport>,
    /// Only the archives that have a limit.
    #[prost(btree_map = "uint64, message", tag = "4")]
    pub(crate) archives: BTreeMap<u64, ArchiveReport>,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct AccountReport {
    #[prost(uint64, tag = "1")]
    pub(crate) buses: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) queues: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) archives: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) log_groups: u64,
    #[prost(uint64, tag = "5")]
    pub(crate) tokens: u64,
    /// The part of `buses` that waits only for other accounts.
    #[prost(uint64, tag = "6")]
    pub(crate) for_others: u64,
    /// What waits for this account on the buses of others.
    #[prost(uint64, tag = "7")]
    pub(crate) elsewhere: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ArchiveReport {
    #[prost(uint64, tag = "1")]
    pub(crate) bytes: u64,
    /// The bytes of its oldest minutes, if the question named it.
    #[prost(btree_map = "uint64, uint64", tag = "2")]
    pub(crate) minutes: BTreeMap<u64, u64>,
}

impl GroupReport {
    /// Adds up a group's counts by account. Deleted resources are left out.
    pub(crate) fn read(rows: &dyn Read, view: &View, term: u64, question: &Question) -> Result<Self, Error> {
        let mut report = Self { term, is_complete: usage::is_counted(rows)?, ..Self::default() };
        for (uid, bytes) in usage::stored_bytes(rows)? {
            report.add(rows, view, uid, bytes)?;
        }
        for (account, count) in usage::tokens(rows)? {
            report.of(account).tokens = count * TOKEN_BYTES;
        }
        for uid in &question.full_archives {
            let Some(archive) = report.archives.get_mut(uid) else { continue };
            let from = archive_read::totals(rows, Uid(*uid))?.expired_minute;
            let limit_rows = (LISTED_LIMIT_MINUTES / question.full_archives.len()).max(2);
            let oldest = archive_read::minutes(rows, Uid(*uid), from, limit_rows)?;
            archive.minutes = oldest.into_iter().map(|(minute, summary)| (minute, summary.bytes)).collect();
        }
        Ok(report)
    }

    pub(crate) fn with_moved(mut self, Moved { from, to, kept, unfinished }: Moved) -> Self {
        for (account, bytes) in from {
            let own = self.of(account);
            own.for_others = bytes.min(own.buses);
        }
        for account in unfinished {
            let own = self.of(account);
            own.for_others = own.buses.saturating_sub(kept.get(&account).copied().unwrap_or_default());
        }
        to.into_iter().for_each(|(account, bytes)| self.of(account).elsewhere = bytes);
        self
    }

    fn add(&mut self, rows: &dyn Read, view: &View, uid: Uid, bytes: u64) -> Result<(), Error> {
        if let Some(bus) = view.bus_by_uid(uid) {
            self.of(bus.account).buses += bytes;
        } else if let Some(queue) = view.queue_by_uid(uid) {
            self.of(queue.account).queues += bytes;
        } else if let Some((resource, archive)) = view.archive_resource(uid).zip(view.archive(uid)) {
            self.of(resource.account).archives += bytes;
            self.archives.extend(archive.limit.map(|_| (uid.0, ArchiveReport { bytes, ..ArchiveReport::default() })));
        } else if let Some(log_group) = view.archive_resource(uid) {
            self.of(log_group.account).log_groups += bytes + archive_read::totals(rows, uid)?.events * LOG_EVENT_BYTES;
        }
        Ok(())
    }

    fn of(&mut self, account: AccountId) -> &mut AccountReport {
        self.accounts.entry(account.number()).or_default()
    }
}
