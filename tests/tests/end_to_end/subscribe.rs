//! Tests subscriptions: one credit per message, settling receipts on the stream, and the status that ends a stream.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use bascule_api::client::subscription::{Following, Heard, Subscription};
use bascule_api::status::Refusal;
use bascule_api::v1::subscribe_request::Action;
use bascule_api::v1::subscribe_response::Event;
use bascule_api::v1::{
    DeleteQueueRequest, DescribeQueueRequest, PutEventsRequestEntry, QueueMessage, ReceiveMessageRequest,
    SettledReceipt, SubscribeAck, SubscribeCredit, SubscribeExtend, SubscribeNack, SubscribeRequest, SubscribeResponse,
    SubscribeStart, SubscriptionState as State,
};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, reason};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::ledger::read_event;
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::wait::{WAIT_TIMEOUT, let_pass, stays, until};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status, Streaming};

/// A visibility timeout that outlasts any test.
const LONG_S: u32 = 600;
/// How long to wait to confirm that nothing arrives.
const SILENCE: Duration = Duration::from_millis(1_500);

/// A raw subscription stream, without the client library's credit handling and reconnection.
struct RawSubscription {
    requests: mpsc::Sender<SubscribeRequest>,
    responses: Streaming<SubscribeResponse>,
}

impl RawSubscription {
    async fn open(client: &Client, first: Option<Action>, limit: Duration) -> Result<Self, Status> {
        let (requests, sent) = mpsc::channel(64);
        let _ = requests.send(SubscribeRequest { action: first }).await;
        let mut request = Request::new(ReceiverStream::new(sent));
        request.set_timeout(limit);
        let responses = client.session().queues().subscribe(request).await?.into_inner();
        Ok(Self { requests, responses })
    }

    async fn start(client: &Client, queue: &str, credits: u32, hidden_s: u32) -> Outcome<Self> {
        let mut wire = Self::open(client, Some(start(queue, credits, Some(hidden_s))), WAIT_TIMEOUT * 4).await?;
        ensure!(wire.state().await? == State::Active, "the first word is another");
        Ok(wire)
    }

    async fn ask(&self, action: Action) -> Outcome {
        Ok(self.requests.send(SubscribeRequest { action: Some(action) }).await?)
    }

    async fn event(&mut self) -> Outcome<Event> {
        let response = timeout(WAIT_TIMEOUT, self.responses.message()).await.context("nothing came")??;
        response.context("the stream ended")?.event.context("an empty response")
    }

    async fn messages(&mut self) -> Outcome<Vec<QueueMessage>> {
        match self.event().await? {
            Event::Messages(messages) => Ok(messages.messages),
            other => bail!("no messages: {other:?}"),
        }
    }

    /// Collects exactly `count` messages, skipping state updates.
    async fn collect(&mut self, count: usize) -> Outcome<Vec<QueueMessage>> {
        let mut all = Vec::new();
        while all.len() < count {
            match self.event().await? {
                Event::Messages(messages) => {
                    ensure!((1..=10).contains(&messages.messages.len()), "{} at once", messages.messages.len());
                    all.extend(messages.messages);
                }
                Event::State(_) => {}
                Event::Settled(settled) => bail!("not asked: {settled:?}"),
            }
        }
        ensure!(all.len() == count, "{} of {count} messages", all.len());
        Ok(all)
    }

    async fn settled(&mut self) -> Outcome<Vec<SettledReceipt>> {
        loop {
            match self.event().await? {
                Event::Settled(settled) => return Ok(settled.results),
                Event::State(_) => {}
                Event::Messages(messages) => bail!("not settled: {messages:?}"),
            }
        }
    }

    async fn state(&mut self) -> Outcome<State> {
        match self.event().await? {
            Event::State(told) => {
                ensure!(!told.reason.is_empty(), "{told:?} has no reason");
                Ok(told.state())
            }
            other => bail!("no state: {other:?}"),
        }
    }

    async fn silent(&mut self) -> Outcome {
        match timeout(SILENCE, self.responses.message()).await {
            Err(_) => Ok(()),
            Ok(said) => bail!("it was not silent: {said:?}"),
        }
    }

    /// Skips all remaining responses and returns the stream's final status.
    async fn end(&mut self) -> Outcome<Option<Status>> {
        loop {
            match timeout(WAIT_TIMEOUT, self.responses.message()).await.context("no end")? {
                Ok(Some(_)) => {}
                Ok(None) => return Ok(None),
                Err(status) => return Ok(Some(status)),
            }
        }
    }
}

fn start(queue: &str, credits: u32, visibility_timeout: Option<u32>) -> Action {
    let queue_name = queue.to_owned();
    Action::Start(SubscribeStart { queue_name, credits, visibility_timeout, request_id: "the-stream".to_owned() })
}

fn credit(credits: u32) -> Action {
    Action::Credit(SubscribeCredit { credits })
}

fn ack(receipt_handles: Vec<String>) -> Action {
    Action::Ack(SubscribeAck { receipt_handles })
}

fn handles(messages: &[QueueMessage]) -> Vec<String> {
    messages.iter().map(|message| message.receipt_handle.clone()).collect()
}

fn codes(results: &[SettledReceipt]) -> Vec<&str> {
    results.iter().map(|result| result.error_code.as_str()).collect()
}

async fn put(client: &Client, count: usize) -> Outcome<BTreeSet<String>> {
    let mut ids = BTreeSet::new();
    while ids.len() < count {
        let more = (count - ids.len()).min(10);
        ids.extend(client.put((0..more).map(|_| entry("test.queue", "t", "{}")).collect()).await?);
    }
    Ok(ids)
}

fn ids(messages: &[QueueMessage]) -> BTreeSet<String> {
    messages.iter().filter_map(|message| Some(read_event(&message.body)?.id)).collect()
}

async fn inbox() -> Outcome<(Daemon, Client)> {
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", r#"{"source":["test.queue"]}"#).await?;
    Ok((daemon, client))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_is_received_in_hundreds_and_sent_in_tens() -> Outcome {
    let (_daemon, client) = inbox().await?;
    let put_ids = put(&client, 525).await?;
    let mut wire = RawSubscription::start(&client, "inbox", 1_000, LONG_S).await?;
    let mut got = Vec::new();
    while got.len() < put_ids.len() {
        let messages = wire.messages().await?;
        assert!((1..=10).contains(&messages.len()), "{} messages in one response", messages.len());
        got.extend(messages);
    }
    assert_eq!(ids(&got), put_ids);
    // The messages of one receive have the same time.
    let receives: BTreeSet<_> = got.iter().map(|it| it.first_received_time.map(|at| (at.seconds, at.nanos))).collect();
    assert!(receives.len() <= 2, "{receives:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_in_one_shard_group_does_not_hold_back_the_others() -> Outcome {
    let (_daemon, client) = inbox().await?;
    // The keys spread the events over the groups. No message is hidden or deleted, so no group ever becomes empty.
    let keyed = |key: u32| PutEventsRequestEntry { ordering_key: key.to_string(), ..entry("test.queue", "t", "{}") };
    let put_ids = BTreeSet::from_iter(client.put((0..10).map(keyed).collect()).await?);
    let (queue_name, visibility_timeout) = ("inbox".to_owned(), Some(0));
    let request = ReceiveMessageRequest { queue_name, max_messages: 1, visibility_timeout, ..Default::default() };
    let mut got = Vec::new();
    while ids(&got) != put_ids {
        ensure!(got.len() < 300, "receives have returned only {} of the messages", ids(&got).len());
        got.extend(client.session().queues().receive_message(request.clone()).await?.into_inner().messages);
    }
    let (mut wire, mut got) = (RawSubscription::start(&client, "inbox", 1, LONG_S).await?, Vec::new());
    while ids(&got) != put_ids {
        ensure!(got.len() < 300, "the subscription has returned only {} of the messages", ids(&got).len());
        let messages = wire.collect(1).await?;
        wire.ask(Action::Nack(SubscribeNack { receipt_handles: handles(&messages), ..Default::default() })).await?;
        wire.settled().await?;
        wire.ask(credit(1)).await?;
        got.extend(messages);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn credits_are_respected_and_acks_delete() -> Outcome {
    let (_daemon, client) = inbox().await?;
    let mut wire = RawSubscription::start(&client, "inbox", 3, LONG_S).await?;
    assert_eq!(wire.state().await?, State::WaitingForMessages);
    let put_ids = put(&client, 30).await?;
    let mut got = wire.collect(3).await?;
    assert_eq!(wire.state().await?, State::WaitingForCredit);
    wire.silent().await?;
    for more in [1, 12, 14] {
        wire.ask(credit(more)).await?;
        got.extend(wire.collect(more as usize).await?);
        assert_eq!(wire.state().await?, State::WaitingForCredit);
    }
    wire.silent().await?;
    // Unused credit stays available.
    wire.ask(credit(5)).await?;
    assert_eq!(wire.state().await?, State::WaitingForMessages);
    assert_eq!(ids(&got), put_ids);
    assert!(got.iter().all(|message| message.receive_count == 1));
    wire.ask(ack(handles(&got))).await?;
    let results = wire.settled().await?;
    assert_eq!(results.iter().map(|result| result.receipt_handle.clone()).collect::<Vec<_>>(), handles(&got));
    assert!(codes(&results).iter().all(|code| code.is_empty()), "{results:?}");
    let later = put(&client, 2).await?;
    assert_eq!(ids(&wire.collect(2).await?), later);
    ensure!(client.drain("inbox").await?.is_empty(), "something is visible");
    // A client that half-closes the stream still gets its pending responses.
    wire.ask(ack(handles(&got[..1]))).await?;
    let RawSubscription { requests, responses } = wire;
    drop(requests);
    let mut rest = RawSubscription { requests: mpsc::channel(1).0, responses };
    assert_eq!(codes(&rest.settled().await?), [""]);
    assert!(rest.end().await?.is_none());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_that_arrive_together_are_applied_and_answered_in_order() -> Outcome {
    let (_daemon, client) = inbox().await?;
    put(&client, 30).await?;
    let mut wire = RawSubscription::start(&client, "inbox", 30, LONG_S).await?;
    let all = handles(&wire.collect(30).await?);
    let extend = |at: usize| SubscribeExtend { receipt_handles: all[at..=at].to_vec(), visibility_timeout: LONG_S };
    let mut expected = Vec::from_iter(all[..26].chunks(2).map(|two| (ack(two.to_vec()), two.to_vec(), "")));
    expected.extend([
        (ack(vec!["forged".to_owned()]), vec!["forged".to_owned()], "RECEIPT_HANDLE_INVALID"),
        (ack(all[..27].to_vec()), all[..27].to_vec(), ""),
        (Action::Extend(extend(26)), all[26..27].to_vec(), "RECEIPT_HANDLE_STALE"),
        (Action::Extend(extend(27)), all[27..28].to_vec(), ""),
        (ack(all[27..].to_vec()), all[27..].to_vec(), ""),
    ]);
    for (action, ..) in &expected {
        wire.ask(action.clone()).await?;
        wire.ask(credit(1)).await?;
    }
    // This ends the stream, but only after the requests before it have their results.
    wire.ask(credit(1_000)).await?;
    for (_, handles, code) in expected {
        let results = wire.settled().await?;
        assert_eq!(codes(&results), vec![code; handles.len()]);
        assert_eq!(Vec::from_iter(results.into_iter().map(|result| result.receipt_handle)), handles);
    }
    assert_eq!(wire.end().await?.map(|status| status.code()), Some(Code::InvalidArgument));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_can_be_released_and_extended() -> Outcome {
    let (_daemon, client) = inbox().await?;
    put(&client, 1).await?;
    let mut wire = RawSubscription::start(&client, "inbox", 10, LONG_S).await?;
    let first = wire.messages().await?.remove(0);
    let nack = |handle: &str, delay_seconds| {
        Action::Nack(SubscribeNack { receipt_handles: vec![handle.to_owned()], delay_seconds })
    };
    wire.ask(nack(&first.receipt_handle, 0)).await?;
    assert_eq!(codes(&wire.settled().await?), [""]);
    let second = wire.collect(1).await?.remove(0);
    assert_eq!((second.message_id.as_str(), second.receive_count), (first.message_id.as_str(), 2));
    // The earlier receipt can no longer release the message.
    let receipt_handles = vec![first.receipt_handle.clone(), "junk".to_owned()];
    wire.ask(Action::Nack(SubscribeNack { receipt_handles, delay_seconds: 0 })).await?;
    assert_eq!(codes(&wire.settled().await?), ["RECEIPT_HANDLE_STALE", "RECEIPT_HANDLE_INVALID"]);
    wire.ask(nack(&second.receipt_handle, 1)).await?;
    assert_eq!(codes(&wire.settled().await?), [""]);
    let third = wire.collect(1).await?.remove(0);
    assert_eq!(third.receive_count, 3);
    // The next stream has a one-second visibility timeout, to test extending it. Release with a delay, so that this
    // stream closes before the message reappears.
    wire.ask(nack(&third.receipt_handle, 2)).await?;
    assert_eq!(codes(&wire.settled().await?), [""]);
    drop(wire);
    let mut brief = RawSubscription::start(&client, "inbox", 2, 1).await?;
    let fourth = brief.collect(1).await?.remove(0);
    let extend = SubscribeExtend { receipt_handles: vec![fourth.receipt_handle.clone()], visibility_timeout: LONG_S };
    brief.ask(Action::Extend(extend)).await?;
    assert_eq!(codes(&brief.settled().await?), [""]);
    // A state update follows the message, and may or may not have been read already.
    let _ = timeout(SILENCE, brief.state()).await;
    brief.silent().await?;
    // The first receipt still deletes the message.
    brief.ask(ack(vec![first.receipt_handle])).await?;
    assert_eq!(codes(&brief.settled().await?), [""]);
    // A deleted message cannot be released.
    brief.ask(nack(&fourth.receipt_handle, 0)).await?;
    assert_eq!(codes(&brief.settled().await?), ["RECEIPT_HANDLE_STALE"]);
    Ok(())
}

/// Opens a stream with the first action, sends the others, and returns the resulting error.
async fn refusal(client: &Client, actions: Vec<Option<Action>>) -> Outcome<Refusal> {
    let mut actions = actions.into_iter();
    let status = match RawSubscription::open(client, actions.next().flatten(), WAIT_TIMEOUT).await {
        Err(status) => status,
        Ok(mut wire) => {
            for action in actions {
                let _ = wire.requests.send(SubscribeRequest { action }).await;
            }
            wire.end().await?.context("a stream ended well")?
        }
    };
    Ok(Refusal::from_status(&status)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_report_field_limit_and_value() -> Outcome {
    let (_daemon, client) = inbox().await?;
    client.queue("other").await?;
    let begun = || Some(start("inbox", 600, None));
    let many: Vec<String> = (0..101).map(|nth| nth.to_string()).collect();
    /// The case name, the actions, and the expected error reason and message parts.
    type Row<'a> = (&'a str, Vec<Option<Action>>, &'a str, &'a [&'a str]);
    let rows: Vec<Row<'_>> = vec![
        ("no action", vec![None], "VALIDATION_FAILED", &["Start", "nothing"]),
        ("credit first", vec![Some(credit(1))], "VALIDATION_FAILED", &["Start", "credit"]),
        ("no credits", vec![Some(start("inbox", 0, None))], "VALIDATION_FAILED", &["Start.Credits", "1 to 1000", "0"]),
        ("many credits", vec![Some(start("inbox", 1_001, None))], "VALIDATION_FAILED", &["Start.Credits", "1001"]),
        ("long", vec![Some(start("inbox", 1, Some(43_201)))], "VALIDATION_FAILED", &["43200", "43201"]),
        ("no queue", vec![Some(start("absent", 1, None))], "RESOURCE_NOT_FOUND", &["absent"]),
        ("two starts", vec![begun(), begun()], "VALIDATION_FAILED", &["Start"]),
        ("too much", vec![begun(), Some(credit(401))], "VALIDATION_FAILED", &["Credit.Credits", "1000", "1001"]),
        ("no more", vec![begun(), Some(credit(0))], "VALIDATION_FAILED", &["Credit.Credits", "1 to 1000"]),
        ("nothing", vec![begun(), None], "VALIDATION_FAILED", &["Action"]),
        (
            "no handles",
            vec![begun(), Some(ack(vec![]))],
            "VALIDATION_FAILED",
            &["Ack.ReceiptHandles", "between 1 and 100"],
        ),
        ("many handles", vec![begun(), Some(ack(many))], "VALIDATION_FAILED", &["Ack.ReceiptHandles", "100", "101"]),
    ];
    for (what, actions, reason, words) in rows {
        let told = refusal(&client, actions).await.with_context(|| what.to_owned())?;
        assert_eq!(told.reason.name(), reason, "{what}: {told}");
        for word in words {
            ensure!(told.message.contains(word), "{what}: `{}` lacks `{word}`", told.message);
        }
    }
    // A handle from another queue is rejected without ending the stream.
    put(&client, 1).await?;
    let mine = client.receive("inbox", Some(LONG_S)).await?.remove(0);
    let mut other = RawSubscription::start(&client, "other", 1, LONG_S).await?;
    other.ask(ack(vec![mine.receipt_handle.clone()])).await?;
    let told = other.settled().await?;
    assert_eq!(codes(&told), ["RECEIPT_HANDLE_INVALID"]);
    ensure!(told[0].error_message.contains("not valid for this queue"), "{told:?}");
    let mut inbox = RawSubscription::start(&client, "inbox", 1, LONG_S).await?;
    inbox.ask(ack(vec![mine.receipt_handle])).await?;
    assert_eq!(codes(&inbox.settled().await?), [""], "a receipt of ReceiveMessage is good here");
    // A deadline is optional, but is honoured if set.
    let mut brief = RawSubscription::open(&client, begun(), Duration::from_secs(1)).await?;
    let status = brief.end().await?.context("it ended well")?;
    ensure!(matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled), "{status:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_of_one_connection_are_bounded() -> Outcome {
    let (daemon, client) = inbox().await?;
    let mut open = Vec::new();
    for _ in 0..64 {
        open.push(RawSubscription::start(&client, "inbox", 1, LONG_S).await?);
    }
    let told = refusal(&client, vec![Some(start("inbox", 1, None))]).await?;
    assert_eq!(told.reason.name(), "LIMIT_EXCEEDED");
    ensure!(told.message.contains("65 of at most 64"), "{told}");
    // Idle streams use almost no CPU, whereas a busy loop would use a whole core.
    let (before, span) = (daemon.processor_time()?, Duration::from_secs(2));
    let_pass(span, "processor time is measured over it").await;
    let used = daemon.processor_time()? - before;
    ensure!(used < span / 2, "idle streams used {used:?} of {span:?}");
    // Other connections and unary calls still work, and closing a stream frees its slot.
    let another = Client::operator(&daemon).await?;
    drop(RawSubscription::start(&another, "inbox", 1, LONG_S).await?);
    client.put_one(entry("test.other", "t", "{}")).await?;
    open.truncate(1);
    until("a place", WAIT_TIMEOUT, async || {
        Ok(RawSubscription::start(&client, "inbox", 1, LONG_S).await.ok().map(drop))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_does_not_read_is_sent_no_more() -> Outcome {
    let (_daemon, client) = inbox().await?;
    let detail = format!(r#"{{"p":"{}"}}"#, "p".repeat(200_000));
    for _ in 0..100 {
        client.put_one(entry("test.queue", "t", &detail)).await?;
    }
    client.settled("", "inbox", WAIT_TIMEOUT).await?;
    let mut wire = RawSubscription::start(&client, "inbox", 1_000, LONG_S).await?;
    let in_flight = async || {
        let request = DescribeQueueRequest { queue_name: "inbox".to_owned(), allow_stale: false };
        anyhow::Ok(client.session().queues().describe_queue(request).await?.into_inner().in_flight_message_count)
    };
    until("a message is sent", WAIT_TIMEOUT, async || Ok((in_flight().await? > 0).then_some(()))).await?;
    // Only the HTTP/2 windows and one or two responses are in flight: about 6 of 20 MB.
    stays("at most half are in flight", SILENCE, async || Ok((1..=50).contains(&in_flight().await?))).await?;
    // The client can resume reading at any time.
    let got = wire.collect(100).await?;
    assert_eq!(ids(&got).len(), 100);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_queue_ends_its_streams() -> Outcome {
    let (_daemon, client) = inbox().await?;
    client.queue("doomed").await?;
    let mut wire = RawSubscription::start(&client, "doomed", 1, LONG_S).await?;
    assert_eq!(wire.state().await?, State::WaitingForMessages);
    let request = DeleteQueueRequest { queue_name: "doomed".to_owned(), ..DeleteQueueRequest::default() };
    client.session().queues().delete_queue(request).await?;
    // A recreated queue with the same name is a different queue.
    client.queue("doomed").await?;
    assert_eq!(wire.state().await?, State::QueueGone);
    let status = wire.end().await?.context("it ended well")?;
    let told = Refusal::from_status(&status)?;
    assert_eq!((told.reason.name(), told.request_id.as_deref()), ("RESOURCE_NOT_FOUND", Some("the-stream")));
    ensure!(told.message.contains("doomed"), "{told}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_is_announced_and_a_kill_loses_nothing() -> Outcome {
    let (mut daemon, client) = inbox().await?;
    let put_ids = put(&client, 20).await?;
    let mut wire = RawSubscription::start(&client, "inbox", 8, 1).await?;
    let got = wire.collect(8).await?;
    wire.ask(ack(handles(&got[..3]))).await?;
    assert_eq!(codes(&wire.settled().await?), ["", "", ""]);
    let mut idle = RawSubscription::start(&client, "inbox", 1, 1).await?;
    idle.collect(1).await?;
    // A graceful stop notifies both streams and does not wait for their clients.
    let stopping = tokio::task::spawn_blocking(move || daemon.terminate().map(|status| (daemon, status)));
    for wire in [&mut wire, &mut idle] {
        let mut last = None;
        let status = loop {
            match timeout(WAIT_TIMEOUT, wire.responses.message()).await? {
                Ok(Some(response)) => last = response.event,
                Ok(None) => bail!("it ended well"),
                Err(status) => break status,
            }
        };
        assert_eq!((status.code(), reason(&status).as_str()), (Code::Unavailable, "DRAINING"));
        ensure!(Refusal::from_status(&status)?.retry_after.is_some(), "no time to come back is named");
        ensure!(matches!(&last, Some(Event::State(told)) if told.state() == State::Draining), "{last:?}");
    }
    let (mut daemon, status) = stopping.await??;
    ensure!(status.success(), "{status}");
    daemon.start_again()?;
    // After a crash, in-flight messages that were not deleted are delivered again.
    let client = Client::operator(&daemon).await?;
    let mut wire = RawSubscription::start(&client, "inbox", 5, 1).await?;
    wire.collect(5).await?;
    daemon.kill9()?;
    let status = wire.end().await?.context("it ended well")?;
    ensure!(Refusal::from_status(&status).is_err(), "{status:?}");
    daemon.start_again()?;
    let client = Client::operator(&daemon).await?;
    let mut subscription = follow(&client, 4, LONG_S).await?;
    let mut left: BTreeSet<String> = put_ids.difference(&ids(&got[..3])).cloned().collect();
    while !left.is_empty() {
        let message = timeout(WAIT_TIMEOUT, subscription.message()).await.context("messages are missing")??;
        for id in ids(std::slice::from_ref(&message)) {
            ensure!(put_ids.contains(&id) && !ids(&got[..3]).contains(&id), "{id} was deleted or never put");
            left.remove(&id);
        }
        subscription.ack(vec![message.receipt_handle]).await?;
    }
    for heard in subscription.close().await? {
        ensure!(!matches!(heard, Heard::Message(_)), "one too many");
    }
    assert_eq!(client.counts("", "inbox", "inbox").await?.delivered, 20);
    Ok(())
}

async fn follow(client: &Client, credits: u32, hidden_s: u32) -> Outcome<Subscription> {
    let queue_name = "inbox".to_owned();
    Ok(client.session().subscribe(Following { queue_name, credits, visibility_timeout: Some(hidden_s) }).await?)
}

/// Receives and acknowledges messages until the stream is idle. Returns their ids, including duplicates.
async fn consume(mut subscription: Subscription) -> Outcome<Vec<String>> {
    let mut got = Vec::new();
    while let Ok(message) = timeout(SILENCE * 2, subscription.message()).await {
        let message = message?;
        ensure!(message.receive_count == 1, "received {} times", message.receive_count);
        got.extend(ids(std::slice::from_ref(&message)));
        subscription.ack(vec![message.receipt_handle]).await?;
    }
    for heard in subscription.close().await? {
        if let Heard::Settled(results) = heard {
            ensure!(codes(&results) == [""], "{results:?}");
        }
    }
    Ok(got)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_that_keeps_up_gets_a_message_from_the_entry_that_stores_it() -> Outcome {
    let nodes = Nodes::form(&Plan::zones(3)).await?;
    let leader = nodes.leader(1, &nodes.numbers()).await?;
    let (producer, consumer) = (nodes.client(leader).await?, nodes.client(leader % 3 + 1).await?);
    producer.queued("inbox", r#"{"source":["test.queue"]}"#).await?;
    consumer.drain("inbox").await?;
    let entries = || -> Outcome<f64> {
        let is_of_shard = |name: &str| name.starts_with(r#"bascule_raft_append_entries_total{group="shard-"#);
        Ok(nodes.node(leader)?.metrics()?.iter().filter(|(name, _)| is_of_shard(name)).map(|(_, count)| count).sum())
    };
    let mut wire = RawSubscription::start(&consumer, "inbox", 1_000, LONG_S).await?;
    until("a put and its receive share an entry", WAIT_TIMEOUT, async || {
        let before = entries()?;
        let put_ids = put(&producer, 1).await?;
        let messages = wire.collect(1).await?;
        let written = entries()? - before;
        assert_eq!((ids(&messages), messages[0].receive_count), (put_ids, 1));
        wire.ask(ack(handles(&messages))).await?;
        wire.settled().await?;
        Ok((written == 1.0).then_some(()))
    })
    .await?;

    // Its next receive is waiting now. The message that it takes must return uncounted.
    wire.requests = mpsc::channel(1).0;
    let put_ids = put(&producer, 1).await?;
    let mut got = Vec::new();
    while let Some(response) = timeout(WAIT_TIMEOUT, wire.responses.message()).await?? {
        // The put may have overtaken the end of the requests.
        if let Some(Event::Messages(sent)) = response.event {
            got.extend(sent.messages);
        }
    }
    got.extend(producer.drain("inbox").await?);
    assert_eq!((ids(&got), Vec::from_iter(got.iter().map(|it| it.receive_count))), (put_ids, vec![1]));
    nodes.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn two_subscribers_share_a_queue() -> Outcome {
    let (daemon, client) = inbox().await?;
    let another = Client::operator(&daemon).await?;
    let (mut first, mut second) = (follow(&client, 7, LONG_S).await?, follow(&another, 25, LONG_S).await?);
    let (put_ids, mut earliest) = (put(&client, 300).await?, Vec::new());
    // A subscriber that keeps up may get everything, so neither goes on until both have a message.
    for subscription in [&mut first, &mut second] {
        let message = timeout(WAIT_TIMEOUT, subscription.message()).await.context("a subscriber got nothing")??;
        earliest.extend(ids(std::slice::from_ref(&message)));
        subscription.ack(vec![message.receipt_handle]).await?;
    }
    let (first, second) = (tokio::spawn(consume(first)), tokio::spawn(consume(second)));
    let all = [earliest, first.await??, second.await??].concat();
    assert_eq!(all.len(), 300, "a message came twice or not at all");
    assert_eq!(all.into_iter().collect::<BTreeSet<_>>(), put_ids);
    ensure!(client.drain("inbox").await?.is_empty(), "something is left");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn buffered_messages_outlast_their_timeout_and_return_uncounted() -> Outcome {
    let (_daemon, client) = inbox().await?;
    put(&client, 5).await?;
    let mut subscription = follow(&client, 5, 4).await?;
    subscription.at_most(5);
    let first = timeout(WAIT_TIMEOUT, subscription.message()).await??;
    // This one is not extended, so its return shows that the timeout has passed.
    let again = async || Ok(Some(client.receive("inbox", Some(LONG_S)).await?).filter(|it| !it.is_empty()));
    let again = bascule_tests::wait::until("the first message returns", WAIT_TIMEOUT, again).await?;
    assert_eq!(ids(&again), ids(&[first]));
    let second = timeout(WAIT_TIMEOUT, subscription.message()).await??;
    subscription.ack(vec![second.receipt_handle]).await?;
    assert_eq!(codes(&subscription.settled().await?), [""]);
    subscription.close().await?;
    assert_eq!(client.drain("inbox").await?.iter().map(|it| it.receive_count).collect::<Vec<_>>(), [1, 1, 1]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_cut_off_sends_its_consumers_away_before_its_view_expires() -> Outcome {
    let nodes = Nodes::form(&Plan::zones(3)).await?;
    let client = nodes.client(2).await?;
    client.queue("inbox").await?;
    let mut wire = RawSubscription::start(&client, "inbox", 1, 30).await?;
    nodes.links().cut_off(2)?;
    let subscription = async {
        loop {
            if let Some(status) = wire.responses.message().await.transpose().context("the stream has ended")?.err() {
                return Outcome::Ok(status);
            }
        }
    };
    let receive = async |wait_seconds| {
        let request = ReceiveMessageRequest { queue_name: "inbox".to_owned(), wait_seconds, ..Default::default() };
        let call = async || Ok(client.session().queues().receive_message(request.clone()).await.err());
        until("a receive fails", WAIT_TIMEOUT, call).await
    };
    // The second long poll waits for its turn.
    let failures = tokio::try_join!(subscription, receive(0), receive(20), receive(20))?;
    for status in <[Status; 4]>::from(failures) {
        let limit = Refusal::from_status(&status).ok().and_then(|refusal| refusal.metadata.get("limit").cloned());
        assert_eq!((reason(&status).as_str(), limit.as_deref()), ("STALE_VIEW", Some("5000")), "{status:?}");
    }
    let again = RawSubscription::start(&client, "inbox", 1, 30).await;
    ensure!(again.is_err(), "the node has started a new subscription");
    Ok(())
}
