//! The limits of this crate. Each name ends with its unit.

/// Timeout of one operation of a provider, including the wait for a free slot.
pub(crate) const CALL_LIMIT_MS: u64 = 10_000;
/// Maximum concurrent operations per provider and node.
pub(crate) const PROVIDER_LIMIT_CALLS: usize = 16;
/// Maximum number of external providers.
pub(crate) const PROVIDERS_LIMIT_COUNT: usize = 256;
/// Maximum size of a provider's response, the provider file and a credentials file.
pub(crate) const DOCUMENT_LIMIT_BYTES: usize = 256 * 1024;
/// Maximum length of the name of a key file.
pub(crate) const NAME_LIMIT_BYTES: usize = 100;
/// Maximum content of a key file.
pub(crate) const KEY_FILE_LIMIT_BYTES: usize = 16 * 1024;
/// Timeout of one request to another member.
pub(crate) const PEER_LIMIT_MS: u64 = 4_000;
/// Interval at which a node compares its key files with those of the other members.
pub(crate) const SYNC_INTERVAL_MS: u64 = 2_000;
/// The same interval after a round in which a file could not be fetched or erased.
pub(crate) const SYNC_RETRY_MS: u64 = 6_000;
/// Maximum names in one response to another member.
pub(crate) const PAGE_LIMIT_NAMES: usize = 1_000;
/// Maximum pages that are read from one member in one comparison.
pub(crate) const LISTING_LIMIT_PAGES: usize = 1_000;
/// Maximum length of a provider's identifier for a key.
pub(crate) const IDENTIFIER_LIMIT_BYTES: usize = 256;
