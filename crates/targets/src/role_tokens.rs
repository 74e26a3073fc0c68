//! Issues the OpenID Connect tokens with which a target is invoked as its role.
//!
//! In: a target and an audience; the signing keys from the view.
//! Out: a new token for each request, or with a signer for each minute; the public keys; the command that adds a key.
//! Never: a token for a role that may not invoke the target, or a private key that is stored or sent unwrapped.
//!
//! The default is ES256. AWS and the common libraries accept it, and signing is cheap enough for a new token in each
//! webhook request. AWS does not accept Ed25519. Signing keys are random: a key derived from the root key would change
//! whenever a node is removed, and break verifiers that use static files.
//!
//! A token needs no `Allow` of its own. It is useful only where its role is trusted, and passing the role to the target
//! was authorized.

pub mod documents;
mod recent;
pub mod rotation;
pub mod schedule;

use std::sync::Arc;

use bytes::Bytes;
use serde_json::json;

use bascule_authz::target_authz::{self, DeliveryPermission};
use bascule_keyring::key_store::StoreError;
use bascule_keyring::provider::WrappedKey;
use bascule_keyring::secret::KeyId;
pub use bascule_keyring::token_key::Algorithm;
use bascule_keyring::token_key::{TokenKey, WrappedTokenKey};
use bascule_model::ambient::{Clock, PortFuture};
use bascule_model::connection::Secret;
use bascule_model::fault::Fault;
use bascule_model::id::ClusterId;
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::Command;
use bascule_statemachine::codec::control::token_keys::{KIND, NAME, StoredTokenKey, TokenKeys};
use bascule_statemachine::control::topology::Cluster;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::propose::{ControlChange, Propose};
use bascule_view::store::ViewStore;
use bascule_view::{Lane, View};

use crate::authorization;
use crate::code::DeadLetterCode;
use crate::limits::{ROLE_TOKEN_EARLY_SECONDS, ROLE_TOKEN_LIFETIME_SECONDS};
use crate::outcome::AttemptOutcome;
use crate::role_tokens::recent::RecentTokens;
use crate::role_tokens::rotation::KeyMaker;
use crate::tokens::RoleTokens;

/// The message for a node without an issuer.
pub const NO_ISSUER: &str = "this node issues no role tokens. An operator must set `delivery.token_issuer` on every \
                             node to the URL at which the public keys are published, and restart the nodes";

/// Why the keys cannot be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// The request cannot be carried out.
    #[error(transparent)]
    Refused(#[from] Fault),
    /// A problem of this node or the cluster, which may be temporary.
    #[error("the keys of role tokens are not available: {0}")]
    Unavailable(String),
    /// The provider that holds the key failed.
    #[error(transparent)]
    Signer(StoreError),
}

fn unavailable(why: impl ToString) -> KeysError {
    KeysError::Unavailable(why.to_string())
}

/// The node services that an issuer needs.
pub struct IssuerPorts {
    /// Provides the current view.
    pub views: Arc<ViewStore>,
    /// Makes keys, and has what opens them.
    pub keys: KeyMaker,
    /// Stores the first key.
    pub propose: Arc<dyn Propose>,
    /// Time.
    pub clock: Arc<dyn Clock>,
}

/// A node's issuer of role tokens.
pub struct TokenIssuer {
    url: String,
    ports: IssuerPorts,
    /// The key that signed last.
    unwrapped: parking_lot::Mutex<Option<Arc<TokenKey>>>,
    recent: RecentTokens,
    /// Held while the first key is stored, so that a burst of requests makes one proposal. It keeps the key for
    /// the next attempt, so that requests without a login cannot fill a signer with keys.
    creating: tokio::sync::Mutex<Option<StoredTokenKey>>,
}

/// Returns the stored keys and the control index of their last change, which is zero if there are none.
///
/// # Errors
/// Fails below the feature level of role tokens, or if the keys cannot be decoded.
pub fn stored_keys(view: &View) -> Result<(Vec<StoredTokenKey>, u64), KeysError> {
    let Some(row) = view.resource(KIND, cluster(view)?.scope.account(), NAME) else { return Ok((Vec::new(), 0)) };
    Ok((codec::decode::<TokenKeys>(&row.spec).map_err(unavailable)?.keys, row.changed_at))
}

fn cluster(view: &View) -> Result<&Cluster, KeysError> {
    let cluster = view.cluster.as_deref().filter(|cluster| cluster.has(Feature::RoleTokens));
    cluster.ok_or_else(|| unavailable("they need feature level 2; finish the upgrade"))
}

impl TokenIssuer {
    /// Creates the issuer with this URL, which [`documents::check_url`] has accepted.
    #[must_use]
    pub fn new(url: String, ports: IssuerPorts) -> Self {
        Self {
            url,
            ports,
            unwrapped: parking_lot::Mutex::default(),
            recent: RecentTokens::default(),
            creating: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the `iss` of its tokens.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the keys that are published now. The first call in a cluster creates one.
    ///
    /// # Errors
    /// Fails if the view is stale, since a key may have been revoked, or if the first key cannot be stored.
    pub async fn published(&self) -> Result<Vec<StoredTokenKey>, KeysError> {
        let IssuerPorts { views, clock, .. } = &self.ports;
        views.freshness().check(clock.boot()).map_err(unavailable)?;
        let mut keys = stored_keys(&views.current())?.0;
        if keys.is_empty() {
            keys = Box::pin(self.create_first()).await?;
        }
        Ok(schedule::published(&keys, clock.wall()).to_vec())
    }

    async fn create_first(&self) -> Result<Vec<StoredTokenKey>, KeysError> {
        let mut candidate = self.creating.lock().await;
        let mut view = self.ports.views.current();
        if stored_keys(&view)?.0.is_empty() {
            let signer = rotation::signer(&view);
            let key = match candidate.take().filter(|key| !signer.is_empty() && key.signer == signer) {
                Some(key) => key,
                None => self.ports.keys.make(&view, signer, None).await?,
            };
            let kind = rotation::add_key(&view, candidate.insert(key).clone(), None, self.ports.clock.wall())?;
            let (account, kind) = (cluster(&view)?.scope.account().number(), Some(kind));
            let command = Command { account, kind, ..Command::default() };
            let change = ControlChange { command, record: Bytes::new(), only_in_term: None };
            // The command is refused if another node was faster. That node's key is then in the view.
            let reply = self.ports.propose.control(change).await.map_err(unavailable)?;
            view = self.ports.views.reached(reply.index).await.unwrap_or(view);
        }
        let keys = stored_keys(&view)?.0;
        if keys.is_empty() { Err(unavailable("the first key is not stored yet; try again")) } else { Ok(keys) }
    }

    /// Returns what makes new keys.
    #[must_use]
    pub const fn key_maker(&self) -> &KeyMaker {
        &self.ports.keys
    }

    async fn sign(&self, view: &View, stored: &StoredTokenKey, message: &[u8]) -> Result<Vec<u8>, KeysError> {
        match documents::external(stored) {
            Some(key) => self.ports.keys.signers.sign(&key, message).await.map_err(KeysError::Signer),
            None => self.open(cluster(view)?.id, stored)?.sign(message).map_err(unavailable),
        }
    }

    fn open(&self, cluster: ClusterId, stored: &StoredTokenKey) -> Result<Arc<TokenKey>, KeysError> {
        let mut unwrapped = self.unwrapped.lock();
        if let Some(key) = unwrapped.as_ref().filter(|key| key.id().as_bytes()[..] == stored.key_id[..]) {
            return Ok(Arc::clone(key));
        }
        let parts = KeyId::from_slice(&stored.key_id).zip(WrappedKey::new(stored.wrapped.to_vec()));
        let (id, wrapped) = parts.ok_or_else(|| unavailable("the signing key is malformed"))?;
        let (public, rsa_private) = (stored.public.to_vec(), stored.rsa_private.to_vec());
        let key = WrappedTokenKey { id, public, wrapped, rsa_private }.open(cluster, &*self.ports.keys.root);
        Ok(Arc::clone(unwrapped.insert(Arc::new(key.map_err(unavailable)?))))
    }

    async fn token(&self, lane: &Lane, audience: &str) -> Result<Secret, AttemptOutcome> {
        let keys = self.published().await.map_err(AttemptOutcome::internal)?;
        let (view, now) = (self.ports.views.current(), self.ports.clock.wall());
        // The token goes where the caller's version of the target says, so it must not be for a newer version's role.
        let lane = view
            .lane(lane.uid)
            .filter(|current| current.target == lane.target)
            .ok_or_else(AttemptOutcome::interrupted)?;
        let denied = |why: String| AttemptOutcome::failed(DeadLetterCode::NoPermissions, why);
        if let DeliveryPermission::Never(denial) = authorization::permission(&view, lane, now) {
            return Err(denied(denial.public_reason));
        }
        let role = target_authz::authorize_token(&view, lane, audience, now).map_err(|no| denied(no.public_reason))?;
        let rule = target_authz::rule_arn(&view, lane).ok_or(AttemptOutcome::Cancelled)?;
        let (id, seconds) =
            (KeyId::generate(&*self.ports.keys.entropy).map_err(AttemptOutcome::internal)?, now.0 / 1_000);
        let claims = json!({
            "iss": self.url,
            "sub": role,
            "role_id": view.iam.role_of(&role).map(|role| format!("{:016x}", role.uid.0)),
            "aud": audience,
            "iat": seconds,
            "nbf": seconds.saturating_sub(ROLE_TOKEN_EARLY_SECONDS),
            "exp": seconds + ROLE_TOKEN_LIFETIME_SECONDS,
            "jti": id.to_string(),
            "account": rule.account().unwrap_or_default().to_string(),
            "rule": rule.to_string(),
            "target": lane.target.arn.to_string(),
        });
        let stored = keys.get(schedule::signing(&keys, now)).ok_or_else(|| unavailable("no key is stored"));
        let stored = stored.map_err(AttemptOutcome::internal)?;
        let (content, boot) = (recent::content(stored, &claims), self.ports.clock.boot());
        if let Some(token) = content.as_ref().and_then(|content| self.recent.get(content, boot)) {
            return Ok(token);
        }
        let signed = documents::signing_input(stored, &claims);
        match self.sign(&view, stored, signed.as_bytes()).await {
            Ok(signature) => {
                let token = documents::token(&signed, &signature);
                if let Some(content) = content {
                    self.recent.keep(content, token.clone(), boot);
                }
                Ok(token)
            }
            // The node logs an outage once, and reports it in the cluster's status.
            Err(KeysError::Signer(_)) => {
                Err(AttemptOutcome::postponed("the cluster's signer does not sign role tokens now"))
            }
            Err(error) => Err(AttemptOutcome::internal(error)),
        }
    }
}

impl RoleTokens for TokenIssuer {
    fn issue<'a>(&'a self, lane: &'a Lane, audience: &'a str) -> PortFuture<'a, Result<Secret, AttemptOutcome>> {
        Box::pin(self.token(lane, audience))
    }
}
