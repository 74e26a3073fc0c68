//! Works out which groups have lost rows with the damaged records of a backup.
//!
//! A damaged record does not tell its group, but its neighbours do, because each group has records of its own:
//!
//! 1. The groups that had a leader come first, in ascending order. The rows of each are in the order of their tables.
//! 2. The incomplete groups of an emergency backup follow, in ascending order. Their rows are in no order.
//! 3. Last come the anchors of the audit logs, which are rows of the control group, and the audit logs.

use std::ops::RangeInclusive;

use bytes::Bytes;

use bascule_api::admin::v1::{Backup, Salvage};
use bascule_model::uid::GroupId;
use bascule_statemachine::key::Key;
use bascule_statemachine::table_ids::Table;

use crate::maintenance::backup::file::FileError;

/// A report describes at most this many damaged records.
const DAMAGE_LIMIT_COUNT: usize = 100;
/// The last tables of the control group. They grant and deny nothing in a restored cluster.
const DISPENSABLE: [Table; 2] = [Table::AuditAnchors, Table::IssuedCredentials];

/// Sorts the groups as the file does.
type Position = u64;
const BEFORE_GROUPS: Position = 0;
const AFTER_GROUPS: Position = Position::MAX;

/// The damage so far.
pub struct Losses {
    report: Salvage,
    incomplete: Vec<u32>,
    /// The backup has at least this many shard groups. A cluster that has grown has more.
    known_shards: u32,
    /// Where the last readable record was.
    last: Position,
    /// Whether the control group has reached its dispensable tables.
    has_settings: bool,
    /// How many records were lost since then.
    lost_count: usize,
    /// The groups that may lack rows.
    lost: Vec<RangeInclusive<Position>>,
}

impl Losses {
    /// Starts before the first record of this backup.
    pub fn of(backup: &Backup) -> Self {
        Self {
            report: Salvage::default(),
            incomplete: backup.incomplete_groups.iter().map(|group| group.id).collect(),
            known_shards: backup.shard_groups,
            last: BEFORE_GROUPS,
            has_settings: false,
            lost_count: 0,
            lost: Vec::new(),
        }
    }

    /// Notes that the next record is lost.
    pub fn lose(&mut self, why: String) {
        self.lost_count += 1;
        self.report.damaged_count += 1;
        self.report.damage.extend((self.report.damage.len() < DAMAGE_LIMIT_COUNT).then_some(why));
    }

    /// Notes that all further records are lost, however many they are.
    pub fn lose_rest(&mut self, why: String) {
        self.lose(why);
        self.lost_count = usize::MAX;
    }

    /// Notes the rows of the next record.
    pub fn rows(&mut self, group: GroupId, rows: &[(Key, Bytes)]) -> Result<(), FileError> {
        let (position, is_ordered) = (self.position(group.0), !self.incomplete.contains(&group.0));
        let is_start = is_ordered.then(|| rows.first().is_none_or(|(key, _)| key.table == Table::Meta));
        if group != GroupId::CONTROL {
            self.known_shards = self.known_shards.max(group.0);
            return self.reach(position, is_start);
        }
        if self.last > position {
            return self.reach_audit_logs();
        }
        let is_dispensable = |(key, _): &(Key, Bytes)| DISPENSABLE.contains(&key.table);
        // Such a record can also be the one that follows all groups, so it does not tell where the lost ones were.
        if !rows.iter().all(is_dispensable) {
            self.reach(position, is_start)?;
        }
        self.has_settings |= is_ordered && self.lost_count == 0 && rows.last().is_some_and(is_dispensable);
        Ok(())
    }

    /// Notes a record of the audit logs, or the end of the file.
    pub fn reach_audit_logs(&mut self) -> Result<(), FileError> {
        self.reach(AFTER_GROUPS, Some(true))
    }

    fn position(&self, group: u32) -> Position {
        1 + u64::from(group) + (u64::from(self.incomplete.contains(&group)) << u32::BITS)
    }

    /// `is_start` tells whether the record is the first at `next`, if that is known.
    fn reach(&mut self, next: Position, is_start: Option<bool>) -> Result<(), FileError> {
        let (last, lost_count) = (std::mem::replace(&mut self.last, next), std::mem::take(&mut self.lost_count));
        if lost_count == 0 || last == AFTER_GROUPS {
            return Ok(());
        }
        // Each later group that has lost rows accounts for one record. Only a further one can be from the last group.
        let positions = (0..=self.known_shards).map(|group| self.position(group));
        let skipped = positions.filter(|it| (last + 1..next).contains(it)).count();
        let is_last_whole = next > last && lost_count <= skipped + usize::from(is_start == Some(false));
        let is_next_whole = next > last && is_start == Some(true);
        let lost = last + u64::from(is_last_whole)..=next - u64::from(is_next_whole);
        if next < last || (lost.contains(&self.position(GroupId::CONTROL.0)) && !self.has_settings) {
            return Err(FileError::LostSettings);
        }
        self.lost.push(lost);
        Ok(())
    }

    /// Describes the damage in a cluster with this many shard groups, if there was any.
    pub fn report(self, shards: u32) -> Option<Salvage> {
        let has_lost = |group: &u32| self.lost.iter().any(|it| it.contains(&self.position(*group)));
        let rebuilt_groups = (1..=shards).filter(has_lost).collect();
        (self.report.damaged_count > 0).then_some(Salvage { rebuilt_groups, ..self.report })
    }
}

#[cfg(test)]
mod tests {
    use bascule_api::admin::v1::IncompleteGroup;

    use super::*;

    /// A record is lost (`x`), lost with all that follow (`X`), or from an audit log (`l`). Any other has a group and a
    /// table: `Meta`, the audit anchors, or another.
    fn rebuilt(incomplete: &[u32], records: &[&str]) -> Option<Vec<u32>> {
        let incomplete_groups = incomplete.iter().map(|id| IncompleteGroup { id: *id, ..Default::default() }).collect();
        let mut losses = Losses::of(&Backup { incomplete_groups, shard_groups: 3, ..Backup::default() });
        for record in records {
            match *record.as_bytes() {
                [b'x'] => losses.lose(String::new()),
                [b'X'] => losses.lose_rest(String::new()),
                [group, letter] => {
                    let table = match letter {
                        b'm' => Table::Meta,
                        b'a' => Table::AuditAnchors,
                        _ => Table::Policies,
                    };
                    losses.rows(GroupId((group - b'0').into()), &[(Key::new(table, []), Bytes::new())]).ok()?;
                }
                _ => losses.reach_audit_logs().ok()?,
            }
        }
        losses.reach_audit_logs().ok()?;
        Some(losses.report(3).map(|it| it.rebuilt_groups).unwrap_or_default())
    }

    #[test]
    fn what_the_neighbours_of_the_damage_prove_whole_is_kept() {
        for (incomplete, records, expected) in [
            (&[][..], "0m 1m 2m 3m 0a", &[][..]),
            (&[], "0m 1m x 1e 2m 3m 0a", &[1]),
            (&[], "0m x 1e 2m 3m 0a", &[1]),
            (&[], "0m x 2m 3m 0a", &[1]),
            (&[], "0m 1m x 2m 3m 0a", &[1]),
            (&[], "0m 1m x 2e 3m 0a", &[2]),
            (&[], "0m 1m x x 2e 3m 0a", &[1, 2]),
            (&[], "0m 1m 2m x 0a", &[3]),
            (&[], "0m x x x 0a l", &[1, 2, 3]),
            (&[], "0m 1m X", &[1, 2, 3]),
            (&[], "0m 0a X", &[1, 2, 3]),
            (&[], "0m 1m 2m 3m 0a x", &[]),
            (&[], "0m 0a x x 1e 2m 3m 0a", &[1]),
            (&[0], "1m x 1e 2m 3m 0e 0m 0a", &[1]),
            (&[1], "0m 2m 3m 1e x 1m 0a", &[1]),
        ] {
            let found = rebuilt(incomplete, &Vec::from_iter(records.split(' ')));
            assert_eq!(found.as_deref(), Some(expected), "{records}");
        }
    }

    #[test]
    fn whichever_records_are_lost_their_groups_are_rebuilt_and_settings_are_never_skipped() {
        for (incomplete, layout) in [
            (&[][..], "0m 0e 0a 1m 1e 2m 3m 3e 0a l"),
            (&[], "0m 0e 1m 2m 2e 3m"),
            (&[0], "1m 1e 2m 3m 0e 0a 0m 0e 0a l"),
            (&[1], "0m 0e 2m 2e 3m 1e 1m 0a l"),
            (&[0, 2], "1m 3m 0m 0a 0e 2e 2m 0a l"),
            (&[1, 2, 3], "0m 0e 1e 1m 2m 3e 3m 0a l"),
            (&[0, 1, 2, 3], "0e 0a 0m 1e 1m 2m 3e 0a l"),
        ] {
            let whole = Vec::from_iter(layout.split(' '));
            for (mask, kept) in (0..1_u32 << whole.len()).flat_map(|mask| (0..=whole.len()).map(move |it| (mask, it))) {
                let is_lost = |nth: usize| nth >= kept || mask & (1 << nth) != 0;
                let mut records = Vec::from_iter((0..kept).map(|nth| if is_lost(nth) { "x" } else { whole[nth] }));
                records.extend((kept < whole.len()).then_some("X"));
                let Some(groups) = rebuilt(incomplete, &records) else { continue };
                for record in (0..whole.len()).filter(|nth| is_lost(*nth)).map(|nth| whole[nth]) {
                    let group = record[..1].parse::<u32>().unwrap_or_default();
                    assert!(["0a", "l"].contains(&record) || groups.contains(&group), "{layout}: {records:?}");
                }
            }
        }
    }

    #[test]
    fn no_table_with_settings_follows_the_dispensable_ones() {
        let last = Table::ALL.into_iter().filter(|table| (DISPENSABLE[0]..Table::Events).contains(table));
        assert_eq!(Vec::from_iter(last), DISPENSABLE);
    }
}
