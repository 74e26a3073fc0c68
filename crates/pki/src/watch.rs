//! Detects when a source's files have changed and become stable.
//!
//! In: file metadata.
//! Out: a signal to reload once changed files are the same in two consecutive polls.
//! Never: reloads files that are still changing, which could yield a truncated list.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::limits::REFUSED_LOOKS_COUNT;
use crate::material::Source;

/// A file's metadata at one poll, or `None` if the file does not exist.
pub(crate) type Stamp = Option<(u64, u64, u64, i64, i64, i64, i64)>;

/// Tracks changes to a source's files.
#[derive(Debug, Default)]
pub(crate) struct Watch {
    seen: Vec<Stamp>,
    standing: Standing,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Standing {
    /// The current files have been loaded.
    #[default]
    Read,
    /// The files have changed since they were loaded.
    Changed,
    /// Loading failed this many polls ago.
    Refused(u32),
}

impl Watch {
    /// Records the metadata of the files that are about to be loaded.
    pub(crate) fn reading(&mut self, stamps: Vec<Stamp>) {
        *self = Self { seen: stamps, standing: Standing::Read };
    }

    /// Records a failed load. It is retried after a delay, because some errors depend on the time.
    pub(crate) fn refused(&mut self) {
        self.standing = Standing::Refused(0);
    }

    /// Processes one poll and returns whether to reload.
    pub(crate) fn look(&mut self, stamps: Vec<Stamp>) -> bool {
        if stamps != self.seen {
            *self = Self { seen: stamps, standing: Standing::Changed };
            return false;
        }
        match &mut self.standing {
            Standing::Read => false,
            Standing::Changed => true,
            Standing::Refused(looks) => {
                *looks += 1;
                *looks >= REFUSED_LOOKS_COUNT
            }
        }
    }
}

/// Returns the current metadata of a source's files. An in-memory source has none.
pub(crate) fn stamps(source: &Source) -> Vec<Stamp> {
    match source {
        Source::Pem { .. } => Vec::new(),
        Source::Files { chain, key, authorities, crls, own_crl } => {
            let given = [chain, key, authorities].into_iter().chain(crls).chain(own_crl);
            given.map(|path| stamp(path)).collect()
        }
    }
}

/// Returns a file's metadata, following symbolic links. The inode reveals a replacement, and the timestamps reveal
/// writes.
fn stamp(path: &Path) -> Stamp {
    let facts = fs::metadata(path).ok()?;
    let (changed, written) = ((facts.ctime(), facts.ctime_nsec()), (facts.mtime(), facts.mtime_nsec()));
    Some((facts.dev(), facts.ino(), facts.size(), changed.0, changed.1, written.0, written.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Vec<Stamp> {
        vec![Some((1, 1, 1, second, 0, second, 0)), None]
    }

    #[test]
    fn files_are_read_once_they_stand_still() {
        let mut watch = Watch::default();
        watch.reading(at(1));
        assert!(!watch.look(at(1)));
        // The files change twice and then stay the same.
        for (second, expected) in [(2, false), (3, false), (3, true), (3, true)] {
            assert_eq!(watch.look(at(second)), expected, "{second}");
        }
        watch.reading(at(3));
        assert!(!watch.look(at(3)));
        // Deleting a file is also a change.
        assert!(!watch.look(vec![None, None]));
        assert!(watch.look(vec![None, None]));
    }

    #[test]
    fn what_is_refused_is_read_again_after_a_while() {
        let mut watch = Watch::default();
        watch.reading(at(1));
        watch.refused();
        let reads = (0..REFUSED_LOOKS_COUNT).filter(|_| watch.look(at(1))).count();
        assert_eq!(reads, 1);
        // A change triggers a retry without the delay.
        watch.reading(at(1));
        watch.refused();
        assert!(!watch.look(at(2)));
        assert!(watch.look(at(2)));
    }
}
