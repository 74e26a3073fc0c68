//! Tests a sender that goes back to older data, and so uses its sequence numbers a second time.

use std::fs;
use std::process::Command;

use anyhow::ensure;
use bascule_api::v1::CreateRegionAcceptanceRequest;
use bascule_tests::Outcome;
use bascule_tests::regions::Pair;

/// Puts `count` events, and checks that exactly these arrive.
async fn cross(pair: &Pair, count: usize) -> Outcome {
    let mut put = pair.put(count).await?;
    let events = Box::pin(pair.arrived()).await?;
    let mut arrived: Vec<&str> = events.iter().filter_map(|event| event["id"].as_str()).collect();
    put.sort_unstable();
    arrived.sort_unstable();
    ensure!(put == arrived, "put {put:?}, but {arrived:?} arrived");
    Ok(())
}

async fn start_sender(pair: &mut Pair) -> Outcome {
    pair.from.nodes.node_mut(1)?.start_again()?;
    pair.from.client = pair.from.nodes.client(1).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn new_events_of_a_restored_sender_are_not_taken_for_repeats() -> Outcome {
    let mut pair = Box::pin(Pair::start(1)).await?;
    // At this rate, the call that learns of the higher floor leaves nothing for the rewind that follows it.
    let acceptance = CreateRegionAcceptanceRequest { max_events_per_second: 1, ..pair.acceptance_request() };
    Box::pin(pair.link_with(pair.link_request(), acceptance)).await?;
    Box::pin(pair.forward()).await?;
    let (data, older) = (pair.from.daemon()?.data(), pair.from.daemon()?.home().join("older"));
    ensure!(pair.from.nodes.node_mut(1)?.terminate()?.success(), "the sender did not stop in order");
    ensure!(Command::new("cp").arg("-a").args([&data, &older]).status()?.success(), "cannot copy the data folder");
    Box::pin(start_sender(&mut pair)).await?;
    // The second transfer reports that the first event is finished.
    Box::pin(cross(&pair, 1)).await?;
    Box::pin(cross(&pair, 1)).await?;

    pair.from.nodes.node_mut(1)?.kill9()?;
    fs::remove_dir_all(&data)?;
    fs::rename(&older, &data)?;
    Box::pin(start_sender(&mut pair)).await?;
    // The first is below the receiver's floor. The second has the number of an event that the receiver remembers.
    Box::pin(cross(&pair, 2)).await?;
    let log = fs::read_to_string(pair.from.daemon()?.log_path())?;
    ensure!(log.contains("lowering the position of a forwarder"), "the sender never had to rewind");
    Ok(())
}
