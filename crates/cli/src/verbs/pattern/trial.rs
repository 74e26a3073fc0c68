//! `bascule pattern try`: tries a pattern on a bus's recent events or on an archive, and adds up the pages.

use clap::Args;

use bascule_api::time::{millis, timestamp};
use bascule_api::v1::{
    PatternTrialExample, PatternTrialGroup, PatternTrialResult, TryPatternRequest, TryPatternResponse,
};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::inputs::{pattern, time};
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputBlock};
use bascule_model::time::Millis;

use crate::verbs::{CliContext, CliOutcome};

const PAGE_MAX_EVENTS: u64 = 1_000;
const EXAMPLES_MAX_COUNT: usize = 3;

/// The text shown after the help.
pub const AFTER_HELP: &str = "Exit codes: 0 an event matches, and the rule, if one is given, would lose none; 1 otherwise; see \
     `bascule --help` for the others.";

/// A pattern, and the events to try it on.
#[derive(Debug, Args)]
pub struct Trial {
    /// Pattern: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "JSON")]
    pattern: String,
    /// Name or ARN of the bus whose recent events are read, newest first, and that has the rule
    #[arg(long, default_value = "default")]
    bus: String,
    /// Read this archive instead, oldest events first
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    archive: Option<String>,
    /// Show which events this rule would gain and lose with the pattern
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    rule: Option<String>,
    /// Only events from this time on: an RFC 3339 time, a date in UTC, or a duration ago such as `1h`
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    from: Option<Millis>,
    /// Only events before this time
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    to: Option<Millis>,
    /// Maximum number of events to read
    #[arg(long, value_name = "COUNT", default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    limit: u64,
}

pub(super) async fn run(args: Trial, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let text = ctx.inputs.document("--pattern", &args.pattern)?;
    let client = ctx.connector.connect().await?;
    let mut request = TryPatternRequest {
        event_pattern: text.clone(),
        event_bus_name: args.bus,
        archive_name: args.archive.unwrap_or_default(),
        rule: args.rule.unwrap_or_default(),
        start_time: args.from.map(timestamp),
        end_time: args.to.map(timestamp),
        ..TryPatternRequest::default()
    };
    let mut total = TryPatternResponse::default();
    let read_count = |total: &TryPatternResponse| total.examined_count + count(total, PatternTrialResult::NotExamined);
    let has_more = loop {
        request.page_size = (args.limit - read_count(&total)).min(PAGE_MAX_EVENTS) as u32;
        let mut page =
            client.read(request.clone()).await.map_err(|error| pattern::locate(error, &args.pattern, &text))?;
        request.page_token = std::mem::take(&mut page.next_page_token);
        add(&mut total, page);
        if request.page_token.is_empty() || read_count(&total) >= args.limit {
            break !request.page_token.is_empty();
        }
    };
    if has_more {
        let rest = if request.archive_name.is_empty() { "older" } else { "newer" };
        total.notes.push(format!("{rest} events were not read; raise --limit, or choose a time with --from and --to"));
    }
    total.groups.sort_by_key(|group| (group.result, std::cmp::Reverse(group.event_count)));
    let is_negative = total.matched_count == 0 || count(&total, PatternTrialResult::Lost) > 0;
    let json = Record::with_empty_lists(&total).flag("LimitReached", has_more);
    let output = CommandOutput::new(blocks(&total, &request.rule), json);
    Ok(CliOutcome { exit: if is_negative { Exit::Negative } else { Exit::Done }, ..CliOutcome::done(output) })
}

fn count(total: &TryPatternResponse, result: PatternTrialResult) -> u64 {
    total.groups.iter().filter(|group| group.result() == result).map(|group| group.event_count).sum()
}

fn add(total: &mut TryPatternResponse, page: TryPatternResponse) {
    total.examined_count += page.examined_count;
    total.matched_count += page.matched_count;
    total.oldest_time = total.oldest_time.into_iter().chain(page.oldest_time).min_by_key(millis);
    total.newest_time = total.newest_time.into_iter().chain(page.newest_time).max_by_key(millis);
    for note in page.notes {
        if !total.notes.contains(&note) {
            total.notes.push(note);
        }
    }
    for group in page.groups {
        match total.groups.iter_mut().find(|it| it.result == group.result && it.reason == group.reason) {
            Some(same) => {
                same.event_count += group.event_count;
                same.examples.extend(group.examples);
                same.examples.truncate(EXAMPLES_MAX_COUNT);
            }
            None => total.groups.push(group),
        }
    }
}

fn blocks(total: &TryPatternResponse, rule: &str) -> Vec<OutputBlock> {
    let times =
        [total.oldest_time, total.newest_time].map(|time| time.as_ref().and_then(millis).map(Millis::rfc3339_seconds));
    let span = match times {
        [Some(oldest), Some(newest)] => format!(", of those received from {oldest} to {newest}"),
        _ => String::new(),
    };
    let mut head = vec![format!("{} of {} events match{span}", total.matched_count, total.examined_count)];
    if !rule.is_empty() {
        let (gained, lost) = (count(total, PatternTrialResult::Gained), count(total, PatternTrialResult::Lost));
        head.push(format!("rule `{rule}` would gain {gained} and lose {lost}"));
    }
    head.extend(total.notes.iter().map(|note| format!("note: {note}")));
    std::iter::once(OutputBlock::Block(head)).chain(total.groups.iter().map(block)).collect()
}

fn block(group: &PatternTrialGroup) -> OutputBlock {
    let title = match group.result() {
        PatternTrialResult::Matched => "matched".to_owned(),
        PatternTrialResult::Gained => "gained".to_owned(),
        PatternTrialResult::Lost => "lost".to_owned(),
        PatternTrialResult::NearMiss => format!("failed only in `{}`", group.reason),
        PatternTrialResult::NotExamined | PatternTrialResult::Unspecified => format!("not examined ({})", group.reason),
    };
    let title = format!("{title}: {}", group.event_count);
    OutputBlock::Block(std::iter::once(title).chain(group.examples.iter().flat_map(example)).collect())
}

fn example(example: &PatternTrialExample) -> Vec<String> {
    let fields: Vec<String> = example.fields.iter().map(|(path, value)| format!("{path}={value}")).collect();
    let mismatch = (!example.mismatch.is_empty()).then(|| format!("    {}", example.mismatch));
    std::iter::once(format!("  {}  {}", example.event_id, fields.join(" "))).chain(mismatch).collect()
}
