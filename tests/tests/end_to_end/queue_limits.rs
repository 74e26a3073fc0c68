//! Tests that a full queue accepts no messages, that deliveries to it are retried, and that nothing is silently lost.

use anyhow::ensure;
use bascule_api::v1::{CreateQueueRequest, DescribeQueueRequest, DescribeQueueResponse, UpdateQueueRequest};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, dead_letters_to, entry, reason, retries, target};
use bascule_tests::command::{run, run_json};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::{WAIT_TIMEOUT, stays, until};

const PATTERN: &str = r#"{"source":["test.limits"]}"#;

async fn describe(client: &Client, name: &str) -> Outcome<DescribeQueueResponse> {
    let request = DescribeQueueRequest { queue_name: name.to_owned(), allow_stale: false };
    Ok(client.session().queues().describe_queue(request).await?.into_inner())
}

async fn limited(client: &Client, name: &str, max_messages: u64, max_bytes: u64) -> Outcome<String> {
    let request =
        CreateQueueRequest { name: name.to_owned(), max_messages, max_bytes, ..CreateQueueRequest::default() };
    let made = client.session().queues().create_queue(request).await?.into_inner().queue.unwrap_or_default();
    ensure!((made.max_messages, made.max_bytes) == (max_messages, max_bytes), "{made:?}");
    Ok(made.arn)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_takes_messages_again_once_some_are_deleted() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    let arn = limited(&client, "small", 5, 0).await?;
    client.rule("", "all", PATTERN).await?;
    client.targets("", "all", vec![target("small", &arn)]).await?;
    client.put((0..9).map(|number| entry("test.limits", "t", &format!("{{\"number\":{number}}}"))).collect()).await?;
    let count = async || Ok::<_, anyhow::Error>(describe(&client, "small").await?.message_count);
    until("five messages", WAIT_TIMEOUT, async || Ok((count().await? == Some(5)).then_some(()))).await?;
    let second = std::time::Duration::from_secs(1);
    stays("five messages are all that it takes", second, async || Ok(count().await? == Some(5))).await?;
    // The other four arrive as soon as the queue has space.
    let mut seen = client.drain("small").await?.len();
    while seen < 9 {
        seen += client.drain_at_least("small", 1).await?.len();
    }
    ensure!(seen == 9, "{seen} messages of nine events");
    let counts = client.counts("", "all", "small").await?;
    ensure!(counts.delivered == 9, "{counts:?}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn delivery_to_a_queue_that_stays_full_is_dead_lettered() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    let (small, letters) = (limited(&client, "small", 0, 2_000).await?, client.queue("letters").await?);
    client.rule("", "all", PATTERN).await?;
    let mut sent = target("small", &small);
    (sent.retry_policy, sent.dead_letter_config) = (retries(1, 60), dead_letters_to(&letters));
    client.targets("", "all", vec![sent]).await?;
    let detail = format!("{{\"padding\":\"{}\"}}", "x".repeat(5_000));
    client.put_one(entry("test.limits", "t", &detail)).await?;
    let dead = client.drain_at_least("letters", 1).await?;
    let said = format!("{:?}", dead[0].attributes);
    ensure!(said.contains("RESOURCE_LIMIT") && said.contains("queue `small` is full"), "{said}");
    let small = describe(&client, "small").await?;
    ensure!(small.message_count == Some(0) && small.message_bytes == Some(0), "{small:?}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_can_be_set_and_removed_on_a_non_empty_queue() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", PATTERN).await?;
    let put = async || client.put_one(entry("test.limits", "t", "{}")).await;
    for _ in 0..3 {
        put().await?;
    }
    let shown = run_json(&daemon, &["queue", "update", "inbox", "--max-messages", "4", "--max-bytes", "1MiB"])?;
    ensure!(shown["MaxMessages"] == 4 && shown["MaxBytes"] == 1_048_576, "{shown}");
    for _ in 0..3 {
        put().await?;
    }
    let is = async |count| {
        let what = format!("{count} messages");
        until(&what, WAIT_TIMEOUT, async || {
            let seen = describe(&client, "inbox").await?;
            Ok((seen.visible_message_count == count).then_some(()))
        })
        .await
    };
    is(4).await?;
    let shown = run_json(&daemon, &["queue", "describe", "inbox"])?;
    ensure!(shown["MaxMessages"] == 4 && shown["MessageCount"] == 4, "{shown}");
    run_json(&daemon, &["queue", "update", "inbox", "--max-messages", "0"])?;
    is(6).await?;
    // An out-of-range value is rejected, with the field and its limit.
    let too_much = UpdateQueueRequest {
        queue_name: "inbox".to_owned(),
        max_messages: Some(u64::MAX),
        ..UpdateQueueRequest::default()
    };
    let Err(status) = client.session().queues().update_queue(too_much).await else { anyhow::bail!("it was taken") };
    ensure!(reason(&status) == "VALIDATION_FAILED" && status.message().contains("MaxMessages"), "{status:?}");
    let absent = run(&daemon, &["queue", "update", "absent", "--max-messages", "1"])?;
    ensure!(absent.code != Some(0) && absent.errors.contains("absent"), "{absent:?}");
    let nothing = run(&daemon, &["queue", "update", "inbox"])?;
    ensure!(nothing.code != Some(0) && nothing.errors.contains("--max-messages"), "{nothing:?}");
    daemon.end()
}
