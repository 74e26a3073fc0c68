//! `bascule debug bundle`: collects the state of the cluster and of an account into a file that can be handed on.
//!
//! The bundle takes only the fields that are named here, so that a new field of the API cannot bring in a secret.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};

use bascule_api::admin::v1::{DescribeClusterRequest, DescribeDeliveryRequest, DescribeQuotasRequest};
use bascule_api::v1::{GetMetricDataRequest, ListAlarmsRequest, ListEventBusesRequest, ListRulesRequest};
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::clock;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::{Exit, explain};
use bascule_cli_io::limits::{BUNDLE_RULES_MAX_COUNT, PAGE_MAX_COUNT};
use bascule_cli_io::output::record::{Record, RecordValue};
use bascule_cli_io::output::{self, CommandOutput, OutputBlock, OutputFormat, cluster};

use crate::verbs::{CliContext, CliOutcome};

const BUS_FIELDS: &[&str] = &["Name", "KmsKeyIdentifier", "RegionOnly", "CreationTime", "LastModifiedTime"];
const RULE_FIELDS: &[&str] = &["Name", "State", "ScheduleExpression", "RoleArn", "ManagedBy"];
const ALARM_FIELDS: &[&str] = &["Name", "State", "StateTime", "MetricName", "EventBusName", "Rule"];
/// Without the text of the last error, which can quote a target's response.
const TARGET_FIELDS: &[&str] = &[
    "TargetId",
    "TargetArn",
    "State",
    "Delivered",
    "DeadLettered",
    "Cancelled",
    "Expired",
    "Undecryptable",
    "Pending",
    "PendingIsLowerBound",
    "OldestPendingAgeInSeconds",
    "LastErrorCode",
    "LastErrorTime",
];

/// The subcommands for reporting problems.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Write the state of the cluster and of your account's deliveries to a file, without secrets or events
    ///
    /// The file has at most 100 buses, 100 alarms, 100 rules per bus and 1,000 rules in all, and the metrics of the
    /// last hour. Anything that was left out is listed under `Missing`, and the exit code is then 1.
    Bundle(Bundle),
}

/// The bundle to write.
#[derive(Debug, Args)]
pub struct Bundle {
    /// The JSON file to create
    file: PathBuf,
    /// Only buses whose name starts with this
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    bus_prefix: String,
    /// Only rules whose name starts with this
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    rule_prefix: String,
}

/// Writes the bundle. The exit code is 1 if it lacks something.
///
/// # Errors
/// Fails, leaving no file, if no node can be reached or the file cannot be written.
pub async fn run(Verb::Bundle(bundle): Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let file = bundle.file.display().to_string();
    let refused = |problem| Error::Argument { flag: "FILE", problem };
    if file == "-" || bundle.file.symlink_metadata().is_ok() {
        return Err(refused(format!("`{file}` is stdout or already exists; name a new file")));
    }
    let client = ctx.connector.connect().await?;
    let mut collector = Collector {
        client: &client,
        bundle: &bundle,
        missing: Vec::new(),
        rules_left: BUNDLE_RULES_MAX_COUNT,
        is_down: false,
    };
    let record = Box::pin(collector.collect()).await.texts("Missing", &collector.missing);
    write_new(&bundle.file, &record).map_err(|error| refused(format!("cannot write `{file}`: {error}")))?;
    let text = format!("wrote `{file}`; it has names and addresses, so read it before you hand it on");
    let mut view = CommandOutput::line(text, Record::new().text("File", &file).texts("Missing", &collector.missing));
    view.parts.extend(collector.missing.iter().map(|what| OutputBlock::Line(format!("missing: {what}"))));
    Ok(CliOutcome::of_entries(view, collector.missing.len()))
}

fn write_new(path: &Path, record: &Record) -> io::Result<()> {
    let mut bytes = Vec::new();
    output::write_machine_readable(record, OutputFormat::Json, &mut bytes)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(&bytes).inspect_err(|_| drop(std::fs::remove_file(path)))
}

/// Reads what it can, and notes the rest.
struct Collector<'a> {
    client: &'a ApiClient,
    bundle: &'a Bundle,
    missing: Vec<String>,
    rules_left: u32,
    /// Whether a call found the cluster unavailable. Each further call would wait for its deadline too.
    is_down: bool,
}

impl Collector<'_> {
    async fn collect(&mut self) -> Record {
        let (client, page_size) = (self.client, PAGE_MAX_COUNT);
        let mut record = Record::new().number("Format", 1).text("Time", &clock::now().rfc3339_seconds());
        record = record.text("CliVersion", env!("CARGO_PKG_VERSION"));
        if let Some(status) = self.read("the cluster's status", client.read(DescribeClusterRequest {})).await {
            record = record.record("Cluster", cluster::status(&status).json);
        }
        if let Some(it) = self.read("the quotas", client.read(DescribeQuotasRequest { allow_stale: true })).await {
            record = record.record("Quotas", Record::of(&it.quotas.unwrap_or_default()));
        }
        if let Some(metrics) = self.read("the metrics", client.read(GetMetricDataRequest::default())).await {
            record = record.record("Metrics", Record::with_empty_lists(&metrics));
        }
        let request = ListAlarmsRequest { allow_stale: true, page_size, ..ListAlarmsRequest::default() };
        if let Some(page) = self.read("the alarms", client.read(request)).await {
            self.note_more(&page.next_page_token, &format!("alarms beyond the first {page_size}"));
            record = record.items("Alarms", only(Record::all(&page.alarms), ALARM_FIELDS));
        }
        let name_prefix = self.bundle.bus_prefix.clone();
        let request = ListEventBusesRequest { name_prefix, allow_stale: true, page_size, page_token: String::new() };
        if let Some(page) = self.read("the buses", client.read(request)).await {
            self.note_more(&page.next_page_token, &format!("buses beyond the first {page_size}; use --bus-prefix"));
            let mut buses = Vec::new();
            for bus in &page.event_buses {
                let rules = self.rules(&bus.name).await;
                buses.push(RecordValue::Record(Record::of(bus).only(BUS_FIELDS).list("Rules", rules)));
            }
            record = record.items("EventBuses", buses);
        }
        record
    }

    async fn rules(&mut self, bus: &str) -> Vec<RecordValue> {
        let (client, what) = (self.client, format!("the rules of `{bus}`"));
        let request = ListRulesRequest {
            event_bus_name: bus.to_owned(),
            name_prefix: self.bundle.rule_prefix.clone(),
            allow_stale: true,
            page_size: PAGE_MAX_COUNT,
            page_token: String::new(),
        };
        let Some(page) = self.read(&what, client.read(request)).await else { return Vec::new() };
        let mut rules = Vec::new();
        for rule in page.rules.iter().take(self.rules_left as usize) {
            self.rules_left -= 1;
            let request = DescribeDeliveryRequest {
                event_bus_name: bus.to_owned(),
                rule: rule.name.clone(),
                target_id: String::new(),
            };
            let what = format!("the deliveries of `{}` on `{bus}`", rule.name);
            let targets = self.read(&what, client.read(request)).await.map(|it| Record::all(&it.targets));
            let targets = only(targets.unwrap_or_default(), TARGET_FIELDS);
            rules.push(RecordValue::Record(Record::of(rule).only(RULE_FIELDS).list("Targets", targets)));
        }
        if rules.len() < page.rules.len() || !page.next_page_token.is_empty() {
            self.missing.push(format!("{what} beyond the first {}; use --bus-prefix or --rule-prefix", rules.len()));
        }
        rules
    }

    async fn read<T>(&mut self, what: &str, call: impl Future<Output = Result<T, Error>>) -> Option<T> {
        if self.is_down {
            return None;
        }
        call.await.map_err(|error| self.note_failure(what, &error)).ok()
    }

    fn note_failure(&mut self, what: &str, error: &Error) {
        let report = explain(error);
        self.is_down = report.exit == Exit::Unreachable;
        let rest = if self.is_down { " and all that follows" } else { "" };
        self.missing.push(format!("{what}{rest}: {} ({})", report.what, report.code));
    }

    fn note_more(&mut self, next_page_token: &str, what: &str) {
        if !next_page_token.is_empty() {
            self.missing.push(what.to_owned());
        }
    }
}

fn only(records: Vec<Record>, fields: &[&str]) -> Vec<RecordValue> {
    records.into_iter().map(|record| RecordValue::Record(record.only(fields))).collect()
}
