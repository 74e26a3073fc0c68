//! Runs the drill while nodes of either region are killed, cut off and replaced.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{CreateJoinTokenRequest, DescribeRotationRequest, NodeState, RemoveNodeRequest};
use bascule_api::v1::{DescribeRegionAcceptanceRequest, DescribeRegionLinkRequest, UpdateRegionLinkRequest};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::regions::drill::{self, Drill};
use bascule_tests::regions::{FROM, Pair, Region, TO};
use bascule_tests::wait::{self, LONG_PAUSE, WAIT_TIMEOUT};
use bascule_tests::{Outcome, is_long};

async fn start(pair: Pair, endpoints: Vec<String>) -> Outcome<Drill> {
    Box::pin(drill::link(&pair, endpoints)).await?;
    Box::pin(Drill::start(pair, Duration::from_millis(if is_long() { 20 } else { 150 }))).await
}

async fn finish(drill: Drill) -> Outcome {
    let (_, findings) = Box::pin(drill.finish()).await?;
    findings.ensure_right()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cut_killed_leaders_and_the_senders_revocation_lose_and_repeat_nothing() -> Outcome {
    let pair = Box::pin(Pair::start(3)).await?;
    let endpoints = pair.to.endpoints();
    let mut drill = Box::pin(start(pair, endpoints.clone())).await?;
    Box::pin(drill.send_unaccepted()).await?;
    drill.cut().await?;
    drill.heal().await?;
    for group in if is_long() { 0..=3 } else { 1..=1 } {
        Box::pin(drill.kill_leaders(group)).await?;
    }

    drill.pair.revoke_link().await?;
    let revoked = drill.await_revocation().await?;
    ensure!(drill.watch("sender", revoked).await? > 0, "nothing is pending while the link is revoked");
    let request = drill::link_request(&drill.pair, endpoints);
    drill.pair.from.client.session().region_links().create_region_link(request).await?;
    drill.pair.pair_again().await?;
    finish(drill).await
}

/// The node does not learn of the revocation, and what it has sent to its peers reaches them when the cut ends.
#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_holds_at_a_receiving_node_that_is_cut_off_from_its_cluster() -> Outcome {
    // With several groups at the sender, the node passes some transfers on to leaders on other nodes.
    let sender = Plan { groups: 4, ..Region::plan(FROM, 1) };
    let pair = Box::pin(Pair::start_with(&sender, &Region::plan(TO, 3))).await?;
    // Node 1 answers the test's own calls.
    let leader = pair.to.nodes.leader(0, &[1, 2, 3]).await?;
    let (cut_off, other) = if leader == 3 { (2, 3) } else { (3, 2) };
    let endpoint = pair.to.endpoint(cut_off)?;
    let mut drill = Box::pin(start(pair, vec![endpoint])).await?;

    drill.pair.to.nodes.links().cut_off(cut_off)?;
    drill.pair.to.nodes.leader(0, &[1, other]).await?;
    drill.pair.revoke_acceptance().await?;
    let revoked = drill.await_revocation().await?;
    drill.pair.to.nodes.links().heal()?;
    drill.pair.to.nodes.whole(FORM_LIMIT).await?;
    ensure!(drill.watch("receiver", revoked).await? > 0, "nothing is pending while the acceptance is revoked");

    let request = drill::acceptance_request(&drill.pair);
    drill.pair.to.client.session().region_links().create_region_acceptance(request).await?;
    drill.pair.pair_again().await?;
    finish(drill).await
}

/// Adds the node after `old` to a region of one node, removes `old`, and waits for the rotation of the CA that follows.
async fn replace(region: &mut Region, old: u64) -> Outcome {
    let new = old + 1;
    let token = region.client.session().cluster().create_join_token(CreateJoinTokenRequest::default()).await?;
    let said = region.nodes.join(new, &token.into_inner().token)?;
    ensure!(said.code == Some(0), "node {new} of {} was not let in: {said:?}", region.name);
    region.nodes.start(new)?;
    region.client = region.nodes.client(new).await?;
    // A node is ready a moment before it is active, and the last active one cannot be removed.
    wait::until("the new node is active", FORM_LIMIT, async || {
        let nodes = region.nodes.status(new).await?.nodes.into_iter().filter_map(|sight| sight.node);
        Ok((nodes.filter(|node| node.state() == NodeState::Active).count() == 2).then_some(()))
    })
    .await?;
    let request = RemoveNodeRequest { node_id: old, ..Default::default() };
    region.client.session().cluster().remove_node(request).await?;
    let mut last = None;
    let rotated = wait::until_every(LONG_PAUSE, "the rotation ends", FORM_LIMIT, async || {
        last = region.client.session().rotation().describe_rotation(DescribeRotationRequest::default()).await.ok();
        let status = last.as_ref().map(tonic::Response::get_ref);
        Ok(status.filter(|status| status.removed_node_id == old && !status.in_progress).map(drop))
    })
    .await;
    rotated.with_context(|| format!("{}: {last:?}", region.name))?;
    region.nodes.node_mut(old)?.await_exit().map(drop)
}

/// The fingerprints of the CAs that the sender and the receiver have pinned.
async fn pins(pair: &Pair) -> Outcome<[String; 2]> {
    let request = DescribeRegionLinkRequest { name: TO.to_owned(), ..Default::default() };
    let link = pair.from.client.session().region_links().describe_region_link(request).await?.into_inner();
    let request = DescribeRegionAcceptanceRequest { name: FROM.to_owned(), ..Default::default() };
    let acceptance = pair.to.client.session().region_links().describe_region_acceptance(request).await?.into_inner();
    Ok([
        link.region_link.context("no link")?.peer_ca_fingerprint,
        acceptance.region_acceptance.context("no acceptance")?.peer_ca_fingerprint,
    ])
}

/// Each region has one node at a time. The sender learns the receiver's new endpoint only after the receiver's CA has
/// been replaced too.
#[tokio::test(flavor = "multi_thread")]
async fn a_link_outlasts_all_nodes_of_both_regions_without_a_new_token() -> Outcome {
    let replacements = if is_long() { 3 } else { 1 };
    let region = async |name: &str| {
        let plan = Plan { groups: 1, ..Region::plan(name, replacements + 1) };
        Region::of(name, Box::pin(Nodes::begin(&plan, 1)).await?).await
    };
    let pair = Pair { from: region(FROM).await?, to: region(TO).await? };
    let endpoint = pair.to.endpoint(1)?;
    let mut drill = Box::pin(start(pair, vec![endpoint])).await?;
    for old in 1..=u64::from(replacements) {
        let before = pins(&drill.pair).await?;
        Box::pin(replace(&mut drill.pair.from, old)).await?;
        drill.await_arrivals("from the sender's new node").await?;
        Box::pin(replace(&mut drill.pair.to, old)).await?;
        let pair = &drill.pair;
        let (name, endpoints) = (TO.to_owned(), vec![pair.to.endpoint(old + 1)?]);
        let request = UpdateRegionLinkRequest { name, endpoints, ..Default::default() };
        pair.from.client.session().region_links().update_region_link(request).await?;
        drill.await_arrivals("at the receiver's new node").await?;
        let moved = wait::until_every(LONG_PAUSE, "both sides pin the new CA", WAIT_TIMEOUT, async || {
            Ok(pins(pair).await?.iter().zip(&before).all(|(now, before)| now != before).then_some(()))
        });
        pair.explained(Box::pin(moved).await).await?;
    }
    finish(drill).await
}
