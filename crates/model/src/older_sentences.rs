//! The only module that reads our own error messages: those of older nodes, and those that were stored without a cause.
//!
//! These sentences are in released programs and on disks, so rewording a message never changes them here.

use crate::cause::Cause;
use crate::fault::Fault;

/// Words in the messages of the releases up to 0.3.0, which send no cause. The first that matches counts.
const CAUSES: &[(&str, Cause)] = &[
    ("can't be deleted since it has rules.", Cause::BusHasRules),
    ("can't be deleted since it is used by archive", Cause::BusHasArchive),
    ("can't be deleted since it is used by", Cause::BusInUse),
    ("already has this", Cause::UniqueKeyTaken),
    ("claims the same AWS account", Cause::ClaimTaken),
    (": enable it first", Cause::KeyDisabled),
    ("cannot be assumed", Cause::RoleNotAssumable),
    ("is region-only", Cause::RegionOnly),
    ("There is no link to", Cause::NoLink),
    ("No connection reaches", Cause::NoConnection),
    ("the link to", Cause::NotInLink),
    ("does not have this setting", Cause::UnknownSetting),
    ("has no such version", Cause::NoSchemaVersion),
    ("cannot read the schema as JSON", Cause::SchemaNotJson),
    ("must be an Ed25519 public key", Cause::PartnerKeyForm),
    ("JSON", Cause::NotJson),
];

/// Returns the cause that was sent with a message, or else the one that its words have in an older node.
#[must_use]
pub fn cause(name: &str, message: &str) -> Option<Cause> {
    match name {
        "" => CAUSES.iter().find(|(words, _)| message.contains(words)).map(|(_, cause)| *cause),
        _ => Cause::from_name(name),
    }
}

/// Returns why a call was denied. An audit record has that only as the end of its message.
#[must_use]
pub fn why_denied(message: &str) -> Option<&str> {
    message.split_once("`: ").map(|(_, why)| why)
}

/// The start of a reason that the control state machine stores in its replies, and what callers see instead.
const REWORDED: &[(&str, &str)] = &[
    ("it must be there, sealed", "it is required and must be encrypted"),
    ("it must be there", "it is required"),
    ("its kind must be there", "its type is required"),
    ("its resource must be there and have no white space", "its resource must not be empty or contain whitespace"),
    (
        "it must be a URI of visible ASCII that is no SPIFFE id",
        "it must be a URI in visible ASCII, and not a SPIFFE ID",
    ),
    ("it must be a policy of identities", "it must be an identity policy, not a control policy"),
    ("it must be a shipped policy", "it must be a built-in policy"),
    ("it must be of its kind", "it does not match the given identity type"),
    ("it is no kind of target that can be invoked here", "unknown target type"),
    ("each id may stand there once", "each id may appear only once"),
    ("each may stand there once", "each may appear only once"),
    ("a control policy has none", "a control policy cannot have one"),
    ("can't be deleted since it is in force.", "is the default version. Make another one the default, then delete it."),
    ("can't be detached from anything.", "is always attached and cannot be detached."),
    ("can't go since it is to have", "cannot be removed yet because it is still assigned to"),
    ("is gone.", "was removed from the cluster."),
];

/// Rewords a stored reason. All builds must store the same bytes, so the state machine cannot do that itself.
#[must_use]
pub fn reword(mut fault: Fault) -> Fault {
    if let Fault::Invalid { reason, .. } | Fault::InvalidState { reason, .. } = &mut fault
        && let Some((stored, shown)) = REWORDED.iter().find(|(stored, _)| reason.starts_with(stored))
    {
        reason.replace_range(..stored.len(), shown);
    }
    fault
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_count_only_without_a_cause() {
        for (name, message, expected) in [
            ("", "can't be deleted since it is used by archive `a`: delete that first", Some(Cause::BusHasArchive)),
            ("", "can't be deleted since it is used by discoverer `d`: delete that first", Some(Cause::BusInUse)),
            ("", "There is no link to the region r. If the bus is in AWS: No connection reaches", Some(Cause::NoLink)),
            ("", "is closed.", None),
            ("NO_LINK", "is region-only", Some(Cause::NoLink)),
            ("NEWER", "is region-only", None),
        ] {
            assert_eq!(cause(name, message), expected, "{name} {message}");
        }
    }

    #[test]
    fn only_the_start_of_the_reason_is_replaced() {
        for (stored, shown) in [
            ("it must be there", "it is required"),
            (
                "it must be a shipped policy, or one of account `1`",
                "it must be a built-in policy, or one of account `1`",
            ),
            ("`it must be there` is not a name", "`it must be there` is not a name"),
        ] {
            assert_eq!(reword(Fault::invalid("Name", stored, stored)), Fault::invalid("Name", shown, stored));
        }
    }
}
