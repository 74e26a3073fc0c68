//! Tests transfers to a region whose keys move to added groups.

use bascule_api::region::v1::{TransferEvent, TransferRequest};
use bascule_tests::nodes::FORM_LIMIT;
use bascule_tests::regions::Pair;
use bascule_tests::regions::sender::event;
use bascule_tests::wait::until;
use bascule_tests::{Outcome, command};

use crate::providers::setup::cli;

/// Has the events 1 to `last`, each with its own key.
fn keyed_transfer(pair: &Pair, last: u8) -> TransferRequest {
    let keyed = |number: u8| TransferEvent { ordering_key: number.to_string(), ..event(number, "placed") };
    TransferRequest { floor: 1, reports_floors: true, ..pair.transfer_of((1..=last).map(keyed).collect()) }
}

async fn send(pair: &Pair, transfer: TransferRequest) -> Outcome {
    let response = Box::pin(pair.transfer(&transfer)).await?;
    assert!(response.refusal.is_none() && response.results.iter().all(|it| it.refusal.is_none()), "{response:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_that_is_repeated_after_its_keys_have_moved_is_stored_once() -> Outcome {
    let pair = Box::pin(Pair::start(1)).await?;
    Box::pin(pair.link()).await?;
    Box::pin(pair.forward()).await?;
    send(&pair, keyed_transfer(&pair, 16)).await?;

    let grow = ["cluster", "grow", "--groups", "4", "--key-groups", "4", "--wait", "0"];
    command::run(pair.to.daemon()?, &grow)?;
    let has_grown = async || {
        let growth = &cli(pair.to.daemon()?, "cluster status")?["Growth"];
        Ok((growth["KeyGroupCount"] == 4).then_some(()))
    };
    until("the keys have new groups", FORM_LIMIT, has_grown).await?;

    send(&pair, keyed_transfer(&pair, 24)).await?;
    send(&pair, TransferRequest { validate_only: true, floor: 9, ..keyed_transfer(&pair, 0) }).await?;
    send(&pair, keyed_transfer(&pair, 32)).await?;
    let arrived = Box::pin(pair.arrived_so_far()).await?;
    let mut marks: Vec<_> = arrived.iter().filter_map(|event| event["detail"]["mark"].as_u64()).collect();
    marks.sort_unstable();
    assert_eq!(marks, Vec::from_iter(1..=32));
    Ok(())
}
