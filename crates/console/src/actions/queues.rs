//! Creates, edits and purges queues, sends to them, and moves their messages.

use bascule_api::status::Refusal;
use bascule_api::v1::{
    CancelMessageMoveTaskRequest, CreateQueueRequest, DescribeQueueRequest, PurgeQueueRequest, Queue, RedrivePolicy,
    SendMessageEntry, SendMessageRequest, StartMessageMoveTaskRequest, UpdateQueueRequest,
};

use crate::actions::choices::Choices;
use crate::actions::form::{Form, Saving};
use crate::actions::{Change, outcome};
use crate::html::{format, links};
use crate::params::invalid;
use crate::visit::Visit;

pub(super) async fn put(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let saving = Saving::of(visit, "queue", validate_only);
    let describe = DescribeQueueRequest { queue_name: saving.stored_name(), allow_stale: false };
    let stored = if saving.is_new() { None } else { visit.call(describe).await?.queue };
    let stored_number = |read: fn(&Queue) -> u32| stored.as_ref().map(read);
    let old_redrive = stored.as_ref().and_then(|it| it.redrive_policy.clone()).unwrap_or_default();
    let (mut form, queues) = (Form::new(visit), Choices::queues(visit).await);
    let name = form.name(&saving.stored_name());
    let (visibility, retention) =
        (stored_number(|it| it.visibility_timeout_seconds), stored_number(|it| it.message_retention_seconds));
    let visibility_timeout_seconds =
        form.number("Seconds that a received message is hidden", "visibility-timeout", visibility, "30");
    let message_retention_seconds =
        form.number("Seconds that a message is kept", "message-retention", retention, "345600");
    let old_arn = &old_redrive.dead_letter_target_arn;
    let dead_letter_target_arn = form.pick("Dead-letter queue (optional)", "redrive-arn", old_arn, &queues);
    let old_count = Some(old_redrive.max_receive_count).filter(|count| *count > 0);
    let count = form.number("Receives after which a message moves there", "max-receive-count", old_count, "5");
    let message = "A dead-letter queue and the number of receives go together. Give both or neither.";
    form.require(count.is_some() != dead_letter_target_arn.is_empty(), message);
    let removes_redrive = dead_letter_target_arn.is_empty() && !old_arn.is_empty();
    let redrive = RedrivePolicy { dead_letter_target_arn, max_receive_count: count.unwrap_or_default() };
    let redrive_policy = (count.is_some() || removes_redrive).then_some(redrive);
    let save = async {
        form.check()?;
        let update = UpdateQueueRequest {
            queue_name: name.clone(),
            visibility_timeout_seconds,
            message_retention_seconds,
            redrive_policy: redrive_policy.clone(),
            validate_only,
            ..Default::default()
        };
        if !saving.is_new() {
            visit.call(update).await?;
            let is_shorter = message_retention_seconds.is_some_and(|new| Some(new) < retention);
            return Ok(if is_shorter { "Warning: messages beyond the new age are deleted." } else { "" }.to_owned());
        }
        let create = CreateQueueRequest {
            name: name.clone(),
            visibility_timeout_seconds,
            message_retention_seconds,
            redrive_policy,
            validate_only,
            ..Default::default()
        };
        visit.call(create).await.map(|_| String::new())
    };
    let result = save.await;
    let change = saving.change(form, ("queue", &name), result, ("/queues", links::named("/queue", &name)));
    // The CLI has a flag of its own for this.
    Ok(Change { command: change.command.replacen("--redrive-arn ''", "--no-redrive", 1), ..change })
}

pub(super) async fn send(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let (queue, mut form) = (visit.param("name"), Form::new(visit));
    let mut entry = SendMessageEntry { body: form.document("Body", "body", ""), ..Default::default() };
    form.require(!entry.body.is_empty(), "Enter the body of the message.");
    if queue.ends_with(".fifo") {
        entry.message_group_id = form.line("Message group", "message-group-id", "", "");
        entry.message_deduplication_id = form.line("Deduplication id", "message-deduplication-id", "", "");
    }
    let send = async {
        form.check()?;
        let request =
            SendMessageRequest { queue_name: queue.clone(), entries: vec![entry], validate_only, ..Default::default() };
        match visit.call(request).await?.results.pop().unwrap_or_default() {
            sent if !sent.error_code.is_empty() => Err(invalid(sent.error_message)),
            sent if sent.deduplicated => Ok("The message repeats an earlier one, so it was not stored.".to_owned()),
            _ => Ok(outcome(validate_only, "The message", "sent", "Consumers get it like any other.")),
        }
    };
    let result = send.await;
    Ok(form.change(
        format!("Send a message to `{queue}`"),
        ("queue send", &queue),
        result,
        links::named("/queue", &queue),
    ))
}

pub(super) async fn purge(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let queue = visit.param("name");
    let result = visit.call(PurgeQueueRequest { queue_name: queue.clone(), validate_only, ..Default::default() }).await;
    let result = result.map(|it| match validate_only {
        true => "All messages will be deleted, also those in flight. This cannot be undone.".to_owned(),
        false => format!("Deleted {}.", format::counted(it.deleted_message_count, "message")),
    });
    let command = format::command("queue purge", &[&queue], &[]);
    Ok(Change::new(format!("Purge queue `{queue}`"), command, result, links::named("/queue", &queue)))
}

pub(super) async fn start_move(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let (queue, mut form, queues) = (visit.param("name"), Form::new(visit), Choices::queues(visit).await);
    let destination_queue_name = form.pick("To this queue (optional)", "to", "", &queues);
    let max_messages_per_second = form.number("Messages per second", "rate", None, "500").unwrap_or_default();
    let start = async {
        form.check()?;
        let consequence = match destination_queue_name.as_str() {
            "" => "Each visible message returns to the queue that it came from.".to_owned(),
            arn => format!("All visible messages move to `{}`.", format::name_of(arn)),
        };
        let request = StartMessageMoveTaskRequest {
            queue_name: queue.clone(),
            destination_queue_name,
            max_messages_per_second,
            validate_only,
            ..Default::default()
        };
        let total = format::counted(visit.call(request).await?.task.unwrap_or_default().total_count, "message");
        Ok(outcome(validate_only, &format!("A move of {total}"), "started", &consequence))
    };
    let (result, back) = (start.await, links::named("/queue", &queue));
    Ok(form.change(format!("Move the messages of `{queue}`"), ("queue move start", &queue), result, back))
}

pub(super) async fn cancel_move(visit: &Visit<'_>, validate_only: bool) -> Result<Change, Refusal> {
    let (queue, task_id) = (visit.param("name"), visit.param("task"));
    let command = format::command("queue move cancel", &[&queue], &[("task-id", &task_id)]);
    let request =
        CancelMessageMoveTaskRequest { queue_name: queue.clone(), task_id, validate_only, ..Default::default() };
    let consequence = "Messages that were moved stay where they are.";
    let result = visit.call(request).await.map(|_| outcome(validate_only, "The move", "cancelled", consequence));
    Ok(Change::new(format!("Cancel the move from `{queue}`"), command, result, links::named("/queue", &queue)))
}
