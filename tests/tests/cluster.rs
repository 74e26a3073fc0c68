//! Tests that a cluster behaves as one system through any node, while a minority is down or partitioned.
//!
//! In: node processes, connected by links that can be cut.
//! Out: acknowledgements, rejections and deliveries, compared with the puts.
//! Never: inspecting a node's internals, or waiting for anything but an observable condition.

mod address_change;
mod failover;
mod fast_rejection;
mod forming;
mod full_node;
mod growth;
mod hung_disk;
mod linearizability;
mod membership;
mod metrics;
mod partition;
mod paused;
mod queues;
mod relay;
mod removed;
mod revoked;
mod rolling;
mod schedules;
mod snapshot_resume;
mod stale_restore;
#[cfg(debug_assertions)]
mod stalled;
mod subscriptions;
mod tokens;
mod wiped;
mod zones;
