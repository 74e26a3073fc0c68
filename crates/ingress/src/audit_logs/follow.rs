//! Follows the logs of all nodes. Each log is read on its own, so a node that is down delays no other.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;

use bascule_api::admin::v1::AuditGap;
use bascule_audit::reader::{Filter, ReadError, StoredRecord};
use bascule_audit::record::Log;
use bascule_model::ambient::PortFuture;
use bascule_model::uid::NodeId;

use crate::audit_logs::merge::{MergedPage, MergedRecord};
use crate::audit_logs::{AuditLogs, PAGE_LIMIT_RECORDS};

/// The pause after reaching the end of a log, or after an error.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Copies of at least this many recent records are recognized.
const RECENT_IDS_COUNT: usize = 100_000;

/// A position in one log.
struct Cursor {
    node: NodeId,
    log: Log,
    /// Whether `next` is valid. If not, the log is read from its start.
    has_position: bool,
    next: u64,
    /// The log's size when its head was last read.
    size: u64,
    /// Whether the current outage has been reported.
    is_down: bool,
    /// Whether the node had been removed when the current read began.
    is_removed: bool,
}

impl Cursor {
    const fn new(node: NodeId, log: Log) -> Self {
        Self { node, log, has_position: false, next: 0, size: 0, is_down: false, is_removed: false }
    }

    async fn read_head(&mut self, logs: &AuditLogs) -> Result<(), ReadError> {
        let head = logs.head(self.node, self.log).await?;
        if !mem::replace(&mut self.has_position, true) {
            self.next = head.first;
        }
        self.size = head.size;
        Ok(())
    }

    async fn read(&mut self, logs: &AuditLogs, filter: Filter) -> Result<Vec<StoredRecord>, ReadError> {
        if self.next >= self.size {
            tokio::time::sleep(POLL_INTERVAL).await;
            self.read_head(logs).await?;
        }
        if self.next == self.size {
            return Ok(Vec::new());
        }
        let batch = logs.read(self.node, self.log, filter, self.next, PAGE_LIMIT_RECORDS).await?;
        self.next = batch.next;
        Ok(batch.records)
    }

    /// Skips what can never be read. Returns nothing for an outage that was already reported.
    fn failed(&mut self, error: &ReadError) -> Option<AuditGap> {
        self.size = 0;
        match *error {
            ReadError::Expired { first: next } | ReadError::Damaged { next, .. } => {
                self.next = next;
            }
            // The log was replaced.
            ReadError::PastEnd { .. } => self.has_position = false,
            ReadError::Unavailable(_) if self.is_down => return None,
            ReadError::Unavailable(_) => self.is_down = true,
        }
        Some(AuditGap { node_id: self.node.0, reason: error.to_string() })
    }
}

type Read = PortFuture<'static, (Cursor, Result<Vec<StoredRecord>, ReadError>)>;

/// The state of one tail.
pub struct Follower {
    source: Arc<AuditLogs>,
    logs: &'static [Log],
    filter: Filter,
    followed: BTreeSet<NodeId>,
    reads: FuturesUnordered<Read>,
    recent_ids: BTreeSet<[u8; 16]>,
    older_ids: BTreeSet<[u8; 16]>,
}

impl Follower {
    /// A log that is first reached later is read from `filter.start`.
    pub fn open(source: &Arc<AuditLogs>, logs: &'static [Log], filter: Filter) -> Self {
        Self {
            source: Arc::clone(source),
            logs,
            filter,
            followed: BTreeSet::new(),
            reads: FuturesUnordered::new(),
            recent_ids: BTreeSet::new(),
            older_ids: BTreeSet::new(),
        }
    }

    /// The first call finds the end of each log. Later ones return the result of one read, which is often empty.
    pub async fn next(&mut self) -> MergedPage {
        let Some((mut cursor, result)) = self.reads.next().await else { return self.start().await };
        let (mut page, is_idle) = (MergedPage::default(), result.as_ref().is_ok_and(Vec::is_empty));
        match result {
            Ok(records) => {
                cursor.is_down = false;
                let new = records.into_iter().filter(|record| self.is_new(record));
                page.records.extend(new.map(|new| MergedRecord {
                    key: new.key,
                    json: new.json,
                    nodes: vec![cursor.node],
                }));
            }
            Err(error) => page.gaps.extend(cursor.failed(&error)),
        }
        // A removed node's log is read to its end from a copy, or until that fails and is reported.
        let is_member = self.source.nodes().contains(&cursor.node);
        let is_at_end = mem::replace(&mut cursor.is_removed, !is_member) && is_idle && cursor.next >= cursor.size;
        if is_member || !(cursor.is_down || is_at_end) {
            self.schedule(cursor);
        }
        for cursor in self.new_cursors() {
            self.schedule(cursor);
        }
        page
    }

    async fn start(&mut self) -> MergedPage {
        let cursors = self.new_cursors();
        let source = &*self.source;
        let heads = join_all(cursors.into_iter().map(|mut cursor| async move {
            let gap = cursor.read_head(source).await.err().and_then(|error| cursor.failed(&error));
            (Cursor { next: cursor.size, ..cursor }, gap)
        }))
        .await;
        let mut page = MergedPage::default();
        for (cursor, gap) in heads {
            page.gaps.extend(gap);
            self.schedule(cursor);
        }
        page
    }

    fn new_cursors(&mut self) -> Vec<Cursor> {
        let logs = self.logs;
        let new = self.source.nodes().into_iter().filter(|node| self.followed.insert(*node));
        new.flat_map(|node| logs.iter().map(move |log| Cursor::new(node, *log))).collect()
    }

    fn schedule(&self, mut cursor: Cursor) {
        let (source, filter) = (Arc::clone(&self.source), self.filter.clone());
        self.reads.push(Box::pin(async move {
            let result = cursor.read(&source, filter).await;
            (cursor, result)
        }));
    }

    fn is_new(&mut self, record: &StoredRecord) -> bool {
        // A copy that differs counts as new.
        let id = bascule_model::id::hash("audit tail", &[&record.key.id, &record.json]);
        if self.recent_ids.len() == RECENT_IDS_COUNT {
            self.older_ids = mem::take(&mut self.recent_ids);
        }
        !self.older_ids.contains(&id) && self.recent_ids.insert(id)
    }
}
