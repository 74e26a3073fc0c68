//! Applies queue commands.

use bascule_model::fault::{Fault, Kind};

use crate::codec::control as wire;
use crate::codec::control::rows::{DeletedKind, QueueRow};
use crate::control::desk::{Desk, Stop, named, room};
use crate::control::reply::Done;
use crate::register::Table;

/// Creates a queue. As in SQS, this also succeeds if one exists with the same name and settings.
pub(super) fn create(desk: &mut Desk<'_, '_>, queue: &wire::Queue) -> Result<Done, Stop> {
    if let Some(old) = desk.get::<QueueRow>(&named(Table::Queues, desk.account, &queue.name))? {
        if old.queue.as_ref() == Some(queue) {
            return Ok(Done::about(old.uid));
        }
        return Err(Fault::already_exists(Kind::Queue, &queue.name).into());
    }
    let max = desk.quotas().account_queues;
    room("queues per account", desk.counts().queues, max)?;
    let uid = desk.mint()?;
    desk.counts().queues += 1;
    desk.put(QueueRow {
        uid,
        account: desk.account,
        queue: Some(queue.clone()),
        created_ms: desk.now_ms,
        changed_at: desk.index.0,
        policy: String::new(),
    });
    Ok(Done::about(uid))
}

/// Updates a queue's settings. Existing messages are kept even if they exceed a new size limit.
pub(super) fn update(desk: &mut Desk<'_, '_>, update: &wire::UpdateQueue) -> Result<Done, Stop> {
    let mut row: QueueRow = desk.need(Table::Queues, Kind::Queue, &update.name)?;
    desk.unless_changed(Kind::Queue, &update.name, row.changed_at)?;
    let mut queue = row.queue.take().unwrap_or_default();
    queue.visibility_ms = update.visibility_ms.unwrap_or(queue.visibility_ms);
    queue.retention_ms = update.retention_ms.unwrap_or(queue.retention_ms);
    queue.max_messages = update.max_messages.unwrap_or(queue.max_messages);
    queue.max_bytes = update.max_bytes.unwrap_or(queue.max_bytes);
    (row.queue, row.changed_at) = (Some(queue), desk.index.0);
    let uid = row.uid;
    desk.put(row);
    Ok(Done::about(uid))
}

pub(super) fn delete(desk: &mut Desk<'_, '_>, name: &str) -> Result<Done, Stop> {
    let row: QueueRow = desk.need(Table::Queues, Kind::Queue, name)?;
    desk.unless_changed(Kind::Queue, name, row.changed_at)?;
    desk.delete(&row, Kind::Queue, row.uid);
    desk.counts().queues -= 1;
    desk.bury(DeletedKind::Queue, row.uid, name);
    Ok(Done::about(row.uid))
}
