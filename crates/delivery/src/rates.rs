//! The rate limits of destinations and links, and who gets their last tokens.

use bascule_model::name::AccountId;
use bascule_model::rate::Buckets;
use bascule_model::shares;
use bascule_model::time::BootMillis;
use bascule_model::uid::Uid;
use bascule_targets::kind::Rate;

use crate::limits::RATES_LIMIT_TARGETS;
use crate::pacing::Priority;

/// A bucket for each rate, and for each account's reserved part of it.
pub(crate) struct Rates(Buckets<(Uid, Option<AccountId>)>);

impl Default for Rates {
    fn default() -> Self {
        Self(Buckets::new(RATES_LIMIT_TARGETS))
    }
}

impl Rates {
    /// Takes a token, or returns the milliseconds to wait. A low priority leaves half of the tokens to others, and an
    /// account beyond its reserved part a quarter. `sharer` has the number of accounts, if several share the rate.
    pub(crate) fn take(
        &mut self,
        Rate { of, per_second }: Rate,
        sharer: Option<(AccountId, usize)>,
        priority: Priority,
        now: BootMillis,
    ) -> Result<(), u64> {
        let own =
            sharer.map(|(account, count)| ((of, Some(account)), shares::reserved(per_second.into(), count) as u32));
        let leaving = |tokens: u32| self.0.wait_us(&(of, None), per_second, tokens + 1, now.0);
        let wait_us = match (priority, own) {
            (Priority::Low, _) => leaving(per_second / 2),
            (Priority::Normal, Some((key, part))) => self.0.wait_us(&key, part, 1, now.0).min(leaving(per_second / 4)),
            (Priority::Normal, None) => 0,
        };
        let taken = if wait_us > 0 { Err(wait_us) } else { self.0.take((of, None), per_second, 1, now.0) };
        taken.map_err(|wait_us| wait_us.div_ceil(1_000))?;
        // This fails if the token was beyond the account's part.
        let _ = own.map(|(key, part)| self.0.take(key, part, 1, now.0));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_that_always_asks_first_leaves_the_part_of_another() {
        for (accounts, expected) in [(1, [1_000, 0]), (2, [750, 250])] {
            let (mut rates, mut in_last_second) = (Rates::default(), [0, 0]);
            for (ms, account) in (0..10_000).flat_map(|ms| (0..accounts).map(move |account| (ms, account))) {
                let sharer = AccountId::from_number(account as u64).zip(Some(2));
                while rates
                    .take(Rate { of: Uid(1), per_second: 1_000 }, sharer, Priority::Normal, BootMillis(ms))
                    .is_ok()
                {
                    in_last_second[account] += u32::from(ms >= 9_000);
                }
            }
            assert_eq!(in_last_second, expected);
        }
    }
}
