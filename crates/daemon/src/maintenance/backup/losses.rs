//! Works out which groups have lost rows with the damaged records of a backup.
//!
//! A damaged record does not tell its group, but its neighbours do. The groups come in ascending order, each in records
//! of its own and starting with its row of `Meta`. Then come more rows of the control group, and the audit logs.

use std::ops::RangeInclusive;

use bytes::Bytes;

use bascule_api::admin::v1::Salvage;
use bascule_model::uid::GroupId;
use bascule_statemachine::key::Key;
use bascule_statemachine::table_ids::Table;

use crate::maintenance::backup::file::FileError;

/// A report describes at most this many damaged records.
const DAMAGE_LIMIT_COUNT: usize = 100;
/// Stands for the end of the shard groups, whose number is not known yet.
const AFTER_SHARDS: u32 = u32::MAX;

/// The damage so far.
#[derive(Default)]
pub struct Losses {
    report: Salvage,
    /// The group of the last rows.
    group: u32,
    has_rows: bool,
    /// Whether the control group has reached its last table, of which a restore needs nothing.
    has_settings: bool,
    /// The records that were lost since then.
    lost_count: u32,
    groups: Vec<RangeInclusive<u32>>,
}

impl Losses {
    /// Notes that the next record is lost.
    pub fn lose(&mut self, why: String) {
        self.lost_count += 1;
        self.report.damaged_count += 1;
        self.report.damage.extend((self.report.damage.len() < DAMAGE_LIMIT_COUNT).then_some(why));
    }

    /// Notes the rows of the next record.
    pub fn rows(&mut self, group: GroupId, rows: &[(Key, Bytes)]) -> Result<(), FileError> {
        let is_after_shards = group == GroupId::CONTROL && self.group > 0;
        let is_start = rows.first().is_none_or(|(key, _)| key.table == Table::Meta);
        self.reach(if is_after_shards { AFTER_SHARDS } else { group.0 }, is_start)?;
        self.has_rows = true;
        self.has_settings |= rows.last().is_some_and(|(key, _)| key.table == Table::AuditAnchors);
        Ok(())
    }

    /// Notes the end of the file.
    pub fn end(&mut self) -> Result<(), FileError> {
        self.reach(AFTER_SHARDS, true)
    }

    fn reach(&mut self, next: u32, is_start: bool) -> Result<(), FileError> {
        let (last, lost_count) = (std::mem::replace(&mut self.group, next), std::mem::take(&mut self.lost_count));
        if lost_count == 0 || last == AFTER_SHARDS {
            return Ok(());
        }
        let end = if is_start && next > last { next - 1 } else { next };
        // Each later group that has lost rows accounts for one record. Only a further one can be from the last group.
        let is_last_whole = self.has_rows && next != AFTER_SHARDS && lost_count <= end.saturating_sub(last);
        if last == GroupId::CONTROL.0 && !is_last_whole && (next == last || !self.has_settings) {
            return Err(FileError::LostSettings);
        }
        self.groups.push((last + u32::from(is_last_whole)).max(1)..=end);
        Ok(())
    }

    /// Describes the damage in a cluster with this many shard groups, if there was any.
    pub fn report(self, shards: u32) -> Option<Salvage> {
        let rebuilt_groups = (1..=shards).filter(|group| self.groups.iter().any(|it| it.contains(group))).collect();
        (self.report.damaged_count > 0).then_some(Salvage { rebuilt_groups, ..self.report })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A record is lost (`x`), or has a group and its first table: `Meta`, the audit anchors, or another.
    fn rebuilt(records: &str) -> Option<Vec<u32>> {
        let mut losses = Losses::default();
        for record in records.split(' ').map(str::as_bytes) {
            let table = match record.get(1) {
                None => {
                    losses.lose(String::new());
                    continue;
                }
                Some(b'm') => Table::Meta,
                Some(b'a') => Table::AuditAnchors,
                Some(_) => Table::Events,
            };
            losses.rows(GroupId((record[0] - b'0').into()), &[(Key::new(table, []), Bytes::new())]).ok()?;
        }
        losses.end().ok()?;
        Some(losses.report(3).map(|it| it.rebuilt_groups).unwrap_or_default())
    }

    #[test]
    fn every_group_that_may_have_lost_rows_is_rebuilt_and_settings_are_never_skipped() {
        for (records, expected) in [
            ("0m 1m 2m 3m 0a", Some(&[][..])),
            ("0m 1m x 1e 2m 3m 0a", Some(&[1])),
            ("0m x 1e 2m 3m 0a", Some(&[1])),
            ("0m x 2m 3m 0a", Some(&[1])),
            ("0m 1m x 2m 3m 0a", Some(&[1])),
            ("0m 1m x 2e 3m 0a", Some(&[2])),
            ("0m 1m x x 2e 3m 0a", Some(&[1, 2])),
            ("0m 1m 2m x 0a", Some(&[2, 3])),
            ("0m 1m x", Some(&[1, 2, 3])),
            ("0m 1m 2m 3m 0a x", Some(&[])),
            ("0m 0a x x 1e 2m 3m 0a", Some(&[1])),
            ("0m x x 1e 2m 3m 0a", None),
            ("0m x 1m 2m 3m 0a", None),
            ("0m x 0a 1m 2m 3m 0a", None),
            ("x 1m 2m 3m 0a", None),
            ("x 1e 2m 3m 0a", None),
            ("0m x", None),
        ] {
            assert_eq!(rebuilt(records).as_deref(), expected, "{records}");
        }
    }
}
