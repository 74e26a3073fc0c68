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
use bascule_model::name::PolicyName;

use crate::verbs::pairs::parse_pairs;
use crate::verbs::{CliContext, CliOutcome, WriteArgs, change_message};

/// How the names of built-in identity policies start.
const BUILTIN_PREFIXES: [&str; 3] = ["Bascule", "Amazon", "AWS"];

/// The policy to attach or detach.
#[derive(Debug, Args)]
pub struct Attachment {
    /// Name
    pub name: String,
    /// Policy ARN, or the name of a built-in policy such as `BasculePublisher`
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

/// Returns the ARN of a managed policy, given its ARN or the name of a built-in policy.
///
/// # Errors
/// Fails with [`Error::Argument`].
pub fn policy_arn(flag: &'static str, text: &str) -> Result<String, Error> {
    if text.starts_with("arn:") {
        return Ok(text.to_owned());
    }
    if BUILTIN_PREFIXES.iter().any(|prefix| text.starts_with(prefix)) && PolicyName::parse(text).is_ok() {
        return Ok(format!("arn:aws:iam::aws:policy/{text}"));
    }
    let problem = format!(
        "`{text}` is neither an ARN nor a built-in policy name (those start with `Bascule`, `Amazon` or `AWS`); see \
         `bascule policy list`"
    );
    Err(Error::Argument { flag, problem })
}

/// Resolves `--boundary` with [`policy_arn`]. Empty means no boundary.
///
/// # Errors
/// Fails with [`Error::Argument`].
pub fn boundary_arn(text: &str) -> Result<String, Error> {
    if text.is_empty() { Ok(String::new()) } else { policy_arn("--boundary", text) }
}

/// Attaches a managed policy, and says how to detach it.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run_attach(kind: UserOrRole, it: Attachment, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let policy = policy_arn("POLICY", &it.policy)?;
    let control_index = kind.attach(&ctx.connector.connect().await?, &it.writing, &it.name, &policy).await?;
    Ok(attachment_outcome(kind, &it, &policy, control_index, ("attached to", "detach")))
}

/// Detaches a managed policy, and says how to attach it.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run_detach(kind: UserOrRole, it: Attachment, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let policy = policy_arn("POLICY", &it.policy)?;
    let control_index = kind.detach(&ctx.connector.connect().await?, &it.writing, &it.name, &policy).await?;
    Ok(attachment_outcome(kind, &it, &policy, control_index, ("detached from", "attach")))
}

fn attachment_outcome(
    kind: UserOrRole,
    it: &Attachment,
    policy: &str,
    control_index: u64,
    (done, undo): (&str, &str),
) -> CliOutcome {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policies_are_given_by_arn_or_built_in_name() {
        let own = "arn:aws:iam::000000000001:policy/team/Shop";
        let rows = [
            (own, Some(own)),
            ("BasculePublisher", Some("arn:aws:iam::aws:policy/BasculePublisher")),
            ("Bascule/Publisher", None),
            ("Shop", None),
            ("", None),
        ];
        for (text, expected) in rows {
            assert_eq!(policy_arn("--attach", text).ok().as_deref(), expected, "{text}");
        }
        assert_eq!(boundary_arn("").unwrap(), "");
        assert!(boundary_arn("Shop").unwrap_err().to_string().starts_with("`--boundary`: `Shop` is neither"));
    }
}
