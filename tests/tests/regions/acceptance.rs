//! Tests what a region accepts from a linked one, what arrives, and what both record.

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{AuditCategory, AuditFilter, LookupEventsRequest};
use bascule_api::region::v1::{Refusal, RefusalCode, TransferEvent, TransferRequest, TransferResponse};
use bascule_api::v1::{
    CreateRegionAcceptanceRequest, DeleteEventBusRequest, PauseRegionAcceptanceRequest, PutEventsRequestEntry,
    PutPermissionRequest, UpdateRegionAcceptanceRequest,
};
use bascule_tests::client::target;
use bascule_tests::principals::{ACCOUNT, TestPrincipals};
use bascule_tests::regions::sender::{event, sender};
use bascule_tests::regions::{ARRIVED, BUS, FORWARDER, FROM, PATTERN, Pair, Region, TO, order};
use bascule_tests::wait::{self, LONG_PAUSE, WAIT_TIMEOUT};
use bascule_tests::{Outcome, audit, command};
use serde_json::{Value, json};

const SENT: &str = "SendEventsToRegion";
const RECEIVED: &str = "PutEventsFromRegion";
/// An account that both regions have, besides the management account.
const TWIN: &str = "111122223333";
const TRACE: &str = "Root=1-5759e988-bd862e3fe1be46a994272793;Sampled=1";
const TRACEPARENT: &str = "00-0123456789abcdef0123456789abcdef-00112233445566aa-01";

/// Waits for records with these attributes.
async fn records(region: &Region, attributes: &[(&str, &str)]) -> Outcome<Vec<Value>> {
    let what = format!("a record with {attributes:?} in {}", region.name);
    wait::until_every(LONG_PAUSE, &what, WAIT_TIMEOUT, async || {
        Ok(Some(audit::lookup(region.client.session(), attributes).await?).filter(|found| !found.is_empty()))
    })
    .await
}

fn verify_logs(region: &Region) -> Outcome {
    let (daemon, folder) = (region.daemon()?, tempfile::tempdir()?);
    let path = |name: &str| folder.path().join(name).to_string_lossy().into_owned();
    let key = command::run_json(daemon, &["audit", "public-key"])?;
    std::fs::write(path("key"), key["PublicKey"].as_str().context("no key")?)?;
    let (export, key) = (path("export"), path("key"));
    for words in [&["audit", "export-tiles", &export][..], &["audit", "verify", &export, "--public-key", &key]] {
        let said = command::run(daemon, words)?;
        ensure!(said.code == Some(0), "{words:?}: {said:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_arrives_unchanged_and_both_sides_record_it() -> Outcome {
    let pair = Pair::start(1).await?;
    pair.link().await?;
    pair.forward().await?;
    let near = &pair.from.client;
    let kept = near.queue("kept").await?;
    near.targets(BUS, FORWARDER, vec![target("kept", &kept)]).await?;
    let entry = PutEventsRequestEntry {
        time: Some(prost_types::Timestamp { seconds: 1_700_000_000, nanos: 0 }),
        trace_header: TRACE.to_owned(),
        traceparent: TRACEPARENT.to_owned(),
        tracestate: "a=1".to_owned(),
        ..order("placed", r#"{"card": "confidential", "total": 2.50}"#)
    };
    let id = near.put_one(entry).await?;
    let arrived = pair.explained(pair.to.client.drain_at_least(ARRIVED, 1).await).await?;
    assert_eq!(arrived[0].body, near.drain_at_least("kept", 1).await?[0].body);
    assert_eq!(arrived[0].attributes.get("AWSTraceHeader").map(String::as_str), Some(TRACE));
    assert_eq!((arrived[0].traceparent.as_str(), arrived[0].tracestate.as_str()), (TRACEPARENT, "a=1"));
    let body: Value = serde_json::from_str(&arrived[0].body)?;
    assert_eq!(json!([body["id"], body["region"], body["time"]]), json!([id, FROM, "2023-11-14T22:13:20Z"]));

    for (region, name, role_region, link) in [
        (&pair.from, SENT, "", format!("region-link/{TO}")),
        (&pair.to, RECEIVED, FROM, format!("region-acceptance/{FROM}")),
    ] {
        let found = records(region, &[("EventName", name)]).await?;
        let record = found.iter().find(|record| record["errorCode"].is_null()).with_context(|| format!("{found:?}"))?;
        assert_eq!(record["userIdentity"]["arn"], format!("arn:aws:iam:{role_region}:{ACCOUNT}:role/{FORWARDER}"));
        assert_eq!(record["requestParameters"]["eventIds"], json!([id]), "{record}");
        assert_eq!(record["resources"][0]["ARN"], pair.to.bus_arn(BUS), "{record}");
        assert_eq!(record["resources"][1]["ARN"], format!("arn:aws:bascule:{}:{ACCOUNT}:{link}", region.name));
        assert_eq!(record["additionalEventData"]["raftIndex"].is_u64(), name == RECEIVED, "{record}");
        assert!(!record.to_string().contains("confidential"), "{record}");
        verify_logs(region)?;
    }
    let paired = records(&pair.from, &[("EventName", "PairRegionLink")]).await?;
    assert!(paired.len() == 1 && paired[0]["requestParameters"]["peerCaSha256"].is_string(), "{paired:?}");

    // A transfer whose answer was lost is sent again, here with one more event.
    for count in [2, 2, 3] {
        let transfer = pair.transfer_of((1..=count).map(|number| event(number, "placed")).collect());
        assert_eq!(codes(&pair.transfer(&transfer).await?), vec![None; usize::from(count)]);
    }
    let mut marks: Vec<_> = pair.arrived().await?.iter().map(|event| event["detail"]["mark"].as_u64()).collect();
    marks.sort_unstable();
    assert_eq!(marks, [Some(1), Some(2), Some(3)]);

    allow(&pair.to, BUS, json!({"AWS": TWIN})).await?;
    pair.put(1).await?;
    for (region, name) in [(&pair.from, SENT), (&pair.to, RECEIVED)] {
        let refused = records(region, &[("EventName", name), ("ErrorCode", "ACCESS_DENIED")]).await?;
        assert_eq!(refused[0]["responseElements"]["refusalCode"], "DENIED", "{refused:?}");
    }
    Ok(())
}

/// The refusal of the whole transfer, or else that of each event.
fn refusals(response: &TransferResponse) -> Vec<Option<&Refusal>> {
    match &response.refusal {
        Some(refusal) => vec![Some(refusal)],
        None => response.results.iter().map(|result| result.refusal.as_ref()).collect(),
    }
}

fn codes(response: &TransferResponse) -> Vec<Option<RefusalCode>> {
    refusals(response).into_iter().map(|refusal| refusal.map(Refusal::code)).collect()
}

async fn expect(pair: &Pair, what: &str, transfer: &TransferRequest, expected: &[Option<RefusalCode>]) -> Outcome {
    let response = pair.transfer(transfer).await.with_context(|| what.to_owned())?;
    ensure!(codes(&response) == expected, "{what}: expected {expected:?}, found {response:?}");
    Ok(())
}

/// Allows `principal` to put events of any detail type but `secret`.
async fn allow(region: &Region, bus: &str, principal: Value) -> Outcome {
    let statement = json!({
        "Sid": "Senders",
        "Effect": "Allow",
        "Principal": principal,
        "Action": "events:PutEvents",
        "Resource": region.bus_arn(bus),
        "Condition": {"StringNotEquals": {"events:detail-type": "secret"}},
    });
    let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    let request = PutPermissionRequest { event_bus_name: bus.to_owned(), policy, ..Default::default() };
    region.client.session().event_buses().put_permission(request).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_what_the_acceptance_and_the_policy_allow_is_stored() -> Outcome {
    let pair = Pair::start(1).await?;
    let (to, far) = (&pair.to, &pair.to.client);
    let queue = far.queue(ARRIVED).await?;
    for bus in ["open", "deleted"] {
        far.bus(bus).await?;
    }
    for bus in [BUS, "open"] {
        far.rule(bus, ARRIVED, PATTERN).await?;
        far.targets(bus, ARRIVED, vec![target(ARRIVED, &queue)]).await?;
        allow(to, bus, json!("*")).await?;
    }
    let one = pair.transfer_of(vec![event(1, "placed")]);
    ensure!(pair.transfer(&one).await.is_err(), "a region without an acceptance got past the handshake");
    let acceptance = CreateRegionAcceptanceRequest {
        buses: vec![to.bus_arn(BUS), to.bus_arn("deleted")],
        event_pattern: r#"{"detail-type":["placed","secret"]}"#.to_owned(),
        ..pair.acceptance_request()
    };
    pair.link_with(pair.link_request(), acceptance).await?;
    let delete = DeleteEventBusRequest { name: "deleted".to_owned(), ..Default::default() };
    far.session().event_buses().delete_event_bus(delete).await?;
    Box::pin(refuses_what_is_not_listed(&pair, &one)).await?;

    allow(to, BUS, json!({"AWS": ACCOUNT})).await?;
    expect(&pair, "a policy for the local account with the same number", &one, &[Some(RefusalCode::Denied)]).await?;
    allow(to, BUS, json!({"AWS": format!("arn:aws:iam:{FROM}:{ACCOUNT}:role/{FORWARDER}")})).await?;
    let local = String::from_utf8_lossy(&event(5, "placed").body).replace(FROM, TO);
    let mixed = pair.transfer_of(vec![
        event(2, "secret"),
        event(3, "placed"),
        event(4, "cancelled"),
        TransferEvent { body: local.into(), ..event(5, "placed") },
        TransferEvent { trace_header: "t".repeat(501), ..event(6, "placed") },
    ]);
    let invalid = Some(RefusalCode::InvalidEvent);
    let expected = [Some(RefusalCode::Denied), None, Some(RefusalCode::Pattern), invalid, invalid];
    expect(&pair, "each event on its own", &mixed, &expected).await?;
    let health = TransferRequest { validate_only: true, ..pair.transfer_of(Vec::new()) };
    expect(&pair, "a health check", &health, &[]).await?;
    let marks: Vec<_> = pair.arrived_so_far().await?.iter().map(|event| event["detail"]["mark"].as_u64()).collect();
    assert_eq!(marks, [Some(3)]);

    Box::pin(a_transfer_above_the_rate_passes_in_parts(&pair)).await?;
    let pause = PauseRegionAcceptanceRequest { name: FROM.to_owned(), ..Default::default() };
    far.session().region_links().pause_region_acceptance(pause).await?;
    expect(&pair, "a paused acceptance", &one, &[Some(RefusalCode::Paused)]).await?;
    pair.revoke_acceptance().await?;
    ensure!(pair.transfer(&one).await.is_err(), "a revoked region got past the handshake");
    far.settled("open", ARRIVED, WAIT_TIMEOUT).await?;
    assert_eq!(pair.arrived_so_far().await?, Vec::<Value>::new());
    Ok(())
}

/// Both buses allow `"Principal": "*"`, and `one` is a transfer that they would take.
async fn refuses_what_is_not_listed(pair: &Pair, one: &TransferRequest) -> Outcome {
    let twin = TestPrincipals::of(pair.to.daemon()?).await?.account(TWIN, "").await?;
    let to_bus = |bus_arn: String| TransferRequest { bus_arn, ..one.clone() };
    let of_twin = TransferRequest { sender: sender(TWIN), ..one.clone() };
    for (what, transfer, code) in [
        ("another bus", to_bus(pair.to.bus_arn("open")), RefusalCode::NotAccepted),
        ("the sender's own bus", to_bus(pair.from.bus_arn(BUS)), RefusalCode::NotAccepted),
        ("the bus of another account", to_bus(pair.to.bus_arn(BUS).replace(ACCOUNT, TWIN)), RefusalCode::NotAccepted),
        ("a deleted bus", to_bus(pair.to.bus_arn("deleted")), RefusalCode::NoBus),
        ("a later protocol", TransferRequest { protocol: 2, ..one.clone() }, RefusalCode::UnsupportedProtocol),
    ] {
        expect(pair, what, &transfer, &[Some(code)]).await?;
    }
    let existing = format!("{:?}", pair.transfer(&to_bus(pair.to.bus_arn("open"))).await?);
    let missing = format!("{:?}", pair.transfer(&to_bus(pair.to.bus_arn("absent"))).await?);
    assert_eq!(existing.replace("event-bus/open", "event-bus/absent"), missing);

    for _ in 0..5 {
        expect(pair, "another account", &of_twin, &[Some(RefusalCode::NotAccepted)]).await?;
    }
    let found = records(&pair.to, &[("Username", &format!("{FROM}:{TWIN}"))]).await?;
    ensure!(found.len() == 1 && found[0]["errorCode"] == "ACCESS_DENIED", "{found:?}");
    assert_eq!(found[0]["responseElements"], json!({"failedEntryCount": 1, "refusalCode": "NOT_ACCEPTED"}));
    let filter = AuditFilter { category: AuditCategory::All.into(), ..audit::filter(&[("EventName", RECEIVED)]) };
    let request = LookupEventsRequest { filter: Some(filter), ..LookupEventsRequest::default() };
    let seen = twin.session().audit().lookup_events(request).await?.into_inner().records;
    ensure!(seen.is_empty(), "the local account with the sender's number reads {} of its records", seen.len());
    Ok(())
}

async fn a_transfer_above_the_rate_passes_in_parts(pair: &Pair) -> Outcome {
    let slower =
        UpdateRegionAcceptanceRequest { name: FROM.to_owned(), max_events_per_second: Some(4), ..Default::default() };
    pair.to.client.session().region_links().update_region_acceptance(slower).await?;
    let mut left: Vec<_> = (10..20).map(|number| event(number, "placed")).collect();
    wait::until_every(LONG_PAUSE, "all events pass", WAIT_TIMEOUT, async || {
        let response = pair.transfer(&pair.transfer_of(left.clone())).await?;
        let refusals = refusals(&response);
        let passed = refusals.iter().take_while(|refusal| refusal.is_none()).count();
        let is_throttled =
            |it: &Refusal| it.code() == RefusalCode::Throttled && (1..=1_000).contains(&it.retry_after_ms);
        ensure!(passed <= 4 && refusals[passed..].iter().all(|it| it.is_some_and(is_throttled)), "{response:?}");
        left.drain(..passed);
        Ok(left.is_empty().then_some(()))
    })
    .await?;
    assert_eq!(pair.arrived_so_far().await?.len(), 10);
    Ok(())
}
