//! How much a permission asks of the policies: an `Allow`, or only that no `Deny` applies.
//!
//! A check that a later release adds asks only that no `Deny` applies, because the call's own action stands for the
//! `Allow`. No action stands for the key of events. So new clusters require an `Allow` for that key, and upgraded
//! clusters require it when their operator says so.

use bascule_statemachine::level::Feature;
use bascule_view::View;

/// What the policies must say for a permission to be granted.
///
/// The weaker kinds are for permissions that earlier releases did not check. A policy that worked there has no `Allow`
/// for them, and must keep working.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Requirement {
    /// No `Deny` is meant for the caller. For what a role or the service does for it: see `caller_deny`.
    NoCallerDeny,
    /// No `Deny` applies, and the key of the resource's events needs no `Allow` either. For the checks since level 4.
    OnlyNoDeny,
    /// No `Deny` applies. Another permission of the same call supplies the `Allow`.
    NoDeny,
    /// `Allow` if the cluster requires read access, and otherwise `NoDeny`.
    AllowIfStrict,
    /// An `Allow` applies, and no `Deny`.
    #[default]
    Allow,
}

impl Requirement {
    /// Whether the permission is checked at all. Old and new nodes must decide alike during an upgrade.
    pub(super) fn applies(self, view: &View) -> bool {
        match self {
            Self::Allow => true,
            Self::OnlyNoDeny => view.has(Feature::DenyCoversCopies),
            _ => view.has(Feature::DenyEverywhere),
        }
    }

    pub(super) fn needs_allow(self, view: &View) -> bool {
        match self {
            Self::NoCallerDeny | Self::OnlyNoDeny | Self::NoDeny => false,
            Self::AllowIfStrict => is_strict(view),
            Self::Allow => true,
        }
    }

    /// The requirement on what protects the resource's events, such as its key. No other permission stands for that.
    pub(super) fn for_content(self) -> Self {
        if self == Self::OnlyNoDeny { self } else { self.max(Self::AllowIfStrict) }
    }
}

const fn is_strict(view: &View) -> bool {
    view.settings().require_read_access
}
