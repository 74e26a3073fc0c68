//! `bascule pipe outbox` and `outbox-sql`: set up a pipe from a table in PostgreSQL to a bus, and that table.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{
    BasicAuthorization, ConnectionAuthorization, ConnectionTls, CreatePipeRequest, PipeState, UpdatePipeRequest,
};
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::Inputs;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputBlock};
use bascule_model::fault::Fault;
use bascule_model::outbox::OutboxTable;
use bascule_plan::generic::bus_arn;

use crate::verbs::connection::logins::blocks;
use crate::verbs::pipe::flags::without_login;
use crate::verbs::pipe::prerequisites::{Prerequisites, WRITING};
use crate::verbs::{CliContext, CliOutcome};

/// The database and the bus.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("login").required(true).args(["user", "connection"]))]
pub struct Outbox {
    /// Name of the pipe, 1 to 64 characters from `.-_A-Za-z0-9`
    name: String,
    /// The database, as `postgres://HOST:PORT/DATABASE`
    #[arg(long, value_name = "URL")]
    source: String,
    /// The database role as which the pipe logs in
    #[arg(long, value_name = "ROLE", requires = "password_file")]
    user: Option<String>,
    /// File with its password, or `-` for stdin
    #[arg(long, value_name = "FILE", requires = "user", conflicts_with = "connection")]
    password_file: Option<PathBuf>,
    /// PEM file with the CAs to trust instead of the node's
    #[arg(long, value_name = "FILE", conflicts_with_all = ["connection", "plaintext"])]
    ca_file: Option<PathBuf>,
    /// Log in with this existing connection instead of creating one
    #[arg(long, value_name = "CONNECTION|ARN", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    connection: Option<String>,
    /// Connect without TLS; works only for addresses in `delivery.allow_private`
    #[arg(long)]
    plaintext: bool,
    /// The outbox, as `TABLE` or `SCHEMA.TABLE`
    #[arg(long, value_name = "NAME", default_value = OutboxTable::DEFAULT)]
    table: String,
    /// Name or ARN of the bus [default: `default`, or the target that the pipe has]
    #[arg(long)]
    bus: Option<String>,
    /// Use this role instead of creating one
    #[arg(long, value_name = "ROLE|ARN")]
    role_arn: Option<String>,
    /// Create the pipe stopped; `bascule pipe start` starts it
    #[arg(long)]
    stopped: bool,
}

/// The table to define.
#[derive(Debug, Args)]
pub struct Sql {
    /// The outbox, as `TABLE` or `SCHEMA.TABLE`
    #[arg(long, value_name = "NAME", default_value = OutboxTable::DEFAULT)]
    table: String,
    /// The existing database role as which the pipe will log in
    #[arg(long, value_name = "ROLE", default_value = "bascule")]
    user: String,
}

fn invalid(flag: &'static str, fault: &Fault) -> Error {
    Error::Argument { flag, problem: fault.to_string() }
}

pub(super) fn sql(args: &Sql) -> Result<CliOutcome, Error> {
    let table = OutboxTable::parse(&args.table).map_err(|fault| invalid("--table", &fault))?;
    let text = table.definition(&args.user).map_err(|fault| invalid("--user", &fault))?;
    let json = Record::new().text("Sql", &text);
    Ok(CliOutcome::done(CommandOutput::new(vec![OutputBlock::Raw(text)], json)))
}

pub(super) async fn run(outbox: Outbox, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let source = without_login(outbox.source.clone())?;
    if !["postgres://", "postgresql://"].iter().any(|scheme| source.starts_with(scheme)) {
        let problem = "expected `postgres://HOST:PORT/DATABASE`; for other sources, use `bascule pipe create`";
        return Err(Error::Argument { flag: "--source", problem: problem.to_owned() });
    }
    OutboxTable::parse(&outbox.table).map_err(|fault| invalid("--table", &fault))?;
    let login = outbox.login(&mut ctx.inputs)?;
    let client = ctx.connector.connect().await?;
    let mut made = Prerequisites::new(&client, &outbox.name, "outbox", "NAME").await?;
    let result = Box::pin(outbox.set_up(login, &mut made, ctx)).await;
    made.finish(result).await
}

impl Outbox {
    fn login(&self, inputs: &mut Inputs) -> Result<Option<ConnectionAuthorization>, Error> {
        let (Some(username), Some(file)) = (self.user.clone(), &self.password_file) else { return Ok(None) };
        let password = Some(inputs.credential("--password-file", file)?);
        let roots = self.ca_file.as_deref().map(|file| blocks(inputs, "--ca-file", file, "CERTIFICATE")).transpose()?;
        Ok(Some(ConnectionAuthorization {
            method: Some(Method::Basic(BasicAuthorization { username, password })),
            tls: roots.map(|ca_certificates| ConnectionTls { ca_certificates, ..Default::default() }),
            ..Default::default()
        }))
    }

    async fn set_up(
        self,
        login: Option<ConnectionAuthorization>,
        made: &mut Prerequisites<'_>,
        ctx: &CliContext,
    ) -> Result<CliOutcome, Error> {
        let old = made.existing_pipe().await?;
        let table = if self.table == OutboxTable::DEFAULT { String::new() } else { self.table.clone() };
        if old.as_ref().is_some_and(|old| old.source != self.source || (old.table != table && old.table != self.table))
        {
            return Err(made.refusal(format!(
                "the pipe `{}` reads another database or table, which cannot be changed. Delete it, or choose another \
                 name",
                self.name
            )));
        }
        if let Some(login) = login {
            match made.existing_connection().await? {
                Some(_) => made.set_login(login, false).await?,
                None => made.create_connection(login).await?,
            }
        }
        let connection_arn = self.connection.unwrap_or_else(|| made.connection_arn());
        let Some(old) = old else {
            let pipe = CreatePipeRequest {
                name: self.name,
                source: self.source,
                table,
                connection_arn,
                plaintext: self.plaintext,
                target: bus_arn(self.bus.unwrap_or_else(|| "default".to_owned()), Some(&made.scope)),
                role_arn: self.role_arn.unwrap_or_default(),
                desired_state: if self.stopped { PipeState::Stopped } else { PipeState::Running }.into(),
                ..Default::default()
            };
            return made.create_pipe(pipe, &WRITING, ctx).await;
        };
        let change = UpdatePipeRequest {
            name: self.name,
            connection_arn: Some(connection_arn),
            plaintext: Some(self.plaintext),
            target: self.bus.map(|bus| bus_arn(bus, Some(&made.scope))),
            role_arn: self.role_arn,
            ..Default::default()
        };
        made.update_pipe(&old, change, &WRITING, ctx).await
    }
}
