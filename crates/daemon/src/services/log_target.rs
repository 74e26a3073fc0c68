//! Writes log target output, one JSON line per delivery, to a file per log group or to the daemon's log.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use bascule_authz::plain_text::PlainOutput;
use bascule_model::ambient::{Clock, PortFuture, Spawn};
use bascule_targets::log::{Line, Sink};

use crate::config::Settings;
use crate::disk::data_dir;
use crate::process::error::{Error, file};
use crate::process::write_queue::{QueuedLine, WriteQueue};
use crate::services::log_folder::LogFolder;
use crate::telemetry::line::stamp;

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
    /// The files.
    pub folder: Arc<LogFolder>,
    writes: WriteQueue,
    clock: Arc<dyn Clock>,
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
        Ok(Self::of(LogFolder::new(real, Box::new(File::sync_all)), clock, spawn))
    }

    fn of(folder: LogFolder, clock: Arc<dyn Clock>, spawn: Arc<dyn Spawn>) -> Self {
        let folder = Arc::new(folder);
        let files = Arc::clone(&folder);
        Self { folder, writes: WriteQueue::new(spawn, Box::new(move |lines| files.append_synced(lines))), clock }
    }
}

impl Sink for FileSink {
    fn output(&self) -> PlainOutput {
        PlainOutput::Files
    }

    fn write<'a>(&'a self, line: Line<'a>) -> PortFuture<'a, io::Result<()>> {
        Box::pin(self.writes.write(line.account, line.group, render(&line, &stamp(self.clock.wall()), None)))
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
        let write = |lines: Vec<QueuedLine>| {
            for mut line in lines.into_iter().filter(QueuedLine::is_wanted) {
                let written = io::stderr().lock().write_all(line.text.as_bytes());
                line.answer(&written);
            }
        };
        Self { output: output(settings), writes: WriteQueue::new(spawn, Box::new(write)), clock }
    }
}

impl Sink for StderrSink {
    fn output(&self) -> PlainOutput {
        self.output
    }

    fn write<'a>(&'a self, line: Line<'a>) -> PortFuture<'a, io::Result<()>> {
        let text = render(&line, &stamp(self.clock.wall()), Some("log target"));
        Box::pin(self.writes.write(line.account, line.group, text))
    }
}

/// Renders one JSON line. With `message`, it also gets the standard fields of the daemon's log.
#[must_use]
pub fn render(line: &Line<'_>, ts: &str, message: Option<&str>) -> String {
    let fields = message.map(|message| [("level", "INFO"), ("target", "basculed::log_target"), ("msg", message)]);
    line.render(ts, fields.as_ref().map_or(&[], |fields| fields))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::{Context, Poll, Waker};

    use bascule_model::ambient::TaskKind;
    use bascule_model::id::DeliveryId;
    use bascule_model::name::AccountId;
    use serde_json::value::RawValue;

    use super::*;
    use crate::limits::LOG_TARGET_LIMIT_FILES;
    use crate::process::system::System;

    fn line<'a>(group: &'a str, event: &'a str) -> Line<'a> {
        let permit = PlainOutput::Files.permit(&bascule_view::View::default(), false).unwrap();
        Line { permit, account: AccountId::default(), group, event, delivery_id: DeliveryId([5; 16]), trace: None }
    }

    /// Writes and syncs when the test says so.
    #[derive(Default)]
    struct Jobs(Mutex<Vec<Box<dyn FnOnce() + Send>>>);

    impl Spawn for Jobs {
        fn spawn(&self, _: TaskKind, mut work: PortFuture<'static, ()>) {
            assert!(work.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready());
        }

        fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
            self.0.lock().unwrap().push(work);
        }
    }

    /// A sink whose syncs are recorded.
    struct Fixture {
        files: FileSink,
        jobs: Arc<Jobs>,
        /// For each sync, the size of the file, or `None` for the folder.
        syncs: Arc<Mutex<Vec<Option<u64>>>>,
        fail_next_sync: Arc<AtomicBool>,
        folder: PathBuf,
        _outer: tempfile::TempDir,
    }

    type Delivery<'a> = PortFuture<'a, io::Result<()>>;

    fn poll(delivery: &mut Delivery<'_>) -> Poll<bool> {
        delivery.as_mut().poll(&mut Context::from_waker(Waker::noop())).map(|written| written.is_ok())
    }

    impl Fixture {
        fn new() -> Self {
            let (outer, jobs) = (tempfile::tempdir().unwrap(), Arc::new(Jobs::default()));
            let folder = outer.path().to_owned();
            let (syncs, fail_next_sync) = (Arc::new(Mutex::new(Vec::new())), Arc::new(AtomicBool::new(false)));
            let (seen, fail) = (Arc::clone(&syncs), Arc::clone(&fail_next_sync));
            let sync = move |file: &File| {
                let metadata = file.metadata()?;
                seen.lock().unwrap().push(metadata.is_file().then_some(metadata.len()));
                if fail.swap(false, Ordering::Relaxed) { Err(io::Error::other("the disk failed")) } else { Ok(()) }
            };
            let files = LogFolder::new(folder.clone(), Box::new(sync));
            let files = FileSink::of(files, Arc::new(System), Arc::clone(&jobs) as _);
            Self { files, jobs, syncs, fail_next_sync, folder, _outer: outer }
        }

        /// Writes the lines that wait, and returns the syncs.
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
            std::fs::read_to_string(self.folder.join(name)).unwrap()
        }
    }

    #[test]
    fn concurrent_deliveries_wait_for_one_sync_and_a_new_file_also_syncs_the_folder() {
        let sink = Fixture::new();
        for is_new in [true, false] {
            let mut deliveries: Vec<_> = (0..20).map(|_| sink.start("g")).collect();
            let syncs = sink.sync();
            let mut expected = vec![Some(sink.text("g.jsonl").len() as u64)];
            expected.extend(is_new.then_some(None));
            assert_eq!(syncs, expected);
            assert!(deliveries.iter_mut().all(|delivery| poll(delivery) == Poll::Ready(true)));
        }
        // After a rotation the file may be new, so the folder is synced again.
        let mut delivery = sink.start("g");
        sink.files.folder.reopen();
        assert_eq!(sink.sync(), [Some(sink.text("g.jsonl").len() as u64), None]);
        assert_eq!(sink.text("g.jsonl").lines().count(), 41);
        assert_eq!(poll(&mut delivery), Poll::Ready(true));
    }

    #[test]
    fn failed_sync_fails_only_the_deliveries_to_that_file_and_a_retry_succeeds() {
        let sink = Fixture::new();
        let mut deliveries = [sink.start("a"), sink.start("b"), sink.start("a")];
        sink.fail_next_sync.store(true, Ordering::Relaxed);
        sink.sync();
        assert_eq!(deliveries.each_mut().map(poll), [false, true, false].map(Poll::Ready));
        sink.deliver("a");
    }

    #[test]
    fn files_that_wait_for_a_sync_are_limited() {
        let sink = Fixture::new();
        let groups: Vec<_> = (0..LOG_TARGET_LIMIT_FILES).map(|group| format!("g{group}")).collect();
        let mut deliveries: Vec<_> = groups.iter().map(|group| sink.start(group)).collect();
        deliveries.push(sink.start("late"));
        // The folder is synced once for each set of files that are open together.
        let folders: Vec<_> = sink.sync().iter().enumerate().filter(|(_, it)| it.is_none()).map(|(at, _)| at).collect();
        assert_eq!(folders, [1, LOG_TARGET_LIMIT_FILES + 2]);
        assert!(deliveries.iter_mut().all(|delivery| poll(delivery) == Poll::Ready(true)));
    }

    #[test]
    fn lines_of_any_size_keep_their_order_and_an_abandoned_one_is_not_written() {
        let sink = Fixture::new();
        let events: Vec<_> = [1, 40_000, 40_000, 200_000, 2, 3].map(|size| format!("\"{}\"", "x".repeat(size))).into();
        let mut deliveries: Vec<_> = events.iter().map(|event| sink.files.write(line("g", event))).collect();
        assert!(deliveries.iter_mut().all(|delivery| poll(delivery).is_pending()));
        deliveries.pop();
        sink.sync();
        let event = |line: &str| serde_json::from_str::<serde_json::Value>(line).unwrap()["event"].to_string();
        assert!(sink.text("g.jsonl").lines().map(event).eq(events[..5].iter().cloned()));
    }

    #[test]
    fn torn_last_line_does_not_corrupt_the_next() {
        let sink = Fixture::new();
        std::fs::write(sink.folder.join("g.jsonl"), "{\"ts\":").unwrap();
        sink.deliver("g");
        let text = sink.text("g.jsonl");
        assert!(serde_json::from_str::<&RawValue>(text.lines().nth(1).unwrap()).is_ok(), "{text}");
    }

    #[test]
    fn a_line_in_the_daemons_log_has_its_standard_fields() {
        let parsed: serde_json::Value = serde_json::from_str(&render(&line("g", "{}"), "now", Some("m\""))).unwrap();
        assert_eq!(
            ["ts", "level", "msg", "group"].map(|name| parsed[name].as_str().unwrap()),
            ["now", "INFO", "m\"", "g"]
        );
    }

    #[test]
    fn each_log_group_has_a_file_and_open_files_are_limited() {
        let sink = Fixture::new();
        let (files, folder) = (&sink.files.folder, &sink.folder);
        for round in 0..2 {
            for group in 0..LOG_TARGET_LIMIT_FILES + 9 {
                sink.deliver(&format!("g{group}"));
            }
            assert_eq!(files.open_names().len(), LOG_TARGET_LIMIT_FILES, "round {round}");
        }
        assert_eq!(std::fs::read_to_string(folder.join("g3.jsonl")).unwrap().lines().count(), 2);
        files.reopen();
        std::fs::rename(folder.join("g3.jsonl"), folder.join("old")).unwrap();
        sink.deliver("g3");
        assert_eq!(std::fs::read_to_string(folder.join("g3.jsonl")).unwrap().lines().count(), 1);
        std::os::unix::fs::symlink(folder.join("x"), folder.join("link.jsonl")).unwrap();
        let mut delivery = sink.start("link");
        sink.sync();
        assert_eq!(poll(&mut delivery), Poll::Ready(false), "a link was followed");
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
        sink.files.folder.append_unsynced(AccountId::from_number(2).unwrap(), "quiet", "{}\n").unwrap();
        (0..2 * LOG_TARGET_LIMIT_FILES).for_each(|group| sink.deliver(&format!("g{group}")));
        assert!(sink.files.folder.open_names().contains(&"quiet.jsonl".to_owned()));
    }
}
