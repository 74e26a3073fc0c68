//! Determines why a message was redelivered, and the earliest time at which that was allowed.

use std::collections::BTreeSet;

use crate::queue::history::{Message, Receipt};

/// Tolerance for clock differences on one machine and for delivery latency.
pub const TOLERANCE_MS: u64 = 500;

/// The reason that the previous receipt ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RedeliveryCause {
    /// The subscriber released the message.
    Nack,
    /// The subscriber abandoned its stream while holding the message.
    Abandoned,
    /// The message was in transit when a stream was abandoned or a connection broke.
    LostInTransit,
    /// The visibility timeout expired during a kill, or before the subscriber settled the message.
    Timeout,
    /// The message came back after an acknowledged deletion.
    Deleted,
    /// The message was redelivered although it was settled in good time and no kill intervened.
    Ignored,
    /// The message was redelivered before its visibility timeout expired.
    Early,
}

impl RedeliveryCause {
    /// All causes, in report order.
    pub const ALL: [Self; 7] =
        [Self::Nack, Self::Abandoned, Self::LostInTransit, Self::Timeout, Self::Deleted, Self::Ignored, Self::Early];

    /// The description used in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Nack => "given back (nack)",
            Self::Abandoned => "held by a subscriber that left its stream without a word",
            Self::LostInTransit => "on its way when a stream was left or its connection broke",
            Self::Timeout => "visibility timeout over, at a kill or before anything was asked for",
            Self::Deleted => "its deletion had been acknowledged",
            Self::Ignored => "its settlement was asked for in time, and no kill came between",
            Self::Early => "before its time, for no reason that is known",
        }
    }
}

/// The earliest time at which each receipt of a message can have been issued.
///
/// The server reports when it issued the first receipt. A later receipt can be issued only after the previous one is
/// released or expires. A receipt lasts at least one visibility timeout from its issue or its last acknowledged
/// extension.
#[derive(Debug)]
pub struct Times {
    /// The earliest times of receipts 1, 2, …, plus that of the next receipt.
    from_ms: Vec<u64>,
    /// Receipts whose successor came too early.
    early: BTreeSet<u32>,
    hidden_ms: u64,
}

impl Times {
    /// Computes the times for a minimum visibility timeout of `hidden_ms`.
    #[must_use]
    pub fn of(message: &Message, hidden_ms: u64) -> Self {
        let (mut from_ms, mut early) = (vec![message.first_received_ms], BTreeSet::new());
        let mut earliest = message.first_received_ms;
        for number in 1..=message.last_number() {
            let receipt = message.receipts.iter().find(|receipt| receipt.number == number);
            let over = receipt.map_or(earliest.saturating_add(hidden_ms), |it| over_ms(it, earliest, hidden_ms));
            let again = message.receipts.iter().filter(|later| later.number > number).map(|later| later.heard_ms).min();
            if again.is_some_and(|again| again.saturating_add(TOLERANCE_MS) < over) {
                early.insert(number);
            }
            // Report an early receipt once, without also flagging its successors.
            earliest = again.map_or(over, |again| over.min(again));
            from_ms.push(earliest);
        }
        Self { from_ms, early, hidden_ms }
    }

    /// Returns the earliest time at which a receipt can have expired.
    #[must_use]
    pub fn over_ms(&self, number: u32) -> u64 {
        self.from_ms.get(usize::try_from(number).unwrap_or(usize::MAX)).copied().unwrap_or_default()
    }

    /// Whether the receipt was still unsettled in the last quarter of its timeout, so that a correct daemon may
    /// redeliver it.
    #[must_use]
    pub fn is_late(&self, receipt: &Receipt) -> bool {
        let over_ms = self.over_ms(receipt.number);
        receipt.asked_ms.is_none_or(|asked_ms| asked_ms.saturating_add(self.hidden_ms / 4) >= over_ms)
    }

    /// Returns the reason for the redelivery after receipt `number`.
    #[must_use]
    pub fn cause(&self, message: &Message, number: u32, came_back: bool) -> RedeliveryCause {
        let receipt = message.receipts.iter().find(|receipt| receipt.number == number);
        match receipt {
            _ if came_back => RedeliveryCause::Deleted,
            _ if self.early.contains(&number) => RedeliveryCause::Early,
            None => RedeliveryCause::LostInTransit,
            Some(receipt) if receipt.nacked => RedeliveryCause::Nack,
            Some(receipt) if receipt.left => RedeliveryCause::Abandoned,
            Some(receipt) if receipt.at_kill || self.is_late(receipt) => RedeliveryCause::Timeout,
            Some(_) => RedeliveryCause::Ignored,
        }
    }
}

fn over_ms(receipt: &Receipt, handed_out_ms: u64, hidden_ms: u64) -> u64 {
    if receipt.nacked {
        return receipt.asked_ms.unwrap_or_default().max(handed_out_ms);
    }
    let extended_ms = receipt.extended_ms.map_or(0, |asked_ms| asked_ms.saturating_add(hidden_ms));
    // On a stream not affected by a kill, assume that a receipt arrives within half a timeout of its issue.
    let taken_ms = match receipt.number {
        2.. if receipt.fresh => receipt.heard_ms.saturating_add(hidden_ms / 2),
        _ => 0,
    };
    handed_out_ms.saturating_add(hidden_ms).max(extended_ms).max(taken_ms)
}
