//! Tests replays of dead letters, and replays to targets that are slow or down.

use bascule_tests::client::target;
use bascule_tests::receiver::Receiver;
use bascule_tests::{Outcome, wait};

use super::fixture::{EVERYTHING, Fixture, LIMIT, is_completed, until};

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_go_only_to_the_target_that_missed_them() -> Outcome {
    let it = Fixture::start().await?;
    let receiver = Receiver::start(&it.daemon)?;
    receiver.behave("/hook", "/status/400")?;
    it.client.webhook("hook", EVERYTHING, &receiver.url("/hook")).await?;
    it.client.targets("", "hook", vec![target("inbox", &it.client.queue("inbox").await?)]).await?;
    it.put(0..50).await?;
    let left = async || -> Outcome<usize> {
        it.client.settled("", "hook", LIMIT).await?;
        Ok(it.client.dead_letters("default").await?.len())
    };
    assert_eq!(left().await?, 50);
    // The replay ends although each event becomes a dead letter again.
    assert_eq!(it.json("replay start early --dead-letters default --all --wait")?["Progress"]["ReplayedCount"], 50);
    assert_eq!(left().await?, 50);
    receiver.behave("/hook", "/ok")?;
    for (flag, expected) in [("--dry-run", 50), ("--wait", 5)] {
        let done = it.json(&format!("replay start again --dead-letters default --from 2020-01-01T00:00:05Z {flag}"))?;
        assert_eq!((done["Progress"]["ReplayedCount"].as_u64(), left().await?), (Some(45), expected));
    }
    let records = receiver.at("/hook")?;
    assert_eq!(
        records.iter().filter(|it| it.is_accepted() && it.body.contains(r#""replay-name":"again""#)).count(),
        45
    );
    assert_eq!(it.numbers("inbox").await?.len(), 50);

    it.cli("target remove --rule hook --id hook", 0)?;
    it.client.targets("", "hook", vec![target("hook", &it.client.queue("new").await?)]).await?;
    let output = it.cli("replay start late --dead-letters default --all --wait", 1)?;
    assert!(output.contains("whose target no longer exists: 5."), "{output}");
    assert_eq!(left().await?, 5);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_live_event_does_not_wait_for_the_whole_replay() -> Outcome {
    let it = Fixture::start().await?;
    let receiver = Receiver::start(&it.daemon)?;
    it.put(0..800).await?;
    it.client.webhook("hook", EVERYTHING, &receiver.url("/ok")).await?;
    it.cli("destination update hook --rate-limit-per-second 40", 0)?;
    it.cli("replay start again --archive kept --all --rate-limit-per-second 1000000", 0)?;
    wait::until("replayed events", LIMIT, async || Ok((receiver.records()?.len() > 160).then_some(()))).await?;
    let live = it.put(5_000..5_001).await?.remove(0);
    let before = receiver.records()?.len();
    let find = async || Ok(receiver.records()?.iter().position(|it| it.event_id == live));
    let ahead = wait::until("the live event", LIMIT, find).await?.saturating_sub(before);
    println!("{ahead} replayed events were ahead of the live one");
    assert!(ahead < 400);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_that_is_down_does_not_hold_up_the_others() -> Outcome {
    let it = Fixture::start().await?;
    let receiver = Receiver::start(&it.daemon)?;
    it.put(0..300).await?;
    it.client.webhook("down", EVERYTHING, &receiver.url("/status/503")).await?;
    it.client.queued("locked", EVERYTHING).await?;
    it.cli("encryption-key create own", 0)?;
    it.cli("queue update locked --kms-key-identifier own", 0)?;
    it.cli("encryption-key disable own", 0)?;
    it.client.queued("inbox", EVERYTHING).await?;
    it.cli("replay start again --archive kept --all", 0)?;
    until(&it.client, is_completed).await?;
    assert_eq!(it.numbers("inbox").await?, (0..300).collect::<Vec<_>>());
    Ok(())
}
