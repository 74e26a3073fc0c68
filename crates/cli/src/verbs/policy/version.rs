//! `bascule policy version`: create, delete, set-default.

use std::path::PathBuf;

use clap::Args;

use bascule_api::iam::v1::{CreatePolicyVersionRequest, DeletePolicyVersionRequest, SetDefaultPolicyVersionRequest};
use bascule_cli_io::client::send_change;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;

use crate::verbs::resource::{commands, report};
use crate::verbs::{CliContext, CliOutcome, WriteArgs, change_message, written_resource};

commands! {
    ctx;
    /// Add a version; a policy has at most 5
    Create(it: Create) => create(it, ctx).await;
    /// Delete a version other than the default
    Delete {
        /// The policy
        #[arg(value_name = "POLICY|ARN")]
        arn: String,
        /// Version id, such as `v2`
        version: String,
    } writing DeletePolicyVersionRequest { policy_arn: arn, version_id: version }
    => report(&format!("version `{version}` of policy"), &arn, "deleted");
    /// Set a policy's default version. This version applies wherever the policy is attached
    SetDefault {
        /// The policy
        #[arg(value_name = "POLICY|ARN")]
        arn: String,
        /// Version id, such as `v2`
        version: String,
    } writing SetDefaultPolicyVersionRequest { policy_arn: arn, version_id: version }
    => report(&format!("version `{version}` of policy"), &arn, "set as default");
}

/// The version to add.
#[derive(Debug, Args)]
pub struct Create {
    /// The policy
    #[arg(value_name = "POLICY|ARN")]
    arn: String,
    /// An identity policy: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "FILE")]
    document: PathBuf,
    /// Make the new version the default
    #[arg(long)]
    set_default: bool,
    #[command(flatten)]
    writing: WriteArgs,
}

async fn create(create: Create, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let arn = create.arn;
    let document = ctx.inputs.policy("--document", &create.document)?;
    let client = ctx.connector.connect().await?;
    let response = send_change!(
        client,
        create.writing,
        CreatePolicyVersionRequest {
            policy_arn: arn.clone(),
            policy_document: document,
            set_as_default: create.set_default,
        }
    );
    let made = response.policy_version.as_ref();
    let json = written_resource(&create.writing, made.map(Record::of), "CreatePolicyVersion", "policy_version")?;
    // A validate-only call returns no version.
    let thing =
        made.map_or_else(|| "a version of policy".to_owned(), |it| format!("version `{}` of policy", it.version_id));
    let text = change_message(
        &create.writing,
        &thing,
        &arn,
        if create.set_default { "created and set as default" } else { "created" },
    );
    let outcome = CliOutcome::changed(text, json, response.control_index).with_policy_warnings(response.warnings);
    Ok(match made.filter(|_| !create.set_default) {
        Some(it) => {
            outcome.with_undo(&create.writing, format!("bascule policy version delete {arn} {}", it.version_id))
        }
        None => outcome,
    })
}
