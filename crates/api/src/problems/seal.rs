//! The lines of the cluster's status about the nodes' seals.

use crate::admin::v1::NodeSeal;
use crate::time::millis;

/// Describes a seal that would stop the node's next start, now or once an old key version is retired.
#[must_use]
pub fn problem(it: &NodeSeal) -> Option<String> {
    let NodeSeal { node_id, unseal_error, rewrap_error, .. } = it;
    let text = if !unseal_error.is_empty() {
        format!("node {node_id} could not open its seal again: {unseal_error}. Do not restart it")
    } else if !rewrap_error.is_empty() {
        format!("node {node_id} cannot rewrap its seal: {rewrap_error}. Do not retire a version of its key")
    } else {
        return None;
    };
    Some(format!("{text} until this is corrected (docs/troubleshooting.md#seal-fails)"))
}

/// Says when a node last checked its seal, and with what result.
#[must_use]
pub fn summary(it: &NodeSeal) -> String {
    let Some(time) = it.check_time.as_ref().and_then(millis) else {
        return format!("node {}: the seal has not been checked since the node started", it.node_id);
    };
    let result = if it.unseal_error.is_empty() { "opens" } else { "does not open" };
    format!("node {}: the seal {result} (checked at {})", it.node_id, time.rfc3339_seconds())
}

#[cfg(test)]
mod tests {
    use bascule_model::time::Millis;

    use super::*;
    use crate::time::timestamp;

    #[test]
    fn only_a_check_that_passed_says_that_the_seal_opens() {
        for (is_checked, unseal_error, rewrap_error, says, start) in [
            (false, "", "", "has not been checked", None),
            (true, "", "", "the seal opens (checked at 1970-01-01T00:00:01Z)", None),
            (true, "why", "", "does not open", Some("node 2 could not open its seal again: why. Do not restart")),
            (true, "", "why", "the seal opens", Some("node 2 cannot rewrap its seal: why. Do not retire")),
        ] {
            let seal = NodeSeal {
                node_id: 2,
                check_time: is_checked.then(|| timestamp(Millis(1_000))),
                unseal_error: unseal_error.to_owned(),
                rewrap_error: rewrap_error.to_owned(),
            };
            assert!(summary(&seal).contains(says), "{seal:?}");
            let found = problem(&seal);
            assert_eq!(found.is_some(), start.is_some(), "{seal:?}");
            assert!(found.unwrap_or_default().starts_with(start.unwrap_or_default()), "{seal:?}");
        }
    }
}
