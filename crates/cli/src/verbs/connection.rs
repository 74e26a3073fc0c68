//! `bascule connection`: create, list, describe, update, deauthorize, delete.
//!
//! In: names and settings as arguments; secrets from files or stdin.
//! Out: connections without their secrets.
//! Never: takes a secret as an argument, or prints one.

use clap::{ArgGroup, Args, ValueEnum};

use bascule_api::fields::Fields;
use bascule_api::v1::{
    ConnectionState, CreateConnectionRequest, DeauthorizeConnectionRequest, DeleteConnectionRequest,
    DescribeConnectionRequest, ListConnectionsRequest, UpdateConnectionRequest,
};
use bascule_cli_io::client::operation::Operation;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::connection;

use crate::verbs::connection::authorization::Authorization;
use crate::verbs::connection::policy::PolicyArgs;
use crate::verbs::resource::{commands, one, report};
use crate::verbs::{CliContext, CliOutcome, WriteArgs};

pub mod authorization;
pub(super) mod logins;
mod policy;

commands! {
    ctx;
    /// Create a connection; its secrets are stored encrypted
    Create(it: Box<Create>) => create(*it, ctx).await;
    /// List the account's connections
    List {
        /// List only names that start with this prefix
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
        /// Only those in this state
        #[arg(long)]
        state: Option<ConnectionStateArg>,
    } reading ListConnectionsRequest {
        name_prefix: prefix, connection_state: state.map_or(0, |it| it as i32)
    } all connections => connection::list;
    /// Show a connection's details, without its secrets
    Describe {
        /// Name
        name: String,
    } reading DescribeConnectionRequest { name }.connection => one;
    /// Update a connection. Omitted settings stay unchanged; a new login replaces the old one and the TLS settings
    Update(it: Box<Update>) => update(*it, ctx).await;
    /// Destroy a connection's secrets but keep the connection; use `update` to set new ones
    Deauthorize {
        /// Name
        name: String,
    } writing DeauthorizeConnectionRequest { name } => report("connection", &name, "deauthorized");
    /// Delete a connection that no destination or target uses
    Delete {
        /// Name
        name: String,
    } writing DeleteConnectionRequest { name } => report("connection", &name, "deleted");
}

/// The state of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ConnectionStateArg {
    /// Ready for use.
    Authorized = ConnectionState::Authorized as isize,
    /// The connection has no credentials, or the authorization server rejected them.
    Deauthorized = ConnectionState::Deauthorized as isize,
    /// Asking the authorization server.
    Authorizing = ConnectionState::Authorizing as isize,
    /// Its secrets are being destroyed.
    Deauthorizing = ConnectionState::Deauthorizing as isize,
    /// Being created.
    Creating = ConnectionState::Creating as isize,
    /// Being changed.
    Updating = ConnectionState::Updating as isize,
    /// Being deleted.
    Deleting = ConnectionState::Deleting as isize,
}

/// The connection to create.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("given").required(true).multiple(true).args(authorization::METHOD_ARGS))]
pub struct Create {
    /// Name, 1 to 64 characters from `.-_A-Za-z0-9`
    name: String,
    #[command(flatten)]
    authorization: Authorization,
    #[command(flatten)]
    policy: PolicyArgs,
    /// Description, at most 512 characters
    #[arg(long, default_value = "", hide_default_value = true)]
    description: String,
    /// Name, ARN or `alias/NAME` of the encryption key for the secrets [default: the cluster's key]
    #[arg(long, value_name = "KEY|ALIAS|ARN", default_value = "", hide_default_value = true)]
    kms_key_identifier: String,
    #[command(flatten)]
    writing: WriteArgs,
}

/// The connection settings to update.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true)
    .args(["description", "kms_key_identifier", "policy", "allow_rule", "allow_all_rules"]).args(authorization::METHOD_ARGS))]
pub struct Update {
    /// Name
    name: String,
    #[command(flatten)]
    authorization: Authorization,
    #[command(flatten)]
    policy: PolicyArgs,
    /// Description, at most 512 characters; empty for none
    #[arg(long)]
    description: Option<String>,
    /// Name, ARN or `alias/NAME` of the encryption key for the secrets; empty for the cluster's key
    #[arg(long, value_name = "KEY|ALIAS|ARN")]
    kms_key_identifier: Option<String>,
    #[command(flatten)]
    writing: WriteArgs,
}

async fn create(it: Create, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let Create { name, description, kms_key_identifier, .. } = it;
    let report = report("connection", &name, "created").undo(format!("bascule connection delete {name}"));
    let authorization = it.authorization.read(&mut ctx.inputs)?;
    let policy = it.policy.document(ctx).await?.unwrap_or_default();
    let request =
        CreateConnectionRequest { name, description, authorization, kms_key_identifier, policy, ..Default::default() };
    report.send(Operation::writing::<CreateConnectionRequest>(), Fields::of(&request), &it.writing, ctx).await
}

async fn update(it: Update, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let Update { name, description, kms_key_identifier, .. } = it;
    let (report, authorization) = (report("connection", &name, "changed"), it.authorization.read(&mut ctx.inputs)?);
    let policy = it.policy.document(ctx).await?;
    let request =
        UpdateConnectionRequest { name, description, authorization, kms_key_identifier, policy, ..Default::default() };
    report.send(Operation::writing::<UpdateConnectionRequest>(), Fields::of(&request), &it.writing, ctx).await
}
