//! `bascule metric`: lists the names of metrics, and shows those of the account, a bus, a rule or a queue.

use clap::{Args, Subcommand, ValueEnum};

use bascule_api::reasons::Reason;
use bascule_api::time::timestamp;
use bascule_api::v1::{GetMetricDataRequest, ListMetricsRequest, Statistic};
use bascule_cli_io::client::all_pages;
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::time;
use bascule_cli_io::output::metric;
use bascule_model::time::Millis;

use crate::verbs::{CliContext, CliOutcome};

/// Asked for by name, because releases before 0.4.0 ignore the queue and would answer with the account's metrics.
const QUEUE_METRICS: [&str; 4] = [
    "ApproximateNumberOfMessagesVisible",
    "ApproximateNumberOfMessagesNotVisible",
    "ApproximateNumberOfMessagesDelayed",
    "ApproximateAgeOfOldestMessage",
];

/// Releases up to 0.4.0 refuse these.
const NEWER_QUEUE_METRICS: [&str; 5] = [
    "NumberOfMessagesSent",
    "NumberOfMessagesReceived",
    "NumberOfMessagesDeleted",
    "NumberOfMessagesFailed",
    "ApproximateNumberOfDeadLetters",
];

/// The subcommands for metrics.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the names of the metrics, with their meaning
    List(List),
    /// Show one metric period by period, or a summary of several
    Get(Get),
}

/// The metrics to list.
#[derive(Debug, Args)]
pub struct List {
    /// Only metrics whose name starts with this
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    prefix: String,
}

/// The metrics to show.
#[derive(Debug, Args)]
pub struct Get {
    /// Names of metrics [default: all]
    #[arg(value_name = "METRIC")]
    names: Vec<String>,
    /// Name or ARN of a bus [default: the whole account, or the default bus with --rule]
    #[arg(long, default_value = "", hide_default_value = true)]
    bus: String,
    /// Name of a rule
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    rule: String,
    /// Name or ARN of a queue
    #[arg(long, default_value = "", hide_default_value = true, conflicts_with_all = ["bus", "rule"])]
    queue: String,
    /// How a period's measurements become one value [default: the metric's first in `metric list -o wide`]
    ///
    /// Only `IngestionToInvocationSuccessLatency` has `p50` and `p99`. They are estimates, within about 20 %.
    #[arg(long, value_enum, ignore_case = true)]
    statistic: Option<StatisticArg>,
    /// Time per value, such as `300` or `5m`; a multiple of 10 seconds [default: 60, or 3600 from more than three hours ago]
    #[arg(long, value_name = "DURATION", value_parser = time::period, default_value_t = 0, hide_default_value = true)]
    period: u32,
    /// The start: an RFC 3339 time, a date in UTC, or a duration ago such as `1h` [default: an hour before the end]
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    from: Option<Millis>,
    /// The end [default: now]
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    to: Option<Millis>,
}

/// A statistic on the command line.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum StatisticArg {
    Sum,
    Average,
    Minimum,
    Maximum,
    #[value(alias = "SampleCount", alias = "SAMPLE_COUNT")]
    SampleCount,
    P50,
    P99,
}

impl From<StatisticArg> for Statistic {
    fn from(statistic: StatisticArg) -> Self {
        match statistic {
            StatisticArg::Sum => Self::Sum,
            StatisticArg::Average => Self::Average,
            StatisticArg::Minimum => Self::Minimum,
            StatisticArg::Maximum => Self::Maximum,
            StatisticArg::SampleCount => Self::SampleCount,
            StatisticArg::P50 => Self::P50,
            StatisticArg::P99 => Self::P99,
        }
    }
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    match verb {
        Verb::List(List { prefix }) => {
            let metrics = all_pages(|page_token| {
                let page = client.read(ListMetricsRequest { name_prefix: prefix.clone(), page_size: 0, page_token });
                async move { page.await.map(|page| (page.metrics, page.next_page_token)) }
            })
            .await?;
            Ok(CliOutcome::done(metric::list(&metrics)))
        }
        Verb::Get(mut get) => {
            let is_all_of_queue = get.names.is_empty() && !get.queue.is_empty();
            if is_all_of_queue {
                get.names = QUEUE_METRICS.map(str::to_owned).into();
            }
            let request = GetMetricDataRequest {
                metric_names: get.names,
                event_bus_name: get.bus,
                rule: get.rule,
                queue_name: get.queue,
                statistic: get.statistic.map_or(Statistic::Unspecified, Statistic::from).into(),
                period_seconds: get.period,
                start_time: get.from.map(timestamp),
                end_time: get.to.map(timestamp),
            };
            if is_all_of_queue {
                let mut all = request.clone();
                all.metric_names.extend(NEWER_QUEUE_METRICS.map(str::to_owned));
                match client.read(all).await {
                    Err(error) if error.reason() == Some(Reason::ValidationFailed) => {}
                    response => return Ok(CliOutcome::done(metric::data(&response?))),
                }
            }
            Ok(CliOutcome::done(metric::data(&client.read(request).await?)))
        }
    }
}
