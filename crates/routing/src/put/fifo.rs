//! Sends messages to a FIFO queue that has several shard groups.

use std::collections::BTreeMap;

use futures_util::future::{join_all, try_join_all};

use bascule_model::id::{self, EventId};
use bascule_model::uid::GroupId;
use bascule_statemachine::codec::shard::{NewMessage, Receipt, Token};
use bascule_view::{Queue, View, group_selector};

use super::proposal::EventOrigin;
use super::{EventPublisher, Sent};
use crate::error::EntryError;
use crate::limits::DELIVERY_TOKEN_KEPT_MS;

/// Returns the shard group that must store a new message, if the queue is a FIFO queue.
#[must_use]
pub fn fifo_group(view: &View, queue: &Queue, message: &NewMessage) -> Option<GroupId> {
    group_of(&group_selector::fifo_groups(view, queue), message)
}

fn group_of(groups: &[GroupId], message: &NewMessage) -> Option<GroupId> {
    group_selector::of_message_group(groups, &message.fifo.as_ref()?.group)
}

impl EventPublisher {
    /// Returns the token that makes it safe to send a dead letter again, if it could not be deleted after its move.
    #[must_use]
    pub fn move_token(&self, view: &View, to: &Queue, (from, letter): (Receipt, EventId), new: &NewMessage) -> Token {
        let name = id::hash("move", &[&from.queue.to_be_bytes(), &from.sequence.to_be_bytes(), &letter.0]);
        let token = self.account_token(view, (to.account, to.uid), &name, DELIVERY_TOKEN_KEPT_MS);
        Token { event_id: new.id.clone(), ..token }
    }

    /// A shard group that fails takes only its own messages with it. The call fails if all groups do.
    pub(super) async fn send_to_groups(
        &self,
        (queue, groups): (&Queue, &[GroupId]),
        origin: EventOrigin,
        messages: Vec<NewMessage>,
    ) -> Result<Sent, EntryError> {
        if !queue.deduplicates_per_group {
            return self.send_one_by_one((queue, groups), origin, messages).await;
        }
        let mut parts: BTreeMap<_, (Vec<usize>, Vec<NewMessage>)> = BTreeMap::new();
        for (position, message) in messages.into_iter().enumerate() {
            let (positions, messages) = parts.entry(group_of(groups, &message)).or_default();
            positions.push(position);
            messages.push(message);
        }
        let sends = parts.into_iter().map(|(group, (positions, messages))| async move {
            (positions, self.send_to_group((queue, group), origin, messages).await)
        });
        merge(join_all(sends).await)
    }

    /// The queue's scope of deduplication was widened after it got its groups, so any of them may know a message's id.
    async fn send_one_by_one(
        &self,
        (queue, groups): (&Queue, &[GroupId]),
        origin: EventOrigin,
        messages: Vec<NewMessage>,
    ) -> Result<Sent, EntryError> {
        let (mut parts, mut failure) = (Vec::new(), None);
        for (position, message) in messages.into_iter().enumerate() {
            // No message may overtake one that failed.
            let sent = match failure.clone() {
                Some(error) => Err(error),
                None => self.send_unless_known((queue, groups), origin, message).await,
            };
            failure =
                sent.clone().and_then(|results| results.into_iter().flatten().try_for_each(|it| it.map(drop))).err();
            parts.push((vec![position], sent));
        }
        merge(parts)
    }

    async fn send_unless_known(
        &self,
        (queue, groups): (&Queue, &[GroupId]),
        origin: EventOrigin,
        message: NewMessage,
    ) -> Result<Sent, EntryError> {
        let own = group_of(groups, &message);
        let check = NewMessage { only_checks: true, frame: Default::default(), ..message.clone() };
        let others = groups.iter().copied().map(Some).filter(|group| *group != own);
        let checks = others.map(|group| self.send_to_group((queue, group), origin, vec![check.clone()]));
        let answers = try_join_all(checks).await?;
        match answers.into_iter().flatten().flatten().flatten().find(|answer| answer.is_repeat) {
            Some(known) => Ok(Some(vec![Ok(known)])),
            None => self.send_to_group((queue, own), origin, vec![message]).await,
        }
    }
}

/// Puts the results of a send's parts back in the order of its messages.
fn merge(parts: Vec<(Vec<usize>, Result<Sent, EntryError>)>) -> Result<Sent, EntryError> {
    if parts.iter().all(|(_, sent)| sent.is_err()) {
        // Any other error would say that nothing was stored.
        let first =
            parts.into_iter().map(|(_, sent)| sent).min_by_key(|sent| !matches!(sent, Err(EntryError::Unknown)));
        return first.unwrap_or(Ok(Some(Vec::new())));
    }
    let mut results = BTreeMap::new();
    for (positions, sent) in parts {
        match sent {
            Ok(Some(each)) => results.extend(positions.into_iter().zip(each)),
            Ok(None) => return Ok(None),
            Err(error) => results.extend(positions.into_iter().map(|position| (position, Err(error.clone())))),
        }
    }
    Ok(Some(results.into_values().collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::put::Accepted;

    #[test]
    fn a_failed_group_fails_only_its_own_messages() {
        let ok = |id: u8| Ok(Accepted::from(EventId([id; 16])));
        let (down, unknown) = (|| EntryError::NoLeader, || EntryError::Unknown);
        for (first, second, merged) in [
            (Ok(Some(vec![ok(0), ok(2)])), Ok(Some(vec![ok(1)])), Ok(Some(vec![ok(0), ok(1), ok(2)]))),
            (Err(down()), Ok(Some(vec![ok(1)])), Ok(Some(vec![Err(down()), ok(1), Err(down())]))),
            (Err(down()), Err(unknown()), Err(unknown())),
            (Err(down()), Ok(None), Ok(None)),
        ] {
            assert_eq!(merge(vec![(vec![0, 2], first), (vec![1], second)]), merged);
        }
    }
}
