//! The limits of this crate. Each name ends with its unit.

use bascule_api::limits::ATTEMPT_DEADLINE_MAX_MS;

/// Timeout for a TLS handshake.
pub const HANDSHAKE_LIMIT_MS: u64 = 5_000;
/// A connection that ends within this time and before its first byte only checks that the port is open. The timeout of
/// the handshake begins after it.
pub(crate) const PORT_CHECK_LIMIT_MS: u64 = 500;
/// The longest PROXY protocol header. Load balancers add a few hundred bytes of their own to the addresses.
pub(crate) const PROXY_HEADER_LIMIT_BYTES: usize = 4_096;
/// Maximum concurrent handshakes per client address.
pub const ADDRESS_LIMIT_HANDSHAKES: usize = 256;
/// Interval between checks of all connections. A client whose certificate is no longer valid is disconnected within
/// this interval plus the reload time.
pub const CONNECTION_CHECK_INTERVAL_MS: u64 = 1_000;
/// Number of connections to check before yielding to other tasks.
pub const CHECK_BATCH_LIMIT_CONNECTIONS: usize = 32;
/// Timeout for receiving a complete HTTP/2 preface, header block or other non-data frame.
pub const UNFINISHED_LIMIT_MS: u64 = 10_000;
/// Maximum control frames (settings, pings, resets and so on) per connection and window. It is high because some
/// clients send a ping with every message.
pub const CONTROL_FRAMES_LIMIT_COUNT: u32 = 20_000;
/// The window in which control frames are counted.
pub const CONTROL_FRAMES_WINDOW_MS: u64 = 10_000;
/// A connection is drained at most this long before its client certificate expires.
pub const DRAIN_EARLY_LIMIT_MS: u64 = 60_000;
/// If a client certificate is close to expiry, its connection is drained with 1/N of the time left, measured from the
/// handshake.
pub const DRAIN_EARLY_PART: u64 = 4;
/// Connections are drained early by up to 1/N of their maximum age, so that clients do not all reconnect at once.
pub const DRAIN_JITTER_PART: u64 = 10;
/// Time that a draining connection has to finish its calls before it is aborted.
pub const DRAIN_GRACE_MS: u64 = 65_000;
/// Server-side timeout for receiving a request that has no deadline.
pub const ARRIVAL_LIMIT_MS: u64 = 65_000;
/// Maximum concurrent gRPC calls per connection.
pub const CONNECTION_LIMIT_STREAMS: u32 = 128;
/// Maximum streams that a client may reset before they are accepted. Exceeding it closes the connection
/// (CVE-2023-44487).
pub const CONNECTION_LIMIT_RESETS_PENDING: usize = 20;
/// Maximum streams that the server resets because of client errors. Exceeding it closes the connection (CVE-2025-8671).
pub const CONNECTION_LIMIT_RESETS_LOCAL: usize = 1_024;
/// Maximum size of a request's headers.
pub const HEADERS_LIMIT_BYTES: u32 = 16 * 1_024;
/// HTTP/2 flow-control window per connection.
pub const CONNECTION_WINDOW_BYTES: u32 = 8 * 1_024 * 1_024;
/// HTTP/2 flow-control window per stream.
pub const STREAM_WINDOW_BYTES: u32 = 1_024 * 1_024;
/// Interval between keepalive pings on an idle connection.
pub const KEEPALIVE_INTERVAL_MS: u64 = 20_000;
/// A connection is closed if a keepalive ping gets no response within this time.
pub const KEEPALIVE_LIMIT_MS: u64 = 10_000;
/// Pause after a failed accept, to avoid a busy loop when file descriptors run out.
pub const ACCEPT_PAUSE_MS: u64 = 100;
/// Maximum items per page.
pub const PAGE_LIMIT_ITEMS: usize = 100;
/// Maximum length of a page token.
pub const PAGE_TOKEN_LIMIT_CHARS: usize = 2_048;
/// Maximum long-poll time of ReceiveMessage.
pub const RECEIVE_WAIT_LIMIT_SECONDS: u32 = 20;
/// Maximum messages per receive.
pub const RECEIVE_LIMIT_MESSAGES: u32 = 10;
/// Concurrent ReceiveMessage calls on one node. They are mostly idle, so they do not count towards `limits.calls`.
pub const NODE_LIMIT_RECEIVES: usize = 10_000;

/// Maximum length of a token for archived events, which holds a position for each of up to 256 groups.
pub const ARCHIVE_TOKEN_LIMIT_CHARS: usize = 16_384;
/// Maximum archived events requested from a leader at once.
pub const ARCHIVE_FETCH_ROWS: usize = 128;
/// Maximum bytes of archived events requested from a leader at once. The last event may exceed it.
pub const ARCHIVE_FETCH_BYTES: usize = 128 * 1024;
/// Maximum queries to leaders per page of archived events, in addition to one for each group.
pub const ARCHIVE_FETCHES_LIMIT_COUNT: usize = 32;
/// Retry delay suggested to clients when the node is overloaded.
pub const BUSY_RETRY_MS: u64 = 250;
/// The longest that an overloaded node asks a put to wait.
pub const OVERLOAD_RETRY_LIMIT_MS: u64 = 5_000;
/// When puts take longer than this, a node admits fewer at a time, and refuses the rest as overload.
pub const PUT_TARGET_MS: u64 = 500;
/// Maximum size of the puts in progress on a node. Further puts are refused as overload.
pub const OPEN_PUTS_MAX_BYTES: usize = 32 * 1_048_576;
/// Size of the puts in progress that a node admits however slow it is. This fills two log entries.
pub const OPEN_PUTS_MIN_BYTES: usize = 2 * 1_048_576;
/// What each put adds to the size of the puts in progress, besides its content.
pub const PUT_CALL_COST_BYTES: usize = 4_096;
/// KiB per second that each account may still put on a node whose storage or delivery is overloaded.
pub const LAGGING_ACCOUNT_KIB_PER_SECOND: u32 = 256;
/// Retry delay suggested to clients when a disk is nearly full, which takes longer to fix.
pub const FULL_RETRY_MS: u64 = 5_000;
/// Maximum subscriptions and other streaming calls per connection. Lower than the limit for all calls.
pub const CONNECTION_LIMIT_SUBSCRIPTIONS: usize = 64;
/// Maximum streaming calls per node.
pub const NODE_LIMIT_SUBSCRIPTIONS: usize = 1_024;
/// Maximum put streams per node. They do not count as subscriptions.
pub const NODE_LIMIT_PUT_STREAMS: usize = 1_024;
/// Maximum running puts and unread responses of one put stream.
pub const PUT_STREAM_LIMIT_CALLS: usize = 32;
/// A put stream ends after this time without a put.
pub const PUT_STREAM_IDLE_MS: u64 = 30_000;
/// Interval at which a put stream's caller is authorized again, even without a put.
pub const PUT_STREAM_CHECK_INTERVAL_MS: u64 = 1_000;
/// Retry delay suggested before reopening a stream, which gives a restarting node time to come back.
pub const STREAM_RETRY_MS: u64 = 1_000;
/// Maximum event tails per node, and as many audit tails.
pub const NODE_LIMIT_TAILS: usize = 16;
/// Unauthenticated connections to the HTTPS listener or the console get this part of its limit: a quarter.
pub const ANONYMOUS_CONNECTIONS_PART: usize = 4;
/// They get at least this many.
pub const ANONYMOUS_MIN_CONNECTIONS: usize = 16;
/// Interval between checks for streams whose client has stopped reading.
pub const STALL_CHECK_INTERVAL_MS: u64 = 1_000;
/// A client that reads nothing from a stream for this long is disconnected.
pub const STALLED_LIMIT_MS: u64 = 300_000;
/// The stall timeout during shutdown.
pub const STALLED_DRAINING_LIMIT_MS: u64 = 3_000;

/// Maximum attempts for a change that conflicts with concurrent changes.
/// Parallel permission changes in one account succeed one per round, and Terraform makes ten at a time.
pub const CONFLICTS_LIMIT_COUNT: u32 = 32;

/// How far in the future a session's issue time may be. Covers clock skew between nodes, with a margin.
pub const SESSION_AHEAD_LIMIT_MS: u64 = 300_000;
/// Minimum session duration (`API_AssumeRole`).
pub const SESSION_MIN_SECONDS: u32 = 900;
/// Maximum session duration (`API_AssumeRole`).
pub const SESSION_LIMIT_SECONDS: u32 = 43_200;
/// Maximum lifetime of credentials from GetSessionToken.
pub const USER_SESSION_LIMIT_SECONDS: u32 = 129_600;
/// Maximum length of a session name or source identity.
pub const SESSION_NAME_LIMIT_CHARS: usize = 64;
/// Maximum length of an external id.
pub const EXTERNAL_ID_LIMIT_CHARS: usize = 1_224;
/// Maximum concurrent simulations.
pub const SIMULATIONS_LIMIT_COUNT: usize = 1;
/// Default session duration.
pub const SESSION_DEFAULT_SECONDS: u32 = 3_600;
/// Maximum duration of a session assumed from another session (role chaining).
pub const SESSION_CHAINED_LIMIT_SECONDS: u32 = 3_600;

/// A client certificate is reported if it expires within this time.
pub const EXPIRY_WARNING_SECONDS: i64 = 30 * 86_400;
/// For a short-lived certificate, the warning period is its lifetime divided by this.
pub const EXPIRY_LIFETIME_PART: i64 = 3;
/// Interval between expiry warnings for the same client.
pub const EXPIRY_REPEAT_SECONDS: i64 = 86_400;
/// How long an expired client certificate stays in the list.
pub const EXPIRED_RETENTION_SECONDS: i64 = 7 * 86_400;
/// Maximum number of expiring client certificates that are tracked.
pub const EXPIRING_CERTS_LIMIT_COUNT: usize = 1_000;

// Neither timeout may interrupt a call that is still within its deadline.
const _: () = assert!(DRAIN_GRACE_MS > ATTEMPT_DEADLINE_MAX_MS && ARRIVAL_LIMIT_MS > ATTEMPT_DEADLINE_MAX_MS);
const _: () = assert!(CONNECTION_LIMIT_SUBSCRIPTIONS < CONNECTION_LIMIT_STREAMS as usize);
const _: () = assert!(CONNECTION_LIMIT_SUBSCRIPTIONS < NODE_LIMIT_SUBSCRIPTIONS);

/// How long the list of unresponsive nodes is reused in error messages.
pub const MAJORITY_CACHE_MS: u64 = 500;

/// How long a key waits for its deletion, unless the request says otherwise.
pub const KEY_DELETION_DEFAULT_DAYS: u32 = 30;
/// How often a key is rotated, unless the request says otherwise.
pub const KEY_ROTATION_DEFAULT_DAYS: u32 = 365;
/// Length of a key alias without `alias/`.
pub const KEY_ALIAS_LIMIT_CHARS: usize = 250;

/// Time for one HTTP request, from its headers until the response is ready. A request can make several API calls.
pub const HTTP_REQUEST_LIMIT_MS: u64 = 60_000;
/// Time from the handshake until the headers of the first HTTP request are complete.
pub const HTTP_FIRST_HEADERS_LIMIT_MS: u64 = 10_000;
/// Time for a client to read an HTTP response and send the next headers. Load balancers often wait 60 s.
pub const HTTP_IDLE_LIMIT_MS: u64 = 65_000;
/// Time for a client to read the last HTTP response on a connection.
pub const HTTP_CLOSE_LIMIT_MS: u64 = 2_000;
/// Size of an HTTP request's first line and headers.
pub const HTTP_HEADERS_LIMIT_BYTES: usize = 32 * 1_024;
/// Size of the body of a browser's request.
pub const FORM_LIMIT_BYTES: usize = 128 * 1_024;
/// Time for that body to arrive.
pub const FORM_LIMIT_MS: u64 = 10_000;
/// Concurrent connections of browsers.
pub const BROWSERS_LIMIT_CONNECTIONS: usize = 512;
/// Links to the console that are not used yet, and separately its sessions.
pub const LOGINS_LIMIT_COUNT: usize = 4_096;
/// The same for one user or web identity. A further one replaces the oldest.
pub const ORIGIN_LOGINS_LIMIT_COUNT: usize = 16;
/// How long a session of the console lasts.
pub const CONSOLE_SESSION_LIMIT_SECONDS: u32 = 8 * 3_600;
/// Logouts from the console that are stored for one account. Each is kept for at least 16 hours.
pub const ACCOUNT_LOGOUTS_LIMIT_COUNT: u32 = 10_000;

/// Connections of one listener that are beyond their account's share, and stay open until they have been told so.
pub(crate) const REFUSED_LIMIT_CONNECTIONS: usize = 16;
/// What an account beyond its share of the management audit log may add each minute, for calls and again for refusals.
pub(crate) const BEYOND_SHARE_LIMIT_KIB: u32 = 60;
/// Changes of settings that a node proposes at a time for its callers: a quarter of what the leader takes from all nodes.
pub(crate) const OPEN_LIMIT_CHANGES: usize = 64;
/// How long a further change waits for its account's turn. It is then refused as overload.
pub(crate) const CHANGE_WAIT_LIMIT_MS: u64 = 5_000;
