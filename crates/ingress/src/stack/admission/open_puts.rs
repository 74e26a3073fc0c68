//! Limits a node's open puts to what it finishes in [`PUT_TARGET_MS`], and divides that among the accounts.
//!
//! More open puts would only wait. At the limit, an account that has less than an equal share still passes, so a flood
//! from one account does not starve the others.

use std::collections::BTreeMap;
use std::time::Duration;

use bascule_model::name::AccountId;
use bascule_model::time::BootMillis;

use crate::limits::{BUSY_RETRY_MS, OPEN_PUTS_MAX_BYTES, OPEN_PUTS_MIN_BYTES, OVERLOAD_RETRY_LIMIT_MS, PUT_TARGET_MS};

/// The limit grows by the size of each fast put, divided by this.
const GROWTH_PART: usize = 4;
/// Puts leave one in this many of the node's calls to other operations and accounts.
const RESERVED_CALLS_PART: usize = 4;

#[derive(Debug, Clone, Copy, Default)]
struct Load {
    calls: usize,
    bytes: usize,
}

/// A put that was admitted.
#[derive(Debug)]
pub(super) struct OpenPut {
    account: AccountId,
    bytes: usize,
    /// The bytes of all open puts at its start, including its own.
    open_bytes: usize,
}

impl OpenPut {
    pub(super) const fn account_and_bytes(&self) -> (AccountId, usize) {
        (self.account, self.bytes)
    }
}

/// The open puts of one node.
#[derive(Debug)]
pub(super) struct OpenPuts {
    limit: Load,
    total: Load,
    accounts: BTreeMap<AccountId, Load>,
    /// The time since boot at which the put that was refused last should come again.
    last_retry: Duration,
}

impl OpenPuts {
    pub(super) fn new(calls_limit: usize) -> Self {
        let limit = Load { calls: calls_limit - calls_limit / RESERVED_CALLS_PART, bytes: OPEN_PUTS_MAX_BYTES };
        Self { limit, total: Load::default(), accounts: BTreeMap::new(), last_retry: Duration::ZERO }
    }

    /// Returns `None` if the node is at its limit and the account has its share.
    pub(super) fn begin(&mut self, account: AccountId, bytes: usize) -> Option<OpenPut> {
        if let Some(own) = self.accounts.get(&account) {
            let is_over = |of: fn(&Load) -> usize| {
                of(&self.total) >= of(&self.limit) && of(own) >= of(&self.limit) / self.accounts.len()
            };
            if is_over(|load| load.calls) || is_over(|load| load.bytes) {
                return None;
            }
        }
        for load in [self.accounts.entry(account).or_default(), &mut self.total] {
            load.calls += 1;
            load.bytes += bytes;
        }
        Some(OpenPut { account, bytes, open_bytes: self.total.bytes })
    }

    /// Returns how long a refused put should wait. Refusals cost time too, so the puts are told to come again one after
    /// another, at the rate that the node can take.
    pub(super) fn retry_after(&mut self, bytes: usize, now: BootMillis) -> Duration {
        let now = Duration::from_millis(now.0);
        let takes = Duration::from_millis(PUT_TARGET_MS).mul_f64(bytes as f64 / self.limit.bytes as f64);
        let [least, most] = [BUSY_RETRY_MS, OVERLOAD_RETRY_LIMIT_MS].map(Duration::from_millis);
        let wait = (self.last_retry + takes).saturating_sub(now).clamp(least, most);
        self.last_retry = now + wait;
        wait
    }

    /// Ends a put, and adapts the limit to the time that it took.
    pub(super) fn end(&mut self, put: &OpenPut, took_ms: u64) {
        for load in self.accounts.get_mut(&put.account).into_iter().chain([&mut self.total]) {
            load.calls -= 1;
            load.bytes -= put.bytes;
        }
        if self.accounts.get(&put.account).is_some_and(|load| load.calls == 0) {
            self.accounts.remove(&put.account);
        }
        // A slow put with little ahead of it waited for something else, such as an election or a key.
        let limit = if took_ms > PUT_TARGET_MS && put.open_bytes >= OPEN_PUTS_MIN_BYTES {
            // The node worked off the puts ahead of this one in that time.
            let in_time = put.open_bytes as u64 * PUT_TARGET_MS / took_ms;
            self.limit.bytes.min(usize::try_from(in_time).unwrap_or(usize::MAX))
        } else {
            self.limit.bytes + put.bytes / GROWTH_PART
        };
        self.limit.bytes = limit.clamp(OPEN_PUTS_MIN_BYTES, OPEN_PUTS_MAX_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const MIB: usize = 1_048_576;

    fn account(number: usize) -> AccountId {
        AccountId::parse(&format!("{number:012}")).unwrap()
    }

    fn flood(puts: &mut OpenPuts, number: usize, bytes: usize) -> Vec<OpenPut> {
        std::iter::from_fn(|| puts.begin(account(number), bytes)).collect()
    }

    #[test]
    fn a_flood_leaves_a_share_to_each_later_account() {
        for (calls_limit, bytes, expected) in [(4_096, MIB, [32, 16, 11]), (16, 1, [12, 6, 4]), (1, 1, [1, 1, 1])] {
            let mut puts = OpenPuts::new(calls_limit);
            let open = [1, 2, 3].map(|number| flood(&mut puts, number, bytes));
            assert_eq!(open.each_ref().map(Vec::len), expected, "{calls_limit} calls of {bytes} bytes");
            open.iter().flatten().for_each(|put| puts.end(put, 1));
            assert!(puts.accounts.is_empty() && puts.total.bytes == 0);
        }
    }

    /// Two accounts flood a node that finishes one put per millisecond, and one of them tries ten times as often.
    #[test]
    fn floods_get_equal_rates_and_wait_about_the_target_time() {
        let (mut puts, mut queue) = (OpenPuts::new(4_096), VecDeque::new());
        let (mut finished, mut longest_ms) = ([0; 2], 0);
        for now in 0..30_000_u64 {
            for number in [0; 20].into_iter().chain([1; 2]) {
                queue.extend(puts.begin(account(number), 16 * 1_024).map(|put| (number, put, now)));
            }
            let (number, put, began) = queue.pop_front().expect("the node is never idle");
            puts.end(&put, now - began);
            if now > 10_000 {
                finished[number] += 1;
                longest_ms = longest_ms.max(now - began);
            }
        }
        assert!(finished.iter().all(|count| *count > 8_000), "{finished:?}");
        assert!((PUT_TARGET_MS..2 * PUT_TARGET_MS).contains(&longest_ms), "{longest_ms} ms");
    }

    #[test]
    fn refused_puts_come_again_one_after_another() {
        let mut puts = OpenPuts::new(4_096);
        // The node takes this much in 125 ms.
        let mut wait_ms = |now| puts.retry_after(OPEN_PUTS_MAX_BYTES / 4, BootMillis(now)).as_millis() as u64;
        assert_eq!([0, 0, 0, 100].map(&mut wait_ms), [250, 375, 500, 525]);
        assert_eq!([100; 50].map(&mut wait_ms).last(), Some(&OVERLOAD_RETRY_LIMIT_MS));
        assert_eq!(wait_ms(60_000), BUSY_RETRY_MS);
    }

    #[test]
    fn the_limit_falls_only_under_load_and_recovers() {
        let mut puts = OpenPuts::new(4_096);
        let mut run = |bytes, took_ms| {
            let put = puts.begin(account(1), bytes).unwrap();
            puts.end(&put, took_ms);
            puts.limit.bytes
        };
        assert_eq!(run(1_024, 5_000), OPEN_PUTS_MAX_BYTES);
        assert_eq!(run(4 * MIB, 5_000), OPEN_PUTS_MIN_BYTES);
        assert_eq!((0..120).map(|_| run(MIB, 1)).last(), Some(OPEN_PUTS_MAX_BYTES));
    }
}
