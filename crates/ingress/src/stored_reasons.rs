//! Rewords the rejection reasons of the control state machine for callers.
//!
//! The state machine stores these texts in its saved replies to requests. All builds must store the same bytes, so the
//! texts cannot be changed there.

use bascule_model::fault::Fault;

/// The start of a stored reason, and what callers see instead.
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

pub(crate) fn reword(mut fault: Fault) -> Fault {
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
