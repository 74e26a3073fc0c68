//! Tells which keys cannot exist in a group's rows, because their sequence number has not been assigned there yet.

use crate::codec::shard::MetaRow;
use crate::key::{Key, Part};
use crate::ports::tables::Read;
use crate::shard::rows;
use crate::table_ids::Table;

/// The next sequence number of a set of rows. The default excludes nothing.
#[derive(Debug, Clone, Copy, Default)]
pub struct SequenceBound(Option<u64>);

impl SequenceBound {
    /// Reads the bound. Without a readable meta row it excludes nothing.
    #[must_use]
    pub fn of(read: &dyn Read) -> Self {
        Self(rows::fetch::<MetaRow>(read, &rows::meta()).ok().flatten().map(|meta| meta.next_sequence))
    }

    /// Whether the rows can contain neither `key` nor, if it is the first key of a range, any key of that range.
    // INVARIANT SH-20: every sequence number in a key is below the next sequence number.
    #[must_use]
    pub fn excludes(self, key: &Key) -> bool {
        let position = match key.table {
            Table::Events | Table::Exceptions | Table::Outcomes => 0,
            Table::Refs | Table::Messages | Table::DeadLetters => 1,
            Table::Visible => 2,
            Table::EventIds => 3,
            _ => return false,
        };
        matches!((key.parts.get(position), self.0), (Some(Part::Number(sequence)), Some(next)) if *sequence >= next)
    }
}
