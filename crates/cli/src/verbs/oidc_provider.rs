//! `bascule oidc-provider`: the OpenID Connect issuers whose tokens can be exchanged for role sessions.

use std::convert::Infallible;

use clap::{Args, Subcommand};

use bascule_api::fields::Fields;
use bascule_api::iam::v1::UpdateOidcProviderRequest;
use bascule_cli_io::error::Error;
use bascule_plan::catalog::OIDC_PROVIDER as KIND;

use crate::verbs::pairs::parse_pairs;
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs, resource};

/// The subcommands for OIDC providers.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Register an issuer.
    Create {
        #[command(flatten)]
        provider: ProviderArgs,
        /// A tag. Can be repeated.
        #[arg(long = "tag", value_name = "KEY=VALUE")]
        tags: Vec<String>,
    },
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
    Update {
        #[command(flatten)]
        provider: ProviderArgs,
        /// Accept this audience too. Can be repeated.
        #[arg(long = "add-client-id", value_name = "ID")]
        add_client_ids: Vec<String>,
        /// No longer accept this audience. Can be repeated.
        #[arg(long = "remove-client-id", value_name = "ID")]
        remove_client_ids: Vec<String>,
    },
    /// Delete a provider, and end the sessions that came from it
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
    /// An accepted audience (`aud`). Can be repeated; a provider without any accepts no token.
    #[arg(long = "client-id", value_name = "ID")]
    client_ids: Vec<String>,
    /// A certificate thumbprint, which is kept for tools written for AWS and never used. Can be repeated.
    #[arg(long = "thumbprint", value_name = "HEX")]
    thumbprints: Vec<String>,
    /// The issuer's public keys: a key set as JSON, a file, or `-` for stdin. Without them, nodes use OIDC discovery.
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

impl ProviderArgs {
    /// The values for a request to create or update.
    fn values(&self, ctx: &mut CliContext) -> Result<UpdateOidcProviderRequest, Error> {
        Ok(UpdateOidcProviderRequest {
            name: self.issuer.clone(),
            description: self.description.clone(),
            client_ids: self.client_ids.clone(),
            thumbprints: self.thumbprints.clone(),
            jwks: self.jwks.as_ref().map(|jwks| ctx.inputs.document("--jwks", jwks)).transpose()?,
            ..UpdateOidcProviderRequest::default()
        })
    }
}

/// Runs a subcommand.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    match verb {
        Verb::Create { provider: args, tags } => {
            let (create, mut values) = (&KIND.operations.create, KIND.operations.create.empty());
            values.take(&Fields::of(&args.values(ctx)?));
            values.set_texts("tags", &parse_pairs("--tag", &tags)?);
            Ok(resource::change(&KIND, create, "created", values, &args.writing, ctx).await?.outcome)
        }
        Verb::Update { provider: args, add_client_ids, remove_client_ids } => {
            let request = UpdateOidcProviderRequest { add_client_ids, remove_client_ids, ..args.values(ctx)? };
            Ok(resource::update(&KIND, Fields::of(&request), &args.writing, ctx).await?.outcome)
        }
        Verb::List(reading) => {
            let columns = [("NAME", "Name"), ("CLIENT IDS", "ClientIds"), ("ARN", "Arn")];
            resource::list(&KIND, KIND.operations.list.empty(), &columns, &[], reading, ctx).await
        }
        Verb::Describe { issuer, reading } => {
            Ok(resource::describe(&KIND, KIND.key("", &issuer), reading, ctx).await?.outcome)
        }
        Verb::Delete { issuer, writing } => resource::delete(&KIND, KIND.key("", &issuer), &writing, ctx).await,
    }
}
