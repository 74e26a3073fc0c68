//! Creates, lists and deletes join tokens, whose secrets are returned only on creation.

use bascule_api::admin::v1::{
    CreateJoinTokenRequest, CreateJoinTokenResponse, DeleteJoinTokenRequest, DeleteJoinTokenResponse, JoinToken,
    ListJoinTokensRequest, ListJoinTokensResponse,
};
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_handlers::page::Page;
use bascule_handlers::request_fields;
use bascule_ingress::errors;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::id;
use bascule_model::limits::{JOIN_TOKEN_LIMIT_SECONDS, JOIN_TOKEN_MIN_SECONDS};
use bascule_model::name::ZoneName;
use bascule_pki::token::Token;
use bascule_statemachine::codec::control::{ByName, CreateJoinToken, Kind, NodeState};
use bascule_statemachine::control::secret_hash;
use bascule_statemachine::control::topology::Cluster;
use bascule_view::{View, membership};

use crate::Handlers;
use crate::limits::{JOIN_TOKEN_ID_LIMIT_CHARS, JOIN_TOKEN_MEMBERS_LIMIT_COUNT};

/// The default lifetime of a token.
const DEFAULT_LIFETIME_SECONDS: u32 = 3_600;

pub(super) struct CreateTokenInput {
    /// Empty means any zone.
    zone: String,
    life_seconds: u32,
    write_options: WriteOptions,
}

pub(super) struct ListTokensInput {
    page: Page,
    allow_stale: bool,
}

pub(super) struct DeleteTokenInput {
    id: String,
    write_options: WriteOptions,
}

pub(super) fn check_create(_: &Authorized, request: CreateJoinTokenRequest) -> Result<CreateTokenInput, Refusal> {
    if !request.zone.is_empty() {
        ZoneName::parse(&request.zone).map_err(errors::fault)?;
    }
    let life_seconds = if request.life_seconds == 0 { DEFAULT_LIFETIME_SECONDS } else { request.life_seconds };
    if !(JOIN_TOKEN_MIN_SECONDS..=JOIN_TOKEN_LIMIT_SECONDS).contains(&life_seconds) {
        let reason =
            format!("it must be between {JOIN_TOKEN_MIN_SECONDS} and {JOIN_TOKEN_LIMIT_SECONDS}, or 0 for the default");
        return Err(errors::field("LifeSeconds", reason, &life_seconds.to_string()));
    }
    let write_options = request_fields::write_options(request.request_id, request.validate_only)?;
    Ok(CreateTokenInput { zone: request.zone, life_seconds, write_options })
}

pub(super) fn check_list(permit: &Authorized, request: ListJoinTokensRequest) -> Result<ListTokensInput, Refusal> {
    let page = Page::check(permit, request.page_size, request.page_token, &[])?;
    Ok(ListTokensInput { page, allow_stale: request.allow_stale })
}

pub(super) fn check_delete(_: &Authorized, request: DeleteJoinTokenRequest) -> Result<DeleteTokenInput, Refusal> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
    let id = request.token_id;
    if id.is_empty() || id.len() > JOIN_TOKEN_ID_LIMIT_CHARS || !id.bytes().all(plain) {
        let reason = format!("it must be 1 to {JOIN_TOKEN_ID_LIMIT_CHARS} characters from `A-Za-z0-9_-`");
        return Err(errors::field("TokenId", reason, &id));
    }
    Ok(DeleteTokenInput {
        id,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

fn to_api(token: &membership::JoinToken) -> JoinToken {
    JoinToken {
        id: token.id.clone(),
        zone: token.zone.clone(),
        creation_time: Some(timestamp(token.created)),
        expiration_time: Some(timestamp(token.expires)),
        used_by_node_id: token.used_by.map_or(0, |node| node.0),
    }
}

/// Returns the addresses that a joining node can contact: those of active and draining members.
fn members(view: &View) -> Vec<String> {
    let stays = view.members.nodes().filter(|node| matches!(node.state, NodeState::Active | NodeState::Draining));
    let addresses = stays.map(|node| node.facts.address.clone());
    addresses.filter(|address| !address.is_empty()).take(JOIN_TOKEN_MEMBERS_LIMIT_COUNT).collect()
}

/// Encodes the token as the text that a joining node presents.
fn render(
    cluster: &Cluster,
    token: &membership::JoinToken,
    secret: [u8; 32],
    authority: [u8; 32],
    members: Vec<String>,
) -> Result<String, Refusal> {
    let token = Token::new(cluster.id, token.id.clone(), secret, authority, token.expires.0 / 1_000, members);
    token.and_then(|token| token.render()).map_err(|error| errors::internal(&error.to_string()))
}

impl Handlers {
    pub(super) async fn handle_create_join_token(
        &self,
        validated: Validated<CreateTokenInput>,
    ) -> Result<CreateJoinTokenResponse, Refusal> {
        let (permit, CreateTokenInput { zone, life_seconds, write_options }) = validated.into_parts();
        let view = self.services.view_store.current();
        let members = members(&view);
        let Some(authority) = self.services.key_status.summary().join_authority.filter(|_| !members.is_empty()) else {
            let name = Services::cluster(&view)?.id.to_string();
            let reason =
                "cannot accept new nodes: no member has a peer address, or this node has no CA certificate for peers"
                    .to_owned();
            return Err(errors::fault(Fault::invalid_state(Noun::Cluster, name, reason)));
        };
        let (mut generated, mut secret) = ([0; 16], [0; 32]);
        self.services.crypto.fill_random(&mut generated).map_err(|error| errors::crypto_error(&error))?;
        self.services.crypto.fill_random(&mut secret).map_err(|error| errors::crypto_error(&error))?;
        let id: String = generated.iter().map(|byte| format!("{byte:02x}")).collect();
        // Hash only the caller's input, because a retry generates a different id and secret.
        let content = id::hash("content", &[zone.as_bytes(), &life_seconds.to_be_bytes()]);
        let tried = write_options.validate_only;
        let kind = Kind::CreateJoinToken(CreateJoinToken {
            id: id.clone(),
            secret_hash: bytes::Bytes::copy_from_slice(&secret_hash(&secret)),
            life_ms: u64::from(life_seconds) * 1_000,
            zone,
        });
        let changed = self.services.change(&permit, write_options, content, kind).await?;
        let control_index = changed.index.0;
        let row = changed.view.members.token(changed.done.uid).filter(|_| !tried);
        let Some(row) = row else {
            return Ok(CreateJoinTokenResponse { join_token: None, token: String::new(), control_index });
        };
        // A retry finds the first request's token. Its secret is not stored and cannot be returned again.
        let token = match row.id == id {
            true => render(Services::cluster(&changed.view)?, row, secret, authority, members)?,
            false => String::new(),
        };
        Ok(CreateJoinTokenResponse { join_token: Some(to_api(row)), token, control_index })
    }

    pub(super) async fn handle_list_join_tokens(
        &self,
        validated: Validated<ListTokensInput>,
    ) -> Result<ListJoinTokensResponse, Refusal> {
        let (_, ListTokensInput { page, allow_stale }) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        // Zero-pad the uids so that they sort numerically.
        let rows: Vec<_> = view.members.tokens().map(|row| (format!("{:020}", row.uid.0), row)).collect();
        let (rows, next_page_token) =
            page.take(&self.services.handles, rows.iter().map(|(uid, row)| (uid.as_str(), *row)))?;
        Ok(ListJoinTokensResponse { join_tokens: rows.into_iter().map(|row| to_api(row)).collect(), next_page_token })
    }

    pub(super) async fn handle_delete_join_token(
        &self,
        validated: Validated<DeleteTokenInput>,
    ) -> Result<DeleteJoinTokenResponse, Refusal> {
        let (permit, DeleteTokenInput { id, write_options }) = validated.into_parts();
        let kind = Kind::DeleteJoinToken(ByName { name: id });
        let changed = self.services.change(&permit, write_options, [0; 16], kind).await?;
        Ok(DeleteJoinTokenResponse { control_index: changed.index.0 })
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::arn::Scope;
    use bascule_model::id::ClusterId;
    use bascule_model::limits::Quotas;
    use bascule_model::name::AccountId;
    use bascule_model::time::Millis;
    use bascule_model::uid::ControlIndex;

    use super::*;

    #[test]
    fn encoded_token_matches_the_stored_token() {
        let cluster = Cluster {
            level_build: String::new(),
            rotation: Default::default(),
            id: ClusterId([7; 16]),
            scope: Scope::new("aws", "us-east-1", AccountId::default()).unwrap(),
            groups: Vec::new(),
            layout: Default::default(),
            quotas: Quotas::default(),
            time_ms: 0,
            placement: ControlIndex(0),
            level: 0,
            ordering_since_ms: 0,
            ordering_secret: None,
        };
        let row =
            membership::JoinToken { id: "00ff".to_owned(), expires: Millis(9_999), ..membership::JoinToken::default() };
        let text = render(&cluster, &row, [3; 32], [4; 32], vec!["n1:6473".to_owned()]).unwrap();
        let token = Token::parse(&text).unwrap();
        assert_eq!((token.id(), token.cluster(), token.expires_unix_s()), ("00ff", cluster.id, 9));
        assert_eq!((token.members(), token.authority_sha256()), (&["n1:6473".to_owned()][..], [4; 32]));
        assert_eq!(secret_hash(token.expose_secret()), secret_hash(&[3; 32]));
    }
}
