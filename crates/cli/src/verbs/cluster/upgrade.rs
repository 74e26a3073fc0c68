//! `bascule cluster upgrade`: shows, finishes, holds or resumes an upgrade.

use bascule_api::admin::v1::{
    DescribeClusterRequest, FinishUpgradeRequest, HoldUpgradeRequest, ResumeUpgradeRequest, Upgrade,
};
use clap::Subcommand;

use crate::error::Error;
use crate::link::{Link, ask, change};
use crate::output::record::Record;
use crate::output::{Part, View, cluster};
use crate::verbs::{Outcome, Writing};

/// The subcommands for the upgrade.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show the feature level and anything that blocks raising it
    Status,
    /// Enable the new build's features now instead of one day after the last node was upgraded; you cannot roll back
    /// afterwards
    Finish(Writing),
    /// Stop the feature level from rising automatically, to allow a rollback for longer than one day
    Hold,
    /// Let the feature level rise automatically again
    Resume,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, link: &Link) -> Result<Outcome, Error> {
    let upgrade = match verb {
        Verb::Status => {
            let answer = ask!(link, cluster.describe_cluster, DescribeClusterRequest {}).await?;
            answer.upgrade
        }
        Verb::Finish(writing) => {
            let answer = change!(link, writing, cluster.finish_upgrade(FinishUpgradeRequest {}));
            let text = match writing.validate_only {
                true => "the upgrade can be finished".to_owned(),
                false => format!("the upgrade is finished: the cluster works at feature level {}", answer.level),
            };
            let json = Record::new().number("Level", u64::from(answer.level));
            return Ok(Outcome::changed(text, json, answer.control_index));
        }
        Verb::Hold => ask!(link, cluster.hold_upgrade, HoldUpgradeRequest {}).await?.upgrade,
        Verb::Resume => ask!(link, cluster.resume_upgrade, ResumeUpgradeRequest {}).await?.upgrade,
    };
    Ok(Outcome::done(view(&upgrade.unwrap_or_default())))
}

fn view(upgrade: &Upgrade) -> View {
    View::new(vec![Part::Block(cluster::upgrade_lines(upgrade))], Record::with_empty_lists(upgrade))
}
