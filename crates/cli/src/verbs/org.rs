//! `bascule org`: show, tree, unit, policy, attach, detach.
//!
//! In: ids of the root, of units and accounts; ARNs and documents of control policies.
//! Out: the organization and its control policy attachments.
//! Never: cascades the deletion of a unit or policy.

use bascule_api::iam::v1::{
    AttachControlPolicyRequest, DescribeOrganizationRequest, DetachControlPolicyRequest, ListAccountsRequest,
    ListOrganizationalUnitsRequest,
};
use bascule_cli_io::client::list_all;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::tree;

use crate::verbs::resource::{commands, one, report};
use crate::verbs::{CliContext, CliOutcome, ReadArgs, required_field};

pub mod control;
pub mod unit;

commands! {
    ctx;
    /// Show the organization's details
    Show {} reading DescribeOrganizationRequest {}.organization => one;
    /// Show units and accounts as a tree, with their control policies
    Tree(reading: ReadArgs) => show_tree(reading, ctx).await;
    /// Manage organizational units
    #[command(subcommand)]
    Unit(verb: unit::Verb) => unit::run(verb, ctx).await;
    /// Manage control policies, which set the maximum permissions of units and accounts
    #[command(subcommand)]
    Policy(verb: control::Verb) => control::run(verb, ctx).await;
    /// Attach a control policy to the root, a unit or an account
    Attach {
        /// A unit, an account, or the id of the root
        #[arg(value_name = "UNIT|ACCOUNT|ID")]
        target: String,
        /// The control policy
        #[arg(value_name = "CONTROL_POLICY|ARN")]
        arn: String,
    } writing AttachControlPolicyRequest { policy_arn: arn, target_id: target }
    => report("control policy", &arn, &format!("attached to `{target}`"))
        .undo(format!("bascule org detach {target} {arn}"));
    /// Detach a control policy
    Detach {
        /// A unit, an account, or the id of the root
        #[arg(value_name = "UNIT|ACCOUNT|ID")]
        target: String,
        /// The control policy
        #[arg(value_name = "CONTROL_POLICY|ARN")]
        arn: String,
    } writing DetachControlPolicyRequest { policy_arn: arn, target_id: target }
    => report("control policy", &arn, &format!("detached from `{target}`"))
        .undo(format!("bascule org attach {target} {arn}"));
}

async fn show_tree(reading: ReadArgs, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let stale = reading.allow_stale;
    let client = ctx.connector.connect().await?;
    let request = DescribeOrganizationRequest { allow_stale: stale };
    let response = client.read(request).await?;
    let root = required_field(response.organization, "DescribeOrganization", "organization")?;
    let units = list_all!(
        client,
        ListOrganizationalUnitsRequest { parent_id: String::new(), allow_stale: stale },
        organizational_units
    );
    let accounts = list_all!(client, ListAccountsRequest { parent_id: String::new(), allow_stale: stale }, accounts);
    Ok(CliOutcome::done(tree::tree(&root, &units, &accounts)))
}
