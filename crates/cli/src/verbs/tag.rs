//! `bascule tag`: list, set, remove the tags of a resource.

use clap::Args;

use bascule_api::iam::v1::{GetPolicyRequest, GetRoleRequest, GetUserRequest, TagPolicyRequest, UntagPolicyRequest};
use bascule_api::v1::{
    ListQueueTagsRequest, ListTagsForResourceRequest, TagQueueRequest, TagResourceRequest, UntagQueueRequest,
    UntagResourceRequest,
};
use bascule_cli_io::client::account::arn_in_own_account;
use bascule_cli_io::client::principal::UserOrRole;
use bascule_cli_io::client::{ApiClient, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::output::CommandOutput;
use bascule_cli_io::output::record::{Record, RecordValue};

use crate::verbs::pairs::parse_pairs;
use crate::verbs::resource::commands;
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs, change_message};

commands! {
    ctx;
    /// List the tags of a resource
    List(args: List) => list(args, ctx).await;
    /// Add or update tags; other tags are kept
    Set(args: Set) => set(args, ctx).await;
    /// Remove tags
    Remove(args: Remove) => remove(args, ctx).await;
}

/// The resource whose tags are listed.
#[derive(Debug, Args)]
pub struct List {
    /// A bus, rule, queue or another resource with tags, as `NAME` or `KIND/NAME`, such as `queue/orders`
    #[arg(value_name = "RESOURCE|ARN")]
    arn: String,
    #[command(flatten)]
    reading: ReadArgs,
}

/// The tags to set.
#[derive(Debug, Args)]
pub struct Set {
    /// A bus, rule, queue or another resource with tags, as `NAME` or `KIND/NAME`, such as `queue/orders`
    #[arg(value_name = "RESOURCE|ARN")]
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
    /// A bus, rule, queue or another resource with tags, as `NAME` or `KIND/NAME`, such as `queue/orders`
    #[arg(value_name = "RESOURCE|ARN")]
    arn: String,
    /// Key of a tag; may be repeated
    #[arg(long = "key", value_name = "KEY", required = true)]
    keys: Vec<String>,
    #[command(flatten)]
    writing: WriteArgs,
}

/// Queues, users, roles and policies have tag operations of their own.
enum Tagged {
    Queue,
    /// With its name. Its operations reach only the caller's account.
    Principal(UserOrRole, String),
    Policy,
    Other,
}

impl Tagged {
    async fn of(arn: &str, client: &ApiClient) -> Result<Self, Error> {
        let name = || arn.rsplit('/').next().unwrap_or_default().to_owned();
        let resource = arn.splitn(6, ':').nth(5).unwrap_or_default();
        let tagged = match arn.split(':').nth(2) {
            Some("sqs") => Self::Queue,
            Some("iam") if resource.starts_with("user/") => Self::Principal(UserOrRole::User, name()),
            Some("iam") if resource.starts_with("role/") => Self::Principal(UserOrRole::Role, name()),
            Some("iam") if !arn.contains(":oidc-provider/") => Self::Policy,
            _ => Self::Other,
        };
        if matches!(tagged, Self::Principal(..)) && arn_in_own_account(client, resource).await? != arn {
            return Err(Error::Argument { flag: "RESOURCE|ARN", problem: format!("`{arn}` is not in your account") });
        }
        Ok(tagged)
    }
}

async fn list(List { arn, reading }: List, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let allow_stale = reading.allow_stale;
    let tags = match Tagged::of(&arn, &client).await? {
        Tagged::Queue => {
            let request = ListQueueTagsRequest { queue_name: arn, allow_stale };
            client.read(request).await?.tags
        }
        Tagged::Principal(UserOrRole::User, user_name) => {
            client.read(GetUserRequest { user_name, allow_stale }).await?.user.unwrap_or_default().tags
        }
        Tagged::Principal(UserOrRole::Role, role_name) => {
            client.read(GetRoleRequest { role_name, allow_stale }).await?.role.unwrap_or_default().tags
        }
        Tagged::Policy => {
            let request = GetPolicyRequest { policy_arn: arn, allow_stale };
            client.read(request).await?.policy.unwrap_or_default().tags
        }
        Tagged::Other => {
            let request = ListTagsForResourceRequest { resource_arn: arn, allow_stale };
            client.read(request).await?.tags
        }
    };
    let records = tags.iter().map(|(key, value)| Record::new().text("Key", key).text("Value", value)).collect();
    Ok(CliOutcome::done(CommandOutput::list("Tags", records, &[("KEY", "Key"), ("VALUE", "Value")], &[], "no tags")))
}

async fn set(Set { arn, tags, writing }: Set, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let tags = parse_pairs("--tag", &tags)?;
    let client = ctx.connector.connect().await?;
    let control_index = match Tagged::of(&arn, &client).await? {
        Tagged::Queue => send_change!(client, writing, TagQueueRequest { queue_name: arn.clone(), tags }).control_index,
        Tagged::Principal(kind, name) => kind.tag(&client, &writing, &name, tags).await?,
        Tagged::Policy => {
            send_change!(client, writing, TagPolicyRequest { policy_arn: arn.clone(), tags }).control_index
        }
        Tagged::Other => {
            send_change!(client, writing, TagResourceRequest { resource_arn: arn.clone(), tags }).control_index
        }
    };
    Ok(CliOutcome::changed(change_message(&writing, "resource", &arn, "tagged"), Record::new(), control_index))
}

async fn remove(Remove { arn, keys: tag_keys, writing }: Remove, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let json = Record::new().items("TagKeys", tag_keys.iter().cloned().map(RecordValue::Text).collect());
    let control_index = match Tagged::of(&arn, &client).await? {
        Tagged::Queue => {
            send_change!(client, writing, UntagQueueRequest { queue_name: arn.clone(), tag_keys }).control_index
        }
        Tagged::Principal(kind, name) => kind.untag(&client, &writing, &name, tag_keys).await?,
        Tagged::Policy => {
            send_change!(client, writing, UntagPolicyRequest { policy_arn: arn.clone(), tag_keys }).control_index
        }
        Tagged::Other => {
            send_change!(client, writing, UntagResourceRequest { resource_arn: arn.clone(), tag_keys }).control_index
        }
    };
    Ok(CliOutcome::changed(change_message(&writing, "resource", &arn, "untagged"), json, control_index))
}
