//! `bascule quota set` and `usage`: the quotas of single accounts.

use clap::{ArgGroup, Args};

use bascule_api::admin::v1::{AccountUsage, DescribeQuotaUsageRequest, UpdateAccountQuotasRequest};
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{self, Column, CommandOutput, OutputBlock};
use bascule_model::size;

use crate::verbs::{CliOutcome, WriteArgs, queue, written_resource};

const COLUMNS: [Column; 8] = [
    ("ACCOUNT", "Account"),
    ("STORED", "Stored"),
    ("EVENTS/S", "Rate"),
    ("BUSES", "Buses"),
    ("QUEUES", "Queues"),
    ("ARCHIVES", "Archives"),
    ("LOGS", "Logs"),
    ("DEDUPLICATION", "Deduplication"),
];

const ARCHIVE_COLUMNS: [Column; 3] = [("ACCOUNT", "Account"), ("ARCHIVE", "Archive"), ("STORED", "Stored")];

/// The quotas to set.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true).args(["stored_bytes", "events_per_second"]))]
pub struct Set {
    /// The account
    #[arg(value_name = "ACCOUNT|ID")]
    account: String,
    /// Maximum size of its events, messages, archives and logs, such as `50GiB`, or 0 for unlimited
    #[arg(long, value_name = "SIZE", value_parser = queue::bytes)]
    stored_bytes: Option<u64>,
    /// Maximum events and messages that it puts per second on all nodes together, or 0 for unlimited
    #[arg(long, value_name = "COUNT")]
    events_per_second: Option<u32>,
    #[command(flatten)]
    writing: WriteArgs,
}

/// Whose usage to show.
#[derive(Debug, Args)]
pub struct Usage {
    /// Show all accounts; works only in the management account
    #[arg(long)]
    all_accounts: bool,
}

impl Set {
    pub(super) async fn run(self, client: &ApiClient) -> Result<CliOutcome, Error> {
        let Self { account: account_id, stored_bytes, events_per_second, writing } = self;
        let (request_id, validate_only) = (client.request_id(writing.request_id.as_ref())?, writing.validate_only);
        let text = format!("quotas of account {account_id} {}changed", if validate_only { "would be " } else { "" });
        let request =
            UpdateAccountQuotasRequest { account_id, stored_bytes, events_per_second, request_id, validate_only };
        let response = client.write(request).await?;
        let now =
            written_resource(&writing, response.quotas.as_ref().map(Record::of), "UpdateAccountQuotas", "quotas")?;
        Ok(CliOutcome::changed(text, now, response.control_index))
    }
}

impl Usage {
    pub(super) async fn run(self, client: &ApiClient) -> Result<CliOutcome, Error> {
        let response = client.read(DescribeQuotaUsageRequest { all_accounts: self.all_accounts }).await?;
        let mut parts = vec![output::whole_rows(&Vec::from_iter(response.accounts.iter().map(row)), &COLUMNS)];
        let archives = Vec::from_iter(response.accounts.iter().flat_map(archive_rows));
        if !archives.is_empty() {
            parts.push(output::whole_rows(&archives, &ARCHIVE_COLUMNS));
        }
        if response.incomplete_group_count > 0 {
            parts.push(OutputBlock::Line(format!(
                "The sizes may be wrong: {} of the shard groups did not answer or are still being counted.",
                response.incomplete_group_count
            )));
        }
        Ok(CliOutcome::done(CommandOutput::new(parts, Record::of(&response))))
    }
}

fn archive_rows(usage: &AccountUsage) -> impl Iterator<Item = Record> {
    usage.limited_archives.iter().map(|archive| {
        let stored = format!("{} of {}", size::format(archive.size_bytes), size::format(archive.max_bytes));
        Record::new().text("Account", &usage.account_id).text("Archive", &archive.name).text("Stored", &stored)
    })
}

fn row(usage: &AccountUsage) -> Record {
    let quotas = usage.quotas.unwrap_or_default();
    let stored_limit = match (quotas.stored_bytes, usage.disk_share_bytes) {
        (quota, Some(share)) if quota == 0 || share < quota => format!(" of {} (disk share)", size::format(share)),
        (0, _) => String::new(),
        (quota, _) => format!(" of {}", size::format(quota)),
    };
    let rate_limit =
        if quotas.events_per_second == 0 { String::new() } else { format!(" of {}", quotas.events_per_second) };
    Record::new()
        .text("Account", &usage.account_id)
        .text("Stored", &format!("{}{stored_limit}", size::format(usage.stored_bytes)))
        .text("Rate", &format!("{}{rate_limit}", usage.events_per_second))
        .text("Buses", &size::format(usage.event_bus_bytes))
        .text("Queues", &size::format(usage.queue_bytes))
        .text("Archives", &size::format(usage.archive_bytes))
        .text("Logs", &size::format(usage.log_group_bytes))
        .text("Deduplication", &size::format(usage.deduplication_bytes))
}
