//! Adds and removes nodes under load: no retried put fails, and a removed node cannot return.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use bascule_skip::time_limit;
use bascule_tests::load::Load;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::{Outcome, command, wait};

/// The exit code of a daemon that must not be restarted unchanged.
const EXIT_NO_RESTART: i32 = 78;
/// Maximum gap between acknowledgements during leadership transfers. Allows for a busy machine, but not for an
/// election.
const SILENCE_LIMIT: Duration = Duration::from_secs(2);
/// How long a removed node may take to notice its removal and exit.
const END_LIMIT: Duration = Duration::from_secs(30);

/// Every group has three voters, in three zones.
async fn ensure_zone_spread(nodes: &Nodes, asked: u64) -> Outcome {
    let status = nodes.status(asked).await?;
    for group in &status.groups {
        let voters = group.replicas.iter().filter(|replica| replica.votes);
        let mut zones = voters.map(|replica| nodes.zone(replica.node_id)).collect::<Outcome<Vec<&str>>>()?;
        zones.sort_unstable();
        ensure!(zones == ["zone-1", "zone-2", "zone-3"], "`{}` votes in {zones:?}", group.name);
    }
    Ok(())
}

/// Removes a node through the CLI and waits until it has left the cluster and exited.
async fn remove(nodes: &mut Nodes, number: u64, left: &[u64]) -> Outcome {
    let (asked, id) = (nodes.node(left[0])?, number.to_string());
    let mut words = vec!["cluster", "remove", &id];
    words.extend((left.len() == 2).then_some("--without-redundancy"));
    let shown = command::run_json(asked, &words)?;
    ensure!(shown["State"] == "ACTIVE", "it was removed without `--yes`: {shown}");
    words.extend(["--yes", "--wait", "120"]);
    let done = command::run_json(asked, &words)?;
    let members = command::run_json(asked, &["cluster", "members"])?;
    ensure!(done["Removed"] == true && !members.to_string().contains("LEAVING"), "{done} {members}");
    nodes.whole_among(left, FORM_LIMIT).await?;
    let removed = nodes.node_mut(number)?;
    wait::until("the removed node ends", END_LIMIT, async || Ok((!removed.is_running()?).then_some(()))).await?;
    let status = removed.await_exit()?;
    ensure!(status.code() == Some(EXIT_NO_RESTART), "the removed node ended with {status}");
    ensure_removal_logged(nodes, number)
}

fn ensure_removal_logged(nodes: &Nodes, number: u64) -> Outcome {
    let log = nodes.node(number)?.log_tail();
    ensure!(log.contains("this node was removed from the cluster"), "the removed node does not say so:\n{log}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_become_five_and_three_again_under_load() -> Outcome {
    let mut plan = Plan::zones(3);
    plan.zones.extend(["zone-1", "zone-2"].map(str::to_owned));
    plan.groups = 5;
    let mut nodes = Nodes::begin(&plan, 3).await?;
    let load = Load::start(&nodes, nodes.planned_contexts()?).await?;
    load.await_progress("by three nodes").await?;
    let began = Instant::now();
    for number in [4, 5] {
        nodes.admit(number).await?;
    }
    nodes.whole_among(&[1, 2, 3, 4, 5], FORM_LIMIT).await?;
    load.await_progress("by five nodes").await?;
    for (number, left) in [(1, [2, 3, 4, 5].as_slice()), (2, &[3, 4, 5])] {
        remove(&mut nodes, number, left).await?;
        load.await_progress(&format!("without node {number}")).await?;
    }
    let silence = load.longest_gap(began);
    ensure_zone_spread(&nodes, 3).await?;
    // The load ends first: a node that exits during its start leaves the outcome of a put in progress unknown.
    load.end(&nodes.client(3).await?).await?.ensure_acknowledged()?;
    // A removed node is rejected again after a restart, regardless of its certificate.
    let again = nodes.node_mut(1)?.start_again().err().context("a removed node serves")?;
    ensure!(format!("{again:#}").contains(&EXIT_NO_RESTART.to_string()), "{again:#}");
    ensure_removal_logged(&nodes, 1)?;
    ensure!(silence < time_limit(SILENCE_LIMIT), "nothing was acknowledged for {silence:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_become_one_only_on_request_and_the_others_stay_removed() -> Outcome {
    let mut nodes = Nodes::form(&Plan::zones(3)).await?;
    let refusal = |nodes: &Nodes, more: &[&str]| {
        let words = [&["cluster", "remove", "1"], more].concat();
        command::run_json(nodes.node(3)?, &words).err().map(|error| format!("{error:#}")).context("it was not refused")
    };
    let unasked = refusal(&nodes, &["--yes"])?;
    ensure!(unasked.contains("`2` nodes would be left"), "{unasked}");
    nodes.node_mut(2)?.terminate()?;
    let is_refused = || refusal(&nodes, &["--without-redundancy"]).ok().filter(|it| it.contains("Wait for node 2"));
    wait::until("a node that is down forbids it", FORM_LIMIT, async || Ok(is_refused().map(drop))).await?;
    nodes.node_mut(2)?.start_again()?;
    nodes.whole_among(&[1, 2, 3], FORM_LIMIT).await?;

    let load = Load::start(&nodes, nodes.planned_contexts()?).await?;
    load.await_progress("by three nodes").await?;
    for (number, left) in [(1, [3, 2].as_slice()), (2, &[3])] {
        remove(&mut nodes, number, left).await?;
        load.await_progress(&format!("without node {number}")).await?;
        command::run_json(nodes.node(3)?, &["cluster", "rotation", "status", "--wait", "120"])?;
    }
    load.end(&nodes.client(3).await?).await?.ensure_acknowledged()?;

    // No peer is left to tell a removed node so.
    nodes.node_mut(3)?.terminate()?;
    let again = nodes.node_mut(1)?.start_again().err().context("a removed node serves")?;
    ensure!(format!("{again:#}").contains(&EXIT_NO_RESTART.to_string()), "{again:#}");
    let config = nodes.node(1)?.home().join("node.toml").display().to_string();
    let said = command::run(nodes.node(3)?, &["cluster", "recover", "--config", &config, "--yes"])?;
    ensure!(said.code != Some(0) && said.errors.contains("was removed from the cluster"), "{said:?}");
    nodes.node_mut(3)?.start_again()?;
    nodes.whole_among(&[3], FORM_LIMIT).await?;
    Ok(())
}
