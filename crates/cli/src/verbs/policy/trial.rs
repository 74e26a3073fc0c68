//! `bascule policy try`: tries a policy on the calls in both audit logs, and adds up the pages.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;

use bascule_api::iam::v1::{PolicyTrialGroup, PolicyTrialResult, TryPolicyRequest, TryPolicyResponse};
use bascule_api::time::{millis, timestamp};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::inputs::time;
use bascule_cli_io::output::record::{Record, RecordValue};
use bascule_cli_io::output::{CommandOutput, OutputBlock};
use bascule_model::time::Millis;

use crate::verbs::{CliContext, CliOutcome};

const PAGE_MAX_RECORDS: u64 = 1_000;
const EXAMPLES_MAX_COUNT: usize = 3;

/// The text shown after the help.
pub const AFTER_HELP: &str = "Exit codes: 0 no decision would change; 1 one would change or is undecided, or a node's log could not be \
     read; see `bascule --help` for the others.";

/// A draft policy, its place, and the calls to try it on.
#[derive(Debug, Args)]
pub struct Trial {
    /// The document: JSON, a file, or `-` for stdin
    file: PathBuf,
    /// Whose policy it replaces: a bus, queue, archive, key, user, role or policy, as `NAME` or `KIND/NAME`
    #[arg(long = "for", value_name = "RESOURCE|ARN")]
    subject: String,
    /// The inline policy of the user or role to replace or add [default for a role: its trust policy]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Only calls from this time on: an RFC 3339 time, a date in UTC, or a duration ago such as `1h`
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    from: Option<Millis>,
    /// Only calls before this time
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    to: Option<Millis>,
    /// Leave out allowed puts, sends, receives and acknowledgements, which need `bascule:ReadAuditData`
    #[arg(long)]
    management_only: bool,
    /// Maximum number of records to read from each of the two audit logs, newest first
    #[arg(long, value_name = "COUNT", default_value_t = 50_000, value_parser = clap::value_parser!(u64).range(1..))]
    limit: u64,
}

/// The sum of all pages.
#[derive(Default)]
struct Total {
    counts: TryPolicyResponse,
    groups: BTreeMap<(i32, [String; 4]), PolicyTrialGroup>,
    /// For each log: its name, how far back it was read, and whether `--limit` ended the reading.
    coverage: Vec<(&'static str, Millis, bool)>,
}

pub(super) async fn run(args: Trial, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let document = ctx.inputs.policy("FILE", &args.file)?;
    let client = ctx.connector.connect().await?;
    let mut request = TryPolicyRequest {
        document,
        subject_arn: args.subject,
        policy_name: args.name.unwrap_or_default(),
        start_time: args.from.map(timestamp),
        end_time: args.to.map(timestamp),
        ..TryPolicyRequest::default()
    };
    let mut total = Total::default();
    let logs: &[&'static str] = if args.management_only { &["management"] } else { &["management", "data"] };
    for &log in logs {
        (request.data_calls, request.page_token) = (log == "data", String::new());
        let mut left = args.limit;
        loop {
            request.page_size = left.min(PAGE_MAX_RECORDS) as u32;
            let mut page = client.read(request.clone()).await?;
            request.page_token = std::mem::take(&mut page.next_page_token);
            left = left.saturating_sub(page.record_count);
            let since = page.covered_start_time.as_ref().and_then(millis).unwrap_or_default();
            total.add(page);
            if request.page_token.is_empty() || left == 0 {
                total.coverage.push((log, since, !request.page_token.is_empty()));
                break;
            }
        }
    }
    if args.management_only {
        total.counts.notes.push("allowed puts, sends, receives and acknowledgements were not tried".to_owned());
    }
    Ok(total.outcome(args.to))
}

impl Total {
    fn add(&mut self, page: TryPolicyResponse) {
        let counts = &mut self.counts;
        counts.record_count += page.record_count;
        counts.call_count += page.call_count;
        counts.denied_count += page.denied_count;
        counts.allowed_count += page.allowed_count;
        counts.undecided_count += page.undecided_count;
        counts.incomplete |= page.incomplete;
        counts.notes.extend(page.notes);
        counts.notes.sort();
        counts.notes.dedup();
        for group in page.groups {
            let names = [&group.principal, &group.action_name, &group.resource_arn, &group.reason].map(String::clone);
            let empty = || PolicyTrialGroup { call_count: 0, examples: Vec::new(), ..group.clone() };
            let same = self.groups.entry((group.result, names)).or_insert_with(empty);
            same.call_count += group.call_count;
            same.examples.extend(group.examples);
            same.examples.truncate(EXAMPLES_MAX_COUNT);
        }
    }

    fn outcome(self, to: Option<Millis>) -> CliOutcome {
        let mut total = TryPolicyResponse { groups: self.groups.into_values().collect(), ..self.counts };
        total.groups.sort_by_key(|group| (group.result, std::cmp::Reverse(group.call_count)));
        let mut head = vec![format!(
            "of {} recorded calls, {} would become denied, {} would become allowed, and {} cannot be decided",
            total.call_count, total.denied_count, total.allowed_count, total.undecided_count
        )];
        let (until, mut coverage) = (to.map_or_else(|| "now".to_owned(), Millis::rfc3339_seconds), Vec::new());
        for (log, since, is_limited) in self.coverage {
            let since = since.rfc3339_seconds();
            let rest = if is_limited { "; raise --limit to read earlier ones" } else { "" };
            head.push(format!("{log} calls were read from {since} to {until}{rest}"));
            let record = Record::new().text("Log", log).text("StartTime", &since).flag("LimitReached", is_limited);
            coverage.push(RecordValue::Record(record));
        }
        head.extend(total.notes.iter().map(|note| format!("note: {note}")));
        let parts = std::iter::once(OutputBlock::Block(head)).chain(total.groups.iter().map(block)).collect();
        let output = CommandOutput::new(parts, Record::with_empty_lists(&total).items("Coverage", coverage));
        let exit = if total.groups.is_empty() && !total.incomplete { Exit::Done } else { Exit::Negative };
        CliOutcome { exit, ..CliOutcome::done(output) }
    }
}

fn block(group: &PolicyTrialGroup) -> OutputBlock {
    let result = match group.result() {
        PolicyTrialResult::Denied => "would become denied",
        PolicyTrialResult::Allowed => "would become allowed",
        PolicyTrialResult::Undecided | PolicyTrialResult::Unspecified => "cannot be decided",
    };
    let mut lines = vec![format!("{result}: {}", group.call_count)];
    if !group.action_name.is_empty() {
        lines.push(format!("  {} calls {} on {}", group.principal, group.action_name, group.resource_arn));
    }
    lines.push(format!("  {}", group.reason));
    for example in &group.examples {
        let time = example.event_time.as_ref().and_then(millis).unwrap_or_default().rfc3339_seconds();
        lines.push(format!("  example: {} at {time}, audit record {}", example.event_name, example.event_id));
    }
    OutputBlock::Block(lines)
}
