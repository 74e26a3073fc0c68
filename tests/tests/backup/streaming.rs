//! Checks what happens while a backup is being downloaded: writes, other backups, lost rights, and memory.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::CreateBackupResponse;
use bascule_tests::Outcome;
use bascule_tests::backup::TestBackup;
use bascule_tests::client::{Client, reason};
use bascule_tests::command::run;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::principals::{TestPrincipals, allow};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use tonic::{Status, Streaming};

use super::{PATTERN, event, is_long};

/// Queues more than the connection buffers, so that a backup waits for its reader. Returns the number of messages.
async fn fill(client: &Client, megabytes: u64) -> Outcome<u64> {
    client.queued("large", PATTERN).await?;
    for _ in 0..megabytes * 5 {
        client.put_one(event("large", 200_000)).await?;
    }
    Ok(megabytes * 5)
}

/// Starts a backup, once an earlier one has ended, and reads its header.
async fn start(client: &Client) -> Outcome<Streaming<CreateBackupResponse>> {
    until("a backup starts", WAIT_TIMEOUT, async || {
        let mut parts = client.session().create_backup().await?;
        Ok(parts.message().await.is_ok().then_some(parts))
    })
    .await
}

async fn failure(mut parts: Streaming<CreateBackupResponse>) -> Outcome<Status> {
    loop {
        match parts.message().await {
            Ok(part) => ensure!(part.is_some_and(|part| part.report.is_none()), "the backup was completed"),
            Err(status) => return Ok(status),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_download_blocks_only_other_backups_and_ends_with_its_right() -> Outcome {
    let daemon = Daemon::start(&Options::default().set("node.groups=2"))?;
    let principals = TestPrincipals::of(&daemon).await?;
    let operator = principals.operator();
    let messages = fill(operator, if is_long() { 500 } else { 12 }).await?;
    let user = principals.user("backups", &allow("bascule:CreateBackup", "*")).await?;
    let parts = start(&user).await?;
    let second = run(&daemon, &["backup", "create", &daemon.home().join("second").to_string_lossy()])?;
    ensure!(
        second.errors.contains("already creating a backup") && !daemon.home().join("second").exists(),
        "{second:?}"
    );
    operator.allow("backups", &allow("events:*", "*")).await?;
    assert_eq!(reason(&failure(parts).await?), "ACCESS_DENIED");
    // More are cancelled than a group keeps pinned.
    for _ in 0..5 {
        drop(start(operator).await?);
    }

    let before = daemon.rss_bytes()?;
    let (mut parts, mut peak, mut report) = (start(&Client::operator(&daemon).await?).await?, before, None);
    operator.put_one(event("too late", 0)).await?;
    while let Some(part) = parts.message().await? {
        (peak, report) = (peak.max(daemon.rss_bytes()?), part.report);
    }
    assert_eq!(report.and_then(|report| report.contents).context("no report")?.queue_messages, messages);
    ensure!(peak - before < 200 << 20, "the daemon grew from {before} to {peak} bytes");
    let began = Instant::now();
    let backup = TestBackup::create(&daemon, &daemon.home().join("large.backup"))?;
    let (created, report) = (began.elapsed(), backup.verify(&[])?);
    ensure!(report["Contents"]["QueueMessages"] == messages + 1, "{report}");
    let (verified, growth) = (began.elapsed() - created, (peak - before) >> 20);
    println!(
        "{} bytes: created in {created:?}, verified in {verified:?}; the daemon grew by {growth} MiB",
        report["SizeBytes"]
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn losing_a_source_node_fails_the_backup_and_the_next_one_succeeds() -> Outcome {
    let mut nodes = Nodes::form(&Plan { ways: Ways::Straight, ..Plan::zones(3) }).await?;
    let source = nodes.leader(3, &nodes.numbers()).await?;
    let contacted = nodes.others(source)[0];
    let client = nodes.client(contacted).await?;
    let messages = fill(&client, 12).await?;
    let parts = start(&client).await?;
    nodes.node_mut(source)?.kill9()?;
    let status = failure(parts).await?;
    ensure!(status.message().contains(&format!("node {source}")), "{status}");
    let report = TestBackup::create(nodes.node(contacted)?, &nodes.home().join("second.backup"))?.verify(&[])?;
    ensure!(report["Contents"]["QueueMessages"] == messages, "{report}");
    Ok(())
}
