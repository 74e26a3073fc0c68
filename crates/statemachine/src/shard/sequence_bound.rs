//! Tells which keys cannot exist in a group's rows, because their sequence number has not been assigned there yet.

use crate::codec::shard::MetaRow;
use crate::key::{Key, Part};
use crate::ports::tables::Read;
use crate::shard::rows;
use crate::table_ids::Table;

/// The next numbers of an event and of a body in a set of rows. The default excludes nothing.
#[derive(Debug, Clone, Copy, Default)]
pub struct SequenceBound(Option<(u64, u64)>);

impl SequenceBound {
    /// Reads the bound. Without a readable meta row it excludes nothing.
    #[must_use]
    pub fn of(read: &dyn Read) -> Self {
        Self(rows::fetch::<MetaRow>(read, &rows::meta()).ok().flatten().map(|meta| (meta.next_sequence, meta.bodies)))
    }

    /// Whether the rows can contain neither `key` nor, if it is the first key of a range, any key of that range.
    // INVARIANT SH-20: every sequence number in a key is below the next sequence number. The same holds for body numbers.
    #[must_use]
    pub fn excludes(self, key: &Key) -> bool {
        let Some((sequence, body)) = self.0 else { return false };
        let (position, next) = match key.table {
            Table::Events | Table::EventPages | Table::Exceptions | Table::Outcomes => (0, sequence),
            Table::Refs | Table::RefPages | Table::Messages | Table::MessagePages | Table::DeadLetters => (1, sequence),
            Table::WaitingHeads => (1, sequence),
            Table::Visible | Table::VisiblePages | Table::FifoHeads => (2, sequence),
            Table::EventIds | Table::ChainFollowers => (3, sequence),
            Table::Bodies => (0, body),
            Table::BodyOwners if key.parts.first() == Some(&Part::Number(0)) => (2, body),
            _ => return false,
        };
        matches!(key.parts.get(position), Some(Part::Number(number)) if *number >= next)
    }
}
