//! Checks the backups that a cluster makes by itself, in a folder and in a bucket.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{DescribeClusterRequest, ScheduledBackups};
use bascule_tests::backup::TestBackup;
use bascule_tests::binaries::Program;
use bascule_tests::chance::now_s;
use bascule_tests::client::{Client, entry};
use bascule_tests::command::{run, run_json, run_with_context};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::peers::s3::{LOCATION, S3, SECRET};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, orders, peers, skip};
use serde_json::{Value, json};

use super::{PATTERN, is_long};

const EVENT_BYTES: usize = 50_000;

/// Archives these events, which all differ, after those with lower numbers.
async fn archive(client: &Client, numbers: std::ops::Range<u64>) -> Outcome {
    let end = numbers.end;
    for some in numbers.collect::<Vec<_>>().chunks(4) {
        let detail = |number: &u64| json!({"text": orders::random_text(*number, EVENT_BYTES)}).to_string();
        client.put(some.iter().map(|number| entry("test.backup", "t", &detail(number))).collect()).await?;
    }
    until("the archive", WAIT_TIMEOUT, async || Ok((client.archive_totals("all").await?.0 == end).then_some(()))).await
}

async fn state_with(
    client: &Client,
    what: &str,
    holds: impl Fn(&ScheduledBackups) -> bool,
) -> Outcome<ScheduledBackups> {
    let state = async || -> Outcome<_> {
        Ok(client.session().cluster().describe_cluster(DescribeClusterRequest::default()).await?.into_inner().backups)
    };
    match until(what, 8 * WAIT_TIMEOUT, async || Ok(state().await.ok().flatten().filter(&holds))).await {
        Err(error) => Err(error.context(format!("{:?}", state().await))),
        found => found,
    }
}

/// Waits for a backup that begins after this call.
async fn next_backup(client: &Client) -> Outcome<ScheduledBackups> {
    let now = now_s();
    state_with(client, "a new backup", |it| it.last_verified_time.is_some_and(|began| began.seconds > now)).await
}

/// Restarts the daemon with further settings, and waits for a backup other than `last`.
async fn back_up(daemon: &mut Daemon, settings: &[&str], last: &str) -> Outcome<ScheduledBackups> {
    if daemon.is_running()? {
        daemon.terminate()?;
    }
    let starting = daemon.launch(&settings.iter().flat_map(|setting| ["--set", setting]).collect::<Vec<_>>())?;
    daemon.wait_ready(&starting)?;
    state_with(&Client::operator(daemon).await?, "a backup", |it| it.last_verified != last).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_backup_sends_only_what_is_new_and_notices_damage() -> Outcome {
    // A few parts of random size change in any case, which is much of a small backup.
    let (count, percent) = if is_long() { (10_000, 5) } else { (500, 60) };
    let (mut daemon, folder) = (Daemon::start(&Options::default().set("node.groups=2"))?, tempfile::tempdir()?);
    let client = Client::operator(&daemon).await?;
    client.archive("all", "default", PATTERN).await?;
    archive(&client, 0..count).await?;
    let location = format!("backup.location={}", folder.path().display());
    let first = back_up(&mut daemon, &[&location, "backup.interval=365d"], "").await?;
    ensure!(first.sent_bytes >= first.size_bytes && !first.overdue && first.failure.is_empty(), "{first:?}");
    let began = first.last_verified_time.context("no time")?.seconds;
    ensure!(daemon.metrics()?["bascule_backup_last_verified_timestamp_seconds"].to_string() == began.to_string());
    archive(&Client::operator(&daemon).await?, count..count + count / 100).await?;
    back_up(&mut daemon, &[&location, "backup.interval=2s", "backup.keep=1000"], &first.last_verified).await?;
    daemon.terminate()?;

    // A part's name begins with the time of the backup that wrote it.
    let (mut written, mut oldest) = (BTreeMap::<String, u64>::new(), None);
    for part in fs::read_dir(fs::read_dir(folder.path().join("parts"))?.next().context("no parts")??.path())? {
        let part = part?;
        let name = part.file_name().to_string_lossy().into_owned();
        *written.entry(name.split('-').next().unwrap_or_default().to_owned()).or_default() += part.metadata()?.len();
        oldest = oldest.take().into_iter().chain([part.path()]).min();
    }
    let sent: Vec<u64> = written.into_values().collect();
    println!("the backups wrote {sent:?} bytes");
    ensure!(sent[1] * 100 <= sent[0] * percent, "the backups wrote {sent:?} bytes");

    let root_key = daemon.home().join("keys/root.key");
    let newest = TestBackup { file: folder.path().to_owned(), root_key: root_key.clone() }.verify(&[])?;
    ensure!(newest["Contents"]["ArchivedEvents"] == count + count / 100, "{newest}");
    let (_, series) = first.last_verified.rsplit_once("Z-").context("no time in the name")?;
    fs::copy(&first.last_verified, folder.path().join(format!("29990101T000000Z-{series}")))?;
    let renamed = TestBackup { file: folder.path().to_owned(), root_key: root_key.clone() }.run("verify", &[])?;
    ensure!(renamed.errors.contains("was renamed"), "{renamed:?}");
    let oldest = oldest.context("no part")?;
    let mut bytes = fs::read(&oldest)?;
    bytes[20] ^= 1;
    fs::write(&oldest, bytes)?;
    let damaged = TestBackup { file: first.last_verified.into(), root_key }.run("verify", &[])?;
    let name = oldest.file_name().unwrap_or_default().to_string_lossy();
    ensure!(damaged.code == Some(1) && damaged.errors.contains(&*name), "{damaged:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_root_key_and_each_restore_share_no_parts_with_earlier_backups() -> Outcome {
    let folder = tempfile::tempdir()?;
    let location = format!("backup.location={}", folder.path().display());
    let plan = Plan { groups: 1, ways: Ways::Straight, ..Plan::zones(1) }.set(&location).set("backup.interval=365d");
    let mut original = Nodes::first(&plan)?;
    let client = original.client(1).await?;
    client.archive("all", "default", PATTERN).await?;
    archive(&client, 0..40).await?;
    let often = ["backup.interval=2s", "backup.keep=2"];
    back_up(original.node_mut(1)?, &often, "").await?;
    next_backup(&original.client(1).await?).await?;
    let parts = fs::read_dir(folder.path().join("parts"))?.next().context("no parts")??.path();
    let before: Vec<_> = fs::read_dir(parts)?.flatten().map(|part| part.path()).collect();
    run_json(original.node(1)?, &["cluster", "rotation", "start", "root-key"])?;
    let are_gone = async || Ok((!before.iter().any(|part| part.exists())).then_some(()));
    until("the parts under the old key are deleted", 4 * WAIT_TIMEOUT, are_gone).await?;
    original.node_mut(1)?.terminate()?;

    let newest = TestBackup { file: folder.path().to_owned(), root_key: original.node(1)?.home().join("root.key") };
    let backup = TestBackup { file: newest.verify(&[])?["File"].as_str().context("no file")?.into(), ..newest.clone() };
    for _ in 0..2 {
        let restored = Nodes::restore(&plan, &backup)?;
        state_with(&restored.client(1).await?, "a backup", |it| it.last_verified_time.is_some()).await?;
    }
    ensure!(fs::read_dir(folder.path().join("parts"))?.count() == 3);
    ensure!(newest.run("verify", &[])?.errors.contains("several clusters"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_part_can_be_skipped_and_is_reported_and_stored_again() -> Outcome {
    let (mut daemon, folder) = (Daemon::start(&Options::default().set("node.groups=1"))?, tempfile::tempdir()?);
    let client = Client::operator(&daemon).await?;
    client.archive("all", "default", PATTERN).await?;
    client.queued("kept", PATTERN).await?;
    archive(&client, 0..100).await?;
    let location = format!("backup.location={}", folder.path().display());
    let first = back_up(&mut daemon, &[&location, "backup.interval=365d"], "").await?;
    let listed = run_json(&daemon, &["backup", "list", &folder.path().to_string_lossy()])?;
    ensure!(listed["Backups"][0]["SizeBytes"] == first.size_bytes, "{listed}");
    daemon.terminate()?;

    // The parts are numbered about in the order of their rows, so this one has the group's first events.
    let parts = fs::read_dir(fs::read_dir(folder.path().join("parts"))?.next().context("no parts")??.path())?;
    let large = parts.flatten().filter(|part| part.metadata().is_ok_and(|it| it.len() > 100_000)).map(|it| it.path());
    let part = large.min().context("no part")?;
    let mut bytes = fs::read(&part)?;
    bytes[20] ^= 1;
    fs::write(&part, bytes)?;
    let backup = TestBackup { file: folder.path().to_owned(), root_key: daemon.home().join("keys/root.key") };
    let home = daemon.home().join("restored");
    let config = ["--config", &bascule_tests::backup::write_config(&home)?, "--set=node.groups=1", "--skip-damaged"];
    let strict = backup.run("restore", &config[..3])?;
    ensure!(strict.code == Some(1) && strict.errors.contains("--skip-damaged"), "{strict:?}");
    let done = backup.run("restore", &config)?;
    let report: Value = serde_json::from_str(&done.output).with_context(|| format!("{done:?}"))?;
    let dropped = report["Salvage"]["DroppedPayloads"].as_u64().context("nothing was dropped")?;
    ensure!(report["Salvage"]["RebuiltGroups"] == json!([1]) && (1..100).contains(&dropped), "{report}");
    let restored = Daemon::start(&Options::default().home(&home).set("node.groups=1"))?;
    let client = Client::operator(&restored).await?;
    client.put_one(entry("test.backup", "t", "{}")).await?;
    client.drain_at_least("kept", 101 - dropped as usize).await?;
    let again = TestBackup::create(&restored, &home.join("again.backup"))?.verify(&["--allow-archive-gaps"])?;
    ensure!(again["MissingArchivedEvents"].as_u64() > Some(0), "{again}");

    let next = back_up(&mut daemon, &[&location, "backup.interval=2s", "backup.keep=9"], &first.last_verified).await?;
    ensure!(next.damage.is_some_and(|damage| damage.parts == 1) && daemon.metrics()?["bascule_backup_damaged"] > 0.0);
    ensure!(run(&daemon, &["cluster", "status"])?.output.contains("#backups-are-damaged"));
    daemon.terminate()?;
    ensure!(backup.verify(&[])?["Contents"]["ArchivedEvents"] == 100);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_backup_stays_whole_until_it_can_be_deleted() -> Outcome {
    let (s3, mut daemon) = (S3::start(None).await?, Daemon::start(&Options::default().set("node.groups=1"))?);
    s3.lock(Some(".backup"));
    let ([endpoint, credentials], location) = (s3.settings(), format!("backup.location={LOCATION}"));
    let settings = [location.as_str(), &endpoint, &credentials, "backup.interval=2s", "backup.keep=2"];
    let first = back_up(&mut daemon, &settings, "").await?;
    let client = Client::operator(&daemon).await?;
    let locked = state_with(&client, "a refused deletion", |it| it.locked_objects > 0).await?;
    ensure!(locked.failure.is_empty(), "{locked:?}");
    let oldest = TestBackup { file: first.last_verified.into(), root_key: daemon.home().join("keys/root.key") };
    let access = ["--set", &endpoint, "--set", &credentials];
    oldest.verify(&access)?;
    s3.lock(None);
    state_with(&client, "the deletion", |it| it.locked_objects == 0).await?;
    ensure!(oldest.run("verify", &access)?.errors.contains("404"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_recovery_key_keeps_the_last_backup_that_has_one() -> Outcome {
    let (mut daemon, home) = (Daemon::start(&Options::default().set("node.groups=1"))?, tempfile::tempdir()?);
    let key = daemon.home().join("recovery.key");
    let printed = Command::new(Program::Daemon.find()?).args(["recovery-key", "create"]).arg(&key).output()?.stdout;
    let printed = String::from_utf8(printed)?;
    let public = format!("keys.recovery_public_key={}", printed.split('"').nth(1).context("no public key")?);
    let location = format!("backup.location={}", home.path().display());
    let kept = back_up(&mut daemon, &[&location, &public, "backup.interval=365d"], "").await?.last_verified;
    back_up(&mut daemon, &[&location, "backup.interval=2s", "backup.keep=2"], &kept).await?;
    let client = Client::operator(&daemon).await?;
    for _ in 0..3 {
        next_backup(&client).await?;
    }
    state_with(&client, "the reason", |it| it.failure.contains(&kept)).await?;
    TestBackup { file: kept.clone().into(), root_key: daemon.home().join("keys/root.key") }.verify(&[])?;
    fs::remove_file(&kept)?;
    next_backup(&client).await?;
    state_with(&client, "a backup without a failure", |it| it.failure.is_empty()).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_has_gone_is_made_again_before_the_next_is_due() -> Outcome {
    let (mut daemon, home) = (Daemon::start(&Options::default().set("node.groups=1"))?, tempfile::tempdir()?);
    let location = format!("backup.location={}", home.path().display());
    let settings = [location.as_str(), "backup.interval=365d"];
    let first = back_up(&mut daemon, &settings, "").await?.last_verified;
    fs::remove_file(&first)?;
    let second = back_up(&mut daemon, &settings, &first).await?.last_verified;
    fs::remove_dir_all(home.path().join("parts"))?;
    let third = back_up(&mut daemon, &settings, &second).await?;
    ensure!(third.damage.is_some(), "{third:?}");
    TestBackup { file: third.last_verified.into(), root_key: daemon.home().join("keys/root.key") }.verify(&[]).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn one_backup_follows_a_rewrap_and_a_need_for_a_destroyed_key_is_reported() -> Outcome {
    let (mut daemon, home) = (Daemon::start(&Options::default().set("node.groups=1"))?, tempfile::tempdir()?);
    let cli = |daemon: &Daemon, line: &str| run_json(daemon, &line.split(' ').collect::<Vec<_>>());
    for key in ["a", "b", "c"] {
        cli(&daemon, &format!("encryption-key create {key}"))?;
    }
    cli(&daemon, "queue create q --kms-key-identifier a")?;
    let location = format!("backup.location={}", home.path().display());
    let first = back_up(&mut daemon, &[&location, "backup.interval=365d"], "").await?.last_verified;
    let client = Client::operator(&daemon).await?;
    let give_up = |old: &str, new: &str| {
        cli(&daemon, &format!("queue update q --kms-key-identifier {new}"))?;
        cli(&daemon, &format!("encryption-key rewrap {old} --to {new}"))?;
        cli(&daemon, &format!("encryption-key disable {old}"))?;
        cli(&daemon, &format!("encryption-key destroy {old} --yes"))
    };
    give_up("a", "b")?;
    let second = state_with(&client, "a new backup", |it| it.last_verified != first && it.failure.is_empty()).await?;
    give_up("b", "c")?;
    let last = state_with(&client, "the report", |it| it.failure.contains("rewrapped and destroyed")).await?;
    ensure!(last.last_verified == second.last_verified, "{last:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_waits_for_a_server_that_asks_to_slow_down() -> Outcome {
    let (s3, mut daemon) = (S3::start(None).await?, Daemon::start(&Options::default().set("node.groups=1"))?);
    let client = Client::operator(&daemon).await?;
    client.archive("all", "default", PATTERN).await?;
    archive(&client, 0..80).await?;
    let ([endpoint, credentials], location) = (s3.settings(), format!("backup.location={LOCATION}"));
    let settings = [location.as_str(), &endpoint, &credentials, "backup.interval=365d"];
    s3.hold_after(2);
    let outage = async {
        until("a backup is halfway", 8 * WAIT_TIMEOUT, async || Ok(s3.is_holding().then_some(()))).await?;
        // The pauses between these add up to more than a server gets that has never answered.
        s3.slow_down(6);
        Ok(())
    };
    let (made, ()) = tokio::try_join!(back_up(&mut daemon, &settings, ""), outage)?;
    ensure!(made.sent_bytes >= made.size_bytes && made.failure.is_empty(), "{made:?}");
    ensure!(!fs::read_to_string(daemon.log_path())?.contains("SlowDown"), "an attempt has failed");
    Ok(())
}

async fn survive_the_leader_and_the_server(real: Option<&Path>) -> Outcome {
    let mut s3 = S3::start(real).await?;
    let mut plan = Plan { groups: 2, ways: Ways::Straight, ..Plan::zones(3) };
    plan = plan.set(&format!("backup.location={LOCATION}")).set("backup.interval=3s").set("backup.keep=2");
    plan.settings.extend(s3.settings());
    let mut nodes = Nodes::form(&plan).await?;
    let leader = nodes.leader(0, &nodes.numbers()).await?;
    let asked = nodes.others(leader)[0];
    let client = nodes.client(asked).await?;
    client.archive("all", "default", PATTERN).await?;
    archive(&client, 0..40).await?;
    next_backup(&client).await?;

    s3.hold_after(2);
    archive(&client, 40..80).await?;
    until("a backup is halfway", 4 * WAIT_TIMEOUT, async || Ok(s3.is_holding().then_some(()))).await?;
    nodes.node_mut(leader)?.kill9()?;
    s3.resume()?;
    next_backup(&client).await?;

    s3.hold_after(2);
    archive(&client, 80..120).await?;
    until("a backup is halfway", 4 * WAIT_TIMEOUT, async || Ok(s3.is_holding().then_some(()))).await?;
    s3.kill();
    state_with(&client, "the failure", |it| it.failure.contains(&s3.address.to_string()) && it.overdue).await?;
    let status = run(nodes.node(asked)?, &["cluster", "status"])?.output;
    ensure!(status.contains("#backups-fail") && !status.contains(SECRET), "{status}");
    ensure!(nodes.node(asked)?.metrics()?["bascule_backup_failed"] > 0.0);
    s3.resume()?;
    next_backup(&client).await?;
    next_backup(&client).await?;
    state_with(&client, "the failure ends", |it| it.failure.is_empty()).await?;
    for number in nodes.others(leader) {
        nodes.node_mut(number)?.kill9()?;
    }

    let (root_key, settings) =
        (nodes.node(asked)?.home().join("root.key"), s3.settings().map(|it| format!("--set={it}")));
    let settings = settings.each_ref().map(String::as_str);
    let listed =
        run_with_context(&root_key.with_extension("none"), &[&["backup", "list", LOCATION], &settings[..]].concat())?;
    let report: Value = serde_json::from_str(&listed.output).with_context(|| format!("{listed:?}"))?;
    let kept = report["Backups"].as_array().context("no list")?;
    // The kill may have come between a backup and the deletion of the oldest.
    ensure!((2..=3).contains(&kept.len()), "{report}");
    // The location itself stands for the newest backup.
    let older = kept.iter().rev().skip(1).filter_map(|it| it["File"].as_str());
    for (age, file) in std::iter::once(LOCATION).chain(older).enumerate() {
        let home = nodes.home().join(format!("restored-{age}"));
        let config = ["--config", &bascule_tests::backup::write_config(&home)?, "--set=node.groups=2"];
        let backup = TestBackup { file: file.into(), root_key: root_key.clone() };
        let restored = backup.run("restore", &[config.as_slice(), &settings].concat())?;
        ensure!(restored.code == Some(0), "{restored:?}");
        let daemon = Daemon::start(&Options::default().home(&home).set("node.groups=2"))?;
        let count = Client::operator(&daemon).await?.archive_totals("all").await?.0;
        ensure!(count == 120 || (age == 2 && count >= 80), "`{file}` has {count} events");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_to_a_bucket_survive_the_leader_and_the_server() -> Outcome {
    survive_the_leader_and_the_server(None).await
}

#[tokio::test(flavor = "multi_thread")]
async fn real_bucket() -> Outcome {
    match peers::installed("seaweedfs") {
        Some(installed) => survive_the_leader_and_the_server(Some(&installed)).await,
        None => Ok(skip("backup::scheduled::real_bucket", "`./x test --long` installs the peer")?),
    }
}
