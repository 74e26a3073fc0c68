//! The limits of this crate. Each name ends with its unit.

/// Maximum number of frames or rows encrypted with one salt before a new one is generated.
pub const SALT_LIMIT_FRAMES: u64 = 1 << 32;
/// Maximum payload of one frame, which is enough for any Raft entry.
pub const PAYLOAD_LIMIT_BYTES: usize = 2 * 1024 * 1024;
/// Maximum slots per frame: one for the bus and one for each archive with its own key.
pub const FRAME_LIMIT_SLOTS: usize = 128;
/// Capacity of the data key cache. The least recently used key is evicted and can be unwrapped again.
pub const DATA_KEYS_LIMIT_KEYS: usize = 16_384;
/// Maximum number of cached subkeys per data key.
pub const DATA_KEY_LIMIT_SUBKEYS: usize = 64;
/// Maximum number of cached at-rest subkeys. It is large because each node start adds one and rows are long-lived.
pub const AT_REST_LIMIT_SUBKEYS: usize = 1_024;
/// Maximum size of a wrapped key from any provider.
pub const WRAPPED_LIMIT_BYTES: usize = 8 * 1024;
/// Maximum number of root keys that a cluster can have over its life.
pub const ROOT_KEYS_LIMIT_KEYS: usize = 1_024;
/// Maximum size of the `keys` file: a header, two wrapped keys, and one more for each root key.
pub const NODE_KEYS_LIMIT_BYTES: usize = 64 + 2 * WRAPPED_LIMIT_BYTES + 256 * ROOT_KEYS_LIMIT_KEYS;
/// Maximum size of a session token, which holds the session's policy and tags. Its text form is a third larger and must
/// fit in 16 KiB of headers.
pub const SESSION_TOKEN_LIMIT_BYTES: usize = 6 * 1024;

// The counter must fit in the 32 bits that a row's header has for it.
const _: () = assert!(SALT_LIMIT_FRAMES <= 1 << 32);
// The count of slots is one byte.
const _: () = assert!(FRAME_LIMIT_SLOTS <= u8::MAX as usize);
