//! Keeps an account from filling the disk with the management log, from which nothing is deleted early.
//!
//! An account beyond its share is slowed down and not stopped, because it must still renew sessions and revoke keys.

use std::collections::BTreeMap;
use std::time::Duration;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::name::AccountId;
use bascule_model::rate::Bucket;
use bascule_model::shares::{self, Accounts, BytesByAccount, Shares};
use bascule_model::time::BootMillis;
use bascule_statemachine::ports::disk_space::DataDisk;

use crate::audit::parameters::PARAMETERS_LIMIT_BYTES;
use crate::limits::BEYOND_SHARE_LIMIT_KIB;

/// A node's disk also holds copies of two other nodes' logs.
const LOGS_PER_DISK: u64 = 3;
/// An account with less than this part of the disk is not what has filled it.
const SMALLEST_SHARE_PART: u64 = 1_000;

/// Each has its own rate, so that a flood of one kind leaves the others working.
#[derive(Clone, Copy)]
pub(super) enum RecordKind {
    Read,
    Change,
    Session,
    Refusal,
}

/// The accounts that are beyond their share.
#[derive(Default)]
pub(super) struct DiskShares(BTreeMap<AccountId, [Bucket; 4]>);

impl DiskShares {
    /// Divides the log and the free space. The management account is never slowed down.
    pub(super) fn update(&mut self, log: &BytesByAccount, disk: DataDisk, accounts: Accounts) {
        let held: BTreeMap<_, _> =
            log.iter().filter_map(|(number, bytes)| Some((AccountId::from_number(*number)?, *bytes))).collect();
        let capacity =
            held.values().sum::<u64>() + disk.free_bytes.saturating_sub(disk.refuse_below_bytes) / LOGS_PER_DISK;
        let (all, each) = (Shares::holding(capacity, held.clone()), shares::reserved(capacity, accounts.count));
        let before = std::mem::take(&mut self.0);
        for (account, bytes) in held {
            if account != accounts.management
                && bytes > each.max(disk.total_bytes / SMALLEST_SHARE_PART)
                && bytes > all.limit_of(account, accounts.count)
            {
                self.0.insert(account, before.get(&account).copied().unwrap_or_default());
            }
        }
    }

    /// Takes room for a record whose parameters have about this size.
    pub(super) fn take(
        &mut self,
        account: AccountId,
        kind: RecordKind,
        bytes: usize,
        now: BootMillis,
    ) -> Result<(), Refusal> {
        let Some(buckets) = self.0.get_mut(&account) else { return Ok(()) };
        let kib = 1 + (bytes.min(PARAMETERS_LIMIT_BYTES) / 1_024) as u32;
        // A bucket holds a second's worth, so its clock runs 60 times slower.
        buckets[kind as usize].take(BEYOND_SHARE_LIMIT_KIB, kib, now.0 / 60).map_err(|wait_us| {
            let message = format!(
                "the audit records of account {account} have used up its share of this node's disk (`AuditLogShare`), so \
                 it can make only about one management call per second. Make fewer, or ask an operator for larger disks"
            );
            let refusal = Refusal::new(Reason::Throttled, message.clone()).with_quota("AuditLogShare", message);
            refusal.with_metadata("quota", "AuditLogShare").with_retry_after(Duration::from_micros(wait_us * 60))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACCOUNTS: usize = 3;

    fn passing(shares: &mut DiskShares, account: u64, kind: RecordKind, bytes: usize, ms: u64) -> usize {
        let account = AccountId::from_number(account).unwrap();
        (0..100).filter(|_| shares.take(account, kind, bytes, BootMillis(ms)).is_ok()).count()
    }

    fn update(shares: &mut DiskShares, log: [u64; ACCOUNTS], free_bytes: u64) {
        shares.update(
            &(0..).zip(log).collect(),
            DataDisk { free_bytes, total_bytes: 100_000, ..DataDisk::default() },
            Accounts { count: ACCOUNTS, management: AccountId::default() },
        );
    }

    #[test]
    fn only_a_member_beyond_its_share_is_slowed_down() {
        for (log, free_bytes, expected) in [
            ([10, 390, 10], 600, [100, 100, 100]),
            ([10, 410, 10], 540, [100, 60, 100]),
            ([1, 90, 1], 0, [100, 100, 100]),
            ([410, 10, 10], 0, [100, 100, 100]),
            ([10, 280, 280], 90, [100, 60, 60]),
        ] {
            let mut shares = DiskShares::default();
            update(&mut shares, log, free_bytes);
            assert_eq!(
                [0, 1, 2].map(|account| passing(&mut shares, account, RecordKind::Read, 0, 0)),
                expected,
                "{log:?}"
            );
        }
    }

    #[test]
    fn the_rate_counts_bytes_and_outlasts_measurements() {
        let mut shares = DiskShares::default();
        for (free_bytes, kind, bytes, ms, expected) in [
            (0, RecordKind::Refusal, 0, 0, 60),
            (0, RecordKind::Read, 0, 0, 60),
            (0, RecordKind::Read, 0, 6_000, 6),
            (0, RecordKind::Read, 1 << 20, 600_000, 2),
            (9_000, RecordKind::Read, 0, 600_000, 100),
        ] {
            update(&mut shares, [0, 900, 0], free_bytes);
            assert_eq!(passing(&mut shares, 1, kind, bytes, ms), expected, "at {ms} ms");
        }
    }
}
