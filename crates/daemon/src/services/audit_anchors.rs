//! Compares this node's audit logs with their anchors in the control group, and moves the anchors forward.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use opentelemetry::KeyValue;
use opentelemetry::metrics::{Gauge, Meter};

use bascule_audit::proof::acknowledgement::Loss;
use bascule_audit::proof::finding::FindingKind;
use bascule_audit::proof::manifest::log_name;
use bascule_audit::reader::{LogReader, ReadError};
use bascule_audit::record::Log;
use bascule_audit_logs::handlers::acknowledgements;
use bascule_model::ambient::{Clock, TaskKind};
use bascule_model::time::BootMillis;
use bascule_model::uid::NodeId;
use bascule_replication::groups::Groups;
use bascule_statemachine::codec::control::audit_anchors::{AnchorAuditLog, AnchoredHead};
use bascule_statemachine::level::Feature;
use bascule_view::store::ViewStore;

use crate::audit::copies::hand_over::propose;
use crate::process::runtimes::Runtimes;
use crate::services::base::BaseServices;

/// How long damage may keep a log from being compared with its anchor.
const REPAIR_LIMIT_MS: u64 = 600_000;

/// Starts a task for each log. The view must be current.
pub fn start(node: NodeId, interval: Duration, services: &BaseServices, meter: &Meter, runtimes: &Runtimes) {
    let mismatch = meter
        .u64_gauge("bascule_audit_anchor_mismatch")
        .with_description("1 if records of a `log` were lost or replaced since an anchor, until acknowledged.")
        .build();
    let anchored = meter
        .u64_gauge("bascule_audit_anchored_records")
        .with_description("Records in this node's audit log at its latest anchor, by `log`.")
        .build();
    for log in Log::ALL {
        let task = AnchorTask {
            node,
            log,
            reader: Arc::clone(&services.audit.store) as _,
            views: Arc::downgrade(&services.view_store),
            groups: Arc::downgrade(&services.groups),
            mismatch: mismatch.clone(),
            anchored: anchored.clone(),
            compared: None,
            clock: Arc::clone(&services.audit_copies.clock),
            damaged_since: None,
        };
        runtimes.tasks().spawn(TaskKind::Maintenance, Box::pin(task.run(interval)));
    }
}

struct AnchorTask {
    node: NodeId,
    log: Log,
    reader: Arc<dyn LogReader>,
    views: Weak<ViewStore>,
    groups: Weak<Groups>,
    mismatch: Gauge<u64>,
    anchored: Gauge<u64>,
    /// The latest anchor, and whether the log matches it. A running node only appends, so the answer cannot change.
    compared: Option<(AnchoredHead, bool)>,
    clock: Arc<dyn Clock>,
    damaged_since: Option<BootMillis>,
}

impl AnchorTask {
    async fn run(mut self, interval: Duration) {
        // At the start the log is only compared, so that a restart writes nothing.
        let (mut advance, mut failure) = (false, None);
        loop {
            let before = std::mem::replace(&mut failure, self.update(advance).await.err());
            if let (None, Some(why)) = (before, &failure) {
                tracing::warn!(log = self.log.name(), why, "cannot anchor the audit log; retrying");
            }
            advance = true;
            tokio::time::sleep(interval).await;
        }
    }

    async fn update(&mut self, advance: bool) -> Result<(), String> {
        let Some(view) = self.views.upgrade().map(|views| views.current()) else { return Ok(()) };
        let Some(cluster) = view.cluster.as_ref().filter(|cluster| cluster.has(Feature::AuditAnchors)) else {
            return Ok(());
        };
        let (data, labels) = (self.log == Log::Data, [KeyValue::new("log", self.log.name())]);
        let anchor = view.audit_anchor(self.node, data).cloned().unwrap_or_default();
        let mismatch = match &anchor.head {
            Some(head) => !self.matches(head).await.map_err(|error| error.to_string())?,
            None => false,
        };
        let last = if mismatch { anchor.size() } else { anchor.mismatch_size }.checked_sub(1);
        let loss = last.map(|last| Loss::new(FindingKind::AnchorMismatch, &log_name(self.node.0, data), Some(last)));
        let is_open = loss.is_some_and(|loss| acknowledgements::find(&view, loss).is_none());
        self.mismatch.record(u64::from(is_open), &labels);
        self.anchored.record(anchor.size(), &labels);
        let own = self.reader.head(self.log);
        let head = (advance && own.size > anchor.size())
            .then(|| AnchoredHead { size: own.size, root: Bytes::copy_from_slice(&own.root) });
        if head.is_none() && (!mismatch || anchor.mismatch_size == anchor.size()) {
            return Ok(());
        }
        let change = AnchorAuditLog {
            node: self.node.0,
            data,
            compared_size: anchor.size(),
            mismatch,
            head: head.clone(),
            ..AnchorAuditLog::default()
        };
        propose(&self.groups, cluster.scope.account().number(), change).await?;
        if let Some(head) = head {
            self.anchored.record(head.size, &labels);
            self.compared = Some((head, true));
        }
        Ok(())
    }

    async fn matches(&mut self, anchor: &AnchoredHead) -> Result<bool, ReadError> {
        if let Some((_, matches)) = self.compared.as_ref().filter(|(known, _)| known == anchor) {
            return Ok(*matches);
        }
        let now = self.clock.boot();
        let matches = match self.reader.tree_at(self.log, anchor.size).await {
            Ok(tree) => tree.root()[..] == anchor.root[..],
            Err(ReadError::Expired { .. }) => true,
            // A mismatch is never forgotten, so damage first gets time to be repaired.
            Err(error @ ReadError::Damaged { .. })
                if now.since(*self.damaged_since.get_or_insert(now)) < REPAIR_LIMIT_MS =>
            {
                return Err(error);
            }
            Err(ReadError::PastEnd { .. } | ReadError::Damaged { .. }) => false,
            Err(error @ ReadError::Unavailable(_)) => return Err(error),
        };
        if !matches {
            tracing::error!(
                log = self.log.name(),
                anchored = anchor.size,
                "the audit log does not match its anchor, so records were lost or replaced; keep a copy of `audit.dir` \
                 and find out what changed it"
            );
        }
        (self.compared, self.damaged_since) = (Some((anchor.clone(), matches)), None);
        Ok(matches)
    }
}
