//! The files of log targets, one for each log group.
//!
//! Log group names are untrusted, so all path characters are escaped before a name becomes a file name.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use rustix::fs::OFlags;

use bascule_model::name::AccountId;
use bascule_model::{id, shares};

use crate::limits::{LOG_TARGET_LIMIT_FILES, LOG_TARGET_NAME_LIMIT_CHARS};
use crate::process::write_queue::QueuedLine;

const SUFFIX: &str = ".jsonl";
/// Whole lines are written together up to this size.
const WRITE_BYTES: usize = 64 << 10;

/// Syncs a file or a folder.
pub type SyncFn = Box<dyn Fn(&File) -> io::Result<()> + Send + Sync>;

struct LogFile {
    file: File,
    /// Whether its folder was synced since it was opened.
    is_name_synced: AtomicBool,
}

/// The open files by name, each with the sequence number of its last write and the account that opened it.
#[derive(Default)]
struct OpenFiles {
    files: BTreeMap<String, (Arc<LogFile>, u64, AccountId)>,
    writes: u64,
}

/// A folder of log files. Its methods block.
pub struct LogFolder {
    path: PathBuf,
    open: Mutex<OpenFiles>,
    sync: SyncFn,
}

impl LogFolder {
    /// Opens no file yet.
    #[must_use]
    pub fn new(path: PathBuf, sync: SyncFn) -> Self {
        Self { path, open: Mutex::default(), sync }
    }

    /// Closes all files so that the next writes reopen them, for log rotation.
    pub fn reopen(&self) {
        self.open.lock().files.clear();
    }

    /// Appends whole lines to the file of a log group, without waiting for the disk.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn append_unsynced(&self, account: AccountId, group: &str, lines: &str) -> io::Result<()> {
        self.append(account, group, &mut std::iter::once(lines)).map(drop)
    }

    /// Appends the lines, and answers each once it is durable. The lines of one file share its writes and its sync.
    pub fn append_synced(&self, mut lines: Vec<QueuedLine>) {
        lines.sort_by(|one, other| one.group.cmp(&other.group));
        let mut by_file: Vec<&mut [QueuedLine]> = lines.chunk_by_mut(|one, next| one.group == next.group).collect();
        // A file stays open until it is synced. Writing several first lets the file system commit them together.
        for files in by_file.chunks_mut(LOG_TARGET_LIMIT_FILES) {
            let append = |lines: &&mut [QueuedLine]| {
                self.append(lines[0].account, &lines[0].group, &mut lines.iter().map(|line| line.text.as_str()))
            };
            let (written, mut folder): (Vec<_>, _) = (files.iter().map(append).collect(), None);
            for (lines, file) in files.iter_mut().zip(written) {
                let result = file.and_then(|file| self.make_durable(&file, &mut folder));
                if result.is_err() {
                    // Opening it again ends a line that the failure has cut short.
                    self.open.lock().files.remove(&file_name(&lines[0].group));
                }
                lines.iter_mut().for_each(|line| line.answer(&result));
            }
        }
    }

    fn append(
        &self,
        account: AccountId,
        group: &str,
        lines: &mut dyn Iterator<Item = &str>,
    ) -> io::Result<Arc<LogFile>> {
        let (name, mut open) = (file_name(group), self.open.lock());
        let (file, account) = match open.files.remove(&name) {
            Some((file, _, account)) => (file, account),
            None => {
                let file = open_file(&self.path.join(&name))?;
                (Arc::new(LogFile { file, is_name_synced: AtomicBool::new(false) }), account)
            }
        };
        if let Err(error) = write_lines(&file.file, lines) {
            // Terminate any partial line so that it does not corrupt the next one.
            let _ = (&file.file).write_all(b"\n");
            return Err(error);
        }
        if open.files.len() >= LOG_TARGET_LIMIT_FILES {
            let uses = open.files.iter().map(|(name, (_, last, account))| (account, last, name));
            let idle = shares::to_evict(uses).cloned();
            idle.map(|idle| open.files.remove(&idle));
        }
        open.writes += 1;
        let now = open.writes;
        open.files.insert(name, (Arc::clone(&file), now, account));
        Ok(file)
    }

    /// Syncs a file, and its folder if the file may be new. `folder` keeps the result for the other new files.
    fn make_durable(&self, file: &LogFile, folder: &mut Option<io::Result<()>>) -> io::Result<()> {
        self.sync_one(&file.file).map_err(|error| io::Error::other(format!("cannot sync the file: {error}")))?;
        if !file.is_name_synced.swap(true, Ordering::Relaxed)
            && let Err(error) = folder.get_or_insert_with(|| self.sync_folder())
        {
            return Err(io::Error::other(format!("cannot sync `{}`: {error}", self.path.display())));
        }
        Ok(())
    }

    fn sync_folder(&self) -> io::Result<()> {
        match File::open(&self.path) {
            // A folder that this user may write to but not list cannot be synced. Its files still are.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
            folder => self.sync_one(&folder?),
        }
    }

    fn sync_one(&self, file: &File) -> io::Result<()> {
        match (self.sync)(file) {
            // A named pipe has nothing to sync.
            Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
            synced => synced,
        }
    }

    #[cfg(test)]
    pub(super) fn open_names(&self) -> Vec<String> {
        self.open.lock().files.keys().cloned().collect()
    }
}

fn write_lines(file: &File, lines: &mut dyn Iterator<Item = &str>) -> io::Result<()> {
    let (mut writer, mut lines) = (BufWriter::with_capacity(WRITE_BYTES, file), lines);
    let written = (&mut lines).try_for_each(|line| writer.write_all(line.as_bytes())).and_then(|()| writer.flush());
    // Dropping the writer would try a failed write again.
    drop(writer.into_parts());
    written
}

/// Opens or creates a file for appending. Terminates a line that a power failure has cut short, which would otherwise
/// corrupt the next one.
///
/// # Errors
/// Fails on an I/O error, and for a symbolic link.
pub fn open_file(path: &Path) -> io::Result<File> {
    let no_links = i32::try_from(OFlags::NOFOLLOW.bits()).unwrap_or_default();
    let mut file = OpenOptions::new().append(true).create(true).mode(0o600).custom_flags(no_links).open(path)?;
    if let Some(end) = file.metadata()?.len().checked_sub(1) {
        let mut last = [0];
        let reader = OpenOptions::new().read(true).custom_flags(no_links).open(path);
        // An operator may allow only writing.
        if reader.and_then(|reader| reader.read_exact_at(&mut last, end)).is_ok() && last != *b"\n" {
            file.write_all(b"\n")?;
        }
    }
    Ok(file)
}

/// Returns a log group's file name. Unsafe bytes are percent-encoded, and long names are truncated and get a hash
/// suffix.
fn file_name(group: &str) -> String {
    let mut name = String::with_capacity(group.len() + SUFFIX.len());
    for (at, byte) in group.bytes().enumerate() {
        let plain = byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_') || byte == b'.' && at > 0;
        if plain {
            name.push(char::from(byte));
        } else {
            // Writing to a `String` cannot fail.
            let _ = write!(name, "%{byte:02x}");
        }
    }
    if name.len() > LOG_TARGET_NAME_LIMIT_CHARS {
        let hash = id::hash("log group", &[group.as_bytes()]);
        name.truncate(LOG_TARGET_NAME_LIMIT_CHARS);
        name.push('~');
        for byte in hash {
            let _ = write!(name, "{byte:02x}");
        }
    }
    name + SUFFIX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_names_become_safe_file_names() {
        let long = "x".repeat(600);
        for (group, expected) in [
            ("orders", "orders.jsonl"),
            ("/aws/events/orders", "%2faws%2fevents%2forders.jsonl"),
            ("..", "%2e..jsonl"),
            ("../../etc/passwd", "%2e.%2f..%2fetc%2fpasswd.jsonl"),
            (".hidden", "%2ehidden.jsonl"),
            ("a\0b\n", "a%00b%0a.jsonl"),
            ("ü%", "%c3%bc%25.jsonl"),
            ("", ".jsonl"),
        ] {
            assert_eq!(file_name(group), expected, "{group}");
        }
        let (one, two) = (file_name(&long), file_name(&format!("{long}y")));
        assert!(one != two && one.len() < 255 && !one.contains('/'), "{one} {two}");
    }
}
