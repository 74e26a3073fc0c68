//! Copies groups that have no leader from this node's replicas, including the log entries that are not applied yet.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use bascule_api::admin::v1::IncompleteGroup;
use bascule_model::ambient::Spawn;
use bascule_model::uid::{ControlIndex, GroupId, NodeId};
use bascule_ports::snapshots::{Cursor, PinnedSnapshot, Snapshots};
use bascule_replication::survivor::StoredReplicas;
use bascule_statemachine::control::state;
use bascule_statemachine::key::Key;
use bascule_statemachine::ports::tables::TableError;
use bascule_storage::encryption::StorageCipher;
use bascule_storage::snapshots::chunk_rows;
use bascule_view::View;
use bascule_view::store::ViewStore;

use crate::maintenance::backup::file::GroupRows;
use crate::maintenance::recovery::incomplete;
use crate::services::base::BaseServices;

/// A record of changed rows ends after this many bytes.
const RECORD_BYTES: usize = 1 << 20;

/// The replicas of a running node.
#[derive(Clone)]
pub struct LocalReplicas {
    stored: StoredReplicas,
    snapshots: Arc<dyn Snapshots>,
    view_store: Arc<ViewStore>,
    spawn: Arc<dyn Spawn>,
}

/// Copies of some groups. Dropping them releases their rows.
#[derive(Default)]
pub struct LocalCopies {
    /// What each copy may lack.
    pub incomplete: Vec<IncompleteGroup>,
    /// The state in the copy of the control group, if there is one.
    pub view: Option<Arc<View>>,
    unread: VecDeque<GroupCopy>,
}

struct GroupCopy {
    group: GroupId,
    applied: Box<dyn PinnedSnapshot>,
    /// `None` once the applied rows are read.
    cursor: Option<Cursor>,
    /// What the rest of the log changes in the applied rows.
    changes: BTreeMap<Key, Option<Bytes>>,
}

impl LocalReplicas {
    /// Returns the node's replicas.
    pub fn of(services: &BaseServices, spawn: Arc<dyn Spawn>) -> Self {
        let (stored, snapshots) = (services.replicas.clone(), Arc::clone(&services.snapshots));
        Self { stored, snapshots, view_store: Arc::clone(&services.view_store), spawn }
    }

    /// Copies the groups. This blocks.
    pub fn copy(&self, node: NodeId, groups: &BTreeSet<GroupId>) -> Result<LocalCopies, String> {
        let mut copies = LocalCopies::default();
        for group in groups {
            self.add(node, *group, &mut copies).map_err(|error| format!("cannot copy {group}: {error}"))?;
        }
        Ok(copies)
    }

    fn add(&self, node: NodeId, group: GroupId, copies: &mut LocalCopies) -> io::Result<()> {
        // The description comes first, so that it never claims more than the copy has.
        let end = self.stored.end(group)?;
        if group == GroupId::CONTROL && end.is_being_repaired {
            // Its policies may be arbitrarily old.
            return Err(io::Error::other("this node has not finished repairing its data"));
        }
        let applied = Arc::clone(&self.snapshots).pin(group, &*self.spawn).map_err(io::Error::other)?;
        let changes = self.stored.with_whole_log(group, applied.applied(), |rows| {
            if group == GroupId::CONTROL {
                let state = state::without_schedules(&rows).map_err(io::Error::other)?;
                copies.view = Some(Arc::new(View::of(ControlIndex::default(), state)));
            }
            Ok(rows.into_batch().changes.into_iter().collect())
        })?;
        let view = copies.view.clone().unwrap_or_else(|| self.view_store.current());
        copies.incomplete.push(incomplete::describe(node, group, &end, &view));
        copies.unread.push_back(GroupCopy { group, applied, cursor: Some(Cursor::new()), changes });
        Ok(())
    }
}

impl LocalCopies {
    /// Whether all rows have been read.
    pub fn is_read(&self) -> bool {
        self.unread.is_empty()
    }

    /// Returns the next rows, or `None` after the last. Every group gives at least one record. This blocks.
    pub fn next_rows(&mut self, cipher: &dyn StorageCipher) -> Result<Option<GroupRows>, TableError> {
        let Some(copy) = self.unread.front_mut() else { return Ok(None) };
        let (group, rows) = (copy.group, copy.next_rows(cipher)?);
        if copy.cursor.is_none() && copy.changes.is_empty() {
            self.unread.pop_front();
        }
        Ok(Some((group, rows)))
    }
}

impl GroupCopy {
    fn next_rows(&mut self, cipher: &dyn StorageCipher) -> Result<Vec<(Key, Bytes)>, TableError> {
        if let Some(cursor) = self.cursor.take()
            && let Some((chunk, next)) = self.applied.chunk(&cursor)?
        {
            self.cursor = Some(next);
            let mut rows = chunk_rows(cipher, self.group, &chunk)?;
            rows.retain(|(key, _)| !self.changes.contains_key(key));
            return Ok(rows);
        }
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while bytes < RECORD_BYTES
            && let Some((key, change)) = self.changes.pop_first()
        {
            let Some(row) = change else { continue };
            bytes += key.canonical().len() + row.len();
            rows.push((key, row));
        }
        Ok(rows)
    }
}
