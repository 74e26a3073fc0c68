//! Domain types for the cluster, its nodes and their group assignments. Used by the view, and by code that has no view.

use bascule_model::arn::Scope;
use bascule_model::id::ClusterId;
use bascule_model::limits::Quotas;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, GroupId, NodeId};

use crate::codec::CodecError;
use crate::codec::control::layout::GroupLayout;
use crate::codec::control::rotation::RotationState;
use crate::codec::control::rows::{MetaRow, NodeRow, OrderingSecret};
use crate::codec::control::{NodeFacts, NodeState};
use crate::control::{Error, state};
use crate::level::Feature;
use crate::ports::assignment::Assignment;
use crate::ports::tables::Read;

/// Cluster-wide settings.
#[derive(Debug, Clone)]
pub struct Cluster {
    /// Its id.
    pub id: ClusterId,
    /// The partition, region and default account.
    pub scope: Scope,
    /// Its shard groups, ascending.
    pub groups: Vec<GroupId>,
    /// Which of them take which events.
    pub layout: GroupLayout,
    /// Its quotas.
    pub quotas: Quotas,
    /// Group time of the last control entry.
    pub time_ms: u64,
    /// Control index of the last change to nodes, node states or assignments. Plans refer to it.
    pub placement: ControlIndex,
    /// The cluster's feature level; see `statemachine::level`.
    pub level: u32,
    /// When an upgrade enabled `Feature::Ordering`; zero if the cluster began with it.
    pub ordering_since_ms: u64,
    /// That of the original, if this cluster was restored from a backup.
    pub ordering_secret: Option<OrderingSecret>,
    /// The build that last raised the feature level.
    pub level_build: String,
    /// The running or last rotation of the cluster's keys.
    pub rotation: RotationState,
}

impl Cluster {
    /// Whether the cluster's level enables a feature.
    #[must_use]
    pub const fn has(&self, feature: Feature) -> bool {
        feature.is_enabled_at(self.level)
    }

    /// Returns its ARN.
    #[must_use]
    pub fn arn(&self) -> String {
        let Self { scope, id, .. } = self;
        format!("arn:{}:bascule:{}:{}:cluster/{id}", scope.partition(), scope.region(), scope.account())
    }

    /// Converts the stored row; `None` if its id or scope is invalid.
    #[must_use]
    pub fn from_row(row: &MetaRow) -> Option<Self> {
        let account = AccountId::from_number(row.account)?;
        Some(Self {
            id: ClusterId::from_slice(&row.cluster_id)?,
            scope: Scope::new(&row.partition, &row.region, account).ok()?,
            groups: row.groups.iter().map(|group| GroupId(*group)).collect(),
            layout: row.layout.as_deref().cloned().unwrap_or_default(),
            quotas: row.quotas.map(state::quotas).unwrap_or_default(),
            time_ms: row.time_ms,
            placement: ControlIndex(row.placement_at),
            level: row.level,
            ordering_since_ms: row.ordering_since_ms,
            ordering_secret: row.ordering_secret.clone(),
            level_build: row.level_build.clone(),
            rotation: row.rotation.as_deref().cloned().unwrap_or_default(),
        })
    }
}

/// A current or former node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterNode {
    /// Its id, which is never reused.
    pub id: NodeId,
    /// Its membership state.
    pub state: NodeState,
    /// Its zone.
    pub zone: String,
    /// The addresses and build that it last announced.
    pub facts: NodeFacts,
    /// When it joined.
    pub joined: Millis,
    /// When its state last changed.
    pub changed: Millis,
    /// The control index of that change.
    pub changed_at: ControlIndex,
}

impl ClusterNode {
    /// Converts the stored row.
    #[must_use]
    pub fn from_row(row: NodeRow) -> Self {
        Self {
            id: NodeId(row.id),
            state: row.state(),
            zone: row.zone,
            facts: row.facts.unwrap_or_default(),
            joined: Millis(row.joined_ms),
            changed: Millis(row.changed_ms),
            changed_at: ControlIndex(row.changed_at),
        }
    }
}

/// Reads the cluster; `None` before it is initialized.
///
/// # Errors
/// Fails if a row cannot be read or decoded.
pub fn cluster(read: &dyn Read) -> Result<Option<Cluster>, Error> {
    let invalid = || CodecError::Malformed("the cluster id or scope is invalid".to_owned()).into();
    state::meta(read)?.map(|row| Cluster::from_row(&row).ok_or_else(invalid)).transpose()
}

/// Reads all nodes, including removed ones, ordered by id.
///
/// # Errors
/// Fails if a row cannot be read or decoded.
pub fn nodes(read: &dyn Read) -> Result<Vec<ClusterNode>, Error> {
    Ok(state::nodes(read)?.into_iter().map(ClusterNode::from_row).collect())
}

/// Reads the assignments, ordered by group.
///
/// # Errors
/// Fails if a row cannot be read or decoded.
pub fn assignments(read: &dyn Read) -> Result<Vec<Assignment>, Error> {
    Ok(state::assignments(read)?.iter().filter_map(|row| row.assignment.as_ref()).map(Assignment::of).collect())
}
