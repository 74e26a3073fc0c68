//! The limits of this crate. Each name ends with its unit.

/// The version of the protocol between regions that this build speaks.
pub const PROTOCOL: u32 = 1;
/// Maximum events in one transfer.
pub const TRANSFER_LIMIT_EVENTS: usize = 256;
/// The size up to which a transfer is filled. A larger event goes alone.
pub const TRANSFER_TARGET_BYTES: usize = 512 * 1_024;
/// Maximum size of an encoded transfer.
pub const TRANSFER_LIMIT_BYTES: usize = 1_536 * 1_024;
/// Maximum concurrent transfers of one forwarder in one shard group.
pub const LANE_LIMIT_TRANSFERS: usize = 32;
/// The time limit of an empty transfer.
pub const TRANSFER_SHORTEST_MS: u64 = 10_000;
/// The time limit grows with a transfer's size, so that it can pass at this speed.
pub const TRANSFER_SLOWEST_BYTES_PER_MS: u64 = 10;
/// More than the time limits of the largest transfer and of its repeat.
pub const TRANSFER_LONGEST_MS: u64 = 600_000;
/// The pause between two rounds in which a sender reports the floors that have passed events.
pub const FLOOR_REPORT_INTERVAL_MS: u64 = 60_000;
/// How often a sender repeats the report of an idle lane, for a receiver that was restored from a backup.
pub const FLOOR_REPEAT_INTERVAL_MS: u64 = 6 * 3_600_000;
/// Maximum concurrent reports of floors, per node and link.
pub const FLOOR_LIMIT_REPORTS: usize = 16;
/// How old a view may be when it lets an event cross. This bounds how long a revocation takes.
pub const VIEW_LIMIT_MS: u64 = 3_000;

/// Maximum length of a sender's organization id, and of its path.
pub const ORGANIZATION_LIMIT_BYTES: usize = 1_024;
/// A refusal or an attempt that keeps repeating gets one audit record in this time.
pub const AUDIT_REPEAT_INTERVAL_MS: u64 = 600_000;
/// Maximum combinations of principal, bus and error whose refusals a node counts separately.
pub const AUDIT_LIMIT_REFUSAL_KINDS: usize = 256;
/// Maximum lanes whose last transfer a node remembers.
pub const AUDIT_LIMIT_LANES: usize = 16_384;

/// Connections for transfers, per node and link. Several share the cost of lost packets.
pub const LINK_CONNECTIONS_COUNT: usize = 4;
/// Timeout for the DNS lookup, TCP and TLS together, after which the next endpoint is tried.
pub const CONNECT_LIMIT_MS: u64 = 4_000;
/// The least time between two rounds over a link's endpoints, for one connection.
pub const RECONNECT_PAUSE_MS: u64 = 250;
/// How long a connection is kept although its node says that it is unavailable.
pub const CONNECTION_LEAST_MS: u64 = 1_000;
/// How often a receiver shows that it is still working on a request.
pub const HEARTBEAT_INTERVAL_MS: u64 = 1_000;
/// How long a connection with open requests may be silent before it is closed.
pub const SILENCE_LIMIT_MS: u64 = 5_000;
/// The receiver's HTTP/2 window for one request. A whole transfer fits, so none waits for a round trip.
pub const STREAM_WINDOW_BYTES: u32 = 2 * 1_024 * 1_024;
/// The receiver's HTTP/2 window for a connection. Half of it per round trip is 40 MB/s at 100 ms.
pub const CONNECTION_WINDOW_BYTES: u32 = 8 * 1_024 * 1_024;
/// Maximum memory on each node for the incoming transfers from one region.
pub const REQUESTS_LIMIT_BYTES: usize = 128 * 1_024 * 1_024;
/// How long a request's body may take to arrive.
pub const BODY_LIMIT_MS: u64 = 300_000;
/// Maximum size of a hello.
pub const HELLO_LIMIT_BYTES: usize = 64 * 1_024;
/// Maximum size of a response.
pub const RESPONSE_LIMIT_BYTES: usize = 1_024 * 1_024;
/// Maximum length of a message from another region.
pub const MESSAGE_LIMIT_CHARS: usize = 1_000;
/// How long a connection that is closing may finish its requests.
pub const CLOSE_LIMIT_MS: u64 = 3_000;
/// How often connections are compared with the view.
pub const CHECK_INTERVAL_MS: u64 = 250;
/// The pause between two hellos.
pub const HELLO_INTERVAL_MS: u64 = 2_000;
/// Timeout for a hello, with all endpoints that it tries.
pub const HELLO_LIMIT_MS: u64 = 12_000;
/// Timeout for counting a link's backlog.
pub const BACKLOG_LIMIT_MS: u64 = 5_000;
/// The most forwarders that the status of a link names as paused or forbidden.
pub const HELD_LIMIT_FORWARDERS: usize = 10;
/// Timeout for asking another node about its contacts.
pub const NODE_LIMIT_MS: u64 = 1_000;
/// How long a receiver may hear nothing before it reports the link as down.
pub const CONTACT_LIMIT_MS: u64 = 10_000;
/// How long the outcome of a hello counts as the link's health at the sender.
pub const HELLO_VALID_MS: u64 = 25_000;

const _: () = assert!(TRANSFER_LIMIT_BYTES <= STREAM_WINDOW_BYTES as usize);
const _: () = assert!(HELLO_INTERVAL_MS + BACKLOG_LIMIT_MS < CONTACT_LIMIT_MS);
const _: () = assert!(HELLO_INTERVAL_MS + BACKLOG_LIMIT_MS + HELLO_LIMIT_MS + NODE_LIMIT_MS < HELLO_VALID_MS);

/// Maximum region links per cluster. Acceptances have the same limit.
pub const LINKED_REGIONS_LIMIT_COUNT: u32 = 32;

/// Maximum endpoints of one link.
pub const LINK_ENDPOINTS_LIMIT_COUNT: usize = 16;

/// Maximum accounts of one link or acceptance. Its buses have the same limit.
pub const LINK_LIST_LIMIT_COUNT: usize = 100;

/// The highest rate that a link or acceptance can set, in events per second.
pub const LINK_RATE_LIMIT_PER_SECOND: u32 = 1_000_000;

/// The shortest time for which a link can keep its events.
pub const LINK_AGE_MIN_SECONDS: u32 = 60;

/// The longest time for which a link can keep its events, which is also the default.
pub const LINK_AGE_LIMIT_SECONDS: u32 = 14 * 86_400;

/// How long a link token can pair its link.
pub const LINK_TOKEN_LIFETIME_MS: u64 = 24 * 3_600_000;

/// How long after its expiry a link token can be redeemed. Only the sender's clock decides whether it still pairs.
pub const LINK_TOKEN_GRACE_MS: u64 = 3_600_000;
