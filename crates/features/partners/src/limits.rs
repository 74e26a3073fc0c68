//! The limits of this crate. Each name ends with its unit.

/// Maximum partners in a cluster.
pub const PARTNERS_LIMIT_COUNT: u32 = 100;

/// Maximum signing keys per partner. A signature is tried with each.
pub const PARTNER_KEYS_LIMIT_COUNT: usize = 5;

/// Maximum partner event sources that one account offers. Storing a new offer reads all of them.
pub const EVENT_SOURCES_LIMIT_COUNT: u32 = 2_000;

/// How long an event source can be pending: two weeks, as in EventBridge.
pub const OFFER_LIFETIME_LIMIT_SECONDS: u32 = 14 * 24 * 60 * 60;

/// Maximum events in one `PutPartnerEvents` call.
pub const PUT_PARTNER_EVENTS_LIMIT_ENTRIES: usize = 20;

/// Maximum length of a partner's id for an event.
pub const PARTNER_EVENT_ID_LIMIT_CHARS: usize = 128;

/// How long a repeat of a partner's event is recognized by its id. This outlasts a signature, with a margin for clocks.
pub const PARTNER_EVENT_ID_KEPT_MS: u64 = 3 * PARTNER_SIGNATURE_LIMIT_SECONDS * 1_000;

/// How far the time of a partner's signature can be from this node's clock.
pub const PARTNER_SIGNATURE_LIMIT_SECONDS: u64 = 300;
