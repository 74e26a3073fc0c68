//! Supplies the bearer tokens of a target: from an OAuth server, of the rule's role, or stored in the connection.

use std::sync::Arc;

use parking_lot::Mutex;

use bascule_model::ambient::PortFuture;
use bascule_model::connection::{Auth, Secret};
use bascule_model::name::AccountId;
use bascule_model::time::BootMillis;
use bascule_model::uid::Uid;
use bascule_view::Lane;

use crate::adapter::Tokens;
use crate::code::DeadLetterCode;
use crate::kind::TargetPorts;
use crate::limits::ROLE_TOKEN_REUSE_MS;
use crate::outcome::AttemptOutcome;
use crate::role_tokens::NO_ISSUER;

/// Issues the signed tokens of roles.
pub trait RoleTokens: Send + Sync {
    /// Returns a token of the role with which this target is invoked.
    fn issue<'a>(&'a self, lane: &'a Lane, audience: &'a str) -> PortFuture<'a, Result<Secret, AttemptOutcome>>;
}

/// The tokens of one target with one version of its connection.
pub(crate) struct TargetTokens {
    ports: Arc<TargetPorts>,
    lane: Arc<Lane>,
    /// The connection's uid and last change index, which key the cache of OAuth tokens.
    key: (Uid, u64),
    account: AccountId,
    auth: Auth,
    /// The last bearer token of the role, and when it was issued.
    of_role: Mutex<Option<(Secret, BootMillis)>>,
    /// Held while that token is issued, so that concurrent attempts get the same one.
    issuing: tokio::sync::Mutex<()>,
}

impl TargetTokens {
    pub(crate) fn new(
        ports: &Arc<TargetPorts>,
        lane: &Arc<Lane>,
        connection: &bascule_view::Connection,
        auth: Auth,
    ) -> Self {
        let key = (connection.uid, connection.changed_at.0);
        Self {
            ports: Arc::clone(ports),
            lane: Arc::clone(lane),
            key,
            account: connection.account,
            auth,
            of_role: Mutex::default(),
            issuing: tokio::sync::Mutex::default(),
        }
    }

    /// Reuses a token for a while, since a broker needs a new connection for each. A change of the role or of policies
    /// replaces the sink, and with it this token.
    async fn role_bearer(&self, audience: &str) -> Result<Secret, AttemptOutcome> {
        let _issuing = self.issuing.lock().await;
        let now = self.ports.clock.boot();
        let kept = self.of_role.lock().clone().filter(|(_, issued)| now.since(*issued) < ROLE_TOKEN_REUSE_MS);
        if let Some((token, _)) = kept {
            return Ok(token);
        }
        let token = self.role_token(audience).await?;
        *self.of_role.lock() = Some((token.clone(), now));
        Ok(token)
    }
}

impl Tokens for TargetTokens {
    fn role_token<'a>(&'a self, audience: &'a str) -> PortFuture<'a, Result<Secret, AttemptOutcome>> {
        match &self.ports.role_tokens {
            Some(issuer) => issuer.issue(&self.lane, audience),
            None => {
                let message = NO_ISSUER.to_owned();
                Box::pin(std::future::ready(Err(AttemptOutcome::failed(DeadLetterCode::FailedToAssumeRole, message))))
            }
        }
    }

    fn bearer(&self) -> PortFuture<'_, Result<Option<Secret>, AttemptOutcome>> {
        Box::pin(async move {
            let TargetPorts { oauth, clock, .. } = &*self.ports;
            Ok(match &self.auth {
                Auth::Oauth { endpoint, .. } => {
                    let http = self.ports.http_for(endpoint, self.account);
                    Some(Secret::new(oauth.token(&http, &**clock, self.account, self.key, &self.auth).await?))
                }
                Auth::RoleToken { audience } => Some(self.role_bearer(audience).await?),
                Auth::Token { token } => Some(token.clone()),
                _ => None,
            })
        })
    }

    fn rejected(&self) {
        self.ports.oauth.forget(self.key);
        *self.of_role.lock() = None;
    }
}
