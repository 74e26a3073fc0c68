//! Checks the segments of a log, and repairs damaged ones with the frames that other nodes have.

use std::collections::BTreeSet;
use std::io;

use bascule_model::time::Millis;
use bascule_storage::raftlog::segments::FileName;

use crate::limits::REPAIR_PAUSE_MS;
use crate::log_folder::{Extent, LogFolder, Role, Source, fetch};
use crate::recovery::read_summary;
use crate::segment_bytes::{combine, first_damage};

/// A segment that failed its last check.
#[derive(Default)]
pub(crate) struct Damage {
    what: String,
    /// When a repair was last tried, and how long to wait for the next.
    tried: Option<(Millis, u64)>,
}

impl LogFolder {
    /// Describes each segment that failed its last check.
    #[must_use]
    pub fn damage(&self) -> Vec<String> {
        self.damage.lock().values().map(|damage| damage.what.clone()).collect()
    }

    /// Checks every segment, and calls `pace` with the size of each. Returns `false` as soon as that does.
    ///
    /// # Errors
    /// Fails if the folder cannot be listed.
    pub fn scrub(&self, pace: &mut dyn FnMut(usize) -> bool) -> io::Result<bool> {
        let Some(Extent { first, end, .. }) = self.extent()? else { return Ok(true) };
        let mut segments = BTreeSet::from_iter(self.segments()?.into_iter().chain([first, end.segment]));
        while let Some(segment) = segments.pop_first().filter(|segment| *segment <= end.segment) {
            let bytes = {
                let _changing = self.changing.lock();
                self.check(segment)?
            };
            if (first..end.segment).contains(&segment) {
                // Only the summary tells which file must come next.
                segments.extend(read_summary(&self.files, segment).ok().map(|summary| summary.bounds.end));
            }
            if !pace(bytes) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Checks a segment and remembers the result. Returns the number of bytes read.
    pub(crate) fn check(&self, segment: u64) -> io::Result<usize> {
        let has = |extent: &Extent| (extent.first..=extent.end.segment).contains(&segment);
        let (mut size, mut what) = (0, None);
        if let Some(extent) = self.extent()?.filter(has) {
            what = match self.synced_bytes(segment, extent) {
                Ok(bytes) => {
                    size = bytes.len();
                    self.describe_damage(segment, &bytes, extent)
                }
                Err(error) => Some(error.to_string()),
            };
        }
        // A segment that expired meanwhile looks damaged.
        let what = if what.is_some() && self.extent()?.filter(has).is_some() { what } else { None };
        self.files.suspects.lock().remove(&segment);
        let mut damage = self.damage.lock();
        match what {
            Some(what) => damage.entry(segment).or_default().what = what,
            None => drop(damage.remove(&segment)),
        }
        Ok(size)
    }

    fn synced_bytes(&self, segment: u64, extent: Extent) -> io::Result<Vec<u8>> {
        let mut bytes = match self.load(segment) {
            // The writer has just closed the segment, which removes the zeros at its end.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => self.load(segment)?,
            bytes => bytes?,
        };
        if segment == extent.end.segment {
            bytes.truncate(extent.end.offset);
        }
        Ok(bytes)
    }

    fn describe_damage(&self, segment: u64, bytes: &[u8], Extent { end, .. }: Extent) -> Option<String> {
        let is_short = segment == end.segment && bytes.len() < end.offset;
        let offset = first_damage(&self.files, segment, bytes, segment < end.segment);
        let (offset, path) =
            (offset.or(is_short.then_some(bytes.len()))?, self.files.folder.path(FileName::Segment(segment)));
        Some(match bytes {
            [] => format!("`{}` is missing or empty", path.display()),
            _ => format!("`{}` is damaged at byte {offset}", path.display()),
        })
    }

    /// Whether [`Self::repair`] has something to do.
    #[must_use]
    pub fn needs_repair(&self, now: Millis) -> bool {
        let has_suspects = !self.files.suspects.lock().is_empty();
        has_suspects || !self.due(now).is_empty()
    }

    fn due(&self, now: Millis) -> Vec<u64> {
        let is_due = |damage: &Damage| damage.tried.is_none_or(|(at, pause_ms)| at > now || now.since(at) >= pause_ms);
        self.damage.lock().iter().filter(|(_, damage)| is_due(damage)).map(|(segment, _)| *segment).collect()
    }

    /// Checks the segments in which readers have met damage, and repairs those that are due. Returns how many are whole
    /// again.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn repair(&self, sources: &[Source], now: Millis) -> io::Result<u64> {
        let _changing = self.changing.lock();
        let suspects = std::mem::take(&mut *self.files.suspects.lock());
        for segment in suspects {
            if !self.damage.lock().contains_key(&segment) {
                self.check(segment)?;
            }
        }
        let mut repaired = 0;
        for segment in self.due(now) {
            let (what, is_first) = self.note_attempt(segment, now);
            let is_changed = self.rebuild(segment, sources, now)?;
            self.check(segment)?;
            if self.damage.lock().contains_key(&segment) {
                if is_first {
                    tracing::error!(what, "an audit segment is damaged, and no node that answers has an intact copy");
                }
                continue;
            }
            if let Role::Own(handle) = &self.role {
                handle.queue.push_reload();
            }
            if is_changed {
                tracing::warn!(what, "a damaged audit segment was set aside and fetched again from another node");
                repaired += 1;
            }
        }
        Ok(repaired)
    }

    fn note_attempt(&self, segment: u64, now: Millis) -> (String, bool) {
        let (mut all, (least_ms, most_ms)) = (self.damage.lock(), REPAIR_PAUSE_MS);
        let damage = all.entry(segment).or_default();
        let pause_ms = damage.tried.map_or(least_ms, |(_, pause_ms)| (2 * pause_ms).min(most_ms));
        (damage.what.clone(), damage.tried.replace((now, pause_ms)).is_none())
    }

    /// Returns whether the segment was changed.
    fn rebuild(&self, segment: u64, sources: &[Source], now: Millis) -> io::Result<bool> {
        let Some(extent) = self.extent()?.filter(|extent| extent.first <= segment) else { return Ok(false) };
        // A file that cannot be read is fetched whole.
        let ours = self.synced_bytes(segment, extent).unwrap_or_default();
        let mut bytes = ours.clone();
        for source in sources {
            if self.describe_damage(segment, &bytes, extent).is_some()
                && let Ok(theirs) = fetch(source, segment)
                && let Some(combined) = combine(&self.files, segment, &bytes, &theirs.bytes)
            {
                bytes = combined;
            }
        }
        let is_written = matches!(self.role, Role::Own(_)) && segment == extent.end.segment;
        if is_written {
            bytes.truncate(extent.end.offset);
        }
        if bytes == ours {
            return Ok(false);
        }
        self.set_aside(segment, &ours, now)?;
        if is_written && self.size(segment)?.is_some() {
            // The writer appends to this file meanwhile. Only damaged bytes change, so a crash does no harm.
            self.files.folder.write(FileName::Segment(segment), 0, &bytes)?;
            self.files.folder.sync(FileName::Segment(segment))?;
        } else {
            self.replace(segment, &bytes)?;
        }
        Ok(true)
    }
}
