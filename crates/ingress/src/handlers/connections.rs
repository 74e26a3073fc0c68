//! Manages connections, which hold the write-only credentials of API destinations.

use bascule_api::method;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1::connection_authorization::Method as Given;
use bascule_api::v1::connection_parameter::Value;
use bascule_api::v1::{
    AuthorizationType, Connection, ConnectionAuthorization, ConnectionAuthorizationView, ConnectionParameter,
    ConnectionParameterView, ConnectionState, CreateConnectionRequest, CreateConnectionResponse,
    DeauthorizeConnectionRequest, DeauthorizeConnectionResponse, DeleteConnectionRequest, DeleteConnectionResponse,
    DescribeConnectionRequest, DescribeConnectionResponse, ListConnectionsRequest, ListConnectionsResponse,
    ParameterPlace, Secret as Hidden, UpdateConnectionRequest, UpdateConnectionResponse,
};
use bascule_model::arn::Arn;
use bascule_model::connection::{self, Auth, AuthKind, Parameter, ParameterLocation, Secret};
use bascule_model::destination::Method;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::limits::{DESCRIPTION_LIMIT_CHARS, NAME_LIMIT_CHARS};
use bascule_model::name::{AccountId, ConnectionName};
use bascule_routing::credentials;
use bascule_routing::view::{self, View};
use bascule_statemachine::codec::control::credentials::{Parameter as Held, StoredParameterLocation as HeldPlace};
use bascule_statemachine::codec::control::{self, ByName, Kind, UpdateConnection};

use crate::errors;
use crate::handlers::{ApiService, RequestHandler, handlers, request_fields};
use crate::page::Page;
use crate::services::{Services, WriteOptions};
use crate::stack::{Answer, Authorized, Incoming, Validated};

struct ConnectionChange<T> {
    kind: T,
    write_options: WriteOptions,
}

struct ListConnectionsInput {
    page: Page,
    prefix: String,
    state: ConnectionState,
    allow_stale: bool,
}

fn secret(field: &str, hidden: Option<Hidden>) -> Result<Secret, Refusal> {
    match hidden {
        Some(hidden) if !hidden.value.is_empty() => Ok(Secret::new(hidden.value)),
        _ => Err(errors::field(field, "a value is required", "")),
    }
}

fn parameters(field: &str, given: Vec<ConnectionParameter>) -> Result<Vec<Parameter>, Refusal> {
    let read = given.into_iter().enumerate().map(|(at, parameter)| {
        let field = format!("{field}[{at}]");
        let place = match parameter.place() {
            ParameterPlace::Header => ParameterLocation::Header,
            ParameterPlace::QueryString => ParameterLocation::Query,
            ParameterPlace::Body => ParameterLocation::Body,
            ParameterPlace::Unspecified => {
                return Err(errors::field(&field, "`place` is required (header, query string or body)", ""));
            }
        };
        if parameter.key.is_empty() {
            return Err(errors::field(&field, "the parameter has no key", ""));
        }
        let (value, hidden) = match parameter.value {
            Some(Value::Plain(plain)) => (plain, false),
            Some(Value::Secret(secret)) => (secret.value, true),
            None => return Err(errors::field(&field, "the parameter has no value", "")),
        };
        Ok(Parameter { place, name: parameter.key, value: Secret::new(value), hidden })
    });
    read.collect()
}

/// Validates the credentials of connection `name` and converts them for a command.
fn auth(name: &ConnectionName, given: ConnectionAuthorization) -> Result<control::Auth, Refusal> {
    let auth = match given.method {
        None => return Err(errors::field("AuthParameters", "a value is required", "")),
        Some(Given::ApiKey(key)) => {
            Auth::ApiKey { header: key.api_key_name, value: secret("ApiKeyValue", key.api_key_value)? }
        }
        Some(Given::Basic(basic)) => {
            Auth::Basic { user: basic.username, password: secret("Password", basic.password)? }
        }
        Some(Given::Oauth(oauth)) => Auth::Oauth {
            method: method::read(oauth.http_method()).unwrap_or(Method::Post),
            client_id: oauth.client_id,
            client_secret: secret("ClientSecret", oauth.client_secret)?,
            endpoint: oauth.authorization_endpoint,
            parameters: parameters("OAuthHttpParameters", oauth.parameters)?,
        },
        Some(Given::Signing(signing)) => {
            let secrets = signing.secrets.into_iter().map(|hidden| Secret::new(hidden.value)).collect();
            Auth::Signing { secrets }
        }
    };
    let parameters = parameters("InvocationHttpParameters", given.invocation_parameters)?;
    let whole = connection::Connection { name: name.clone(), description: String::new(), auth, parameters };
    whole.check().map_err(errors::fault)?;
    Ok(credentials::to_wire(&whole.auth, &whole.parameters))
}

fn check_create(
    _: &Authorized,
    request: CreateConnectionRequest,
) -> Result<ConnectionChange<control::Connection>, Refusal> {
    let name = ConnectionName::parse(&request.name).map_err(errors::fault)?;
    Fault::check_max_chars("Description", &request.description, DESCRIPTION_LIMIT_CHARS).map_err(errors::fault)?;
    request_fields::reject_kms_key(&request.kms_key_identifier)?;
    let auth = Some(auth(&name, request.authorization.unwrap_or_default())?);
    let kind = control::Connection { name: name.as_str().to_owned(), description: request.description, auth };
    Ok(ConnectionChange {
        kind,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

fn check_update(
    _: &Authorized,
    request: UpdateConnectionRequest,
) -> Result<ConnectionChange<UpdateConnection>, Refusal> {
    let name = ConnectionName::parse(&request.name).map_err(errors::fault)?;
    if let Some(description) = &request.description {
        Fault::check_max_chars("Description", description, DESCRIPTION_LIMIT_CHARS).map_err(errors::fault)?;
    }
    request_fields::reject_kms_key(request.kms_key_identifier.as_deref().unwrap_or_default())?;
    let auth = request.authorization.map(|given| auth(&name, given)).transpose()?;
    let kind = UpdateConnection { name: name.as_str().to_owned(), description: request.description, auth };
    Ok(ConnectionChange {
        kind,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

fn change_by_name(name: &str, request_id: String, validate_only: bool) -> Result<ConnectionChange<ByName>, Refusal> {
    let name = ConnectionName::parse(name).map_err(errors::fault)?;
    let kind = ByName { name: name.as_str().to_owned() };
    Ok(ConnectionChange { kind, write_options: request_fields::write_options(request_id, validate_only)? })
}

fn check_describe(_: &Authorized, request: DescribeConnectionRequest) -> Result<(ConnectionName, bool), Refusal> {
    Ok((ConnectionName::parse(&request.name).map_err(errors::fault)?, request.allow_stale))
}

fn check_list(permit: &Authorized, request: ListConnectionsRequest) -> Result<ListConnectionsInput, Refusal> {
    let state = request.connection_state();
    let prefix = request.name_prefix;
    Fault::check_max_chars("NamePrefix", &prefix, NAME_LIMIT_CHARS).map_err(errors::fault)?;
    let page = Page::check(permit, request.page_size, request.page_token, &[&prefix, state.as_str_name()])?;
    Ok(ListConnectionsInput { page, prefix, state, allow_stale: request.allow_stale })
}

fn parameters_to_api(held: &[Held]) -> Vec<ConnectionParameterView> {
    let shown = held.iter().map(|parameter| {
        let place = match parameter.place() {
            HeldPlace::Header => ParameterPlace::Header,
            HeldPlace::Query => ParameterPlace::QueryString,
            HeldPlace::Body => ParameterPlace::Body,
            HeldPlace::Unspecified => ParameterPlace::Unspecified,
        };
        ConnectionParameterView {
            place: place.into(),
            key: parameter.name.clone(),
            // Already empty if the value is a secret.
            value: parameter.value.clone(),
            is_value_secret: parameter.hidden,
        }
    });
    shown.collect()
}

fn auth_to_api(connection: &view::Connection) -> Option<ConnectionAuthorizationView> {
    let (kind, held) = credentials::without_secrets(connection)?;
    let kept = |of: AuthKind, text: &str| if kind == of { text.to_owned() } else { String::new() };
    let authorization_type = match kind {
        AuthKind::ApiKey => AuthorizationType::ApiKey,
        AuthKind::Basic => AuthorizationType::Basic,
        AuthKind::Oauth => AuthorizationType::OauthClientCredentials,
        AuthKind::Signing => AuthorizationType::SigningSecret,
    };
    Some(ConnectionAuthorizationView {
        authorization_type: authorization_type.into(),
        api_key_name: kept(AuthKind::ApiKey, &held.name),
        username: kept(AuthKind::Basic, &held.name),
        client_id: kept(AuthKind::Oauth, &held.name),
        authorization_endpoint: held.endpoint.clone(),
        http_method: method::shown(&held.method).into(),
        oauth_parameters: parameters_to_api(&held.token_parameters),
        signing_secret_count: if kind == AuthKind::Signing { held.secret_count } else { 0 },
        invocation_parameters: parameters_to_api(&held.parameters),
    })
}

fn state(connection: &view::Connection) -> ConnectionState {
    if connection.authorized { ConnectionState::Authorized } else { ConnectionState::Deauthorized }
}

fn to_api(view: &View, connection: &view::Connection) -> Result<Connection, Refusal> {
    let scope = Services::cluster(view)?.scope.of_account(connection.account);
    Ok(Connection {
        name: connection.name.to_string(),
        arn: Arn::connection(&scope, &connection.name).to_string(),
        description: connection.description.clone(),
        state: state(connection).into(),
        state_reason: String::new(),
        authorization: auth_to_api(connection),
        kms_key_identifier: String::new(),
        creation_time: Some(timestamp(connection.created)),
        last_modified_time: Some(timestamp(connection.changed)),
        last_authorized_time: Some(timestamp(connection.last_authorized)),
    })
}

impl ApiService {
    async fn change_connection<T>(
        &self,
        validated: Validated<ConnectionChange<T>>,
        name: impl FnOnce(&T) -> String,
        kind: impl FnOnce(T) -> Kind,
    ) -> Result<(Option<Connection>, u64), Refusal> {
        let (permit, change) = validated.into_parts();
        let name = name(&change.kind);
        let changed = self.services.change(&permit, change.write_options, [0; 16], kind(change.kind)).await?;
        let view = &changed.view;
        let found = view.connection(permit.account(), &name).map(|row| to_api(view, row)).transpose()?;
        Ok((found, changed.index.0))
    }

    /// Fails if an API destination uses the connection: deleting it would leave the destination unusable.
    async fn require_unused(&self, account: AccountId, name: &str) -> Result<(), Refusal> {
        let view = self.services.view(false).await?;
        let Some(connection) = view.connection(account, name) else { return Ok(()) };
        let Some(user) = view.users_of(account, connection.uid).next() else { return Ok(()) };
        Err(errors::fault(connection::in_use(name, &user.name)))
    }

    async fn handle_describe_connection(
        &self,
        validated: Validated<(ConnectionName, bool)>,
    ) -> Result<DescribeConnectionResponse, Refusal> {
        let (permit, (name, allow_stale)) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let connection = view.connection(permit.account(), name.as_str());
        let connection = connection.ok_or_else(|| errors::fault(Fault::not_found(Noun::Connection, name.as_str())))?;
        Ok(DescribeConnectionResponse { connection: Some(to_api(&view, connection)?) })
    }

    async fn handle_list_connections(
        &self,
        validated: Validated<ListConnectionsInput>,
    ) -> Result<ListConnectionsResponse, Refusal> {
        let (permit, ListConnectionsInput { page, prefix, state: wanted, allow_stale }) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let rows = view.connections(permit.account()).filter(|row| row.name.as_str().starts_with(&prefix));
        let rows = rows.filter(|row| wanted == ConnectionState::Unspecified || wanted == state(row));
        let (rows, next_page_token) = page.take(&self.services.handles, rows.map(|row| (row.name.as_str(), row)))?;
        let connections = rows.into_iter().map(|row| to_api(&view, row)).collect::<Result<_, _>>()?;
        Ok(ListConnectionsResponse { connections, next_page_token })
    }
}

impl RequestHandler<CreateConnectionRequest> for ApiService {
    fn handle(&self, request: Incoming<CreateConnectionRequest>) -> Answer<'_, CreateConnectionRequest> {
        let handle = |validated| async {
            let change = self.change_connection(validated, |kind| kind.name.clone(), Kind::CreateConnection);
            let (connection, control_index) = change.await?;
            Ok(CreateConnectionResponse { connection, control_index })
        };
        self.stack.run(request, check_create, handle)
    }
}

handlers! {
    DescribeConnectionRequest: check_describe => handle_describe_connection;
    ListConnectionsRequest: check_list => handle_list_connections;
}

impl RequestHandler<UpdateConnectionRequest> for ApiService {
    fn handle(&self, request: Incoming<UpdateConnectionRequest>) -> Answer<'_, UpdateConnectionRequest> {
        let handle = |validated| async {
            let change = self.change_connection(validated, |kind| kind.name.clone(), Kind::UpdateConnection);
            let (connection, control_index) = change.await?;
            Ok(UpdateConnectionResponse { connection, control_index })
        };
        self.stack.run(request, check_update, handle)
    }
}

impl RequestHandler<DeleteConnectionRequest> for ApiService {
    fn handle(&self, request: Incoming<DeleteConnectionRequest>) -> Answer<'_, DeleteConnectionRequest> {
        let check = |_: &Authorized, request: DeleteConnectionRequest| {
            change_by_name(&request.name, request.request_id, request.validate_only)
        };
        let handle = |validated: Validated<ConnectionChange<ByName>>| async {
            self.require_unused(validated.permit().account(), &validated.input().kind.name).await?;
            let change = self.change_connection(validated, |kind| kind.name.clone(), Kind::DeleteConnection);
            let (_, control_index) = change.await?;
            Ok(DeleteConnectionResponse { control_index })
        };
        self.stack.run(request, check, handle)
    }
}

impl RequestHandler<DeauthorizeConnectionRequest> for ApiService {
    fn handle(&self, request: Incoming<DeauthorizeConnectionRequest>) -> Answer<'_, DeauthorizeConnectionRequest> {
        let check = |_: &Authorized, request: DeauthorizeConnectionRequest| {
            change_by_name(&request.name, request.request_id, request.validate_only)
        };
        let handle = |validated| async {
            let change = self.change_connection(validated, |kind| kind.name.clone(), Kind::DeauthorizeConnection);
            let (connection, control_index) = change.await?;
            Ok(DeauthorizeConnectionResponse { connection, control_index })
        };
        self.stack.run(request, check, handle)
    }
}
