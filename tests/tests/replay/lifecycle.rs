//! Tests the states of a replay: pause, resume, cancel, failure, unavailable keys and expiry.

use std::time::{Duration, Instant};

use bascule_api::v1::ReplayState;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::{Outcome, another_day, wait};

use super::fixture::{Fixture, LIMIT, REPLAYED, describe, is_completed, replayed, until};

/// Starts a replay of 400 events to the queue `inbox`, and waits until it has an estimate.
async fn start_slowly(it: &Fixture) -> Outcome {
    it.put(0..400).await?;
    it.client.queued("inbox", REPLAYED).await?;
    it.cli("replay start again --archive kept --all --rate-limit-per-second 5", 0)?;
    until(&it.client, |replay| replay.progress.as_ref().is_some_and(|it| it.estimated_seconds_remaining > 0))
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_replay_sends_nothing_and_continues_after_a_crash() -> Outcome {
    let mut it = Fixture::start().await?;
    let began = Instant::now();
    start_slowly(&it).await?;
    let paused = it.json("replay pause again --wait")?;
    let mut numbers = it.numbers("inbox").await?;
    assert!(numbers.len() as f64 <= 5.0 * began.elapsed().as_secs_f64());
    assert_eq!(paused["Progress"]["ReplayedCount"], numbers.len());
    assert!(it.cli("replay list --state paused", 0)?.contains("again"));
    assert!(!it.cli("replay list --state running", 0)?.contains("again"));
    // Events that arrive after the start are not part of the replay.
    it.put(400..410).await?;
    it.daemon.kill9()?;
    it.daemon.start_again()?;
    it.client = Client::operator(&it.daemon).await?;
    wait::stays("no events", Duration::from_secs(2), async || Ok(it.numbers("inbox").await?.is_empty())).await?;
    it.cli("replay resume again --rate-limit-per-second 5000 --wait", 0)?;
    numbers.extend(it.numbers("inbox").await?);
    numbers.sort_unstable();
    assert_eq!(numbers, (0..400).collect::<Vec<_>>());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_replay_has_exact_counts_and_keeps_its_name_until_deleted() -> Outcome {
    let it = Fixture::start().await?;
    start_slowly(&it).await?;
    assert!(it.cli("replay delete again", 3)?.contains("cancel it before"));
    it.cli("replay cancel again --validate-only", 0)?;
    assert_eq!(describe(&it.client, "again").await?.state(), ReplayState::Running);
    let cancel = "replay cancel again --wait --request-id same";
    let cancelled = it.json(cancel)?;
    assert_eq!(it.json(cancel)?, cancelled);
    for verb in ["cancel", "pause", "resume"] {
        assert!(it.cli(&format!("replay {verb} again"), 3)?.contains("is CANCELLED"));
    }
    it.cli("replay describe again --wait", 1)?;
    assert_eq!(cancelled["Progress"]["ReplayedCount"], it.numbers("inbox").await?.len());
    let start = "replay start again --archive kept --all --wait";
    assert!(it.cli(start, 3)?.contains("replay `again` already exists"));
    it.cli("replay delete again", 0)?;
    it.cli(start, 0)?;
    assert_eq!(it.numbers("inbox").await?.len(), 400);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_the_archive_fails_the_replay() -> Outcome {
    let it = Fixture::start().await?;
    start_slowly(&it).await?;
    let delete = bascule_api::v1::DeleteArchiveRequest { name: "kept".to_owned(), ..Default::default() };
    it.client.session().archives().delete_archive(delete).await?;
    let failed = until(&it.client, |replay| replay.state() == ReplayState::Failed).await?;
    assert_eq!(failed.state_reason, "Archive resource not found.");
    assert_eq!(replayed(&failed), it.numbers("inbox").await?.len() as u64);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_waits_while_its_rule_has_lost_its_targets() -> Outcome {
    let it = Fixture::start().await?;
    it.put(0..400).await?;
    it.client.queued("inbox", REPLAYED).await?;
    it.cli("replay start again --archive kept --all --rule inbox --rate-limit-per-second 5", 0)?;
    until(&it.client, |replay| replay.progress.as_ref().is_some_and(|it| it.estimated_seconds_remaining > 0)).await?;
    it.cli("replay pause again", 0)?;
    it.cli("target remove --rule inbox --id inbox", 0)?;
    it.cli("replay resume again", 0)?;
    until(&it.client, |replay| replay.state_reason.contains("whose targets were removed")).await?;
    it.cli("replay resume again --rate-limit-per-second 5000", 0)?;
    it.cli("target put --rule inbox --id inbox --arn inbox", 0)?;
    let completed = until(&it.client, is_completed).await?;
    assert_eq!((replayed(&completed), completed.state_reason.as_str()), (400, ""));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_names_the_rules_that_it_has_not_waited_for() -> Outcome {
    let mut it = Fixture::start().await?;
    for rule in ["deleted", "disabled", "halved", "untouched"] {
        it.client.queued(rule, REPLAYED).await?;
    }
    it.cli("target put --rule halved --id second --arn untouched", 0)?;
    start_slowly(&it).await?;
    it.cli("target remove --rule deleted --id deleted", 0)?;
    it.cli("rule delete deleted", 0)?;
    it.cli("rule disable disabled", 0)?;
    it.cli("rule enable disabled", 0)?;
    it.cli("replay pause again --wait", 0)?;
    it.daemon.restart()?;
    it.client = Client::operator(&it.daemon).await?;
    it.cli("replay resume again", 0)?;
    it.cli("replay pause again --wait", 0)?;
    it.cli("target remove --rule halved --id second", 0)?;
    it.cli("replay resume again --rate-limit-per-second 5000", 0)?;
    let reason = until(&it.client, is_completed).await?.state_reason;
    assert!(reason.ends_with("may have missed events: deleted, disabled, halved."), "{reason}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_waits_for_a_disabled_key() -> Outcome {
    let it = Fixture::start().await?;
    it.cli("encryption-key create own", 0)?;
    it.cli("archive update kept --kms-key-identifier own", 0)?;
    start_slowly(&it).await?;
    it.cli("encryption-key disable own", 0)?;
    until(&it.client, |replay| replay.state_reason == "Waiting for the encryption key of the source.").await?;
    it.cli("replay resume again --rate-limit-per-second 5000", 0)?;
    it.cli("encryption-key enable own", 0)?;
    assert_eq!(until(&it.client, is_completed).await?.state_reason, "");
    assert_eq!(it.numbers("inbox").await?, (0..400).collect::<Vec<_>>());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn finished_replays_expire() -> Outcome {
    const DAY_S: i64 = 86_400;
    let home = tempfile::tempdir()?;
    let options = Options::default().home(home.path());
    let mut it = Fixture::with(&options).await?;
    it.cli("replay start dry --archive kept --all --dry-run", 0)?;
    it.cli("replay start again --archive kept --all --wait", 0)?;
    let kept = describe(&it.client, "again").await?;
    assert_eq!(kept.expiration_time.zip(kept.replay_end_time).map(|(a, b)| a.seconds - b.seconds), Some(90 * DAY_S));
    it.daemon.terminate()?;
    let tomorrow = another_day::shifted(options, home.path(), DAY_S + 60)?;
    (it.daemon, it.environment) = (Daemon::start(&tomorrow)?, tomorrow.environment);
    let without_dry_run = async || Ok(Some(it.cli("replay list", 0)?).filter(|list| !list.contains("dry")));
    assert!(wait::until("expiry", LIMIT, without_dry_run).await?.contains("again"));
    Ok(())
}
