//! Rewrites the control rows for a node that continues alone after the cluster has lost its majority.
//!
//! The rows are changed directly, so a recovery needs no new command and works at every feature level. Peers then need
//! a new CA, because the lost nodes may admit members that the survivor has never heard of. A node believes a single
//! member that says it was removed, since only the survivor knows.

use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, NodeId};

use crate::codec;
use crate::codec::control::issued::{CredentialKind, IssuedCredential};
use crate::codec::control::rotation::{RotationScope, RotationState};
use crate::codec::control::rows::{AssignmentRow, MetaRow, NodeRow};
use crate::codec::control::{Assignment, NodeState};
use crate::control::{Error, exposure, pairing, rotation, state};
use crate::key::Range;
use crate::level::Feature;
use crate::overlay::Overlay;
use crate::ports::tables::Read;
use crate::table_ids::Table;

/// Removes all nodes but `survivor`, as of the log entry `log_index`. Returns the new incarnation, which keeps new
/// control indexes and uids above those that only the lost nodes know, or `None` if the cluster is not initialized.
///
/// # Errors
/// Fails if a row is unreadable, or if no incarnation number is left.
pub fn keep_only(rows: &mut Overlay<'_>, survivor: NodeId, log_index: u64, now: Millis) -> Result<Option<u16>, Error> {
    let Some(mut meta) = state::meta(rows)? else { return Ok(None) };
    let incarnation = u16::try_from(meta.incarnation).ok().and_then(|last| last.checked_add(1));
    let incarnation = incarnation.ok_or(Error::Exhausted)?;
    let changed_at = ControlIndex::new(incarnation, log_index).ok_or(Error::Exhausted)?.0;
    let gone_before: Vec<u64> =
        state::nodes(rows)?.iter().filter(|row| row.state() == NodeState::Gone).map(|row| row.id).collect();
    let others = state::nodes(rows)?.into_iter().map(|row| row.id).filter(|id| *id != survivor.0);
    let last_lost = others.max_by_key(|id| (!gone_before.contains(id), *id)).unwrap_or(0);
    for row in state::nodes(rows)? {
        let wanted = if row.id == survivor.0 { NodeState::Active } else { NodeState::Gone };
        if row.state() != wanted {
            let key = state::node_key(row.id);
            rows.put(key, codec::encode(&NodeRow { state: wanted.into(), changed_ms: now.0, changed_at, ..row }));
        }
    }
    for Assignment { group, .. } in state::assignments(rows)?.into_iter().filter_map(|row| row.assignment) {
        let assignment = Some(Assignment { group, voters: vec![survivor.0], learners: Vec::new() });
        rows.put(state::assignment_key(group), codec::encode(&AssignmentRow { assignment, changed_at }));
    }
    // A token may have been used or deleted in an entry that is lost.
    for (key, _) in rows.scan(&Range::all(Table::JoinTokens, []), usize::MAX)? {
        rows.delete(key);
    }
    for (key, row) in rows.scan(&Range::all(Table::Resources, []), usize::MAX)? {
        if let Some(paused) = pairing::recovered(codec::decode(&row)?, changed_at)? {
            rows.put(key, codec::encode(&paused));
        }
    }
    if Feature::IssuedCredentials.is_enabled_at(meta.level) {
        let issued = meta.issued.get_or_insert_default();
        exposure::begin(issued, now.0);
        // The operator is in the middle of an outage, and may have only the certificate of a lost node.
        for (_, row) in rows.scan(&Range::all(Table::IssuedCredentials, [0_u64]), usize::MAX)? {
            let row: IssuedCredential = codec::decode(&row)?;
            let is_of_lost_node = row.holder != survivor.0 && !gone_before.contains(&row.holder);
            if row.kind() == CredentialKind::Operator && is_of_lost_node {
                exposure::keep(issued, row.short_id());
            }
        }
    }
    let rotation = Feature::Rotation.is_enabled_at(meta.level).then(|| {
        // The lost nodes have the root key. A running rotation is dropped: its new keys may be lost, and retiring the
        // old CA now would lock all clients out.
        let steps = rotation::steps(RotationScope { root_key: true, authority: false, node_certificates: false });
        Box::new(RotationState {
            steps: steps.into_iter().map(i32::from).collect(),
            step_at: changed_at,
            // As after a removal, the nodes then replace the key of role tokens too.
            removed_node: last_lost,
            started_ms: now.0,
            transfer_files: meta.rotation.as_ref().map(|last| last.transfer_files.clone()).unwrap_or_default(),
            signer: meta.rotation.as_ref().map(|last| last.signer.clone()).unwrap_or_default(),
            ..RotationState::default()
        })
    });
    state::put_meta(rows, &MetaRow { incarnation: incarnation.into(), placement_at: changed_at, rotation, ..meta });
    Ok(Some(incarnation))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::control::rotation::RotationStep;
    use crate::overlay::InMemory;

    #[test]
    fn only_the_survivor_remains_and_no_key_is_retired() {
        for (level, first_step) in [(0, None), (1, Some(RotationStep::DistributeRootKey))] {
            let below = InMemory::default();
            let mut rows = Overlay::over(&below);
            let retiring = RotationState { steps: vec![RotationStep::Retire.into()], ..RotationState::default() };
            let rotation = (level > 0).then(|| Box::new(retiring));
            state::put_meta(&mut rows, &MetaRow { incarnation: 1, level, rotation, ..MetaRow::default() });
            for (id, state) in [(1, NodeState::Active), (2, NodeState::Draining), (3, NodeState::Joining)] {
                let row = NodeRow { id, state: state.into(), ..NodeRow::default() };
                rows.put(state::node_key(id), codec::encode(&row));
            }
            let assignment = Some(Assignment { group: 4, voters: vec![1], learners: vec![3] });
            rows.put(state::assignment_key(4), codec::encode(&AssignmentRow { assignment, changed_at: 0 }));
            rows.put(state::join_token_key("token"), bytes::Bytes::new());

            assert_eq!(keep_only(&mut rows, NodeId(2), 9, Millis(5)), Ok(Some(2)));
            let states: Vec<_> = state::nodes(&rows).unwrap().iter().map(NodeRow::state).collect();
            assert_eq!(states, [NodeState::Gone, NodeState::Active, NodeState::Gone]);
            let alone = Assignment { group: 4, voters: vec![2], learners: Vec::new() };
            assert_eq!(state::assignments(&rows).unwrap()[0].assignment, Some(alone));
            assert_eq!(rows.get(&state::join_token_key("token")), Ok(None));
            let rotation = state::meta(&rows).unwrap().unwrap().rotation.unwrap_or_default();
            assert_eq!((rotation.step(), rotation.removed_node), (first_step, first_step.map_or(0, |_| 3)));
            assert!(rotation.steps().all(|step| step != RotationStep::Retire));
        }
    }
}
