//! Tests the Rust client's failover between two regions.

use std::sync::Arc;

use anyhow::ensure;
use bascule_api::client::Context;
use bascule_api::client::endpoints::Endpoints;
use bascule_api::client::failover::{Failover, FailoverPublisher, PutOutcome};
use bascule_api::v1::PutEventsRequest;
use bascule_tests::Outcome;
use bascule_tests::chance::SystemAmbient;
use bascule_tests::client::entry;
use bascule_tests::ledger::read_event;
use bascule_tests::regions::{FROM, PATTERN, Pair, SOURCE, TO};
use bascule_tests::wait::{LONG_PAUSE, WAIT_TIMEOUT, until_every};

fn pool(context: &Context) -> Outcome<Endpoints> {
    Ok(Endpoints::new(std::slice::from_ref(context), Arc::new(SystemAmbient), Arc::new(SystemAmbient))?)
}

#[tokio::test(flavor = "multi_thread")]
async fn puts_go_to_the_second_region_only_while_the_first_is_down() -> Outcome {
    let mut pair = Pair::start(1).await?;
    for region in [&pair.from, &pair.to] {
        region.client.queued("inbox", PATTERN).await?;
    }
    let (us, eu) = (pair.from.nodes.context(1)?, pair.to.nodes.context(1)?);
    let event = || entry(SOURCE, "placed", "{}");
    let request = PutEventsRequest { entries: vec![event()], ..Default::default() };

    // A mistake in the credentials is no outage.
    let mistaken = Failover::new((FROM, pool(&Context { ca: eu.ca.clone(), ..us.clone() })?), (TO, pool(&eu)?));
    let result = mistaken.put_events(&request).await.remove(0);
    ensure!((&*result.region, result.outcome()) == (FROM, PutOutcome::NotStored), "{result:?}");

    let regions = Failover::new((FROM, pool(&us)?), (TO, pool(&eu)?));
    let (publisher, courier) = FailoverPublisher::new(regions.clone());
    let courier = tokio::spawn(courier.run());
    let mut results = vec![publisher.publish(event()).await?];
    pair.from.nodes.node_mut(1)?.terminate()?;
    // The second region would never reach this index.
    results.extend(regions.put_events(&PutEventsRequest { min_control_index: 1 << 40, ..request }).await);
    results.push(publisher.publish(event()).await?);
    ensure!(results.iter().map(|it| &*it.region).eq([FROM, TO, TO]), "{results:?}");

    pair.from.nodes.node_mut(1)?.start_again()?;
    until_every(LONG_PAUSE, "puts return to the first region", WAIT_TIMEOUT, async || {
        results.push(publisher.publish(event()).await?);
        Ok(results.last().is_some_and(|it| &*it.region == FROM).then_some(()))
    })
    .await?;
    ensure!(results.iter().all(|it| it.outcome() == PutOutcome::Accepted), "{results:?}");
    drop(publisher);
    courier.await?;

    // Each region has exactly the events that the results name it for.
    for region in [&pair.from, &pair.to] {
        let own = results.iter().filter(|it| *it.region == *region.name);
        let mut told: Vec<String> = own.filter_map(|it| Some(it.result.as_ref().ok()?.event_id.clone())).collect();
        let messages = region.nodes.client(1).await?.drain_at_least("inbox", told.len()).await?;
        let mut stored: Vec<String> =
            messages.iter().map(|it| read_event(&it.body).map(|event| event.id).unwrap_or_default()).collect();
        told.sort();
        stored.sort();
        ensure!(stored == told, "{}: stored {stored:?}, told {told:?}", region.name);
    }
    Ok(())
}
