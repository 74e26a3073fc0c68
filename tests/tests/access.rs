//! Tests authentication, authorization and the handling of malformed input.
//!
//! In: a daemon; callers with various certificates or none; malformed requests.
//! Out: consistent rejections for every API operation, and a daemon that keeps running.
//! Never: a list of operations that is not checked for completeness against the API descriptors.

mod accounts;
mod attacks;
mod attacks_http2;
mod attacks_names;
mod attacks_slow_clients;
mod attacks_tls;
mod audit_records;
mod callers;
mod escalations;
mod event_flow;
mod garbage;
mod handshakes;
mod issued;
mod operations;
mod overload;
mod permissions;
mod proxy_protocol;
mod rate_limits;
mod raw;
mod regions;
mod services;
mod session_streams;
mod sessions;
mod shutdown;
mod updates;
mod warnings;
mod wire;
