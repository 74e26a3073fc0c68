//! Wire format of the commands for generic resources. Specs are opaque bytes, so a build can apply commands for kinds
//! that it does not know.

use bytes::Bytes;
use prost::Message;

use super::Pair;

/// Creates or replaces a generic resource. Since feature level 1.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PutResource {
    /// Its kind, as in its ARN: `api-destination`.
    #[prost(string, tag = "1")]
    pub kind: String,
    /// Its name, unique among those of its kind and account.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The resource's definition: the encoded create request of the public API.
    #[prost(bytes = "bytes", tag = "3")]
    pub spec: Bytes,
    /// The resources in the same account that this one depends on. They cannot be deleted while it exists.
    #[prost(message, repeated, tag = "4")]
    pub references: Vec<ResourceKey>,
    /// Its tags, ascending by key.
    #[prost(message, repeated, tag = "5")]
    pub tags: Vec<Pair>,
    /// The resource policy document, or empty.
    #[prost(string, tag = "6")]
    pub policy: String,
    /// If true, the resource must not exist yet. If false, it must exist.
    #[prost(bool, tag = "7")]
    pub create: bool,
    /// The account's quota for this kind, checked on creation.
    #[prost(uint32, tag = "8")]
    pub limit: u32,
}

/// A resource of the command's account by kind and name.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ResourceKey {
    /// Its kind, as in its ARN.
    #[prost(string, tag = "1")]
    pub kind: String,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
}
