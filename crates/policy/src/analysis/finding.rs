//! The results of an analysis as they are reported to users.

use crate::analysis::answer::{Answer, Undecided};
use crate::analysis::example::Example;
use crate::lint::LintCode;

/// The kind of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Code {
    /// A principal of the account can perform the action.
    Allowed,
    /// The policy admits callers that it does not name.
    Public,
    /// The policy admits callers from outside the organization.
    OutsideOrganization,
    /// The policy admits another account.
    OtherAccount,
    /// The policy admits senders in another region.
    OtherRegion,
    /// A custom bus has no policy.
    NoPolicy,
    /// A setting that new clusters have is off.
    OpenSetting,
    /// A change allows a request.
    NewAccess,
    /// A change stops denying a request, which other policies can then allow.
    DenyRemoved,
    /// No request satisfies a statement.
    NeverApplies,
    /// All requests that a statement allows are denied by the same policy.
    AlwaysDenied,
    /// A permission was not used.
    Unused,
    /// A principal can do more by passing a role to a target.
    Escalation,
    /// A finding of the linter.
    Lint(LintCode),
}

impl Code {
    /// Returns the name used in API responses.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Allowed => "ALLOWED",
            Self::Public => "PUBLIC_ACCESS",
            Self::OutsideOrganization => "OUTSIDE_ORGANIZATION",
            Self::OtherAccount => "OTHER_ACCOUNT",
            Self::OtherRegion => "OTHER_REGION",
            Self::NoPolicy => "NO_POLICY",
            Self::OpenSetting => "OPEN_SETTING",
            Self::NewAccess => "NEW_ACCESS",
            Self::DenyRemoved => "DENY_REMOVED",
            Self::NeverApplies => "NEVER_APPLIES",
            Self::AlwaysDenied => "ALWAYS_DENIED",
            Self::Unused => "UNUSED_ACCESS",
            Self::Escalation => "PASS_ROLE_ESCALATION",
            Self::Lint(code) => code.name(),
        }
    }
}

/// Something that an analysis showed, or could not rule out.
#[derive(Debug, Clone)]
pub struct Finding {
    /// The kind of finding.
    pub code: Code,
    /// Whether it was neither shown nor ruled out.
    pub undecided: bool,
    /// The location in the policy, or empty.
    pub place: String,
    /// A human-readable explanation.
    pub message: String,
    /// Requests that show it.
    pub examples: Vec<Example>,
}

impl Finding {
    /// A finding that holds.
    #[must_use]
    pub fn new(code: Code, message: impl Into<String>, examples: Vec<Example>) -> Self {
        Self { code, undecided: false, place: String::new(), message: message.into(), examples }
    }

    /// Reports that `claim` was not decided.
    #[must_use]
    pub fn undecided(code: Code, claim: &str, reason: &Undecided) -> Self {
        Self { undecided: true, ..Self::new(code, format!("cannot decide whether {claim}: {reason}"), Vec::new()) }
    }

    /// Reports `claim` unless the answer rules it out.
    #[must_use]
    pub fn of(code: Code, claim: &str, answer: Answer) -> Option<Self> {
        match answer {
            Answer::Yes(example) => Some(Self::new(code, claim, vec![*example])),
            Answer::No => None,
            Answer::Undecided(reason) => Some(Self::undecided(code, claim, &reason)),
        }
    }
}
