//! Errors for invalid patterns and events. [`Invalid`] uses the texts that EventBridge prints after `Reason: `.

use crate::ast::Path;
use crate::explain;

/// The reasons for rejecting a pattern.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// An unrecognized token where a JSON value is expected.
    #[error(
        "Unrecognized token '{token}': was expecting (JSON String, Number, Array, Object or token 'null', 'true' or 'false')"
    )]
    Token {
        /// The token that was found.
        token: String,
    },
    /// The text ends early.
    #[error("Unexpected end-of-input")]
    Ended,
    /// An unexpected character.
    #[error("Unexpected character ('{found}' (code {code})): was expecting {expected}", code = u32::from(*found))]
    Character {
        /// The character.
        found: char,
        /// A description of the expected input.
        expected: &'static str,
    },
    /// A string or number that JSON does not allow.
    #[error("{0}")]
    Scalar(&'static str),
    /// The nesting depth exceeds the limit.
    #[error("Document nesting depth exceeds the maximum allowed ({limit})")]
    Deep {
        /// The limit.
        limit: usize,
    },
    /// Not an object.
    #[error("Filter is not an object")]
    NotAnObject,
    /// `{}`.
    #[error("Empty objects are not allowed")]
    EmptyObject,
    /// `[]`.
    #[error("Empty arrays are not allowed")]
    EmptyArray,
    /// A field whose value is a scalar.
    #[error("\"{field}\" must be an object or an array")]
    Scalars {
        /// The field.
        field: String,
    },
    /// A match value is an array or has another unsupported type.
    #[error("Match value must be String, number, true, false, or null")]
    Value,
    /// A match expression does not have exactly one operator.
    #[error("Only one key allowed in match expression")]
    OneKey,
    /// An unknown operator.
    #[error("Unrecognized match type {name}")]
    Operator {
        /// The operator's name.
        name: String,
    },
    /// An operand that must be a string.
    #[error("{operator} match pattern must be a string")]
    NotAString {
        /// The operator.
        operator: &'static str,
    },
    /// The operand of `exists` is not a boolean.
    #[error("exists match pattern must be either true or false.")]
    Exists,
    /// The operand of `anything-but` has an unsupported type.
    #[error("Value of anything-but must be an array or single string/number value.")]
    AnythingBut,
    /// An unsupported operator inside `anything-but`.
    #[error("Unsupported anything-but pattern: {name}")]
    AnythingButOperator {
        /// The operator's name.
        name: String,
    },
    /// An unsupported operator inside `prefix` or `suffix`.
    #[error("Unsupported {operator} pattern: {name}")]
    Nested {
        /// `prefix` or `suffix`.
        operator: &'static str,
        /// The operator inside.
        name: String,
    },
    /// An empty prefix or suffix inside `anything-but`.
    #[error("Null prefix/suffix not allowed")]
    EmptyAffix,
    /// An `anything-but` list has a value that is neither a string nor a number.
    #[error("Inside anything but list, start|null|boolean is not supported.")]
    AnythingButMember,
    /// An `anything-but` list mixes strings and numbers.
    #[error("Inside anything but list, either all values are number or string, mixed type is not supported")]
    AnythingButMixed,
    /// An `equals-ignore-case` list inside `anything-but` has a value that is not a string.
    #[error("Inside anything-but/equals-ignore-case list, number|start|null|boolean is not supported.")]
    AnythingButFolded,
    /// The operand of `numeric` is not an array.
    #[error("Value of numeric must be an array.")]
    Numeric,
    /// A `numeric` list has another value where an operator is expected.
    #[error("Invalid member in numeric match: {found}")]
    NumericMember {
        /// The value that was found.
        found: String,
    },
    /// An unknown comparison operator.
    #[error("Unrecognized numeric range operator: {found}")]
    NumericOperator {
        /// The operator that was found.
        found: String,
    },
    /// The second operator cannot be combined with the first.
    #[error("Bad numeric range operator: {found}")]
    NumericRange {
        /// The second operator.
        found: String,
    },
    /// An operand is not a number, or is outside the range of a double.
    #[error("Value of {operator} must be numeric")]
    NumericValue {
        /// The operator.
        operator: &'static str,
    },
    /// An empty or inverted range.
    #[error("Bottom must be less than top")]
    NumericEmpty,
    /// A range has more than two bounds.
    #[error("Too many terms in numeric range expression")]
    NumericTerms,
    /// A CIDR block does not have exactly one `/`.
    #[error("Malformed CIDR, one '/' required")]
    CidrSlash,
    /// The mask is not a number.
    #[error("Malformed CIDR, mask bits must be an integer")]
    CidrMask,
    /// The mask is too long.
    #[error("IPv{version} mask bits must be {} {bits}", if *version == 4 { "<" } else { "<=" })]
    CidrBits {
        /// 4 or 6.
        version: u8,
        /// The maximum mask length.
        bits: u8,
    },
    /// Not an address.
    #[error("Nonstandard IP address: {text}")]
    Address {
        /// The text that was found.
        text: String,
    },
    /// `**`.
    #[error("Consecutive wildcard characters at pos {at}")]
    WildcardPair {
        /// Zero-based character position of the second `*`.
        at: usize,
    },
    /// A backslash before anything but `*` and `\`.
    #[error("Invalid escape character at pos {at}")]
    WildcardEscape {
        /// Zero-based character position of the backslash.
        at: usize,
    },
    /// The pattern exceeds a complexity limit. EventBridge's text does not name the limit; [`Excess`] does.
    #[error(
        "Rule is too complex - try using fewer wildcard characters or fewer repeating character sequences after a wildcard character"
    )]
    Complex(Excess),
    /// `$or` has fewer than two objects.
    #[error("There must have at least 2 Objects for $or relationship.")]
    OrCount,
    /// `$or` with an object instead of an array.
    #[error("It must be an Array followed with $or.")]
    OrNotArray,
    /// `$or` has a member that is not an object.
    #[error("Only JSON Objects are allowed in array of $or relationship")]
    OrMember,
    /// An operator's name as a field inside `$or`.
    #[error("\"{name}\" is a reserved name and cannot be a field inside $or")]
    OrReserved {
        /// The name.
        name: String,
    },
}

/// A complexity limit that a pattern exceeds.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{} {what}, the limit is {limit}", describe_count(field, *found))]
pub struct Excess {
    /// The field's dotted path, or empty for the top level of the pattern.
    pub field: String,
    /// The thing being counted, as a plural noun.
    pub what: &'static str,
    /// The count reached when the check stopped.
    pub found: usize,
    /// The limit.
    pub limit: usize,
}

fn describe_count(field: &str, found: usize) -> String {
    if field.is_empty() { format!("the pattern has {found}") } else { format!("`{field}` has {found}") }
}

impl Invalid {
    /// Returns the exceeded limit, if this is a complexity error.
    #[must_use]
    pub const fn excess(&self) -> Option<&Excess> {
        match self {
            Self::Complex(excess) => Some(excess),
            _ => None,
        }
    }

    /// Attributes a complexity error to `path`, unless it already names a field.
    pub(crate) fn of_field(mut self, path: &Path) -> Self {
        if let Self::Complex(excess) = &mut self
            && excess.field.is_empty()
        {
            excess.field = explain::joined(path);
        }
        self
    }
}

/// An event that is not a JSON object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the event is not a JSON object: {why}")]
pub struct BadEvent {
    /// The parser's error message.
    pub why: String,
}

/// Matching needs too many comparisons of array elements, because the event has repeated keys or nested arrays.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the event's repeated keys and nested arrays need more than {limit} comparisons of array elements")]
pub struct TooManyCombinations {
    /// The limit.
    pub limit: usize,
}
