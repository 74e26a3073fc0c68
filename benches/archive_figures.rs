//! Measures an archive: put rates, bytes per event, counting, reading, expiry and memory. Every count is also checked.
//!
//! Events have about 1 KiB and are put in batches of ten. The first half is put by a daemon whose clock is two days
//! behind, so that a retention period of one day expires exactly that half.

use std::io::{self, Write};
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_api::v1::ReadArchiveRequest;
use bascule_tests::archives::{everything, timed_entry, window};
use bascule_tests::client::{Client, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::until;
use bascule_tests::{Outcome, another_day};
use tokio::task::JoinSet;

/// The number of events of a full run.
pub const FULL_SIZE: i64 = 1_000_000;

const ARCHIVE: &str = "kept";
const BATCH: usize = 10;
const CALLERS: usize = 32;
const PADDING_BYTES: usize = 780;
const ROUNDS: usize = 5;
const WAIT_LIMIT: Duration = Duration::from_secs(300);

fn report(what: &str, figure: &str) -> Outcome {
    Ok(writeln!(io::stdout(), "{what:<44} {figure}")?)
}

/// Runs `work`, and reports its duration and the daemon's highest resident memory.
async fn timed(daemon: &Daemon, what: &str, work: impl Future<Output = Outcome>) -> Outcome {
    let (mut work, began, mut peak) = (Box::pin(work), Instant::now(), 0);
    loop {
        peak = peak.max(daemon.rss_bytes()?);
        if let Ok(result) = tokio::time::timeout(Duration::from_millis(50), &mut work).await {
            result.with_context(|| what.to_owned())?;
            return report(what, &format!("{:.3} s, {} MiB resident", began.elapsed().as_secs_f64(), peak >> 20));
        }
    }
}

/// Puts one event for each second.
async fn put(client: &Client, bus: &'static str, seconds: Range<i64>) -> Outcome {
    let mut callers = JoinSet::new();
    for caller in 0..CALLERS {
        let (client, seconds) = (client.clone(), seconds.clone());
        callers.spawn(async move {
            for first in seconds.clone().skip(caller * BATCH).step_by(CALLERS * BATCH) {
                let batch: Vec<_> =
                    (first..seconds.end).take(BATCH).map(|at| timed_entry(bus, at, PADDING_BYTES)).collect();
                client.put(batch).await?;
            }
            Outcome::Ok(())
        });
    }
    callers.join_all().await.into_iter().collect()
}

/// Compares buses in interleaved rounds.
async fn put_rates(home: &Path, events_per_round: i64) -> Outcome {
    let daemon = Daemon::start(&Options::default().home(home))?;
    let client = Client::operator(&daemon).await?;
    let mut buses = ["queue", "queue-and-archive", "archive"].map(|bus| (bus, Vec::new()));
    for (bus, _) in &buses {
        client.bus(bus).await?;
        if bus.contains("queue") {
            client.rule(bus, "all", r#"{"source":["test.archive"]}"#).await?;
            client.targets(bus, "all", vec![target("queue", &client.queue(bus).await?)]).await?;
        }
        if bus.contains("archive") {
            client.archive(bus, bus, "").await?;
        }
    }
    for _ in 0..ROUNDS {
        for (bus, rates) in &mut buses {
            let began = Instant::now();
            put(&client, bus, 0..events_per_round).await?;
            rates.push(events_per_round as f64 / began.elapsed().as_secs_f64());
        }
    }
    for (bus, mut rates) in buses {
        rates.sort_by(f64::total_cmp);
        let figure = format!("{:.0} events/s ({:.0} to {:.0})", rates[ROUNDS / 2], rates[0], rates[ROUNDS - 1]);
        report(&format!("put rate, bus with {}", bus.replace('-', " ")), &figure)?;
    }
    daemon.end()
}

/// The size of RocksDB's data files below `folder`. Compaction may delete files meanwhile.
fn table_bytes(folder: &Path) -> u64 {
    let size = |entry: std::fs::DirEntry| match entry.path().extension().and_then(|it| it.to_str()) {
        Some("sst" | "blob") => entry.metadata().map_or(0, |file| file.len()),
        _ => table_bytes(&entry.path()),
    };
    std::fs::read_dir(folder).into_iter().flatten().flatten().map(size).sum()
}

async fn expect_events(client: &Client, request: ReadArchiveRequest, expected: i64) -> Outcome {
    let mut found = 0;
    client.read_pages(request, |page| found += page.event_count).await?;
    ensure!(found == expected.unsigned_abs(), "found {found} events, expected {expected}");
    Ok(())
}

async fn reads(daemon: &Daemon, client: &Client, events: i64) -> Outcome {
    let tenth = window(ARCHIVE, events * 6 / 10..events * 7 / 10);
    let event_pattern = r#"{"detail":{"second":[7]}}"#.to_owned();
    for (what, request, expected) in [
        ("count all events", ReadArchiveRequest { count_only: true, ..everything(ARCHIVE) }, events),
        ("count a window of one tenth", ReadArchiveRequest { count_only: true, ..tenth.clone() }, events / 10),
        ("read a window of one tenth", tenth, events / 10),
        ("search all events with a pattern", ReadArchiveRequest { event_pattern, ..everything(ARCHIVE) }, 1),
    ] {
        timed(daemon, what, expect_events(client, request, expected)).await?;
    }
    Ok(())
}

/// Prints the figures for an archive of `events` events, which must be a multiple of 100.
///
/// # Errors
/// Fails if a call fails or a count is wrong.
pub async fn measure(folder: &Path, events: i64) -> Outcome {
    put_rates(&folder.join("rates"), events / 50).await?;
    std::fs::remove_dir_all(folder.join("rates"))?;
    let (options, half) = (Options::default().home(&folder.join("archive")), events / 2);
    let daemon = Daemon::start(&another_day::shifted(options.clone(), folder, -2 * 86_400)?)?;
    let client = Client::operator(&daemon).await?;
    client.archive(ARCHIVE, "", "").await?;
    put(&client, "", 0..half).await?;
    daemon.end()?;

    let mut daemon = Daemon::start(&options)?;
    timed(&daemon, &format!("put the second {half} events"), put(&Client::operator(&daemon).await?, "", half..events))
        .await?;
    // A restart flushes the tables and empties the daemon's caches.
    daemon.restart()?;
    let client = Client::operator(&daemon).await?;
    let ((count, bytes), on_disk) = (client.archive_totals(ARCHIVE).await?, table_bytes(&daemon.data()));
    ensure!(count == events.unsigned_abs(), "the archive has {count} events");
    report("bytes per event", &format!("{} of JSON, {} on disk", bytes / count, on_disk / count))?;
    reads(&daemon, &client, events).await?;

    client.set_retention(ARCHIVE, 1).await?;
    let has_expired = async || Ok((client.archive_totals(ARCHIVE).await?.0 == count / 2).then_some(()));
    timed(&daemon, "expire half of the events", until("expiry", WAIT_LIMIT, has_expired)).await?;
    // A small archive is not worth a compaction.
    if events >= FULL_SIZE {
        let has_shrunk = async || Ok((table_bytes(&daemon.data()) < on_disk * 6 / 10).then_some(()));
        timed(&daemon, "then shrink to 60% on disk", until("compaction", WAIT_LIMIT, has_shrunk)).await?;
    }
    expect_events(&client, window(ARCHIVE, 0..half), 0).await?;
    timed(&daemon, "read the remaining half", expect_events(&client, everything(ARCHIVE), half)).await?;
    daemon.end()
}
