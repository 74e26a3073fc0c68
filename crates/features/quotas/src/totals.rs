//! Adds up the reports of all nodes, and derives the shares of the disk and what full archives must drop. It is pure.

use std::collections::BTreeMap;

use bascule_model::name::AccountId;
use bascule_model::shares::Shares;
use bascule_model::uid::NodeId;
use bascule_routing::quotas::{AccountUsage, ArchiveUsage, Usage};
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::disk_space::{DataDisk, DiskPressure};
use bascule_view::View;

use crate::report::{AccountReport, ArchiveReport, GroupReport, NodeReport};

/// The latest report of each shard group. One that does not answer keeps its last, so that a full account stays full.
#[derive(Default)]
pub(crate) struct Totals(BTreeMap<u32, GroupReport>);

impl Totals {
    pub(crate) fn update(&mut self, view: &View, own_node: NodeId, reports: Vec<(NodeId, NodeReport)>) -> Usage {
        let (mut usage, mut fresh) = (Usage::default(), BTreeMap::<u32, GroupReport>::new());
        for (node, report) in reports {
            for (number, events) in report.offered {
                let account = of_account(&mut usage, number);
                account.events_per_second += u64::from(events);
                account.rates_elsewhere.extend((node != own_node).then_some(events));
            }
            for (group, report) in report.groups {
                if fresh.get(&group).is_none_or(|known| known.term < report.term) {
                    fresh.insert(group, report);
                }
            }
        }
        let groups = view.cluster.as_ref().map_or(0, |cluster| cluster.groups.len());
        usage.incomplete_groups = groups.saturating_sub(fresh.values().filter(|group| group.is_complete).count());
        for (uid, limit) in view.every_archive().filter_map(|archive| Some((archive.uid, archive.limit?))) {
            // A deletion cannot be undone, so it does not rest on old reports.
            let parts: Vec<_> = fresh.values().filter_map(|group| group.archives.get(&uid.0)).collect();
            let first_minute = if limit.drop_oldest { first_minute(&parts, limit.max_bytes) } else { 0 };
            usage.archives.insert(uid, ArchiveUsage { bytes: 0, max_bytes: limit.max_bytes, first_minute });
        }
        self.0.extend(fresh);
        for group in self.0.values() {
            for (number, report) in &group.accounts {
                let AccountReport { buses, queues, archives, log_groups, tokens, for_others, elsewhere } = report;
                let own = of_account(&mut usage, *number);
                (own.for_others, own.elsewhere) = (own.for_others + for_others, own.elsewhere + elsewhere);
                let sums = own.bytes.iter_mut();
                sums.zip([buses, queues, archives, log_groups, tokens]).for_each(|(sum, bytes)| *sum += bytes);
            }
            for (uid, archive) in &mut usage.archives {
                archive.bytes += group.archives.get(&uid.0).map_or(0, |part| part.bytes);
            }
        }
        for account in view.iam.accounts().filter(|_| view.has(Feature::ReceiversOwnDeliveries)) {
            if let bytes @ 1.. = view.definition_bytes(account.id) {
                usage.accounts.entry(account.id).or_default().definitions = bytes;
            }
        }
        usage
    }
}

fn of_account(usage: &mut Usage, number: u64) -> &mut AccountUsage {
    usage.accounts.entry(AccountId::from_number(number).unwrap_or_default()).or_default()
}

/// Returns the first minute to keep, or zero for all. The newest minute always stays. Other nodes may be deleting older
/// minutes meanwhile, which does not change the result.
fn first_minute(parts: &[&ArchiveReport], max_bytes: u64) -> u64 {
    let (mut minutes, mut known_until) = (BTreeMap::<u64, u64>::new(), u64::MAX);
    for part in parts {
        part.minutes.iter().for_each(|(minute, bytes)| *minutes.entry(*minute).or_default() += bytes);
        if part.minutes.values().sum::<u64>() < part.bytes {
            known_until = known_until.min(part.minutes.keys().next_back().copied().unwrap_or_default());
        }
    }
    let (mut left, mut first) = (parts.iter().map(|part| part.bytes).sum::<u64>(), 0);
    for (minute, bytes) in minutes.range(..=known_until) {
        if left <= max_bytes || left <= *bytes {
            break;
        }
        (left, first) = (left - bytes, minute + 1);
    }
    first
}

/// Divides the disk while it is low: what the accounts store, and what is free before all puts are refused.
///
/// Dividing the disk at all times would leave part of it unused in a cluster with one busy and one idle account.
pub(crate) fn share_disk(usage: &mut Usage, account_count: usize, disks: &[DataDisk]) {
    let low = disks.iter().filter(|disk| disk.stage >= DiskPressure::Low);
    let mut rooms: Vec<u64> = low.map(|disk| disk.free_bytes.saturating_sub(disk.refuse_below_bytes)).collect();
    rooms.sort_unstable();
    // With three nodes or more, one full disk stops no group. Without any room, all puts are refused anyway.
    let deciding = rooms.get(usize::from(disks.len() >= 3));
    let Some(room) = deciding.filter(|room| **room > 0 && account_count > 1) else { return };
    let held: BTreeMap<_, _> = usage.accounts.iter().map(|(account, own)| (*account, own.stored_bytes())).collect();
    let shares = Shares::holding(held.values().sum::<u64>() + room, held);
    for (account, own) in &mut usage.accounts {
        own.disk_share = Some(shares.limit_of(*account, account_count));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_drops_its_oldest_minutes_and_no_more() {
        let part = |bytes, minutes: &[(u64, u64)]| ArchiveReport { bytes, minutes: minutes.iter().copied().collect() };
        let whole = part(30, &[(1, 10), (3, 10), (5, 10)]);
        for (why, other, max_bytes, expected) in [
            ("it fits", part(20, &[(2, 10), (4, 10)]), 50, 0),
            ("both groups count", part(20, &[(2, 10), (4, 10)]), 29, 4),
            ("the other has dropped its part", part(10, &[(4, 10)]), 29, 4),
            ("the newest minute stays", part(10, &[(5, 10)]), 1, 4),
            ("unlisted minutes may be enough", part(90, &[(1, 10)]), 29, 2),
            ("nothing is listed", part(90, &[]), 29, 0),
        ] {
            assert_eq!(first_minute(&[&whole, &other], max_bytes), expected, "{why}");
        }
    }

    #[test]
    fn a_silent_group_keeps_its_count_and_a_former_leader_is_ignored() {
        let report = |node, group, term, queues| {
            let accounts = [(1, AccountReport { queues, ..AccountReport::default() })].into();
            let groups = [(group, GroupReport { term, accounts, ..GroupReport::default() })].into();
            (NodeId(node), NodeReport { groups, offered: [(1, 7)].into() })
        };
        let mut totals = Totals::default();
        for (reports, bytes, rate, elsewhere) in [
            (vec![report(1, 1, 1, 100), report(2, 2, 2, 10), report(3, 2, 1, 5)], 110, 21, 2),
            (vec![report(1, 1, 1, 0)], 10, 7, 0),
        ] {
            let (_, own) = totals.update(&View::default(), NodeId(1), reports).accounts.pop_first().unwrap();
            assert_eq!(
                (own.stored_bytes(), own.events_per_second, own.rates_elsewhere.len()),
                (bytes, rate, elsewhere)
            );
        }
    }

    #[test]
    fn the_disk_is_shared_only_while_it_is_low_for_the_cluster() {
        let low = DataDisk { free_bytes: 15, total_bytes: 120, refuse_below_bytes: 10, stage: DiskPressure::Low };
        let ample = DataDisk::default();
        for (disks, accounts, expected) in [
            (vec![low], 2, vec![75, 25]),
            (vec![low, ample, low], 2, vec![75, 25]),
            (vec![low, ample, ample], 2, vec![]),
            (vec![ample], 2, vec![]),
            (vec![low], 1, vec![]),
        ] {
            let mut usage = Usage::default();
            [(1, 90), (2, 5)].into_iter().for_each(|(number, bytes)| of_account(&mut usage, number).bytes[2] = bytes);
            share_disk(&mut usage, accounts, &disks);
            assert_eq!(Vec::from_iter(usage.accounts.values().filter_map(|own| own.disk_share)), expected);
        }
    }
}
