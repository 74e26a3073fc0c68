//! Keeps the pending events of one ordering key, or the messages of one group, in the order of their sequence numbers.
//!
//! The first is the chain's head, and the others are its followers. No operation depends on how many they are.

use super::apply_context::ShardApplyContext;
use super::{Error, rows};
use crate::codec::shard::ChainRow;
use crate::key::{Key, Part, Range};
use crate::ports::tables::Read;
use crate::table_ids::Table;

// INVARIANT SH-22: a chain has a row while it has members. The row names the lowest, and counts the others' rows.
pub(super) const INCONSISTENT: Error = Error::Inconsistent { table: Table::Chains, invariant: "SH-22" };

/// Names a chain.
#[derive(Debug, Clone, Copy)]
pub(super) struct Chain([u64; 3]);

impl Chain {
    /// `owner` is the uid of a target or queue or the number of a destination, and `key` a MAC.
    pub(super) fn of(owner: u64, key: &[u8]) -> Result<Self, Error> {
        let [first, second] = rows::halves(key.try_into().map_err(|_| INCONSISTENT)?);
        Ok(Self([owner, first, second]))
    }

    pub(super) fn key(self) -> Key {
        Key::new(Table::Chains, self.0.map(Part::Number))
    }

    pub(super) fn follower_key(self, sequence: u64) -> Key {
        Key::new(Table::ChainFollowers, self.0.into_iter().chain([sequence]).map(Part::Number))
    }

    pub(super) fn row(self, read: &dyn Read) -> Result<Option<ChainRow>, Error> {
        rows::fetch(read, &self.key())
    }

    pub(super) fn contains(self, read: &dyn Read, sequence: u64) -> Result<bool, Error> {
        let Some(row) = self.row(read)? else { return Ok(false) };
        Ok(row.head == sequence || read.get(&self.follower_key(sequence))?.is_some())
    }

    /// Returns the first followers. Starting after the head does not step over deleted rows.
    pub(super) fn followers(self, read: &dyn Read, row: ChainRow, limit_rows: usize) -> Result<Vec<u64>, Error> {
        let limit_rows = limit_rows.min(usize::try_from(row.followers).unwrap_or(usize::MAX));
        if limit_rows == 0 {
            return Ok(Vec::new());
        }
        let range = Range { from: Some(row.head + 1), ..Range::all(Table::ChainFollowers, self.0) };
        read.scan(&range, limit_rows)?.iter().map(|(key, _)| rows::number(key, 3)).collect()
    }

    /// Adds the newest member, and returns the new row.
    pub(super) fn push(self, ctx: &mut ShardApplyContext<'_, '_>, sequence: u64) -> Result<ChainRow, Error> {
        let row = match self.row(ctx.rows())? {
            Some(row) => {
                ctx.mark(self.follower_key(sequence));
                ChainRow { followers: row.followers + 1, ..row }
            }
            None => ChainRow { head: sequence, ..ChainRow::default() },
        };
        ctx.put(self.key(), &row);
        Ok(row)
    }

    /// Removes a member, and returns the new row unless it was the last.
    pub(super) fn remove(self, ctx: &mut ShardApplyContext<'_, '_>, sequence: u64) -> Result<Option<ChainRow>, Error> {
        let mut row = self.row(ctx.rows())?.ok_or(INCONSISTENT)?;
        if sequence != row.head {
            ctx.delete(self.follower_key(sequence));
        } else if let Some(next) = self.followers(ctx.rows(), row, 1)?.pop() {
            ctx.delete(self.follower_key(next));
            row.head = next;
        } else {
            ctx.delete(self.key());
            return Ok(None);
        }
        row.followers = row.followers.checked_sub(1).ok_or(INCONSISTENT)?;
        ctx.put(self.key(), &row);
        Ok(Some(row))
    }
}
