//! Detects when a source's files have changed and become stable.
//!
//! In: file metadata.
//! Out: a signal to reload once changed files are the same in two consecutive polls.
//! Never: reloads files that are still changing, which could yield a truncated list.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::limits::RETRY_AFTER_POLLS_COUNT;
use crate::material::TlsSource;

/// A file's metadata at one poll, or `None` if the file does not exist.
pub(crate) type FileVersion = Option<(u64, u64, u64, i64, i64, i64, i64)>;

/// Tracks changes to a source's files.
#[derive(Debug, Default)]
pub(crate) struct FileWatch {
    seen: Vec<FileVersion>,
    state: WatchState,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum WatchState {
    /// The current files have been loaded.
    #[default]
    Read,
    /// The files have changed since they were loaded.
    Changed,
    /// Loading failed this many polls ago.
    Refused(u32),
}

impl FileWatch {
    /// Records the metadata of the files that are about to be loaded.
    pub(crate) fn mark_loaded(&mut self, stamps: Vec<FileVersion>) {
        *self = Self { seen: stamps, state: WatchState::Read };
    }

    /// Records a failed load. It is retried after a delay, because some errors depend on the time.
    pub(crate) fn mark_failed(&mut self) {
        self.state = WatchState::Refused(0);
    }

    /// Processes one poll and returns whether to reload.
    pub(crate) fn poll(&mut self, stamps: Vec<FileVersion>) -> bool {
        if stamps != self.seen {
            *self = Self { seen: stamps, state: WatchState::Changed };
            return false;
        }
        match &mut self.state {
            WatchState::Read => false,
            WatchState::Changed => true,
            WatchState::Refused(polls) => {
                *polls += 1;
                *polls >= RETRY_AFTER_POLLS_COUNT
            }
        }
    }
}

/// Returns the current metadata of a source's files. An in-memory source has none.
pub(crate) fn stamps(source: &TlsSource) -> Vec<FileVersion> {
    match source {
        TlsSource::Pem { .. } => Vec::new(),
        TlsSource::Files { chain, key, authorities, crls, own_crl, .. } => {
            let given = [chain, key, authorities].into_iter().chain(crls).chain(own_crl);
            given.map(|path| stamp(path)).collect()
        }
    }
}

/// Returns a file's metadata, following symbolic links. The inode reveals a replacement, and the timestamps reveal
/// writes.
pub(crate) fn stamp(path: &Path) -> FileVersion {
    let info = fs::metadata(path).ok()?;
    let (changed, written) = ((info.ctime(), info.ctime_nsec()), (info.mtime(), info.mtime_nsec()));
    Some((info.dev(), info.ino(), info.size(), changed.0, changed.1, written.0, written.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Vec<FileVersion> {
        vec![Some((1, 1, 1, second, 0, second, 0)), None]
    }

    #[test]
    fn watcher_waits_until_files_are_stable() {
        let mut watch = FileWatch::default();
        watch.mark_loaded(at(1));
        assert!(!watch.poll(at(1)));
        // The files change twice and then stay the same.
        for (second, expected) in [(2, false), (3, false), (3, true), (3, true)] {
            assert_eq!(watch.poll(at(second)), expected, "{second}");
        }
        watch.mark_loaded(at(3));
        assert!(!watch.poll(at(3)));
        // Deleting a file is also a change.
        assert!(!watch.poll(vec![None, None]));
        assert!(watch.poll(vec![None, None]));
    }

    #[test]
    fn failed_load_is_retried_after_a_delay() {
        let mut watch = FileWatch::default();
        watch.mark_loaded(at(1));
        watch.mark_failed();
        let reads = (0..RETRY_AFTER_POLLS_COUNT).filter(|_| watch.poll(at(1))).count();
        assert_eq!(reads, 1);
        // A change triggers a retry without the delay.
        watch.mark_loaded(at(1));
        watch.mark_failed();
        assert!(!watch.poll(at(2)));
        assert!(watch.poll(at(2)));
    }
}
