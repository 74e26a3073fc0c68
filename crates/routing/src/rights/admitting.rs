//! Explains to a resource's owner why a principal of another account is allowed or denied.
//!
//! In: a view, the principal's ARN, attributes supplied by the owner, and an action on the owner's resource.
//! Out: the outcome of the owner's own statements, and whether the other account allows the action.
//! Never: revealing the other account's policies, tags or organization path, or whether a principal exists that the
//! resource does not allow.

use std::sync::{Arc, LazyLock};

use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_policy::explain::{Explanation, explain};
use bascule_policy::{Decision, Kind, Layers, Policy, decide};

use crate::rights::{Caller, Place, Question, Refused, Who, with};
use crate::shipped;
use crate::view::View;

/// Name of the sessions that are simulated.
pub const SIMULATED_SESSION: &str = "simulation";

/// A principal of another account.
#[derive(Debug)]
pub struct Outsider {
    account: AccountId,
    /// The principal as the resource's owner knows it: the ARN and the supplied attributes.
    known: Caller,
    /// The real principal, if it exists.
    real: Option<Caller>,
}

/// Principal attributes supplied by the resource's owner, who cannot see the real ones.
#[derive(Debug, Clone, Default)]
pub struct Said {
    /// `aws:PrincipalTag/…`, by the tag's key.
    pub tags: Vec<(String, String)>,
    /// `aws:PrincipalOrgPaths`; empty if not supplied.
    pub path: String,
}

impl Outsider {
    /// Returns `None` unless `arn` is a user or role ARN.
    #[must_use]
    pub fn of(view: &View, arn: &str, said: Said, now: Millis) -> Option<Self> {
        let parsed = Arn::parse("PolicySourceArn", arn).ok().filter(|parsed| parsed.service() == "iam")?;
        let account = parsed.account()?;
        let (kind, path) = parsed.resource().split_once('/')?;
        let name = path.rsplit('/').next().filter(|name| !name.is_empty())?;
        let realm = &view.realm;
        let (who, real) = match kind {
            "user" => {
                let user = realm.user(account, name).filter(|user| user.arn == arn);
                let who = Who::User { arn: arn.to_owned(), name: name.to_owned() };
                (who, user.and_then(|user| Caller::of_user(realm, user).ok()))
            }
            "role" => {
                let partition = parsed.partition();
                let session_arn = format!("arn:{partition}:sts::{account}:assumed-role/{name}/{SIMULATED_SESSION}");
                let who = Who::Session { role_arn: arn.to_owned(), session_arn, issued: now };
                let role = realm.role_of(arn);
                (who, role.and_then(|role| Caller::of_role(realm, role, SIMULATED_SESSION, now).ok()))
            }
            _ => return None,
        };
        // Treat every account as a member of the organization, so that its existence is not revealed.
        let place = realm.organization().map(|all| Place { organization: all.id.clone(), path: said.path });
        let known = Caller {
            who,
            account: Some(account),
            place,
            tags: said.tags,
            identity: shipped::administrator().into(),
            ..Caller::events()
        };
        Some(Self { account, known, real })
    }

    /// Explains the parts of the decision that the owner may see. `tell` converts the explanation into the result.
    pub fn why<T>(
        &self,
        view: &View,
        question: &Question<'_>,
        tell: impl FnOnce(&Explanation<'_>, Result<String, Refused>) -> T,
    ) -> T {
        // Drop the supplied keys, which could be used to probe the other account's conditions.
        let plain = Question { keys: &[], tags: &[], ..*question };
        let (account, is_let) = (self.account, self.real.as_ref().is_some_and(|real| is_let(view, real, &plain)));
        with(view, &self.known, question, |request, layers| {
            let mut explanation = explain(request, layers);
            explanation.statements.retain(|considered| considered.source.layer.is_of_resource());
            let told = match &explanation.decision {
                Decision::Denied(denial) => Err(denial.to_string()),
                Decision::Allowed(grant) => {
                    let by = grant.resource.map_or_else(|| "this account".to_owned(), |source| source.to_string());
                    match is_let {
                        true => Ok(format!("allowed by {by}, and by account `{account}`")),
                        false => Err(format!(
                            "{by} allows it, but account `{account}` does not: its policies must allow it as well, and the principal must exist"
                        )),
                    }
                }
            };
            tell(&explanation, told.map_err(|why| Refused { told: why.clone(), why }))
        })
    }
}

/// Whether the principal's own account allows the request, assuming that the resource does.
fn is_let(view: &View, real: &Caller, question: &Question<'_>) -> bool {
    static OPEN: LazyLock<Arc<Policy>> = LazyLock::new(|| {
        let text =
            r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"*","Resource":"*"}}"#;
        Arc::new(Policy::parse(Kind::Resource, "", text).unwrap_or_else(|_| Policy::unreadable(Kind::Resource, "")))
    });
    let open = [Arc::clone(&OPEN)];
    with(view, real, question, |request, layers| {
        let own = Layers { rcps: &[], resource: &open, ..*layers };
        decide(request, &own).is_allowed()
    })
}

#[cfg(test)]
mod tests;
