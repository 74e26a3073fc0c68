//! Policy validation errors, each with its location, the value found and what is allowed.

use crate::kind::DocumentKind;

/// The reason why a policy is invalid. Paths look like `Statement[0].Condition.StringEquals.aws:SourceArn[1]`, and long
/// values are truncated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPolicy {
    /// The document is not valid JSON.
    #[error("policy is not valid JSON at byte `{at}`: {reason}")]
    Json {
        /// Offset in bytes.
        at: usize,
        /// The syntax error.
        reason: &'static str,
    },
    /// The policy exceeds a size limit.
    #[error("{kind} policy has `{found}` {unit}, the limit is {limit}")]
    TooLarge {
        /// The policy kind.
        kind: DocumentKind,
        /// The actual size.
        found: usize,
        /// The unit: `bytes`, `characters` or `statements`.
        unit: &'static str,
        /// The maximum size.
        limit: usize,
    },
    /// Objects or arrays are nested too deeply.
    #[error("policy nests deeper than {limit} at byte `{at}`")]
    TooDeep {
        /// Offset in bytes.
        at: usize,
        /// The limit.
        limit: usize,
    },
    /// An element appears twice.
    #[error("{path}: `{element}` appears twice")]
    Repeated {
        /// The location in the document.
        path: String,
        /// The duplicate element.
        element: String,
    },
    /// An element or operator is unknown.
    #[error("{path}: `{element}` is not one of {known}")]
    Unknown {
        /// The location in the document.
        path: String,
        /// The unknown name.
        element: String,
        /// The allowed names.
        known: &'static str,
    },
    /// A required element is missing.
    #[error("{path}: `{element}` is missing")]
    Missing {
        /// The location in the document.
        path: String,
        /// The missing element.
        element: &'static str,
    },
    /// An element is not allowed in this kind of policy or statement.
    #[error("{path}: `{element}` is not allowed in {place}")]
    Misplaced {
        /// The location in the document.
        path: String,
        /// The element.
        element: &'static str,
        /// The kind of policy or statement that forbids it.
        place: String,
    },
    /// A value is invalid.
    #[error("{path}: `{found}` is invalid: {reason}")]
    Value {
        /// The location in the document.
        path: String,
        /// The value.
        found: String,
        /// The violated rule.
        reason: String,
    },
}
