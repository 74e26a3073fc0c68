//! Keeps a node whose view lags from telling callers that the cluster lacks a feature. They would not retry.

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_ports::cluster::Cluster;

use crate::errors;

/// Returns the feature level whose absence caused the refusal, if that is its cause.
fn needed_level(refusal: &Refusal) -> Option<u32> {
    refusal.metadata.get("needed_level").filter(|_| refusal.reason == Reason::FeatureNotReady)?.parse().ok()
}

/// Whether the refusal holds at the level that the control group's leader has `confirmed`, if it could be asked.
fn holds(needed: u32, confirmed: Option<u32>) -> bool {
    confirmed.is_some_and(|level| level < needed)
}

/// Replaces a refusal for a missing feature by one that callers retry, unless the leader confirms it.
pub(super) async fn confirm(cluster: &dyn Cluster, refusal: &mut Refusal) {
    let Some(needed) = needed_level(refusal) else { return };
    if !holds(needed, cluster.confirmed_level().await.ok()) {
        *refusal = errors::stale();
    }
}

#[cfg(test)]
mod tests {
    use bascule_statemachine::ports::propose::ProposeError;

    use super::*;

    #[test]
    fn missing_feature_is_final_only_if_the_leader_confirms_it() {
        let refusal = errors::proposal_error(&ProposeError::FeatureNotReady { level: 1, needed: 2, older: Vec::new() });
        assert_eq!((needed_level(&refusal), needed_level(&errors::stale())), (Some(2), None));
        for (confirmed, expected) in [(Some(1), true), (Some(2), false), (Some(3), false), (None, false)] {
            assert_eq!(holds(2, confirmed), expected, "{confirmed:?}");
        }
    }
}
