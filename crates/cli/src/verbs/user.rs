//! `bascule user`: create, list, show, update, delete, identity, attach, detach, put-policy, delete-policy, tag, untag.
//!
//! In: names, settings and policies.
//! Out: users and the results of changing them.
//! Never: hides that a new user lacks a policy that was asked for.

use clap::{ArgGroup, Args};

use bascule_api::iam::v1::{CreateUserRequest, DeleteUserRequest, GetUserRequest, ListUsersRequest, UpdateUserRequest};
use bascule_cli_io::client::principal::UserOrRole;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::principal;
use bascule_cli_io::output::record::Record;

use crate::verbs::pairs::parse_pairs;
use crate::verbs::principal::{
    Attachment, DeletePolicy, PutPolicy, Tag, Untag, run_attach, run_delete_policy, run_detach, run_put_policy,
    run_tag, run_untag,
};
use crate::verbs::resource::{commands, report};
use crate::verbs::{CliContext, CliOutcome, WriteArgs, change_message, written_resource};

mod identity;

commands! {
    ctx;
    /// Create a user for a service that connects with a client certificate
    Create(it: Create) => create(it, ctx).await;
    /// List the account's users
    List {
        /// List only entries whose path starts with this prefix
        #[arg(long, value_name = "PATH", default_value = "", hide_default_value = true)]
        path_prefix: String,
    } reading ListUsersRequest { path_prefix } all users => principal::users;
    /// Show a user and its policies
    Show {
        /// Name
        name: String,
    } reading GetUserRequest { user_name: name }.user => principal::one_user;
    /// Update a user; omitted settings stay unchanged
    #[command(group = ArgGroup::new("change").required(true).multiple(true).args(["description", "boundary"]))]
    Update {
        /// Name
        name: String,
        /// Description, at most 1,000 characters; empty for none
        #[arg(long)]
        description: Option<String>,
        /// Permissions boundary: a managed policy that sets the user's maximum permissions; an empty value removes it
        #[arg(long, value_name = "POLICY|ARN")]
        boundary: Option<String>,
    } writing UpdateUserRequest {
        user_name: name, description, permissions_boundary: boundary
    } => report("user", &name, "changed");
    /// Delete a user and end its sessions; its certificate identities stay reserved for the account
    Delete {
        /// Name
        name: String,
    } writing DeleteUserRequest { user_name: name } => report("user", &name, "deleted");
    /// Manage which client certificates authenticate as a user
    #[command(subcommand)]
    Identity(it: identity::Verb) => identity::run(it, ctx).await;
    /// Attach a managed policy to a user
    Attach(it: Attachment) => run_attach(UserOrRole::User, it, ctx).await;
    /// Detach a managed policy from a user
    Detach(it: Attachment) => run_detach(UserOrRole::User, it, ctx).await;
    /// Create or replace an inline policy of a user
    PutPolicy(it: PutPolicy) => run_put_policy(UserOrRole::User, it, ctx).await;
    /// Delete an inline policy of a user
    DeletePolicy(it: DeletePolicy) => run_delete_policy(UserOrRole::User, it, ctx).await;
    /// Add or update tags on a user; other tags are kept
    Tag(it: Tag) => run_tag(UserOrRole::User, it, ctx).await;
    /// Remove tags of a user
    Untag(it: Untag) => run_untag(UserOrRole::User, it, ctx).await;
}

/// The user to create.
#[derive(Debug, Args)]
pub struct Create {
    /// Name, 1 to 64 characters from `A-Za-z0-9_+=,.@-`
    name: String,
    /// Path, starting and ending with `/`; cannot be changed later [default: /]
    #[arg(long, default_value = "", hide_default_value = true)]
    path: String,
    /// Description, at most 1,000 characters
    #[arg(long, default_value = "", hide_default_value = true)]
    description: String,
    /// Name in the client certificate that identifies this user: a SPIFFE id, `dns:NAME` or `uri:URI`; may be given up
    /// to 5 times
    #[arg(long = "identity", value_name = "ID")]
    identities: Vec<String>,
    /// Permissions boundary: a managed policy that sets the user's maximum permissions
    #[arg(long, value_name = "POLICY|ARN", default_value = "", hide_default_value = true)]
    boundary: String,
    /// Tag; may be repeated
    #[arg(long = "tag", value_name = "KEY=VALUE")]
    tags: Vec<String>,
    /// Managed policy to attach, such as `BasculePublisher`; may be repeated
    #[arg(long = "attach", value_name = "POLICY|ARN")]
    attach: Vec<String>,
    #[command(flatten)]
    writing: WriteArgs,
}

async fn create(create: Create, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let tags = parse_pairs("--tag", &create.tags)?;
    let policies = create.attach;
    let client = ctx.connector.connect().await?;
    let request = CreateUserRequest {
        user_name: create.name.clone(),
        path: create.path,
        description: create.description,
        permissions_boundary: create.boundary,
        tags,
        identities: create.identities,
        request_id: client.request_id(create.writing.request_id.as_ref())?,
        validate_only: create.writing.validate_only,
    };
    let response = client.write(request).await?;
    let (mut user, mut control_index, mut stop_error) = (response.user, response.control_index, None);
    let mut text = change_message(&create.writing, "user", &create.name, "created");
    if create.writing.validate_only && !policies.is_empty() {
        text.push_str("; the policy attachments were not validated, because the user does not exist yet");
    }
    for policy in policies.iter().filter(|_| !create.writing.validate_only) {
        match UserOrRole::User.attach(&client, &WriteArgs::default(), &create.name, policy).await {
            Ok(index) => {
                control_index = index;
                user.iter_mut().for_each(|user| user.attached_policy_arns.push(policy.clone()));
            }
            Err(source) => {
                let created = format!("user `{}`", create.name);
                let command = format!("bascule user attach {} {policy}", create.name);
                stop_error = Some(Error::NotAttached { created, command, source: Box::new(source) });
                break;
            }
        }
    }
    let attached = user.as_ref().map(|user| user.attached_policy_arns.join("`, `")).unwrap_or_default();
    if !attached.is_empty() {
        text.push_str(&format!(" and `{attached}` attached"));
    }
    let json = written_resource(&create.writing, user.as_ref().map(Record::of), "CreateUser", "user")?;
    let undo = format!("bascule user delete {}", create.name);
    let outcome = CliOutcome::changed(text, json, control_index).with_undo(&create.writing, undo);
    Ok(match stop_error {
        Some(error) => outcome.with_error(error),
        None => outcome,
    })
}
