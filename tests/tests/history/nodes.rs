//! Tests what nodes keep: through failures and restarts, within their limits, and encrypted.

use std::fs;

use anyhow::{Context as _, ensure};
use bascule_api::v1::{
    DeliveryAttemptResult, DiagnosisReason, EventOriginKind, EventOutcome, ExplainEventRequest, ExplainEventResponse,
    PutEventsRequestEntry, SearchEventsRequest,
};
use bascule_tests::client::{Client, entry, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::orders;
use bascule_tests::wait::{LONG_PAUSE, WAIT_TIMEOUT, until_every};
use bascule_tests::{Outcome, command};

const SHOP: &str = r#"{"source":["shop"]}"#;

async fn explain(client: &Client, bus: &str, id: &str) -> Outcome<ExplainEventResponse> {
    let request = ExplainEventRequest { event_id: id.to_owned(), event_bus_name: bus.to_owned(), ..Default::default() };
    Ok(client.session().event_history().explain_event(request).await?.into_inner())
}

fn outcome(answer: &ExplainEventResponse) -> EventOutcome {
    answer.diagnosis.as_ref().map_or(EventOutcome::Unspecified, |diagnosis| diagnosis.outcome())
}

fn gaps(answer: &ExplainEventResponse) -> String {
    answer.coverage.as_ref().map(|coverage| coverage.gaps.join("; ")).unwrap_or_default()
}

/// Waits until an event of the default bus has this outcome.
async fn reaches(client: &Client, id: &str, wanted: EventOutcome) -> Outcome<ExplainEventResponse> {
    let mut last = None;
    let probe = async || -> Outcome<_> {
        let answer = explain(client, "", id).await;
        last = Some(format!("{answer:?}"));
        Ok(answer.ok().filter(|answer| outcome(answer) == wanted))
    };
    let reached = until_every(LONG_PAUSE, &format!("the event is {wanted:?}"), WAIT_TIMEOUT * 3, probe).await;
    reached.with_context(|| format!("the last answer: {last:?}"))
}

/// Returns the ids of all pages of a search on the default bus.
async fn search(client: &Client, mut request: SearchEventsRequest) -> Outcome<Vec<String>> {
    let mut ids = Vec::new();
    loop {
        let page = client.session().event_history().search_events(request.clone()).await?.into_inner();
        ids.extend(page.events.into_iter().map(|event| event.event_id));
        if page.next_page_token.is_empty() {
            return Ok(ids);
        }
        request.page_token = page.next_page_token;
    }
}

/// Returns the node that has attempted a delivery, and so leads the event's group.
fn delivering_node(nodes: &Nodes) -> Outcome<u64> {
    for number in nodes.numbers() {
        let metrics = nodes.node(number)?.metrics()?;
        if metrics.iter().any(|(name, count)| name.starts_with("bascule_delivery_attempts_total") && *count > 0.0) {
            return Ok(number);
        }
    }
    anyhow::bail!("no node has counted an attempt")
}

fn history_files(daemon: &Daemon) -> Outcome<Vec<Vec<u8>>> {
    fs::read_dir(daemon.data().join("history"))?.map(|entry| Ok(fs::read(entry?.path())?)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_answers_after_the_leader_was_killed_and_names_it() -> Outcome {
    let mut nodes = Nodes::form(&Plan { groups: 2, ..Plan::zones(3) }).await?;
    let (receiver, client) = (nodes.receiver()?, nodes.client(1).await?);
    receiver.behave("/hook", "/status/503")?;
    client.webhook("orders", SHOP, &receiver.url("/hook")).await?;
    let matched = &client.put_one(entry("shop", "Order", "{}")).await?;
    reaches(&client, matched, EventOutcome::Retrying).await?;
    let leader = delivering_node(&nodes)?;
    let unmatched = &nodes.client(leader).await?.put_one(entry("shpo", "Order", "{}")).await?;
    let other = nodes.client(nodes.others(leader)[0]).await?;
    reaches(&other, unmatched, EventOutcome::Unmatched).await?;

    nodes.node_mut(leader)?.kill9()?;
    receiver.behave("/hook", "/status/200")?;
    for number in nodes.others(leader) {
        let client = nodes.client(number).await?;
        let answer = reaches(&client, matched, EventOutcome::Delivered).await?;
        let [arrival] = &answer.arrivals[..] else { anyhow::bail!("{answer:?}") };
        let (origin, delivery) = (arrival.origin.as_ref().context("no origin")?, &arrival.deliveries[0]);
        ensure!(origin.kind() == EventOriginKind::Put && origin.name.starts_with("arn:"), "{origin:?}");
        let results = (delivery.attempts.iter().find(|it| it.http_status == 503), delivery.attempts.last());
        let results = (results.0.map(|it| it.result()), results.1.map(|it| it.result()));
        ensure!(results == (Some(DeliveryAttemptResult::Failed), Some(DeliveryAttemptResult::Delivered)), "{answer:?}");
        ensure!(delivery.rule_name == "orders" && gaps(&answer).contains(&format!("ode {leader}")), "{answer:?}");
        // Only the killed node received this one.
        let answer = reaches(&client, unmatched, EventOutcome::Unknown).await?;
        ensure!(
            answer.diagnosis.as_ref().map(|it| it.reason()) == Some(DiagnosisReason::HistoryIncomplete),
            "{answer:?}"
        );
    }

    nodes.node_mut(leader)?.start_again()?;
    let answer = reaches(&other, unmatched, EventOutcome::Unmatched).await?;
    ensure!(answer.source == "shpo" && gaps(&answer).contains("did not stop cleanly"), "{answer:?}");
    // The restarted node has recorded the event twice, and may still see it as pending.
    let with = |outcomes: &[EventOutcome]| {
        let outcomes = outcomes.iter().map(|outcome| i32::from(*outcome)).collect();
        search(&other, SearchEventsRequest { outcomes, page_size: 1, ..SearchEventsRequest::default() })
    };
    assert_eq!(with(&[EventOutcome::Delivered]).await?, [matched.as_str()]);
    assert_eq!(with(&[EventOutcome::Pending, EventOutcome::Retrying]).await?.len(), 0);
    assert_eq!(with(&[]).await?.len(), 2);
    nodes.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_history_says_how_far_it_reaches() -> Outcome {
    let mut daemon = Daemon::start(&Options::small().set("history.max_mib=1"))?;
    let client = Client::operator(&daemon).await?;
    let first = client.put_one(entry("shop", "First", "{}")).await?;
    let received = reaches(&client, &first, EventOutcome::Unmatched).await?.arrivals[0].received_time;
    let (detail, mut ids) = (format!(r#"{{"text":"{}"}}"#, orders::padding(125_000)), Vec::new());
    for _ in 0..20 {
        ids.push(client.put_one(entry("shop", "Large", &detail)).await?);
    }
    let last = ids.last().context("no event")?;
    reaches(&client, last, EventOutcome::Unmatched).await?;
    let bytes = daemon.metrics()?.get("bascule_history_bytes").copied();
    ensure!(bytes.is_some_and(|bytes| bytes > 100_000.0), "{bytes:?}");

    ensure!(daemon.terminate()?.success());
    let bytes: usize = history_files(&daemon)?.iter().map(Vec::len).sum();
    ensure!(bytes <= 1 << 20, "the history has {bytes} bytes");
    daemon.start_again()?;
    let client = Client::operator(&daemon).await?;
    reaches(&client, last, EventOutcome::Unmatched).await?;
    let answer = reaches(&client, &first, EventOutcome::Unknown).await?;
    let since = answer.coverage.as_ref().and_then(|coverage| coverage.complete_since_time).context("no time")?;
    let received = received.context("no time")?;
    ensure!((since.seconds, since.nanos) > (received.seconds, received.nanos), "{answer:?}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn files_hold_no_plaintext_and_content_ends_with_its_key() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let cli = |line: &str| command::run_json(&daemon, &line.split(' ').collect::<Vec<_>>());
    cli("encryption-key create doomed")?;
    cli("bus create secret --kms-key-identifier doomed")?;
    let client = Client::operator(&daemon).await?;
    let queue = client.queue("canary-queue").await?;
    client.rule("secret", "canary-rule", SHOP).await?;
    client.targets("secret", "canary-rule", vec![target("canary-target", &queue)]).await?;
    let event = |source: &str| PutEventsRequestEntry {
        event_bus_name: "secret".to_owned(),
        ..entry(source, "Order", r#"{"card":"canary-card"}"#)
    };
    let ids = client.put(vec![event("shop"), event("other")]).await?;
    cli("target remove --rule canary-rule --bus secret --id canary-target")?;
    cli("rule delete canary-rule --bus secret")?;
    let expected = [EventOutcome::Delivered, EventOutcome::Unmatched];
    for (id, expected) in ids.iter().zip(expected) {
        let probe = async || explain(&client, "secret", id).await.map(|it| (outcome(&it) == expected).then_some(it));
        let answer = until_every(LONG_PAUSE, &format!("the event is {expected:?}"), WAIT_TIMEOUT, probe).await?;
        ensure!(answer.event.contains("canary-card"), "{answer:?}");
    }
    let files = history_files(&daemon)?.concat();
    ensure!(files.len() > 500 && !files.windows(6).any(|bytes| bytes == b"canary"), "{} bytes", files.len());

    cli("encryption-key disable doomed")?;
    cli("encryption-key destroy doomed --yes")?;
    let is_destroyed =
        async || cli("encryption-key describe doomed").map(|key| (key["State"] == "DESTROYED").then_some(()));
    until_every(LONG_PAUSE, "the key is destroyed", WAIT_TIMEOUT * 2, is_destroyed).await?;
    for (id, expected) in ids.iter().zip(expected) {
        let answer = explain(&client, "secret", id).await?;
        ensure!(outcome(&answer) == expected && answer.event.is_empty() && answer.source.is_empty(), "{answer:?}");
    }
    let answer = explain(&client, "secret", &ids[0]).await?;
    ensure!(answer.arrivals[0].deliveries[0].rule_name == "canary-rule", "the deleted rule has no name: {answer:?}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_size_of_zero_deletes_the_history_and_answers_say_so() -> Outcome {
    let mut daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("orders", SHOP).await?;
    reaches(&client, &client.put_one(entry("shop", "Order", "{}")).await?, EventOutcome::Delivered).await?;
    ensure!(daemon.terminate()?.success() && !history_files(&daemon)?.is_empty());

    let starting = daemon.launch(&["--set", "history.max_mib=0"])?;
    daemon.wait_ready(&starting)?;
    let client = Client::operator(&daemon).await?;
    let answer = explain(&client, "", &client.put_one(entry("shop", "Order", "{}")).await?).await?;
    ensure!(
        outcome(&answer) == EventOutcome::Unknown && gaps(&answer).contains("`history.max_mib` is 0"),
        "{answer:?}"
    );
    client.drain_at_least("orders", 2).await?;
    ensure!(!daemon.data().join("history").exists());
    daemon.end()
}
