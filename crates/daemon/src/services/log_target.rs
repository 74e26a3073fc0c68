//! Writes log target output, one JSON line per delivery, to a file per log group or to the daemon's log.
//!
//! Log group names are untrusted, so all path characters are escaped before a name becomes a file name.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use rustix::fs::OFlags;
use serde_json::value::RawValue;

use bascule_authz::plain_text::PlainOutput;
use bascule_model::ambient::{Clock, PortFuture, Spawn};
use bascule_model::id;
use bascule_model::name::AccountId;
use bascule_model::shares;
use bascule_targets::log::{Line, Sink};

use crate::config::Settings;
use crate::disk::data_dir;
use crate::limits::{LOG_TARGET_LIMIT_FILES, LOG_TARGET_NAME_LIMIT_CHARS};
use crate::process::error::{Error, file};
use crate::process::write_queue::WriteQueue;
use crate::services::log_target_sync::{FolderSyncer, LogFile};
use crate::telemetry::line::stamp;

const SUFFIX: &str = ".jsonl";

/// Returns where this node would write the lines for a missing log group.
#[must_use]
pub const fn output(settings: &Settings) -> PlainOutput {
    match (&settings.delivery.log_folder, &settings.dev_access) {
        (Some(_), _) => PlainOutput::Files,
        (None, Some(_)) => PlainOutput::DevLog,
        (None, None) => PlainOutput::DaemonLog,
    }
}

/// One file for each log group.
pub struct FileSink {
    folder: PathBuf,
    clock: Arc<dyn Clock>,
    open: Arc<Mutex<OpenLogFiles>>,
    writes: WriteQueue,
    syncer: Arc<FolderSyncer>,
}

/// The open files by name, each with the sequence number of its last write and the account that opened it.
#[derive(Default)]
struct OpenLogFiles {
    files: BTreeMap<String, (Arc<LogFile>, u64, AccountId)>,
    writes: u64,
}

impl FileSink {
    /// Writes to `folder`, creating it if needed. It must be outside `data`, because the output is not encrypted.
    ///
    /// # Errors
    /// Fails with [`Error::LogFolderInside`] or [`Error::File`].
    pub fn new(folder: &Path, data: &Path, clock: Arc<dyn Clock>, spawn: Arc<dyn Spawn>) -> Result<Self, Error> {
        data_dir::create_dir(folder)?;
        let real = folder.canonicalize().map_err(file("found", folder))?;
        let data = data.canonicalize().map_err(file("found", data))?;
        if real.starts_with(&data) {
            return Err(Error::LogFolderInside { folder: real, data });
        }
        // The folder may be new. If its parent is unreadable or on a read-only file system, somebody else created it.
        let foreign = [io::ErrorKind::PermissionDenied, io::ErrorKind::InvalidInput, io::ErrorKind::ReadOnlyFilesystem];
        match data_dir::sync_parent(&real) {
            Err(error) if foreign.contains(&error.kind()) => {}
            synced => synced.map_err(file("synced", &real))?,
        }
        let writes = WriteQueue::new(Arc::clone(&spawn));
        let syncer = FolderSyncer::new(real.clone(), spawn, Box::new(File::sync_all));
        Ok(Self { folder: real, clock, open: Arc::default(), writes, syncer })
    }

    /// Closes all files so that the next writes reopen them, for log rotation.
    pub fn reopen(&self) {
        self.open.lock().unwrap_or_else(PoisonError::into_inner).files.clear();
    }

    /// Appends whole lines to the file of a log group, without waiting for the disk.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn append_unsynced(&self, account: AccountId, group: &str, lines: &str) -> io::Result<()> {
        Self::append(&self.folder, &self.open, account, file_name(group), lines.as_bytes()).map(drop)
    }

    /// Appends a line, and returns the file that must be synced for it.
    fn append(
        folder: &Path,
        open: &Mutex<OpenLogFiles>,
        account: AccountId,
        name: String,
        line: &[u8],
    ) -> io::Result<Arc<LogFile>> {
        let mut open = open.lock().unwrap_or_else(PoisonError::into_inner);
        open.writes += 1;
        let now = open.writes;
        if open.files.get(&name).is_none_or(|(file, ..)| file.has_failed()) {
            open.files.remove(&name);
            let file = open_file(&folder.join(&name))?;
            if open.files.len() >= LOG_TARGET_LIMIT_FILES {
                let uses = open.files.iter().map(|(name, (_, last, account))| (account, last, name));
                let idle = shares::to_evict(uses).cloned();
                idle.map(|idle| open.files.remove(&idle));
            }
            open.files.insert(name.clone(), (Arc::new(LogFile::new(file)), now, account));
        }
        let Some((file, last, _)) = open.files.get_mut(&name) else {
            return Err(io::Error::other("the file is not open"));
        };
        *last = now;
        let written = (&file.file).write_all(line).map(|()| Arc::clone(file));
        if written.is_err() {
            // Terminate any partial line so that it does not corrupt the next one.
            let _ = (&file.file).write_all(b"\n");
            open.files.remove(&name);
        }
        written
    }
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

impl Sink for FileSink {
    fn output(&self) -> PlainOutput {
        PlainOutput::Files
    }

    fn write<'a>(&'a self, line: Line<'a>) -> PortFuture<'a, io::Result<()>> {
        Box::pin(async move {
            self.syncer.wait_for_room().await;
            let (name, text) = (file_name(line.group), render(&line, &stamp(self.clock.wall()), None));
            let (folder, open, account) = (self.folder.clone(), Arc::clone(&self.open), line.account);
            let file =
                self.writes.run(account, move || Self::append(&folder, &open, account, name, text.as_bytes())).await?;
            self.syncer.sync(file).await
        })
    }
}

/// Writes to the daemon's log regardless of the log level, because every successful delivery must appear.
pub struct StderrSink {
    output: PlainOutput,
    writes: WriteQueue,
    clock: Arc<dyn Clock>,
}

impl StderrSink {
    /// Creates a sink that writes to stderr.
    #[must_use]
    pub fn new(settings: &Settings, clock: Arc<dyn Clock>, spawn: Arc<dyn Spawn>) -> Self {
        Self { output: output(settings), writes: WriteQueue::new(spawn), clock }
    }
}

impl Sink for StderrSink {
    fn output(&self) -> PlainOutput {
        self.output
    }

    fn write<'a>(&'a self, line: Line<'a>) -> PortFuture<'a, io::Result<()>> {
        let text = render(&line, &stamp(self.clock.wall()), Some("log target"));
        Box::pin(self.writes.run(line.account, move || io::stderr().lock().write_all(text.as_bytes())))
    }
}

/// Renders one JSON line. With `message`, it also gets the standard fields of the daemon's log.
#[must_use]
pub fn render(line: &Line<'_>, ts: &str, message: Option<&str>) -> String {
    let quoted = |text: &str| serde_json::to_string(text).unwrap_or_default();
    // Keep the output one object on one line: quote non-JSON input, and replace line breaks in JSON, where they are
    // only whitespace.
    let event = match serde_json::from_str::<&RawValue>(line.event) {
        Ok(raw) if has_line_break(raw.get()) => raw.get().replace(['\n', '\r'], " ").into(),
        Ok(raw) => Cow::Borrowed(raw.get()),
        Err(_) => quoted(line.event).into(),
    };
    let (group, id) = (quoted(line.group), line.delivery_id.to_string());
    let headers = line.trace.into_iter().flat_map(|context| context.headers());
    let trace: String = headers.map(|(name, value)| ["\"", name, "\":", &quoted(&value), ","].concat()).collect();
    let head = message.map_or_else(String::new, |message| {
        format!("\"level\":\"INFO\",\"target\":\"basculed::log_target\",\"msg\":{},", quoted(message))
    });
    // The time and the id need no escaping.
    let ids = [",\"delivery_id\":\"", &id, "\",", &trace].concat();
    ["{\"ts\":\"", ts, "\",", &head, "\"group\":", &group, &ids, "\"event\":", &event, "}\n"].concat()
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
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::{Context, Poll, Waker};

    use bascule_model::ambient::TaskKind;
    use bascule_model::id::DeliveryId;

    use super::*;
    use crate::process::system::System;

    fn line<'a>(group: &'a str, event: &'a str) -> Line<'a> {
        let permit = PlainOutput::Files.permit(&bascule_view::View::default(), false).unwrap();
        Line { permit, account: AccountId::default(), group, event, delivery_id: DeliveryId([5; 16]), trace: None }
    }

    /// Runs writes at once, and syncs when the test says so.
    #[derive(Default)]
    struct Jobs(Mutex<Vec<Box<dyn FnOnce() + Send>>>);

    impl Spawn for Jobs {
        fn spawn(&self, _: TaskKind, mut work: PortFuture<'static, ()>) {
            assert!(work.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready());
        }

        fn block(&self, kind: TaskKind, work: Box<dyn FnOnce() + Send>) {
            if kind == TaskKind::Call { work() } else { self.0.lock().unwrap().push(work) }
        }
    }

    /// A sink whose syncs are recorded.
    struct Fixture {
        files: FileSink,
        jobs: Arc<Jobs>,
        /// For each sync, the size of the file, or `None` for the folder.
        syncs: Arc<Mutex<Vec<Option<u64>>>>,
        fail_next_sync: Arc<AtomicBool>,
        outer: tempfile::TempDir,
    }

    type Delivery<'a> = PortFuture<'a, io::Result<()>>;

    fn poll(delivery: &mut Delivery<'_>) -> Poll<bool> {
        delivery.as_mut().poll(&mut Context::from_waker(Waker::noop())).map(|written| written.is_ok())
    }

    impl Fixture {
        fn new() -> Self {
            let (outer, jobs) = (tempfile::tempdir().unwrap(), Arc::new(Jobs::default()));
            let (folder, data) = (outer.path().join("logs"), outer.path().join("data"));
            std::fs::create_dir(&data).unwrap();
            let mut files = FileSink::new(&folder, &data, Arc::new(System), Arc::clone(&jobs) as _).unwrap();
            let (syncs, fail_next_sync) = (Arc::new(Mutex::new(Vec::new())), Arc::new(AtomicBool::new(false)));
            let (seen, fail) = (Arc::clone(&syncs), Arc::clone(&fail_next_sync));
            let sync = move |file: &File| {
                let metadata = file.metadata()?;
                seen.lock().unwrap().push(metadata.is_file().then_some(metadata.len()));
                if fail.swap(false, Ordering::Relaxed) { Err(io::Error::other("the disk failed")) } else { Ok(()) }
            };
            files.syncer = FolderSyncer::new(folder, Arc::clone(&jobs) as _, Box::new(sync));
            Self { files, jobs, syncs, fail_next_sync, outer }
        }

        /// Runs the syncs that are due, and returns them.
        fn sync(&self) -> Vec<Option<u64>> {
            let jobs = std::mem::take(&mut *self.jobs.0.lock().unwrap());
            jobs.into_iter().for_each(|job| job());
            std::mem::take(&mut *self.syncs.lock().unwrap())
        }

        /// Starts a delivery, which must not end before a sync.
        fn start<'a>(&'a self, group: &'a str) -> Delivery<'a> {
            let mut delivery = self.files.write(line(group, "{}"));
            assert_eq!(poll(&mut delivery), Poll::Pending);
            delivery
        }

        fn deliver(&self, group: &str) {
            let mut delivery = self.start(group);
            self.sync();
            assert_eq!(poll(&mut delivery), Poll::Ready(true));
        }

        fn text(&self, name: &str) -> String {
            std::fs::read_to_string(self.files.folder.join(name)).unwrap()
        }
    }

    #[test]
    fn concurrent_deliveries_wait_for_one_sync_and_a_new_file_also_syncs_the_folder() {
        let sink = Fixture::new();
        for is_new in [true, false] {
            let mut deliveries: Vec<_> = (0..20).map(|_| sink.start("g")).collect();
            let mut expected = vec![Some(sink.text("g.jsonl").len() as u64)];
            expected.extend(is_new.then_some(None));
            assert_eq!(sink.sync(), expected);
            assert!(deliveries.iter_mut().all(|delivery| poll(delivery) == Poll::Ready(true)));
        }
        // A rotation does not let a line skip its sync.
        let mut delivery = sink.start("g");
        sink.files.reopen();
        assert_eq!(sink.sync(), [Some(sink.text("g.jsonl").len() as u64)]);
        assert_eq!(poll(&mut delivery), Poll::Ready(true));
    }

    #[test]
    fn failed_sync_fails_only_the_deliveries_to_that_file_and_a_retry_succeeds() {
        let sink = Fixture::new();
        let mut deliveries = [sink.start("a"), sink.start("a"), sink.start("b")];
        sink.fail_next_sync.store(true, Ordering::Relaxed);
        sink.sync();
        assert_eq!(deliveries.each_mut().map(poll), [false, false, true].map(Poll::Ready));
        sink.deliver("a");
    }

    #[test]
    fn files_that_wait_for_a_sync_are_limited() {
        let sink = Fixture::new();
        let groups: Vec<_> = (0..LOG_TARGET_LIMIT_FILES).map(|group| format!("g{group}")).collect();
        let _deliveries: Vec<_> = groups.iter().map(|group| sink.start(group)).collect();
        let mut late = sink.start("late");
        assert!(!sink.files.folder.join("late.jsonl").exists());
        sink.sync();
        assert_eq!(poll(&mut late), Poll::Pending);
        sink.sync();
        assert_eq!(poll(&mut late), Poll::Ready(true));
    }

    #[test]
    fn torn_last_line_does_not_corrupt_the_next() {
        let sink = Fixture::new();
        std::fs::write(sink.files.folder.join("g.jsonl"), "{\"ts\":").unwrap();
        sink.deliver("g");
        let text = sink.text("g.jsonl");
        assert!(serde_json::from_str::<&RawValue>(text.lines().nth(1).unwrap()).is_ok(), "{text}");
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
        let sink = Fixture::new();
        let (files, folder, data) = (&sink.files, &sink.files.folder, sink.outer.path().join("data"));
        for round in 0..2 {
            for group in 0..LOG_TARGET_LIMIT_FILES + 9 {
                sink.deliver(&format!("g{group}"));
            }
            assert_eq!(files.open.lock().unwrap().files.len(), LOG_TARGET_LIMIT_FILES, "round {round}");
        }
        assert_eq!(std::fs::read_to_string(folder.join("g3.jsonl")).unwrap().lines().count(), 2);
        files.reopen();
        std::fs::rename(folder.join("g3.jsonl"), folder.join("old")).unwrap();
        sink.deliver("g3");
        assert_eq!(std::fs::read_to_string(folder.join("g3.jsonl")).unwrap().lines().count(), 1);
        std::os::unix::fs::symlink(data.join("x"), folder.join("link.jsonl")).unwrap();
        assert_eq!(poll(&mut files.write(line("link", "{}"))), Poll::Ready(false), "a link was followed");
    }

    #[test]
    fn log_target_rejects_the_data_folder() {
        let outer = tempfile::tempdir().unwrap();
        let data = outer.path().join("data");
        std::fs::create_dir(&data).unwrap();
        std::os::unix::fs::symlink(&data, outer.path().join("logs")).unwrap();
        for folder in [data.join("logs"), outer.path().join("logs/deep")] {
            let made = FileSink::new(&folder, &data, Arc::new(System), Arc::new(Jobs::default()));
            assert!(matches!(made, Err(Error::LogFolderInside { .. })), "{}", folder.display());
        }
    }

    #[test]
    fn one_accounts_many_files_do_not_close_that_of_another() {
        let sink = Fixture::new();
        sink.files.append_unsynced(AccountId::from_number(2).unwrap(), "quiet", "{}\n").unwrap();
        (0..2 * LOG_TARGET_LIMIT_FILES).for_each(|group| sink.deliver(&format!("g{group}")));
        assert!(sink.files.open.lock().unwrap().files.contains_key("quiet.jsonl"));
    }
}
