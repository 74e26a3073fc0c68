//! `bascule schema`: the schemas of a registry, and their versions.
//!
//! In: names, the text of schemas, and keywords.
//! Out: schemas and versions.
//! Never: judges a schema or an event itself; the cluster does.

use clap::{Args, Subcommand};

use bascule_api::v1::{
    CreateSchemaRequest, DeleteSchemaVersionRequest, DescribeSchemaRequest, DescribeSchemaResponse,
    ListSchemaVersionsRequest, SchemaCompatibility, SchemaType, SearchSchemasRequest, UpdateSchemaRequest,
    UpdateSchemaResponse,
};
use bascule_cli_io::client::{list_all, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{Column, CommandOutput, OutputBlock};
use bascule_plan::catalog::schemas::SCHEMA;

use crate::verbs::resource::flags::{json_or_yaml, one_of, pairs};
use crate::verbs::resource::{commands, with_document};
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs, change_message};

mod events;

/// The aliases are the names in JSON and in files.
const TYPES: [(&str, SchemaType); 3] = [
    ("draft4|JSONSchemaDraft4", SchemaType::JsonSchemaDraft4),
    ("2020-12|JSONSchema2020-12", SchemaType::JsonSchema202012),
    ("openapi3", SchemaType::OpenApi3),
];
const MODES: [(&str, SchemaCompatibility); 4] = [
    ("none", SchemaCompatibility::None),
    ("backward", SchemaCompatibility::Backward),
    ("forward", SchemaCompatibility::Forward),
    ("full", SchemaCompatibility::Full),
];
const COLUMNS: [Column; 5] = [
    ("NAME", "SchemaName"),
    ("VERSION", "SchemaVersion"),
    ("TYPE", "Type"),
    ("COMPATIBILITY", "Compatibility"),
    ("DESCRIPTION", "Description"),
];
const WIDE: [Column; 4] =
    [("SOURCE", "Source"), ("DETAIL TYPE", "DetailType"), ("CHANGED", "LastModifiedTime"), ("ARN", "SchemaArn")];

commands! {
    kind: SCHEMA,
    command: "schema",
    name: "Name, 1 to 385 characters from `.-_@A-Za-z0-9`",
    parent: {
        /// Name of the registry, or the ARN of another account's
        #[arg(long)]
        registry
    },
    required: {
        /// The schema's language: JSON Schema Draft 4 or 2020-12, or OpenAPI 3
        #[arg(long = "type", value_name = "TYPE", ignore_case = true, value_parser = one_of(TYPES))]
        language: i32 => r#type,
        /// The schema: JSON or YAML, a file, or `-` for stdin
        #[arg(long, value_name = "JSON")]
        content: String => content = json_or_yaml("--content"),
    },
    optional: {
        /// What a new version must have in common with the one before; none for a new schema
        #[arg(long, value_name = "MODE", ignore_case = true, value_parser = one_of(MODES))]
        compatibility: i32 => compatibility,
    },
    create: CreateSchemaRequest {
        /// Tag; may be repeated
        #[arg(long = "tag", value_name = "KEY=VALUE")]
        tags: Vec<String> => tags = pairs("--tag"),
    },
    #[command(about = "List the schemas of a registry")]
    list,
    #[command(about = "Show a schema with the content of one version")]
    describe: DescribeSchemaRequest {
        /// The version; defaults to the newest
        #[arg(long, value_name = "NUMBER")]
        schema_version: u32 => schema_version,
    } => with_content,
    #[command(about = "Update a schema; other content makes a new version, which `--validate-only` only checks")]
    update: UpdateSchemaRequest {} => with_version,
    #[command(about = "Delete a schema with all its versions")]
    delete,
    columns: COLUMNS,
    wide: WIDE,
    more: OwnVerb => run_own,
}

/// The subcommands that only schemas have.
#[derive(Debug, Subcommand)]
pub enum OwnVerb {
    /// List the versions of a schema
    Versions {
        #[command(flatten)]
        schema: SchemaArgs,
        #[command(flatten)]
        reading: ReadArgs,
    },
    /// Delete one version of a schema
    DeleteVersion {
        #[command(flatten)]
        schema: SchemaArgs,
        /// The version
        #[arg(long, value_name = "NUMBER")]
        schema_version: u32,
        #[command(flatten)]
        writing: WriteArgs,
    },
    /// Find the schemas whose name, description or newest content has all of the words
    Search {
        /// Words to find; case is ignored
        #[arg(required = true, value_name = "WORD")]
        words: Vec<String>,
        /// Name of the registry, or the ARN of another account's
        #[arg(long)]
        registry: String,
        #[command(flatten)]
        reading: ReadArgs,
    },
    /// Validate events against a schema without putting them; exits with 1 if one is invalid
    Check(events::Check),
    /// Print a schema that accepts the given events
    Infer(events::Infer),
}

/// Names a schema.
#[derive(Debug, Args)]
pub struct SchemaArgs {
    /// Name
    name: String,
    /// Name of the registry, or the ARN of another account's
    #[arg(long)]
    registry: String,
}

fn with_content(outcome: CliOutcome, _: &DescribeSchemaResponse) -> CliOutcome {
    with_document(outcome, "Content")
}

fn with_version(mut outcome: CliOutcome, response: &UpdateSchemaResponse) -> CliOutcome {
    if let Some(schema) = &response.schema {
        outcome.view.add(OutputBlock::Line(format!("newest stored version: {}", schema.schema_version)));
    }
    outcome
}

async fn run_own(verb: OwnVerb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    match verb {
        OwnVerb::Versions { schema, reading } => {
            let client = ctx.connector.connect().await?;
            let all = list_all!(
                client,
                ListSchemaVersionsRequest {
                    registry_name: schema.registry.clone(),
                    name: schema.name.clone(),
                    allow_stale: reading.allow_stale,
                },
                schema_versions
            );
            let columns = [("VERSION", "SchemaVersion"), ("TYPE", "Type"), ("CREATED", "CreationTime")];
            Ok(CliOutcome::done(CommandOutput::list("SchemaVersions", Record::all(&all), &columns, &[], "no versions")))
        }
        OwnVerb::DeleteVersion { schema: SchemaArgs { name, registry }, schema_version, writing } => {
            let noun = format!("version {schema_version} of schema");
            let text = change_message(&writing, &noun, &format!("{registry}/{name}"), "deleted");
            let client = ctx.connector.connect().await?;
            let response = send_change!(
                client,
                writing,
                DeleteSchemaVersionRequest { registry_name: registry, name, schema_version }
            );
            Ok(CliOutcome::changed(text, Record::new(), response.control_index))
        }
        OwnVerb::Search { words, registry, reading } => {
            let client = ctx.connector.connect().await?;
            let all = list_all!(
                client,
                SearchSchemasRequest {
                    registry_name: registry.clone(),
                    keywords: words.join(" "),
                    allow_stale: reading.allow_stale,
                },
                schemas
            );
            Ok(CliOutcome::done(CommandOutput::list("Schemas", Record::all(&all), &COLUMNS, &WIDE, "no schemas found")))
        }
        OwnVerb::Check(args) => events::check(args, ctx).await,
        OwnVerb::Infer(args) => events::infer(args, ctx).await,
    }
}
