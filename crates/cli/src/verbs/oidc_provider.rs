//! `bascule oidc-provider`: the OpenID Connect issuers whose tokens can be exchanged for role sessions.

use std::convert::Infallible;

use bascule_api::iam::v1::{
    CreateOidcProviderRequest, DeleteOidcProviderRequest, DescribeOidcProviderRequest, ListOidcProvidersRequest,
    UpdateOidcProviderRequest,
};
use clap::{Args, Subcommand};

use crate::client::{list_all, send_change};
use crate::error::Error;
use crate::output::CommandOutput;
use crate::output::record::Record;
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs, change_message};

const NOUN: &str = "OIDC provider";

/// The subcommands for OIDC providers.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Register an issuer.
    Create(ProviderArgs),
    /// List the account's providers.
    List(ReadArgs),
    /// Show a provider.
    Describe {
        /// The issuer URL, with or without `https://`.
        #[arg(value_parser = provider_name)]
        issuer: String,
        #[command(flatten)]
        reading: ReadArgs,
    },
    /// Update a provider; omitted settings stay unchanged.
    Update(ProviderArgs),
    /// Delete a provider. Existing sessions stay valid.
    Delete {
        /// The issuer URL, with or without `https://`.
        #[arg(value_parser = provider_name)]
        issuer: String,
        #[command(flatten)]
        writing: WriteArgs,
    },
}

/// The settings of a provider.
#[derive(Debug, Args)]
pub struct ProviderArgs {
    /// The issuer URL, with or without `https://`.
    #[arg(value_parser = provider_name)]
    issuer: String,
    /// An accepted audience (`aud`). Can be repeated; a new provider needs at least one.
    #[arg(long = "client-id", value_name = "ID")]
    client_ids: Vec<String>,
    /// The issuer's public keys: a JSON Web Key Set, or `@FILE`. Without them, nodes use OIDC discovery.
    #[arg(long, value_name = "JSON")]
    jwks: Option<String>,
    /// What the provider is for.
    #[arg(long)]
    description: Option<String>,
    #[command(flatten)]
    writing: WriteArgs,
}

fn provider_name(issuer: &str) -> Result<String, Infallible> {
    Ok(issuer.strip_prefix("https://").unwrap_or(issuer).to_owned())
}

/// Runs a subcommand.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    match verb {
        Verb::Create(args) => create(args, ctx).await,
        Verb::Update(args) => update(args, ctx).await,
        Verb::List(reading) => {
            let client = ctx.connector.connect().await?;
            let all = list_all!(
                client,
                ListOidcProvidersRequest { name_prefix: String::new(), allow_stale: reading.allow_stale },
                oidc_providers
            );
            let columns = [("NAME", "Name"), ("CLIENT IDS", "ClientIds"), ("ARN", "Arn")];
            Ok(CliOutcome::done(CommandOutput::list(
                "OidcProviders",
                Record::all(&all),
                &columns,
                &[],
                "no OIDC providers",
            )))
        }
        Verb::Describe { issuer, reading } => {
            let client = ctx.connector.connect().await?;
            let request = DescribeOidcProviderRequest { name: issuer, allow_stale: reading.allow_stale };
            let response = client.read(request).await?;
            Ok(CliOutcome::done(CommandOutput::one(Record::of(&response))))
        }
        Verb::Delete { issuer, writing } => {
            let client = ctx.connector.connect().await?;
            let response = send_change!(client, writing, DeleteOidcProviderRequest { name: issuer.clone() });
            Ok(CliOutcome::changed(
                change_message(&writing, NOUN, &issuer, "deleted"),
                Record::new(),
                response.control_index,
            ))
        }
    }
}

async fn create(args: ProviderArgs, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let jwks = args.jwks.map(|jwks| ctx.inputs.document("--jwks", &jwks)).transpose()?.unwrap_or_default();
    let client = ctx.connector.connect().await?;
    let response = send_change!(
        client,
        args.writing,
        CreateOidcProviderRequest {
            name: args.issuer.clone(),
            description: args.description.unwrap_or_default(),
            client_ids: args.client_ids,
            jwks
        }
    );
    let record = response.oidc_provider.as_ref().map_or_else(Record::new, Record::of);
    Ok(CliOutcome::changed(
        change_message(&args.writing, NOUN, &args.issuer, "created"),
        record,
        response.control_index,
    ))
}

async fn update(args: ProviderArgs, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let jwks = args.jwks.map(|jwks| ctx.inputs.document("--jwks", &jwks)).transpose()?;
    let client = ctx.connector.connect().await?;
    let response = send_change!(
        client,
        args.writing,
        UpdateOidcProviderRequest {
            name: args.issuer.clone(),
            description: args.description,
            client_ids: args.client_ids,
            jwks
        }
    );
    let record = response.oidc_provider.as_ref().map_or_else(Record::new, Record::of);
    Ok(CliOutcome::changed(
        change_message(&args.writing, NOUN, &args.issuer, "changed"),
        record,
        response.control_index,
    ))
}
