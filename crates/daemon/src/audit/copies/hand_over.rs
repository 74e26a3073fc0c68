//! Ends the audit logs of a leaving node. The control group's leader does this before it marks the node as removed.
//!
//! The node stops recording, the others fetch what it has, and its last heads become anchors. Only those anchors prove
//! later that no record came after the copies.
//!
//! So the copy of a dead node's log is always reported as a gap, even if it happens to be complete.

use std::sync::Weak;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;

use bascule_api::peer::v1::AuditLogAction;
use bascule_audit::record::Log;
use bascule_audit_store::LogId;
use bascule_model::uid::NodeId;
use bascule_replication::groups::Groups;
use bascule_statemachine::codec::control::audit_anchors::AnchorAuditLog;
use bascule_statemachine::codec::control::{Command, Kind, NodeState};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::ports::propose::{ControlChange, Propose};
use bascule_view::View;

use crate::audit::copies::catalog::Catalog;
use crate::audit::copies::wire::{self, HeldLogs};
use crate::audit::copies::{AuditCopies, anchor_of, is_enabled, logs_of};

/// A leaving node that has not answered for this long is removed without a hand-over.
const LOST_MS: u64 = 10_000;
/// How often a hand-over that waits is logged.
const REPORT_INTERVAL_MS: u64 = 60_000;
/// How long a copy has to report its size for a warning.
const HEAD_LIMIT: Duration = Duration::from_secs(2);

fn has_ended(view: &View, node: NodeId) -> bool {
    logs_of(node).into_iter().all(|id| anchor_of(view, id).ended_ms > 0)
}

impl AuditCopies {
    /// Whether a leaving node may be marked as removed. If not, the next round continues its hand-over.
    pub fn request_hand_over(&self, node: NodeId) -> bool {
        let view = self.views.current();
        if has_ended(&view, node) || (view.cluster.is_some() && !is_enabled(&view)) {
            return true;
        }
        self.leaving.lock().entry(node).or_insert(self.clock.boot());
        self.wake.notify_one();
        false
    }

    pub(super) async fn hand_over_leaving(&self, catalog: &Catalog) {
        let (view, now) = (self.views.current(), self.clock.boot());
        self.leaving.lock().retain(|node, _| view.members.is_member(*node) && !has_ended(&view, *node));
        let leaving = self.leaving.lock().clone();
        for (node, since) in leaving {
            if let Err(why) = self.continue_hand_over(&view, catalog, node).await
                && now.since(since) >= REPORT_INTERVAL_MS
            {
                tracing::warn!(peer = node.0, why, "a leaving node has not yet handed over its audit logs");
                self.leaving.lock().insert(node, now);
            }
        }
    }

    async fn continue_hand_over(&self, view: &View, catalog: &Catalog, node: NodeId) -> Result<(), String> {
        let held = if self.silent_ms(node) >= LOST_MS {
            HeldLogs::new()
        } else if catalog.answers.contains_key(&node) {
            self.logs_on(node, AuditLogAction::Seal).await.ok_or("it does not end its logs")?
        } else {
            return Err("it does not answer".to_owned());
        };
        for (id, log) in &held {
            // A log whose own node is there does not depend on this copy.
            let is_elsewhere = id.node != node && catalog.answers.contains_key(&id.node);
            let mut holders = self.wanted_holders(view, *id);
            holders.retain(|holder| catalog.answers.contains_key(holder));
            let count = holders.iter().filter(|holder| catalog.covers(**holder, *id, log.extent)).count();
            if self.is_kept(view, *id) && !is_elsewhere && count < holders.len().clamp(1, 2) {
                return Err(format!("other nodes have not yet fetched all of {}; check their disks", id.name()));
            }
        }
        let account = view.cluster.as_ref().ok_or("the view is not loaded")?.scope.account().number();
        for id in logs_of(node) {
            let (anchor, head) = (anchor_of(view, id), held.get(&id).and_then(|log| log.head.clone()));
            let (data, compared_size, is_complete) = (id.log == Log::Data, anchor.size(), head.is_some());
            let head = head.filter(|head| head.size > compared_size);
            let end =
                AnchorAuditLog { node: node.0, data, compared_size, mismatch: false, head, ends: true, is_complete };
            propose(&self.groups, account, end).await?;
            if !is_complete && !anchor.is_complete {
                tracing::warn!(
                    log = id.name(),
                    "an audit log ends without a hand-over, so its last records may be lost"
                );
            }
        }
        Ok(())
    }

    /// Says which audit records may be lost if `node` is removed now.
    pub async fn describe_loss(&self, node: NodeId) -> Option<String> {
        let (view, id) = (self.views.current(), node.0);
        let is_joining = view.members.node(node)?.state == NodeState::Joining;
        if is_joining || anchor_of(&view, LogId { node, log: Log::Management }).is_complete {
            return None;
        }
        if !is_enabled(&view) {
            return Some(format!(
                "the audit logs of node {id} are lost with it, because copies need feature level 2. No other node has its \
                 records of refusals and reads. Finish the upgrade first, or run `bascule audit export-tiles`"
            ));
        }
        let catalog = self.new_catalog(AuditLogAction::List).await;
        if catalog.answers.contains_key(&node) {
            return None;
        }
        let [management, data] = logs_of(node);
        let (management, data) =
            tokio::join!(self.describe_copy(&catalog, management), self.describe_copy(&catalog, data));
        Some(format!(
            "node {id} does not answer, so it cannot hand over its audit logs. Other nodes have {management} and {data}. \
             Later records of refusals and reads may be lost, and so may logs of removed nodes that only it held; \
             `bascule audit verify` will report the gap. To avoid that, start the node before you remove it"
        ))
    }

    async fn describe_copy(&self, catalog: &Catalog, id: LogId) -> String {
        let (name, request) = (id.log.name(), wire::request_about(AuditLogAction::Head, id));
        let Some((holder, _)) = catalog.holders(id).first().copied() else {
            return format!("no copy of its {name} log");
        };
        match timeout(HEAD_LIMIT, self.call_node(holder, request)).await.ok().and_then(|answer| answer.ok()?.head) {
            Some(head) => format!("the first {} records of its {name} log", head.size),
            None => format!("a copy of its {name} log that cannot be read now"),
        }
    }
}

/// Changes an anchor in the name of the cluster's account.
///
/// # Errors
/// Says why the change was not made.
pub async fn propose(groups: &Weak<Groups>, account: u64, change: AnchorAuditLog) -> Result<(), String> {
    let groups = groups.upgrade().ok_or("the node is stopping")?;
    let command = Command { account, kind: Some(Kind::AnchorAuditLog(change)), ..Command::default() };
    let change = ControlChange { command, record: Bytes::new(), only_in_term: None };
    match Propose::control(&*groups, change).await.map_err(|error| error.to_string())?.outcome {
        Outcome::Done(_) => Ok(()),
        Outcome::Refused(fault) => Err(fault.to_string()),
        Outcome::Dropped => Err("the leader changed".to_owned()),
    }
}
