//! Finds the gaps in one replica's archives, in bounded steps, and checks each archive again from time to time.

use std::collections::BTreeMap;

use bascule_model::time::BootMillis;
use bascule_model::uid::Uid;

use crate::codec::shard::ArchiveMinuteRow;
use crate::key::Range;
use crate::limits::{
    ARCHIVE_CHECK_LIMIT_ARCHIVES, ARCHIVE_CHECK_PAUSE_LIMIT_MS, ARCHIVE_CHECK_PAUSE_MS, ARCHIVE_CHECK_ROW_BYTES,
    ARCHIVE_RECHECK_BYTES_PER_MS,
};
use crate::ports::tables::Read;
use crate::shard::archive_gap::Gap;
use crate::shard::archive_read::{self, MINUTE_MS, Position};
use crate::shard::read::meta;
use crate::shard::{Error, rows};
use crate::table_ids::Table;

/// What is known about the archives of one replica.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchiveReport {
    /// For each archive with gaps, one that covers them all.
    pub gaps: BTreeMap<Uid, Gap>,
    /// Whether every archive was read to its end, and `gaps` has room for all that were found.
    pub is_complete: bool,
}

/// One reading of an archive from its start.
#[derive(Debug, Default)]
struct Pass {
    next: Position,
    /// The group's minute when the pass began. Later ones wait for the next pass, so that a busy archive has an end.
    last_minute: Option<u64>,
    found: Option<Gap>,
    read_bytes: u64,
}

/// The check of one archive.
#[derive(Debug, Default)]
struct Progress {
    pass: Pass,
    /// The pass does not start before this time.
    due_ms: u64,
    /// Whether the last pass reached the end.
    is_checked: bool,
    /// What that pass found.
    confirmed: Option<Gap>,
}

impl Progress {
    fn gap(&self) -> Option<Gap> {
        self.confirmed.into_iter().chain(self.pass.found).max_by_key(|gap| gap.events)
    }

    /// Reads one page, and returns its size.
    fn advance(&mut self, read: &dyn Read, archive: Uid, now: BootMillis) -> Result<u64, Error> {
        let last_minute = match self.pass.last_minute {
            Some(minute) => minute,
            None => *self.pass.last_minute.insert(meta(read)?.time_ms / MINUTE_MS),
        };
        let page = archive_read::verify(read, archive, self.pass.next)?;
        let read_bytes = page.bytes + (page.count + 1) * ARCHIVE_CHECK_ROW_BYTES;
        self.pass.found = self.pass.found.into_iter().chain(page.gaps).reduce(Gap::merge);
        self.pass.read_bytes += read_bytes;
        match page.next.filter(|next| next.minute <= last_minute) {
            Some(next) => self.pass.next = next,
            None => {
                (self.confirmed, self.is_checked) = (self.pass.found, true);
                self.end_pass(now);
            }
        }
        Ok(read_bytes)
    }

    /// The pause grows with the archive, so that the average load does not.
    fn end_pass(&mut self, now: BootMillis) {
        let pause_ms = ARCHIVE_CHECK_PAUSE_MS + self.pass.read_bytes / ARCHIVE_RECHECK_BYTES_PER_MS;
        (self.pass, self.due_ms) = (Pass::default(), now.0 + pause_ms.min(ARCHIVE_CHECK_PAUSE_LIMIT_MS));
    }
}

/// Checks the archives of one replica of a shard group.
#[derive(Debug, Default)]
pub struct ArchiveChecker {
    archives: BTreeMap<Uid, Progress>,
    /// The archive that was read last. They take turns, so that a large one does not delay the others.
    last: u64,
    is_listed: bool,
}

impl ArchiveChecker {
    /// Notices new and deleted archives, and starts again with those whose gap has expired or was repaired.
    ///
    /// # Errors
    /// Fails if a row is unreadable.
    pub fn refresh(&mut self, read: &dyn Read) -> Result<(), Error> {
        let listed = read.scan(&Range::all(Table::ArchiveTotals, []), usize::MAX)?;
        let mut known = std::mem::take(&mut self.archives);
        self.is_listed = false;
        for (key, _) in listed {
            let archive = Uid(rows::number(&key, 0)?);
            let progress = known.remove(&archive).unwrap_or_default();
            let is_outdated = progress.gap().is_some_and(|gap| is_missing(read, archive, gap.position) == Ok(false));
            self.archives.insert(archive, if is_outdated { Progress::default() } else { progress });
        }
        self.is_listed = true;
        Ok(())
    }

    /// Reads one page of an archive that is due, and returns about how many bytes it has. Returns `None` if none is due.
    ///
    /// # Errors
    /// Fails if a row is unreadable. Its archive then counts as not checked, and is tried again later.
    pub fn advance(&mut self, read: &dyn Read, now: BootMillis) -> Result<Option<u64>, Error> {
        let due = self.archives.iter_mut().filter(|(_, progress)| progress.due_ms <= now.0);
        let last = self.last;
        let Some((archive, progress)) = due.min_by_key(|(archive, _)| (archive.0 <= last, archive.0)) else {
            return Ok(None);
        };
        self.last = archive.0;
        let read_bytes = progress.advance(read, *archive, now);
        if read_bytes.is_err() {
            (progress.confirmed, progress.is_checked) = (progress.gap(), false);
            progress.end_pass(now);
        }
        read_bytes.map(Some)
    }

    /// Returns what was found so far.
    #[must_use]
    pub fn report(&self) -> ArchiveReport {
        let mut found = self.archives.iter().filter_map(|(archive, progress)| Some((*archive, progress.gap()?)));
        let gaps = found.by_ref().take(ARCHIVE_CHECK_LIMIT_ARCHIVES).collect();
        let is_checked = self.is_listed && self.archives.values().all(|progress| progress.is_checked);
        ArchiveReport { gaps, is_complete: is_checked && found.next().is_none() }
    }
}

/// Reads each archive of rows that do not change, for as long as `should_continue` returns true.
///
/// # Errors
/// Fails if a row is unreadable.
pub fn check_all(read: &dyn Read, should_continue: &dyn Fn() -> bool) -> Result<ArchiveReport, Error> {
    let mut checker = ArchiveChecker::default();
    checker.refresh(read)?;
    while should_continue() && checker.advance(read, BootMillis(0))?.is_some() {}
    Ok(checker.report())
}

/// Whether the archive counts an event at `position` that it does not store.
///
/// # Errors
/// Fails if a row is unreadable.
pub fn is_missing(read: &dyn Read, archive: Uid, Position { minute, index }: Position) -> Result<bool, Error> {
    let summary: Option<ArchiveMinuteRow> = rows::fetch(read, &rows::archive_minute(archive.0, minute))?;
    let is_counted = summary.is_some_and(|summary| index < summary.events);
    Ok(is_counted && read.get(&rows::archive_event(archive.0, minute, index))?.is_none())
}
