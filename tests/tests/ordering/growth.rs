//! Tests that the keys of one node keep their order when they move to added groups, also for redrives, replays and restores.

use bascule_tests::audit;
use bascule_tests::backup::TestBackup;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, command};

use super::{ALL, attempts_until, keyed, ordered_hook};
use crate::providers::setup::cli;

/// So many that some move, whatever their slots are.
const KEYS: u64 = 16;

async fn put_for_all_keys(client: &Client, number: u64) -> Outcome {
    for first in [0, KEYS / 2] {
        client.put((first..first + KEYS / 2).map(|key| keyed(&key.to_string(), number)).collect()).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn redrives_and_replays_follow_keys_that_have_moved() -> Outcome {
    let mut daemon = Daemon::start(&Options::default().set("node.groups=1"))?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    ordered_hook(&client, "", &receiver).await?;
    client.archive("all", "default", "").await?;
    (0..KEYS).try_for_each(|key| receiver.behave(&format!("/ok/{key}"), "/status/400"))?;
    put_for_all_keys(&client, 0).await?;
    client.settled("", "hook", WAIT_TIMEOUT).await?;

    let begun = command::run(&daemon, &["cluster", "grow", "--groups", "5", "--key-groups", "4", "--wait", "0"])?;
    assert!(begun.code == Some(1) && begun.output.contains("\"WantedGroupCount\": 5"), "{begun:?}");
    daemon.kill9()?;
    daemon.start_again()?;
    let grown = cli(&daemon, "cluster grow --wait 100")?;
    assert!(grown["GroupCount"] == 5 && grown["KeyGroupCount"] == 4, "{grown}");
    let refused = command::run(&daemon, &["cluster", "grow", "--groups", "4"])?;
    assert!(refused.code != Some(0) && refused.errors.contains("it must be 5 to 256"), "{refused:?}");

    let client = Client::operator(&daemon).await?;
    // A redrive must end although its events fail again at once, in a later group.
    assert_eq!(cli(&daemon, "dead-letter redrive --all")?["RedrivenCount"], KEYS);
    client.settled("", "hook", WAIT_TIMEOUT).await?;
    (0..KEYS).try_for_each(|key| receiver.behave(&format!("/ok/{key}"), "/ok"))?;
    cli(&daemon, "target pause --rule hook --id hook")?;
    put_for_all_keys(&client, 1).await?;
    assert_eq!(cli(&daemon, "dead-letter redrive --all")?["RedrivenCount"], KEYS);
    assert!(client.dead_letters("").await?.is_empty());
    put_for_all_keys(&client, 2).await?;
    cli(&daemon, "target resume --rule hook --id hook")?;
    cli(&daemon, "replay start again --archive all --from 2020-01-01 --to 2100-01-01 --wait")?;
    put_for_all_keys(&client, 3).await?;
    for key in 0..KEYS {
        assert_eq!(attempts_until(&receiver, &key.to_string(), 3).await?, [0, 1, 0, 2, 0, 1, 2, 3], "{key}");
        let calls = receiver.at(&format!("/ok/{key}"))?;
        let sequences =
            calls.iter().map(|it| it.headers["bascule-sequence-number"].parse()).collect::<Result<Vec<u64>, _>>()?;
        assert!(sequences.is_sorted(), "{key}: {sequences:?}");
    }

    client.queued("kept", ALL).await?;
    put_for_all_keys(&client, 4).await?;
    let folder = tempfile::tempdir()?;
    let backup = TestBackup::create(&daemon, &folder.path().join("backup"))?;
    daemon.end()?;
    backup.verify(&[])?;
    let daemon = Daemon::start(&backup.restore(&folder.path().join("restored"))?)?;
    let client = Client::operator(&daemon).await?;
    put_for_all_keys(&client, 5).await?;
    assert_eq!(client.drain_at_least("kept", 2 * KEYS as usize).await?.len() as u64, 2 * KEYS);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_with_many_keys_touches_three_groups_and_has_one_audit_record() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.archive("all", "default", "").await?;
    let growth = &cli(&daemon, "cluster status")?["Growth"];
    assert!(growth["GroupCount"] == 12 && growth["KeyGroupCount"] == 3, "{growth}");
    put_for_all_keys(&client, 0).await?;
    let last = client.put_one(keyed("last", 0)).await?;
    let records = until("the last record", WAIT_TIMEOUT, async || {
        let records = audit::lookup(client.session(), &[("EventName", "PutEvents")]).await?;
        Ok(records.iter().any(|it| it.to_string().contains(&last)).then_some(records))
    })
    .await?;
    assert_eq!(records.len(), 3, "{records:?}");
    assert_eq!(daemon.metrics()?[r#"bascule_audit_records_total{log="data"}"#], 3.0);
    daemon.end()
}
