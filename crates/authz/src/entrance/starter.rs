//! Stores who starts a replay or a move task, so that a later `Deny` treats the task as it would that caller.
//!
//! The task keeps the tags and address of the call, but not its session policies. Deleting the user stops nothing.

use bascule_model::arn::Arn;
use bascule_model::time::Millis;
use bascule_statemachine::codec::control::Pair;
use bascule_statemachine::codec::starter::Starter;
use bascule_statemachine::level::Feature;
use bascule_view::View;

use super::{Sender, SenderKind, member};
use crate::{Caller, CallerKind};

const SOURCE_IDENTITY: &str = "aws:SourceIdentity";

impl Sender {
    /// Returns the stored form of a caller, if the cluster's level has one.
    #[must_use]
    pub fn to_starter(&self, view: &View) -> Option<Starter> {
        let caller = &self.caller;
        let (role_arn, issued_ms) = match &caller.who {
            CallerKind::Session { role_arn, issued, .. } => (role_arn.clone(), issued.0),
            _ => Default::default(),
        };
        let source_identity = caller.keys.iter().find(|(key, _)| *key == SOURCE_IDENTITY);
        view.has(Feature::DenyEverywhere).then(|| Starter {
            arn: caller.arn().to_owned(),
            id: caller.id.clone(),
            role_arn,
            issued_ms,
            source_identity: source_identity.map(|(_, value)| value.clone()).unwrap_or_default(),
            tags: caller.tags.iter().cloned().map(|(name, value)| Pair { name, value }).collect(),
            address: self.from.map(|address| address.to_string()).unwrap_or_default(),
        })
    }

    /// A task from before starters were stored keeps the service as its principal.
    pub(super) fn started_by(self, view: &View, starter: Option<&Starter>) -> Self {
        match starter.and_then(|starter| Some((resolve(view, starter)?, starter.address.parse().ok()))) {
            Some((caller, from)) => Self { caller, from, kind: SenderKind::Caller, ..self },
            None => self,
        }
    }
}

/// A starter has today's policies of its user or role, or none if that was deleted.
fn resolve(view: &View, starter: &Starter) -> Option<Caller> {
    let (iam, arn, issued) = (&view.iam, starter.arn.clone(), Millis(starter.issued_ms));
    let (account, name) = (Arn::parse("Arn", &arn).ok()?.account()?, starter.arn.rsplit('/').next()?);
    let (who, current) = if starter.role_arn.is_empty() {
        let user = iam.user(account, name).and_then(|user| Caller::of_user(iam, user).ok());
        (CallerKind::User { arn, name: name.to_owned() }, user)
    } else {
        let session = iam.role_of(&starter.role_arn).and_then(|role| Caller::of_role(iam, role, name, issued).ok());
        (CallerKind::Session { role_arn: starter.role_arn.clone(), session_arn: arn, issued }, session)
    };
    let source_identity = Some(&starter.source_identity).filter(|it| !it.is_empty());
    Some(Caller {
        id: starter.id.clone(),
        tags: starter.tags.iter().map(|tag| (tag.name.clone(), tag.value.clone())).collect(),
        keys: source_identity.map(|it| (SOURCE_IDENTITY, it.clone())).into_iter().collect(),
        ..current.filter(|it| it.id == starter.id).unwrap_or_else(|| member(view, account, who))
    })
}
