//! Defines the target kinds: their validation, required permissions and delivery.
//!
//! In: a rule's target; for a delivery, the decrypted event and the view.
//! Out: the target's required action, validation errors and attempt outcomes.
//! Never: retrying, putting a secret in a message, connecting to a forbidden address, or kind-specific logic outside
//! that kind's module.
//!
//! To add a kind, copy `kinds/example.rs`, a complete kind with its adapter:
//!
//! 1. Implement `TargetKind`: the ARN, action, settings and limits. List a new type in `kinds.rs`, and a new action in
//!    `policy::catalog`. A broker is only one more constant in `kinds/service.rs`, with its settings in
//!    `service_destinations.proto` and `service`. A service of AWS is only one more row in `kinds/aws.rs`.
//! 2. Return a new feature from `feature`. `PutTargets` then refuses the kind until the cluster's level enables it.
//! 3. Implement `Adapter` and `Sink` in the crate `adapters`, and list the adapter in that crate's function `all`. Open
//!    connections only through `egress`, and limit what a reply can make you allocate.
//! 4. Write a fake peer, and add it to `KINDS` in `tests/harness/peers.rs`. The conformance suite then runs against it.
//!
//! A sink gets many events at once, and returns the outcome of each when it is known. Use `batcher` for a service that
//! answers whole calls, and `adapters::publisher` for one that confirms each message. A kind that needs the cluster's
//! own state, as queues do, returns an `Invoker` and has no adapter.
//!
//! The kinds are not in `delivery`, because `ingress` would then depend on that crate only to validate a target. A
//! target's kind is derived from its ARN and route and is not stored, so rows do not depend on the build that wrote
//! them.

pub mod adapter;
pub mod authorization;
pub mod batcher;
mod call_gate;
pub mod code;
pub mod forwarders;
pub mod http;
pub mod invokers;
pub mod key_template;
pub mod kind;
pub mod kinds;
pub mod limits;
pub mod log;
pub mod message_key;
pub mod outcome;
pub mod plain_http;
pub mod probe;
pub mod recorder;
pub mod region_only;
pub mod role_tokens;
pub mod route;
pub mod service;
mod sinks;
pub mod source;
pub mod source_login;
pub mod tokens;
mod window;
