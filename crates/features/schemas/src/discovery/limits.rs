//! Limits of discovery.

/// The pause between two rounds of collecting samples.
pub const ROUND_MS: u64 = 1_000;
/// Maximum events per bus, node and second that are sampled to discover schemas.
pub const BUS_SAMPLES_LIMIT_COUNT: usize = 100;
/// A bus is not sampled further in a round once its samples have this size.
pub const BUS_SAMPLES_LIMIT_BYTES: usize = 1 << 20;
/// Size of all samples whose schemas are not written yet, which the accounts share.
pub const NODE_SAMPLES_LIMIT_BYTES: u64 = 8 << 20;
/// The pause after each write, which limits the load on the control group.
pub const WRITE_PAUSE_MS: u64 = 100;
/// Writes per schema and round. One fails if another node was faster.
pub const WRITE_LIMIT_ATTEMPTS: usize = 6;
/// Maximum size of an account's discovered schemas, so that producers cannot use up its quota for schemas.
pub const REGISTRY_LIMIT_BYTES: usize = 8 << 20;
/// Characters of the source, and of the detail type, in a schema's name.
pub const NAME_PART_LIMIT_CHARS: usize = 180;
