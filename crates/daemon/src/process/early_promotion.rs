//! The injected fault that gives an event its reference while it must still wait for its ordering key.

use std::sync::Arc;

use bascule_model::uid::GroupId;
use bascule_statemachine::codec::{self, shard::RefRow};
use bascule_statemachine::key::{Key, Part, Range};
use bascule_statemachine::ports::tables::{AppliedState, Batch, Read, TableError, Tables};
use bascule_statemachine::table_ids::Table;

/// The group's next leader finds such references, and attempts them.
pub struct EarlyPromotion(pub Arc<dyn Tables>);

impl Tables for EarlyPromotion {
    fn view(&self, group: GroupId) -> Result<Box<dyn Read + '_>, TableError> {
        self.0.view(group)
    }

    fn applied(&self, group: GroupId) -> Result<AppliedState, TableError> {
        self.0.applied(group)
    }

    fn commit(&self, group: GroupId, mut batch: Batch, applied: AppliedState) -> Result<(), TableError> {
        let (rows, mut promoted) = (self.0.view(group)?, Vec::new());
        for (key, _) in batch.changes.iter().filter(|(key, row)| key.table == Table::ChainFollowers && row.is_some()) {
            let [Part::Number(owner), .., sequence] = &key.parts[..] else { continue };
            // The chains of a FIFO queue have no references.
            if !rows.scan(&Range::all(Table::Refs, [*owner]), 1)?.is_empty() {
                let reference = codec::encode(&RefRow { head_since_ms: Some(0), ..RefRow::default() });
                promoted.push((Key::new(Table::Refs, [Part::Number(*owner), sequence.clone()]), Some(reference)));
            }
        }
        drop(rows);
        batch.changes.extend(promoted);
        batch.changes.sort();
        self.0.commit(group, batch, applied)
    }

    fn is_behind(&self) -> bool {
        self.0.is_behind()
    }
}
