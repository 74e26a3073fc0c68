//! The bounded queue between the threads that produce spans or log records and the task that sends them.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Lease, Pool};

use super::counts::Counts;
use super::destination::Batching;
use super::limits::{BATCH_BYTES, ITEM_LIMIT_BYTES, ITEM_OVERHEAD_BYTES, QUEUE_LIMIT_BYTES};

/// Returns an item's protobuf message. The sending task calls it, so that puts and deliveries do not pay for that.
pub(crate) type Encode = Box<dyn FnOnce() -> Vec<u8> + Send>;

#[derive(Default)]
struct Waiting {
    items: VecDeque<(usize, Encode, Option<Lease>)>,
    bytes: usize,
}

/// The queue of one signal.
pub(crate) struct Queue {
    waiting: Mutex<Waiting>,
    shares: Pool,
    batching: Batching,
    counts: Arc<Counts>,
    /// Signalled when a batch becomes full.
    pub(super) filled: Notify,
}

impl Queue {
    pub(super) fn new(batching: Batching, counts: Arc<Counts>) -> Self {
        let shares = Pool::new(QUEUE_LIMIT_BYTES as u64);
        Self { waiting: Mutex::default(), shares, batching, counts, filled: Notify::new() }
    }

    /// Adds an item whose long texts have this size, or drops and counts it. The node's own items have no `owner`.
    pub(crate) fn push(&self, owner: Option<(AccountId, Accounts)>, text_bytes: usize, encode: Encode) {
        let (bytes, mut waiting) = (text_bytes + ITEM_OVERHEAD_BYTES, self.waiting.lock());
        let has_room = waiting.items.len() < self.batching.queue_items && waiting.bytes + bytes <= QUEUE_LIMIT_BYTES;
        // An item counts for whichever limit it uses more of.
        let weight = bytes.max(QUEUE_LIMIT_BYTES / self.batching.queue_items.max(1)) as u64;
        let owner = owner.filter(|(_, accounts)| accounts.count > 1);
        let lease = owner.map(|(account, accounts)| self.shares.take(account, weight, accounts)).transpose();
        let Some(lease) = lease.ok().filter(|_| has_room && bytes <= ITEM_LIMIT_BYTES) else {
            self.counts.queue_full.add(1);
            return;
        };
        let was_full = self.is_batch(waiting.items.len(), waiting.bytes);
        waiting.items.push_back((bytes, encode, lease));
        waiting.bytes += bytes;
        if !was_full && self.is_batch(waiting.items.len(), waiting.bytes) {
            self.filled.notify_one();
        }
    }

    fn is_batch(&self, items: usize, bytes: usize) -> bool {
        items >= self.batching.batch_items.min(self.batching.queue_items) || bytes >= BATCH_BYTES
    }

    pub(super) fn has_full_batch(&self) -> bool {
        let waiting = self.waiting.lock();
        self.is_batch(waiting.items.len(), waiting.bytes)
    }

    /// Removes the oldest items, up to one batch, and encodes them.
    pub(super) fn take(&self) -> Vec<Vec<u8>> {
        let (mut batch, mut batch_bytes, mut waiting) = (Vec::new(), 0, self.waiting.lock());
        while !self.is_batch(batch.len(), batch_bytes)
            && let Some((bytes, encode, _)) = waiting.items.pop_front()
        {
            batch.push(encode);
            batch_bytes += bytes;
        }
        waiting.bytes -= batch_bytes;
        drop(waiting);
        batch.into_iter().map(|encode| encode()).collect()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn the_queue_and_its_batches_are_bounded_in_items_and_bytes() {
        let large = BATCH_BYTES - ITEM_OVERHEAD_BYTES;
        for (queue_items, batch_items, text_bytes, pushed, batches, wakes) in [
            (5, 2, 0, 1_u8, vec![1], false),
            (5, 2, 0, 9, vec![2, 2, 1], true),
            (3, 9, 0, 4, vec![3], true),
            (99, 9, large, 40, vec![1; 32], true),
            (99, 9, ITEM_LIMIT_BYTES, 1, Vec::new(), false),
        ] {
            let batching = Batching { delay_ms: 1, retry_limit_ms: 1, queue_items, batch_items };
            let queue = Queue::new(batching, Arc::default());
            (0..pushed).for_each(|nth| queue.push(None, text_bytes, Box::new(move || vec![nth])));
            assert_eq!(queue.filled.notified().now_or_never().is_some(), wakes, "{batching:?}");
            let taken: Vec<_> = std::iter::repeat_with(|| queue.take()).take_while(|it| !it.is_empty()).collect();
            assert_eq!(taken.iter().map(Vec::len).collect::<Vec<_>>(), batches, "{batching:?}");
            let kept: Vec<u8> = taken.concat().concat();
            assert!(kept.iter().copied().eq((0..pushed).take(kept.len())), "the oldest items are kept: {kept:?}");
            assert_eq!(queue.counts.queue_full.get(), u64::from(pushed) - kept.len() as u64);
            assert_eq!(queue.waiting.lock().bytes, 0);
        }
    }

    #[test]
    fn a_busy_account_leaves_room_for_another() {
        let queue =
            Queue::new(Batching { delay_ms: 1, retry_limit_ms: 1, queue_items: 8, batch_items: 8 }, Arc::default());
        let accounts = Some(Accounts { count: 2, management: AccountId::default() });
        for [busy, quiet] in [[1_u8, 0], [0, 1]] {
            for account in [[busy; 9], [quiet; 9]].concat() {
                queue.push(AccountId::from_number(account.into()).zip(accounts), 0, Box::new(move || vec![account]));
            }
            assert_eq!(queue.take().concat(), [&[busy; 6][..], &[quiet; 2]].concat());
        }
    }
}
