//! Wire format of the record of issued credentials, and of what a node's removal exposes. Since feature level 4.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};

/// What a credential is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum CredentialKind {
    /// Never written.
    Unspecified = 0,
    /// A certificate from `basculed issue`.
    Client = 1,
    /// The operator certificate in a node's `tls.folder`.
    Operator = 2,
    /// A certificate that a node presents to its peers.
    Node = 3,
    /// A certificate that a node presents to clients.
    Server = 4,
    /// The certificate of a workload login.
    Workload = 5,
    /// A client certificate from before the record began, which was recorded when a client presented it.
    FirstUse = 6,
    /// A session token. Only its digest and expiry are recorded.
    Session = 7,
}

impl CredentialKind {
    /// Whether callers can have such credentials issued at will. These have their own limit.
    #[must_use]
    pub const fn is_short_lived(self) -> bool {
        matches!(self, Self::Workload | Self::Session)
    }
}

/// Row of `IssuedCredentials`. It holds no secret.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct IssuedCredential {
    /// SHA-256 of the certificate or token. A serial number would not do, because a forger can copy it.
    #[prost(bytes = "bytes", tag = "1")]
    pub digest: Bytes,
    /// What it is for.
    #[prost(enumeration = "CredentialKind", tag = "2")]
    pub kind: i32,
    /// When it expires.
    #[prost(uint64, tag = "3")]
    pub expires_ms: u64,
    /// The serial number, without leading zeros.
    #[prost(bytes = "bytes", tag = "4")]
    pub serial: Bytes,
    /// The first name in the certificate.
    #[prost(string, tag = "5")]
    pub identity: String,
    /// The subject of its CA.
    #[prost(string, tag = "6")]
    pub issuer: String,
    /// The node whose files hold its private key, or zero.
    #[prost(uint64, tag = "7")]
    pub holder: u64,
    /// The node that recorded it.
    #[prost(uint64, tag = "8")]
    pub node: u64,
    /// When it was recorded, in group time. Apply sets it.
    #[prost(uint64, tag = "9")]
    pub recorded_ms: u64,
}

impl IssuedCredential {
    /// Whether this names the holder that `recorded`, its row, lacks. A client can present a node's operator
    /// certificate to another node before the holder records it.
    #[must_use]
    pub const fn completes(&self, recorded: &Self) -> bool {
        self.holder != 0 && recorded.holder == 0
    }

    /// The start of the digest. It tells recorded credentials apart, but does not prove that one is on record.
    #[must_use]
    pub fn short_id(&self) -> u64 {
        self.digest.first_chunk().map_or(0, |start| u64::from_be_bytes(*start))
    }
}

/// The size of the record, and the rules for credentials that are not in it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct IssuedState {
    /// How many rows are not short-lived.
    #[prost(uint32, tag = "1")]
    pub long_lived_count: u32,
    /// How many rows are short-lived.
    #[prost(uint32, tag = "2")]
    pub short_lived_count: u32,
    /// When an upgrade began the record. Older credentials are recorded at their first use, until this is set to zero.
    #[prost(uint64, tag = "3")]
    pub first_use_before_ms: u64,
    /// Set from a node's removal until the keys that it had are retired.
    #[prost(message, optional, tag = "4")]
    pub exposure: Option<Exposure>,
    /// The [`IssuedCredential::short_id`] of certificates that stay valid although their holder is removed.
    #[prost(uint64, repeated, tag = "5")]
    pub kept: Vec<u64>,
}

/// A removed node has keys that the cluster still accepts.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Exposure {
    /// When the first such node was removed, in group time.
    #[prost(uint64, tag = "1")]
    pub since_ms: u64,
    /// When the cluster retires the keys by itself.
    #[prost(uint64, tag = "2")]
    pub deadline_ms: u64,
    /// Why the deadline was last postponed, or empty.
    #[prost(string, tag = "3")]
    pub postponed_because: String,
    /// The nodes by whose clocks the deadline has passed.
    #[prost(uint64, repeated, tag = "4")]
    pub due_nodes: Vec<u64>,
}

/// Changes the record or the deadline.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ChangeIssued {
    /// Missing if a newer build wrote an unknown action.
    #[prost(oneof = "IssuedAction", tags = "1, 2, 3, 4")]
    pub action: Option<IssuedAction>,
}

/// What a [`ChangeIssued`] command does.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum IssuedAction {
    /// Records credentials.
    #[prost(message, tag = "1")]
    Record(RecordCredentials),
    /// Stops recording credentials at their first use.
    #[prost(message, tag = "2")]
    CloseFirstUse(CloseFirstUse),
    /// Moves the deadline.
    #[prost(message, tag = "3")]
    Postpone(Postponement),
    /// A node reports that the deadline has passed.
    #[prost(message, tag = "4")]
    Due(DeadlinePassed),
}

/// Adds credentials to the record, and deletes expired ones. Those on record can only gain a holder.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RecordCredentials {
    /// The credentials.
    #[prost(message, repeated, tag = "1")]
    pub credentials: Vec<IssuedCredential>,
    /// The proposer's clock. Group time can be ahead for a long while, and must not delete valid credentials.
    #[prost(uint64, tag = "2")]
    pub clock_ms: u64,
}

/// Has no arguments.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct CloseFirstUse {}

/// A later deadline.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Postponement {
    /// How many days from now.
    #[prost(uint32, tag = "1")]
    pub days: u32,
    /// The operator's reason.
    #[prost(string, tag = "2")]
    pub reason: String,
}

/// One node's word that the deadline has passed.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DeadlinePassed {
    /// The node.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// The deadline that it saw.
    #[prost(uint64, tag = "2")]
    pub deadline_ms: u64,
}
