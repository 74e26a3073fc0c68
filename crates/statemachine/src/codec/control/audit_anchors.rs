//! Wire format of anchors: the heads of the nodes' audit logs, as the control group stores them.

use bytes::Bytes;
use prost::Message;

/// The state of an audit log's Merkle tree.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AnchoredHead {
    /// The number of records.
    #[prost(uint64, tag = "1")]
    pub size: u64,
    /// The root hash, 32 bytes.
    #[prost(bytes = "bytes", tag = "2")]
    pub root: Bytes,
}

/// Moves an anchor forward, or reports that the log no longer matches it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AnchorAuditLog {
    /// The node that has the log.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// Whether this is the data log and not the management log.
    #[prost(bool, tag = "2")]
    pub data: bool,
    /// The size of the anchor that the node compared its log with. The command is refused if that is not the stored one.
    #[prost(uint64, tag = "3")]
    pub compared_size: u64,
    /// Whether the comparison failed.
    #[prost(bool, tag = "4")]
    pub mismatch: bool,
    /// The new head, which must be larger.
    #[prost(message, optional, tag = "5")]
    pub head: Option<AnchoredHead>,
    /// Whether the log ends here, because its node is about to be removed.
    #[prost(bool, tag = "6")]
    pub ends: bool,
    /// Whether other nodes have the log up to its last record.
    #[prost(bool, tag = "7")]
    pub is_complete: bool,
}

/// Row of `AuditAnchors`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AuditAnchor {
    /// The node that has the log.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// Whether this is the data log and not the management log.
    #[prost(bool, tag = "2")]
    pub data: bool,
    /// The largest head that the node has reported.
    #[prost(message, optional, tag = "3")]
    pub head: Option<AnchoredHead>,
    /// The size of the latest anchor that the log did not match, or zero. It is never reset.
    #[prost(uint64, tag = "4")]
    pub mismatch_size: u64,
    /// When the log ended, or zero.
    #[prost(uint64, tag = "5")]
    pub ended_ms: u64,
    /// Whether no record came after `head`.
    #[prost(bool, tag = "6")]
    pub is_complete: bool,
    /// Whether the log came from a backup. Its node is then not one of this cluster.
    #[prost(bool, tag = "7")]
    pub is_restored: bool,
}

impl AuditAnchor {
    /// The number of anchored records.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.head.as_ref().map_or(0, |head| head.size)
    }

    /// Whether a log that has ended is known to have no more than `size` records.
    #[must_use]
    pub fn proves_end(&self, size: u64) -> bool {
        // A backup reads a log's files just after its head.
        self.is_complete && (size == self.size() || (self.is_restored && size > self.size()))
    }
}
