//! Opens the node's connections to outside services.
//!
//! In: a host name or URL, and TLS settings.
//! Out: a stream or a response.
//! Never: connecting to an address that the rules forbid, following a redirect, or reading without a limit.

pub mod address;
mod allowed_range;
pub mod aws;
pub mod failure;
pub mod host_list;
pub mod http;
mod kept_connections;
pub mod limits;
pub mod outbound;
pub mod proxy;
pub mod resolver;
pub mod rules;
pub mod stream;

pub use bascule_pki::external::{TRUST, Tls, TlsSettings};

pub use crate::address::Address;
pub use crate::failure::Failure;
pub use crate::http::{Http, HttpResponse};
pub use crate::outbound::{Outbound, Security};
pub use crate::proxy::Proxy;
pub use crate::resolver::Resolve;
pub use crate::rules::Egress;
pub use crate::stream::Stream;
