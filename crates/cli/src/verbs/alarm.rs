//! `bascule alarm`: create, list, describe, update, delete.

use clap::{ArgGroup, Args, ValueEnum};

use bascule_api::fields::Fields;
use bascule_api::v1::{
    ComparisonOperator, CreateAlarmRequest, CreateAlarmResponse, ListAlarmsRequest, Statistic, TreatMissingData,
    UpdateAlarmRequest, Warning,
};
use bascule_cli_io::inputs::time;
use bascule_cli_io::output::Column;
use bascule_plan::catalog::ALARM;
use bascule_plan::resource_type::warning;

use crate::verbs::pairs::parse_pairs;
use crate::verbs::resource::commands;
use crate::verbs::{CliOutcome, resource};

const COLUMNS: [Column; 5] =
    [("NAME", "Name"), ("STATE", "State"), ("SINCE", "StateTime"), ("REASON", "StateReason"), ("NOTES", "Notes")];
const WIDE: [Column; 5] =
    [("METRIC", "MetricName"), ("BUS", "EventBusName"), ("RULE", "Rule"), ("QUEUE", "QueueName"), ("ARN", "Arn")];
const CONDITIONS: [&str; 5] = ["above", "at_least", "below", "at_most", "deviates"];

commands! {
    ctx;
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
    } writing => {
        let tags = parse_pairs("--tag", &tags)?;
        let request = CreateAlarmRequest { tags, ..Fields::of(&settings.into_update(&name)).converted() };
        Ok(resource::create(&ALARM, "alarm", Fields::of(&request), &writing, ctx).await?.map(with_notes).outcome)
    };
    /// List the account's alarms and their states
    List {
        /// List only names that start with this prefix
        #[arg(long, default_value = "", hide_default_value = true)]
        prefix: String,
    } reading => {
        let request = ListAlarmsRequest { name_prefix: prefix, ..ListAlarmsRequest::default() };
        resource::list(&ALARM, Fields::of(&request), &COLUMNS, &WIDE, reading, ctx).await
    };
    /// Show an alarm's settings and its state, since when and why
    Describe {
        /// Name
        name: String,
    } reading => Ok(resource::describe(&ALARM, ALARM.key("", &name), reading, ctx).await?.outcome);
    /// Update an alarm; omitted settings stay unchanged
    #[command(group = ArgGroup::new("condition").args(CONDITIONS))]
    #[command(group = ArgGroup::new("change").required(true).multiple(true).args(CONDITIONS).args([
        "metric", "bus", "rule", "statistic", "period", "evaluation_periods", "datapoints_to_alarm", "band_width",
        "history_periods", "missing_data", "description", "queue",
    ]))]
    Update {
        /// Name
        name: String,
        #[command(flatten)]
        settings: Settings,
    } writing => Ok(resource::update(&ALARM, Fields::of(&settings.into_update(&name)), &writing, ctx).await?.outcome);
    /// Delete an alarm
    Delete {
        /// Name
        name: String,
    } writing => resource::delete(&ALARM, ALARM.key("", &name), &writing, ctx).await;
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
    /// Name of a queue, instead of a bus or rule
    #[arg(long, value_name = "NAME")]
    queue: Option<String>,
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
            queue_name: self.queue,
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

/// The only note of a new alarm is that its bus, rule or queue does not exist.
fn with_notes(outcome: CliOutcome, response: &CreateAlarmResponse) -> CliOutcome {
    let notes = response.alarm.iter().flat_map(|it| &it.notes);
    let warnings: Vec<Warning> = notes.map(|note| warning("RESOURCE_NOT_FOUND", note.clone())).collect();
    outcome.with_warnings(&warnings)
}
