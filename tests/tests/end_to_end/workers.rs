//! Tests that Bascule follows an event into its queue, and knows the queue's consumers and their failures.

use anyhow::{Context as _, ensure};
use bascule_api::v1::{
    CreateEventBusRequest, CreateQueueRequest, DescribeQueueStatusRequest, DiagnosisReason, EventOutcome,
    ExplainEventRequest, ExplainedDelivery, FailMessageRequest, FailMessageResponse, GetMetricDataRequest,
    GetMetricTotalsRequest, ListQueuesRequest, MessageStepKind as Step, PeekMessagesRequest, PeekedMessage,
    PurgeQueueRequest, QueueMessage, QueueProblem, QueueStatus, RedrivePolicy, SearchEventsRequest, SendMessageEntry,
    SendMessageRequest, StartMessageMoveTaskRequest, Statistic,
};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, dead_letters_to, entry, reason, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{Nodes, Plan};
use bascule_tests::principals::{TestPrincipals, document};
use bascule_tests::wait::{WAIT_TIMEOUT, until};

const ERROR: &str = "card 4111 was declined";
/// Outlasts every test.
const HIDDEN_S: u32 = 600;

/// Routes the source `shop` to the queue `jobs`, whose dead-letter queue is `failed`. Both names get `suffix`.
async fn set_up(client: &Client, suffix: &str) -> Outcome<u64> {
    let create = async |name: &str, redrive_policy| -> Outcome<String> {
        let request = CreateQueueRequest { name: format!("{name}{suffix}"), redrive_policy, ..Default::default() };
        Ok(client.session().queues().create_queue(request).await?.into_inner().queue.unwrap_or_default().arn)
    };
    let redrive = RedrivePolicy { dead_letter_target_arn: create("failed", None).await?, max_receive_count: 5 };
    let arn = create("jobs", Some(redrive)).await?;
    client.rule("", "all", r#"{"source":["shop"]}"#).await?;
    client.targets("", "all", vec![target("jobs", &arn)]).await
}

async fn next(client: &Client, queue: &str, hidden_s: u32) -> Outcome<QueueMessage> {
    until("a message", WAIT_TIMEOUT, async || Ok(client.receive(queue, Some(hidden_s)).await?.pop())).await
}

async fn fail(
    client: &Client,
    queue: &str,
    message: &QueueMessage,
    give_up: bool,
) -> Result<FailMessageResponse, tonic::Status> {
    let request = FailMessageRequest {
        queue_name: queue.to_owned(),
        receipt_handle: message.receipt_handle.clone(),
        error: ERROR.to_owned(),
        retry_delay_seconds: Some(0),
        give_up,
        ..Default::default()
    };
    Ok(client.session().queues().fail_message(request).await?.into_inner())
}

async fn peek(client: &Client, queue: &str, max_messages: u32) -> Outcome<Vec<PeekedMessage>> {
    let request = PeekMessagesRequest { queue_name: queue.to_owned(), max_messages };
    Ok(client.session().queues().peek_messages(request).await?.into_inner().messages)
}

/// Waits until the event's only delivery has this reason and these steps.
async fn explained(client: &Client, id: &str, reason: DiagnosisReason, steps: &[Step]) -> Outcome<ExplainedDelivery> {
    let mut last = None;
    let probe = async || -> Outcome<_> {
        let request = ExplainEventRequest { event_id: id.to_owned(), ..Default::default() };
        let arrival = client.session().event_history().explain_event(request).await?.into_inner().arrivals.pop();
        last = arrival.and_then(|mut it| it.deliveries.pop());
        Ok(last.clone().filter(|it| {
            it.diagnosis.as_ref().is_some_and(|it| it.reason() == reason)
                && it.message_steps.iter().map(|step| step.kind()).eq(steps.iter().copied())
        }))
    };
    until(&format!("{reason:?} after {steps:?}"), WAIT_TIMEOUT, probe).await.with_context(|| format!("{last:#?}"))
}

async fn is_listed_as(client: &Client, id: &str, outcome: EventOutcome) -> Outcome {
    until(&format!("a search finds {outcome:?}"), WAIT_TIMEOUT, async || {
        let request = SearchEventsRequest { outcomes: vec![outcome.into()], ..Default::default() };
        let events = client.session().event_history().search_events(request).await?.into_inner().events;
        Ok(events.iter().any(|it| it.event_id == id).then_some(()))
    })
    .await
}

async fn status(client: &Client, queue: &str, problem: QueueProblem) -> Outcome<QueueStatus> {
    let mut last = None;
    let probe = async || -> Outcome<_> {
        let request = DescribeQueueStatusRequest { queue_name: queue.to_owned() };
        last = client.session().queues().describe_queue_status(request).await?.into_inner().status;
        Ok(last.clone().filter(|it| it.problem() == problem))
    };
    until(&format!("`{queue}` has {problem:?}"), WAIT_TIMEOUT, probe).await.with_context(|| format!("{last:#?}"))
}

/// Each kind of call goes to its own node.
async fn fails_moves_back_and_succeeds(suffix: &str) -> Outcome {
    let nodes = Nodes::form(&Plan::zones(3)).await?;
    let (receiver, settler, reader) = (nodes.client(1).await?, nodes.client(2).await?, nodes.client(3).await?);
    let (jobs, failed) = (&format!("jobs{suffix}"), &format!("failed{suffix}"));
    let index = set_up(&reader, suffix).await?;
    let id = receiver.put_after(index, entry("shop", "Order", "{}")).await?;
    status(&settler, jobs, QueueProblem::NoConsumer).await?;

    let message = next(&receiver, jobs, HIDDEN_S).await?;
    let consumers = status(&reader, jobs, QueueProblem::None).await?.consumers;
    let [consumer] = consumers.as_slice() else { anyhow::bail!("{consumers:?}") };
    ensure!(
        consumer.is_active && consumer.in_flight_message_count == Some(1) && !consumer.address.is_empty(),
        "{consumer:?}"
    );
    fail(&settler, jobs, &message, false).await?;
    let mut steps = vec![Step::Received, Step::Failed];
    let delivery = explained(&reader, &id, DiagnosisReason::HandlerFailed, &steps).await?;
    ensure!(delivery.message_steps[0].consumer.starts_with(&consumer.principal_arn), "{delivery:?}");
    ensure!(delivery.message_steps[1].error == ERROR, "{delivery:?}");
    is_listed_as(&reader, &id, EventOutcome::Retrying).await?;
    ensure!(status(&reader, jobs, QueueProblem::HandlerFailing).await?.consumers[0].in_flight_message_count == Some(0));

    let again = next(&receiver, jobs, HIDDEN_S).await?;
    ensure!(again.last_error == ERROR && again.receive_count == 2);
    ensure!(fail(&settler, jobs, &message, true).await.is_err_and(|it| reason(&it) == "RECEIPT_HANDLE_STALE"));
    ensure!(fail(&settler, jobs, &again, true).await?.dead_letter_queue_arn.ends_with(failed.as_str()));
    steps.extend([Step::Received, Step::Failed, Step::DeadLettered]);
    ensure!(explained(&reader, &id, DiagnosisReason::MessageDeadLettered, &steps).await?.receive_count == 2);
    is_listed_as(&reader, &id, EventOutcome::DeadLettered).await?;
    ensure!(
        status(&reader, failed, QueueProblem::DeadLetters).await?.dead_letter_source_arns[0].ends_with(jobs.as_str())
    );
    let letter = peek(&reader, failed, 0).await?.pop().and_then(|it| it.message).context("no dead letter")?;
    ensure!((letter.last_error.as_str(), &letter.event_id, letter.receive_count) == (ERROR, &id, 0), "{letter:?}");

    let request = StartMessageMoveTaskRequest { queue_name: failed.clone(), ..Default::default() };
    reader.session().queues().start_message_move_task(request).await?;
    settler.delete(jobs, vec![next(&receiver, jobs, HIDDEN_S).await?.receipt_handle]).await?;
    steps.extend([Step::Moved, Step::Received, Step::Deleted]);
    ensure!(explained(&reader, &id, DiagnosisReason::Delivered, &steps).await?.receive_count == 3);
    is_listed_as(&reader, &id, EventOutcome::Delivered).await?;
    status(&reader, failed, QueueProblem::None).await?;

    let metric_names = ["Sent", "Received", "Deleted", "Failed"].map(|it| format!("NumberOfMessages{it}")).to_vec();
    until("each step is counted once", WAIT_TIMEOUT, async || {
        let request = GetMetricTotalsRequest { metric_names: metric_names.clone(), window_seconds: 900 };
        let totals = reader.session().metrics().get_metric_totals(request).await?.into_inner().totals;
        let values = totals.into_iter().find(|it| it.queue_name == *jobs).unwrap_or_default().values;
        Ok(metric_names.iter().map(|name| values.get(name).copied()).eq([2, 3, 1, 2].map(Some)).then_some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_is_followed_through_failures_a_dead_letter_queue_and_a_move() -> Outcome {
    fails_moves_back_and_succeeds("").await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_is_followed_through_fifo_queues_too() -> Outcome {
    fails_moves_back_and_succeeds(".fifo").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_cannot_delete_and_a_purge_are_named() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let operator = principals.operator();
    set_up(operator, "").await?;
    let id = operator.put_one(entry("shop", "Order", "{}")).await?;
    next(operator, "jobs", 0).await?;
    next(operator, "jobs", 0).await?;
    status(operator, "jobs", QueueProblem::NotDeleted).await?;
    explained(operator, &id, DiagnosisReason::MessageNotDeleted, &[Step::Received; 2]).await?;

    let worker = principals.user("worker", &document(&[("Allow", "sqs:ReceiveMessage", "*")])).await?;
    next(&worker, "jobs", HIDDEN_S).await?;
    ensure!(status(operator, "jobs", QueueProblem::DeleteDenied).await?.summary.contains("user/worker"));

    operator
        .session()
        .queues()
        .purge_queue(PurgeQueueRequest { queue_name: "jobs".to_owned(), ..Default::default() })
        .await?;
    let steps = [Step::Received, Step::Received, Step::Received, Step::Purged];
    explained(operator, &id, DiagnosisReason::MessagePurged, &steps).await?;
    is_listed_as(operator, &id, EventOutcome::Cancelled).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peek_changes_nothing_and_giving_up_without_a_dead_letter_queue_loses_nothing() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.queued("jobs", r#"{"source":["shop"]}"#).await?;
    let first = client.put_one(entry("shop", "Order", "{}")).await?;
    let message = next(&client, "jobs", HIDDEN_S).await?;
    let large = format!(r#"{{"padding":"{}"}}"#, "x".repeat(200_000));
    for _ in 0..24 {
        client.put_one(entry("shop", "Order", &large)).await?;
    }
    for (limit, expected) in [(0, 10..=10), (1, 1..=1), (100, 11..=16)] {
        let peeked = peek(&client, "jobs", limit).await?;
        ensure!(expected.contains(&peeked.len()), "{} of {limit}", peeked.len());
        for (at, PeekedMessage { message, hidden_until_time }) in peeked.into_iter().enumerate() {
            let message = message.unwrap_or_default();
            let found = [message.event_id == first, message.receive_count == 1, hidden_until_time.is_some()];
            ensure!(found == [at == 0; 3] && message.receipt_handle.is_empty(), "{at}: {found:?}");
        }
    }
    ensure!(peek(&client, "jobs", 101).await.is_err());
    let failed = fail(&client, "jobs", &message, true).await?;
    ensure!(
        failed.dead_letter_queue_arn.is_empty() && failed.warnings[0].warning_message.contains("no dead-letter queue")
    );
    ensure!(client.drain_at_least("jobs", 25).await?.iter().any(|it| it.event_id == first && it.last_error == ERROR));

    let request = GetMetricDataRequest { statistic: Statistic::P99.into(), ..Default::default() };
    let results = client.session().metrics().get_metric_data(request).await?.into_inner().results;
    ensure!(results.len() == 1 && !results[0].datapoints.is_empty(), "{results:?}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_errors_previews_and_totals_each_need_their_right() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let operator = principals.operator();
    set_up(operator, "").await?;
    let id = operator.put_one(entry("shop", "Order", r#"{"card":"4111"}"#)).await?;
    fail(operator, "jobs", &next(operator, "jobs", HIDDEN_S).await?, false).await?;
    // What is denied, and whether consumers, errors, previews and the queue's totals are shown.
    let cases = [
        (("sqs:PurgeQueue", "*"), [true; 4]),
        (("bascule:DescribeQueueStatus", "*"), [false, true, true, true]),
        (("sqs:ReceiveMessage", "*"), [true, false, true, true]),
        (("bascule:GetEvent", "*"), [true, false, false, true]),
        (("bascule:TailEvents", "*"), [true, false, false, true]),
        (("bascule:GetMetricData", "arn:aws:sqs:*:*:jobs"), [true, true, true, false]),
    ];
    for (number, ((action, resource), expected)) in cases.into_iter().enumerate() {
        let user = principals
            .user(&format!("user{number}"), &document(&[("Allow", "*", "*"), ("Deny", action, resource)]))
            .await?;
        let delivery = explained(&user, &id, DiagnosisReason::HandlerFailed, &[Step::Received, Step::Failed]).await?;
        let request = ListQueuesRequest { name_prefix: "jobs".to_owned(), include_status: true, ..Default::default() };
        let listed = user.session().queues().list_queues(request).await?.into_inner().statuses.remove(0);
        let sees_consumers = !delivery.message_steps[0].consumer.is_empty();
        ensure!(
            [!listed.consumers.is_empty(), listed.problem() != QueueProblem::Unknown] == [sees_consumers; 2],
            "{listed:?}"
        );
        let request = SearchEventsRequest { include_preview: true, ..Default::default() };
        let events = user.session().event_history().search_events(request).await?.into_inner().events;
        let request =
            GetMetricTotalsRequest { metric_names: vec!["NumberOfMessagesFailed".to_owned()], window_seconds: 900 };
        let totals = user.session().metrics().get_metric_totals(request).await?.into_inner().totals;
        let found = [
            sees_consumers,
            format!("{delivery:?}").contains("4111"),
            events[0].detail_preview.contains("4111"),
            !totals.is_empty(),
        ];
        ensure!(found == expected, "{action}: {found:?}");
    }
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_is_full_below_its_size_limit_and_another_account_cannot_make_it_a_dead_letter_queue() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (operator, other) = (principals.operator(), principals.account("444455556666", "").await?);
    let request = CreateQueueRequest { name: "small".to_owned(), max_bytes: 10_000, ..Default::default() };
    let arn = operator.session().queues().create_queue(request).await?.into_inner().queue.unwrap_or_default().arn;
    let request = CreateEventBusRequest {
        name: "theirs".to_owned(),
        dead_letter_config: dead_letters_to(&arn),
        ..Default::default()
    };
    other.session().event_buses().create_event_bus(request).await?;
    until("the queue refuses a message", WAIT_TIMEOUT, async || {
        let entries = vec![SendMessageEntry { body: "x".repeat(2_700), ..Default::default() }];
        let request = SendMessageRequest { queue_name: "small".to_owned(), entries, ..Default::default() };
        Ok(operator.session().queues().send_message(request).await.err().filter(|it| reason(it) == "LIMIT_EXCEEDED"))
    })
    .await?;
    status(operator, "small", QueueProblem::Full).await?;
    daemon.end()
}
