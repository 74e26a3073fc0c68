//! Holds receives on a group's leader until an entry stores a message for their queue.
//!
//! The receive then joins that entry, so the message reaches its consumer after one Raft round instead of two. Nothing
//! depends on this: a message that no receive waits for becomes visible as usual.

use std::collections::BTreeMap;

use bascule_statemachine::codec::shard::{Command, Receive};
use bascule_statemachine::shard::reply::Reply;

use crate::limits::GROUP_WAITING_LIMIT_RECEIVES;

/// A queue's uid, and a number that rises with each receive.
pub(crate) type Ticket = (u64, u64);

/// The waiting receives of one group. Each has a limit of messages, and a `T` that answers its caller.
pub(crate) struct WaitingReceives<T> {
    all: BTreeMap<Ticket, (u32, T)>,
    added: u64,
}

impl<T> Default for WaitingReceives<T> {
    fn default() -> Self {
        Self { all: BTreeMap::new(), added: 0 }
    }
}

/// Returns the receive of a call that has only that and its audit record, if the receive is to wait.
pub(crate) fn of_call(commands: &[Command]) -> Option<&Receive> {
    let (first, rest) = commands.split_first()?;
    first.waiting_receive().filter(|_| rest.iter().all(Command::is_audit_record))
}

/// The replies to a waiting receive that was not written, for whatever reason.
pub(crate) fn no_messages() -> Vec<Reply> {
    vec![Reply::Received(Vec::new())]
}

impl<T> WaitingReceives<T> {
    /// Returns `None` if too many wait.
    pub(crate) fn add(&mut self, queue: u64, limit: u32, call: T) -> Option<Ticket> {
        if self.all.len() >= GROUP_WAITING_LIMIT_RECEIVES {
            return None;
        }
        self.added += 1;
        self.all.insert((queue, self.added), (limit, call));
        Some((queue, self.added))
    }

    /// Returns false if an entry has already taken the receive.
    pub(crate) fn withdraw(&mut self, ticket: Ticket) -> bool {
        self.all.remove(&ticket).is_some()
    }

    /// Takes as many receives as the messages of `commands` need, oldest first. `fits` is asked for each before it is
    /// taken.
    pub(crate) fn take_for<'a>(
        &mut self,
        commands: impl Iterator<Item = &'a Command>,
        mut fits: impl FnMut(&T) -> bool,
    ) -> Vec<T> {
        let (mut taken, mut room) = (Vec::new(), BTreeMap::<u64, u32>::new());
        if self.all.is_empty() {
            return taken;
        }
        for queue in commands.flat_map(Command::queues_of_visible_messages) {
            if let Some(left) = room.get_mut(&queue).filter(|left| **left > 0) {
                *left -= 1;
                continue;
            }
            let oldest = self.all.range((queue, 0)..=(queue, u64::MAX)).next();
            let ticket = oldest.filter(|(_, (_, call))| fits(call)).map(|(ticket, _)| *ticket);
            if let Some((limit, call)) = ticket.and_then(|ticket| self.all.remove(&ticket)) {
                room.insert(queue, limit.saturating_sub(1));
                taken.push(call);
            }
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use bascule_statemachine::codec::shard::{
        Append, DirectTarget, Enqueue, Event, Kind, NewMessage, SendMessages, Settle, Stamp,
    };

    use super::*;

    fn put(queues: &[u64]) -> Kind {
        let direct = queues.iter().map(|queue| DirectTarget { queue: *queue, ..DirectTarget::default() }).collect();
        let event = Event { stamp: Some(Stamp { direct, ..Stamp::default() }), ..Event::default() };
        Kind::Append(Append { events: vec![event], ..Append::default() })
    }

    fn send(queue: u64, count: usize, delay_s: u32) -> Kind {
        let messages = vec![NewMessage { delay_s, ..NewMessage::default() }; count];
        Kind::SendMessages(SendMessages { queue, messages })
    }

    fn enqueue(queue: u64, delay_s: u32) -> Kind {
        Kind::Enqueue(Enqueue { queue, delay_s, ..Enqueue::default() })
    }

    #[test]
    fn an_entry_takes_the_oldest_receives_that_its_messages_need() {
        for (case, kinds, room, expected) in [
            ("no message", vec![Kind::Settle(Settle::default()), put(&[])], 9, ""),
            ("another queue", vec![put(&[7])], 9, ""),
            ("one message", vec![put(&[5])], 9, "a"),
            ("as many as the first takes", vec![put(&[5]), enqueue(5, 0)], 9, "a"),
            ("one more", vec![send(5, 3, 0)], 9, "ac"),
            ("more than all take", vec![send(5, 50, 0)], 9, "acd"),
            ("two queues", vec![put(&[5, 6])], 9, "ab"),
            ("delayed messages", vec![send(5, 1, 1), enqueue(5, 1)], 9, ""),
            ("a full entry", vec![send(5, 50, 0)], 2, "ac"),
        ] {
            let mut waiting = WaitingReceives::default();
            let tickets = [(5, 2, 'a'), (6, 1, 'b'), (5, 1, 'c'), (5, 1, 'd')]
                .map(|(queue, limit, name)| (waiting.add(queue, limit, name).unwrap(), name));
            let (commands, mut asked) = (Vec::from_iter(kinds.into_iter().map(|kind| Command { kind: Some(kind) })), 0);
            let fits = |_: &char| {
                asked += 1;
                asked <= room
            };
            assert_eq!(String::from_iter(waiting.take_for(commands.iter(), fits)), expected, "{case}");
            for (ticket, name) in tickets {
                assert_eq!(waiting.withdraw(ticket), !expected.contains(name), "{case}: {name}");
            }
        }
    }

    #[test]
    fn only_a_limited_number_waits() {
        let mut waiting = WaitingReceives::default();
        let tickets = Vec::from_iter((0..=GROUP_WAITING_LIMIT_RECEIVES).filter_map(|_| waiting.add(5, 1, ())));
        assert_eq!(tickets.len(), GROUP_WAITING_LIMIT_RECEIVES);
        assert!(waiting.withdraw(tickets[0]) && waiting.add(5, 1, ()).is_some());
    }
}
