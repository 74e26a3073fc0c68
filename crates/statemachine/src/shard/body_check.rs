//! Checks that every reference has its body, and every body a reference.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::uid::Uid;

use crate::codec;
use crate::codec::shard::{DeadLetterRow, EventRow, MessageRow};
use crate::key::{Key, Part, Range};
use crate::ports::tables::Read;
use crate::shard::bodies::Owners;
use crate::shard::{Error, archive_read, pages, rows, with_pages};
use crate::table_ids::Table;

/// A violation of SH-21, with the key of the body or count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BodyFault {
    /// A row refers to a body that does not exist.
    Missing(Key),
    /// Nothing needs this body or count.
    Leaked(Key),
    /// The count differs from the number of references, or is wrong about the archive.
    Miscounted(Key),
}

/// Compares all references with all bodies. It holds whole tables in memory, so it is only for tests and simulations.
///
/// # Errors
/// Fails if a row is unreadable.
pub fn check(read: &dyn Read) -> Result<Vec<BodyFault>, Error> {
    let all = |table| with_pages::scan(read, &Range::all(table, []), usize::MAX);
    let mut found = Vec::new();
    for (_, row) in all(Table::Events)? {
        found.extend(codec::decode::<EventRow>(&row)?.body);
    }
    for (_, row) in all(Table::Messages)? {
        found.extend(codec::decode::<MessageRow>(&row)?.body);
    }
    for (_, row) in all(Table::DeadLetters)? {
        found.extend(codec::decode::<DeadLetterRow>(&row)?.message.and_then(|message| message.body));
    }
    let (mut counts, mut faults) = (BTreeMap::new(), Vec::new());
    for body in found {
        counts.entry(body.owners_key()).or_insert((body, 0)).1 += 1;
    }
    let mut records = BTreeMap::from_iter(pages::scan(read, &Range::all(Table::BodyOwners, []), usize::MAX)?);
    let mut needed = BTreeSet::new();
    for (key, (body, count)) in counts {
        let expected = Owners { count, is_archived: is_in_archive(read, &body.key())? };
        let stored = Owners::of(body, records.remove(&key));
        if read.get(&body.key())?.is_none() {
            faults.push(BodyFault::Missing(body.key()));
        } else if stored != Some(expected) {
            faults.push(BodyFault::Miscounted(body.key()));
        }
        needed.insert(body.key());
    }
    faults.extend(records.into_keys().map(|key| BodyFault::Leaked(Key::new(Table::BodyOwners, key.map(Part::Number)))));
    for (key, _) in [all(Table::Bodies)?, all(Table::ArchiveEvents)?].concat() {
        if !needed.contains(&key) && !is_in_archive(read, &key)? {
            faults.push(BodyFault::Leaked(key));
        }
    }
    Ok(faults)
}

/// Whether the key is of an archived event that its archive will delete.
fn is_in_archive(read: &dyn Read, key: &Key) -> Result<bool, Error> {
    let (Table::ArchiveEvents, &[Part::Number(archive), Part::Number(minute), Part::Number(index)]) =
        (key.table, &key.parts[..])
    else {
        return Ok(false);
    };
    let totals = archive_read::totals(read, Uid(archive))?;
    let is_next = minute == totals.expired_minute && index < totals.expired_rows;
    Ok(is_next || read.get(&rows::archive_minute(archive, minute))?.is_some())
}
