//! The subcommands shared by users and roles: attached policies, inline policies and tags.
//!
//! In: arguments, and whether they are about a user or a role.
//! Out: the same messages for users and roles.
//! Never: makes a call that exists only for users or only for roles.

use std::path::PathBuf;

use clap::Args;

use bascule_cli_io::client::principal::UserOrRole;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::{Record, RecordValue};

use crate::verbs::pairs::parse_pairs;
use crate::verbs::{CliContext, CliOutcome, WriteArgs, change_message};

/// The policy to attach or detach.
#[derive(Debug, Args)]
pub struct Attachment {
    /// Name
    pub name: String,
    /// Managed policy, such as `BasculePublisher`
    #[arg(value_name = "POLICY|ARN")]
    pub policy: String,
    #[command(flatten)]
    pub writing: WriteArgs,
}

/// The inline policy to set.
#[derive(Debug, Args)]
pub struct PutPolicy {
    /// Name
    pub name: String,
    /// Name of the inline policy, 1 to 128 characters from `A-Za-z0-9_+=,.@-`
    #[arg(long, value_name = "NAME")]
    pub policy_name: String,
    /// An identity policy: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "FILE")]
    pub document: PathBuf,
    #[command(flatten)]
    pub writing: WriteArgs,
}

/// The inline policy to delete.
#[derive(Debug, Args)]
pub struct DeletePolicy {
    /// Name
    pub name: String,
    /// Name of the inline policy
    #[arg(long, value_name = "NAME")]
    pub policy_name: String,
    #[command(flatten)]
    pub writing: WriteArgs,
}

/// The tags to set.
#[derive(Debug, Args)]
pub struct Tag {
    /// Name
    pub name: String,
    /// Tag; may be repeated
    #[arg(long = "tag", value_name = "KEY=VALUE", required = true)]
    pub tags: Vec<String>,
    #[command(flatten)]
    pub writing: WriteArgs,
}

/// The tags to remove.
#[derive(Debug, Args)]
pub struct Untag {
    /// Name
    pub name: String,
    /// Key of a tag; may be repeated
    #[arg(long = "key", value_name = "KEY", required = true)]
    pub keys: Vec<String>,
    #[command(flatten)]
    pub writing: WriteArgs,
}

/// Attaches a managed policy, and says how to detach it.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run_attach(kind: UserOrRole, it: Attachment, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let control_index = kind.attach(&ctx.connector.connect().await?, &it.writing, &it.name, &it.policy).await?;
    Ok(attachment_outcome(kind, &it, control_index, ("attached to", "detach")))
}

/// Detaches a managed policy, and says how to attach it.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run_detach(kind: UserOrRole, it: Attachment, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let control_index = kind.detach(&ctx.connector.connect().await?, &it.writing, &it.name, &it.policy).await?;
    Ok(attachment_outcome(kind, &it, control_index, ("detached from", "attach")))
}

fn attachment_outcome(kind: UserOrRole, it: &Attachment, control_index: u64, (done, undo): (&str, &str)) -> CliOutcome {
    let policy = &it.policy;
    let text = change_message(&it.writing, "policy", policy, &format!("{done} {} `{}`", kind.word(), it.name));
    let undo = format!("bascule {} {undo} {} {policy}", kind.word(), it.name);
    CliOutcome::changed(text, Record::new(), control_index).with_undo(&it.writing, undo)
}

/// Sets an inline policy.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run_put_policy(kind: UserOrRole, it: PutPolicy, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let document = ctx.inputs.policy("--document", &it.document)?;
    let client = ctx.connector.connect().await?;
    let (warnings, control_index) =
        kind.put_policy(&client, &it.writing, &it.name, (&it.policy_name, document)).await?;
    let thing = format!("inline policy `{}` of {}", it.policy_name, kind.word());
    let text = change_message(&it.writing, &thing, &it.name, "written");
    Ok(CliOutcome::changed(text, Record::new(), control_index).with_policy_warnings(warnings))
}

/// Deletes an inline policy.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run_delete_policy(kind: UserOrRole, it: DeletePolicy, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let control_index = kind.delete_policy(&client, &it.writing, &it.name, &it.policy_name).await?;
    let thing = format!("inline policy `{}` of {}", it.policy_name, kind.word());
    Ok(CliOutcome::changed(change_message(&it.writing, &thing, &it.name, "deleted"), Record::new(), control_index))
}

/// Sets tags.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run_tag(kind: UserOrRole, it: Tag, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let tags = parse_pairs("--tag", &it.tags)?;
    let control_index = kind.tag(&ctx.connector.connect().await?, &it.writing, &it.name, tags).await?;
    Ok(CliOutcome::changed(change_message(&it.writing, kind.word(), &it.name, "tagged"), Record::new(), control_index))
}

/// Removes tags.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run_untag(kind: UserOrRole, it: Untag, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let control_index = kind.untag(&ctx.connector.connect().await?, &it.writing, &it.name, it.keys.clone()).await?;
    let json = Record::new().items("TagKeys", it.keys.into_iter().map(RecordValue::Text).collect());
    Ok(CliOutcome::changed(change_message(&it.writing, kind.word(), &it.name, "untagged"), json, control_index))
}
