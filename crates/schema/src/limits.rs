//! The limits on schemas and on the work of validating an event. `docs/reference/limits.md` lists them.

/// The length of a schema.
pub const CONTENT_LIMIT_CHARS: usize = 100_000;
/// The subschemas that the root uses, directly or not.
pub const SUBSCHEMAS_LIMIT_COUNT: usize = 10_000;
/// The length of a `$dynamicAnchor`, and of all identifiers that enclose a subschema.
pub const IDENTIFIER_LIMIT_BYTES: usize = 500;
/// The dynamic anchors in scope at one subschema.
pub const DYNAMIC_ANCHORS_LIMIT_COUNT: usize = 8;
/// How deeply `$ref`, `allOf` and the other keywords that stay at one value may nest.
pub const COMBINATION_LIMIT_LEVELS: u32 = 32;
/// The size of a schema after each reference that stays at one value is replaced by its target.
/// `unevaluatedProperties` and `unevaluatedItems` triple the size of what they enclose.
pub const EXPANDED_LIMIT_BYTES: u64 = 1_000_000;
/// The arrays and objects in one list, such as an `enum`.
pub const LISTED_CONTAINERS_LIMIT_COUNT: usize = 256;
/// The length of one regular expression.
pub const PATTERN_LIMIT_BYTES: usize = 1_000;
/// The length of all distinct regular expressions of a schema.
pub const ALL_PATTERNS_LIMIT_BYTES: usize = 20_000;
/// The memory of all compiled regular expressions of a schema.
pub const AUTOMATA_LIMIT_BYTES: usize = 4 << 20;

/// How deeply a schema or an event may nest. This is the limit of `serde_json`.
pub const JSON_LIMIT_LEVELS: usize = 127;
/// The subschemas that may be in progress at once, which bounds the stack.
pub const STACK_LIMIT_LEVELS: u32 = 512;
/// The steps that the validation of every event gets. A step is applying a keyword, reading a property, or trying one
/// state of a pattern on one byte. The count does not depend on the node or its load, but can differ between releases.
pub const BASE_STEPS: u64 = 250_000;
/// The steps that an event gets for each of its bytes.
pub const STEPS_PER_BYTE: u64 = 100;
/// The steps that no validation exceeds.
pub const VALIDATION_LIMIT_STEPS: u64 = 20_000_000;

/// The steps that an event of this length gets. They grow with it, so that a sender cannot cause much work with little.
pub fn steps_for(bytes: usize) -> u64 {
    (bytes as u64).saturating_mul(STEPS_PER_BYTE).saturating_add(BASE_STEPS).min(VALIDATION_LIMIT_STEPS)
}
