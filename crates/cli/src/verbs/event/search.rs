//! `bascule event search`: lists the recent events of a bus.

use clap::{Args, ValueEnum};

use bascule_api::field_search::pattern_of;
use bascule_api::time::timestamp;
use bascule_api::v1::{EventOutcome, HistoryCoverage, SearchEventsRequest, SearchEventsResponse};
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::time;
use bascule_cli_io::limits::PAGE_MAX_COUNT;
use bascule_cli_io::output::{OutputBlock, history};
use bascule_model::time::Millis;

use super::explain::CALL_MIN_MS;
use crate::verbs::resource::flags::document;
use crate::verbs::{CliContext, CliOutcome};

/// The most pages that one command reads. The output then says how to go on.
const PAGES_MAX_COUNT: usize = 1_000;

/// Which events to list.
#[derive(Debug, Args)]
pub struct SearchArgs {
    /// Name or ARN of the bus
    #[arg(long, default_value = "default")]
    bus: String,
    /// List the runs of this group's schedules instead
    #[arg(long, value_name = "NAME", conflicts_with = "bus")]
    schedule_group: Option<String>,
    /// List the runs of this schedule instead; its group is `default` unless you name another
    #[arg(long, value_name = "NAME", conflicts_with = "bus")]
    schedule: Option<String>,
    /// Only events with this value, such as `detail.order.id=42`; may be repeated
    ///
    /// The value matches as text or as a number. Repeat the flag for several fields, or for several values of one
    /// field.
    #[arg(long = "field", value_name = "PATH=VALUE", conflicts_with = "pattern")]
    fields: Vec<String>,
    /// Only events that match this pattern: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "JSON")]
    pattern: Option<String>,
    /// Only events of exactly this source
    #[arg(long)]
    source: Option<String>,
    /// Only events of exactly this type
    #[arg(long, value_name = "TYPE")]
    detail_type: Option<String>,
    /// Only events whose worst delivery has one of these outcomes; may be repeated
    #[arg(long = "outcome", value_name = "OUTCOME", value_delimiter = ',', ignore_case = true)]
    outcomes: Vec<Outcome>,
    /// Only events that a validator found invalid, in any mode
    #[arg(long)]
    invalid: bool,
    /// Only events received at or after this: an RFC 3339 time, a date in UTC, or a duration ago such as `1h`
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    from: Option<Millis>,
    /// Only events received before this time
    #[arg(long, value_name = "TIME", value_parser = time::parse_or_ago)]
    to: Option<Millis>,
    /// Also show the start of each event's detail; this needs `bascule:GetEvent`
    #[arg(long)]
    preview: bool,
    /// Maximum number of events to list
    #[arg(long, value_name = "COUNT", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    limit: u32,
    /// Continue a search with the same filter where it stopped
    #[arg(long, value_name = "TOKEN", allow_hyphen_values = true)]
    page_token: Option<String>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Outcome {
    Unmatched,
    Refused,
    Archived,
    Delivered,
    Pending,
    Retrying,
    Cancelled,
    #[value(alias = "dead_lettered")]
    DeadLettered,
    Dropped,
    Quarantined,
}

impl Outcome {
    const fn to_api(self) -> EventOutcome {
        match self {
            Self::Unmatched => EventOutcome::Unmatched,
            Self::Refused => EventOutcome::Refused,
            Self::Archived => EventOutcome::Archived,
            Self::Delivered => EventOutcome::Delivered,
            Self::Pending => EventOutcome::Pending,
            Self::Retrying => EventOutcome::Retrying,
            Self::Cancelled => EventOutcome::Cancelled,
            Self::DeadLettered => EventOutcome::DeadLettered,
            Self::Dropped => EventOutcome::Dropped,
            Self::Quarantined => EventOutcome::Quarantined,
        }
    }
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(args: SearchArgs, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let event_pattern = match args.pattern {
        Some(pattern) => document("--pattern", pattern, &mut ctx.inputs)?,
        None => pattern_of(&args.fields).map_err(|problem| Error::Argument { flag: "--field", problem })?,
    };
    let client = ctx.connector.connect().await?.with_min_timeout(CALL_MIN_MS);
    let group = args.schedule_group.as_deref().or(args.schedule.as_ref().map(|_| "default"));
    let filter = SearchEventsRequest {
        event_bus_name: group.map_or(args.bus, history::of_group),
        schedule: args.schedule.unwrap_or_default(),
        event_pattern,
        source: args.source.unwrap_or_default(),
        detail_type: args.detail_type.unwrap_or_default(),
        outcomes: args.outcomes.into_iter().map(|it| it.to_api().into()).collect(),
        invalid_only: args.invalid,
        include_preview: args.preview,
        start_time: args.from.map(timestamp),
        end_time: args.to.map(timestamp),
        ..SearchEventsRequest::default()
    };
    let filter = SearchEventsRequest { page_token: args.page_token.unwrap_or_default(), ..filter };
    let found = search(&client, &filter, args.limit, PAGES_MAX_COUNT).await?;
    let mut view = history::recent_events(&filter.event_bus_name, &found);
    if args.preview && !found.events.is_empty() && found.events.iter().all(|it| it.detail_preview.is_empty()) {
        let note =
            "note: There are no previews. They need `bascule:GetEvent`, stored content, and a release after 0.4.0.";
        view.add(OutputBlock::Line(note.to_owned()));
    }
    Ok(CliOutcome::done(view))
}

/// Reads up to `limit` events from up to `pages` pages.
///
/// # Errors
/// Fails if an API call fails, or the node ignores the pattern.
pub async fn search(
    client: &ApiClient,
    filter: &SearchEventsRequest,
    limit: u32,
    pages: usize,
) -> Result<SearchEventsResponse, Error> {
    let mut all = SearchEventsResponse { next_page_token: filter.page_token.clone(), ..Default::default() };
    let mut wanted = limit;
    for _ in 0..pages {
        let (page_size, page_token) = (wanted.min(PAGE_MAX_COUNT), all.next_page_token.clone());
        let page = client.read(SearchEventsRequest { page_size, page_token, ..filter.clone() }).await?;
        if !filter.event_pattern.is_empty() && !page.pattern_applied {
            let problem = "the node is too old to search by content; upgrade the cluster".to_owned();
            return Err(Error::Argument { flag: "--field or --pattern", problem });
        }
        wanted = wanted.saturating_sub(u32::try_from(page.events.len()).unwrap_or(u32::MAX));
        all.events.extend(page.events);
        all.next_page_token = page.next_page_token;
        add_coverage(all.coverage.get_or_insert_default(), page.coverage.unwrap_or_default());
        if wanted == 0 || all.next_page_token.is_empty() {
            break;
        }
    }
    Ok(all)
}

fn add_coverage(all: &mut HistoryCoverage, page: HistoryCoverage) {
    all.complete_since_time = page.complete_since_time;
    for gap in page.gaps {
        if !all.gaps.contains(&gap) {
            all.gaps.push(gap);
        }
    }
}
