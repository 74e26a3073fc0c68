//! The limits of this crate. Each name ends with its unit.

/// Longest SPIFFE ID accepted, as the SPIFFE ID standard (section 2.3) sets it.
pub const SPIFFE_ID_MAX_BYTES: usize = 2_048;
/// Longest trust domain accepted, as the SPIFFE ID standard (section 2.1) sets it.
pub const TRUST_DOMAIN_MAX_BYTES: usize = 255;
/// Largest PEM file read: a revocation list of about 100,000 entries fits.
pub const PEM_FILE_MAX_BYTES: u64 = 8 * 1_024 * 1_024;
/// The mode of a new private key's file.
pub const KEY_FILE_MODE_BITS: u32 = 0o600;

/// Longest DNS name, RFC 1035.
pub const DNS_NAME_MAX_BYTES: usize = 253;
/// Longest DNS label.
pub const DNS_LABEL_MAX_BYTES: usize = 63;
/// Longest serial number, RFC 5280, section 4.1.2.2.
pub const SERIAL_MAX_BYTES: usize = 20;
/// Most hexadecimal digits accepted for a serial number, allowing for leading zeros.
pub const PARSED_SERIAL_MAX_CHARS: usize = 64;
/// Number of polls after which files that failed to load are retried even if unchanged.
pub const RETRY_AFTER_POLLS_COUNT: u32 = 10;
/// Largest certificate signing request, as PEM.
pub const REQUEST_MAX_BYTES: usize = 8 * 1_024;
/// Maximum length of a join token. This is enough for a full member list with the longest addresses.
pub const TOKEN_MAX_CHARS: usize = 8 * 1_024;
/// Longest id of a join token.
pub const TOKEN_ID_MAX_BYTES: usize = 64;
/// Maximum number of member addresses in a join token.
pub const TOKEN_MEMBERS_MAX_COUNT: usize = 16;
/// Longest address of a peer, `host:port`.
pub const ADDRESS_MAX_BYTES: usize = 255;
/// How long before it is issued a link certificate is valid, because the clocks of two regions may differ.
pub const LINK_BACKDATE_SECONDS: i64 = 86_400;
/// How long a link certificate is valid.
pub const LINK_VALID_SECONDS: i64 = 365 * 86_400;
/// Largest CA certificate of a linked cluster.
pub const LINK_AUTHORITY_MAX_BYTES: usize = 2_048;

const _: () = assert!(TOKEN_MEMBERS_MAX_COUNT * (ADDRESS_MAX_BYTES + 1) * 4 / 3 + 512 < TOKEN_MAX_CHARS);
// Tokens encode these lengths in one byte.
const _: () = assert!(TOKEN_ID_MAX_BYTES <= ADDRESS_MAX_BYTES && ADDRESS_MAX_BYTES < 256);
const _: () = assert!(TRUST_DOMAIN_MAX_BYTES < SPIFFE_ID_MAX_BYTES);
