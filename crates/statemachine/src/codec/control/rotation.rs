//! Wire format of the command and the state that coordinate a rotation of the cluster's keys. Since feature level 1.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};

/// A step that every member performs. Nodes that are one step apart can always work together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum RotationStep {
    /// Never written.
    Unspecified = 0,
    /// Nodes store the new CA and begin to trust it.
    DistributeAuthority = 1,
    /// Nodes replace their certificates and the keys of those.
    IssueCertificates = 2,
    /// Nodes replace their connections to each other.
    Reconnect = 3,
    /// Nodes stop accepting peers with certificates from earlier CAs.
    RestrictPeers = 4,
    /// Nodes store the new root key and at-rest key.
    DistributeRootKey = 5,
    /// Nodes begin to encrypt with the new keys.
    ActivateRootKey = 6,
    /// All data keys are replaced.
    ReplaceDataKeys = 7,
    /// Nodes erase the files that carried the new keys.
    EraseTransferFiles = 8,
    /// Nodes erase the root keys before the active one.
    DestroyRootKeys = 220,
    /// Nodes stop accepting client certificates, sessions and handles that were issued under earlier keys.
    Retire = 9,
}

impl RotationStep {
    /// Whether one node must prepare the step before all perform it.
    #[must_use]
    pub const fn needs_preparation(self) -> bool {
        matches!(self, Self::DistributeAuthority | Self::DistributeRootKey | Self::ReplaceDataKeys)
    }
}

/// The running or last rotation. It holds nothing that earlier keys can decrypt.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RotationState {
    /// The remaining steps, beginning with the current one.
    #[prost(enumeration = "RotationStep", repeated, tag = "1")]
    pub steps: Vec<i32>,
    /// The control index at which the current step began. It identifies the step.
    #[prost(uint64, tag = "2")]
    pub step_at: u64,
    /// What was prepared for the current step.
    #[prost(message, optional, tag = "3")]
    pub prepared: Option<StepPreparation>,
    /// The last report of each member, sorted by node.
    #[prost(message, repeated, tag = "4")]
    pub reports: Vec<RotationReport>,
    /// The key files that are still to be erased.
    #[prost(string, repeated, tag = "5")]
    pub transfer_files: Vec<String>,
    /// The node whose removal started the rotation, or zero.
    #[prost(uint64, tag = "6")]
    pub removed_node: u64,
    /// When it started, in group time.
    #[prost(uint64, tag = "7")]
    pub started_ms: u64,
    /// When it finished, or zero.
    #[prost(uint64, tag = "8")]
    pub finished_ms: u64,
    /// The provider at which new signing keys are created, or empty if the nodes hold them. It outlasts the rotation.
    #[prost(string, tag = "200")]
    pub signer: String,
}

impl RotationState {
    /// Returns the current step, or `None` if no rotation is in progress.
    #[must_use]
    pub fn step(&self) -> Option<RotationStep> {
        self.steps().next()
    }

    /// Whether all nodes are known to have the same active root key.
    #[must_use]
    pub fn is_root_key_settled(&self) -> bool {
        self.step().is_none_or(|step| step == RotationStep::DestroyRootKeys)
    }

    /// Returns a node's last report.
    #[must_use]
    pub fn report_of(&self, node: u64) -> Option<&RotationReport> {
        self.reports.iter().find(|report| report.node == node)
    }

    /// Whether the node has yet to finish the current step.
    #[must_use]
    pub fn awaits(&self, node: u64) -> bool {
        !self.steps.is_empty() && self.report_of(node).is_none_or(|report| report.finished_step_at != self.step_at)
    }
}

/// The input of a step.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StepPreparation {
    /// The step.
    #[prost(uint64, tag = "1")]
    pub step_at: u64,
    /// The name of the key file that carries the new key outside the log, if the step has one.
    #[prost(string, tag = "2")]
    pub file: String,
    /// The new at-rest key, wrapped by the new root key.
    #[prost(bytes = "bytes", tag = "3")]
    pub wrapped: Bytes,
}

/// What a node says about itself.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RotationReport {
    /// The node.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The last step that it finished.
    #[prost(uint64, tag = "2")]
    pub finished_step_at: u64,
    /// Why it cannot finish the current step, or empty.
    #[prost(string, tag = "3")]
    pub problem: String,
    /// Clients that connect to it with a certificate from an earlier CA.
    #[prost(string, repeated, tag = "4")]
    pub old_clients: Vec<String>,
    /// Why it cannot sign with a key at a signer, or empty.
    #[prost(string, tag = "200")]
    pub signer_problem: String,
}

/// Where to keep the keys of the CA and of role tokens.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MoveKeys {
    /// The provider, or empty for the nodes.
    #[prost(string, tag = "1")]
    pub signer: String,
    /// Whether to rotate the root key too.
    #[prost(bool, tag = "2")]
    pub root_key: bool,
}

/// What to rotate.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RotationScope {
    /// The root key and the keys below it.
    #[prost(bool, tag = "1")]
    pub root_key: bool,
    /// The CA and the node certificates.
    #[prost(bool, tag = "2")]
    pub authority: bool,
    /// The node certificates.
    #[prost(bool, tag = "3")]
    pub node_certificates: bool,
}

/// Starts or advances a rotation.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Rotate {
    /// Missing if a newer build wrote an unknown action.
    #[prost(oneof = "RotationAction", tags = "1, 2, 3, 4, 200, 220")]
    pub action: Option<RotationAction>,
}

/// What a [`Rotate`] command does.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum RotationAction {
    /// Starts a rotation.
    #[prost(message, tag = "1")]
    Start(RotationScope),
    /// Destroys earlier root keys, unless [`RotationState::step_at`] differs from this value.
    #[prost(uint64, tag = "220")]
    DestroyRootKeys(u64),
    /// Retires earlier keys, unless [`RotationState::step_at`] differs from this value.
    #[prost(uint64, tag = "2")]
    Retire(u64),
    /// Prepares the current step. The first preparation wins.
    #[prost(message, tag = "3")]
    Prepare(StepPreparation),
    /// Records a node's report, and begins the next step if no member is awaited.
    #[prost(message, tag = "4")]
    Report(RotationReport),
    /// Chooses the signer, and starts a rotation of the CA in place of any running one.
    #[prost(message, tag = "200")]
    Move(MoveKeys),
}
