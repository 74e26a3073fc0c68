//! `bascule cluster upgrade`: shows, checks, finishes, holds or resumes an upgrade.

use clap::Subcommand;

use bascule_api::admin::v1::{
    DescribeClusterRequest, FinishUpgradeRequest, HoldUpgradeRequest, ListUpgradeChangesRequest, OutcomeChange,
    ResumeUpgradeRequest, Upgrade,
};
use bascule_cli_io::client::{ApiClient, list_all, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputBlock, cluster};

use crate::verbs::{CliOutcome, ReadArgs, WriteArgs};

/// The subcommands for the upgrade.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show the cluster's feature level and anything that blocks the upgrade
    Status,
    /// List the stored targets, sources and policies whose outcome changes when the upgrade is finished.
    ///
    /// For users and roles, the check tries only typical calls, without a source address or a session policy. It tries
    /// up to 1,000 different targets of schedules in each account.
    #[command(after_help = "Exit codes: 0 no change was found; 1 there are changes.")]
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
        Verb::Check(reading) => {
            let all = list_all!(client, ListUpgradeChangesRequest { allow_stale: reading.allow_stale }, changes);
            let exit = if all.is_empty() { Exit::Done } else { Exit::Negative };
            return Ok(CliOutcome { exit, ..CliOutcome::done(changes(&all)) });
        }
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

fn changes(all: &[OutcomeChange]) -> CommandOutput {
    let mut output = CommandOutput::list("Changes", Record::all(all), &[], &[], "no change of outcome was found");
    if !all.is_empty() {
        // The sentences are too long for a table.
        let lines = |it: &OutcomeChange| {
            vec![it.arn.clone(), format!("  change: {}", it.change), format!("  to do:  {}", it.remedy)]
        };
        output.parts = all.iter().map(|it| OutputBlock::Block(lines(it))).collect();
    }
    output
}
