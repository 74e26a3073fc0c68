//! Calls the API for a browser, with the credentials of its login.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use bascule_api::iam::v1::{AssumeRoleRequest, GetCallerIdentityRequest, GetCallerIdentityResponse};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_authz::web_identity::WebIdentity;
use bascule_model::identity::Identity;
use bascule_model::name::AccountId;
use bascule_pki::peer::TlsPeer;

use crate::audit::{self, CallAudit};
use crate::limits::CONSOLE_SESSION_LIMIT_SECONDS;
use crate::signed::{ApiRequest, SignedApi};
use crate::stack::{AuthenticatedPrincipal, ClientInfo, Incoming, SessionTokenError, Signer, Subject};

const DEADLINE: Duration = Duration::from_secs(10);

/// The credentials behind a session of the console. Every call checks them again, so a session can do nothing once
/// they are revoked or expire. Deserialize it only from what a node of the cluster has encrypted.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Login {
    pub(crate) origin: String,
    /// The unique id of who logged in with `peer`. A later user with that identity does not inherit the login.
    pub(crate) caller_id: String,
    /// The client certificate, if it was presented to this node.
    #[serde(skip)]
    pub peer: Option<Arc<TlsPeer>>,
    /// Its identity and serial number, in place of it. **The console must then check that it is still valid.**
    pub(crate) certified: Option<(String, Vec<u8>)>,
    pub(crate) signer: Option<Signer>,
    /// The encrypted session token of a role, in hexadecimal. Never logged.
    pub(crate) token: Option<String>,
}

impl Login {
    /// Acts as a user **without any credentials**. Only for `basculed dev`.
    #[must_use]
    pub fn of_dev_user(account: AccountId, name: &str) -> Self {
        let subject = Subject::DevUser { account: account.number(), name: name.to_owned() };
        Self::of_signer(Signer { subject, origin: name.to_owned(), expires_ms: None })
    }

    fn of_signer(signer: Signer) -> Self {
        let origin = signer.origin.clone();
        Self { origin, caller_id: String::new(), peer: None, certified: None, signer: Some(signer), token: None }
    }

    /// The certificate identity, user or web identity that the credentials derive from.
    #[must_use]
    pub fn origin(&self) -> &str {
        &self.origin
    }
}

/// The sender of a request to the console.
#[derive(Clone, Copy)]
pub struct Browser<'a> {
    /// Its connection.
    pub client: &'a ClientInfo,
    /// The name that it gives itself.
    pub user_agent: &'a str,
    /// The session loads a page again whose calls were recorded a short while ago. Successful reads are then only
    /// counted in the audit log. **Never take this from the request.**
    pub is_repeat: bool,
}

impl SignedApi {
    /// Authenticates, authorizes, validates, runs and records a request.
    ///
    /// # Errors
    /// The same as over gRPC.
    pub async fn call_for_browser<Q: ApiRequest>(
        &self,
        browser: Browser<'_>,
        login: &Login,
        request: Q,
    ) -> Result<Q::Response, Refusal> {
        let (audit, incoming) = self.start_call(browser, login);
        if browser.is_repeat {
            audit.mark_as_repeat();
        }
        audit.scope(self.routes.call(incoming.carrying(request))).await
    }

    /// Returns the login in the form that other nodes can use, which has no certificate.
    #[must_use]
    pub fn portable_login(&self, browser: Browser<'_>, login: &Login) -> Option<Login> {
        let Some(peer) = &login.peer else { return Some(login.clone()) };
        let client = ClientInfo { peer: login.peer.clone(), ..browser.client.clone() };
        let signer = login.signer.clone().or(Signer::of_certificate(&client, &self.services.sessions).ok()?);
        let identity = AuthenticatedPrincipal::of_client(&client).map(|it| it.to_string()).unwrap_or_default();
        Some(Login { peer: None, certified: Some((identity, peer.serial.clone())), signer, ..login.clone() })
    }

    fn start_call(&self, browser: Browser<'_>, login: &Login) -> (Arc<CallAudit>, Incoming<()>) {
        let Login { peer, certified, signer, token, .. } = login.clone();
        let (identity, serial) = certified.unwrap_or_default();
        let (certified, signer) = (Identity::parse(&identity).ok(), signer.map(Arc::new));
        let connection = match &peer {
            Some(peer) => browser.client.connection.with_certificate(Some(peer)),
            None => browser.client.connection.with_identity(certified.as_ref().map_or("", Identity::value), &serial),
        };
        let caller = ClientInfo { connection, peer, certified, signer, ..browser.client.clone() };
        let audit = caller.audit(self.stack.auditor(), browser.user_agent);
        let certified =
            AuthenticatedPrincipal::of_client(&caller).filter(|_| token.is_none() && caller.signer.is_none());
        let token = match certified.map(|it| it.resolve(&self.services.view_store.current().iam)) {
            Some(Ok(user)) if user.id() != login.caller_id => Err(SessionTokenError::OtherUser),
            _ => Ok(token.map(|token| hex::decode(token).unwrap_or_default())),
        };
        (audit, Incoming { caller, deadline: Ok(Some(DEADLINE)), token, request: () })
    }

    /// Runs an attempt to log in, and records it as `ConsoleLogin`.
    ///
    /// # Errors
    /// Fails if the attempt does, if its credentials are no longer valid, or if it cannot be recorded.
    pub async fn log_in(
        &self,
        browser: Browser<'_>,
        attempt: impl Future<Output = Result<Login, Refusal>>,
    ) -> Result<(Login, GetCallerIdentityResponse), Refusal> {
        let audit = browser.client.audit(self.stack.auditor(), browser.user_agent);
        audit.describe("bascule", "ConsoleLogin", "");
        let checked = async {
            let login = attempt.await?;
            audit::note(|facts| facts.set_origin(&login.origin));
            let identity = self.call_for_browser(browser, &login, GetCallerIdentityRequest {}).await?;
            if !identity.problem.is_empty() {
                return Err(Refusal::new(Reason::AccessDenied, identity.problem));
            }
            let account = AccountId::parse(&identity.account).ok();
            audit::note(|facts| facts.set_login(&identity.arn, account));
            Ok::<_, Refusal>((login, identity))
        };
        let result = audit.scope(checked).await;
        audit.finish_request(result.as_ref().err().map(|refusal| (refusal.reason, refusal.reason.name()))).await?;
        result
    }

    /// Starts a role session for the holder of a verified OpenID Connect token. It lasts as long as the role allows.
    ///
    /// # Errors
    /// As [`SignedApi::assume_role_with_web_identity`].
    pub fn login_with_web_identity(
        &self,
        client: &ClientInfo,
        identity: &WebIdentity,
        request: AssumeRoleRequest,
    ) -> Result<Login, Refusal> {
        let longest = self.view()?.iam.role_of(&request.role_arn).map_or(0, |role| role.max_session_s);
        let request = AssumeRoleRequest { duration_seconds: longest.min(CONSOLE_SESSION_LIMIT_SECONDS), ..request };
        let (claims, origin) = self.web_identity_session(client, identity, request)?;
        let expires_ms = Some(claims.expires_ms);
        Ok(Login::of_signer(Signer { subject: Subject::Role(claims), origin, expires_ms }))
    }
}
