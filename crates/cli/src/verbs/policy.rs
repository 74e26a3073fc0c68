//! `bascule policy`: create, list, show, delete, version, lint, try.
//!
//! In: ARNs, and documents from files.
//! Out: managed policies with their versions, and lint results.
//! Never: modifies a document before sending it, or contacts the cluster for `lint`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use bascule_api::iam::v1::{
    CreatePolicyRequest, DeletePolicyRequest, GetPolicyRequest, ListPoliciesRequest, PolicyScope,
};
use bascule_cli_io::client::send_change;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::policy;

use crate::verbs::resource::{commands, report};
use crate::verbs::{CliContext, CliOutcome, WriteArgs, change_message, written_resource};

pub mod lint;
pub mod trial;
pub mod version;

commands! {
    ctx;
    /// Create a policy; the document becomes its default version
    Create(it: Create) => create(it, ctx).await;
    /// List built-in policies and the account's own
    List {
        /// Which policies to list
        #[arg(long, default_value = "all")]
        scope: PolicyScopeArg,
    } reading ListPoliciesRequest { scope: scope as i32 } all policies => policy::list;
    /// Show a policy and all its versions
    Show {
        /// The policy
        #[arg(value_name = "POLICY|ARN")]
        arn: String,
    } reading GetPolicyRequest { policy_arn: arn }.policy => policy::one;
    /// Delete a policy and all its versions; the policy must be detached first
    Delete {
        /// The policy
        #[arg(value_name = "POLICY|ARN")]
        arn: String,
    } writing DeletePolicyRequest { policy_arn: arn }
    => report("policy", &arn, "deleted");
    /// Manage a policy's versions
    #[command(subcommand)]
    Version(verb: version::Verb) => version::run(verb, ctx).await;
    /// Check any kind of policy document offline
    #[command(after_help = lint::AFTER_HELP)]
    Lint(it: lint::Lint) => lint::lint(&it, &mut ctx.inputs);
    /// Try a policy on recorded calls, and show which would become denied or allowed
    #[command(after_help = trial::AFTER_HELP)]
    Try(it: trial::Trial) => trial::run(it, ctx).await;
}

/// The policy to create.
#[derive(Debug, Args)]
pub struct Create {
    /// Name, 1 to 128 characters from `A-Za-z0-9_+=,.@-`
    name: String,
    /// An identity policy: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "FILE")]
    document: PathBuf,
    /// Path, starting and ending with `/`; cannot be changed later [default: /]
    #[arg(long, default_value = "", hide_default_value = true)]
    path: String,
    /// Description, at most 1,000 characters; cannot be changed later
    #[arg(long, default_value = "", hide_default_value = true)]
    description: String,
    #[command(flatten)]
    writing: WriteArgs,
}

/// The set of policies to list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum PolicyScopeArg {
    /// Built-in policies and the account's own.
    All = PolicyScope::All as isize,
    /// Only the account's own policies.
    Own = PolicyScope::Own as isize,
    /// Only built-in policies.
    Shipped = PolicyScope::Shipped as isize,
}

async fn create(create: Create, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let document = ctx.inputs.policy("--document", &create.document)?;
    let client = ctx.connector.connect().await?;
    let response = send_change!(
        client,
        create.writing,
        CreatePolicyRequest {
            policy_name: create.name.clone(),
            path: create.path,
            description: create.description,
            policy_document: document,
            tags: Default::default()
        }
    );
    let made =
        written_resource(&create.writing, response.policy.as_ref().map(policy::record), "CreatePolicy", "policy")?;
    let text = change_message(&create.writing, "policy", &create.name, "created");
    let arn = response.policy.map(|policy| policy.arn).unwrap_or_default();
    let outcome = CliOutcome::changed(text, made, response.control_index).with_policy_warnings(response.warnings);
    Ok(outcome.with_undo(&create.writing, format!("bascule policy delete {arn}")))
}
