//! Records the history of each queue message as subscribers observed it.
//!
//! In: receipts, settlement requests and responses, and abandoned streams.
//! Out: those observations, grouped by message.
//! Never: analysis, which is the job of [`analysis`](super::analysis).

use std::collections::{BTreeMap, VecDeque};

use bascule_api::v1::{QueueMessage, SettledReceipt};
use bascule_tests::ledger::read_event;

/// The error code for a message that was deleted or received again.
pub const STALE: &str = "RECEIPT_HANDLE_STALE";
/// The error code for a request with an unknown outcome.
pub const UNKNOWN: &str = "OUTCOME_UNKNOWN";

/// A request on a receipt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReceiptAction {
    /// Deletes the message.
    Ack,
    /// Releases the message.
    Nack,
    /// Extends the visibility timeout.
    Extend,
}

impl ReceiptAction {
    /// The name used in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ack => "ack",
            Self::Nack => "nack",
            Self::Extend => "extend",
        }
    }
}

/// A settlement that was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejectedSettlement {
    /// The request.
    pub ask: ReceiptAction,
    /// The error code.
    pub code: String,
    /// The time of the response, in Unix milliseconds.
    pub heard_ms: u64,
}

/// One receipt of a message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Receipt {
    /// The subscriber that received the message.
    pub subscriber: usize,
    /// The receive count reported by the server, starting at 1.
    pub number: u32,
    /// The time of arrival, in Unix milliseconds.
    pub heard_ms: u64,
    /// The logical time of arrival.
    pub heard: u64,
    /// Whether it came from a stream opened after the last kill.
    pub fresh: bool,
    /// Whether it was unsettled or in transit when the daemon was killed.
    pub at_kill: bool,
    /// The time of the ack or nack request, in Unix milliseconds.
    pub asked_ms: Option<u64>,
    /// The logical time of the delete request.
    pub ack_asked: Option<u64>,
    /// The logical time at which the deletion was acknowledged.
    pub ack_done: Option<u64>,
    /// The same in Unix milliseconds, or zero.
    pub ack_done_ms: u64,
    /// Whether the deletion was definitively rejected.
    pub ack_refused: bool,
    /// The request time of the last successful extension, in Unix milliseconds.
    pub extended_ms: Option<u64>,
    /// Whether a nack was sent and not rejected.
    pub nacked: bool,
    /// Whether the stream was abandoned while the receipt was unsettled.
    pub left: bool,
    /// Whether the stream broke with a request pending, which may have succeeded and is retried.
    pub asked_again: bool,
    /// The rejected requests.
    pub refused: Vec<RejectedSettlement>,
    open: VecDeque<(ReceiptAction, u64)>,
}

/// One message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Message {
    /// Id of its event.
    pub event: String,
    /// The label that the producer gave the event.
    pub mark: String,
    /// The first receive time reported by the server, in Unix milliseconds.
    pub first_received_ms: u64,
    /// Whether a later receipt reported a different first receive time, which indicates a rollback.
    pub began_anew: bool,
    /// The receipts, in order of arrival.
    pub receipts: Vec<Receipt>,
}

impl Message {
    /// The highest receive count seen.
    #[must_use]
    pub fn last_number(&self) -> u32 {
        self.receipts.iter().map(|receipt| receipt.number).max().unwrap_or_default()
    }
}

/// The history of all messages.
#[derive(Debug, Default)]
pub struct QueueHistory {
    /// By the message's id.
    pub messages: BTreeMap<String, Message>,
    /// Response counts by request kind and error code (`OK` for success).
    pub answers: BTreeMap<(ReceiptAction, String), u64>,
    /// The number of receipts.
    pub receipts: u64,
    /// Deletions that were acknowledged.
    pub deleted: u64,
    /// Receipts that were unsettled when their streams were abandoned.
    pub left: u64,
    moment: u64,
    /// The message id and receipt index of each unsettled receipt, by subscriber and handle.
    open: BTreeMap<usize, BTreeMap<String, (String, usize)>>,
}

impl QueueHistory {
    const fn next(&mut self) -> u64 {
        self.moment += 1;
        self.moment
    }

    /// Records a received message. `fresh` means that its stream was opened after the last kill.
    pub fn record_receipt(&mut self, subscriber: usize, message: &QueueMessage, fresh: bool, now_ms: u64) {
        let heard = self.next();
        self.receipts += 1;
        let first = message.first_received_time.unwrap_or_default();
        let millis = first.seconds * 1_000 + i64::from(first.nanos) / 1_000_000;
        let first_received_ms = u64::try_from(millis).unwrap_or_default();
        let row = self.messages.entry(message.message_id.clone()).or_insert_with(|| {
            let event = read_event(&message.body).unwrap_or_default();
            Message { event: event.id, mark: event.mark, first_received_ms, ..Message::default() }
        });
        row.began_anew |= row.first_received_ms != first_received_ms;
        let number = message.receive_count;
        let at_kill = !fresh;
        row.receipts.push(Receipt {
            subscriber,
            number,
            heard_ms: now_ms,
            heard,
            fresh,
            at_kill,
            ..Receipt::default()
        });
        let place = (message.message_id.clone(), row.receipts.len() - 1);
        self.open.entry(subscriber).or_default().insert(message.receipt_handle.clone(), place);
    }

    fn receipt(&mut self, subscriber: usize, handle: &str) -> Option<&mut Receipt> {
        let (message, at) = self.open.get(&subscriber)?.get(handle)?;
        self.messages.get_mut(message)?.receipts.get_mut(*at)
    }

    /// Records a request that is about to be sent.
    pub fn record_request(&mut self, subscriber: usize, handles: &[String], ask: ReceiptAction, now_ms: u64) {
        let moment = self.next();
        for handle in handles {
            let Some(receipt) = self.receipt(subscriber, handle) else { continue };
            receipt.open.push_back((ask, now_ms));
            match ask {
                ReceiptAction::Ack => (receipt.ack_asked, receipt.asked_ms) = (Some(moment), Some(now_ms)),
                // Assume success until rejected, since a request without a response may have succeeded.
                ReceiptAction::Nack => (receipt.nacked, receipt.asked_ms) = (true, Some(now_ms)),
                ReceiptAction::Extend => {}
            }
        }
    }

    /// Records settlement results, which arrive in request order.
    pub fn settled(&mut self, subscriber: usize, results: &[SettledReceipt], now_ms: u64) {
        let moment = self.next();
        for result in results {
            let is_done = result.error_code.is_empty();
            // Unknown receipts come from the forgetful subscriber of the negative control.
            let Some(receipt) = self.receipt(subscriber, &result.receipt_handle) else { continue };
            let Some((ask, asked_ms)) = receipt.open.pop_front() else { continue };
            let code = if is_done { "OK" } else { &result.error_code };
            match ask {
                ReceiptAction::Ack if is_done => (receipt.ack_done, receipt.ack_done_ms) = (Some(moment), now_ms),
                ReceiptAction::Extend if is_done => receipt.extended_ms = Some(asked_ms),
                // Errors other than stale may follow an earlier attempt that succeeded.
                ReceiptAction::Ack => receipt.ack_refused = code == STALE || (!receipt.asked_again && code != UNKNOWN),
                ReceiptAction::Nack if !is_done && !receipt.asked_again => receipt.nacked = false,
                ReceiptAction::Nack | ReceiptAction::Extend => {}
            }
            if !is_done {
                receipt.refused.push(RejectedSettlement { ask, code: code.to_owned(), heard_ms: now_ms });
            }
            self.deleted += u64::from(ask == ReceiptAction::Ack && is_done);
            *self.answers.entry((ask, code.to_owned())).or_default() += 1;
            if let Some(open) = self.open.get_mut(&subscriber).filter(|_| ask != ReceiptAction::Extend) {
                open.remove(&result.receipt_handle);
            }
        }
    }

    /// Applies `change` to a subscriber's unsettled receipts and returns their number.
    fn of_open(&mut self, subscriber: usize, change: impl Fn(&mut Receipt)) -> u64 {
        let handles: Vec<String> = self.open.get(&subscriber).into_iter().flat_map(BTreeMap::keys).cloned().collect();
        for handle in &handles {
            if let Some(receipt) = self.receipt(subscriber, handle) {
                change(receipt);
            }
        }
        handles.len() as u64
    }

    /// Records a kill, which may have lost pending requests.
    pub fn killed(&mut self) {
        for subscriber in self.open.keys().copied().collect::<Vec<_>>() {
            self.of_open(subscriber, |receipt| receipt.at_kill = true);
        }
    }

    /// Records a broken stream. Pending requests are retried on the next stream.
    pub fn broke(&mut self, subscriber: usize) {
        self.of_open(subscriber, |receipt| receipt.asked_again |= !receipt.open.is_empty());
    }

    /// Records that a subscriber abandoned its stream and its unsettled receipts.
    pub fn left(&mut self, subscriber: usize) {
        self.left += self.of_open(subscriber, |receipt| receipt.left = true);
        self.open.remove(&subscriber);
    }
}
