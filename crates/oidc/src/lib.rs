//! Verifies OpenID Connect tokens, for the AWS endpoint and the console.
//!
//! In: a token from an unauthenticated client, and the providers that accounts have registered.
//! Out: the identity that the token proves.
//! Never: deciding what that identity may do, or using a key or URL that the token names.

mod issuer_keys;
mod jwt;
pub mod kubernetes;
mod limits;
pub mod provider;
pub mod user_info;

use std::sync::Arc;

use bascule_api::fields;
use bascule_api::iam::v1::CreateOidcProviderRequest;
use bascule_api::status::Refusal;
pub use bascule_authz::web_identity::WebIdentity;
use bascule_egress::Http;
use bascule_model::ambient::{Clock, Spawn};
use bascule_model::name::AccountId;
use bascule_view::View;

use crate::issuer_keys::IssuerKeys;
use crate::jwt::{KeySet, WebToken, untrusted};
use crate::kubernetes::KubernetesApi;

/// The kind of resource that registers a provider in an account.
pub const PROVIDER_KIND: &str = "oidc-provider";

/// Why a token proves no identity.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The token is malformed, or not from a registered provider.
    #[error("The web identity token {0}.")]
    Invalid(String),
    /// The token was valid earlier.
    #[error("The web identity token has expired. Get a new one.")]
    Expired,
    /// The provider's keys are not available.
    #[error("Cannot get the keys of the identity provider. The node's log has the cause.")]
    NoKeys,
    /// The node does not know the current providers.
    #[error("{}", .0.message)]
    NoView(Box<Refusal>),
}

/// Verifies tokens, and caches the keys of their issuers.
pub struct Verifier {
    keys: IssuerKeys,
    clock: Arc<dyn Clock>,
}

impl Verifier {
    /// Downloads keys with `http`.
    #[must_use]
    pub fn new(http: Arc<Http>, clock: Arc<dyn Clock>, spawn: Arc<dyn Spawn>) -> Self {
        Self { keys: IssuerKeys::new(http, Arc::clone(&clock), spawn), clock }
    }

    /// Gets the keys of the node's own Kubernetes cluster from this API.
    #[must_use]
    pub fn with_kubernetes(mut self, api: Option<KubernetesApi>) -> Self {
        self.keys.kubernetes = api;
        self
    }

    /// Verifies a token against the providers of `account`. `view` returns the current view.
    ///
    /// # Errors
    /// Fails unless a registered provider issued the token to one of its clients, and it is valid now.
    pub async fn verify(
        &self,
        token: &str,
        account: AccountId,
        view: impl Fn() -> Result<Arc<View>, Refusal>,
    ) -> Result<WebIdentity, Error> {
        let token = WebToken::parse(token)?;
        let name = token.provider()?;
        let registered = || -> Result<CreateOidcProviderRequest, Error> {
            let view = view().map_err(|refusal| Error::NoView(Box::new(refusal)))?;
            let provider = view.resource(PROVIDER_KIND, account, name).ok_or_else(untrusted)?;
            fields::decode(&provider.spec).map_err(|_| untrusted())
        };
        let has_own_keys = !registered()?.jwks.is_empty();
        let downloaded = if has_own_keys { None } else { self.keys.get(account, name, &token).await };
        // The provider may have been changed or deleted during the download.
        let provider = registered()?;
        let keys = match provider.jwks.as_str() {
            "" => downloaded,
            jwks => serde_json::from_str(jwks).ok().and_then(|document| KeySet::parse(&document)).map(Arc::new),
        };
        token.verify(&*keys.ok_or(Error::NoKeys)?, &provider.client_ids, self.clock.wall())
    }
}
