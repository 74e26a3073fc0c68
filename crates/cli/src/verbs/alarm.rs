//! `bascule alarm`: create, list, describe, update, delete.
//!
//! In: names and settings.
//! Out: alarms with their states.
//! Never: evaluates an alarm.

pub mod file;

use bascule_api::fields::Fields;
use bascule_api::v1::{
    ComparisonOperator, CreateAlarmRequest, DeleteAlarmRequest, DescribeAlarmRequest, ListAlarmsRequest, Statistic,
    TreatMissingData, UpdateAlarmRequest, Warning,
};
use clap::{ArgGroup, Args, Subcommand, ValueEnum};

use crate::client::{list_all, send_change};
use crate::error::Error;
use crate::inputs::time;
use crate::output::CommandOutput;
use crate::output::record::Record;
use crate::verbs::pairs::parse_pairs;
use crate::verbs::{CliContext, CliOutcome, ReadArgs, WriteArgs, change_message, required_field, written_resource};

const CONDITIONS: [&str; 5] = ["above", "at_least", "below", "at_most", "deviates"];

/// The subcommands for alarms.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create an alarm; each change of its state is an event on the default bus
    #[command(group = ArgGroup::new("condition").args(CONDITIONS).required(true))]
    #[command(group = ArgGroup::new("subject").args(["metric"]).required(true))]
    Create {
        /// Name, 1 to 64 characters from `.-_A-Za-z0-9`
        name: String,
        #[command(flatten)]
        settings: Settings,
        /// Tag; may be repeated
        #[arg(long = "tag", value_name = "KEY=VALUE")]
        tags: Vec<String>,
        #[command(flatten)]
        writing: WriteArgs,
    },
    /// List the account's alarms and their states
    List {
        /// List only names that start with this prefix
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(flatten)]
        reading: ReadArgs,
    },
    /// Show an alarm's settings and its state, since when and why
    Describe {
        /// Name
        name: String,
        #[command(flatten)]
        reading: ReadArgs,
    },
    /// Update an alarm; omitted settings stay unchanged
    #[command(group = ArgGroup::new("condition").args(CONDITIONS))]
    #[command(group = ArgGroup::new("change").required(true).multiple(true).args(CONDITIONS).args([
        "metric", "bus", "rule", "statistic", "period", "evaluation_periods", "datapoints_to_alarm", "band_width",
        "history_periods", "missing_data", "description",
    ]))]
    Update {
        /// Name
        name: String,
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        writing: WriteArgs,
    },
    /// Delete an alarm
    Delete {
        /// Name
        name: String,
        #[command(flatten)]
        writing: WriteArgs,
    },
}

/// The settings of an alarm.
#[derive(Debug, Args)]
pub struct Settings {
    /// The metric; `bascule metric list` shows the names
    #[arg(long, value_name = "NAME")]
    metric: Option<String>,
    /// Name of the bus; empty for the whole account, or for the default bus with `--rule`
    #[arg(long, value_name = "NAME")]
    bus: Option<String>,
    /// Name of a rule; empty for the whole bus
    #[arg(long, value_name = "NAME")]
    rule: Option<String>,
    /// sum, average, minimum, maximum or sample-count; defaults to that of the metric
    #[arg(long, value_name = "NAME", ignore_case = true, hide_possible_values = true)]
    statistic: Option<StatisticArg>,
    /// Length of a period, such as `300` or `5m`; a multiple of 10 seconds; 60 for a new alarm
    #[arg(long, value_name = "DURATION", value_parser = time::period)]
    period: Option<u32>,
    /// How many of the latest periods are evaluated; 1 for a new alarm
    #[arg(long, value_name = "COUNT")]
    evaluation_periods: Option<u32>,
    /// How many of them must breach; 0, the default, means all
    #[arg(long, value_name = "COUNT")]
    datapoints_to_alarm: Option<u32>,
    /// A period breaches if its value is above this
    #[arg(long, value_name = "NUMBER")]
    above: Option<f64>,
    /// A period breaches if its value is at least this
    #[arg(long, value_name = "NUMBER")]
    at_least: Option<f64>,
    /// A period breaches if its value is below this
    #[arg(long, value_name = "NUMBER")]
    below: Option<f64>,
    /// A period breaches if its value is at most this
    #[arg(long, value_name = "NUMBER")]
    at_most: Option<f64>,
    /// A period breaches if its value leaves the band around earlier values: up, down or both
    #[arg(long, value_name = "DIRECTION", ignore_case = true, hide_possible_values = true)]
    deviates: Option<Direction>,
    /// How many spreads the band reaches to each side of the median; 4 for a new alarm
    #[arg(long, value_name = "COUNT")]
    band_width: Option<u32>,
    /// How many earlier periods the band is computed from; 30 for a new alarm
    #[arg(long, value_name = "COUNT")]
    history_periods: Option<u32>,
    /// What a period without data counts as: missing (the default), ignore, breaching or not-breaching
    #[arg(long, value_name = "AS", ignore_case = true, hide_possible_values = true)]
    missing_data: Option<MissingArg>,
    /// Description, at most 512 characters; the alarm's events contain it
    #[arg(long)]
    description: Option<String>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum StatisticArg {
    Sum = Statistic::Sum as isize,
    Average = Statistic::Average as isize,
    Minimum = Statistic::Minimum as isize,
    Maximum = Statistic::Maximum as isize,
    #[value(alias = "SampleCount", alias = "SAMPLE_COUNT")]
    SampleCount = Statistic::SampleCount as isize,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Direction {
    Up = ComparisonOperator::GreaterThanUpperThreshold as isize,
    Down = ComparisonOperator::LessThanLowerThreshold as isize,
    Both = ComparisonOperator::LessThanLowerOrGreaterThanUpperThreshold as isize,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum MissingArg {
    Missing = TreatMissingData::Missing as isize,
    Ignore = TreatMissingData::Ignore as isize,
    Breaching = TreatMissingData::Breaching as isize,
    #[value(alias = "notBreaching", alias = "NOT_BREACHING")]
    NotBreaching = TreatMissingData::NotBreaching as isize,
}

impl Settings {
    /// The update that sets what was given. A threshold replaces a band, and a band a threshold.
    fn into_update(self, name: &str) -> UpdateAlarmRequest {
        let thresholds = [
            (ComparisonOperator::GreaterThanThreshold, self.above),
            (ComparisonOperator::GreaterThanOrEqualToThreshold, self.at_least),
            (ComparisonOperator::LessThanThreshold, self.below),
            (ComparisonOperator::LessThanOrEqualToThreshold, self.at_most),
        ];
        let threshold = thresholds.into_iter().find_map(|(operator, value)| Some((i32::from(operator), value?)));
        let (comparison_operator, value) = threshold.or(self.deviates.map(|it| (it as i32, 0.0))).unzip();
        UpdateAlarmRequest {
            name: name.to_owned(),
            description: self.description,
            metric_name: self.metric,
            event_bus_name: self.bus,
            rule: self.rule,
            statistic: self.statistic.map(|it| it as i32),
            period_seconds: self.period,
            evaluation_periods: self.evaluation_periods,
            datapoints_to_alarm: self.datapoints_to_alarm,
            comparison_operator,
            threshold: value,
            band_width: self.band_width.or(threshold.map(|_| 0)),
            history_periods: self.history_periods.or(threshold.map(|_| 0)),
            treat_missing_data: self.missing_data.map(|it| it as i32),
            ..UpdateAlarmRequest::default()
        }
    }
}

/// Returns the request that would create an alarm with the settings of another message. Tags are not copied.
fn as_create(settings: &Fields) -> CreateAlarmRequest {
    let mut request = Fields::of(&CreateAlarmRequest::default());
    request.take(settings);
    request.message()
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    match verb {
        Verb::Create { name, settings, tags, writing } => {
            let tags = parse_pairs("--tag", &tags)?;
            let client = ctx.connector.connect().await?;
            let (request_id, validate_only) = (client.request_id(writing.request_id.as_ref())?, writing.validate_only);
            let settings = as_create(&Fields::of(&settings.into_update(&name)));
            let response = client.write(CreateAlarmRequest { tags, request_id, validate_only, ..settings }).await?;
            let alarm = written_resource(&writing, response.alarm.as_ref().map(Record::of), "CreateAlarm", "alarm")?;
            let warnings: Vec<Warning> = response.alarm.into_iter().flat_map(|it| it.notes).map(warning).collect();
            Ok(CliOutcome::changed(change_message(&writing, "alarm", &name, "created"), alarm, response.control_index)
                .with_warnings(&warnings)
                .with_undo(&writing, format!("bascule alarm delete {name}")))
        }
        Verb::Update { name, settings, writing } => {
            let client = ctx.connector.connect().await?;
            let (request_id, validate_only) = (client.request_id(writing.request_id.as_ref())?, writing.validate_only);
            let request = UpdateAlarmRequest { request_id, validate_only, ..settings.into_update(&name) };
            let response = client.write(request).await?;
            let alarm = written_resource(&writing, response.alarm.as_ref().map(Record::of), "UpdateAlarm", "alarm")?;
            Ok(CliOutcome::changed(change_message(&writing, "alarm", &name, "changed"), alarm, response.control_index))
        }
        Verb::List { prefix, reading } => list(&prefix, reading, ctx).await,
        Verb::Describe { name, reading } => {
            let client = ctx.connector.connect().await?;
            let response = client.read(DescribeAlarmRequest { name, allow_stale: reading.allow_stale }).await?;
            let alarm = required_field(response.alarm, "DescribeAlarm", "alarm")?;
            Ok(CliOutcome::done(CommandOutput::one(Record::of(&alarm))))
        }
        Verb::Delete { name, writing } => {
            let client = ctx.connector.connect().await?;
            let text = change_message(&writing, "alarm", &name, "deleted");
            let response = send_change!(client, writing, DeleteAlarmRequest { name });
            Ok(CliOutcome::changed(text, Record::new(), response.control_index))
        }
    }
}

/// The only note of a new alarm is that its bus or rule does not exist.
fn warning(warning_message: String) -> Warning {
    Warning { warning_code: "RESOURCE_NOT_FOUND".to_owned(), warning_message, ..Warning::default() }
}

async fn list(prefix: &str, reading: ReadArgs, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let all = list_all!(
        client,
        ListAlarmsRequest { name_prefix: prefix.to_owned(), allow_stale: reading.allow_stale },
        alarms
    );
    let columns =
        [("NAME", "Name"), ("STATE", "State"), ("SINCE", "StateTime"), ("REASON", "StateReason"), ("NOTES", "Notes")];
    let more = [("METRIC", "MetricName"), ("BUS", "EventBusName"), ("RULE", "Rule"), ("ARN", "Arn")];
    Ok(CliOutcome::done(CommandOutput::list("Alarms", Record::all(&all), &columns, &more, "no alarms")))
}
