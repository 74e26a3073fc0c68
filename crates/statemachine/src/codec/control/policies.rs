//! Wire format of the commands for managed, control and resource policies.

use prost::{Enumeration, Message};

use super::Pair;

/// The stored form of `model::policy::PolicyKind`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum PolicyKind {
    /// Never written.
    Unspecified = 0,
    /// An identity policy, attached to roles and users.
    Identity = 1,
    /// A service control policy, which limits the principals under a root, unit or account.
    ServiceControl = 2,
    /// A resource control policy, which limits access to the resources under a root, unit or account.
    ResourceControl = 3,
}

/// Creates a managed policy, whose first version becomes the default.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CreatePolicy {
    /// The policy type. Only the management account can have control policies.
    #[prost(enumeration = "PolicyKind", tag = "1")]
    pub kind: i32,
    /// Its name, unique among those of its kind.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The path, `/` by default. Control policies always use `/`.
    #[prost(string, tag = "3")]
    pub path: String,
    /// Free text.
    #[prost(string, tag = "4")]
    pub description: String,
    /// The document.
    #[prost(string, tag = "5")]
    pub document: String,
    /// Tags, sorted by key. Since feature level 1.
    #[prost(message, repeated, tag = "20")]
    pub tags: Vec<Pair>,
}

/// A managed policy of the command's account.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PolicyName {
    /// The policy type.
    #[prost(enumeration = "PolicyKind", tag = "1")]
    pub kind: i32,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The path, which must match: permission for one path does not cover the same name under another.
    #[prost(string, tag = "3")]
    pub path: String,
}

/// A new version.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CreatePolicyVersion {
    /// The policy.
    #[prost(message, optional, tag = "1")]
    pub policy: Option<PolicyName>,
    /// The document.
    #[prost(string, tag = "2")]
    pub document: String,
    /// Whether the new version becomes the default.
    #[prost(bool, tag = "3")]
    pub in_force: bool,
}

/// A version.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PolicyVersion {
    /// The policy.
    #[prost(message, optional, tag = "1")]
    pub policy: Option<PolicyName>,
    /// Its number.
    #[prost(uint32, tag = "2")]
    pub version: u32,
}

/// Attaches a control policy to the root, a unit or an account, or detaches it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AttachControlPolicy {
    /// Id of the root, unit or account.
    #[prost(string, tag = "1")]
    pub node: String,
    /// The ARN of an organization policy or a built-in policy.
    #[prost(string, tag = "2")]
    pub policy: String,
}

/// The types of resource that can have a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Enumeration)]
#[repr(i32)]
pub enum ResourceKind {
    /// Never written.
    Unspecified = 0,
    /// A bus.
    Bus = 1,
    /// A queue.
    Queue = 2,
}

/// A resource of the command's account.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ResourceName {
    /// The resource type.
    #[prost(enumeration = "ResourceKind", tag = "1")]
    pub kind: i32,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// Sets or replaces a resource's policy.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PutResourcePolicy {
    /// The resource.
    #[prost(message, optional, tag = "1")]
    pub resource: Option<ResourceName>,
    /// The document.
    #[prost(string, tag = "2")]
    pub document: String,
}

/// Changes the tags of a managed policy. Since feature level 1.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TagPolicy {
    /// The policy.
    #[prost(message, optional, tag = "1")]
    pub policy: Option<PolicyName>,
    /// Tags to add or replace.
    #[prost(message, repeated, tag = "2")]
    pub set: Vec<Pair>,
    /// Keys of tags to remove.
    #[prost(string, repeated, tag = "3")]
    pub remove: Vec<String>,
}
