//! Permission test rows for queues, messages and quotas.

use anyhow::ensure;
use bascule_api::v1;
use bascule_api::v1::subscribe_request::Action;
use bascule_api::v1::{DeleteMessageResponse, ReceiveMessageResponse, RedrivePolicy, SubscribeStart};
use bascule_tests::client::{Client, entry};
use bascule_tests::{Outcome, wait};
use prost::Message as _;

use super::{DenialForm, Row, full, row, text};

const INBOX: &str = "sqs:inbox";
const MADE: &str = "sqs:made";
/// A visibility timeout that outlasts the test, in seconds.
const HIDDEN_S: u32 = 600;
/// A policy that lets another account send to the test queue.
const POLICY: &str = r#"{"Version":"2012-10-17","Statement":[{"Sid":"theirs","Effect":"Allow","Principal":{"AWS":"444455556666"},"Action":"sqs:SendMessage","Resource":"arn:aws:sqs:us-east-1:000000000000:made"}]}"#;

/// Creates the queue `inbox` with three messages, receives one, and returns its receipt handle.
pub async fn set_up(operator: &Client) -> Outcome<String> {
    operator.queued("inbox", r#"{"source":["test"]}"#).await?;
    operator.put_one(entry("test", "t", "{}")).await?;
    let received = wait::until("a message", wait::WAIT_TIMEOUT, async || {
        Ok(operator.receive("inbox", Some(HIDDEN_S)).await?.pop())
    });
    let receipt = received.await?.receipt_handle;
    operator.put(vec![entry("test", "t", "{}"), entry("test", "t", "{}")]).await?;
    Ok(receipt)
}

/// Rows that create and delete a queue, and operate on the messages of `inbox`.
pub fn rows(receipt: &str) -> Vec<Row> {
    let mut rows = queues();
    rows.extend(messages(receipt));
    rows.extend(permissions());
    rows.extend(move_tasks());
    rows.extend(gone());
    rows
}

fn queues() -> Vec<Row> {
    let queue_name = || text("made");
    vec![
        row!(CreateQueue {
            name: queue_name(),
            redrive_policy: Some(RedrivePolicy { dead_letter_target_arn: full(INBOX), max_receive_count: 3 }),
        } => [("sqs:CreateQueue", MADE), ("sqs:SendMessage", INBOX)]),
        row!(DescribeQueue { queue_name: queue_name() } => [("sqs:GetQueueAttributes", MADE)]),
        row!(UpdateQueue { queue_name: queue_name(), max_messages: Some(7) } => [
            ("sqs:SetQueueAttributes", MADE), ("sqs:SendMessage", INBOX),
        ]),
        row!(ListQueues {} => [("sqs:ListQueues", "*")]),
        row!(PutQueuePolicy { queue_name: queue_name(), policy: text(POLICY) } => [("sqs:SetQueueAttributes", MADE)]),
        row!(DeleteQueuePolicy { queue_name: queue_name() } => [("sqs:SetQueueAttributes", MADE)]),
    ]
}

fn messages(receipt: &str) -> Vec<Row> {
    let queue_name = || text("inbox");
    let start = SubscribeStart { queue_name: queue_name(), credits: 1, ..SubscribeStart::default() };
    vec![
        row!(ReceiveMessage {
            queue_name: queue_name(), max_messages: 1, visibility_timeout: Some(HIDDEN_S), wait_seconds: 10,
        } => [("sqs:ReceiveMessage", INBOX)])
        .good(|answer| {
            let answer = ReceiveMessageResponse::decode(answer.clone())?;
            // The receive count would be higher if a denied call had received the message.
            ensure!(answer.messages.len() == 1 && answer.messages[0].receive_count == 1, "{answer:?}");
            Ok(())
        }),
        row!(Subscribe { action: Some(Action::Start(start)) } => [("sqs:ReceiveMessage", INBOX)])
            .shaped(DenialForm::Open),
        // This would fail if a denied call had deleted the message.
        row!(ChangeMessageVisibility {
            queue_name: queue_name(), receipt_handle: text(receipt), visibility_timeout: HIDDEN_S,
        } => [("sqs:ChangeMessageVisibility", INBOX)]),
        row!(FailMessage { queue_name: queue_name(), receipt_handle: text(receipt), error: text("no") } => [
            ("sqs:ChangeMessageVisibility", INBOX),
        ]),
        row!(PeekMessages { queue_name: queue_name() } => [("sqs:ReceiveMessage", INBOX)]),
        row!(DescribeQueueStatus { queue_name: queue_name() } => [("bascule:DescribeQueueStatus", INBOX)]),
        row!(DeleteMessage { queue_name: queue_name(), receipt_handles: vec![text(receipt)] } => [
            ("sqs:DeleteMessage", INBOX),
        ])
        .good(|answer| {
            let answer = DeleteMessageResponse::decode(answer.clone())?;
            ensure!(answer.failed_entry_count == 0, "{answer:?}");
            Ok(())
        }),
    ]
}

fn permissions() -> Vec<Row> {
    let (queue_name, label) = (|| full(MADE), || text("theirs"));
    let (account_ids, action_names) = (vec![text("444455556666")], vec![text("SendMessage")]);
    vec![
        row!(AddQueuePermission { queue_name: queue_name(), label: label(), account_ids, action_names } => [
            ("sqs:AddPermission", MADE),
        ]),
        row!(RemoveQueuePermission { queue_name: queue_name(), label: label() } => [("sqs:RemovePermission", MADE)]),
    ]
}

/// `inbox` is the dead-letter queue of `made`. The starts are dry runs, because a task's progress changes the control
/// index.
fn move_tasks() -> Vec<Row> {
    let queue_name = || full(INBOX);
    let start = |destination_queue_name| {
        let request = v1::StartMessageMoveTaskRequest {
            queue_name: queue_name(),
            destination_queue_name,
            validate_only: true,
            ..Default::default()
        };
        let asks = [
            ("sqs:StartMessageMoveTask", INBOX),
            ("sqs:ReceiveMessage", INBOX),
            ("sqs:DeleteMessage", INBOX),
            ("sqs:SendMessage", MADE),
        ];
        row(&request, &asks)
    };
    vec![
        row!(ListDeadLetterSourceQueues { queue_name: queue_name() } => [("sqs:ListDeadLetterSourceQueues", INBOX)]),
        start(String::new()),
        start(full(MADE)),
        row(
            &bascule_api::admin::v1::RedriveDeadLetterQueueRequest {
                queue_name: queue_name(),
                all: true,
                ..Default::default()
            },
            &[("sqs:StartMessageMoveTask", INBOX), ("sqs:ReceiveMessage", INBOX), ("sqs:DeleteMessage", INBOX)],
        ),
        row!(ListMessageMoveTasks { queue_name: queue_name() } => [("sqs:ListMessageMoveTasks", INBOX)]),
        row!(CancelMessageMoveTask { queue_name: queue_name() } => [("sqs:CancelMessageMoveTask", INBOX)])
            .then_refused("RESOURCE_NOT_FOUND"),
    ]
}

fn gone() -> Vec<Row> {
    vec![
        row!(PurgeQueue { queue_name: text("inbox") } => [("sqs:PurgeQueue", INBOX)]),
        row!(DeleteQueue { queue_name: text("made") } => [("sqs:DeleteQueue", MADE)]),
    ]
}

/// Rows for quotas, which are cluster-wide and have no resource ARN.
pub fn quotas() -> Vec<Row> {
    vec![
        row!(DescribeQuotas {} => [("bascule:DescribeQuotas", "*")]),
        row!(DescribeQuotaUsage {} => [("bascule:DescribeQuotaUsage", "*")]),
        row!(UpdateAccountQuotas { account_id: text("000000000000"), stored_bytes: Some(0) } => [
            ("bascule:UpdateAccountQuotas", "*"),
        ]),
        row!(UpdateQuotas { rules_per_event_bus: Some(299) } => [("bascule:UpdateQuotas", "*")]),
    ]
}
