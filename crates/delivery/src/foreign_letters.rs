//! Proposes a dispatcher's commands, and first puts the dead letters for another account's queue under that account's key.

use std::collections::BTreeSet;

use bytes::Bytes;

use bascule_model::uid::{GroupId, Sequence, Uid};
use bascule_routing::event_text;
use bascule_routing::payload_crypto::FrameBinding;
use bascule_statemachine::codec::shard::{Command, DeadLetter, Kind};
use bascule_statemachine::ports::propose::ProposeError;
use bascule_statemachine::shard::read;
use bascule_statemachine::shard::reply::Reply;

use crate::context::DeliveryContext;

/// The payloads that one Raft entry takes besides its commands, unless it has only one.
const FRAMES_LIMIT_BYTES: usize = 512 * 1_024;

/// Returns one reply for each command. A checkpoint can have a thousand dead letters, so their payloads may need several
/// Raft entries. If a later entry fails, repeating all commands is safe.
pub(crate) async fn propose(
    context: &DeliveryContext,
    (group, term): (GroupId, u64),
    commands: Vec<Command>,
) -> Result<Vec<Reply>, ProposeError> {
    let (mut replies, mut waiting, mut frame_bytes) = (Vec::new(), Vec::with_capacity(commands.len()), 0);
    // A key provider that is down may take seconds to fail, so it is asked only once for each target.
    let mut failed = BTreeSet::new();
    for mut command in commands {
        let mut bytes = 0;
        if let Some(Kind::DeadLetter(letter)) = &mut command.kind
            && is_for_other_account(context, letter)
        {
            let has_failed = failed.contains(&letter.target);
            match if has_failed { None } else { Box::pin(new_frame(context, group, letter)).await } {
                Some(frame) => (bytes, letter.frame) = (frame.len(), frame),
                None => {
                    tracing::warn!(
                        target_uid = letter.target,
                        "cannot encrypt a dead letter for another account's queue; storing it in the bus's table instead"
                    );
                    failed.insert(letter.target);
                    letter.queue = 0;
                }
            }
        }
        if frame_bytes + bytes > FRAMES_LIMIT_BYTES && !waiting.is_empty() {
            replies.extend(context.propose.shard(group, Some(term), std::mem::take(&mut waiting)).await?);
            frame_bytes = 0;
        }
        frame_bytes += bytes;
        waiting.push(command);
    }
    replies.extend(context.propose.shard(group, Some(term), waiting).await?);
    Ok(replies)
}

fn is_for_other_account(context: &DeliveryContext, letter: &DeadLetter) -> bool {
    let view = context.view_store.current();
    let bus = view.lane(Uid(letter.target)).and_then(|lane| view.bus_by_uid(lane.bus));
    let queue = view.queue_by_uid(Uid(letter.queue)).filter(|_| !view.keys.is_empty());
    queue.is_some_and(|queue| bus.is_none_or(|bus| bus.account != queue.account))
}

/// Returns an empty frame if the event can keep its own, and `None` if a key or the event cannot be read.
async fn new_frame(context: &DeliveryContext, group: GroupId, letter: &DeadLetter) -> Option<Bytes> {
    let view = context.view_store.current();
    let event = read::event(&*context.tables.view(group).ok()?, Sequence(letter.sequence)).ok()?;
    let (Some(event), Some(queue)) = (event, view.queue_by_uid(Uid(letter.queue))) else { return Some(Bytes::new()) };
    if !event_text::key_of(&event.frame).is_some_and(|key| view.must_change_key((event.bus, key), queue)) {
        return Some(Bytes::new());
    }
    let binding = FrameBinding::of_event(&event);
    let payload = context.crypto.decrypt(&view, binding, &event.frame).await.ok()?;
    context.crypto.encrypt(&view, view.message_key(queue, None)?, binding.for_input(), &payload).await.ok()
}
