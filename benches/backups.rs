//! Backs up a large archive from three nodes to SeaweedFS: what a second backup sends, and the memory that it takes.
//!
//! The argument is the archive's size in MB. It needs about six times that on disk.

use std::io::{self, Write};
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::ScheduledBackups;
use bascule_tests::backup::TestBackup;
use bascule_tests::client::entry;
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::peers::s3::{LOCATION, S3};
use bascule_tests::{Outcome, orders, peers, wait};
use serde_json::json;
use tokio::task::{JoinSet, block_in_place};

const EVENT_BYTES: u64 = 50_000;
const PRODUCERS: u64 = 8;
const BATCH: u64 = 4;
const LIMIT: Duration = Duration::from_secs(1_800);
const MEMORY_LIMIT_MIB: u64 = 512;
const POLL: Duration = Duration::from_millis(250);

/// Archives these events, after those with lower numbers. Their random text can neither be shared nor compressed much.
async fn archive(nodes: &Nodes, numbers: Range<u64>) -> Outcome {
    let mut producers = JoinSet::<Outcome>::new();
    for producer in 0..PRODUCERS {
        let (client, Range { start, end }) = (nodes.client(1 + producer % 3).await?, numbers.clone());
        producers.spawn(async move {
            let detail = |number| json!({"text": orders::random_text(number, EVENT_BYTES as usize)}).to_string();
            for first in (start + producer * BATCH..end).step_by((PRODUCERS * BATCH) as usize) {
                let batch = first..end.min(first + BATCH);
                client.put(batch.map(|number| entry("shop", "order", &detail(number))).collect()).await?;
            }
            Ok(())
        });
    }
    producers.join_all().await.into_iter().collect::<Outcome>()?;
    let client = nodes.client(1).await?;
    let has_all = async || Ok((client.archive_totals("all").await?.0 == numbers.end).then_some(()));
    wait::until_every(POLL, "the archive has all events", LIMIT, has_all).await
}

/// Restarts the nodes with these settings, and prints the first backup other than `last`.
async fn back_up(nodes: &mut Nodes, settings: &[String], last: &str) -> Outcome<ScheduledBackups> {
    let words: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    block_in_place(|| nodes.stop_all())?;
    let failed = block_in_place(|| nodes.start_together(&[1, 2, 3], &words))?;
    ensure!(failed.is_empty(), "{failed:?}");
    let (began, mut most) = (Instant::now(), 0);
    let done = wait::until_every(POLL, "a backup", LIMIT, async || {
        for number in nodes.numbers() {
            most = most.max(nodes.node(number)?.rss_bytes()? >> 20);
        }
        let state = nodes.status(1).await.ok().and_then(|status| status.backups);
        Ok(state.filter(|it| it.last_verified != last))
    });
    let state = done.await?;
    let [size, sent] = [state.size_bytes, state.sent_bytes].map(|bytes| bytes as f64 / 1e6);
    let (percent, seconds) = (100.0 * sent / size, began.elapsed().as_secs());
    writeln!(io::stdout(), "{size:.0} MB, sent {sent:.0} MB ({percent:.1} %) in {seconds} s, largest node {most} MiB")?;
    ensure!(most <= MEMORY_LIMIT_MIB, "a node took more than {MEMORY_LIMIT_MIB} MiB");
    Ok(state)
}

#[tokio::main]
async fn main() -> Outcome {
    let size_mb: u64 = std::env::args().skip(1).find(|word| word != "--bench").map_or(Ok(5_000), |it| it.parse())?;
    let (count, seaweedfs) = (size_mb * 1_000_000 / EVENT_BYTES, peers::installed("seaweedfs"));
    let s3 = S3::start(Some(&seaweedfs.context("SeaweedFS is not installed; run `./x bench backups`")?)).await?;
    let mut nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(3) }).await?;
    nodes.client(1).await?.archive("all", "default", r#"{"source":["shop"]}"#).await?;
    let every = |interval: &str| {
        let own = [format!("backup.location={LOCATION}"), format!("backup.interval={interval}")];
        [&own[..], &s3.settings()].concat()
    };
    archive(&nodes, 0..count).await?;
    let first = back_up(&mut nodes, &every("365d"), "").await?;
    archive(&nodes, count..count + count / 100).await?;
    let second = back_up(&mut nodes, &every("2s"), &first.last_verified).await?;
    ensure!(second.sent_bytes * 20 <= second.size_bytes, "the second backup sent more than 5 %");
    let folder = tempfile::tempdir()?;
    let backup = TestBackup { file: second.last_verified.into(), root_key: folder.path().join("root.key") };
    std::fs::copy(nodes.node(1)?.home().join("root.key"), &backup.root_key)?;
    nodes.end()?;

    let settings = s3.settings().map(|it| format!("--set={it}"));
    let report = block_in_place(|| backup.verify(&settings.each_ref().map(String::as_str)))?;
    ensure!(report["Contents"]["ArchivedEvents"] == count + count / 100, "{report}");
    Ok(writeln!(io::stdout(), "the second backup has all {} events", count + count / 100)?)
}
