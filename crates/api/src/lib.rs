//! The gRPC API: code generated from `proto/`, error reasons, detailed statuses and the Rust client.
//!
//! In: `.proto` files at build time; a [`status::Refusal`] or a gRPC status at run time.
//! Out: servers' and clients' stubs, a descriptor set for reflection, and (feature `client`) a connected session.
//! Never: makes decisions about requests, writes files, or exposes secrets in `Debug` output or errors.

pub mod backup;
#[cfg(any(feature = "client", test))]
pub mod client;
pub mod cloudtrail;
pub mod error;
pub mod field_search;
pub mod fields;
pub mod json;
pub mod limits;
pub mod method;
pub mod partner;
pub mod problems;
pub mod reasons;
mod redact;
mod redrive;
pub mod status;
pub mod time;
pub mod trace;
pub mod unary;

#[cfg(test)]
mod tests;

/// The main API, `bascule.v1`, generated from `proto/bascule/v1`.
pub mod v1 {
    #![allow(missing_docs, clippy::all, clippy::large_futures)]
    tonic::include_proto!("bascule.v1");
}

/// The messages of `bascule.v1.Receiver`, the service that gRPC targets implement.
pub mod receiver {
    #![allow(missing_docs, clippy::all)]
    include!(concat!(env!("OUT_DIR"), "/receiver/bascule.v1.rs"));
}

/// The API for operators.
pub mod admin {
    /// The operator API, `bascule.admin.v1`, generated from `proto/bascule/admin/v1`.
    pub mod v1 {
        #![allow(missing_docs, clippy::all, clippy::large_futures)]
        tonic::include_proto!("bascule.admin.v1");
    }
}

/// The API for access management.
pub mod iam {
    /// The API for principals, policies and the organization, `bascule.iam.v1`, generated from `proto/bascule/iam/v1`.
    pub mod v1 {
        #![allow(missing_docs, clippy::all, clippy::large_futures)]
        tonic::include_proto!("bascule.iam.v1");
    }
}

/// The node-to-node protocol, which is not part of the public API.
pub mod peer {
    /// The private node-to-node API, `bascule.peer.v1`, generated from `proto/bascule/peer/v1`.
    pub mod v1 {
        #![allow(missing_docs, clippy::all, clippy::large_futures)]
        tonic::include_proto!("bascule.peer.v1");
    }
}

/// The protocol between regions, which is not part of the public API.
pub mod region {
    /// The messages of `bascule.region.v1`, generated from `proto/bascule/region/v1`.
    pub mod v1 {
        #![allow(missing_docs, clippy::all)]
        tonic::include_proto!("bascule.region.v1");
    }
}

include!(concat!(env!("OUT_DIR"), "/methods.rs"));

/// An encoded `google.protobuf.FileDescriptorSet` of the public API with its imports and comments, for reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = tonic::include_file_descriptor_set!("bascule");

/// [`FILE_DESCRIPTOR_SET`] in a quarter of the space.
#[doc(hidden)]
pub const GZIPPED_FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/bascule.bin.gz"));
