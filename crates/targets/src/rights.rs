//! Authorizes target invocations by passing each kind's action to `routing`.

use bascule_model::arn::Arn;
use bascule_model::time::Millis;
use bascule_routing::rights::Refused;
use bascule_routing::rights::invoking::{self, About, Leave};
use bascule_routing::view::{Lane, View};

use crate::kinds;

/// Returns which events may currently be delivered to the lane's target.
#[must_use]
pub fn leave(view: &View, lane: &Lane, now: Millis) -> Leave {
    match kinds::of(&lane.target.arn) {
        Some(kind) => invoking::leave(view, lane, kind.action(), now),
        None => Leave::Never(unknown(&lane.target.arn)),
    }
}

/// Authorizes delivering one event to the lane's target, or all events if `about` is `None`.
///
/// # Errors
/// Fails if the delivery is denied or the target kind is unknown.
pub fn deliverable(view: &View, lane: &Lane, about: Option<&About>, now: Millis) -> Result<(), Refused> {
    let kind = kinds::of(&lane.target.arn).ok_or_else(|| unknown(&lane.target.arn))?;
    invoking::deliverable(view, lane, kind.action(), about, now)
}

/// Like [`leave`], for a target that need not exist yet. Without a `role`, the events service acts as itself.
#[must_use]
pub fn foresee(view: &View, rule: &Arn, role: Option<&str>, target: &Arn, now: Millis) -> Leave {
    match kinds::of(target) {
        Some(kind) => invoking::foresee(view, rule, role, (kind.action(), target), now),
        None => Leave::Never(unknown(target)),
    }
}

/// Returns the denial for an unknown target kind, which a node with a newer build may have stored.
fn unknown(arn: &Arn) -> Refused {
    let why = format!(
        "this node's build does not support the target type of `{arn}`: install the build that the other \
             nodes run"
    );
    Refused { told: why.clone(), why }
}
