//! `bascule archive read`: prints archived events page by page, or counts them.

use clap::Args;

use bascule_api::problems::archive_gap;
use bascule_api::time::timestamp;
use bascule_api::v1::{ArchivedEvent, ReadArchiveRequest, ReadArchiveResponse, TailedEvent};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::inputs::{pattern, time};
use bascule_cli_io::limits::PAGE_MAX_COUNT;
use bascule_cli_io::output::event::write_tailed_event;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputFormat};
use bascule_model::time::Millis;

use super::document;
use crate::verbs::streaming::{PipeState, write_flushed};
use crate::verbs::{CliContext, CliOutcome};

/// Which events to read.
#[derive(Debug, Args)]
pub struct ReadEvents {
    /// Name or ARN
    name: String,
    /// Only events whose time is this or later: an RFC 3339 time, a date in UTC, `now`, or a duration ago such as `2h`
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    from: Option<Millis>,
    /// Only events whose time is before this
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    to: Option<Millis>,
    /// Only events that match this pattern: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "JSON")]
    pattern: Option<String>,
    /// Maximum number of events to print [default: all]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Print the number and size of the events instead of the events
    #[arg(long, conflicts_with = "limit")]
    count: bool,
}

pub(super) async fn run(args: ReadEvents, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let event_pattern = document(ctx, "--pattern", args.pattern.as_deref())?.unwrap_or_default();
    let locate = |error| pattern::locate(error, args.pattern.as_deref().unwrap_or_default(), &event_pattern);
    let client = ctx.connector.connect().await?;
    let mut request = ReadArchiveRequest {
        name: args.name.clone(),
        event_start_time: args.from.map(timestamp),
        event_end_time: args.to.map(timestamp),
        event_pattern: event_pattern.clone(),
        count_only: args.count,
        // The pattern is applied to each page, so small pages would slow down a search.
        page_size: args.limit.filter(|limit| *limit <= PAGE_MAX_COUNT && event_pattern.is_empty()).unwrap_or_default(),
        page_token: String::new(),
    };
    let mut left = args.limit.map_or(usize::MAX, |limit| limit as usize);
    let mut total = ReadArchiveResponse::default();
    let mut missing_count = 0;
    loop {
        let mut page = client.read(request.clone()).await.map_err(locate)?;
        total.event_count += page.event_count;
        total.size_bytes += page.size_bytes;
        total.undecryptable_count += page.undecryptable_count;
        total.undecided_count += page.undecided_count;
        for gap in &page.gaps {
            missing_count += gap.event_count;
            let line = format!("error: archive `{}` lacks {}\n", args.name, archive_gap::describe(gap));
            write_flushed(&mut ctx.stderr, line.as_bytes()).await?;
        }
        page.events.truncate(left);
        left -= page.events.len();
        if print(page.events, ctx).await? == PipeState::Closed || left == 0 || page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }
    let output = if args.count {
        let counts = Record::new().number("EventCount", total.event_count).number("SizeBytes", total.size_bytes);
        CommandOutput::one(if missing_count > 0 { counts.number("MissingEventCount", missing_count) } else { counts })
    } else {
        CommandOutput::already_streamed()
    };
    Ok(CliOutcome { exit: report_omitted(&total, missing_count, ctx).await?, ..CliOutcome::done(output) })
}

async fn print(events: Vec<ArchivedEvent>, ctx: &mut CliContext) -> Result<PipeState, Error> {
    let format = if ctx.format == OutputFormat::Table { OutputFormat::Jsonl } else { ctx.format };
    let mut lines = Vec::new();
    for ArchivedEvent { event_id, event, .. } in events {
        write_tailed_event(&TailedEvent { event_id, event }, format, &mut lines)?;
    }
    write_flushed(&mut ctx.out, &lines).await
}

/// Reports events that the result lacks, so that a script cannot mistake it for complete.
async fn report_omitted(total: &ReadArchiveResponse, missing_count: u64, ctx: &mut CliContext) -> Result<Exit, Error> {
    let mut exit = Exit::Done;
    for (count, why) in [
        (missing_count, "they are missing from the archive"),
        (total.undecryptable_count, "their key was destroyed or their data is damaged"),
        (total.undecided_count, "the pattern is too complex for them (simplify it)"),
    ] {
        if count > 0 {
            write_flushed(&mut ctx.stderr, format!("error: events left out because {why}: {count}\n").as_bytes())
                .await?;
            exit = Exit::Negative;
        }
    }
    Ok(exit)
}
