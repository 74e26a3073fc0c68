//! The limits of this crate. Limits that come from AWS name their documentation page.

use crate::kind::DocumentKind;

/// Maximum size of a managed policy or permissions boundary, excluding whitespace (`reference_iam-quotas`).
pub const MANAGED_LIMIT_CHARS: usize = 6_144;
/// Maximum size of a role trust policy (`reference_iam-quotas`).
pub const TRUST_LIMIT_CHARS: usize = 2_048;
/// Maximum size of a session policy (`API_AssumeRole`).
pub const SESSION_LIMIT_CHARS: usize = 2_048;
/// Maximum size of a service or resource control policy, including whitespace (`orgs_reference_limits`,
/// `orgs_manage_policies_scps_syntax`).
pub const CONTROL_LIMIT_CHARS: usize = 5_120;
/// Maximum size of a bus policy (`eb-quota`), also used for other resource policies.
pub const RESOURCE_LIMIT_CHARS: usize = 10_240;
/// Maximum size of any document, including whitespace. It applies even if a character quota is raised.
pub const DOCUMENT_LIMIT_BYTES: usize = 1_048_576;
/// Maximum number of statements in a policy.
pub const STATEMENTS_LIMIT_COUNT: usize = 4_096;
/// Maximum JSON nesting depth. A valid policy needs at most six levels.
pub const DOCUMENT_LIMIT_DEPTH: usize = 8;
/// Maximum length of a string in a policy.
pub const TEXT_LIMIT_BYTES: usize = 2_048;
/// Maximum number of variables in one string.
pub const VARIABLES_LIMIT_COUNT: usize = 8;
/// Maximum length of a request value in wildcard matching. A longer value cannot be evaluated.
pub const WILDCARD_VALUE_LIMIT_BYTES: usize = 2_048;
/// The step budget of one decision, enough for any single pattern and value. Comparisons beyond it are indeterminate.
pub const DECISION_LIMIT_STEPS: usize = 1_200_000;
/// Maximum length of a condition key.
pub const KEY_LIMIT_CHARS: usize = 256;
/// Maximum length of a statement id. AWS's user guides contain ids of 70 characters, although `API_PutPermission`
/// allows only 64.
pub const SID_LIMIT_CHARS: usize = 128;
/// Maximum number of lint findings reported for one policy.
pub const FINDINGS_LIMIT_COUNT: usize = 50;
/// Maximum length of a value quoted in an error.
pub const REPEATED_VALUE_MAX_CHARS: usize = 96;
/// The step budget for analyzing one policy or principal.
pub const ANALYSIS_LIMIT_STEPS: usize = 20_000_000;
/// The part of that budget for covering the patterns of one key. Beyond it, the key is analyzed inexactly.
pub const ANALYSIS_PATTERN_LIMIT_STEPS: usize = 2_000_000;
/// Maximum number of unknown keys that one question depends on.
pub const ANALYSIS_LIMIT_DEPTH: usize = 256;
/// How many combinations of values are tried for policy variables.
pub const ANALYSIS_LIMIT_ATTEMPTS: usize = 12;
/// Maximum size of an analyzed policy, excluding whitespace.
pub const ANALYSIS_LIMIT_CHARS: usize = 20_480;

const _: () = assert!(WILDCARD_VALUE_LIMIT_BYTES >= 1_600, "an ARN has up to 1,600 characters");
// The worst case is a pattern half as long as the value that almost matches at every position.
const _: () = assert!(DECISION_LIMIT_STEPS > WILDCARD_VALUE_LIMIT_BYTES / 2 * (WILDCARD_VALUE_LIMIT_BYTES / 2 + 64));
const _: () = assert!(RESOURCE_LIMIT_CHARS <= DOCUMENT_LIMIT_BYTES);

/// Returns the default character limit for a policy of `kind`.
#[must_use]
pub const fn document_limit_chars(kind: DocumentKind) -> usize {
    match kind {
        DocumentKind::Identity | DocumentKind::Boundary => MANAGED_LIMIT_CHARS,
        DocumentKind::Resource => RESOURCE_LIMIT_CHARS,
        DocumentKind::Trust => TRUST_LIMIT_CHARS,
        DocumentKind::Scp | DocumentKind::Rcp => CONTROL_LIMIT_CHARS,
        DocumentKind::Session => SESSION_LIMIT_CHARS,
    }
}
