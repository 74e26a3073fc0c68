//! Runs a dispatcher's checks of targets whose attempts keep failing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot::{self, error::TryRecvError};

use bascule_authz::target_authz::acting_account;
use bascule_model::ambient::TaskKind;
use bascule_model::shares::{Lease, Pool};
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;
use bascule_view::View;

use crate::context::DeliveryContext;
use crate::delivery_state::GroupDeliveryState;
use crate::limits::{CHECKS_LIMIT_COUNT, PROBE_LIMIT_MS};

/// The checks in flight.
pub(crate) struct TargetChecks {
    by_target: BTreeMap<Uid, oneshot::Receiver<Option<DeadLetterCode>>>,
    slots: Pool,
}

impl Default for TargetChecks {
    fn default() -> Self {
        Self { by_target: BTreeMap::new(), slots: Pool::new(CHECKS_LIMIT_COUNT as u64) }
    }
}

impl TargetChecks {
    fn take_slot(&self, view: &View, target: Uid) -> Option<Lease> {
        self.slots.take(acting_account(view, view.lane(target)?), 1, view.sharing_accounts()).ok()
    }

    /// Reports the checks that have ended, and starts those that are due.
    pub(crate) fn advance(&mut self, context: &Arc<DeliveryContext>, state: &mut GroupDeliveryState, now: Millis) {
        self.by_target.retain(|target, running| match running.try_recv() {
            Err(TryRecvError::Empty) => true,
            ended => {
                state.checked(*target, ended.ok().flatten(), now);
                false
            }
        });
        for target in state.wants_checks(now) {
            let Some(slot) = self.take_slot(&context.view_store.current(), target) else { continue };
            self.by_target.entry(target).or_insert_with(|| {
                let ((done, running), shared) = (oneshot::channel(), Arc::clone(context));
                let work = async move {
                    let _slot = slot;
                    // The term may have ended by now.
                    let _ = done.send(check(&shared, target).await);
                };
                context.spawn.spawn(TaskKind::Attempt, Box::pin(work));
                running
            });
        }
    }
}

/// Returns the error code if the check ran and failed.
async fn check(context: &DeliveryContext, target: Uid) -> Option<DeadLetterCode> {
    let view = context.view_store.current();
    let lane = view.lane(target)?;
    let checked = tokio::time::timeout(Duration::from_millis(PROBE_LIMIT_MS), context.invokers.check(&view, lane));
    match checked.await.ok()?.err()? {
        AttemptOutcome::Failed { code, .. } | AttemptOutcome::Refused { code, .. } => Some(code),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sharing::tests::busy_and_quiet;

    #[test]
    fn one_accounts_checks_leave_room_for_that_of_another() {
        for accounts in [3, 1_000] {
            let (checks, (view, targets)) = (TargetChecks::default(), busy_and_quiet(accounts, CHECKS_LIMIT_COUNT));
            let slots: Vec<_> = targets.into_iter().map(|target| checks.take_slot(&view, target)).collect();
            assert!(matches!(slots[..], [Some(_), .., None, Some(_)]), "{accounts} accounts");
        }
    }
}
