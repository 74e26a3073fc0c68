//! `bascule top`: shows the nodes, the rates and backlogs of buses or rules, and the queues, and refreshes them.
//!
//! In: the cluster's status and metrics, the size of the terminal, and the key `q`.
//! Out: one screen for each interval.
//! Never: stops because a call fails, or leaves the terminal's settings changed.

use std::future::pending;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;

use bascule_api::admin::v1::DescribeClusterRequest;
use bascule_api::time::timestamp;
use bascule_api::v1::{
    GetMetricDataRequest, ListEventBusesRequest, ListQueuesRequest, ListQueuesResponse, ListRulesRequest,
};
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::clock;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::{Exit, explain};
use bascule_cli_io::limits::PAGE_MAX_COUNT;
use bascule_cli_io::output::top::{self, Level, PERIOD_SECONDS, Room, Screen};
use bascule_cli_io::output::{CommandOutput, OutputFormat, queue, queue_status};
use bascule_model::time::Millis;

use crate::verbs::streaming::{InterruptListener, PipeState, write_flushed};
use crate::verbs::top::keyboard::Keyboard;
use crate::verbs::{CliContext, CliOutcome};

mod keyboard;

/// Moves the cursor to the top of a terminal, and erases the rest.
const CLEAR: &[u8] = b"\x1b[H\x1b[J";
/// The width of a table that does not go to a terminal.
const DEFAULT_WIDTH_CHARS: usize = 80;
/// How far back metrics are read. This holds a complete period even if this machine's clock is somewhat ahead.
const LOOK_BACK_MS: u64 = 60_000;

/// What to show, and how often.
#[derive(Debug, Args)]
pub struct Top {
    /// Show the rules of this bus instead of the buses and queues
    #[arg(long, value_name = "NAME")]
    bus: Option<String>,
    /// Only buses, rules and queues whose name starts with this
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    prefix: String,
    /// Show at most this many buses or rules, and as many queues, the first by name; 1 to 100
    ///
    /// A queue with a problem is shown beyond this limit too, if it is among the first 100.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=100))]
    limit: u32,
    /// Seconds between refreshes; 1 to 3600
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    interval: u64,
    /// Stop after this many screens [default: at `q` or Ctrl-C]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
}

/// Shows screens until the count is reached or the user stops it. The exit code is that of the last screen.
///
/// # Errors
/// Fails if no node can be reached at the start, or if writing fails.
pub async fn run(top: Top, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let mut interrupt = InterruptListener::install();
    // A pager at the other end of a pipe needs the keys itself. A single screen must not swallow what is typed ahead.
    let keyboard = if ctx.stdout_is_terminal && top.count != Some(1) { Keyboard::open() } else { None };
    let quit = async {
        match &keyboard {
            Some(keyboard) => keyboard.quit().await,
            None => pending().await,
        }
    };
    let exit = tokio::select! {
        () = interrupt.wait() => Exit::Done,
        () = quit => Exit::Done,
        exit = Box::pin(refresh(&top, &client, keyboard.as_ref(), ctx)) => exit?,
    };
    Ok(CliOutcome { exit, ..CliOutcome::done(CommandOutput::already_streamed()) })
}

async fn refresh(
    top: &Top,
    client: &ApiClient,
    keyboard: Option<&Keyboard>,
    ctx: &mut CliContext,
) -> Result<Exit, Error> {
    let mut left = top.count.unwrap_or(u64::MAX);
    loop {
        keyboard.inspect(|keyboard| keyboard.take());
        let (screen, exit) = read(top, client).await;
        left -= 1;
        let size = console::Term::stdout().size_checked().filter(|_| ctx.stdout_is_terminal);
        let room = Room {
            width_chars: size.map_or(DEFAULT_WIDTH_CHARS, |(_, width)| width.into()),
            // The last screen stays, so the user can scroll through it.
            height_lines: size.filter(|_| left > 0).map(|(height, _)| height.into()),
            has_keyboard: keyboard.is_some(),
        };
        let mut bytes = match ctx.format {
            OutputFormat::Table | OutputFormat::Wide if ctx.stdout_is_terminal => CLEAR.to_vec(),
            OutputFormat::Yaml => b"---\n".to_vec(),
            _ => Vec::new(),
        };
        top::screen(&screen, room).write(ctx.format, false, &mut bytes).map_err(Error::Output)?;
        if write_flushed(&mut ctx.out, &bytes).await? == PipeState::Closed || left == 0 {
            return Ok(exit);
        }
        tokio::time::sleep(Duration::from_secs(top.interval)).await;
    }
}

/// Reads one screen. A call that fails becomes a note on it, because a screen matters most during an outage.
async fn read(top: &Top, client: &ApiClient) -> (Screen, Exit) {
    let level = if top.bus.is_some() { Level::Rule } else { Level::Bus };
    let mut screen =
        Screen { time: clock::now(), level, cluster: None, rows: Vec::new(), queues: Vec::new(), notes: Vec::new() };
    let mut failures = Vec::new();
    let (cluster, names, queues) =
        tokio::join!(client.read(DescribeClusterRequest {}), names(top, client), queues(top, client));
    screen.cluster = cluster.map_err(|error| failures.push(("the nodes".to_owned(), error))).ok();
    let (names, has_more) =
        names.map_err(|error| failures.push((level.plural().to_owned(), error))).unwrap_or_default();
    let metrics = join_all(names.iter().map(|name| client.read(metrics_of(name, top, level, screen.time)))).await;
    for (name, metrics) in names.into_iter().zip(metrics) {
        let metrics = metrics.map_err(|error| failures.push((format!("the metrics of `{name}`"), error)));
        screen.rows.push((name, metrics.unwrap_or_default()));
    }
    if has_more {
        screen.notes.push(format!("there are more {}: use --prefix or --limit", level.plural()));
    }
    match queues {
        Ok(page) => {
            let all = queue::listed(&page).into_iter().zip(0..);
            screen.queues =
                all.filter(|(it, at)| *at < top.limit || queue_status::severity(it) > 0).map(|it| it.0).collect();
            if !page.next_page_token.is_empty() {
                screen.notes.push("there are more queues, which were not checked: use --prefix".to_owned());
            } else if screen.queues.len() < page.queues.len() {
                screen.notes.push("there are more queues: use --prefix or --limit".to_owned());
            }
        }
        // A caller who may only watch buses still succeeds.
        Err(error) if explain(&error).code == "ACCESS_DENIED" => {
            screen.notes.push("the queues are not shown, because that needs sqs:ListQueues".to_owned());
        }
        Err(error) => failures.push(("the queues".to_owned(), error)),
    }
    let mut exit = Exit::Done;
    for (what, error) in failures {
        let report = explain(&error);
        screen.notes.push(format!("cannot read {what}: {} ({})", report.what, report.code));
        exit = exit.max(report.exit);
    }
    (screen, exit)
}

/// Returns the first names of buses or rules, and whether there are more.
async fn names(top: &Top, client: &ApiClient) -> Result<(Vec<String>, bool), Error> {
    let (name_prefix, page_size, page_token) = (top.prefix.clone(), top.limit, String::new());
    let Some(event_bus_name) = top.bus.clone() else {
        let page = client.read(ListEventBusesRequest { name_prefix, allow_stale: true, page_size, page_token }).await?;
        return Ok((page.event_buses.into_iter().map(|bus| bus.name).collect(), !page.next_page_token.is_empty()));
    };
    let request = ListRulesRequest { event_bus_name, name_prefix, allow_stale: true, page_size, page_token };
    let page = client.read(request).await?;
    Ok((page.rules.into_iter().map(|rule| rule.name).collect(), !page.next_page_token.is_empty()))
}

async fn queues(top: &Top, client: &ApiClient) -> Result<ListQueuesResponse, Error> {
    if top.bus.is_some() {
        return Ok(ListQueuesResponse::default());
    }
    let request = ListQueuesRequest {
        name_prefix: top.prefix.clone(),
        include_counts: true,
        include_status: true,
        allow_stale: true,
        // More than are shown, so that a queue's name does not hide its problem.
        page_size: PAGE_MAX_COUNT,
        page_token: String::new(),
    };
    client.read(request).await
}

fn metrics_of(name: &str, top: &Top, level: Level, now: Millis) -> GetMetricDataRequest {
    let (event_bus_name, rule) = match &top.bus {
        Some(bus) => (bus.clone(), name.to_owned()),
        None => (name.to_owned(), String::new()),
    };
    GetMetricDataRequest {
        metric_names: level.metric_names(),
        event_bus_name,
        rule,
        period_seconds: PERIOD_SECONDS,
        start_time: Some(timestamp(Millis(now.0.saturating_sub(LOOK_BACK_MS)))),
        ..GetMetricDataRequest::default()
    }
}
