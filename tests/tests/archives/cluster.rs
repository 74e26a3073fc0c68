//! Tests that every node returns the same archive, whichever replicas lead.

use bascule_api::v1::{ArchivedEvent, ReadArchiveRequest};
use bascule_tests::Outcome;
use bascule_tests::archives::{everything, timed_entry};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan};
use bascule_tests::wait::until;

/// Reads each page through another node. A page fails while a group has no leader, and is then asked for again.
async fn read_in_turns(nodes: &Nodes, numbers: &[u64]) -> Outcome<Vec<ArchivedEvent>> {
    let (mut request, mut events) = (ReadArchiveRequest { page_size: 7, ..everything("kept") }, Vec::new());
    for number in numbers.iter().cycle() {
        let mut archives = nodes.client(*number).await?.session().archives();
        let page = until("a page", FORM_LIMIT, async || Ok(archives.read_archive(request.clone()).await.ok())).await?;
        let page = page.into_inner();
        events.extend(page.events);
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    Ok(events)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_is_read_through_any_node_and_after_a_leader_is_killed() -> Outcome {
    let mut nodes = Nodes::form(&Plan { groups: 3, ..Plan::zones(3) }).await?;
    let index = nodes.client(1).await?.archive("kept", "", "").await?;
    let mut put = Vec::new();
    for number in nodes.numbers() {
        let client = nodes.client(number).await?;
        for second in 0..8 {
            put.push(client.put_after(index, timed_entry("", second, 0)).await?);
        }
    }
    let events = read_in_turns(&nodes, &nodes.numbers()).await?;
    assert!(events.is_sorted_by_key(|event| event.archived_time.map(|time| (time.seconds, time.nanos))));
    let down = nodes.leader(1, &nodes.numbers()).await?;
    nodes.node_mut(down)?.kill9()?;
    let others = nodes.others(down);
    let after = read_in_turns(&nodes, &others).await?;
    assert_eq!((events.len(), after.len()), (put.len(), put.len()));
    assert!(put.iter().all(|id| events.iter().any(|event| event.event_id == *id && after.contains(event))));
    let client = nodes.client(others[0]).await?;
    let totals = until("the totals", FORM_LIMIT, async || Ok(client.archive_totals("kept").await.ok())).await?;
    assert_eq!(totals, (put.len() as u64, events.iter().map(|it| it.event.len() as u64).sum::<u64>()));
    Ok(())
}
