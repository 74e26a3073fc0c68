//! Describes the issuer of role tokens, and rotates its signing key.

use bascule_api::admin::v1::{
    DescribeRoleTokenIssuerRequest, DescribeRoleTokenIssuerResponse, RoleTokenAlgorithm, RoleTokenKey,
    RoleTokenKeyState, RotateRoleTokenKeyRequest, RotateRoleTokenKeyResponse,
};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_handlers::request_fields;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::id;
use bascule_model::time::Millis;
use bascule_statemachine::codec::control::token_keys::StoredTokenKey;
use bascule_statemachine::level::Feature;
use bascule_targets::limits::{ROLE_TOKEN_KEY_DELAY_DEFAULT_SECONDS, ROLE_TOKEN_KEY_DELAY_LIMIT_SECONDS};
use bascule_targets::role_tokens::{
    Algorithm, KeysError, NO_ISSUER, TokenIssuer, documents, rotation, schedule, stored_keys,
};
use bascule_view::View;

use crate::Handlers;

/// A validated rotation.
struct Rotation {
    /// `None` revokes the other keys.
    delay_ms: Option<u64>,
    algorithm: Option<Algorithm>,
    write_options: WriteOptions,
}

fn check_rotate(_: &Authorized, request: RotateRoleTokenKeyRequest) -> Result<Rotation, Refusal> {
    let delay = request.delay_seconds.unwrap_or(ROLE_TOKEN_KEY_DELAY_DEFAULT_SECONDS);
    if request.revoke && request.delay_seconds.is_some() {
        return Err(errors::field("DelaySeconds", "leave it out with Revoke, which acts at once", &delay.to_string()));
    }
    if delay > ROLE_TOKEN_KEY_DELAY_LIMIT_SECONDS {
        let reason = format!("it must be at most {ROLE_TOKEN_KEY_DELAY_LIMIT_SECONDS}");
        return Err(errors::field("DelaySeconds", reason, &delay.to_string()));
    }
    let delay_ms = (!request.revoke).then_some(u64::from(delay) * 1_000);
    let algorithm = match RoleTokenAlgorithm::try_from(request.algorithm) {
        Ok(RoleTokenAlgorithm::Unspecified) => None,
        Ok(RoleTokenAlgorithm::Es256) => Some(Algorithm::Es256),
        Ok(RoleTokenAlgorithm::Rs256) => Some(Algorithm::Rs256),
        Err(_) => return Err(errors::field("Algorithm", "it must be ES256 or RS256", &request.algorithm.to_string())),
    };
    let write_options = request_fields::write_options(request.request_id, request.validate_only)?;
    Ok(Rotation { delay_ms, algorithm, write_options })
}

fn refusal(error: KeysError) -> Refusal {
    match error {
        KeysError::Refused(fault) => errors::fault(fault),
        KeysError::Unavailable(_) => Refusal::new(Reason::NoLeader, error.to_string()),
        KeysError::Signer(_) => Refusal::new(Reason::KeyUnavailable, error.to_string()),
    }
}

fn to_api(keys: &[StoredTokenKey], now: Millis) -> Vec<RoleTokenKey> {
    let keys = schedule::published(keys, now);
    let signing = schedule::signing(keys, now);
    let describe = |(position, key): (usize, &StoredTokenKey)| {
        let state = match position.cmp(&signing) {
            std::cmp::Ordering::Less => RoleTokenKeyState::Previous,
            std::cmp::Ordering::Equal => RoleTokenKeyState::Signing,
            std::cmp::Ordering::Greater => RoleTokenKeyState::Next,
        };
        let signing_time = Some(timestamp(Millis(key.signs_from_ms)));
        let algorithm = match documents::algorithm(key) {
            Algorithm::Es256 => RoleTokenAlgorithm::Es256,
            Algorithm::Rs256 => RoleTokenAlgorithm::Rs256,
        };
        let (signer, signer_key) = documents::external(key).map(|key| (key.provider, key.identifier)).unzip();
        RoleTokenKey {
            key_id: documents::key_id(key),
            state: state.into(),
            signing_time,
            algorithm: algorithm.into(),
            signer,
            signer_key,
        }
    };
    keys.iter().enumerate().map(describe).collect()
}

impl Handlers {
    fn token_issuer(&self, view: &View) -> Result<&TokenIssuer, Refusal> {
        Services::require_feature(view, Feature::RoleTokens)?;
        self.services.token_issuer.as_deref().ok_or_else(|| Refusal::new(Reason::InvalidState, NO_ISSUER))
    }

    async fn describe_token_issuer(
        &self,
        validated: Validated<bool>,
    ) -> Result<DescribeRoleTokenIssuerResponse, Refusal> {
        let (_, allow_stale) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let issuer = self.token_issuer(&view)?;
        let keys = issuer.published().await.map_err(refusal)?;
        Ok(DescribeRoleTokenIssuerResponse {
            issuer: issuer.url().to_owned(),
            keys: to_api(&keys, self.services.clock.wall()),
            discovery_document: documents::discovery(issuer.url()),
            jwks: documents::key_set(&keys),
        })
    }

    async fn rotate_token_key(&self, validated: Validated<Rotation>) -> Result<RotateRoleTokenKeyResponse, Refusal> {
        let (permit, Rotation { delay_ms, algorithm, write_options }) = validated.into_parts();
        let view = self.services.view(false).await?;
        if algorithm == Some(Algorithm::Rs256) {
            Services::require_feature(&view, Feature::RsaRoleTokens)?;
        }
        // A dry run must leave no key at the signer.
        let signer = if write_options.validate_only { "" } else { rotation::signer(&view) };
        let key = self.token_issuer(&view)?.key_maker().make(&view, signer, algorithm).await.map_err(refusal)?;
        let command = rotation::add_key(&view, key, delay_ms, self.services.clock.wall()).map_err(refusal)?;
        // Otherwise a concurrent rotation could bring a revoked key back.
        let write_options = WriteOptions { if_changed_at: stored_keys(&view).map_err(refusal)?.1, ..write_options };
        let what = format!("role token key{}", algorithm.map_or("", Algorithm::name));
        let content = id::hash("content", &[what.as_bytes(), &delay_ms.unwrap_or(u64::MAX).to_be_bytes()]);
        let changed = self.services.change(&permit, write_options, content, command).await?;
        let keys = to_api(&stored_keys(&changed.view).map_err(refusal)?.0, self.services.clock.wall());
        Ok(RotateRoleTokenKeyResponse { keys, control_index: changed.index.0 })
    }
}

handlers! {
    DescribeRoleTokenIssuerRequest: |_, request| Ok(request.allow_stale) => describe_token_issuer;
    RotateRoleTokenKeyRequest: check_rotate => rotate_token_key;
}
