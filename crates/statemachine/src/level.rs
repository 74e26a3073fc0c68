//! The feature level: which commands, fields and behaviour all replicas of a cluster share.
//!
//! Replicas must store identical rows, and a build stops at an unknown command or field. New features therefore stay
//! disabled until all nodes support them and `RaiseLevel` is committed:
//!
//! | level | what it adds |
//! |---|---|
//! | 0 | everything that builds without levels do |
//! | 1 | `RaiseLevel` itself, and all commands and fields for which [`Kind::needs_level`] returns 1 |

use bascule_model::schedule::Schedule;

use crate::codec::control::Kind;

/// The highest level that this build supports. It also supports all lower levels, for rolling upgrades.
pub const HIGHEST: u32 = 1;

impl Kind {
    /// The level that the cluster must have before this command is proposed.
    #[must_use]
    pub fn needs_level(&self) -> u32 {
        match self {
            // The proposer has already checked that every node supports this command.
            Self::RaiseLevel(_) => 0,
            // Older builds assume that a rule's creator is the bus's account.
            Self::PutRule(rule) if rule.creator.is_some() => 1,
            Self::RevokeCertificates(_) | Self::Rotate(_) | Self::AnchorAuditLog(_) => 1,
            Self::CreateBus(bus) if bus.audit_full_events => 1,
            Self::UpdateBus(bus) if bus.audit_full_events.is_some() => 1,
            Self::UpdateQueue(_) => 1,
            Self::PutResource(_) | Self::DeleteResource(_) => 1,
            Self::CreateQueue(queue) if queue.has_limit() || !queue.tags.is_empty() => 1,
            Self::CreateQueue(queue) if (queue.delay_s, queue.receive_wait_s, queue.max_message_bytes) != (0, 0, 0) => {
                1
            }
            Self::CreatePolicy(policy) if !policy.tags.is_empty() => 1,
            Self::TagPolicy(_) | Self::SetAccountSettings(_) => 1,
            Self::ChangeKey(_) | Self::SetDataKey(_) | Self::ReencryptSecret(_) => 1,
            // An older leader would never fire the rule.
            Self::PutRule(rule) if Schedule::parse(&rule.schedule).is_ok_and(|it| it.uses_extended_syntax()) => 1,
            _ => 0,
        }
    }
}
