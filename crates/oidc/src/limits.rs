//! Limits of tokens, and of what is downloaded from their issuers.

/// Length of a web identity token.
pub(crate) const WEB_TOKEN_LIMIT_BYTES: usize = 20_000;
/// Length of the subject of a web identity token.
pub(crate) const WEB_SUBJECT_LIMIT_BYTES: usize = 255;
/// How far the clock of a token issuer may be ahead.
pub(crate) const ISSUER_AHEAD_LIMIT_MS: u64 = 60_000;
/// Issuers whose keys are cached.
pub(crate) const ISSUERS_LIMIT_COUNT: usize = 256;
/// Keys of one issuer that are tried for one token.
pub(crate) const ISSUER_KEYS_TRIED_LIMIT_COUNT: usize = 8;
/// Size of an issuer's discovery document or key set.
pub(crate) const ISSUER_DOCUMENT_LIMIT_BYTES: usize = 128 * 1_024;
/// The age at which an issuer's keys are downloaded again.
pub(crate) const ISSUER_KEYS_LIMIT_MS: u64 = 300_000;
/// How long a call waits for that download before it uses the old keys.
pub(crate) const ISSUER_REFRESH_WAIT_MS: u64 = 2_000;
/// How long keys are used while downloads fail. Otherwise, blocking the issuer would keep a withdrawn key valid.
pub(crate) const ISSUER_OUTAGE_LIMIT_MS: u64 = 24 * 60 * 60 * 1_000;
/// Minimum time between two downloads from one issuer. Unauthenticated clients can trigger them.
pub(crate) const ISSUER_FETCH_INTERVAL_MS: u64 = 5_000;
/// How long a call waits for a download if there are no old keys.
pub(crate) const ISSUER_DOWNLOAD_WAIT_MS: u64 = 30_000;
