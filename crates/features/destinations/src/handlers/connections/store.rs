//! Creates and updates connections: checks a change against the cluster, and encrypts its secrets with its key.

use bascule_api::status::Refusal;
use bascule_api::v1::{CreateConnectionRequest, UpdateConnectionRequest};
use bascule_handlers::data_keys::request_hash;
use bascule_handlers::{policies, request_fields};
use bascule_ingress::errors;
use bascule_ingress::services::{ChangeResult, Services, WriteOptions};
use bascule_ingress::stack::Authorized;
use bascule_model::arn::Arn;
use bascule_model::connection::{Auth, AuthKind, AwsAccess, AwsCredentials, Connection};
use bascule_model::fault::Fault;
use bascule_model::limits::{DESCRIPTION_LIMIT_CHARS, KEY_IDENTIFIER_LIMIT_CHARS};
use bascule_model::name::{AccountId, ConnectionName};
use bascule_routing::credentials;
use bascule_statemachine::codec::control::{self, Kind, UpdateConnection};
use bascule_statemachine::level::Feature;
use bascule_view::View;

use super::logins;
use crate::Handlers;
use crate::handlers::connections::users;

/// A validated create or update request. An update leaves absent settings as they are.
pub(super) struct ConnectionChange {
    is_new: bool,
    pub(super) name: ConnectionName,
    description: Option<String>,
    login: Option<Connection>,
    key: Option<String>,
    policy: Option<String>,
    write_options: WriteOptions,
}

pub(super) fn check_create(permit: &Authorized, request: CreateConnectionRequest) -> Result<ConnectionChange, Refusal> {
    let settings = UpdateConnectionRequest {
        name: request.name,
        description: Some(request.description),
        authorization: Some(request.authorization.unwrap_or_default()),
        kms_key_identifier: Some(request.kms_key_identifier).filter(|key| !key.is_empty()),
        policy: Some(request.policy),
        request_id: request.request_id,
        validate_only: request.validate_only,
    };
    Ok(ConnectionChange { is_new: true, ..check_update(permit, settings)? })
}

pub(super) fn check_update(_: &Authorized, request: UpdateConnectionRequest) -> Result<ConnectionChange, Refusal> {
    let name = ConnectionName::parse(&request.name).map_err(errors::fault)?;
    let (description, key) = (request.description, request.kms_key_identifier);
    for (field, text, limit) in
        [("Description", &description, DESCRIPTION_LIMIT_CHARS), ("KmsKeyIdentifier", &key, KEY_IDENTIFIER_LIMIT_CHARS)]
    {
        Fault::check_max_chars(field, text.as_deref().unwrap_or_default(), limit).map_err(errors::fault)?;
    }
    let login = request.authorization.map(|given| logins::read(&name, given)).transpose()?;
    let write_options = request_fields::write_options(request.request_id, request.validate_only)?;
    Ok(ConnectionChange { is_new: false, name, description, login, key, policy: request.policy, write_options })
}

impl ConnectionChange {
    /// Whether it sets something that older builds cannot read. They would ignore TLS settings without an error.
    fn needs_new_logins(&self) -> bool {
        let is_old = |kind| matches!(kind, AuthKind::ApiKey | AuthKind::Basic | AuthKind::Oauth | AuthKind::Signing);
        self.login.as_ref().is_some_and(|login| !login.tls.is_empty() || !is_old(login.auth.kind()))
            || [&self.key, &self.policy].into_iter().flatten().any(|text| !text.is_empty())
    }

    fn command(&self) -> Kind {
        let (name, auth) = (self.name.to_string(), self.login.as_ref().map(credentials::to_wire));
        let (description, policy) = (self.description.clone(), self.policy.clone());
        if !self.is_new {
            return Kind::UpdateConnection(UpdateConnection { name, description, auth, policy, reencrypted: None });
        }
        let (description, policy) = (description.unwrap_or_default(), policy.unwrap_or_default());
        Kind::CreateConnection(control::Connection { name, description, auth, policy })
    }
}

impl Handlers {
    pub(super) async fn store_connection(
        &self,
        permit: &Authorized,
        mut change: ConnectionChange,
    ) -> Result<ChangeResult, Refusal> {
        let view = self.services.view(false).await?;
        if !change.is_new {
            // The permissions depend on the targets, which may just have been stored through another node.
            permit.authorize_at(view.index).await?;
        }
        if change.needs_new_logins() {
            Services::require_feature(&view, Feature::ConnectionLogins)?;
        } else if !Services::cluster(&view)?.has(Feature::ConnectionLogins) {
            // There is nothing to remove yet.
            (change.key, change.policy) = (None, None);
        }
        self.check_connection(&view, permit.account(), &change)?;
        let stored = view.connection(permit.account(), change.name.as_str()).filter(|_| !change.is_new);
        let current = stored.map_or("", |stored| view.keys.identifier_of(stored.uid));
        let wanted = change.key.as_deref().unwrap_or(current);
        let (mut kind, mut write_options) = (change.command(), change.write_options.clone());
        let content = if change.key.is_some() || !current.is_empty() { request_hash(&kind, wanted) } else { [0; 16] };
        // Each write of secrets under a key brings its own data key, so that the two are stored in one step.
        if wanted != current || permit.names_key_alias() || (change.login.is_some() && !wanted.is_empty()) {
            if let (Some(stored), Kind::UpdateConnection(update)) = (stored, &mut kind) {
                write_options.if_changed_at = stored.changed_at.0;
                if update.auth.is_none() {
                    let secrets = credentials::for_new_key(&self.services.crypto, &view, stored).await;
                    update.reencrypted = Some(secrets.map_err(|error| errors::crypto_error(&error))?);
                }
            }
            let losing_key = stored.map(|stored| stored.uid).filter(|_| wanted.is_empty());
            kind = match stored.filter(|_| change.key.is_none()) {
                // It keeps its key, even if the alias by which it got that key has changed.
                Some(stored) => {
                    let key = view.keys.key_of(stored.uid).map(|key| &**key);
                    self.with_data_key(&view, (key, current), kind).await?
                }
                None => self.with_key(permit, wanted, losing_key, kind).await?,
            };
        }
        self.services.change(permit, write_options, content, kind).await
    }

    fn check_connection(&self, view: &View, account: AccountId, change: &ConnectionChange) -> Result<(), Refusal> {
        if let Some(policy) = change.policy.as_deref().filter(|policy| !policy.is_empty()) {
            let arn = Arn::connection(&Services::cluster(view)?.scope.of_account(account), &change.name);
            policies::check_connection_policy(arn.to_string(), policy)?;
        }
        let Some(login) = &change.login else { return Ok(()) };
        if let Auth::Oauth { endpoint, .. } = &login.auth {
            crate::handlers::check_plain_http(&self.services, view, account, ("AuthorizationEndpoint", endpoint))?;
        }
        logins::check_certificates(&login.tls, &self.services.clock)?;
        if matches!(login.auth, Auth::Aws(AwsAccess { credentials: AwsCredentials::Node, .. }))
            && !self.services.lend_aws_credentials.contains(&account)
        {
            let reason = format!(
                "account {account} may not use the node's AWS credentials. Use an access key or a web identity, or \
                 ask an operator to list the account in `delivery.lend_aws_credentials` on every node"
            );
            return Err(errors::field("NodeCredentials", reason, "true"));
        }
        let stored = view.connection(account, change.name.as_str()).filter(|_| !change.is_new);
        stored
            .filter(|_| !login.tls.is_empty())
            .map_or(Ok(()), |it| users::check_tls(view, it).map_err(errors::fault))?;
        stored.map_or(Ok(()), |stored| users::check_login(view, stored, &login.auth).map_err(errors::fault))
    }
}
