//! Validates what only FIFO queues and their messages have, and says where those messages are.

use bascule_api::status::Refusal;
use bascule_api::v1::SendMessageEntry;
use bascule_ingress::errors;
use bascule_model::name::QueueName;
use bascule_model::order::{check_key, content_id};
use bascule_model::uid::{GroupId, Uid};
use bascule_view::group_selector::fifo_groups;
use bascule_view::{Queue, View};

/// The words of SQS for a setting that is off, and for one that is on.
pub(super) const SCOPES: [&str; 2] = ["queue", "messageGroup"];
pub(super) const THROUGHPUT_LIMITS: [&str; 2] = ["perQueue", "perMessageGroupId"];

const ONLY_FIFO: &str = "only a FIFO queue has it, whose name ends in `.fifo`";

/// Reads the three settings. A standard queue accepts only their defaults, and stores none.
pub(super) fn settings(
    name: &QueueName,
    by_content: Option<bool>,
    scope: Option<&str>,
    limit: Option<&str>,
) -> Result<[Option<bool>; 3], Refusal> {
    let allowed = |field, given: Option<bool>| match given {
        Some(true) if !name.is_fifo() => Err(errors::field(field, ONLY_FIFO, name.as_str())),
        _ => Ok(given.filter(|_| name.is_fifo())),
    };
    let word = |field, given: Option<&str>, [off, on]: [&str; 2]| match given {
        Some(text) if !["", off, on].contains(&text) => {
            Err(errors::field(field, format!("it must be `{off}` or `{on}`"), text))
        }
        _ => allowed(field, given.map(|text| text == on)),
    };
    Ok([
        allowed("ContentBasedDeduplication", by_content)?,
        word("DeduplicationScope", scope, SCOPES)?,
        word("FifoThroughputLimit", limit, THROUGHPUT_LIMITS)?,
    ])
}

/// Checks the two settings that a queue is to have against each other, as SQS does.
pub(super) fn check_scope(deduplicates_per_group: bool, has_limit_per_group: bool) -> Result<(), Refusal> {
    if has_limit_per_group && !deduplicates_per_group {
        return Err(errors::field(
            "FifoThroughputLimit",
            "it needs the DeduplicationScope `messageGroup`",
            THROUGHPUT_LIMITS[1],
        ));
    }
    Ok(())
}

/// Returns the word for a setting, or nothing for a standard queue.
pub(super) fn word(queue: &Queue, words: [&str; 2], is_on: bool) -> String {
    if queue.is_fifo() { words[usize::from(is_on)].to_owned() } else { String::new() }
}

/// Checks a message against the type of its queue, and returns its deduplication id.
pub(super) fn deduplication_id(entry: &SendMessageEntry, queue: &Queue) -> Result<String, Refusal> {
    let (field, given) = ("MessageDeduplicationId", &entry.message_deduplication_id);
    if !queue.is_fifo() {
        return if given.is_empty() { Ok(String::new()) } else { Err(errors::field(field, ONLY_FIFO, "")) };
    }
    if entry.message_group_id.is_empty() {
        return Err(errors::field("MessageGroupId", "a FIFO queue requires a value", ""));
    }
    if let Some(seconds) = entry.delay_seconds.filter(|seconds| *seconds > 0) {
        return Err(errors::field(
            "DelaySeconds",
            "a FIFO queue has one delay for all messages; set it on the queue",
            &seconds.to_string(),
        ));
    }
    match given.as_str() {
        "" if queue.deduplicates_content => Ok(content_id(entry.body.as_bytes())),
        "" => Err(errors::field(field, "give one, or turn on the queue's ContentBasedDeduplication", "")),
        _ => check_key(given).map(|()| given.clone()).map_err(|why| errors::field(field, why, "")),
    }
}

/// Returns the shard groups in which a queue can have messages.
pub(super) fn possible_groups(view: &View, queue: Uid) -> Vec<GroupId> {
    let has_sources = |queue: &Queue| {
        let mut policies = view.queues(queue.account).filter_map(|source| source.settings.redrive.as_ref());
        policies.any(|policy| policy.to.resource() == queue.settings.name.as_str())
    };
    match view.queue_by_uid(queue) {
        Some(queue) if queue.is_fifo() && !has_sources(queue) => fifo_groups(view, queue),
        _ => view.cluster.iter().flat_map(|cluster| cluster.groups.iter().copied()).collect(),
    }
}
