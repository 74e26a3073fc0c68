//! Messages sent directly to queues: attributes, delays, limits, tags and long polls.

use std::collections::BTreeSet;

use bascule_api::v1::{
    MessageAttribute, ReceiveMessageRequest, SendMessageEntry, SendMessageRequest, SendMessageResponse,
};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, reason};
use bascule_tests::command::run_json;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::TestPrincipals;
use bascule_tests::wait::WAIT_TIMEOUT;
use serde_json::{Value, json};
use tonic::Status;

fn cli(daemon: &Daemon, line: &str) -> Outcome<Value> {
    run_json(daemon, &line.split(' ').collect::<Vec<_>>())
}

fn message(body: &str) -> SendMessageEntry {
    SendMessageEntry { body: body.to_owned(), ..Default::default() }
}

async fn send(client: &Client, entries: Vec<SendMessageEntry>) -> Result<SendMessageResponse, Status> {
    let request = SendMessageRequest { queue_name: "q".to_owned(), entries, ..Default::default() };
    Ok(client.session().queues().send_message(request).await?.into_inner())
}

#[tokio::test(flavor = "multi_thread")]
async fn valid_entries_survive_a_kill_with_their_attributes() -> Outcome {
    let mut daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    cli(&daemon, "queue create q --max-message-bytes 1024")?;
    let with = |name: &str, data_type: &str| {
        let value =
            MessageAttribute { data_type: data_type.to_owned(), binary_value: vec![0, 255], ..Default::default() };
        SendMessageEntry { message_attributes: [(name.to_owned(), value)].into(), ..message("ü") }
    };
    let valid = with("a.b", "Binary.png");
    let late = SendMessageEntry { delay_seconds: Some(901), ..message("x") };
    let entries = vec![
        message(""),
        valid.clone(),
        message(&"x".repeat(1_025)),
        late,
        with("AWS.a", "Binary"),
        with("a..b", "Binary"),
        with("a", "String"),
        with("a", "Number"),
    ];
    let sent = send(&client, entries).await?;
    assert_eq!(sent.failed_entry_count, 7);
    daemon.kill9()?;
    daemon.start_again()?;
    let received = Client::operator(&daemon).await?.drain_at_least("q", 1).await?;
    let received: Vec<_> = received.into_iter().map(|it| (it.message_id, it.body, it.message_attributes)).collect();
    assert_eq!(received, [(sent.results[1].message_id.clone(), valid.body, valid.message_attributes)]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn delay_and_size_limit_apply_to_senders_and_rules() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("q", r#"{"source":["test"]}"#).await?;
    cli(&daemon, "queue update q --delay 900")?;
    client.put_one(entry("test", "t", "{}")).await?;
    client.settled("", "q", WAIT_TIMEOUT).await?;
    cli(&daemon, "queue send q --body later")?;
    cli(&daemon, "queue send q --body soon --delay 1 --attribute a=b")?;
    let received = cli(&daemon, "queue receive q --wait 20 --max-messages 10")?;
    assert_eq!(received["Messages"][0]["MessageAttributes"]["a"]["StringValue"], "b");
    let queue = cli(&daemon, "queue describe q")?;
    assert_eq!((&queue["DelayedMessageCount"], &queue["InFlightMessageCount"]), (&json!(2), &json!(1)));
    cli(&daemon, "queue update q --max-messages 5")?;
    assert_eq!(reason(&send(&client, vec![message("x"); 3]).await.unwrap_err()), "LIMIT_EXCEEDED");
    send(&client, vec![message("x"); 2]).await?;
    assert_eq!(cli(&daemon, "queue purge q")?["DeletedMessageCount"], 5);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_see_queue_tags() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let arn = client.queue("q").await?;
    let condition = json!({"StringEquals": {"aws:ResourceTag/team": "a"}});
    let statement = json!({"Effect": "Allow", "Action": "sqs:SendMessage", "Resource": "*", "Condition": condition});
    let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    let sender = TestPrincipals::of(&daemon).await?.user("sender", &policy).await?;
    cli(&daemon, &format!("tag set {arn} --tag team=a --tag tier=1"))?;
    send(&sender, vec![message("x")]).await?;
    cli(&daemon, &format!("tag remove {arn} --key team"))?;
    assert_eq!(reason(&send(&sender, vec![message("x")]).await.unwrap_err()), "ACCESS_DENIED");
    assert_eq!(cli(&daemon, &format!("tag list {arn}"))?["Tags"], json!([{"Key": "tier", "Value": "1"}]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_waiting_call_gets_its_own_message() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    cli(&daemon, "queue create q --receive-wait 20")?;
    let mut polls = tokio::task::JoinSet::new();
    for _ in 0..30 {
        let request = ReceiveMessageRequest { queue_name: "q".to_owned(), use_queue_wait: true, ..Default::default() };
        let mut queues = client.session().queues();
        polls.spawn(async move { queues.receive_message(request).await });
    }
    assert_eq!(cli(&daemon, "queue receive q --wait 1")?["Messages"], json!([]));
    for _ in 0..3 {
        send(&client, vec![message("x"); 10]).await?;
    }
    let mut ids = BTreeSet::new();
    for response in polls.join_all().await {
        ids.extend(response?.into_inner().messages.into_iter().map(|it| it.message_id));
    }
    assert_eq!(ids.len(), 30);
    Ok(())
}
