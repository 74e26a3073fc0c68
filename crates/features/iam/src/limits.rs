//! The limits of this crate. Each name ends with its unit.

/// Maximum size of a trust policy in a list of roles. The limit on the policy itself does not count whitespace.
pub const LISTED_TRUST_LIMIT_BYTES: usize = 16 * 1_024;

/// How long a retried CreateAccessKey still returns the secret. Later retries return the key without it.
pub const SECRET_SHOWN_AGAIN_LIMIT_MS: u64 = 600_000;

/// Maximum actions per policy simulation.
pub const SIMULATION_LIMIT_ACTIONS: usize = 32;

/// Maximum resources per simulation.
pub const SIMULATION_LIMIT_RESOURCES: usize = 32;

/// Maximum decisions per simulation. Each takes at most a few milliseconds.
pub const SIMULATION_LIMIT_DECISIONS: usize = 64;

/// Maximum context keys per simulation.
pub const SIMULATION_LIMIT_KEYS: usize = 64;

/// Maximum values per context key in a simulation.
pub const SIMULATION_LIMIT_VALUES: usize = 64;

/// Maximum additional policies per simulation.
pub const SIMULATION_LIMIT_POLICIES: usize = 8;

/// Maximum statements reported across all results of a simulation.
pub const SIMULATION_LIMIT_STATEMENTS: usize = 2_048;

/// Maximum OIDC providers per account.
pub const OIDC_PROVIDERS_LIMIT_COUNT: u32 = 100;

/// Maximum client IDs of one OIDC provider.
pub const OIDC_CLIENT_IDS_LIMIT_COUNT: usize = 100;

/// Maximum thumbprints of one OIDC provider.
pub const OIDC_THUMBPRINTS_LIMIT_COUNT: usize = 5;

/// Maximum length of an OIDC provider's name or client ID.
pub const OIDC_NAME_LIMIT_BYTES: usize = 255;

/// Maximum size of the key set stored with an OIDC provider.
pub const OIDC_STORED_KEYS_LIMIT_BYTES: usize = 16 * 1_024;
