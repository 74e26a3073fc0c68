//! A simulated audit log. It syncs only when asked, and a crash loses everything since.

use std::collections::BTreeMap;
use std::io;

use parking_lot::Mutex;

use bascule_model::ambient::PortFuture;
use bascule_model::uid::GroupId;
use bascule_ports::audit::{AppliedRecord, EntryAudit};

#[derive(Clone, Default)]
struct GroupRecords {
    /// Each record with the index of its entry.
    records: Vec<(u64, Vec<u8>)>,
    synced: usize,
}

/// A node's audit log, from one start until the next crash.
#[derive(Default)]
pub(crate) struct SimAudit(Mutex<BTreeMap<GroupId, GroupRecords>>);

impl SimAudit {
    /// Returns the log that survives a crash.
    pub(crate) fn crash(&self) -> Self {
        let mut groups = self.0.lock().clone();
        groups.values_mut().for_each(|group| group.records.truncate(group.synced));
        Self(Mutex::new(groups))
    }

    pub(crate) fn records(&self, group: GroupId) -> Vec<(u64, Vec<u8>)> {
        self.0.lock().entry(group).or_default().records.clone()
    }
}

impl EntryAudit for SimAudit {
    fn encrypt(&self, _: GroupId, records: &[u8]) -> io::Result<Vec<u8>> {
        Ok(records.to_vec())
    }

    fn decrypt(&self, _: GroupId, encrypted: &[u8]) -> io::Result<Vec<u8>> {
        Ok(encrypted.to_vec())
    }

    fn append(&self, group: GroupId, index: u64, records: &[AppliedRecord<'_>]) {
        let mut groups = self.0.lock();
        let stored = &mut groups.entry(group).or_default().records;
        if stored.last().is_none_or(|(last, _)| *last < index) {
            stored.extend(records.iter().map(|record| (index, record.bytes.to_vec())));
        }
    }

    fn is_backlogged(&self) -> bool {
        false
    }

    fn sync_blocking(&self, group: GroupId) -> io::Result<()> {
        self.0.lock().entry(group).and_modify(|group| group.synced = group.records.len());
        Ok(())
    }

    fn sync(&self, group: GroupId) -> PortFuture<'_, io::Result<()>> {
        Box::pin(async move { self.sync_blocking(group) })
    }
}
