//! The feature level: which commands, fields and behaviour all replicas of a cluster share.
//!
//! Replicas must store identical rows, and a build stops at an unknown command or field. New features therefore stay
//! disabled until all nodes support them and `RaiseLevel` is committed:
//!
//! | level | what it adds |
//! |---|---|
//! | 0 | everything that builds without levels do |
//! | 1 | `RaiseLevel` itself, and all commands and fields for which [`Kind::needs_level`] returns 1 |

use crate::codec::control::Kind;

/// The highest level that this build supports. It also supports all lower levels, for rolling upgrades.
pub const HIGHEST: u32 = 1;

impl Kind {
    /// The level that the cluster must have before this command is proposed.
    #[must_use]
    pub const fn needs_level(&self) -> u32 {
        match self {
            // The proposer has already checked that every node supports this command.
            Self::RaiseLevel(_) => 0,
            // Older builds assume that a rule's creator is the bus's account.
            Self::PutRule(rule) if rule.creator.is_some() => 1,
            Self::RevokeCertificates(_) => 1,
            Self::UpdateQueue(_) => 1,
            Self::PutResource(_) | Self::DeleteResource(_) => 1,
            Self::CreateQueue(queue) if queue.has_limit() => 1,
            _ => 0,
        }
    }
}
