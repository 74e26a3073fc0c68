//! Tests what an ordered target gets, and how a blocked key is seen and freed.

use bascule_api::admin::v1::{BlockedKey, ListBlockedKeysRequest, UnblockKeyRequest};
use bascule_api::v1::{PutEventsRequestEntry, Target};
use bascule_tests::browser::Browser;
use bascule_tests::client::{Client, reason, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::peers::{Behaviour, KINDS, Kind};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow, document, trust};
use bascule_tests::receiver::Receiver;
use bascule_tests::regions::{BUS, FORWARDER, Pair, SOURCE};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, command};
use futures_util::future::try_join_all;

use super::{ALL, attempts_until, keyed, number_of, on, ordered_hook};
use crate::providers::setup::cli;

async fn blocked_by(client: &Client, event_id: &str) -> Outcome<BlockedKey> {
    let request = ListBlockedKeysRequest { rule: "hook".into(), target_id: "hook".into(), ..Default::default() };
    until("the key is blocked", WAIT_TIMEOUT, async || {
        let keys = client.session().target_controls().list_blocked_keys(request.clone()).await?.into_inner().keys;
        Ok(keys.into_iter().find(|key| key.event_id == event_id && key.attempt_count > 0))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_event_holds_back_only_its_key_until_it_is_given_up_or_retried() -> Outcome {
    let mut daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    ordered_hook(&client, "", &receiver).await?;
    receiver.behave("/ok/bad", "/status/500")?;
    let ids = client.put((0..4).map(|number| keyed("bad", number)).collect()).await?;
    let good = client.try_put((0..10).map(|number| keyed("good", number)).collect()).await?;
    assert_eq!(attempts_until(&receiver, "good", 9).await?, Vec::from_iter(0..10));
    let headers = &receiver.at("/ok/good")?[0].headers;
    assert_eq!(headers["bascule-ordering-key"], "good");
    assert_eq!(headers["bascule-sequence-number"], good.entries[0].sequence_number.to_string());

    daemon.kill9()?;
    daemon.start_again()?;
    let client = Client::operator(&daemon).await?;
    let blocked = blocked_by(&client, &ids[0]).await?;
    assert_eq!((blocked.ordering_key.as_str(), blocked.waiting_event_count), ("bad", 3));
    assert!(cli(&daemon, "target blocked-keys --rule hook --id hook")?.to_string().contains(&ids[0]));
    let explained = command::run(&daemon, &["event", "explain", &ids[2]])?;
    assert!(explained.output.contains(&ids[0]), "{explained:?}");
    let unblock = |words: &str| cli(&daemon, &format!("target unblock {words} --rule hook --id hook"));
    assert!(unblock(&ids[1]).is_err(), "a follower was taken for the head");
    let denied =
        document(&[("Allow", "*", "*"), ("Deny", "bascule:GetEvent", "*"), ("Deny", "bascule:TailEvents", "*")]);
    let denied = TestPrincipals::of(&daemon).await?.user("denied", &denied).await?;
    assert_eq!(blocked_by(&denied, &ids[0]).await?.ordering_key, "");
    let request = UnblockKeyRequest {
        rule: "hook".into(),
        target_id: "hook".into(),
        event_id: ids[0].clone(),
        dead_letter: true,
        ..Default::default()
    };
    let refused = denied.session().target_controls().unblock_key(request).await;
    assert!(refused.is_err_and(|status| reason(&status) == "ACCESS_DENIED"));
    assert_eq!(attempts_until(&receiver, "bad", 0).await?, [0]);

    unblock(&format!("{} --dead-letter", ids[0]))?;
    assert_eq!(blocked_by(&client, &ids[1]).await?.waiting_event_count, 2);
    unblock(&ids[1])?;
    let browser = Browser::of(&client).await?;
    let form = browser.get(&format!("/do/retry-head?bus=default&rule=hook&target=hook&event={}", ids[1])).await?;
    browser.confirm(&form, &[]).await?.ensure_shows("scheduled for a retry")?;
    browser.get("/target?bus=default&rule=hook&target=hook").await?.ensure_shows("Give up")?;
    let form = browser.get(&format!("/do/give-up-head?bus=default&rule=hook&target=hook&event={}", ids[1])).await?;
    browser.confirm(&form, &[]).await?.ensure_shows("made a dead letter")?;
    blocked_by(&client, &ids[2]).await?;
    receiver.behave("/ok/bad", "/ok")?;
    assert_eq!(attempts_until(&receiver, "bad", 3).await?, [0, 1, 2, 3]);
    let letters = client.dead_letters("").await?;
    let is_given_up = |id: &String| letters.iter().any(|it| it.event_id == *id && it.error_code == "GIVEN_UP");
    assert!(letters.len() == 2 && ids[..2].iter().all(is_given_up), "{letters:?}");
    assert_eq!(client.settled("", "hook", WAIT_TIMEOUT).await?[0].delivered, 12);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_from_a_path_keeps_its_order_through_a_pause_another_bus_and_retries() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    ordered_hook(&client, "", &receiver).await?;
    cli(&daemon, "bus create first --ordering-key-path $.detail.key")?;
    client.role("hop", &trust(r#"{"Service":"events.amazonaws.com"}"#), &allow("events:PutEvents", "*")).await?;
    client.rule("first", "hop", ALL).await?;
    let hop = target("hop", &format!("arn:aws:events:us-east-1:{ACCOUNT}:event-bus/default"));
    let role_arn = format!("arn:aws:iam::{ACCOUNT}:role/hop");
    client.targets("first", "hop", vec![Target { ordered: Some(true), role_arn, ..hop }]).await?;
    cli(&daemon, "target pause --bus first --rule hop --id hop")?;
    receiver.behave("/ok/a", "/flaky/15")?;
    for number in 0..40 {
        let event = |key| on("first", PutEventsRequestEntry { ordering_key: String::new(), ..keyed(key, number) });
        client.put(["a", "b", "c"].map(event).into()).await?;
    }
    cli(&daemon, "target resume --bus first --rule hop --id hop")?;
    for key in ["a", "b", "c"] {
        assert_eq!(attempts_until(&receiver, key, 39).await?, Vec::from_iter(0..40), "{key}");
    }
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_reaches_another_region_in_order() -> Outcome {
    let pair = Box::pin(Pair::start(1)).await?;
    Box::pin(pair.link()).await?;
    Box::pin(pair.forward_to_bus()).await?;
    let receiver = pair.to.nodes.receiver()?;
    ordered_hook(&pair.to.client, BUS, &receiver).await?;
    let forwarder = Target { ordered: Some(true), ..pair.forwarder(FORWARDER, BUS) };
    pair.from.client.targets(BUS, FORWARDER, vec![forwarder]).await?;
    pair.cut();
    for number in 0..20 {
        let event = |key| on(BUS, PutEventsRequestEntry { source: SOURCE.to_owned(), ..keyed(key, number) });
        pair.from.client.put(["a", "b", "c"].map(event).into()).await?;
    }
    pair.heal();
    for key in ["a", "b", "c"] {
        assert_eq!(attempts_until(&receiver, key, 19).await?, Vec::from_iter(0..20), "{key}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_outside_target_keeps_order_after_a_failure() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = &Client::operator(&daemon).await?;
    let run = async |kind: &Kind| -> Outcome {
        let (to, name) = (kind.start(None)?, kind.name);
        client.rule("", name, &format!(r#"{{"source":["{name}"]}}"#)).await?;
        client.targets("", name, vec![Target { ordered: Some(true), ..to.create(client).await? }]).await?;
        let event = |number| PutEventsRequestEntry { source: name.into(), ..keyed("a", number) };
        to.peer.behave(Behaviour::Throttle)?;
        client.put_one(event(0)).await?;
        until(name, 3 * WAIT_TIMEOUT, async || Ok(client.deliveries("", name).await?[0].last_error_time)).await?;
        to.peer.behave(Behaviour::Accept)?;
        client.put((1..10).map(event).collect()).await?;
        client.settled("", name, 3 * WAIT_TIMEOUT).await?;
        let arrivals = to.peer.arrivals()?;
        let mut numbers =
            Vec::from_iter(arrivals.iter().filter_map(|it| number_of(&String::from_utf8_lossy(&it.body))));
        numbers.dedup();
        assert_eq!(numbers, Vec::from_iter(0..10), "{name}");
        Ok(())
    };
    try_join_all(KINDS.iter().map(run)).await?;
    daemon.end()
}
