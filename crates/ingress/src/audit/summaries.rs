//! Limits how many refusals get their own record, and counts the rest, so that a flood cannot quickly fill the disk.

use std::collections::BTreeMap;

use bascule_audit::record::{Identity, Record};
use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Shares};
use bascule_model::time::BootMillis;

use crate::listener::network;

const WINDOW_MS: u64 = 60_000;

/// Callers without credentials have their own limits, so they cannot displace the records of other callers.
struct Limits {
    records_per_caller: u32,
    records_per_node: u32,
    summaries: usize,
}

/// The limits for callers without and with credentials.
const LIMITS: [Limits; 2] = [
    Limits { records_per_caller: 300, records_per_node: 600, summaries: 50 },
    Limits { records_per_caller: 3_000, records_per_node: 12_000, summaries: 500 },
];

fn class(record: &Record<'_>) -> usize {
    usize::from(!record.identity.origin.is_empty())
}

/// Counts the refusal records of the current minute.
#[derive(Default)]
pub(super) struct RefusalLimit {
    window: u64,
    totals: [u32; 2],
    callers: BTreeMap<String, u32>,
    /// For callers with credentials.
    shares: Option<Shares>,
}

impl RefusalLimit {
    /// Whether this refusal gets its own record.
    pub(super) fn allows(&mut self, record: &Record<'_>, accounts: Accounts, now: BootMillis) -> bool {
        if self.window != now.0 / WINDOW_MS {
            *self = Self { window: now.0 / WINDOW_MS, ..Self::default() };
        }
        let (limits, total) = (&LIMITS[class(record)], &mut self.totals[class(record)]);
        if *total >= limits.records_per_node {
            return false;
        }
        let caller = match (record.identity.origin, record.address) {
            ("", Some(address)) => network(address).to_string(),
            (origin, _) => origin.to_owned(),
        };
        let count = self.callers.entry(caller).or_default();
        let account = record.identity.account.and_then(AccountId::from_number);
        let shares = self.shares.get_or_insert_with(|| Shares::new(LIMITS[1].records_per_node.into()));
        let allowed =
            *count < limits.records_per_caller && account.is_none_or(|it| shares.take(it, 1, accounts).is_ok());
        *count += u32::from(allowed);
        *total += u32::from(allowed);
        allowed
    }
}

/// Counts of similar calls, keyed by the compact form of what they have in common.
#[derive(Default)]
pub(super) struct Summaries(BTreeMap<Vec<u8>, u64>);

impl Summaries {
    pub(super) fn add(&mut self, record: &Record<'_>) {
        let Record { listener, source, name, data_event, read_only, address, account, error_code, .. } = *record;
        let general = Record { listener, name: "Other", error_code, ..Record::default() };
        let identity = Identity { session_issued: Default::default(), role_arn: "", ..record.identity };
        let mut key = Vec::new();
        Record { source, name, data_event, read_only, identity, address, account, ..general.clone() }.encode(&mut key);
        if self.0.len() >= LIMITS[class(record)].summaries && !self.0.contains_key(&key) {
            key.clear();
            // The caller's account stays, so that another account's refusals cannot hide whose these are.
            let account = identity.account;
            Record { identity: Identity { account, ..Identity::default() }, account, ..general }.encode(&mut key);
        }
        *self.0.entry(key).or_default() += 1;
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record<'_>> {
        self.0.iter().filter_map(|(key, count)| Some(Record { count: *count, ..Record::decode(key).ok()? }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(origin: &str, address: u32) -> Record<'_> {
        let identity = Identity { origin, ..Identity::default() };
        Record { identity, address: Some(address.to_be_bytes().into()), error_code: "X", ..Record::default() }
    }

    #[test]
    fn a_flood_does_not_displace_other_callers() {
        let mut limit = RefusalLimit::default();
        for (origin, address, now, expected) in [
            ("", 1, 0, 300),
            ("", 2, 0, 300),
            ("", 3, 0, 0),
            ("a", 1, 0, 3_000),
            ("a", 2, 0, 0),
            ("b", 1, 0, 3_000),
            ("", 1, WINDOW_MS, 300),
        ] {
            let allowed =
                (0..4_000).filter(|_| limit.allows(&refusal(origin, address), two_accounts(), BootMillis(now))).count();
            assert_eq!(allowed, expected, "{origin} {address} {now}");
        }
    }

    fn two_accounts() -> Accounts {
        Accounts { count: 2, management: AccountId::default() }
    }

    #[test]
    fn many_callers_of_one_account_do_not_displace_another() {
        let mut limit = RefusalLimit::default();
        for (origin, account, expected) in
            [("a", 1, 3_000), ("b", 1, 3_000), ("c", 1, 3_000), ("d", 1, 0), ("e", 0, 3_000)]
        {
            let mut record = refusal(origin, 1);
            record.identity.account = Some(account);
            assert_eq!((0..4_000).filter(|_| limit.allows(&record, two_accounts(), BootMillis(0))).count(), expected);
        }
    }

    #[test]
    fn summaries_are_bounded_and_lose_no_count() {
        let mut summaries = Summaries::default();
        (0..1_000).for_each(|address| summaries.add(&refusal("", address)));
        summaries.add(&refusal("a", 1));
        assert_eq!(summaries.records().count(), 52);
        assert_eq!(summaries.records().map(|record| record.count).sum::<u64>(), 1_001);
        assert!(summaries.records().any(|record| record.identity.origin == "a"));
    }

    #[test]
    fn a_summary_beyond_the_limit_keeps_its_account() {
        let mut summaries = Summaries::default();
        for (address, account) in (0..600).map(|address| (address, 1)).chain([(0, 2)]) {
            let mut record = refusal("a", address);
            record.identity.account = Some(account);
            summaries.add(&record);
        }
        let general = summaries.records().filter(|it| it.name == "Other").map(|it| (it.account, it.count));
        assert_eq!(general.collect::<Vec<_>>(), [(Some(1), 100), (Some(2), 1)]);
    }
}
