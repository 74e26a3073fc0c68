//! Limits and timeouts of the transport between nodes.

use bascule_ports::node_queries::TOPIC_LIMIT_QUESTIONS;

/// Maximum message size: the API limit plus encoding overhead.
pub const MESSAGE_LIMIT_BYTES: usize = 8 * 1_048_576 + 65_536;
/// Maximum size of a join request.
pub const JOIN_MESSAGE_LIMIT_BYTES: usize = 65_536;
/// Timeout for a TCP connection to a peer.
pub const CONNECT_LIMIT_MS: u64 = 2_000;
/// Timeout for a TLS handshake, in either direction.
pub const HANDSHAKE_LIMIT_MS: u64 = 5_000;
/// Maximum concurrent incoming connections, including handshakes. Further connections are closed.
pub const LISTENER_LIMIT_CONNECTIONS: usize = 256;
/// Maximum concurrent connections from one node. It needs up to six, but may reconnect before its old ones time out.
pub const NODE_LIMIT_CONNECTIONS: usize = 12;
/// Maximum connections that carry the Raft groups to one peer. A node uses one for every four cores.
pub const PEER_LIMIT_CONNECTIONS: usize = 4;
/// In a larger cluster, a node uses only one such connection to each peer.
pub const SPREAD_LIMIT_NODES: usize = 16;
/// Maximum concurrent handshakes, so that unauthenticated clients cannot use all connection slots.
pub const LISTENER_LIMIT_HANDSHAKES: usize = 64;
/// Maximum concurrent handshakes from one address.
pub const ADDRESS_LIMIT_HANDSHAKES: usize = 16;
/// Maximum concurrent connections from joining nodes, which are unauthenticated.
pub const JOIN_LIMIT_CONNECTIONS: usize = 4;
/// Burst size of the rate limit for join connections.
pub const JOIN_BURST_LIMIT_CONNECTIONS: u64 = 8;
/// After a burst, one join connection is allowed per interval of this length.
pub const JOIN_INTERVAL_MS: u64 = 1_000;
/// Maximum lifetime of a join connection.
pub const JOIN_AGE_LIMIT_MS: u64 = 30_000;
/// Flow control window of a join connection.
pub const JOIN_WINDOW_BYTES: u32 = 65_536;
/// Grace period before a removed node's connections are closed. Long enough for most forwarded requests to finish.
pub const REMOVED_GRACE_MS: u64 = 3_000;
/// Lifetime of a new connection from a removed node. Long enough to tell it that it was removed.
pub const REMOVED_AGE_LIMIT_MS: u64 = 2_000;
/// Maximum concurrent calls on a removed node's connection.
pub const REMOVED_LIMIT_STREAMS: u32 = 16;
/// Maximum concurrent calls per connection: two append streams per group, plus many unary calls.
pub const CONNECTION_LIMIT_STREAMS: u32 = 2_048;
/// Maximum concurrent proposals to one peer, and likewise waiting receives, and votes and heartbeats.
pub const LINK_LIMIT_CALLS: usize = 512;
/// Maximum concurrent queries of each kind to one peer.
pub const LINK_LIMIT_QUERIES: usize = 168;
/// Flow control window of a connection.
pub const CONNECTION_WINDOW_BYTES: u32 = 8 * 1_048_576;
/// Flow control window of a call. Small, so that stalled calls do not use up the connection's window.
pub const STREAM_WINDOW_BYTES: u32 = 262_144;
/// Maximum size of an HTTP/2 frame. Each frame takes a write of its own, so most log entries should fit into one.
pub const FRAME_LIMIT_BYTES: u32 = 131_072;
/// Send buffer size per call.
pub const SEND_BUFFER_BYTES: usize = 1_048_576;
/// Maximum size of a call's header list.
pub const HEADERS_LIMIT_BYTES: u32 = 16 * 1_024;
/// Maximum number of calls that a peer may reset before they are accepted. Exceeding it closes the connection
/// (CVE-2023-44487). The limit is high because peers cancel all calls of a group at once.
pub const CONNECTION_LIMIT_RESETS_PENDING: usize = 512;
/// Maximum calls of a joining or removed node that are reset for protocol errors; one more closes the connection
/// (CVE-2025-8671).
pub const CONNECTION_LIMIT_RESETS_LOCAL: usize = 1_024;
/// Interval between pings on an idle connection.
pub const KEEPALIVE_INTERVAL_MS: u64 = 1_000;
/// A connection is closed if a ping gets no response within this time.
pub const KEEPALIVE_LIMIT_MS: u64 = 3_000;
/// Interval for rechecking each connection's certificate and membership.
pub const RECHECK_INTERVAL_MS: u64 = 1_000;
/// Time that open calls get to finish on a connection that was replaced.
pub const REPLACED_GRACE_MS: u64 = 3_000;
/// Time that open calls get to finish when the node stops.
pub const STOP_LIMIT_MS: u64 = 1_000;
/// Pause after a failed accept, to avoid a busy loop when file descriptors run out.
pub const ACCEPT_PAUSE_MS: u64 = 100;
/// Initial reconnect delay. It doubles after each failure.
pub const BACKOFF_FIRST_MS: u64 = 50;
/// Maximum reconnect delay.
pub const BACKOFF_LIMIT_MS: u64 = 1_000;
/// How long a call waits for a connection to a peer that has not failed.
pub const FIRST_WAIT_LIMIT_MS: u64 = 1_000;
/// A connection that closes sooner than this counts as a failed attempt.
pub const STEADY_MS: u64 = 1_000;
/// Maximum concurrent snapshots to or from one peer.
pub const PEER_LIMIT_SNAPSHOTS: usize = 1;
/// Maximum concurrent snapshots per direction.
pub const NODE_LIMIT_SNAPSHOTS: usize = 2;
/// Maximum size of an error text sent to a peer.
pub const REASON_LIMIT_BYTES: usize = 512;
/// Timeout for a join request to one member.
pub const JOIN_CALL_LIMIT_MS: u64 = 20_000;

const _: () = assert!(crate::limits::ENTRY_LIMIT_BYTES < MESSAGE_LIMIT_BYTES);
// Snapshots and waits have one connection each, and a new certificate replaces all connections at once.
const _: () = assert!(2 * (PEER_LIMIT_CONNECTIONS + 2) <= NODE_LIMIT_CONNECTIONS);
const _: () = assert!(SPREAD_LIMIT_NODES * NODE_LIMIT_CONNECTIONS < LISTENER_LIMIT_CONNECTIONS);
const _: () = assert!(LISTENER_LIMIT_HANDSHAKES < LISTENER_LIMIT_CONNECTIONS);
const _: () = assert!(ADDRESS_LIMIT_HANDSHAKES < LISTENER_LIMIT_HANDSHAKES);
// The rest is for the append streams of 257 groups.
const _: () = assert!(2 * LINK_LIMIT_CALLS + 3 * LINK_LIMIT_QUERIES + 2 * 257 <= CONNECTION_LIMIT_STREAMS as usize);
// Callers ask about the history and the metrics. The rest is for the counts of quotas.
const _: () = assert!(2 * TOPIC_LIMIT_QUESTIONS < LINK_LIMIT_QUERIES);
// Sixteen stalled groups use at most half of a connection's window.
const _: () = assert!(32 * STREAM_WINDOW_BYTES <= CONNECTION_WINDOW_BYTES);
const _: () = assert!(BACKOFF_FIRST_MS <= BACKOFF_LIMIT_MS && JOIN_CALL_LIMIT_MS < JOIN_AGE_LIMIT_MS);
