//! The sentences that released builds store for reasons that now have a code. They must never change.

use crate::control::refusal_code::RefusalCode;

/// Returns the sentence to store while the cluster may have such builds. New codes have none.
pub(super) fn sentence(code: RefusalCode) -> Option<&'static str> {
    SENTENCES.iter().find(|(of, _)| *of == code).map(|(_, sentence)| *sentence)
}

const SENTENCES: [(RefusalCode, &str); 10] = [
    (RefusalCode::AccountManages, "can't be closed since it manages the organization."),
    (RefusalCode::AccountClosed, "is closed."),
    (RefusalCode::BusHasRules, "can't be deleted since it has rules."),
    (RefusalCode::BusInUse, "can't be deleted since it is used by {} `{}`: delete that first"),
    (RefusalCode::MembershipChanged, "got another node meanwhile, or one changed its state: try again."),
    (RefusalCode::VersionIsDefault, "can't be deleted since it is in force."),
    (RefusalCode::ResourceInUse, "is used by {} `{}`: delete that or change it first"),
    (RefusalCode::RuleHasTargets, "can't be deleted since it has targets."),
    (RefusalCode::UserHasAccessKeys, "can't be deleted since it has `{}` access keys."),
    (RefusalCode::NodeRemoved, "is gone."),
];
