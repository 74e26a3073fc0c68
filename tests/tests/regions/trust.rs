//! Tests how two regions keep, lose and regain trust, and what the status says meanwhile.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, ensure};
use bascule_api::region::v1::{HelloRequest, HelloResponse, RefusalCode, TransferRequest, TransferResponse};
use bascule_api::v1::RegionLinkHealth::{self, Down, Up};
use bascule_api::v1::{RegionLinkStatus, UpdateRegionLinkRequest};
use bascule_tests::certificates::TestCertificates;
use bascule_tests::command::{run, run_json};
use bascule_tests::daemon::Options;
use bascule_tests::https::Caller;
use bascule_tests::nodes::Plan;
use bascule_tests::peers::proxy::{Mode, Proxy};
use bascule_tests::regions::{FROM, Pair, Region, TO};
use bascule_tests::wait::{LONG_PAUSE, WAIT_TIMEOUT, until_every};
use bascule_tests::{Outcome, another_day};
use bytes::Bytes;
use hyper::Request;
use prost::Message;

#[derive(Debug, Clone, Copy)]
enum Side {
    Sender,
    Receiver,
}

async fn linked(pair: Pair) -> Outcome<Pair> {
    Box::pin(pair.link()).await?;
    Box::pin(pair.forward()).await?;
    Ok(pair)
}

/// Waits until one side has this health, and this text in its last error or its notes.
async fn shows(pair: &Pair, side: Side, health: RegionLinkHealth, part: &str) -> Outcome<RegionLinkStatus> {
    let mut last = RegionLinkStatus::default();
    let found = until_every(LONG_PAUSE, "the status", WAIT_TIMEOUT, async || {
        last = match side {
            Side::Sender => Box::pin(pair.link_status()).await?,
            Side::Receiver => Box::pin(pair.acceptance_status()).await?,
        };
        let text = format!("{} {}", last.last_error, last.notes.join(" "));
        Ok((last.health() == health && text.contains(part)).then_some(()))
    });
    let found = Box::pin(found).await;
    found.with_context(|| format!("the {side:?} should be {health:?} with `{part}`: {last:?}"))?;
    Ok(last)
}

/// Fails unless exactly these events have arrived since the last call, each once.
async fn arrive(pair: &Pair, ids: Vec<String>) -> Outcome {
    let events = Box::pin(pair.arrived()).await?;
    let arrived: BTreeSet<String> = events.iter().filter_map(|event| Some(event["id"].as_str()?.to_owned())).collect();
    let expected: BTreeSet<String> = ids.into_iter().collect();
    ensure!(events.len() == expected.len() && arrived == expected, "expected {expected:?}: {events:?}");
    Ok(())
}

fn rotation(region: &Region, words: &[&str]) -> Outcome {
    run_json(region.daemon()?, &[&["cluster", "rotation"][..], words].concat()).map(drop)
}

/// Retires the old CA without force. Returns the refusal, if there is one.
fn retire(region: &Region) -> Outcome<Option<String>> {
    let said = run(region.daemon()?, &["cluster", "rotation", "retire", "--yes"])?;
    Ok((said.code != Some(0)).then(|| format!("{}{}", said.output, said.errors)))
}

/// Replaces the operator's client, whose certificate has been retired.
async fn reconnect(region: &mut Region) -> Outcome {
    region.client = Box::pin(region.nodes.client(1)).await?;
    Ok(())
}

async fn set_endpoints(pair: &Pair, endpoints: Vec<String>) -> Outcome {
    let request = UpdateRegionLinkRequest { name: TO.to_owned(), endpoints, ..Default::default() };
    pair.from.client.session().region_links().update_region_link(request).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn both_sides_follow_a_rotation_and_retiring_waits_for_that() -> Outcome {
    let mut pair = Box::pin(linked(Box::pin(Pair::start(1)).await?)).await?;
    for is_down in [false, true] {
        if is_down {
            pair.cut();
        }
        let mut ids = pair.put(5).await?;
        for (region, other) in [(&pair.from, "eu-west-1 (link)"), (&pair.to, "us-east-1 (acceptance)")] {
            rotation(region, &["start", "ca"])?;
            if is_down {
                let refusal = retire(region)?;
                ensure!(refusal.as_ref().is_some_and(|text| text.contains(other)), "{other}: {refusal:?}");
            }
        }
        pair.heal();
        for region in [&mut pair.from, &mut pair.to] {
            let mut refusal = None;
            let retired = until_every(LONG_PAUSE, "the old CA can be retired", WAIT_TIMEOUT, async || {
                refusal = retire(region)?;
                Ok(refusal.is_none().then_some(()))
            });
            let retired = retired.await;
            retired.with_context(|| format!("{}, link down: {is_down}: {refusal:?}", region.name))?;
            reconnect(region).await?;
        }
        // Only new connections show which CAs are in use.
        pair.cut();
        pair.heal();
        ids.extend(pair.put(5).await?);
        arrive(&pair, ids).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ca_retired_while_the_link_is_down_needs_a_new_token_and_loses_nothing() -> Outcome {
    let mut pair = Box::pin(linked(Box::pin(Pair::start(1)).await?)).await?;
    for (side, expected) in [
        (Side::Sender, "eu-west-1 trusts a CA that us-east-1 does not have"),
        (Side::Receiver, "us-east-1 trusts a CA that eu-west-1 does not have"),
    ] {
        pair.cut();
        let ids = pair.put(5).await?;
        let region = if matches!(side, Side::Sender) { &mut pair.from } else { &mut pair.to };
        rotation(region, &["start", "ca"])?;
        rotation(region, &["retire", "--yes", "--force"])?;
        reconnect(region).await?;
        pair.heal();
        let status = shows(&pair, Side::Sender, Down, expected).await?;
        ensure!(status.last_error.contains("region link token eu-west-1") && status.pending_events == 5, "{status:?}");
        if matches!(side, Side::Sender) {
            shows(&pair, Side::Receiver, Down, expected).await?;
        }
        Box::pin(pair.pair_again()).await?;
        arrive(&pair, ids).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_third_cluster_with_the_same_name_is_neither_receiver_nor_sender() -> Outcome {
    let pair = Box::pin(linked(Box::pin(Pair::start(1)).await?)).await?;
    let twin = Box::pin(Region::start(&Region::plan(TO, 1))).await?;
    set_endpoints(&pair, twin.endpoints()).await?;
    let ids = pair.put(3).await?;
    shows(&pair, Side::Sender, Down, "belongs to another cluster").await?;
    set_endpoints(&pair, vec![pair.to.daemon()?.grpc()?.to_string()]).await?;
    shows(&pair, Side::Sender, Down, "is not a port for links").await?;
    set_endpoints(&pair, pair.from.endpoints()).await?;
    shows(&pair, Side::Sender, Down, "is in us-east-1, not in eu-west-1").await?;
    set_endpoints(&pair, [twin.endpoints(), pair.to.endpoints()].concat()).await?;
    arrive(&pair, ids).await?;
    drop(twin);

    let twin = Pair { from: Box::pin(Region::start(&Region::plan(FROM, 1))).await?, to: pair.to };
    twin.from.client.session().region_links().create_region_link(twin.link_request()).await?;
    shows(&twin, Side::Sender, Down, "is not paired: run").await?;
    twin.token().await?;
    shows(&twin, Side::Sender, Down, "eu-west-1 has not accepted this cluster").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_token_ends_the_old_pairing_although_the_old_receiver_still_answers() -> Outcome {
    let old = Box::pin(Pair::start(1)).await?;
    Box::pin(old.link()).await?;
    let pair = Pair { from: old.from, to: Box::pin(Region::start(&Region::plan(TO, 1))).await? };
    set_endpoints(&pair, [old.to.endpoints(), pair.to.endpoints()].concat()).await?;
    pair.to.client.session().region_links().create_region_acceptance(pair.acceptance_request()).await?;
    Box::pin(pair.pair_again()).await?;
    // An acceptance is up only once the sender has pinned its cluster.
    shows(&pair, Side::Receiver, Up, "").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_endpoint_is_left_and_a_node_without_its_key_says_so() -> Outcome {
    let mut pair = Box::pin(linked(Box::pin(Pair::start(1)).await?)).await?;
    let second = Proxy::start()?;
    second.forward_to(pair.to.nodes.region_address(1)?);
    set_endpoints(&pair, [pair.to.endpoints(), vec![second.address().to_string()]].concat()).await?;
    arrive(&pair, pair.put(1).await?).await?;
    pair.to.set_proxies(Mode::Slow);
    arrive(&pair, pair.put(3).await?).await?;
    pair.heal();

    let pki = pair.from.daemon()?.pki();
    fs::rename(pki.join("authority.key"), pki.join("away.key"))?;
    pair.from.nodes.node_mut(1)?.restart()?;
    reconnect(&mut pair.from).await?;
    let ids = pair.put(3).await?;
    shows(&pair, Side::Sender, Down, "`authority.key` in `tls.folder`").await?;
    fs::rename(pki.join("away.key"), pki.join("authority.key"))?;
    arrive(&pair, ids).await
}

#[tokio::test(flavor = "multi_thread")]
async fn clocks_five_minutes_apart_and_unknown_fields_do_no_harm() -> Outcome {
    let folder = tempfile::tempdir()?;
    let environment = another_day::shifted(Options::default(), folder.path(), -300)?.environment;
    let (from, to) = (Region::plan(FROM, 1), Plan { environment, ..Region::plan(TO, 1) });
    let pair = Box::pin(linked(Box::pin(Pair::start_with(&from, &to)).await?)).await?;
    arrive(&pair, pair.put(3).await?).await?;
    for (side, region, offset_ms) in [(Side::Sender, &pair.from, -300_000), (Side::Receiver, &pair.to, 300_000)] {
        let daemon = region.daemon()?;
        let metric = until_every(LONG_PAUSE, "the metric shows the link as up", WAIT_TIMEOUT, async || {
            let metrics = daemon.metrics()?;
            let is_up = metrics.iter().any(|(name, up)| name.starts_with("bascule_region_link_up{") && *up == 1.0);
            Ok(is_up.then_some(()))
        });
        metric.await?;
        let status = shows(&pair, side, Up, "").await?;
        let is_current = status.lag.is_some_and(|lag| lag.seconds < 60);
        ensure!((status.clock_offset_ms - offset_ms).abs() < 10_000 && is_current, "{side:?}: {status:?}");
    }

    // A later version of the sender: field 1000 is unknown.
    let certificates = TestCertificates::of(pair.from.daemon()?)?;
    let server_name = format!("link.{}.bascule.internal", certificates.domain());
    let identity = Some(certificates.chain_for(vec![server_name.clone()])?);
    let (caller, address) = (Caller { identity, server_name, protocol: "h2" }, pair.to.nodes.region_address(1)?);
    let post = async |path: &str, body: Vec<u8>| {
        let body = Bytes::from([body, vec![0xc0, 0x3e, 1]].concat());
        let request = Request::post(format!("https://localhost/v1/{path}")).body(body)?;
        Box::pin(caller.send(address, request)).await
    };
    for (protocol, expected) in [(1, None), (2, Some(RefusalCode::UnsupportedProtocol))] {
        let hello = HelloRequest { protocol, region: FROM.to_owned(), to_region: TO.to_owned(), ..Default::default() };
        let response = HelloResponse::decode(post("hello", hello.encode_to_vec()).await?.into_body())?;
        ensure!(response.refusal.as_ref().map(|refusal| refusal.code()) == expected, "{protocol}: {response:?}");
        ensure!(response.secret.is_empty(), "the secret was sent without being asked for");
    }
    let transfer = TransferRequest { protocol: 2, ..Default::default() }.encode_to_vec();
    let response = TransferResponse::decode(post("transfer", transfer).await?.into_body())?;
    let refusal = response.refusal.context("a transfer in a newer protocol was accepted")?;
    ensure!(refusal.code() == RefusalCode::UnsupportedProtocol, "{refusal:?}");
    ensure!(post("later", Vec::new()).await?.status() == 404);
    Ok(())
}
