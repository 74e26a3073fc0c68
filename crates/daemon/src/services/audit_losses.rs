//! Finds the places where a node's own audit logs have lost records, for `basculed doctor`.

use bascule_audit::proof::acknowledgement::Loss;
use bascule_audit::proof::finding::FindingKind;
use bascule_audit::proof::manifest::log_name;
use bascule_audit::record::Log;
use bascule_audit_logs::handlers::acknowledgements;
use bascule_audit_store::OwnLog;
use bascule_model::uid::NodeId;
use bascule_view::View;

/// Returns the losses that nobody has acknowledged, by the names that `bascule audit acknowledge` takes.
///
/// The logs must be read after the view, or a newer anchor would look like a loss.
pub fn unacknowledged(view: &View, node: NodeId, logs: &[OwnLog]) -> Vec<String> {
    let mut losses = Vec::new();
    for OwnLog { log, size, gaps } in logs {
        let is_data = *log == Log::Data;
        let name = log_name(node.0, is_data);
        let anchor = view.audit_anchor(node, is_data).cloned().unwrap_or_default();
        let mismatch_size = if anchor.size() > *size { anchor.size() } else { anchor.mismatch_size };
        let last = mismatch_size.checked_sub(1);
        losses.extend(last.map(|last| Loss::new(FindingKind::AnchorMismatch, &name, Some(last))));
        losses.extend(gaps.iter().map(|index| Loss::new(FindingKind::Gap, &name, Some(*index))));
    }
    losses.retain(|loss| acknowledgements::find(view, loss.clone()).is_none());
    losses.into_iter().map(|loss| loss.name).collect()
}
