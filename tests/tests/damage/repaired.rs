//! Flips a bit in each kind of file on one of three nodes under load.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use bascule_tests::archives::everything;
use bascule_tests::client::entry;
use bascule_tests::load::Load;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::orders;
use bascule_tests::wait::{LONG_PAUSE, until, until_every};
use bascule_tests::{Outcome, command, is_long};

use super::{SCRUB_OFTEN, await_storage, files, flip, flip_manifest, flip_needed_entry, has_logged, three_nodes};

/// The first node, because the first entries of every log name it as the only voter.
const VICTIM: u64 = 1;

/// A kind of file, and what is done to it.
#[derive(Debug, Clone, Copy)]
enum Harm {
    /// A log entry that is still needed.
    Entry,
    /// The first block of every table file.
    Tables,
    /// The last byte of every table file.
    Footers,
    /// A byte of the first file in a folder whose name contains the text.
    Byte(&'static str, &'static str, u64),
    /// Both copies in the `synced` file.
    Marker,
    /// A whole folder is deleted.
    Deleted(&'static str),
}

impl Harm {
    fn apply(self, data: &Path) -> Outcome {
        let tables = || files(&data.join("tables"), ".sst");
        match self {
            Self::Entry => flip_needed_entry(data),
            Self::Tables => tables()?.iter().try_for_each(|path| flip(path, 9)),
            Self::Footers => tables()?.iter().try_for_each(|path| flip(path, fs::metadata(path)?.len() - 1)),
            Self::Byte(folder, part, offset) => flip(files(&data.join(folder), part)?.first().context(part)?, offset),
            Self::Marker => [20, 65_536 + 20].into_iter().try_for_each(|offset| flip(&data.join("synced"), offset)),
            Self::Deleted(folder) => Ok(fs::remove_dir_all(data.join(folder))?),
        }
    }
}

/// When the damage happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum While {
    Running,
    Stopped,
    Killed,
}

/// The damage, when it happens, and whether the node must fetch its replicas again.
type Case = (Harm, While, bool);

async fn heals(cases: &[Case]) -> Outcome {
    let mut nodes = Nodes::form(&three_nodes()).await?;
    let load = Load::start(&nodes, nodes.contexts()?).await?;
    let (data, pid) = (nodes.node(VICTIM)?.data(), |nodes: &Nodes| nodes.node(VICTIM)?.pid());
    let mut repairs = 0;
    for &(harm, when, is_fetched) in cases {
        load.await_progress("before the damage").await?;
        match when {
            While::Running => {}
            While::Stopped => ensure!(nodes.node_mut(VICTIM)?.terminate()?.success(), "a stop in order"),
            While::Killed => nodes.node_mut(VICTIM)?.kill9()?,
        }
        harm.apply(&data).with_context(|| format!("{harm:?}"))?;
        nodes.node_mut(VICTIM)?.start_again().with_context(|| format!("{harm:?} {when:?}"))?;
        let process = pid(&nodes)?;
        repairs += u32::from(is_fetched);
        // The scrub has read everything once more when its time has changed twice.
        let mut checked = None;
        for _ in 0..3 {
            let healed = await_storage(&nodes, (VICTIM, VICTIM), |it| {
                let is_whole = it.repair_count == repairs && !it.repairing && it.damage.is_empty();
                is_whole && it.scrub_time.is_some() && it.scrub_time != checked
            });
            checked = healed.await.with_context(|| format!("{harm:?} {when:?}"))?.scrub_time;
        }
        ensure!(nodes.node_mut(VICTIM)?.is_running()? && pid(&nodes)? == process, "{harm:?}: the process ended");
        nodes.whole(FORM_LIMIT).await.with_context(|| format!("{harm:?} {when:?}"))?;
    }

    let victim = nodes.node(VICTIM)?;
    ensure!(has_logged(victim, "the repair is complete")? && data.join("tables/damaged/LOG").exists());
    ensure!(!data.join("tables/damaged/damaged").exists(), "more than one old copy is kept");
    let metrics = victim.metrics()?;
    ensure!(metrics.get("bascule_repair_in_progress") == Some(&0.0), "{metrics:?}");
    for name in ["bascule_repair_last_timestamp_seconds", "bascule_scrub_read_bytes_total"] {
        ensure!(metrics.get(name).is_some_and(|value| *value > 0.0), "{name}: {:?}", metrics.get(name));
    }
    await_storage(&nodes, (2, VICTIM), |it| it.repair_count == repairs && !it.repairing).await?;
    let status = command::run_json(nodes.node(2)?, &["cluster", "status"])?;
    ensure!(
        status["Storage"][0]["RepairCount"] == repairs && status["Storage"][0]["RepairCause"].is_string(),
        "{status}"
    );

    // From here on, every majority needs the vote and the log of the repaired node.
    nodes.node_mut(2)?.kill9()?;
    for group in 0..=3 {
        nodes.leader(group, &[VICTIM, 3]).await?;
    }
    load.await_progress("without node 2").await?;
    load.end(&nodes.client(VICTIM).await?).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn flipped_bit_that_a_start_finds_is_repaired() -> Outcome {
    heals(&[(Harm::Entry, While::Killed, true)]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn flipped_bit_that_the_scrub_finds_is_repaired() -> Outcome {
    heals(&[(Harm::Entry, While::Running, true)]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn flipped_bit_in_each_kind_of_table_file_is_repaired() -> Outcome {
    let cases = [
        (Harm::Tables, While::Stopped, true),
        (Harm::Tables, While::Running, true),
        (Harm::Deleted("tables"), While::Killed, true),
        (Harm::Footers, While::Killed, true),
        (Harm::Byte("tables", "MANIFEST", 20), While::Running, true),
        (Harm::Byte("tables", "MANIFEST", 20), While::Stopped, true),
        (Harm::Byte("tables", "CURRENT", 3), While::Killed, true),
        (Harm::Byte("tables", "OPTIONS", 300), While::Stopped, false),
        (Harm::Byte("tables", "IDENTITY", 3), While::Stopped, false),
    ];
    heals(if is_long() { &cases } else { &cases[..1] }).await
}

#[tokio::test(flavor = "multi_thread")]
async fn flipped_bit_in_each_other_kind_of_file_is_repaired() -> Outcome {
    let cases = [
        (Harm::Byte("", "keys", 40), While::Killed, false),
        (Harm::Marker, While::Killed, true),
        (Harm::Byte("", "identity", 25), While::Stopped, false),
        (Harm::Byte("", "keys", 40), While::Running, false),
        (Harm::Byte("", "identity.copy", 25), While::Running, false),
        (Harm::Byte("", "peers", 3), While::Running, false),
        (Harm::Byte("", "synced", 20), While::Killed, false),
        (Harm::Byte("log", "CURRENT", 3), While::Running, false),
        (Harm::Byte("log", "CURRENT", 3), While::Stopped, true),
        (Harm::Deleted("log"), While::Killed, true),
    ];
    heals(if is_long() { &cases } else { &cases[..2] }).await
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_from_snapshots_survives_a_kill_and_frees_its_space() -> Outcome {
    const EVENTS: usize = 90;
    // A node that is low on space purges its log early. With five nodes, the damaged one is not in every group.
    let count = if is_long() { 5 } else { 3 };
    let plan = Plan::zones(count).set(SCRUB_OFTEN).set("storage.warn_free=1000000GiB");
    let mut nodes = Nodes::form(&plan).await?;
    let (client, pattern) = (nodes.client(2).await?, r#"{"source":["test.damage"]}"#);
    client.archive("all", "default", pattern).await?;
    client.queued("kept", pattern).await?;
    let (detail, mut events) = (format!(r#"{{"padding":"{}"}}"#, orders::padding(50_000)), 0);
    // A node sends its puts to one group, of which the other may have no replica.
    let senders = [client, nodes.client(3).await?];
    until_every(LONG_PAUSE, "nodes 2 and 3 have purged a log", FORM_LIMIT, async || {
        for client in senders.iter().cycle().take(EVENTS) {
            client.put_one(entry("test.damage", "put", &detail)).await?;
            events += 1;
        }
        let is_purged = |(name, index): (&String, &f64)| name.starts_with("bascule_raft_purged_index") && *index > 0.0;
        Ok((nodes.node(2)?.metrics()?.iter().any(is_purged) && nodes.node(3)?.metrics()?.iter().any(is_purged))
            .then_some(()))
    })
    .await?;

    let victim = nodes.node_mut(VICTIM)?;
    let data = victim.data();
    victim.kill9()?;
    flip_manifest(&data)?;
    let _starting = victim.launch(&[])?;
    until("the data is set aside", FORM_LIMIT, async || {
        Ok(has_logged(victim, "set the damaged data aside")?.then_some(()))
    })
    .await?;
    victim.kill9()?;
    victim.start_again()?;
    await_storage(&nodes, (2, VICTIM), |it| it.repair_count == 1 && !it.repairing).await?;
    until("the old files are deleted", FORM_LIMIT, async || Ok((!data.join("synced.damaged").exists()).then_some(())))
        .await?;
    nodes.whole(FORM_LIMIT).await?;

    // The repaired node leads groups again, so these reads need its rows.
    let client = nodes.client(VICTIM).await?;
    let archived = client.archived(everything("all")).await?.len();
    let queued = client.drain_at_least("kept", events).await?.len();
    ensure!((archived, queued) == (events, events), "{archived} archived and {queued} queued of {events}");
    Ok(())
}
