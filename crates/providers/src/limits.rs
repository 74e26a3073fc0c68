//! The limits of this crate. Each name ends with its unit.

/// Timeout of one operation of an external provider, including its repetitions and the wait for a free slot.
pub(crate) const CALL_LIMIT_MS: u64 = 8_000;
/// The same for the local provider.
pub(crate) const LOCAL_CALL_LIMIT_MS: u64 = 10_000;
/// The longest pause after the first failed attempt. It doubles with each further one.
pub(crate) const FIRST_PAUSE_MS: u64 = 100;
/// The longest pause between any two attempts.
pub(crate) const PAUSE_LIMIT_MS: u64 = 1_000;
/// Maximum attempts of a request while the provider is down. They span more than a second, a common period of quotas.
pub(crate) const OUTAGE_LIMIT_ATTEMPTS: usize = 6;
/// Maximum attempts of a request whose credentials are rejected.
pub(crate) const DENIED_LIMIT_ATTEMPTS: usize = 3;
/// Maximum attempts of a request that may leave an unused key each time.
pub(crate) const UNCERTAIN_LIMIT_ATTEMPTS: usize = 2;
/// How long to wait for a key that the provider does not find.
pub(crate) const LAG_LIMIT_MS: u64 = 6_000;
/// Interval at which a node looks whether a Vault token is due for renewal.
pub(crate) const TOKEN_POLL_MS: u64 = 1_000;
/// The pause after Vault has refused a login, or has not renewed a token.
pub(crate) const LOGIN_PAUSE_MS: u64 = 10_000;
/// How long a node does not repeat an AppRole secret id that Vault has rejected. By default, Vault locks a role after
/// five failures, and forgets them after 15 minutes.
pub(crate) const REJECTED_SECRET_PAUSE_MS: u64 = 16 * 60_000;
/// The longest time between two renewals of a Vault token.
pub(crate) const TOKEN_RENEWAL_LIMIT_MS: u64 = 3_600_000;
/// The shortest pause between two restarts of a PKCS#11 module.
pub(crate) const MODULE_PAUSE_MS: u64 = 500;
/// The pause grows by this many times the duration of the last restart.
pub(crate) const MODULE_PAUSE_FACTOR: u64 = 10;
/// How long such a restart waits for the calls in progress.
pub(crate) const MODULE_WAIT_LIMIT_MS: u64 = 200;
/// How long calls to a signer fail at once after it was unavailable, so that a series of them waits for one timeout.
pub(crate) const SIGNER_PAUSE_MS: u64 = 3_000;
/// Maximum concurrent requests per provider and node.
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

// A caller with the default deadline learns why the provider failed, and a missing key is not reported as a timeout.
const _: () = assert!(CALL_LIMIT_MS < bascule_api::limits::ATTEMPT_DEADLINE_MS);
const _: () = assert!(LAG_LIMIT_MS + PAUSE_LIMIT_MS < CALL_LIMIT_MS);
