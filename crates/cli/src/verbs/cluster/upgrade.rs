//! `bascule cluster upgrade`: shows, checks, finishes, holds or resumes an upgrade.

use clap::Subcommand;

use bascule_api::admin::v1::{
    DescribeClusterRequest, FinishUpgradeRequest, HoldUpgradeRequest, ListUpgradeChangesRequest, OutcomeChange,
    ResumeUpgradeRequest, Upgrade,
};
use bascule_cli_io::client::{ApiClient, all_pages, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::limits::PAGE_MAX_COUNT;
use bascule_cli_io::output::record::{Record, RecordValue};
use bascule_cli_io::output::{CommandOutput, OutputBlock, cluster};

use crate::verbs::{CliOutcome, ReadArgs, WriteArgs};

/// The subcommands for the upgrade.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show the cluster's feature level and anything that blocks the upgrade
    Status,
    /// List what changes for this cluster when the upgrade is finished.
    ///
    /// It lists the stored targets, sources and policies whose outcome changes. Then it notes what keeps working, but
    /// behaves differently.
    ///
    /// For users and roles, the check tries only typical calls, without a source address or a session policy. It tries
    /// up to 1,000 different targets of schedules in each account.
    #[command(after_help = "Exit codes: 0 no outcome changes, although there may be notes; 1 an outcome changes.")]
    Check(ReadArgs),
    /// Enable the new build's features now. You cannot roll back afterwards. By default, they are enabled one day after
    /// the last node is upgraded
    Finish(WriteArgs),
    /// Stop the upgrade from finishing automatically after one day, so that you can still roll back
    Hold,
    /// Undo `hold`, so that the upgrade finishes automatically
    Resume,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, client: &ApiClient) -> Result<CliOutcome, Error> {
    let upgrade = match verb {
        Verb::Status => {
            let response = client.read(DescribeClusterRequest {}).await?;
            response.upgrade
        }
        Verb::Check(reading) => return check(client, reading.allow_stale).await,
        Verb::Finish(writing) => {
            let response = send_change!(client, writing, FinishUpgradeRequest {});
            let text = match writing.validate_only {
                true => "the upgrade can be finished".to_owned(),
                false => format!("the upgrade is finished: the cluster works at feature level {}", response.level),
            };
            let json = Record::new().number("Level", u64::from(response.level));
            return Ok(CliOutcome::changed(text, json, response.control_index));
        }
        Verb::Hold => client.read(HoldUpgradeRequest {}).await?.upgrade,
        Verb::Resume => client.read(ResumeUpgradeRequest {}).await?.upgrade,
    };
    Ok(CliOutcome::done(view(&upgrade.unwrap_or_default())))
}

fn view(upgrade: &Upgrade) -> CommandOutput {
    CommandOutput::new(vec![OutputBlock::Block(cluster::upgrade_lines(upgrade))], Record::with_empty_lists(upgrade))
}

async fn check(client: &ApiClient, allow_stale: bool) -> Result<CliOutcome, Error> {
    let pages = all_pages(|page_token| {
        let page = client.read(ListUpgradeChangesRequest { allow_stale, page_size: PAGE_MAX_COUNT, page_token });
        async move { page.await.map(|page| (vec![(page.changes, page.behavior_changes)], page.next_page_token)) }
    });
    let (outcomes, behavior): (Vec<_>, Vec<_>) = pages.await?.into_iter().unzip();
    let (outcomes, behavior) = (outcomes.concat(), behavior.concat());
    // No repair makes a note go away, so one must not stop a script that waits for a clean check.
    let exit = if outcomes.is_empty() { Exit::Done } else { Exit::Negative };
    Ok(CliOutcome { exit, ..CliOutcome::done(changes(&outcomes, &behavior)) })
}

fn changes(outcomes: &[OutcomeChange], behavior: &[OutcomeChange]) -> CommandOutput {
    let mut output = CommandOutput::list("Changes", Record::all(outcomes), &[], &[], "no change of outcome was found");
    // The sentences are too long for a table.
    let block = |label: &str, it: &OutcomeChange| {
        OutputBlock::Block(vec![
            it.arn.clone(),
            format!("  {label:7} {}", it.change),
            format!("  to do:  {}", it.remedy),
        ])
    };
    if !outcomes.is_empty() {
        output.parts = outcomes.iter().map(|it| block("change:", it)).collect();
    }
    output.parts.extend(behavior.iter().map(|it| block("note:", it)));
    output.wide = None;
    output.json =
        output.json.items("BehaviorChanges", Record::all(behavior).into_iter().map(RecordValue::Record).collect());
    output
}
