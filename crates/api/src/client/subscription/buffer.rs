//! A subscription's buffer of unread items and unconfirmed requests.
//!
//! In: the server's responses and the requests sent.
//! Out: items in order, and the requests to resend after reconnecting.
//! Never: buffers more messages than the window allows, or keeps a superseded state change or disconnect.

use std::collections::VecDeque;

use super::Heard;
use super::credit::Credit;
use crate::v1::subscribe_request::Action;
use crate::v1::{QueueMessage, SettledReceipt};

/// The buffered state of a subscription.
#[derive(Debug)]
pub(super) struct SubscriptionBuffer {
    pub(super) credit: Credit,
    inbox: VecDeque<Heard>,
    /// Unconfirmed requests, oldest first.
    unanswered: VecDeque<UnconfirmedRequest>,
}

/// An unconfirmed ack, nack or extend.
#[derive(Debug)]
struct UnconfirmedRequest {
    action: Action,
    /// Who made the request.
    by: Requester,
}

/// The origin of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Requester {
    /// The caller, who receives the result even after a reconnect.
    Caller,
    /// The subscription itself.
    Internal,
}

impl SubscriptionBuffer {
    pub(super) fn new(limit: u32) -> Self {
        Self { credit: Credit::new(limit), inbox: VecDeque::new(), unanswered: VecDeque::new() }
    }

    /// Takes the next unread item.
    pub(super) fn next(&mut self) -> Option<Heard> {
        let heard = self.inbox.pop_front()?;
        if matches!(heard, Heard::Message(_)) {
            self.credit.on_consumed();
        }
        Some(heard)
    }

    /// Returns all unread items.
    pub(super) fn into_unread(self) -> Vec<Heard> {
        self.inbox.into()
    }

    pub(super) fn unread_count(&self) -> usize {
        self.inbox.len()
    }

    /// The number of buffered messages.
    pub(super) fn message_count(&self) -> u32 {
        let count = self.inbox.iter().filter(|heard| matches!(heard, Heard::Message(_))).count();
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    /// Buffers messages and returns the receipt handles of those that do not fit.
    pub(super) fn messages(&mut self, messages: Vec<QueueMessage>) -> Vec<String> {
        let mut room = self.credit.capacity().saturating_sub(self.message_count());
        let mut refused = Vec::new();
        for message in messages {
            self.credit.on_received();
            if room == 0 {
                refused.push(message.receipt_handle);
                continue;
            }
            room -= 1;
            self.inbox.push_back(Heard::Message(Box::new(message)));
        }
        refused
    }

    /// Queues a state change or disconnect, replacing any unread item of the same kind.
    pub(super) fn push_status(&mut self, news: Heard) {
        let kind = std::mem::discriminant(&news);
        self.inbox.retain(|heard| std::mem::discriminant(heard) != kind);
        self.inbox.push_back(news);
    }

    /// Records the results of the oldest unconfirmed request.
    pub(super) fn settled(&mut self, results: Vec<SettledReceipt>) {
        let sent = self.unanswered.pop_front();
        if sent.is_none_or(|sent| sent.by == Requester::Caller) {
            self.inbox.push_back(Heard::Settled(results));
        }
    }

    /// Records a request that awaits confirmation.
    pub(super) fn sent(&mut self, action: Action, by: Requester) {
        self.unanswered.push_back(UnconfirmedRequest { action, by });
    }

    pub(super) fn unanswered_count(&self) -> usize {
        self.unanswered.len()
    }

    /// Handles the end of a stream. Internal nacks are dropped, since their messages reappear after the visibility
    /// timeout.
    pub(super) fn ended(&mut self, news: Heard) {
        self.unanswered.retain(|sent| sent.by == Requester::Caller);
        self.push_status(news);
    }

    /// Returns the requests to resend on a new stream.
    pub(super) fn requests_to_resend(&self) -> impl Iterator<Item = Action> {
        self.unanswered.iter().map(|sent| sent.action.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{SubscribeAck, SubscriptionState};

    fn message(id: u32) -> QueueMessage {
        QueueMessage { message_id: id.to_string(), receipt_handle: format!("r{id}"), ..QueueMessage::default() }
    }

    fn state(reason: u32) -> Heard {
        Heard::State { state: SubscriptionState::Active, reason: reason.to_string() }
    }

    fn end(reason: u32) -> Heard {
        Heard::Ended { code: "DRAINING".to_owned(), reason: reason.to_string() }
    }

    fn ack(handle: &str) -> Action {
        Action::Ack(SubscribeAck { receipt_handles: vec![handle.to_owned()] })
    }

    #[test]
    fn buffer_stays_bounded_across_reconnects() {
        let mut held = SubscriptionBuffer::new(3);
        held.sent(ack("a"), Requester::Caller);
        let mut refused_count = 0;
        for turn in 0..1_000 {
            let credits = held.credit.start_stream(held.message_count());
            held.push_status(state(turn));
            // The server uses all of its credit.
            let refused = held.messages((0..credits).map(message).collect());
            refused_count += refused.len();
            if !refused.is_empty() {
                held.sent(ack("refused"), Requester::Internal);
            }
            held.ended(end(turn));
            assert!(held.unread_count() <= 15 && held.message_count() <= 13, "{held:?}");
            assert_eq!(held.requests_to_resend().collect::<Vec<_>>(), [ack("a")]);
        }
        assert_eq!(refused_count, 989);
        // Only the latest state change and disconnect remain, in arrival order.
        let mut told: Vec<_> = std::iter::from_fn(|| held.next()).collect();
        assert_eq!(told.split_off(13), [state(999), end(999)]);
    }

    #[test]
    fn reconnecting_with_a_full_buffer_releases_only_what_the_caller_does_not_want() {
        for (wanted, released_count) in [(u64::MAX, 0), (4, 0), (3, 1)] {
            let mut held = SubscriptionBuffer::new(3);
            held.credit.at_most(wanted);
            let mut released = Vec::new();
            for _ in 0..2 {
                let credits = held.credit.start_stream(held.message_count());
                released.extend(held.messages((0..credits).map(message).collect()));
            }
            assert_eq!(released.len(), released_count, "{wanted}");
        }
    }

    #[test]
    fn unrequested_results_are_not_reported() {
        let mut held = SubscriptionBuffer::new(3);
        held.sent(ack("a"), Requester::Caller);
        held.sent(ack("b"), Requester::Internal);
        held.sent(ack("c"), Requester::Caller);
        for handle in ["a", "b", "c"] {
            let receipt_handle = handle.to_owned();
            held.settled(vec![SettledReceipt { receipt_handle, ..SettledReceipt::default() }]);
        }
        let told: Vec<_> = held.into_unread().into_iter().map(|heard| format!("{heard:?}")).collect();
        assert_eq!(told.len(), 2, "{told:?}");
        assert!(told[0].contains("\"a\"") && told[1].contains("\"c\""), "{told:?}");
    }
}
