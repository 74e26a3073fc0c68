//! Writes a pipe together with what it needs: a role, a connection and an API destination.
//!
//! In: the settings of the pipe, and a login.
//! Out: the outcome, with a line for each thing that was created or changed.
//! Never: keeps what it has created for a pipe that is refused, or changes a resource that another command has made.

use bascule_api::fields::Fields;
use bascule_api::reasons::Reason;
use bascule_api::v1::{
    ApiDestination, Connection, ConnectionAuthorization, CreateApiDestinationRequest, CreateConnectionRequest,
    CreatePipeRequest, DeleteApiDestinationRequest, DeleteConnectionRequest, DescribeApiDestinationRequest,
    DescribeConnectionRequest, HttpMethod, Pipe, UpdateConnectionRequest, UpdatePipeRequest,
};
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputBlock};
use bascule_model::arn::Scope;
use bascule_model::name::DestinationName;
use bascule_plan::catalog::pipes::{PIPE, own_name};
use bascule_plan::current::generic::describe;

use crate::verbs::role::least::{LeastRole, Purpose};
use crate::verbs::{CliContext, CliOutcome, WriteArgs, names, resource};

/// The options of a change that is really made.
pub(super) const WRITING: WriteArgs = WriteArgs { validate_only: false, request_id: None };

fn if_exists<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.reason() == Some(Reason::ResourceNotFound) => Ok(None),
        other => other.map(Some),
    }
}

/// What the command has done so far for one pipe.
pub(super) struct Prerequisites<'a> {
    pub(super) client: &'a ApiClient,
    pub(super) scope: Scope,
    pipe: String,
    /// The name of the connection and of the destination.
    pub(super) name: String,
    /// Marks what this command may change, so that a database's password never replaces the login for a URL.
    description: String,
    /// The argument that errors blame.
    flag: &'static str,
    has_new_connection: bool,
    has_new_destination: bool,
    role: Option<LeastRole>,
    /// Whether the pipe has been written, or may have been.
    is_in_use: bool,
    pub(super) lines: Vec<String>,
}

impl<'a> Prerequisites<'a> {
    /// `verb` is that of the command, such as `push`.
    pub(super) async fn new(client: &'a ApiClient, pipe: &str, verb: &str, flag: &'static str) -> Result<Self, Error> {
        // The name goes into a trust policy, where `*` would be a wildcard.
        if DestinationName::parse(pipe).is_err() {
            let problem = format!("`{pipe:.100}` is not a name for a pipe: use 1 to 64 characters from `.-_A-Za-z0-9`");
            return Err(Error::Argument { flag: "NAME", problem });
        }
        Ok(Self {
            client,
            scope: names::own_scope(client).await?,
            pipe: pipe.to_owned(),
            name: own_name(pipe),
            description: format!("Created by `bascule pipe {verb}`"),
            flag,
            has_new_connection: false,
            has_new_destination: false,
            role: None,
            is_in_use: false,
            lines: Vec::new(),
        })
    }

    pub(super) fn refusal(&self, problem: String) -> Error {
        Error::Argument { flag: self.flag, problem }
    }

    pub(super) fn connection_arn(&self) -> String {
        names::arn(&self.scope, "events", &format!("connection/{}", self.name))
    }

    pub(super) fn destination_arn(&self) -> String {
        names::arn(&self.scope, "events", &format!("api-destination/{}", self.name))
    }

    pub(super) async fn existing_pipe(&self) -> Result<Option<CreatePipeRequest>, Error> {
        let found = if_exists(describe(&PIPE, &PIPE.key("", &self.pipe), self.client).await)?;
        Ok(found.map(|pipe| pipe.converted()))
    }

    pub(super) async fn existing_connection(&self) -> Result<Option<Connection>, Error> {
        let request = DescribeConnectionRequest { name: self.name.clone(), ..Default::default() };
        let found = if_exists(self.client.read(request).await)?.and_then(|it| it.connection);
        self.require_own("connection", found.iter().all(|it| it.description == self.description))?;
        Ok(found)
    }

    pub(super) async fn existing_destination(&self) -> Result<Option<ApiDestination>, Error> {
        let request = DescribeApiDestinationRequest { name: self.name.clone(), ..Default::default() };
        let found = if_exists(self.client.read(request).await)?.and_then(|it| it.api_destination);
        let is_own =
            |it: &ApiDestination| it.description == self.description && it.connection_arn == self.connection_arn();
        self.require_own("destination", found.iter().all(is_own))?;
        Ok(found)
    }

    fn require_own(&self, noun: &str, is_own: bool) -> Result<(), Error> {
        let problem = format!(
            "the {noun} `{}` exists, but this command did not create it, or it was changed since. Delete it, or give \
             the pipe another name",
            self.name
        );
        if is_own { Ok(()) } else { Err(self.refusal(problem)) }
    }

    pub(super) async fn create_connection(&mut self, login: ConnectionAuthorization) -> Result<(), Error> {
        let request = CreateConnectionRequest {
            name: self.name.clone(),
            description: self.description.clone(),
            authorization: Some(login),
            request_id: self.client.request_id(None)?,
            ..Default::default()
        };
        self.client.write(request).await?;
        self.has_new_connection = true;
        self.lines.push(format!("connection `{}` created", self.name));
        Ok(())
    }

    /// Secrets cannot be read back, so a login is written even if it is the same.
    pub(super) async fn set_login(&mut self, login: ConnectionAuthorization, validate_only: bool) -> Result<(), Error> {
        let request = UpdateConnectionRequest {
            name: self.name.clone(),
            authorization: Some(login),
            request_id: self.client.request_id(None)?,
            validate_only,
            ..Default::default()
        };
        self.client.write(request).await?;
        self.lines.extend((!validate_only).then(|| format!("login of connection `{}` written", self.name)));
        Ok(())
    }

    pub(super) async fn create_destination(&mut self, url: &str, rate_per_second: u32) -> Result<(), Error> {
        let request = CreateApiDestinationRequest {
            name: self.name.clone(),
            description: self.description.clone(),
            connection_arn: self.connection_arn(),
            invocation_endpoint: url.to_owned(),
            http_method: HttpMethod::Post.into(),
            invocation_rate_limit_per_second: rate_per_second,
            request_id: self.client.request_id(None)?,
            ..Default::default()
        };
        self.client.write(request).await?;
        self.has_new_destination = true;
        self.lines.push(format!("destination `{}` created", self.name));
        Ok(())
    }

    /// Returns the ARN of the role that allows exactly what a pipe with these settings does.
    async fn least_role(&mut self, pipe: &CreatePipeRequest) -> Result<String, Error> {
        let purpose = Purpose {
            service: "pipes",
            source: &names::arn(&self.scope, "pipes", &format!("pipe/{}", self.pipe)),
            target: &pipe.target,
            dead_letter_queue: &pipe.dead_letter_queue_arn,
            enrichment: &pipe.enrichment,
            reads: if pipe.source.starts_with("arn:") { &pipe.source } else { &pipe.connection_arn },
        };
        let role = purpose.create(self.client, &self.scope).await.map_err(|error| match error {
            Error::Argument { problem, .. } => self.refusal(problem),
            other => other,
        })?;
        self.lines.extend(role.created.iter().map(|name| format!("role `{name}` created")));
        Ok(self.role.insert(role).arn.clone())
    }

    /// Creates a pipe, and a role unless it names one.
    pub(super) async fn create_pipe(
        &mut self,
        mut pipe: CreatePipeRequest,
        writing: &WriteArgs,
        ctx: &CliContext,
    ) -> Result<CliOutcome, Error> {
        if pipe.role_arn.is_empty() {
            pipe.role_arn = self.least_role(&pipe).await?;
        }
        let reply = resource::create(&PIPE, "pipe", Fields::of(&pipe), writing, ctx).await;
        self.written(reply.map(|reply| reply.outcome))
    }

    /// Updates a pipe. Unless the change names a role, the pipe gets the least one for its new settings.
    pub(super) async fn update_pipe(
        &mut self,
        old: &CreatePipeRequest,
        mut change: UpdatePipeRequest,
        writing: &WriteArgs,
        ctx: &CliContext,
    ) -> Result<CliOutcome, Error> {
        let mut fields = Fields::of(old);
        fields.take(&Fields::of(&change));
        let mut new: CreatePipeRequest = fields.message();
        if change.role_arn.is_none() {
            new.role_arn = self.least_role(&new).await?;
            change.role_arn = Some(new.role_arn.clone());
        }
        if new == *old {
            // An update would interrupt the pipe, and reset its counts.
            let json = Record::of(&describe(&PIPE, &PIPE.key("", &self.pipe), self.client).await?.message::<Pipe>());
            let view = CommandOutput::line(format!("pipe `{}` already has these settings", self.pipe), json);
            return self.written(Ok(CliOutcome::done(view)));
        }
        let reply = resource::update(&PIPE, Fields::of(&change), writing, ctx).await;
        self.written(reply.map(|reply| reply.outcome))
    }

    fn written(&mut self, result: Result<CliOutcome, Error>) -> Result<CliOutcome, Error> {
        let is_refused = |error: &Error| !matches!(error.reason(), None | Some(Reason::OutcomeUnknown));
        self.is_in_use = !result.as_ref().is_err_and(is_refused);
        result
    }

    /// Adds what was done to the outcome, or deletes what was created in vain.
    pub(super) async fn finish(self, result: Result<CliOutcome, Error>) -> Result<CliOutcome, Error> {
        if !self.is_in_use {
            self.undo().await;
        }
        let mut outcome = result?;
        self.lines.into_iter().for_each(|line| outcome.view.add(OutputBlock::Line(line)));
        Ok(outcome)
    }

    /// Failures are ignored, so that they do not hide their cause. The next attempt uses what is left.
    async fn undo(&self) {
        if let Some(role) = &self.role {
            role.undo(self.client).await;
        }
        let key = || (self.name.clone(), self.client.request_id(None).unwrap_or_default());
        if self.has_new_destination {
            let (name, request_id) = key();
            let _ = self.client.write(DeleteApiDestinationRequest { name, request_id, ..Default::default() }).await;
        }
        if self.has_new_connection {
            let (name, request_id) = key();
            let _ = self.client.write(DeleteConnectionRequest { name, request_id, ..Default::default() }).await;
        }
    }
}
