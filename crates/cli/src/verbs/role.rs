//! `bascule role`: create, list, show, update, delete, trust, attach, detach, put-policy, delete-policy, tag, untag, revoke-sessions,
//! assume.
//!
//! In: names, policy documents, or `--for-rules`.
//! Out: roles and the results of changing them.
//! Never: generates a trust policy without source conditions when the source is known.

use bascule_api::iam::v1::{
    CreateRoleRequest, DeleteRoleRequest, GetRoleRequest, ListRolesRequest, RevokeRoleSessionsRequest,
    UpdateAssumeRolePolicyRequest, UpdateRoleRequest,
};
use clap::{ArgGroup, Args, Subcommand};

use crate::error::Error;
use crate::link::{ask, change, listed};
use crate::output::principal;
use crate::output::record::Record;
use crate::verbs::pairs::named;
use crate::verbs::principal::calls::Principal;
use crate::verbs::principal::{Attachment, DeletePolicy, List, Named, PutPolicy, Show, Tag, Untag, boundary};
use crate::verbs::role::trust::Trust;
use crate::verbs::{Desk, Outcome, Writing, held, said, shown};

pub mod assume;
pub mod trust;

/// The subcommands for roles.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create a role, an identity that users and rules can assume temporarily
    Create(Create),
    /// List the account's roles
    List(List),
    /// Show a role and its policies
    Show(Show),
    /// Update a role; omitted settings stay unchanged
    Update(Update),
    /// Delete a role with its inline policies
    Delete(Named),
    /// Replace a role's trust policy, which says who may assume it; existing sessions stay valid
    Trust(SetTrust),
    /// Attach a managed policy to a role
    Attach(Attachment),
    /// Detach a managed policy from a role
    Detach(Attachment),
    /// Create or replace an inline policy of a role
    PutPolicy(PutPolicy),
    /// Delete an inline policy of a role
    DeletePolicy(DeletePolicy),
    /// Add or update tags on a role; other tags are kept
    Tag(Tag),
    /// Remove tags of a role
    Untag(Untag),
    /// Revoke all existing sessions of a role
    RevokeSessions(Named),
    /// Start a temporary session to act as a role
    #[command(after_help = assume::AFTER)]
    Assume(assume::Assume),
}

/// The role to create.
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
    #[command(flatten)]
    trust: Trust,
    /// Maximum session duration, 3,600 to 43,200 seconds [default: 3,600]
    #[arg(long, value_name = "SECONDS")]
    max_session_seconds: Option<u32>,
    /// Managed policy that limits what the role may do
    #[arg(long, value_name = "ARN", default_value = "", hide_default_value = true)]
    boundary: String,
    /// Tag; may be repeated
    #[arg(long = "tag", value_name = "KEY=VALUE")]
    tags: Vec<String>,
    #[command(flatten)]
    writing: Writing,
}

/// The role settings to update.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true).args(["description", "max_session_seconds", "boundary"]))]
pub struct Update {
    /// Name
    name: String,
    /// Description, at most 1,000 characters; empty for none
    #[arg(long)]
    description: Option<String>,
    /// Maximum session duration, 3,600 to 43,200 seconds
    #[arg(long, value_name = "SECONDS")]
    max_session_seconds: Option<u32>,
    /// Managed policy that limits what the role may do; empty for none
    #[arg(long, value_name = "ARN")]
    boundary: Option<String>,
    #[command(flatten)]
    writing: Writing,
}

/// The role and its new trust policy.
#[derive(Debug, Args)]
pub struct SetTrust {
    /// Name
    name: String,
    #[command(flatten)]
    trust: Trust,
    #[command(flatten)]
    writing: Writing,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, desk: &mut Desk) -> Result<Outcome, Error> {
    match verb {
        Verb::Create(it) => create(it, desk).await,
        Verb::List(it) => {
            let link = desk.dial.link().await?;
            let (path, stale) = (it.path_prefix, it.reading.allow_stale);
            let all = listed!(
                link,
                roles.list_roles(ListRolesRequest { path_prefix: path.clone(), allow_stale: stale }).roles
            );
            Ok(Outcome::done(principal::roles(&all)))
        }
        Verb::Show(it) => {
            let link = desk.dial.link().await?;
            let request = GetRoleRequest { role_name: it.name, allow_stale: it.reading.allow_stale };
            let answer = ask!(link, roles.get_role, request).await?;
            Ok(Outcome::done(principal::one_role(&held(answer.role, "GetRole", "role")?)))
        }
        Verb::Update(it) => update(it, desk).await,
        Verb::Delete(it) => {
            let link = desk.dial.link().await?;
            let answer = change!(link, it.writing, roles.delete_role(DeleteRoleRequest { role_name: it.name.clone() }));
            let text = said(&it.writing, "role", &it.name, "deleted");
            Ok(Outcome::changed(text, Record::new(), answer.control_index).with_warnings(&answer.warnings))
        }
        Verb::Trust(it) => trust(it, desk).await,
        Verb::Attach(it) => Principal::Role.run_attach(it, desk).await,
        Verb::Detach(it) => Principal::Role.run_detach(it, desk).await,
        Verb::PutPolicy(it) => Principal::Role.run_put_policy(it, desk).await,
        Verb::DeletePolicy(it) => Principal::Role.run_delete_policy(it, desk).await,
        Verb::Tag(it) => Principal::Role.run_tag(it, desk).await,
        Verb::Untag(it) => Principal::Role.run_untag(it, desk).await,
        Verb::RevokeSessions(it) => revoke(it, desk).await,
        Verb::Assume(it) => assume::assume(it, desk).await,
    }
}

async fn create(create: Create, desk: &mut Desk) -> Result<Outcome, Error> {
    let tags = named("--tag", &create.tags)?;
    let boundary = boundary(&create.boundary)?;
    let document = create.trust.document(&mut desk.inputs)?;
    let link = desk.dial.link().await?;
    let answer = change!(
        link,
        create.writing,
        roles.create_role(CreateRoleRequest {
            role_name: create.name.clone(),
            path: create.path,
            description: create.description,
            assume_role_policy_document: document,
            max_session_duration_seconds: create.max_session_seconds.unwrap_or_default(),
            permissions_boundary: boundary,
            tags,
        })
    );
    let role = shown(&create.writing, answer.role.as_ref().map(Record::of), "CreateRole", "role")?;
    let text = said(&create.writing, "role", &create.name, "created");
    let undo = format!("bascule role delete {}", create.name);
    let outcome = Outcome::changed(text, role, answer.control_index).warned(answer.warnings);
    Ok(outcome.undone_by(&create.writing, undo))
}

async fn update(update: Update, desk: &mut Desk) -> Result<Outcome, Error> {
    let boundary = update.boundary.as_deref().map(boundary).transpose()?;
    let link = desk.dial.link().await?;
    let answer = change!(
        link,
        update.writing,
        roles.update_role(UpdateRoleRequest {
            role_name: update.name.clone(),
            description: update.description,
            max_session_duration_seconds: update.max_session_seconds,
            permissions_boundary: boundary,
        })
    );
    let role = shown(&update.writing, answer.role.as_ref().map(Record::of), "UpdateRole", "role")?;
    Ok(Outcome::changed(said(&update.writing, "role", &update.name, "changed"), role, answer.control_index))
}

async fn trust(set: SetTrust, desk: &mut Desk) -> Result<Outcome, Error> {
    let document = set.trust.document(&mut desk.inputs)?;
    let link = desk.dial.link().await?;
    let answer = change!(
        link,
        set.writing,
        roles.update_assume_role_policy(UpdateAssumeRolePolicyRequest {
            role_name: set.name.clone(),
            assume_role_policy_document: document,
        })
    );
    let role = shown(&set.writing, answer.role.as_ref().map(Record::of), "UpdateAssumeRolePolicy", "role")?;
    let text = said(&set.writing, "trust policy of role", &set.name, "replaced");
    Ok(Outcome::changed(text, role, answer.control_index).warned(answer.warnings))
}

async fn revoke(it: Named, desk: &mut Desk) -> Result<Outcome, Error> {
    let link = desk.dial.link().await?;
    let answer =
        change!(link, it.writing, roles.revoke_role_sessions(RevokeRoleSessionsRequest { role_name: it.name.clone() }));
    let role = shown(&it.writing, answer.role.as_ref().map(Record::of), "RevokeRoleSessions", "role")?;
    let text = said(&it.writing, "sessions of role", &it.name, "ended");
    Ok(Outcome::changed(text, role, answer.control_index))
}
