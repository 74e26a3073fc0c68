//! Tests which events a replay selects, which targets get them, and what they look like.

use bascule_api::v1::{CreateQueueRequest, PutEventsRequestEntry, Target};
use bascule_tests::Outcome;
use bascule_tests::client::{entry, target};
use bascule_tests::principals::{allow, trust};
use serde_json::json;

use super::fixture::{EVERYTHING, Fixture, LIMIT, REPLAYED, archive, archived};

#[tokio::test(flavor = "multi_thread")]
async fn a_window_is_counted_and_then_replayed_under_current_rules() -> Outcome {
    let it = Fixture::start().await?;
    it.client.queued("live", r#"{"replay-name":[{"exists":false}]}"#).await?;
    it.put(0..40).await?;
    let mut originals = it.events("live").await?;
    it.client.queued("named", r#"{"replay-name":["again"]}"#).await?;
    it.client.queued("some", r#"{"detail":{"n":[9,10,29,30]}}"#).await?;
    let start = "replay start again --archive kept --from 2020-01-01T00:00:10Z --to 2020-01-01T00:00:30Z";
    let counted = it.json(&format!("{start} --dry-run"))?;
    let rules = json!([{"Name": "named", "EventCount": 20}, {"Name": "some", "EventCount": 2}]);
    assert_eq!((&counted["Progress"]["Rules"], &counted["Progress"]["DeliveryCount"]), (&rules, &json!(22)));
    it.cli(&format!("{start} --validate-only"), 0)?;
    assert_eq!(it.json("replay describe again")?, counted);
    assert!(it.numbers("named").await?.is_empty());

    let output = it.cli(&format!("{start} --wait"), 0)?;
    assert!(output.contains("replay `again` completed: 20 of 20 events replayed, 22 deliveries"), "{output}");
    let events = it.events("named").await?;
    for (event, original) in events.iter().zip(&mut originals[10..30]) {
        assert_ne!(event["id"], original["id"]);
        (original["id"], original["replay-name"]) = (event["id"].clone(), json!("again"));
    }
    assert_eq!(events, originals[10..30]);
    assert_eq!(it.events("some").await?, [events[0].clone(), events[19].clone()]);
    assert!(it.numbers("live").await?.is_empty());
    assert_eq!(archived(&it.client, "kept").await?, 40);
    assert_eq!(it.json("replay describe again")?["EventLastReplayedTime"], "2020-01-01T00:00:29Z");
    let metrics = it.daemon.metrics()?;
    assert_eq!(
        metrics.iter().filter(|(name, _)| name.starts_with("bascule_replay_events")).map(|it| it.1).sum::<f64>(),
        20.0
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_chosen_events_go_to_chosen_rules_and_targets() -> Outcome {
    let it = Fixture::start().await?;
    let ids = it.put(0..3).await?;
    it.client.queued("a", EVERYTHING).await?;
    it.client.queued("other", EVERYTHING).await?;
    // A queue with a size limit gets its events from the dispatcher, and the others with the append.
    for name in ["b", "c"] {
        let request = CreateQueueRequest { name: name.to_owned(), max_messages: 1_000, ..Default::default() };
        let queue = it.client.session().queues().create_queue(request).await?.into_inner().queue.unwrap_or_default();
        it.client.targets("", "a", vec![target(name, &queue.arn)]).await?;
    }
    let one_event = format!("--event-id {}", ids[1]);
    let cases: [(&str, &[&str], &[u64]); 6] = [
        ("--all --rule a", &["a", "b", "c"], &[0, 1, 2]),
        ("--all --rule a --target a", &["a"], &[0, 1, 2]),
        ("--all --rule a --target b", &["b"], &[0, 1, 2]),
        (&one_event, &["a", "b", "c", "other"], &[1]),
        ("--from 2020-01-01T00:00:01.2Z --to 2020-01-01T00:00:01.5Z --rule other", &["other"], &[1]),
        ("--from 2021-01-01T00:00:00Z", &[], &[]),
    ];
    for (case, (flags, queues, numbers)) in cases.into_iter().enumerate() {
        it.cli(&format!("replay start r{case} --archive kept --wait {flags}"), 0)?;
        it.client.settled("", "a", LIMIT).await?;
        for queue in ["a", "b", "c", "other"] {
            assert_eq!(
                it.numbers(queue).await?,
                if queues.contains(&queue) { numbers } else { &[] },
                "{flags}: {queue}"
            );
        }
    }
    let unknown = "replay start none --archive kept --wait --event-id 11111111-1111-1111-1111-111111111111";
    assert!(it.cli(unknown, 1)?.contains("not found or match no target: 1."));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_cannot_set_the_replay_name_and_large_events_are_replayed() -> Outcome {
    let it = Fixture::start().await?;
    it.client.queued("replayed", REPLAYED).await?;
    let injected = r#"x","replay-name":"again"#;
    let named = entry(injected, injected, r#"{"n":0,"replay-name":"again"}"#);
    it.client.put_one(PutEventsRequestEntry { resources: vec![injected.to_owned()], ..named }).await?;
    assert!(it.client.put_one(entry("shop", "t", r#"{},"replay-name":"again""#)).await.is_err());
    assert!(it.numbers("replayed").await?.is_empty());
    for n in 1..4 {
        it.client.put_one(entry("shop", "t", &json!({"n": n, "text": "x".repeat(999_000)}).to_string())).await?;
    }
    it.cli("replay start again --archive kept --all --wait", 0)?;
    assert_eq!(it.numbers("replayed").await?, [0, 1, 2, 3]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_gives_no_extra_hop_and_is_not_archived_on_the_next_bus() -> Outcome {
    let it = Fixture::start().await?;
    it.client.bus("second").await?;
    let second = archive(&it.client, "second", "second").await?.destination.unwrap_or_default().arn;
    let role = it
        .client
        .role("hops", &trust(r#"{"Service":"events.amazonaws.com"}"#), &allow("events:PutEvents", "*"))
        .await?;
    let hop = |arn: &str| vec![Target { role_arn: role.clone(), ..target("hop", arn) }];
    it.client.rule("", "hop", EVERYTHING).await?;
    it.client.targets("", "hop", hop(&second)).await?;
    it.client.rule("second", "replayed", REPLAYED).await?;
    it.client.targets("second", "replayed", vec![target("t", &it.client.queue("inbox").await?)]).await?;
    it.put(0..1).await?;
    it.cli("replay start again --archive kept --all --wait", 0)?;
    it.client.settled("", "hop", LIMIT).await?;
    assert_eq!((it.numbers("inbox").await?, archived(&it.client, "second").await?), (vec![0], 1));

    it.client.targets("second", "replayed", hop(&second.replace("second", "default"))).await?;
    for source in ["archive", "dead-letters"] {
        it.cli(&format!("replay start {source} --{source} second --all --rule replayed --wait"), 0)?;
        it.client.settled("second", "replayed", LIMIT).await?;
        let letters = it.client.dead_letters("second").await?;
        assert_eq!(letters.iter().map(|it| it.error_code.as_str()).collect::<Vec<_>>(), ["THIRD_ACCOUNT_HOP_DETECTED"]);
        assert!(letters[0].event.contains(&format!(r#""replay-name":"{source}""#)));
    }
    Ok(())
}
