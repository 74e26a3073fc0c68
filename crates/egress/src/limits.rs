//! The limits on outbound connections. Each name ends with its unit.

/// Timeout for each step of connecting: the DNS lookup, TCP and the TLS handshake.
pub const CONNECT_LIMIT_MS: u64 = 5_000;
/// Maximum size of the headers with which a proxy responds.
pub const PROXY_RESPONSE_LIMIT_BYTES: usize = 8 * 1_024;
/// How many addresses of a host a proxy is asked for, one after the other.
pub const PROXY_LIMIT_ADDRESSES: usize = 3;
/// Timeout for connecting and receiving the response headers. Matches EventBridge's API destinations.
pub const HTTP_LIMIT_MS: u64 = 5_000;
/// Additional timeout for reading the response body.
pub const HTTP_BODY_LIMIT_MS: u64 = 1_000;
/// Maximum idle connections per host. Concurrent calls tend to end together, and each connection that then finds no
/// room costs a TLS handshake. The most recent one is used first, so those that a host does not need time out.
pub const HTTP_IDLE_LIMIT_CONNECTIONS: usize = 512;
/// While this many HTTP connections are open, to all hosts together, each is closed after its call.
pub const HTTP_KEPT_LIMIT_CONNECTIONS: usize = 8_192;
/// The age at which a connection is replaced, however busy it is. The new one looks up its host again.
pub const CONNECTION_AGE_LIMIT_MS: u64 = 60_000;
/// How long an idle connection is kept.
pub const HTTP_IDLE_LIMIT_MS: u64 = 30_000;
/// How long an HTTP/2 connection with open calls may be silent before it is pinged. gRPC servers close a connection
/// after the fourth ping in a row, so this must be more than a quarter of the longest call.
pub const PING_INTERVAL_MS: u64 = 20_000;
/// How long the answer to a ping may take before the connection is closed.
pub const PING_LIMIT_MS: u64 = 5_000;
/// Maximum length of the cause in a connection failure, which may quote a server's certificate.
pub const CAUSE_LIMIT_CHARS: usize = 400;
/// Maximum length of a host name (RFC 1035).
pub const HOST_LIMIT_BYTES: usize = 253;
/// How long before their expiry an AWS role's credentials are renewed, unless that is more than half their lifetime.
pub const ROLE_EARLY_MS: u64 = 900_000;
/// How long before their expiry they are no longer used, unless that is more than a tenth of their lifetime.
pub const ROLE_MARGIN_MS: u64 = 30_000;
/// Assumed lifetime of a role's credentials that state none.
pub const ROLE_DEFAULT_MS: u64 = 900_000;
/// The pause after a failed renewal of a role's credentials.
pub const ROLE_RETRY_MS: u64 = 10_000;
/// Maximum size of a response with a role's credentials, and of the token that is exchanged for them.
pub const ROLE_DOCUMENT_LIMIT_BYTES: usize = 64 * 1_024;
/// Maximum concurrent DNS lookups. One account can have half of them.
pub const LOOKUPS_LIMIT_COUNT: usize = 32;
/// Maximum concurrent DNS lookups of the same name.
pub const LOOKUPS_OF_NAME_LIMIT_COUNT: usize = 4;
