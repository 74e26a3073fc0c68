//! `bascule analyze`: who-can, external, statements, escalation, unused, policy, change.
//!
//! In: a question about the caller's account, or policy files.
//! Out: findings with example requests; the exit code says whether there are any.
//! Never: changes anything, or exits with 0 for an undecided result that was not ignored.

mod files;
mod report;

use clap::Args;

use bascule_api::iam::v1::{FindingType, ListAccessRequest, ListFindingsRequest, ListUnusedAccessRequest};
use bascule_cli_io::client::list_all;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;

use crate::verbs::resource::commands;
use crate::verbs::{CliContext, CliOutcome, ReadArgs};

use report::ReportArgs;

const AFTER_HELP: &str = "Exit codes: 0 there are no findings; 1 there are findings, or a result is undecided; see `bascule --help` for \
     the others.";

commands! {
    ctx;
    /// List who can perform an action on a resource
    #[command(after_help = "Exit codes: 0 the list is complete; 1 a result is undecided.")]
    WhoCan(it: WhoCan) => who_can(it, ctx).await;
    /// Find buses, queues, archives, connections, keys and roles that are public or open to other accounts. Also lists
    /// custom buses without a policy, which do not change the exit code
    #[command(after_help = AFTER_HELP)]
    External(it: Selection) => findings(it, FindingType::ExternalAccess, ctx).await;
    /// Find statements that have no effect
    #[command(after_help = AFTER_HELP)]
    Statements(it: Selection) => findings(it, FindingType::Statements, ctx).await;
    /// Find principals that can do more by passing a role to a target
    #[command(after_help = AFTER_HELP)]
    Escalation(it: Selection) => findings(it, FindingType::Escalation, ctx).await;
    /// Find permissions that were not used, according to the audit log
    #[command(after_help = AFTER_HELP)]
    Unused(it: Unused) => unused(it, ctx).await;
    /// Check a policy file for outside access and statements without effect; offline unless --for is given
    #[command(after_help = AFTER_HELP)]
    Policy(it: files::PolicyFile) => files::policy(it, ctx).await;
    /// Show what a policy file allows that an earlier file or the stored policy does not
    #[command(after_help = AFTER_HELP)]
    Change(it: files::Change) => files::change(it, ctx).await;
}

/// The action and resource to analyze.
#[derive(Debug, Args)]
pub struct WhoCan {
    /// Action, such as `events:PutEvents`
    action: String,
    /// A resource in your account, as `NAME` or `KIND/NAME`, such as `bus/orders`; omit it for an action without one
    #[arg(value_name = "RESOURCE|ARN")]
    resource: Option<String>,
    #[command(flatten)]
    reading: ReadArgs,
}

/// What to analyze.
#[derive(Debug, Args)]
pub struct Selection {
    /// A resource, user, role or policy, as `NAME` or `KIND/NAME` [default: everything in your account]
    #[arg(value_name = "RESOURCE|ARN")]
    subject: Option<String>,
    #[command(flatten)]
    report: ReportArgs,
    #[command(flatten)]
    reading: ReadArgs,
}

/// The principals and period to analyze.
#[derive(Debug, Args)]
pub struct Unused {
    /// A user or role [default: all users and roles]
    #[arg(value_name = "USER|ROLE|ARN")]
    principal: Option<String>,
    /// How many days to look back
    #[arg(long, value_name = "COUNT", default_value_t = 90, value_parser = clap::value_parser!(u32).range(1..))]
    days: u32,
    #[command(flatten)]
    reading: ReadArgs,
}

async fn who_can(it: WhoCan, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let arn = it.resource.unwrap_or_default();
    let all = list_all!(
        client,
        ListAccessRequest {
            action_name: it.action.clone(),
            resource_arn: arn.clone(),
            allow_stale: it.reading.allow_stale
        },
        findings
    );
    let exit = if all.iter().any(|finding| finding.undecided) { Exit::Negative } else { Exit::Done };
    Ok(CliOutcome { exit, ..CliOutcome::done(report::output(&all, "nobody")) })
}

async fn findings(it: Selection, kind: FindingType, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let arn = it.subject.unwrap_or_default();
    let all = list_all!(
        client,
        ListFindingsRequest {
            finding_type: kind.into(),
            subject_arn: arn.clone(),
            include_missing_policies: kind == FindingType::ExternalAccess,
            allow_stale: it.reading.allow_stale
        },
        findings
    );
    Ok(it.report.outcome(all))
}

async fn unused(it: Unused, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let arn = it.principal.unwrap_or_default();
    let all = list_all!(
        client,
        ListUnusedAccessRequest { principal_arn: arn.clone(), days: it.days, allow_stale: it.reading.allow_stale },
        findings
    );
    Ok(ReportArgs::default().outcome(all))
}
