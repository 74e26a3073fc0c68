//! Stores references: the pending deliveries that do not hold back the watermark.
//!
//! Most references of a backlog have had no attempt, so they have no data. From feature level 3, such a new reference
//! is one bit in `RefPages`, and a run of outcomes deletes whole pages. Any other reference is a row in `Refs`.

use bytes::Bytes;

use crate::codec;
use crate::codec::shard::RefRow;
use crate::key::{Key, Range};
use crate::ports::tables::Read;
use crate::shard::apply_context::ShardApplyContext;
use crate::shard::pages::{self, OpenPages, Record};
use crate::shard::{Error, rows};
use crate::table_ids::Table;

// INVARIANT SH-26: a reference is in a page or in a row, never in both.
pub(super) type RefPages = OpenPages<2, [u64; 0]>;

/// A reference's target and sequence number.
pub(super) type Delivery = [u64; 2];

fn key([target, sequence]: Delivery) -> Key {
    rows::reference(target, sequence)
}

pub(super) fn get(ctx: &mut ShardApplyContext<'_, '_>, delivery: Delivery) -> Result<Option<RefRow>, Error> {
    find(ctx.overlay, &mut ctx.ref_pages, delivery)
}

/// Like [`get`], outside an entry.
pub(super) fn read(read: &dyn Read, delivery: Delivery) -> Result<Option<RefRow>, Error> {
    find(read, &mut RefPages::new(Table::RefPages), delivery)
}

fn find(read: &dyn Read, pages: &mut RefPages, delivery: Delivery) -> Result<Option<RefRow>, Error> {
    if pages.get(read, delivery)?.is_some() { Ok(Some(RefRow::default())) } else { rows::fetch(read, &key(delivery)) }
}

/// Stores a new reference. Older builds do not know pages, so `allows_page` needs an event of feature level 3.
pub(super) fn add(
    ctx: &mut ShardApplyContext<'_, '_>,
    delivery: Delivery,
    row: &RefRow,
    allows_page: bool,
) -> Result<(), Error> {
    if allows_page && *row == RefRow::default() {
        return ctx.ref_pages.set(ctx.overlay, delivery, Some([]));
    }
    ctx.put(key(delivery), row);
    Ok(())
}

/// Changes an existing reference.
pub(super) fn update(ctx: &mut ShardApplyContext<'_, '_>, delivery: Delivery, row: &RefRow) -> Result<(), Error> {
    ctx.put(key(delivery), row);
    ctx.ref_pages.set(ctx.overlay, delivery, None)
}

pub(super) fn delete(ctx: &mut ShardApplyContext<'_, '_>, delivery: Delivery) -> Result<(), Error> {
    if ctx.ref_pages.get(ctx.overlay, delivery)?.is_some() {
        return ctx.ref_pages.set(ctx.overlay, delivery, None);
    }
    ctx.delete(key(delivery));
    Ok(())
}

/// Returns the rows that the references in pages would have in a range of `Refs`.
pub(super) fn scan_pages(read: &dyn Read, range: &Range, limit_rows: usize) -> Result<Vec<(Key, Bytes)>, Error> {
    let records = pages::scan(read, &Range { table: Table::RefPages, ..range.clone() }, limit_rows)?;
    let row = codec::encode(&RefRow::default());
    Ok(records.into_iter().map(|(delivery, []): Record<2, [u64; 0]>| (key(delivery), row.clone())).collect())
}
