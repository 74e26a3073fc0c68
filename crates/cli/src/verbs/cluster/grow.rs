//! `bascule cluster grow`: adds shard groups, and waits until replicas and slots have moved.

use std::time::Duration;

use clap::Args;

use bascule_api::admin::v1::{DescribeClusterRequest, DescribeClusterResponse, GrowClusterRequest, Growth};
use bascule_api::problems::growth;
use bascule_cli_io::client::{ApiClient, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::limits::{REPLACE_POLL_MS, REPLACE_WAIT_MAX_SECONDS};
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputBlock};

use crate::verbs::streaming::write_flushed;
use crate::verbs::{CliContext, CliOutcome, WriteArgs};

/// How far to grow.
#[derive(Debug, Args)]
pub struct Grow {
    /// The number of shard groups, at most 256. Have at least twice as many as nodes
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    groups: Option<u32>,
    /// How many of them share the ordering keys and client tokens. By default, three for every three nodes
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    key_groups: Option<u32>,
    /// Maximum time to wait for completion, 0 to 86400 seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 1_800,
          value_parser = clap::value_parser!(u64).range(0..=REPLACE_WAIT_MAX_SECONDS))]
    wait: u64,
    #[command(flatten)]
    writing: WriteArgs,
}

/// Returns what is left to do, if anything. `begun` is the growth that this command has asked for.
fn remaining(status: &DescribeClusterResponse, begun: Growth) -> Option<String> {
    let lags = |seen: Growth| {
        seen.wanted_group_count < begun.wanted_group_count || seen.wanted_key_group_count < begun.wanted_key_group_count
    };
    if status.growth.is_some_and(lags) {
        return growth::progress(&begun);
    }
    let steps = status.plan.as_ref().map(|plan| plan.steps.len());
    status.growth.as_ref().and_then(growth::progress).or_else(|| match steps {
        None => Some("this node cannot reach a majority of the nodes".to_owned()),
        Some(0) => None,
        Some(steps) => Some(format!("{steps} moves of replicas and leaders are left")),
    })
}

/// Starts the growth and reports its progress.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub(super) async fn run(it: Grow, client: &ApiClient, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let mut begun = Growth::default();
    if it.groups.or(it.key_groups).is_some() {
        let (group_count, key_group_count) = (it.groups.unwrap_or(0), it.key_groups.unwrap_or(0));
        let response = send_change!(client, it.writing, GrowClusterRequest { group_count, key_group_count });
        begun = response.growth.unwrap_or_default();
        if it.writing.validate_only {
            let json = Record::of(&begun);
            return Ok(CliOutcome::changed("the cluster can grow as asked".to_owned(), json, response.control_index));
        }
    }
    let (mut left_ms, mut told) = (it.wait * 1_000, String::new());
    loop {
        let status = client.read(DescribeClusterRequest {}).await?;
        let Some(text) = remaining(&status, begun) else { return Ok(ended(&status)) };
        if left_ms == 0 {
            let json = Record::of(&status.growth.unwrap_or_default()).flag("Ended", false);
            let hint = "the cluster continues by itself; run `bascule cluster grow` to see the progress".to_owned();
            let parts = vec![OutputBlock::Block(vec![text, hint])];
            return Ok(CliOutcome { exit: Exit::Negative, ..CliOutcome::done(CommandOutput::new(parts, json)) });
        }
        if text != told && ctx.format.is_human_readable() {
            write_flushed(&mut ctx.stderr, format!("{text}\n").as_bytes()).await?;
        }
        let pause_ms = left_ms.min(REPLACE_POLL_MS);
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        (left_ms, told) = (left_ms - pause_ms, text);
    }
}

fn ended(status: &DescribeClusterResponse) -> CliOutcome {
    // A node with an older build reports no growth, and has keys in all its groups.
    let count = status.groups.iter().filter(|group| group.id != 0).count() as u32;
    let growth = status.growth.unwrap_or(Growth {
        group_count: count,
        wanted_group_count: count,
        key_group_count: count,
        wanted_key_group_count: count,
        moving_slot_count: 0,
    });
    let text =
        format!("shard groups: {}; with ordering keys and tokens: {}", growth.group_count, growth.key_group_count);
    CliOutcome::done(CommandOutput::line(text, Record::of(&growth).flag("Ended", true)))
}
