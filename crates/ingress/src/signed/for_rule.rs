//! Calls the API as the role of a rule's target, through the same stack as any other call.

use std::sync::Arc;
use std::time::Duration;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_authz::target_authz;
use bascule_model::arn::Arn;

use crate::audit::Connection;
use crate::listener::{AbortSignal, DrainSignal};
use crate::signed::{ApiRequest, SignedApi};
use crate::stack::{Claims, ClientInfo, Incoming, Signer, Subject};

/// The `listener` in the audit records of these calls.
pub const RESPONSE_LISTENER: &str = "response";
const DEADLINE: Duration = Duration::from_secs(10);
/// Longer than the call, so that a small step of the clock does not end the session.
const SESSION_MS: u64 = 60_000;

/// On whose behalf a call is made. Its audit record shows all of this.
pub struct RuleSession<'a> {
    /// The rule, which becomes the caller's origin.
    pub rule: &'a Arn,
    /// The target's role.
    pub role: &'a Arn,
    /// The session's name.
    pub name: &'a str,
    /// What makes the call.
    pub user_agent: &'a str,
}

impl SignedApi {
    /// Authorizes, validates, runs and records a request in a new session of the role.
    ///
    /// # Errors
    /// [`Reason::AccessDenied`] if the role does not trust the events service for this rule. Otherwise as over gRPC.
    pub async fn call_for_rule<Q: ApiRequest>(&self, session: &RuleSession<'_>, request: Q) -> Result<(), Refusal> {
        let caller = self.client_for_rule(session)?;
        let audit = caller.audit(self.stack.auditor(), session.user_agent);
        let incoming = Incoming { caller, deadline: Ok(Some(DEADLINE)), token: Ok(None), request };
        audit.scope(self.routes.call(incoming)).await.map(drop)
    }

    fn client_for_rule(&self, session: &RuleSession<'_>) -> Result<ClientInfo, Refusal> {
        let (view, now) = (self.view()?, self.services.clock.wall());
        let denied = |why: String| Refusal::new(Reason::AccessDenied, why);
        target_authz::assumable(&view, session.rule, session.role, now).map_err(|no| denied(no.public_reason))?;
        let role = view.iam.role_of(&session.role.to_string());
        let role = role.ok_or_else(|| denied(format!("the role `{}` does not exist", session.role)))?;
        let subject = Subject::Role(Claims {
            role: role.arn.clone(),
            role_uid: role.uid.0,
            name: session.name.to_owned(),
            // As for other targets, revoking the role's sessions does not stop its rules.
            issued_ms: now.max(role.sessions_revoked_before.unwrap_or_default()).0,
            expires_ms: now.plus(SESSION_MS).0,
            ..Claims::default()
        });
        Ok(ClientInfo {
            connection: Connection::internal(RESPONSE_LISTENER, &session.rule.to_string()),
            peer: None,
            certified: None,
            aws: None,
            signer: Some(Arc::new(Signer { subject, origin: session.rule.to_string(), expires_ms: None })),
            from: None,
            abort: AbortSignal::default(),
            drain: DrainSignal::default(),
            share: Arc::default(),
        })
    }
}
