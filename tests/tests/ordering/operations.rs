//! Tests that order and tokens hold through replays, redrives, restores, upgrades and the destruction of a key.

use std::fs;

use bascule_api::v1::PutEventsRequestEntry;
use bascule_tests::backup::TestBackup;
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::receiver::Receiver;
use bascule_tests::released::{Release, ReleasedBinaries};
use bascule_tests::wait::WAIT_TIMEOUT;
use bascule_tests::{Outcome, command};

use super::{ALL, attempts_until, keyed, number_of, on, ordered_hook};
use crate::providers::setup::{await_key, cli, start_destruction};

async fn drain_numbers(client: &Client, count: usize) -> Outcome<Vec<u64>> {
    Ok(client.drain_at_least("all.fifo", count).await?.iter().filter_map(|it| number_of(&it.body)).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn redriven_replayed_and_resent_events_go_behind_those_that_wait() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    ordered_hook(&client, "", &receiver).await?;
    client.archive("all", "default", "").await?;
    receiver.behave("/ok/a", "/status/400")?;
    let ids = client.put((0..10).map(|number| keyed("a", number)).collect()).await?;
    client.settled("", "hook", WAIT_TIMEOUT).await?;
    cli(&daemon, "target pause --rule hook --id hook")?;
    receiver.behave("/ok/a", "/ok")?;
    client.put_one(keyed("a", 10)).await?;
    cli(&daemon, "dead-letter redrive --all")?;
    cli(&daemon, &format!("target resend {} --rule hook --id hook", ids[3]))?;
    cli(&daemon, "target resume --rule hook --id hook")?;
    cli(&daemon, "replay start again --archive all --from 2020-01-01 --to 2100-01-01 --wait")?;
    client.put_one(keyed("a", 11)).await?;
    assert_eq!(
        attempts_until(&receiver, "a", 11).await?,
        Vec::from_iter([0..11, 0..10, 3..4, 0..12].into_iter().flatten())
    );
    let calls = receiver.at("/ok/a")?;
    let sequences =
        calls.iter().map(|it| it.headers["bascule-sequence-number"].parse()).collect::<Result<Vec<u64>, _>>()?;
    assert!(sequences.is_sorted_by(|a, b| a < b), "{sequences:?}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_keeps_order_and_tokens_and_gives_higher_sequence_numbers() -> Outcome {
    let (daemon, folder) = (Daemon::start(&Options::small())?, tempfile::tempdir()?);
    let client = Client::operator(&daemon).await?;
    let event = |number| PutEventsRequestEntry { client_token: format!("canary-{number}"), ..keyed("canary", number) };
    client.queued("all.fifo", ALL).await?;
    let ids = client.put((0..10).map(event).collect()).await?;
    client.settled("", "all.fifo", WAIT_TIMEOUT).await?;
    cli(&daemon, "target pause --rule all.fifo --id all.fifo")?;
    client.put((10..20).map(event).collect()).await?;
    let backup = TestBackup::create(&daemon, &folder.path().join("backup"))?;
    assert!(!fs::read(&backup.file)?.windows(6).any(|bytes| bytes == b"canary"));
    let after_backup = client.try_put((20..30).map(event).collect()).await?.entries[9].sequence_number;
    daemon.end()?;

    // The backup of a restored cluster must keep the first one's secret.
    let between = Daemon::start(&backup.restore(&folder.path().join("between"))?)?;
    let backup = TestBackup::create(&between, &folder.path().join("second"))?;
    between.end()?;
    let daemon = Daemon::start(&backup.restore(&folder.path().join("restored"))?)?;
    let client = Client::operator(&daemon).await?;
    let results = client.try_put(vec![event(0), event(20)]).await?.entries;
    assert!(results[0].event_id == ids[0] && results[1].sequence_number > after_backup, "{results:?}");
    cli(&daemon, "target resume --rule all.fifo --id all.fifo")?;
    client.settled("", "all.fifo", WAIT_TIMEOUT).await?;
    let held = client.receive("all.fifo", Some(3_600)).await?;
    assert!(client.drain("all.fifo").await?.is_empty(), "new messages did not join the restored group");
    client.delete("all.fifo", held.iter().map(|it| it.receipt_handle.clone()).collect()).await?;
    assert_eq!(drain_numbers(&client, 21 - held.len()).await?, Vec::from_iter(held.len() as u64..21));
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_refused_until_an_upgrade_is_finished_and_then_join_an_old_backlog() -> Outcome {
    let Some(released) = ReleasedBinaries::of(Release::V0_3, "ordering::operations")? else { return Ok(()) };
    let mut daemon = Daemon::start(&Options::small().binary(&released.basculed))?;
    let client = Client::operator(&daemon).await?;
    client.queued("old", ALL).await?;
    cli(&daemon, "target pause --rule old --id old")?;
    client.put(vec![entry("shop", "Order", "{}"); 10]).await?;
    daemon.run_program(&Program::Daemon.find()?);
    daemon.restart()?;
    let client = Client::operator(&daemon).await?;

    let put = "event put --source shop --detail-type Order --detail {}";
    let changes = [
        format!("target put --rule old --id old --arn {} --ordered", client.queue("old").await?),
        "queue create all.fifo".to_owned(),
        "bus create new --ordering-key-path $.detail.key".to_owned(),
        format!("{put} --ordering-key a"),
        format!("{put} --client-token a"),
    ];
    for words in &changes {
        let refused = command::run(&daemon, &Vec::from_iter(words.split(' ')))?;
        assert!(refused.code != Some(0) && format!("{refused:?}").contains("cluster upgrade finish"), "{refused:?}");
    }
    cli(&daemon, "cluster upgrade finish")?;
    changes.iter().try_for_each(|words| cli(&daemon, words).map(drop))?;
    client.put((0..10).map(|number| keyed("a", number)).collect()).await?;
    cli(&daemon, "target resume --rule old --id old")?;
    let mut messages = client.drain_at_least("old", 22).await?;
    messages.sort_by_key(|it| it.sequence_number);
    assert_eq!(Vec::from_iter(messages.iter().filter_map(|it| number_of(&it.body))), Vec::from_iter(0..10));
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_under_a_destroyed_encryption_key_do_not_block_their_group() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("all.fifo", ALL).await?;
    cli(&daemon, "encryption-key create k")?;
    cli(&daemon, "bus create secret --kms-key-identifier k")?;
    client.rule("secret", "all", ALL).await?;
    client.targets("secret", "all", vec![target("queue", &client.queue("all.fifo").await?)]).await?;
    client.put((0..3).map(|number| on("secret", keyed("a", number))).collect()).await?;
    client.settled("secret", "all", WAIT_TIMEOUT).await?;
    client.put_one(keyed("a", 3)).await?;
    start_destruction(&daemon, "k")?;
    await_key(&daemon, "k", "State", "DESTROYED").await?;
    assert_eq!(drain_numbers(&client, 1).await?, [3]);
    daemon.end()
}
