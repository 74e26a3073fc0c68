//! An authorization decision, with the layer, policy and statement that caused it.

use std::fmt;

use crate::policy::Policy;

/// An authorization decision.
#[derive(Debug, Clone, Copy)]
#[must_use]
pub enum Decision<'a> {
    /// The request is allowed.
    Allowed(Grant<'a>),
    /// The request is denied.
    Denied(Denial<'a>),
}

impl Decision<'_> {
    /// Returns whether the request is allowed.
    #[must_use]
    pub const fn is_allowed(&self) -> bool {
        matches!(self, Self::Allowed(_))
    }
}

/// The statements that allow a request.
#[derive(Debug, Clone, Copy)]
pub struct Grant<'a> {
    /// The allowing identity policy statement, if one was needed. The root user needs none.
    pub identity: Option<StatementRef<'a>>,
    /// The allowing resource policy statement, if any.
    pub resource: Option<StatementRef<'a>>,
}

/// The reason for a denial.
#[derive(Debug, Clone, Copy)]
pub enum Denial<'a> {
    /// A statement denies.
    Explicit(StatementRef<'a>),
    /// A `Deny` statement might apply but cannot be evaluated.
    Indeterminate(StatementRef<'a>),
    /// A policy cannot be parsed or is of the wrong kind for its layer.
    Unusable {
        /// The policy's layer.
        layer: Layer,
        /// The unusable policy.
        policy: &'a Policy,
    },
    /// A required layer has no statement that allows the request.
    Implicit {
        /// The layer without an allow.
        layer: Layer,
        /// For control policies: the level that lacks an allow, counted from the organization root.
        level: Option<usize>,
    },
}

/// A layer of policy evaluation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Layer {
    /// Service control policies of the caller's account.
    Scp,
    /// Resource control policies of the resource's account.
    Rcp,
    /// The resource's policies, including a role's trust policy.
    Resource,
    /// Policies of the caller.
    Identity,
    /// The caller's permissions boundary.
    Boundary,
    /// Policies of the caller's session.
    Session,
}

impl Layer {
    /// Returns whether the layer belongs to the resource's account instead of the caller's.
    #[must_use]
    pub const fn is_of_resource(self) -> bool {
        matches!(self, Self::Rcp | Self::Resource)
    }

    /// Returns the layer's name for messages.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Scp => "service control policy",
            Self::Rcp => "resource control policy",
            Self::Resource => "resource policy",
            Self::Identity => "identity policy",
            Self::Boundary => "permissions boundary",
            Self::Session => "session policy",
        }
    }
}

impl fmt::Display for Layer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.label())
    }
}

/// One statement of one policy.
#[derive(Debug, Clone, Copy)]
pub struct StatementRef<'a> {
    /// The policy's layer.
    pub layer: Layer,
    /// The policy.
    pub policy: &'a Policy,
    /// The zero-based index of the statement.
    pub statement: usize,
}

impl<'a> StatementRef<'a> {
    /// The statement's `Sid`, if it has one.
    #[must_use]
    pub fn sid(&self) -> Option<&'a str> {
        self.policy.statements().get(self.statement)?.sid()
    }
}

impl fmt::Display for StatementRef<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.sid() {
            Some(sid) => write!(out, "statement `{sid}` of {} `{}`", self.layer, self.policy.name()),
            None => write!(out, "statement {} of {} `{}`", self.statement, self.layer, self.policy.name()),
        }
    }
}

impl fmt::Display for Denial<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Explicit(source) => write!(out, "denied by {source}"),
            Self::Indeterminate(source) => write!(out, "denied because {source} is a Deny that cannot be evaluated"),
            Self::Unusable { layer, policy } => {
                write!(out, "denied because {layer} `{}` cannot be evaluated", policy.name())
            }
            Self::Implicit { layer, level: Some(level) } => write!(out, "no {layer} of level {level} allows it"),
            Self::Implicit { layer, level: None } => write!(out, "no {layer} allows it"),
        }
    }
}

impl fmt::Display for Decision<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Denied(denial) => denial.fmt(out),
            Self::Allowed(Grant { identity: Some(one), resource: Some(other) }) => {
                write!(out, "allowed by {one} and {other}")
            }
            Self::Allowed(
                Grant { identity: Some(one), resource: None } | Grant { identity: None, resource: Some(one) },
            ) => {
                write!(out, "allowed by {one}")
            }
            Self::Allowed(Grant { identity: None, resource: None }) => {
                out.write_str("allowed because the caller is the root user")
            }
        }
    }
}
