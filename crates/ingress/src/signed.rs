//! The API for callers that authenticate with a request signature. Their calls pass through the same stack as gRPC calls.
//!
//! In: a key id, an optional session token, and a function that verifies the signature.
//! Out: a caller that can make API calls and get temporary credentials.
//! Never: an error that reveals whether a key exists.

mod browser;
mod emulator;
mod for_rule;
mod logouts;
mod role_certificate;
mod temporary;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::arn::Scope;
use bascule_model::name::AccountId;
use bascule_permissions::operation::{Operation, OperationRequest, Unary};
use bascule_routing::access_keys;
use bascule_view::View;

use crate::routes::{AnyRequest, Routes, refused};
use crate::services::Services;
use crate::stack::{
    Answer, AnyAnswer, AuthenticatedPrincipal, AwsOperation, Claims, ClientInfo, Incoming, Signer, Stack, Subject,
};
use crate::{audit, errors, sessions};

pub use browser::{Browser, Login};
pub use for_rule::{RESPONSE_LISTENER, RuleSession};
pub use role_certificate::RoleCertificate;
pub use temporary::{RoleCredentials, TemporaryCredentials};

/// Verified in place of the secret of an unknown key, so that both cases do the same work. The result is discarded.
const DECOY_SECRET: &str = "0000000000000000000000000000000000000000";

/// A unary request of the API.
pub trait ApiRequest: OperationRequest<Form = Unary> {}

impl<Q: OperationRequest<Form = Unary>> ApiRequest for Q {}

/// Authenticates the callers of the HTTPS listener.
pub struct SignedApi {
    routes: Arc<Routes>,
    sessions: sessions::Handlers,
    stack: Arc<Stack>,
    services: Services,
    /// Only the emulator uses it.
    last_fired_ms: AtomicU64,
}

impl SignedApi {
    /// Uses the node's stack, and so shares its limits with gRPC.
    #[must_use]
    pub fn new(stack: &Arc<Stack>, services: &Services) -> Arc<Self> {
        Arc::new(Self {
            routes: Routes::shared(stack, services),
            sessions: sessions::Handlers::new(stack, services),
            stack: Arc::clone(stack),
            services: services.clone(),
            last_fired_ms: AtomicU64::new(0),
        })
    }

    /// The recorded deliveries, if this node is the emulator.
    #[must_use]
    pub fn recorder(&self) -> Option<&bascule_targets::recorder::Recorder> {
        self.services.recorder.as_deref()
    }

    /// The current view.
    ///
    /// # Errors
    /// [`Reason::StaleView`], because a stale view may contain revoked keys.
    pub fn view(&self) -> Result<Arc<View>, Refusal> {
        let store = &self.services.view_store;
        // The caller is not authenticated yet, so the message names no nodes.
        let message = "This node cannot reach a majority of the cluster. Try another node, or try again later.";
        store.freshness().check(self.services.clock.boot()).map_err(|_| Refusal::new(Reason::StaleView, message))?;
        Ok(store.current())
    }

    /// The accounts that share the node. Unlike [`Self::view`], this also works without a majority.
    #[must_use]
    pub fn sharing_accounts(&self) -> bascule_model::shares::Accounts {
        self.services.view_store.current().sharing_accounts()
    }

    /// Whether some signature could be valid for these credentials. The caller must not learn the answer.
    #[must_use]
    pub fn knows(&self, key_id: &str, session_token: Option<&str>) -> bool {
        match session_token {
            Some(token) => self.decrypt_token(key_id, token).is_some(),
            None => self.services.view_store.current().iam.access_key(key_id).is_some_and(|(_, key)| key.active),
        }
    }

    /// Authenticates a signed request. `verify` says whether a secret access key produces the request's signature.
    ///
    /// # Errors
    /// [`invalid_credentials`]. Only after a correct signature: [`Reason::CredentialsExpired`], or
    /// [`Reason::AccessDenied`] for a revoked session or a closed account.
    pub async fn authenticate(
        self: &Arc<Self>,
        client: &ClientInfo,
        key_id: &str,
        session_token: Option<&str>,
        verify: impl FnOnce(&str) -> bool,
    ) -> Result<SignedCaller, Refusal> {
        let view = self.view()?;
        let found = match session_token {
            Some(token) => {
                self.await_record_of(token).await;
                self.decrypt_token(key_id, token)
            }
            None => {
                let key = access_keys::decrypt(&self.services.crypto, &view, key_id).await;
                let key = key.map_err(|error| errors::crypto_error(&error))?.filter(|key| key.active);
                let subject = Subject::AccessKey(key_id.to_owned());
                key.map(|key| (Signer { subject, origin: key.user.arn.clone(), expires_ms: None }, key.secret))
            }
        };
        let verified = verify(found.as_ref().map_or(DECOY_SECRET, |(_, secret)| secret.reveal()));
        let (signer, _) = found.filter(|_| verified).ok_or_else(invalid_credentials)?;
        audit::note(|facts| facts.set_origin(&signer.origin));
        signer.check_validity(self.services.clock.wall())?;
        self.caller(&view, client, Some(signer))
    }

    /// Authenticates an unsigned request by the connection's client certificate.
    ///
    /// # Errors
    /// [`Reason::Unauthenticated`], or [`Reason::AccessDenied`] if no user has the certificate's identity.
    pub fn authenticate_certificate(self: &Arc<Self>, client: &ClientInfo) -> Result<SignedCaller, Refusal> {
        self.caller(&*self.view()?, client, None)
    }

    /// Acts as a user of the cluster's account **without any credentials**. Only for `basculed dev`.
    ///
    /// # Errors
    /// [`Reason::AccessDenied`] if the user does not exist.
    pub fn impersonate_user(self: &Arc<Self>, client: &ClientInfo, name: &str) -> Result<SignedCaller, Refusal> {
        let view = self.view()?;
        let account = Services::cluster(&view)?.scope.account().number();
        let subject = Subject::DevUser { account, name: name.to_owned() };
        self.caller(&view, client, Some(Signer { subject, origin: name.to_owned(), expires_ms: None }))
    }

    /// Acts as a role **without any credentials**. Only for `basculed dev`.
    ///
    /// # Errors
    /// [`Reason::AccessDenied`] if the role does not exist or its account is closed.
    pub fn impersonate_role(
        self: &Arc<Self>,
        client: &ClientInfo,
        account: AccountId,
        name: &str,
    ) -> Result<SignedCaller, Refusal> {
        let view = self.view()?;
        let missing = || Refusal::new(Reason::AccessDenied, format!("account {account} has no role `{name}`"));
        let role = view.iam.role(account, name).ok_or_else(missing)?;
        let subject = Subject::Role(Claims {
            role: role.arn.clone(),
            role_uid: role.uid.0,
            name: "dev".to_owned(),
            issued_ms: self.services.clock.wall().0,
            expires_ms: u64::MAX,
            ..Claims::default()
        });
        self.caller(&view, client, Some(Signer { subject, origin: role.arn.clone(), expires_ms: None }))
    }

    fn caller(
        self: &Arc<Self>,
        view: &View,
        client: &ClientInfo,
        signer: Option<Signer>,
    ) -> Result<SignedCaller, Refusal> {
        let signer = signer.map(Arc::new);
        let principal = match &signer {
            Some(signer) => AuthenticatedPrincipal::signed(signer),
            None => match Signer::of_certificate(client, &self.services.sessions)? {
                Some(certified) => AuthenticatedPrincipal::signed(&Arc::new(certified)),
                None => AuthenticatedPrincipal::of_client(client).ok_or_else(invalid_credentials)?,
            },
        };
        let resolved = principal.resolve(&view.iam);
        principal.note(resolved.as_ref().ok());
        let resolved = resolved.map_err(|error| Refusal::new(Reason::AccessDenied, error.to_string()))?;
        let scope = Services::cluster(view)?.scope.of_account(resolved.account().ok_or_else(invalid_credentials)?);
        Ok(SignedCaller { api: Arc::clone(self), client: ClientInfo { signer, ..client.clone() }, scope })
    }
}

/// The one error for an unknown key, an inactive key, an invalid token and a wrong signature. It does not reveal which keys exist.
#[must_use]
pub fn invalid_credentials() -> Refusal {
    let message = "The security token included in the request is invalid, or the signature does not match. \
                   Check the access key ID, the secret access key and the session token.";
    Refusal::new(Reason::Unauthenticated, message)
}

/// An authenticated caller. Each call is authorized separately.
pub struct SignedCaller {
    api: Arc<SignedApi>,
    client: ClientInfo,
    scope: Scope,
}

impl SignedCaller {
    /// The cluster's partition and region, with the caller's account.
    #[must_use]
    pub const fn scope(&self) -> &Scope {
        &self.scope
    }

    /// The user or web identity that the credentials derive from; empty for a client certificate.
    #[must_use]
    pub fn origin(&self) -> &str {
        self.client.signer.as_ref().map_or("", |signer| &signer.origin)
    }

    /// Returns the same caller, with calls that are decided as parts of `operation`.
    #[must_use]
    pub fn performing(&self, operation: AwsOperation) -> Self {
        let client = ClientInfo { aws: Some(Arc::new(operation)), ..self.client.clone() };
        Self { api: Arc::clone(&self.api), client, scope: self.scope.clone() }
    }

    /// Authorizes, validates and runs a request. It fails as it would over gRPC.
    pub fn call<Q: ApiRequest>(&self, request: Q, deadline: Duration) -> Answer<'_, Q> {
        Answer::new(self.call_any(Q::OPERATION, Box::new(request), deadline))
    }

    fn call_any(&self, operation: Operation, request: AnyRequest, deadline: Duration) -> AnyAnswer<'_> {
        match self.admit(operation, deadline) {
            Ok(incoming) => self.api.routes.call_any(operation, incoming, request),
            Err(refusal) => refused(refusal),
        }
    }

    fn admit(&self, operation: Operation, deadline: Duration) -> Result<Incoming<()>, Refusal> {
        let action = operation.action();
        let is_user_session = |signer: &Signer| signer.expires_ms.is_some() && signer.role_session().is_none();
        // Otherwise a stolen session could create an access key that outlives it.
        if action.starts_with("iam:") && self.client.signer.as_deref().is_some_and(is_user_session) {
            let message =
                format!("Credentials from GetSessionToken cannot call {action}. Use the access key or a role.");
            return Err(Refusal::new(Reason::AccessDenied, message));
        }
        Ok(self.incoming((), deadline))
    }

    /// Waits until this node's view includes every committed change, and returns its control index.
    ///
    /// # Errors
    /// The node cannot reach a majority, or does not catch up within `deadline`.
    pub async fn await_current_view(&self, deadline: Duration) -> Result<u64, Refusal> {
        let view =
            tokio::time::timeout(deadline, self.api.services.view(false)).await.map_err(|_| errors::stale())??;
        Ok(view.index.0)
    }

    fn incoming<Q>(&self, request: Q, deadline: Duration) -> Incoming<Q> {
        Incoming { caller: self.client.clone(), deadline: Ok(Some(deadline)), token: Ok(None), request }
    }
}
