//! Finds what changes when the feature level rises: the outcomes of stored targets, sources and policies, and behavior.
//!
//! In: a view and an account.
//! Out: each change, with what to do about it.
//! Never: changes anything. Callers run it on a thread that may block.

mod affected;
mod effects;
mod entrances;
mod event_flow;
mod logs;
mod missing_principals;
mod policies;
mod targets;

use std::sync::Arc;

use bascule_api::admin::v1::OutcomeChange;
use bascule_ingress::routes::Feature;
use bascule_model::arn::Scope;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_statemachine::level::HIGHEST;
use bascule_view::View;

use self::effects::{EARLY_LEVELS, EFFECTS, Effect, LAST_EARLY_LEVEL, Note};

/// One account's state at two levels. They are the same if the cluster already has the highest.
pub(crate) struct Comparison<'a> {
    pub(crate) features: &'static [Feature],
    pub(crate) before: &'a View,
    pub(crate) after: &'a View,
    pub(crate) account: AccountId,
    pub(crate) now: Millis,
}

impl Comparison<'_> {
    fn scope(&self) -> Option<Scope> {
        self.before.cluster.as_ref().map(|cluster| cluster.scope.of_account(self.account))
    }

    fn notes(&self, note: &Note) -> impl Iterator<Item = OutcomeChange> {
        let (change, remedy) = (note.change, note.remedy);
        let of = move |arn| OutcomeChange { arn, change: change.to_owned(), remedy: remedy.to_owned() };
        (note.affects)(self).into_iter().map(of)
    }
}

/// Finds the outcomes that differ. It also runs at the highest level, where cluster settings can still change them.
type Check = fn(&Comparison<'_>) -> Vec<OutcomeChange>;

/// What changes in one account. Both lists are sorted by ARN.
#[derive(Default)]
pub(crate) struct Changes {
    pub(crate) outcomes: Vec<OutcomeChange>,
    pub(crate) behavior: Vec<OutcomeChange>,
}

pub(crate) fn changes(features: &'static [Feature], before: &View, account: AccountId, now: Millis) -> Changes {
    let mut after = before.clone();
    if let Some(cluster) = &mut after.cluster {
        Arc::make_mut(cluster).level = HIGHEST;
    }
    let (comparison, mut all) = (Comparison { features, before, after: &after, account, now }, Changes::default());
    if before.cluster.as_ref().is_some_and(|cluster| cluster.level < LAST_EARLY_LEVEL) {
        all.behavior.extend(comparison.notes(&EARLY_LEVELS));
    }
    for (feature, effects) in EFFECTS {
        for effect in *effects {
            match effect {
                Effect::Outcome(check) => all.outcomes.extend(check(&comparison)),
                Effect::Behavior(_) if before.has(*feature) => {}
                Effect::Behavior(note) => all.behavior.extend(comparison.notes(note)),
            }
        }
    }
    for list in [&mut all.outcomes, &mut all.behavior] {
        list.sort_by(|one, other| (&one.arn, &one.change).cmp(&(&other.arn, &other.change)));
        list.dedup();
    }
    all
}
