//! Puts a target together with what it needs: for `--url` a connection and a destination, for `--create-role` a role.
//!
//! In: a request with one target.
//! Out: the response, and a line for each thing that was created.
//! Never: keeps what it has created for a target that is refused.

use bascule_api::reasons::Reason;
use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{
    AuthorizationType, ConnectionAuthorization, CreateApiDestinationRequest, CreateConnectionRequest,
    DeleteApiDestinationRequest, DeleteConnectionRequest, DescribeApiDestinationRequest, DescribeConnectionRequest,
    DescribeRuleRequest, HttpMethod, NoAuthorization, PutTargetsRequest, PutTargetsResponse, Secret, SigningSecrets,
    UpdateApiDestinationRequest, UpdateConnectionRequest, Warning,
};
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_model::arn::Scope;
use bascule_model::id;

use super::{settings, stored};
use crate::verbs::role::least::{LeastRole, Purpose};
use crate::verbs::{names, required_field};

/// The URL of a target, and the secrets with which its requests are signed, if any.
pub(super) struct Webhook {
    pub url: Option<String>,
    pub secrets: Vec<Secret>,
    /// Whether the target must have its destination already, and keeps what is not given.
    pub is_update: bool,
}

impl Webhook {
    fn authorization(&self) -> Option<ConnectionAuthorization> {
        let method = match self.secrets.is_empty() {
            true => Method::None(NoAuthorization {}),
            false => Method::Signing(SigningSecrets { secrets: self.secrets.clone() }),
        };
        Some(ConnectionAuthorization { method: Some(method), ..Default::default() })
    }
}

/// What the command has created so far. The connection and the destination have the same name.
#[derive(Default)]
struct Created {
    name: String,
    has_connection: bool,
    has_destination: bool,
    role: Option<LeastRole>,
    /// The URL that an existing destination had before.
    old_url: Option<String>,
    /// Whether only the target itself is left to put.
    is_complete: bool,
}

pub(super) async fn put(
    client: &ApiClient,
    request: PutTargetsRequest,
    webhook: Option<Webhook>,
    creates_role: bool,
) -> Result<(PutTargetsResponse, Vec<String>), Error> {
    let mut created = Created::default();
    let result = created.put(client, request, webhook.as_ref(), creates_role).await;
    match result {
        Ok(response) if response.failed_entries.is_empty() => Ok((response, created.lines())),
        // The target may exist after all.
        Err(error) if matches!(error.reason(), None | Some(Reason::OutcomeUnknown)) && created.is_complete => {
            Err(error)
        }
        refused => {
            created.undo(client).await;
            refused.map(|response| (response, Vec::new()))
        }
    }
}

/// Names what the request takes away from the stored target. A caller who may not read that can still replace it.
async fn dropped_settings(client: &ApiClient, request: &PutTargetsRequest) -> Option<Warning> {
    let new = request.targets.first()?;
    let old = stored(client, &request.rule, &request.event_bus_name, &new.id).await.ok()??;
    let flags = Some(settings::dropped(&old, new)).filter(|flags| !flags.is_empty())?.join("`, `");
    let warning_message = format!(
        "target `{}` was replaced, and no longer has `{flags}`. `bascule target update` sets them again, and keeps \
         what you omit.",
        new.id
    );
    let (warning_code, subject) = ("SETTINGS_DROPPED".to_owned(), new.id.clone());
    Some(Warning { warning_code, subject, warning_message, ..Default::default() })
}

/// Returns whether the call has created its resource.
fn is_new<T>(result: Result<T, Error>) -> Result<bool, Error> {
    match result {
        Err(error) if error.reason() == Some(Reason::ResourceAlreadyExists) => Ok(false),
        other => other.map(|_| true),
    }
}

impl Created {
    async fn put(
        &mut self,
        client: &ApiClient,
        mut request: PutTargetsRequest,
        webhook: Option<&Webhook>,
        creates_role: bool,
    ) -> Result<PutTargetsResponse, Error> {
        let (name, event_bus_name) = (request.rule.clone(), request.event_bus_name.clone());
        let rule = client.read(DescribeRuleRequest { name, event_bus_name, ..Default::default() }).await?.rule;
        let (rule, scope) = (required_field(rule, "DescribeRule", "rule")?, names::own_scope(client).await?);
        for target in &mut request.targets {
            if let Some(webhook) = webhook {
                let hash = u128::from_be_bytes(id::hash("url target", &[rule.arn.as_bytes(), target.id.as_bytes()]));
                self.name = format!("{:.27}-{:.27}-{:08x}", rule.name, target.id, hash >> 96);
                let arn = names::arn(&scope, "events", &format!("api-destination/{}", self.name));
                if !webhook.is_update {
                    self.create_destination(client, &scope, webhook).await?;
                } else if target.arn == arn {
                    self.check_connection(client, webhook).await?;
                    self.check_destination(client, &scope).await?;
                } else {
                    return Err(Error::Name {
                        flag: if webhook.url.is_some() { "--url" } else { "--signing-secret-file" }.to_owned(),
                        problem: format!("target `{}` was not put with `--url`: it is `{}`", target.id, target.arn),
                        hint: "use `bascule destination update` or `bascule connection update`, or replace the target \
                               with `bascule target put --url`"
                            .to_owned(),
                    });
                }
                target.arn = arn;
            }
            if creates_role {
                // A rule's dead letters are sent by the service, not by the role.
                let purpose =
                    Purpose { service: "events", source: &rule.arn, target: &target.arn, ..Default::default() };
                target.role_arn.clone_from(&self.role.insert(purpose.create(client, &scope).await?).arn);
            }
        }
        let mut warning = None;
        if let Some(webhook) = webhook.filter(|_| !self.has_destination || !self.has_connection) {
            // No event may reach the old URL through this target, and a refused target must leave that URL in place.
            let trial = PutTargetsRequest { validate_only: true, ..request.clone() };
            let trial = client.write(trial).await?;
            if !trial.failed_entries.is_empty() {
                return Ok(trial);
            }
            if !webhook.is_update {
                warning = dropped_settings(client, &request).await;
            }
            self.update(client, webhook).await?;
        }
        self.is_complete = true;
        let mut response = client.write(request).await?;
        if response.failed_entries.is_empty() {
            response.warnings.extend(warning);
        }
        Ok(response)
    }

    /// Changes what an earlier put has created.
    async fn update(&mut self, client: &ApiClient, webhook: &Webhook) -> Result<(), Error> {
        let replaces_secrets = !self.has_connection && !webhook.secrets.is_empty();
        if replaces_secrets {
            self.set_secrets(client, webhook, true).await?;
        }
        if let Some(url) = webhook.url.as_ref().filter(|_| !self.has_destination) {
            let describe = DescribeApiDestinationRequest { name: self.name.clone(), ..Default::default() };
            let old_url = client.read(describe).await?.api_destination.map(|it| it.invocation_endpoint);
            self.set_url(client, url).await?;
            self.old_url = old_url;
        }
        // This comes last because it cannot be undone: nobody can read the earlier secrets.
        if replaces_secrets {
            self.set_secrets(client, webhook, false).await?;
        }
        Ok(())
    }

    async fn set_secrets(&self, client: &ApiClient, webhook: &Webhook, validate_only: bool) -> Result<(), Error> {
        let (name, authorization, request_id) = (self.name.clone(), webhook.authorization(), client.request_id(None)?);
        let update = UpdateConnectionRequest { name, authorization, request_id, validate_only, ..Default::default() };
        client.write(update).await.map(drop)
    }

    async fn create_destination(&mut self, client: &ApiClient, scope: &Scope, webhook: &Webhook) -> Result<(), Error> {
        let description = "Created by `bascule target put --url`".to_owned();
        let connection = CreateConnectionRequest {
            name: self.name.clone(),
            description: description.clone(),
            authorization: webhook.authorization(),
            request_id: client.request_id(None)?,
            ..Default::default()
        };
        self.has_connection = is_new(client.write(connection).await)?;
        let destination = CreateApiDestinationRequest {
            name: self.name.clone(),
            description,
            connection_arn: names::arn(scope, "events", &format!("connection/{}", self.name)),
            invocation_endpoint: webhook.url.clone().unwrap_or_default(),
            http_method: HttpMethod::Post.into(),
            request_id: client.request_id(None)?,
            ..Default::default()
        };
        if !self.has_connection {
            self.check_connection(client, webhook).await?;
        }
        self.has_destination = is_new(client.write(destination).await)?;
        if !self.has_destination {
            self.check_destination(client, scope).await?;
        }
        Ok(())
    }

    async fn check_connection(&self, client: &ApiClient, webhook: &Webhook) -> Result<(), Error> {
        let request = DescribeConnectionRequest { name: self.name.clone(), ..Default::default() };
        let login = client.read(request).await?.connection.and_then(|it| it.authorization).unwrap_or_default();
        let (kind, signs) = (login.authorization_type(), !webhook.secrets.is_empty());
        if kind == AuthorizationType::SigningSecret && !signs && !webhook.is_update {
            let problem = format!(
                "the target's requests are signed. Give `--signing-secret-file` again, keep the secret with `bascule \
                 target update`, or stop signing them with `bascule connection update {} --no-login`",
                self.name
            );
            return Err(Error::Argument { flag: "--url", problem });
        }
        let is_own_login = matches!(kind, AuthorizationType::None | AuthorizationType::SigningSecret);
        // New secrets would also replace TLS settings that someone has added.
        self.require(is_own_login && login.invocation_parameters.is_empty() && !(signs && login.tls.is_some()))
    }

    async fn check_destination(&self, client: &ApiClient, scope: &Scope) -> Result<(), Error> {
        let request = DescribeApiDestinationRequest { name: self.name.clone(), ..Default::default() };
        let existing = client.read(request).await?.api_destination.unwrap_or_default();
        self.require(existing.connection_arn == names::arn(scope, "events", &format!("connection/{}", self.name)))
    }

    /// Credentials that someone has added must not go to another URL unnoticed.
    fn require(&self, has_no_login: bool) -> Result<(), Error> {
        let problem = format!(
            "the destination or connection `{0}` was changed, and may have a login. Use `bascule destination update {0}` \
             for the URL, or `bascule connection update {0}` for the login",
            self.name
        );
        if has_no_login { Ok(()) } else { Err(Error::Argument { flag: "--url", problem }) }
    }

    async fn set_url(&self, client: &ApiClient, url: &str) -> Result<(), Error> {
        let (name, invocation_endpoint, request_id) =
            (self.name.clone(), Some(url.to_owned()), client.request_id(None)?);
        let update = UpdateApiDestinationRequest { name, invocation_endpoint, request_id, ..Default::default() };
        client.write(update).await.map(drop)
    }

    fn lines(&self) -> Vec<String> {
        let own = [("connection", self.has_connection), ("destination", self.has_destination)];
        let own = own.into_iter().filter(|(_, is_new)| *is_new).map(|(noun, _)| (noun, &self.name));
        let role = self.role.iter().filter_map(|role| Some(("role", role.created.as_ref()?)));
        own.chain(role).map(|(noun, name)| format!("{noun} `{name}` created")).collect()
    }

    /// Failures are ignored, so that they do not hide their cause. The next attempt uses what is left.
    async fn undo(&self, client: &ApiClient) {
        if let Some(role) = &self.role {
            role.undo(client).await;
        }
        if let Some(url) = &self.old_url {
            let _ = self.set_url(client, url).await;
        }
        let key = || (self.name.clone(), client.request_id(None).unwrap_or_default());
        if self.has_destination {
            let (name, request_id) = key();
            let _ = client.write(DeleteApiDestinationRequest { name, request_id, ..Default::default() }).await;
        }
        if self.has_connection {
            let (name, request_id) = key();
            let _ = client.write(DeleteConnectionRequest { name, request_id, ..Default::default() }).await;
        }
    }
}
