//! `bascule org policy`: create, update, show, list, delete.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use bascule_api::iam::v1::{
    ControlPolicyType, CreateControlPolicyRequest, DeleteControlPolicyRequest, DescribeControlPolicyRequest,
    ListControlPoliciesRequest, UpdateControlPolicyRequest,
};
use bascule_cli_io::client::{list_all, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::output::policy;

use crate::verbs::resource::{commands, report};
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs, change_message, written_resource};

commands! {
    ctx;
    /// Create a control policy
    Create(it: Create) => create(it, ctx).await;
    /// Replace a control policy's document; takes effect immediately wherever the policy is attached
    Update(it: Update) => update(it, ctx).await;
    /// Show a control policy and its document
    Show {
        /// The control policy
        #[arg(value_name = "CONTROL_POLICY|ARN")]
        arn: String,
    } reading DescribeControlPolicyRequest { policy_arn: arn }.policy => policy::one_control;
    /// List control policies, built-in ones first
    List(it: List) => list(it, ctx).await;
    /// Delete a control policy that is not attached
    Delete {
        /// The control policy
        #[arg(value_name = "CONTROL_POLICY|ARN")]
        arn: String,
    } writing DeleteControlPolicyRequest { policy_arn: arn } => report("control policy", &arn, "deleted");
}

/// The type of a control policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ControlPolicyTypeArg {
    /// Service control policy: limits what an account's users and roles can do.
    Scp,
    /// Resource control policy: limits access to an account's resources.
    Rcp,
}

impl ControlPolicyTypeArg {
    const fn wire(self) -> ControlPolicyType {
        match self {
            Self::Scp => ControlPolicyType::ServiceControlPolicy,
            Self::Rcp => ControlPolicyType::ResourceControlPolicy,
        }
    }
}

/// The control policy to create.
#[derive(Debug, Args)]
pub struct Create {
    /// Name, 1 to 128 characters from `A-Za-z0-9_+=,.@-`
    name: String,
    /// Policy type: `scp` restricts principals, `rcp` restricts resources
    #[arg(long = "type", value_name = "TYPE")]
    limits: ControlPolicyTypeArg,
    /// The policy, at most 5,120 characters: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "FILE")]
    document: PathBuf,
    /// Description, at most 1,000 characters; cannot be changed later
    #[arg(long, default_value = "", hide_default_value = true)]
    description: String,
    #[command(flatten)]
    writing: WriteArgs,
}

/// The control policy to update and its new document.
#[derive(Debug, Args)]
pub struct Update {
    /// The control policy
    #[arg(value_name = "CONTROL_POLICY|ARN")]
    arn: String,
    /// The policy, at most 5,120 characters: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "FILE")]
    document: PathBuf,
    #[command(flatten)]
    writing: WriteArgs,
}

/// Which control policies to list.
#[derive(Debug, Args)]
pub struct List {
    /// List only policies of this type
    #[arg(long = "type", value_name = "TYPE")]
    limits: Option<ControlPolicyTypeArg>,
    #[command(flatten)]
    reading: ReadArgs,
}

async fn list(it: List, ctx: &CliContext) -> Result<CliOutcome, Error> {
    let (client, allow_stale, mut all) = (ctx.connector.connect().await?, it.reading.allow_stale, Vec::new());
    for kind in it.limits.map_or_else(|| vec![ControlPolicyTypeArg::Scp, ControlPolicyTypeArg::Rcp], |kind| vec![kind])
    {
        all.extend(list_all!(
            client,
            ListControlPoliciesRequest { r#type: kind.wire().into(), allow_stale: allow_stale },
            policies
        ));
    }
    Ok(CliOutcome::done(policy::controls(&all)))
}

async fn create(create: Create, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let content = ctx.inputs.policy("--document", &create.document)?;
    let client = ctx.connector.connect().await?;
    let response = send_change!(
        client,
        create.writing,
        CreateControlPolicyRequest {
            r#type: create.limits.wire().into(),
            name: create.name.clone(),
            description: create.description,
            content,
        }
    );
    let json = response.policy.as_ref().map(policy::control);
    let json = written_resource(&create.writing, json, "CreateControlPolicy", "policy")?;
    let undo = format!("bascule org policy delete {}", response.policy.map(|policy| policy.arn).unwrap_or_default());
    let text = change_message(&create.writing, "control policy", &create.name, "created");
    let outcome = CliOutcome::changed(text, json, response.control_index).with_policy_warnings(response.warnings);
    Ok(outcome.with_undo(&create.writing, undo))
}

async fn update(update: Update, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let content = ctx.inputs.policy("--document", &update.document)?;
    let client = ctx.connector.connect().await?;
    let response =
        send_change!(client, update.writing, UpdateControlPolicyRequest { policy_arn: update.arn.clone(), content });
    let json = response.policy.as_ref().map(policy::control);
    let json = written_resource(&update.writing, json, "UpdateControlPolicy", "policy")?;
    let text = change_message(&update.writing, "control policy", &update.arn, "changed");
    Ok(CliOutcome::changed(text, json, response.control_index).with_policy_warnings(response.warnings))
}
