//! Wire format of the commands for roles, users and access keys. Policy documents and encrypted secrets are opaque
//! here.

use std::fmt;

use bytes::Bytes;
use prost::{Enumeration, Message};

use super::Pair;

/// The type of a principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum PrincipalKind {
    /// Never written.
    Unspecified = 0,
    /// A role.
    Role = 1,
    /// A user.
    User = 2,
}

/// A role or user of the command's account.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Principal {
    /// Whether this is a role or a user.
    #[prost(enumeration = "PrincipalKind", tag = "1")]
    pub kind: i32,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// A new role.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CreateRole {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its path, `/` for none.
    #[prost(string, tag = "2")]
    pub path: String,
    /// Free text.
    #[prost(string, tag = "3")]
    pub description: String,
    /// The trust policy document.
    #[prost(string, tag = "4")]
    pub trust: String,
    /// Maximum session duration in seconds.
    #[prost(uint32, tag = "5")]
    pub max_session_s: u32,
    /// ARN of its permissions boundary, or empty.
    #[prost(string, tag = "6")]
    pub boundary: String,
    /// Its first tags, ascending by key.
    #[prost(message, repeated, tag = "7")]
    pub tags: Vec<Pair>,
}

/// Updates a role. Absent fields are left unchanged.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UpdateRole {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Free text.
    #[prost(string, optional, tag = "2")]
    pub description: Option<String>,
    /// The trust policy document.
    #[prost(string, optional, tag = "3")]
    pub trust: Option<String>,
    /// Maximum session duration in seconds.
    #[prost(uint32, optional, tag = "4")]
    pub max_session_s: Option<u32>,
    /// ARN of its permissions boundary, or empty for none.
    #[prost(string, optional, tag = "5")]
    pub boundary: Option<String>,
    /// Revokes sessions issued before this time, in milliseconds. Ignored if earlier than the current value.
    #[prost(uint64, optional, tag = "6")]
    pub sessions_revoked_before_ms: Option<u64>,
}

/// A new user.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CreateUser {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its path, `/` for none.
    #[prost(string, tag = "2")]
    pub path: String,
    /// Free text.
    #[prost(string, tag = "3")]
    pub description: String,
    /// ARN of its permissions boundary, or empty.
    #[prost(string, tag = "4")]
    pub boundary: String,
    /// Its first tags, ascending by key.
    #[prost(message, repeated, tag = "5")]
    pub tags: Vec<Pair>,
    /// The certificate identities that authenticate as this user.
    #[prost(message, repeated, tag = "6")]
    pub identities: Vec<Identity>,
}

/// Updates a user. Absent fields are left unchanged.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UpdateUser {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Free text.
    #[prost(string, optional, tag = "2")]
    pub description: Option<String>,
    /// ARN of its permissions boundary, or empty for none.
    #[prost(string, optional, tag = "3")]
    pub boundary: Option<String>,
}

/// The stored form of `model::identity::IdentityKind`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum IdentityKind {
    /// Never written.
    Unspecified = 0,
    /// A SPIFFE id.
    Spiffe = 1,
    /// A DNS name.
    Dns = 2,
    /// Another URI.
    Uri = 3,
}

/// A certificate identity.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Identity {
    /// The type of name in the certificate.
    #[prost(enumeration = "IdentityKind", tag = "1")]
    pub kind: i32,
    /// The name in the certificate.
    #[prost(string, tag = "2")]
    pub value: String,
}

/// Replaces all certificate identities of a user.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SetIdentities {
    /// The user's name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The identities.
    #[prost(message, repeated, tag = "2")]
    pub identities: Vec<Identity>,
}

/// Creates or replaces an inline policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PutInlinePolicy {
    /// The role or user.
    #[prost(message, optional, tag = "1")]
    pub principal: Option<Principal>,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The document.
    #[prost(string, tag = "3")]
    pub document: String,
}

/// Deletes an inline policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DeleteInlinePolicy {
    /// The role or user.
    #[prost(message, optional, tag = "1")]
    pub principal: Option<Principal>,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// Attaches or detaches a managed policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AttachPolicy {
    /// The role or user.
    #[prost(message, optional, tag = "1")]
    pub principal: Option<Principal>,
    /// The ARN of a policy in this account, or of a built-in policy.
    #[prost(string, tag = "2")]
    pub policy: String,
}

/// Changes the tags of a role or user.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TagPrincipal {
    /// The role or user.
    #[prost(message, optional, tag = "1")]
    pub principal: Option<Principal>,
    /// Tags that are set, ascending by key.
    #[prost(message, repeated, tag = "2")]
    pub set: Vec<Pair>,
    /// Keys of the tags to remove.
    #[prost(string, repeated, tag = "3")]
    pub remove: Vec<String>,
}

/// A new access key of a user.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct CreateAccessKey {
    /// The user's name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The user's uid. The encrypted secret is bound to it, and is unusable for a later user with the same name.
    #[prost(uint64, tag = "2")]
    pub user_uid: u64,
    /// The key's id, generated once and never reused.
    #[prost(string, tag = "3")]
    pub id: String,
    /// The encrypted secret, bound to the account, user and key id.
    #[prost(bytes = "bytes", tag = "4")]
    pub sealed: Bytes,
}

impl fmt::Debug for CreateAccessKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "CreateAccessKey {{ user: {:?}, id: {:?}, sealed: [hidden] }}", self.user, self.id)
    }
}

/// Activates or deactivates an access key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UpdateAccessKey {
    /// The user's name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The key's id.
    #[prost(string, tag = "2")]
    pub id: String,
    /// Whether the key is active.
    #[prost(bool, tag = "3")]
    pub active: bool,
}

/// An access key of a user.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AccessKeyName {
    /// The user's name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The key's id.
    #[prost(string, tag = "2")]
    pub id: String,
}
