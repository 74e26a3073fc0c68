//! Puts the audit logs of all present and former nodes into a backup, and takes them out again as copies.
//!
//! A restored cluster uses the original's node ids again, so the backup renumbers the logs and adds an anchor for each.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bascule_api::peer::v1::AuditLogAction;
use bascule_audit::proof::manifest::restored_node;
use bascule_audit::record::Log;
use bascule_audit_store::{AuditFolder, Extent, LogId, PortableSegment};
use bascule_keyring::at_rest::AtRestCipher;
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::codec::control::audit_anchors::AuditAnchor;
use bascule_statemachine::control::restore::audit_anchor_row;
use bascule_view::View;

use crate::audit::copies::catalog::Catalog;
use crate::audit::copies::{AuditCopies, anchor_of, ended_at, ended_logs, logs_of};
use crate::maintenance::backup::audit_part::AuditPart;
use crate::maintenance::backup::file::{Content, GroupRows};

/// A record holds this much of a segment.
const CHUNK_BYTES: usize = 1 << 20;

/// A log that is not yet completely in the backup.
struct PendingLog {
    id: LogId,
    restored: LogId,
    holders: Vec<NodeId>,
    /// `first` is the next segment.
    extent: Extent,
}

/// The audit logs as far as they reached when the backup began.
pub struct AuditExport {
    copies: Arc<AuditCopies>,
    anchors: Option<GroupRows>,
    logs: VecDeque<PendingLog>,
    parts: VecDeque<AuditPart>,
}

impl AuditExport {
    /// Asks all members where their logs end. A node that does not answer is replaced by its copies.
    pub async fn start(copies: &Arc<AuditCopies>) -> Self {
        let view = copies.views.current();
        let catalog = copies.new_catalog(AuditLogAction::Sync).await;
        let (mut rows, mut logs, mut parts) = (Vec::new(), VecDeque::new(), VecDeque::new());
        let mut ids = ended_logs(&view);
        ids.extend(catalog.members.iter().copied().flat_map(logs_of));
        for id in ids.into_iter().filter(|id| !copies.has_expired(&view, *id)) {
            let (anchor, holders) = (restored_anchor(&view, &catalog, id, copies.clock.wall()), catalog.holders(id));
            let problem = match holders.first() {
                None if anchor.proves_end(0) => None,
                None => Some("is missing, because no node that answered has it"),
                Some(_) => (!anchor.is_complete).then_some("may lack its end, because only a copy was available"),
            };
            parts.extend(problem.map(|problem| gap(id, problem)));
            if let Some((_, extent)) = holders.first().copied() {
                let (restored, holders) = (LogId { node: NodeId(anchor.node), ..id }, holders.iter().map(|it| it.0));
                logs.push_back(PendingLog { id, restored, holders: holders.collect(), extent });
            }
            // The anchors of logs that were restored before are among the control group's rows already.
            rows.extend((anchor.node != id.node.0).then(|| audit_anchor_row(&anchor)));
        }
        Self { copies: Arc::clone(copies), anchors: Some((GroupId::CONTROL, rows)), logs, parts }
    }

    /// Returns the content of the next record, or `None` after the last.
    pub async fn next_content(&mut self) -> Option<Content> {
        match self.anchors.take() {
            Some(rows) => Some(Content::Rows(rows)),
            None => self.next().await.map(Content::Audit),
        }
    }

    /// Returns the next part. What cannot be read is named as a gap, because the rest is still worth having.
    async fn next(&mut self) -> Option<AuditPart> {
        while self.parts.is_empty() {
            let log = self.logs.pop_front()?;
            let (folder, Extent { first: segment, end, .. }) = (self.copies.audit.folder.log(log.id), log.extent);
            let sources: Vec<_> = log.holders.iter().map(|holder| self.copies.source(*holder, log.id)).collect();
            match self.copies.blocking(move || folder.export(&sources, segment, end)).await {
                Ok(portable) => self.add(log, &portable),
                Err(why) => self.parts.push_back(gap(log.id, &format!("lacks the records from {segment} on: {why}"))),
            }
        }
        self.parts.pop_front()
    }

    fn add(&mut self, mut log: PendingLog, portable: &PortableSegment) {
        let (id, segment, first) = (log.restored, log.extent.first, portable.first);
        let count = portable.frames.len().div_ceil(CHUNK_BYTES);
        for (number, chunk) in (1..).zip(portable.frames.chunks(CHUNK_BYTES)) {
            self.parts.push_back(AuditPart::Chunk {
                id,
                segment,
                first,
                is_last: number == count,
                bytes: chunk.to_vec(),
            });
        }
        if !portable.is_whole {
            self.parts.push_back(gap(log.id, &format!("is damaged in the segment that starts with record {segment}")));
        }
        if let Some(next) = portable.next {
            log.extent.first = next;
            self.logs.push_front(log);
        }
    }
}

fn gap(id: LogId, problem: &str) -> AuditPart {
    AuditPart::Gap(format!("the audit log {} {problem}", id.name()))
}

/// Returns the anchor that a log has after a restore. For a node that answered, the log ends where it is now.
fn restored_anchor(view: &View, catalog: &Catalog, id: LogId, now: Millis) -> AuditAnchor {
    let mut anchor = anchor_of(view, id);
    if anchor.is_restored {
        return anchor;
    }
    let head = catalog.answers.get(&id.node).and_then(|logs| logs.get(&id)?.head.clone());
    anchor.is_complete |= head.is_some();
    anchor.head = head.filter(|head| head.size > anchor.size()).or(anchor.head);
    let (node, ended) = (restored_node(view.index.incarnation(), id.node.0), ended_at(view, id).unwrap_or(now));
    AuditAnchor { node, data: id.log == Log::Data, ended_ms: ended.0, is_restored: true, ..anchor }
}

/// Stores the audit logs of a backup in a new node's `audit.dir`.
pub struct AuditImport {
    folder: AuditFolder,
    segment: Vec<u8>,
    /// Whether that segment may lack its start.
    follows_loss: bool,
}

impl AuditImport {
    /// `cipher` has the new node's keys.
    pub fn new(dir: &Path, cipher: &AtRestCipher) -> Self {
        Self { folder: AuditFolder::of_copies(dir, cipher), segment: Vec::new(), follows_loss: false }
    }

    /// Gives up the segment from which a part is lost.
    pub fn skip(&mut self) {
        (self.segment, self.follows_loss) = (Vec::new(), true);
    }

    /// Takes the next part.
    ///
    /// # Errors
    /// Fails if a segment cannot be written.
    pub fn add(&mut self, part: AuditPart) -> io::Result<()> {
        let AuditPart::Chunk { id, segment, first, is_last, bytes } = part else { return Ok(()) };
        self.segment.extend(bytes);
        if !is_last {
            return Ok(());
        }
        let follows_loss = std::mem::take(&mut self.follows_loss);
        match self.folder.log(id).import(segment, first, &std::mem::take(&mut self.segment)) {
            // The rest of a segment is malformed, which is no error of the system.
            Err(error) if follows_loss && error.raw_os_error().is_none() => Ok(()),
            other => other,
        }
    }
}
