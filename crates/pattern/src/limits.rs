//! Limits of this crate.

/// Maximum JSON nesting depth of a pattern or event: 1,000 levels for the detail, plus one for the envelope.
pub const JSON_LIMIT_DEPTH: usize = 1_001;
/// Maximum number of conjunctions that `$or` may expand to.
pub const OR_LIMIT_COMBINATIONS: usize = 1_000;
/// Maximum memory for a pattern's alternatives, estimated before expansion. Without this limit, a 4,096-character
/// pattern took 71 MB, 1 s to parse and 0.6 s to compile on every node.
pub const PATTERN_LIMIT_BYTES: usize = 4_000_000;
/// Maximum comparisons per field value across all alternatives. Each costs up to about 4 ns per event byte, so a rule
/// can spend 1 s on a 1 MB event. A 2,048-character list of prefixes is within the limit.
pub const FIELD_LIMIT_COMPARISONS: usize = 256;
/// Maximum nesting depth of objects in a pattern. Bounds the parser's recursion.
pub const PATTERN_LIMIT_DEPTH: usize = 100;
/// Above this number of `$or` combinations, the linter reports the count and does not compare the alternatives.
pub const COMBINATIONS_USUAL_COUNT: usize = 100;
/// Maximum pattern length under the default quota.
pub const PATTERN_USUAL_CHARS: usize = 2_048;
/// Maximum number of wildcards in a string that are followed by the same character.
pub const WILDCARD_LIMIT_REPEATS: usize = 4;
/// Maximum visits to array elements per match. Applies only to events with repeated keys or nested arrays.
pub const ELEMENTS_LIMIT_VISITS: usize = 250_000;
/// Maximum number of values that an explanation shows per field.
pub const EXPLAINED_VALUES_MAX_COUNT: usize = 3;
/// Longest text that an explanation shows.
pub const EXPLAINED_TEXT_MAX_CHARS: usize = 96;
/// Maximum number of conjunctions (pattern alternatives) listed under one index key. A longer list is split by a second
/// key.
pub const LIST_MAX_ITEMS: usize = 64;
/// Maximum number of successive key lookups that lead to a conjunction.
pub const GROUP_LIMIT_LEVELS: u32 = 3;
/// A field can split a list only if it has at most this many keys, because the conjunction is listed under each key.
pub const SPLIT_FIELD_MAX_KEYS: usize = 4;
/// Maximum distinct prefix or suffix lengths looked up per path.
pub const LENGTHS_MAX_COUNT: usize = 8;
/// Maximum kinds of keys looked up per path for `anything-but` exclusions.
pub const EXCEPT_MAX_KINDS: usize = 16;
/// From this many conjunctions on, a segment is not expected to stay in the CPU's cache. Tests use a small number, so
/// that their random rule sets cover both kinds of segment.
pub const SEGMENT_LARGE_CONJUNCTIONS: usize = if cfg!(test) { 16 } else { 8_192 };
/// Maximum copies of one clause in a large segment. Further conjunctions share its verdict.
pub const CLAUSE_MAX_COPIES: u8 = 16;
/// Maximum size of a clause that is copied, and of a value that a copy is evaluated on.
pub const COPY_MAX_BYTES: usize = 64;
/// Maximum conjunctions that are prefetched from lists.
pub const PREFETCH_MAX_CANDIDATES: usize = 64;
/// The ratio of rule counts at which a part is merged with the next smaller part.
pub const PART_LIMIT_RATIO: usize = 3;
/// Maximum rules merged during an update. Larger merges are deferred until the caller asks for them.
pub const MERGE_NOW_LIMIT_RULES: usize = 512;
/// After this many events, scratch memory is released if it is much larger than they needed.
pub const SCRATCH_KEPT_EVENTS: u32 = 4_096;
/// Scratch memory for events up to this size is never released.
pub const SCRATCH_KEPT_BYTES: usize = 64 << 10;
