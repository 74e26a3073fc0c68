//! Tests FIFO queues that lie in different shard groups, or in several.

use std::collections::{BTreeMap, BTreeSet};

use bascule_api::v1::{QueueMessage, ReceiveMessageRequest, SendMessageEntry, SendMessageRequest, SendMessageResult};
use bascule_tests::Outcome;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::{self, WAIT_TIMEOUT};

use crate::providers::setup::cli;

const GROUPS: u32 = 10;

/// Starts a node with a spread queue, `jobs.fifo`.
async fn start() -> Outcome<(Daemon, Client)> {
    let daemon = Daemon::start(&Options::small())?;
    cli(&daemon, "queue create jobs.fifo --deduplication-scope messageGroup")?;
    let client = Client::operator(&daemon).await?;
    Ok((daemon, client))
}

/// Sends one message to each of ten groups, whose body and deduplication id are `number`.
async fn send(client: &Client, queue: &str, number: u32) -> Outcome<Vec<SendMessageResult>> {
    let entry = |group: u32| SendMessageEntry {
        body: number.to_string(),
        message_group_id: group.to_string(),
        message_deduplication_id: number.to_string(),
        ..Default::default()
    };
    let entries = (0..GROUPS).map(entry).collect();
    let request = SendMessageRequest { queue_name: queue.into(), entries, ..Default::default() };
    let sent = client.session().queues().send_message(request).await?.into_inner();
    assert_eq!(sent.failed_entry_count, 0, "{sent:?}");
    Ok(sent.results)
}

/// Empties a queue, and checks that each group had exactly these numbers, in order.
async fn expect(client: &Client, queue: &str, numbers: &[&str]) -> Outcome {
    let mut found = BTreeMap::<String, Vec<String>>::new();
    for message in client.drain_at_least(queue, GROUPS as usize * numbers.len()).await? {
        found.entry(message.message_group_id).or_default().push(message.body);
    }
    assert!(found.len() == GROUPS as usize && found.values().all(|bodies| bodies == numbers), "{found:?}");
    Ok(())
}

/// Each shard group of a new cluster counts from one.
fn are_from_several_shard_groups(sequence_numbers: &[u64]) -> bool {
    BTreeSet::from_iter(sequence_numbers).len() < sequence_numbers.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_queue_uses_several_shard_groups_and_keeps_order_and_ids_through_a_crash() -> Outcome {
    let (mut daemon, client) = start().await?;
    let first = send(&client, "jobs.fifo", 0).await?;
    send(&client, "jobs.fifo", 1).await?;
    daemon.kill9()?;
    daemon.start_again()?;
    let client = Client::operator(&daemon).await?;
    let again = send(&client, "jobs.fifo", 0).await?;
    assert!(again.iter().zip(&first).all(|(it, first)| it.deduplicated && it.message_id == first.message_id));
    send(&client, "jobs.fifo", 2).await?;
    expect(&client, "jobs.fifo", &["0", "1", "2"]).await?;

    // Ten groups can hash to one shard group, but hardly fifty.
    let mut numbers = Vec::from_iter(first.iter().map(|it| it.sequence_number));
    for group in 10..50 {
        let line = format!("queue send jobs.fifo --body b --message-group-id {group} --message-deduplication-id b");
        cli(&daemon, &line)?;
    }
    numbers.extend(client.drain_at_least("jobs.fifo", 40).await?.iter().map(|it| it.sequence_number));
    assert!(are_from_several_shard_groups(&numbers), "{numbers:?}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_queues_of_an_account_use_different_shard_groups() -> Outcome {
    let (daemon, client) = start().await?;
    let mut numbers = Vec::new();
    for queue in (0..12).map(|number| format!("q{number}.fifo")) {
        client.queue(&queue).await?;
        let sent = send(&client, &queue, 0).await?;
        assert_eq!(sent.iter().filter(|it| !it.deduplicated).count(), 1);
        numbers.push(sent[0].sequence_number);
    }
    assert!(are_from_several_shard_groups(&numbers), "{numbers:?}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wider_scope_finds_an_id_in_any_shard_group() -> Outcome {
    let (daemon, client) = start().await?;
    cli(&daemon, "queue update jobs.fifo --deduplication-scope queue")?;
    let sent = send(&client, "jobs.fifo", 0).await?;
    assert!(sent[1..].iter().all(|it| it.deduplicated && it.message_id == sent[0].message_id), "{sent:?}");
    assert_eq!(client.drain_at_least("jobs.fifo", 1).await?.len(), 1);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_receive_gets_the_same_messages_from_any_shard_group() -> Outcome {
    let (daemon, client) = start().await?;
    send(&client, "jobs.fifo", 0).await?;
    let receive = async |attempt: u32| -> Outcome<Vec<QueueMessage>> {
        let request = ReceiveMessageRequest {
            queue_name: "jobs.fifo".into(),
            visibility_timeout: Some(3_600),
            receive_request_attempt_id: attempt.to_string(),
            ..Default::default()
        };
        Ok(client.session().queues().receive_message(request).await?.into_inner().messages)
    };
    let mut received = Vec::new();
    for attempt in 0..GROUPS {
        received.push(receive(attempt).await?);
        assert_eq!(Some(&receive(attempt).await?), received.last());
    }
    assert_eq!(BTreeSet::from_iter(received.iter().map(|it| &it[0].message_group_id)).len(), GROUPS as usize);
    assert_eq!(receive(0).await?, received[0]);
    assert_eq!(receive(GROUPS).await?, []);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_keep_their_order_on_the_way_back_and_to_a_queue_in_another_shard_group() -> Outcome {
    let (daemon, client) = start().await?;
    let failed = client.queue("failed.fifo").await?;
    client.queue("other.fifo").await?;
    cli(&daemon, &format!("queue update jobs.fifo --redrive-arn {failed} --max-receive-count 1"))?;
    for (numbers, command, to) in [([0, 1], "", "jobs.fifo"), ([2, 3], " --to other.fifo", "other.fifo")] {
        for number in numbers {
            send(&client, "jobs.fifo", number).await?;
        }
        // A receive that only moves messages is empty too.
        let receive = ReceiveMessageRequest {
            queue_name: "jobs.fifo".into(),
            visibility_timeout: Some(0),
            max_messages: 10,
            ..Default::default()
        };
        for _ in 0..4 * GROUPS {
            client.session().queues().receive_message(receive.clone()).await?;
        }
        cli(&daemon, &format!("queue move start failed.fifo{command}"))?;
        expect(&client, to, &numbers.map(|it| ["0", "1", "2", "3"][it as usize])).await?;
        let has_ended = async || {
            let tasks = cli(&daemon, "queue move list failed.fifo")?.to_string();
            Ok((!tasks.contains("RUNNING")).then_some(()))
        };
        wait::until("the task ends", WAIT_TIMEOUT, has_ended).await?;
        assert_eq!(client.receive("failed.fifo", None).await?, []);
    }
    daemon.end()
}
