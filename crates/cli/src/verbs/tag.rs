//! `bascule tag`: list, set, remove the tags of a bus, rule or API destination.

use bascule_api::v1::{ListTagsForResourceRequest, TagResourceRequest, UntagResourceRequest};
use clap::{Args, Subcommand};

use crate::client::{read_call, write_call};
use crate::error::Error;
use crate::output::CommandOutput;
use crate::output::record::{Record, RecordValue};
use crate::verbs::pairs::parse_pairs;
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs, change_message};

/// The subcommands for tags.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the tags of a bus, rule or API destination
    List(List),
    /// Add or update tags; other tags are kept
    Set(Set),
    /// Remove tags
    Remove(Remove),
}

/// The resource whose tags are listed.
#[derive(Debug, Args)]
pub struct List {
    /// ARN of the bus, rule or API destination
    arn: String,
    #[command(flatten)]
    reading: ReadArgs,
}

/// The tags to set.
#[derive(Debug, Args)]
pub struct Set {
    /// ARN of the bus, rule or API destination
    arn: String,
    /// Tag; may be repeated
    #[arg(long = "tag", value_name = "KEY=VALUE", required = true)]
    tags: Vec<String>,
    #[command(flatten)]
    writing: WriteArgs,
}

/// The tags to remove.
#[derive(Debug, Args)]
pub struct Remove {
    /// ARN of the bus, rule or API destination
    arn: String,
    /// Key of a tag; may be repeated
    #[arg(long = "key", value_name = "KEY", required = true)]
    keys: Vec<String>,
    #[command(flatten)]
    writing: WriteArgs,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    match verb {
        Verb::List(list) => {
            let client = ctx.connector.connect().await?;
            let request = ListTagsForResourceRequest { resource_arn: list.arn, allow_stale: list.reading.allow_stale };
            let response = read_call!(client, tags.list_tags_for_resource, request).await?;
            let tag = |(key, value): (&String, &String)| Record::new().text("Key", key).text("Value", value);
            let records = response.tags.iter().map(tag).collect();
            Ok(CliOutcome::done(CommandOutput::list(
                "Tags",
                records,
                &[("KEY", "Key"), ("VALUE", "Value")],
                &[],
                "no tags",
            )))
        }
        Verb::Set(set) => {
            let tags = parse_pairs("--tag", &set.tags)?;
            let client = ctx.connector.connect().await?;
            let request = TagResourceRequest {
                resource_arn: set.arn.clone(),
                tags,
                request_id: client.request_id(set.writing.request_id.as_ref())?,
                validate_only: set.writing.validate_only,
            };
            let response = write_call!(client, tags.tag_resource, request).await?;
            let text = change_message(&set.writing, "resource", &set.arn, "tagged");
            Ok(CliOutcome::changed(text, Record::new(), response.control_index))
        }
        Verb::Remove(remove) => {
            let client = ctx.connector.connect().await?;
            let request = UntagResourceRequest {
                resource_arn: remove.arn.clone(),
                tag_keys: remove.keys.clone(),
                request_id: client.request_id(remove.writing.request_id.as_ref())?,
                validate_only: remove.writing.validate_only,
            };
            let response = write_call!(client, tags.untag_resource, request).await?;
            let json = Record::new().items("TagKeys", remove.keys.iter().cloned().map(RecordValue::Text).collect());
            let text = change_message(&remove.writing, "resource", &remove.arn, "untagged");
            Ok(CliOutcome::changed(text, json, response.control_index))
        }
    }
}
