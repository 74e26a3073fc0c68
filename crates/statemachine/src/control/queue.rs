//! Applies queue commands.

use bascule_model::fault::{Fault, Kind};
use bascule_model::name::QueueName;
use bascule_model::uid::Uid;

use crate::codec::control as wire;
use crate::codec::control::rows::{DeletedKind, QueueRow};
use crate::control::command_context::{CommandAbort, CommandContext, check_quota, named_key};
use crate::control::reply::CommandSuccess;
use crate::control::tag;
use crate::control::topology::Cluster;
use crate::level::Feature;
use crate::table_ids::Table;

/// Creates a queue. As in SQS, this also succeeds if one exists with the same name and settings.
pub(super) fn create(ctx: &mut CommandContext<'_, '_>, queue: &wire::Queue) -> Result<CommandSuccess, CommandAbort> {
    if let Some(old) = ctx.get::<QueueRow>(&named_key(Table::Queues, ctx.account, &queue.name))? {
        // Tags are not compared, and the existing ones stay.
        if old.queue.is_some_and(|old| wire::Queue { tags: queue.tags.clone(), ..old } == *queue) {
            return Ok(CommandSuccess::for_uid(old.uid));
        }
        return Err(Fault::already_exists(Kind::Queue, &queue.name).into());
    }
    let max = ctx.quotas().account_queues;
    check_quota("queues per account", ctx.counts().queues, max)?;
    let uid = ctx.new_uid()?;
    ctx.counts().queues += 1;
    let has_groups = queue.name.ends_with(QueueName::FIFO_SUFFIX) && ctx.has(Feature::FifoGroups);
    let cluster = has_groups.then(|| Cluster::from_row(&ctx.meta)).flatten();
    let groups = cluster.iter().flat_map(|it| it.groups_of_new_fifo_queue(Uid(uid), queue.deduplicates_per_group));
    let fifo_groups = groups.map(|group| group.0).collect();
    ctx.put(QueueRow {
        fifo_groups,
        uid,
        account: ctx.account,
        queue: Some(queue.clone()),
        created_ms: ctx.now_ms,
        changed_at: ctx.index.0,
        policy: String::new(),
        changed_ms: 0,
    });
    Ok(CommandSuccess::for_uid(uid))
}

/// Updates a queue's settings. Existing messages are kept even if they exceed a new size limit.
pub(super) fn update(
    ctx: &mut CommandContext<'_, '_>,
    update: &wire::UpdateQueue,
) -> Result<CommandSuccess, CommandAbort> {
    let mut row: QueueRow = ctx.get_or_not_found(Table::Queues, Kind::Queue, &update.name)?;
    ctx.check_unchanged(Kind::Queue, &update.name, row.changed_at)?;
    let mut queue = row.queue.take().unwrap_or_default();
    queue.visibility_ms = update.visibility_ms.unwrap_or(queue.visibility_ms);
    queue.retention_ms = update.retention_ms.unwrap_or(queue.retention_ms);
    queue.max_messages = update.max_messages.unwrap_or(queue.max_messages);
    queue.max_bytes = update.max_bytes.unwrap_or(queue.max_bytes);
    queue.delay_s = update.delay_s.unwrap_or(queue.delay_s);
    queue.receive_wait_s = update.receive_wait_s.unwrap_or(queue.receive_wait_s);
    queue.max_message_bytes = update.max_message_bytes.unwrap_or(queue.max_message_bytes);
    if let Some(to) = &update.redrive_to {
        (queue.redrive_to, queue.redrive_after) = (to.clone(), update.redrive_after);
    }
    if let Some(allow) = &update.redrive_allow {
        queue.redrive_allow = (!allow.permission.is_empty()).then(|| allow.clone());
    }
    queue.key_reuse_s = update.key_reuse_s.unwrap_or(queue.key_reuse_s);
    queue.deduplicates_content = update.deduplicates_content.unwrap_or(queue.deduplicates_content);
    queue.deduplicates_per_group = update.deduplicates_per_group.unwrap_or(queue.deduplicates_per_group);
    queue.has_limit_per_group = update.has_limit_per_group.unwrap_or(queue.has_limit_per_group);
    queue.hides_managed_sse = update.hides_managed_sse.unwrap_or(queue.hides_managed_sse);
    if ctx.has(Feature::QueueAttributes) && update.set_tags.is_empty() && update.remove_tags.is_empty() {
        row.changed_ms = ctx.now_ms;
    }
    queue.tags = tag::merged(&queue.tags, &update.set_tags, &update.remove_tags)?;
    (row.queue, row.changed_at) = (Some(queue), ctx.index.0);
    let uid = row.uid;
    ctx.put(row);
    Ok(CommandSuccess::for_uid(uid))
}

pub(super) fn delete(ctx: &mut CommandContext<'_, '_>, name: &str) -> Result<CommandSuccess, CommandAbort> {
    let row: QueueRow = ctx.get_or_not_found(Table::Queues, Kind::Queue, name)?;
    ctx.check_unchanged(Kind::Queue, name, row.changed_at)?;
    ctx.delete(&row, Kind::Queue, row.uid);
    ctx.counts().queues -= 1;
    ctx.add_tombstone(DeletedKind::Queue, row.uid, name);
    Ok(CommandSuccess::for_uid(row.uid))
}
