//! Writes log target output, one JSON line per delivery, to a file per log group or to the daemon's log.
//!
//! Log group names are untrusted, so all path characters are escaped before a name becomes a file name.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use bascule_model::ambient::Clock;
use bascule_model::id;
use bascule_targets::log::{Line, Sink};
use rustix::fs::OFlags;
use serde_json::value::RawValue;

use crate::data_dir;
use crate::error::{Error, file};
use crate::limits::{LOG_TARGET_LIMIT_FILES, LOG_TARGET_NAME_LIMIT_CHARS};
use crate::telemetry::line::stamp;

const SUFFIX: &str = ".jsonl";

/// One file for each log group.
pub struct FileSink {
    folder: PathBuf,
    clock: Arc<dyn Clock>,
    open: Mutex<OpenLogFiles>,
}

/// The open files by name, each with the sequence number of its last write for LRU eviction.
#[derive(Default)]
struct OpenLogFiles {
    files: BTreeMap<String, (File, u64)>,
    writes: u64,
}

impl FileSink {
    /// Writes to `folder`, creating it if needed. It must be outside `data`, because the output is not encrypted.
    ///
    /// # Errors
    /// Fails with [`Error::LogFolderInside`] or [`Error::File`].
    pub fn new(folder: &Path, data: &Path, clock: Arc<dyn Clock>) -> Result<Self, Error> {
        data_dir::create_dir(folder)?;
        let real = folder.canonicalize().map_err(file("found", folder))?;
        let data = data.canonicalize().map_err(file("found", data))?;
        if real.starts_with(&data) {
            return Err(Error::LogFolderInside { folder: real, data });
        }
        Ok(Self { folder: real, clock, open: Mutex::default() })
    }

    /// Closes all files so that the next writes reopen them, for log rotation.
    pub fn reopen(&self) {
        self.open.lock().unwrap_or_else(PoisonError::into_inner).files.clear();
    }

    fn append(&self, name: String, line: &[u8]) -> io::Result<()> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.writes += 1;
        let now = open.writes;
        if !open.files.contains_key(&name) {
            let path = self.folder.join(&name);
            let no_links = i32::try_from(OFlags::NOFOLLOW.bits()).unwrap_or_default();
            let file = OpenOptions::new().append(true).create(true).mode(0o600).custom_flags(no_links).open(path)?;
            if open.files.len() >= LOG_TARGET_LIMIT_FILES {
                let idle = open.files.iter().min_by_key(|(_, (_, last))| *last).map(|(name, _)| name.clone());
                idle.map(|idle| open.files.remove(&idle));
            }
            open.files.insert(name.clone(), (file, now));
        }
        let Some((file, last)) = open.files.get_mut(&name) else {
            return Err(io::Error::other("the file is not open"));
        };
        *last = now;
        let written = file.write_all(line);
        if written.is_err() {
            // Terminate any partial line so that it does not corrupt the next one.
            let _ = file.write_all(b"\n");
            open.files.remove(&name);
        }
        written
    }
}

impl Sink for FileSink {
    fn write(&self, line: Line<'_>) -> io::Result<()> {
        let text = render(&line, &stamp(self.clock.wall()), None);
        self.append(file_name(line.group), text.as_bytes())
    }
}

/// Writes to the daemon's log regardless of the log level, because every successful delivery must appear.
pub struct StderrSink {
    clock: Arc<dyn Clock>,
}

impl StderrSink {
    /// Creates a sink that writes to stderr.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock }
    }
}

impl Sink for StderrSink {
    fn write(&self, line: Line<'_>) -> io::Result<()> {
        let text = render(&line, &stamp(self.clock.wall()), Some("log target"));
        io::stderr().lock().write_all(text.as_bytes())
    }
}

/// Renders one JSON line. With `message`, it also gets the standard fields of the daemon's log.
fn render(line: &Line<'_>, ts: &str, message: Option<&str>) -> String {
    let quoted = |text: &str| serde_json::to_string(text).unwrap_or_default();
    // Keep the output one object on one line: quote non-JSON input, and replace line breaks in JSON, where they are
    // only whitespace.
    let event = match serde_json::from_str::<&RawValue>(line.event) {
        Ok(raw) if has_line_break(raw.get()) => raw.get().replace(['\n', '\r'], " ").into(),
        Ok(raw) => Cow::Borrowed(raw.get()),
        Err(_) => quoted(line.event).into(),
    };
    let (group, id) = (quoted(line.group), line.delivery_id.to_string());
    let head = message.map_or_else(String::new, |message| {
        format!("\"level\":\"INFO\",\"target\":\"basculed::log_target\",\"msg\":{},", quoted(message))
    });
    // The time and the id need no escaping.
    ["{\"ts\":\"", ts, "\",", &head, "\"group\":", &group, ",\"delivery_id\":\"", &id, "\",\"event\":", &event, "}\n"]
        .concat()
}

fn has_line_break(text: &str) -> bool {
    // Without an early exit, the compiler vectorizes this loop.
    text.bytes().fold(false, |found, byte| found | (byte == b'\n') | (byte == b'\r'))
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
    use bascule_model::id::DeliveryId;

    use super::*;
    use crate::system::System;

    fn line<'a>(group: &'a str, event: &'a str) -> Line<'a> {
        Line { group, event, delivery_id: DeliveryId([5; 16]) }
    }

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

    #[test]
    fn each_delivery_is_one_line_of_json() {
        for (event, expected) in [
            ("{\"a\":1.10}", "{\"a\":1.10}"),
            ("{\n \"a\": 1\r\n}", "{  \"a\": 1  }"),
            ("no json\n{", "\"no json\\n{\""),
            ("1} {2", "\"1} {2\""),
        ] {
            for message in [None, Some("m")] {
                let text = render(&line("g\"", event), "now", message);
                let parsed: BTreeMap<String, Box<RawValue>> = serde_json::from_str(&text).unwrap();
                assert_eq!(parsed["event"].get(), expected, "{event}");
                assert_eq!(parsed["group"].get(), "\"g\\\"\"");
                assert!(text.ends_with("}\n") && text.matches('\n').count() == 1, "{text}");
            }
        }
    }

    #[test]
    fn each_log_group_has_a_file_and_open_files_are_limited() {
        let outer = tempfile::tempdir().unwrap();
        let (folder, data) = (outer.path().join("logs"), outer.path().join("data"));
        std::fs::create_dir(&data).unwrap();
        let files = FileSink::new(&folder, &data, Arc::new(System)).unwrap();
        for round in 0..2 {
            for group in 0..LOG_TARGET_LIMIT_FILES + 9 {
                files.write(line(&format!("g{group}"), "{}")).unwrap();
            }
            assert_eq!(files.open.lock().unwrap().files.len(), LOG_TARGET_LIMIT_FILES, "round {round}");
        }
        assert_eq!(std::fs::read_to_string(folder.join("g3.jsonl")).unwrap().lines().count(), 2);
        files.reopen();
        std::fs::rename(folder.join("g3.jsonl"), folder.join("old")).unwrap();
        files.write(line("g3", "{}")).unwrap();
        assert_eq!(std::fs::read_to_string(folder.join("g3.jsonl")).unwrap().lines().count(), 1);
        std::os::unix::fs::symlink(data.join("x"), folder.join("link.jsonl")).unwrap();
        assert!(files.write(line("link", "{}")).is_err(), "a link was followed");
    }

    #[test]
    fn log_target_rejects_the_data_folder() {
        let outer = tempfile::tempdir().unwrap();
        let data = outer.path().join("data");
        std::fs::create_dir(&data).unwrap();
        std::os::unix::fs::symlink(&data, outer.path().join("logs")).unwrap();
        for folder in [data.join("logs"), outer.path().join("logs/deep")] {
            let made = FileSink::new(&folder, &data, Arc::new(System));
            assert!(matches!(made, Err(Error::LogFolderInside { .. })), "{}", folder.display());
        }
    }
}
