//! Tests which events reach an archive, and how they are read.

use anyhow::{Context as _, ensure};
use bascule_api::v1::{DeleteArchiveRequest, PutEventsRequest, PutRuleRequest, ReadArchiveRequest, Target};
use bascule_tests::Outcome;
use bascule_tests::archives::{everything, timed_entry, window};
use bascule_tests::client::{Client, reason, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{allow, trust};
use bascule_tests::wait::{WAIT_TIMEOUT, until};

const FIRST: &str = r#"{"detail":{"second":[1]}}"#;

async fn ids(client: &Client, request: ReadArchiveRequest) -> Outcome<Vec<String>> {
    Ok(client.archived(request).await?.into_iter().map(|event| event.event_id).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn put_forwarded_and_scheduled_events_are_archived_and_survive_a_kill() -> Outcome {
    let mut daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.bus("second").await?;
    client.put_one(timed_entry("second", 0, 0)).await?;
    client.archive("forwarded", "second", "").await?;
    client.archive("put", "", r#"{"source":["test.archive"]}"#).await?;
    client.archive("scheduled", "", r#"{"source":["aws.events"]}"#).await?;
    let (name, schedule_expression) = ("no-targets".to_owned(), "rate(1 day)".to_owned());
    client.session().rules().put_rule(PutRuleRequest { name, schedule_expression, ..Default::default() }).await?;
    let role_arn =
        client.role("hop", &trust(r#"{"Service":"events.amazonaws.com"}"#), &allow("events:PutEvents", "*")).await?;
    client.queued("first", FIRST).await?;
    let hop = Target { role_arn, ..target("hop", "arn:aws:events:us-east-1:000000000000:event-bus/second") };
    client.targets("", "first", vec![hop]).await?;

    let dry_run = PutEventsRequest { entries: vec![timed_entry("", 1, 0)], validate_only: true, ..Default::default() };
    client.session().events().put_events(dry_run).await?;
    // Only the second event matches a rule.
    let put = client.put([3, 1, 2].map(|second| timed_entry("", second, 0)).to_vec()).await?;
    let delivered = client.drain_at_least("first", 1).await?.remove(0).body;
    client.settled("", "first", WAIT_TIMEOUT).await?;
    let scheduled =
        until("a due time", WAIT_TIMEOUT, async || Ok(client.archived(everything("scheduled")).await?.pop())).await?;
    ensure!(scheduled.event.contains("rule/no-targets"), "{}", scheduled.event);
    until("the gauge", WAIT_TIMEOUT, async || {
        Ok((daemon.metrics()?.get("bascule_archive_events") == Some(&5.0)).then_some(()))
    })
    .await?;

    daemon.kill9()?;
    daemon.start_again()?;
    let client = Client::operator(&daemon).await?;
    assert_eq!(ids(&client, everything("put")).await?, put);
    assert_eq!(ids(&client, window("put", 1..3)).await?, put[1..]);
    assert_eq!(client.archived(everything("scheduled")).await?, [scheduled]);
    assert_eq!(client.archive_totals("put").await?, (3, 3 * delivered.len() as u64));
    assert_eq!(client.archive_totals("forwarded").await?, (1, delivered.len() as u64));
    for request in
        [window("forwarded", 1..2), ReadArchiveRequest { event_pattern: FIRST.to_owned(), ..everything("put") }]
    {
        let texts: Vec<_> = client.archived(request).await?.into_iter().map(|it| it.event).collect();
        assert_eq!(texts, [delivered.as_str()]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn large_events_are_paged_and_a_token_continues_only_its_own_read() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.archive("large", "", "").await?;
    let mut put = Vec::new();
    for second in 0..5 {
        put.push(client.put_one(timed_entry("", second, 1_040_000)).await?);
    }
    assert_eq!(ids(&client, everything("large")).await?, put);

    let mut archives = client.session().archives();
    let page_token = archives.read_archive(everything("large")).await?.into_inner().next_page_token;
    let continued = |request| ReadArchiveRequest { page_token: page_token.clone(), ..request };
    let refusal = async |request| -> Outcome<String> {
        let request: ReadArchiveRequest = request;
        Ok(reason(&client.session().archives().read_archive(request).await.err().context("the read succeeded")?))
    };
    for (request, expected) in [
        (continued(window("large", 0..3)), "PAGE_TOKEN_INVALID"),
        (window("large", 3..3), "VALIDATION_FAILED"),
        (window("large", -1..3), "VALIDATION_FAILED"),
        (ReadArchiveRequest { page_size: 5_001, ..everything("large") }, "VALIDATION_FAILED"),
        (ReadArchiveRequest { event_pattern: "{".to_owned(), ..everything("large") }, "EVENT_PATTERN_INVALID"),
    ] {
        assert_eq!(refusal(request).await?, expected);
    }
    archives.delete_archive(DeleteArchiveRequest { name: "large".to_owned(), ..Default::default() }).await?;
    assert_eq!(refusal(continued(everything("large"))).await?, "RESOURCE_NOT_FOUND");
    client.archive("large", "", "").await?;
    assert_eq!(refusal(continued(everything("large"))).await?, "PAGE_TOKEN_INVALID");
    assert_eq!(client.archive_totals("large").await?, (0, 0));
    Ok(())
}
