//! What kind of policy a document is, and in which version of the policy language it is written.

use std::fmt;

/// The kind of a policy, which determines the elements it may contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum DocumentKind {
    /// Attached to a user, group or role.
    Identity,
    /// Attached to a bus, archive, registry or queue.
    Resource,
    /// Defines who may assume a role.
    Trust,
    /// Service control policy: the maximum permissions of principals in an organization's accounts.
    Scp,
    /// Resource control policy: the maximum permissions on resources in an organization's accounts.
    Rcp,
    /// Permissions boundary of a user or role.
    Boundary,
    /// Passed when a session is created.
    Session,
}

impl DocumentKind {
    /// Every kind.
    pub const ALL: [Self; 7] =
        [Self::Identity, Self::Resource, Self::Trust, Self::Scp, Self::Rcp, Self::Boundary, Self::Session];

    /// Returns the kind's name for messages.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::Resource => "resource",
            Self::Trust => "role trust",
            Self::Scp => "service control",
            Self::Rcp => "resource control",
            Self::Boundary => "permissions boundary",
            Self::Session => "session",
        }
    }

    /// Returns whether missing parts of a resource ARN default to `*`.
    #[must_use]
    pub const fn completes_arns(self) -> bool {
        matches!(self, Self::Identity | Self::Boundary)
    }

    /// Returns whether statements of this kind name principals.
    #[must_use]
    pub const fn names_principals(self) -> bool {
        matches!(self, Self::Resource | Self::Trust | Self::Rcp)
    }
}

impl fmt::Display for DocumentKind {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.label())
    }
}

/// Version of the policy language: `reference_policies_elements_version`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LanguageVersion {
    /// Does not support variables. This is the default.
    V2008,
    /// Supports variables.
    V2012,
}
