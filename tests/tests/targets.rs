//! Tests failing targets: retry policies, EventBridge-compatible dead letters, and isolation between targets.
//!
//! In: a daemon, and a receiver that fails and later recovers. It can return 500, hang, close the connection or request
//! a pause.
//! Out: the deliveries and their times, and the attributes of dead letters.
//! Never: guesses about timing; only ordering and absence are asserted.

mod aws;
mod brokers;
mod call_settings;
mod cloud_events;
mod conformance;
mod connections;
mod controls;
mod dead_letters;
mod failover;
mod grpc;
mod isolation;
mod kafka;
mod kafka_logins;
mod lane;
mod outbound_proxy;
mod parameters;
mod routes;
mod service_destinations;
mod sharing;
