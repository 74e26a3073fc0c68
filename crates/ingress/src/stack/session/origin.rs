//! Ties a role session to the user or provider that started it, through any chain of roles.

use serde::{Deserialize, Serialize};

use bascule_authz::{Caller, UnknownPrincipal};
use bascule_model::identity::Identity;
use bascule_model::name::AccountId;
use bascule_model::uid::Uid;
use bascule_view::iam_index::IamIndex;

use super::Claims;

/// What a session came from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Origin {
    /// The uid of the user or OpenID Connect provider.
    uid: u64,
    /// The access key with which the user started the first session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The uid of each earlier role in the chain, and when its first session there was issued.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    roles: Vec<(u64, u64)>,
}

impl Origin {
    fn check(&self, iam: &IamIndex, bearer: Option<&Identity>) -> Result<(), UnknownPrincipal> {
        let require_open = |account: AccountId| match iam.account(account).is_some_and(|it| it.closed) {
            true => Err(UnknownPrincipal::Closed(account)),
            false => Ok(()),
        };
        let uid = Uid(self.uid);
        let account = match bearer {
            Some(identity) => iam.user_of(identity).filter(|user| user.uid == uid).map(|user| user.account),
            None => iam.user_by_uid(uid).map(|user| user.account).or_else(|| iam.provider_account(uid)),
        };
        require_open(account.ok_or(UnknownPrincipal::OriginGone)?)?;
        self.roles.iter().try_for_each(|(role, issued_ms)| {
            let role = iam.role_by_uid(Uid(*role)).ok_or(UnknownPrincipal::OriginGone)?;
            if role.sessions_revoked_before.is_some_and(|revoked| *issued_ms < revoked.0) {
                return Err(UnknownPrincipal::Revoked);
            }
            require_open(role.account)
        })
    }
}

impl Claims {
    /// Resolves the session, unless it or its origin has ended. `bearer` is the identity that the token is bound to.
    pub(crate) fn resolve(&self, iam: &IamIndex, bearer: Option<&Identity>) -> Result<Caller, UnknownPrincipal> {
        let caller = Caller::of_session(iam, &self.session())?;
        self.origin.iter().try_for_each(|origin| origin.check(iam, bearer))?;
        Ok(caller)
    }

    /// The account of the user who started the session's chain.
    #[must_use]
    pub fn origin_account(&self, iam: &IamIndex) -> Option<AccountId> {
        iam.user_by_uid(Uid(self.origin.as_ref()?.uid)).map(|user| user.account)
    }

    /// Ties a first session to a user or provider.
    pub(crate) fn started_by(self, uid: Uid, access_key: Option<&str>) -> Self {
        Self {
            origin: Some(Box::new(Origin { uid: uid.0, key: access_key.map(str::to_owned), roles: Vec::new() })),
            ..self
        }
    }

    /// Ties a session to the one that assumed its role. It cannot outlast that one if the origin is unknown, or if the
    /// access key no longer works: otherwise a stolen session could renew itself forever.
    pub(crate) fn chained_from(mut self, parent: &Self, iam: &IamIndex) -> Self {
        let is_active = |id: &str| iam.access_key(id).is_some_and(|(_, key)| key.active);
        if !parent.origin.as_ref().is_some_and(|origin| origin.key.as_deref().is_none_or(is_active)) {
            self.expires_ms = self.expires_ms.min(parent.expires_ms);
        }
        self.origin.clone_from(&parent.origin);
        if let Some(origin) = &mut self.origin
            && origin.roles.iter().all(|(role, _)| *role != parent.role_uid)
        {
            origin.roles.push((parent.role_uid, parent.issued_ms));
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_without_an_origin_has_the_released_format() {
        let text = r#"{"role":"r","role_uid":1,"name":"n","issued_ms":2,"expires_ms":3,"tags":{},"policy":"","source_identity":""}"#;
        assert_eq!(serde_json::to_string(&serde_json::from_str::<Claims>(text).unwrap()).unwrap(), text);
    }

    #[test]
    fn only_a_session_with_a_working_origin_can_be_extended() {
        let until = |expires_ms| Claims { expires_ms, ..Claims::default() };
        for (first, expected) in [
            (until(10), 10),
            (until(10).started_by(Uid(1), Some("AKIADELETED")), 10),
            (until(10).started_by(Uid(1), None), 99),
        ] {
            let last = (11..100).fold(first, |parent, end| until(end).chained_from(&parent, &IamIndex::default()));
            assert_eq!(last.expires_ms, expected);
            assert!(last.origin.is_none_or(|origin| origin.roles.len() == 1), "renewals must not enlarge the token");
        }
    }
}
