//! Runs the writer of the delivery logs on a thread of its own, where a slow disk delays nothing else.
//!
//! The result of [`start`] is a reader of steps. [`outputs`] is for the handlers, and [`stop`] ends the thread.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::time::Duration;

use opentelemetry::metrics::Meter;

use bascule_authz::plain_text::{PlainOutput, PlainPermit};
use bascule_ingress::services::LogOutputs;
use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::arn::Arn;
use bascule_model::delivery_log::LogLevel;
use bascule_model::id::{DeliveryId, EventId};
use bascule_model::name::AccountId;
use bascule_routing::event_text::TextPermit;
use bascule_routing::put::{EventPublisher, LogEntry};
use bascule_targets::log::Line;
use bascule_targets::log::store::GroupWriter;
use bascule_telemetry::delivery_log::{DeliveryLog, Destination, Outputs, Record, Writer};
use bascule_telemetry::otlp::{Exporter, LogRecord};
use bascule_view::Bus;
use bascule_view::store::ViewStore;

use crate::config::Settings;
use crate::process::error::{Error, file};
use crate::process::runtimes::Runtimes;
use crate::process::system::Env;
use crate::services::bootstrap::Bootstrap;
use crate::services::log_folder::open_file;
use crate::services::log_target::{self, FileSink};
use crate::telemetry::line::stamp;

/// How long a stopping node waits for the last records to be written.
const STOP_LIMIT: Duration = Duration::from_secs(1);

/// How long the writer waits for a log group to store records. The records of all buses wait meanwhile.
const STORE_LIMIT: Duration = Duration::from_secs(3);
/// How long the writer waits for the key of an error text. The key has just been used, so it is normally in memory.
const DECRYPT_LIMIT: Duration = Duration::from_secs(3);

/// Stores records in log groups, once the node runs. The publisher keeps the log alive, so this must not keep it.
pub type Publisher = Arc<OnceLock<Weak<EventPublisher>>>;

/// Starts the writer.
///
/// # Errors
/// Fails if `delivery.log_file` cannot be opened.
pub fn start(
    settings: &Settings,
    bootstrap: &Bootstrap,
    (views, publisher): (&Arc<ViewStore>, &Publisher),
    exporter: &Arc<Exporter>,
    env: &Env,
    meter: &Meter,
    runtimes: &Runtimes,
) -> Result<Arc<DeliveryLog>, Error> {
    let (delivery, data) = (&settings.delivery, &settings.node.data);
    // A sink of its own, so that a blocked write holds no lock that log targets need.
    let sink = |folder: &PathBuf| FileSink::new(folder, data, Arc::clone(&env.clock), runtimes.tasks());
    let mut outputs = NodeOutputs {
        lines: log_target::output(settings),
        groups: delivery.log_folder.as_ref().map(sink).transpose()?,
        file: delivery.log_file.as_deref().map(|path| LogFile::new(path, data)).transpose()?,
        exporter: Arc::clone(exporter),
        clock: Arc::clone(&env.clock),
        views: Arc::clone(views),
        publisher: Arc::clone(publisher),
        spawn: runtimes.tasks(),
    };
    let log = Arc::new(DeliveryLog::new(Arc::clone(&env.clock), meter));
    // The thread also ends if the node fails to start, and drops the log without stopping it.
    let (weak, views, must_reopen) = (Arc::downgrade(&log), Arc::clone(views), Arc::clone(&bootstrap.must_reopen_logs));
    let work = move || {
        let mut writer = Writer::default();
        while let Some(log) = weak.upgrade().filter(|log| log.wait()) {
            if must_reopen.swap(false, Ordering::Relaxed) {
                outputs.reopen();
            }
            writer.write_next(&log, &views.current(), &mut outputs);
        }
    };
    runtimes.tasks().block(TaskKind::Pinned, Box::new(work));
    Ok(log)
}

/// Returns the destinations that this node has.
#[must_use]
pub fn outputs(settings: &Settings, exporter: &Exporter) -> LogOutputs {
    LogOutputs {
        lines: log_target::output(settings),
        has_file: settings.delivery.log_file.is_some(),
        has_otlp: exporter.exports_logs(),
    }
}

/// Writes the records that wait. Call it before the Raft groups and the exporter stop.
pub async fn stop(log: &DeliveryLog) {
    if tokio::time::timeout(STOP_LIMIT, log.close()).await.is_err() {
        tracing::warn!("the last records of the delivery logs were not written in time, and may be lost");
    }
}

struct NodeOutputs {
    lines: PlainOutput,
    /// For the lines of missing log groups. Without it, they go to the daemon's log.
    groups: Option<FileSink>,
    file: Option<LogFile>,
    exporter: Arc<Exporter>,
    clock: Arc<dyn Clock>,
    views: Arc<ViewStore>,
    publisher: Publisher,
    spawn: Arc<dyn Spawn>,
}

impl NodeOutputs {
    fn reopen(&mut self) {
        self.groups.iter().for_each(|files| files.folder.reopen());
        self.file.iter_mut().for_each(|file| file.open = None);
    }

    /// Stores records in a log group.
    fn store(&self, bus: &Arc<Bus>, group: Arn, records: &[Record]) -> Result<(), String> {
        let put = self.publisher.get().and_then(Weak::upgrade).ok_or("the node is starting or stopping")?;
        let entry = |it: &Record| LogEntry { id: EventId(it.id), time: it.time, message: it.text.clone().into() };
        let entries: Vec<LogEntry> = records.iter().map(entry).collect();
        let (view, bus, now) = (self.views.current(), Arc::clone(bus), self.clock.wall());
        let (send, done) = mpsc::sync_channel(1);
        let work = async move {
            let writer = GroupWriter { view: &view, bus: &bus, lane: None, group: &group, now };
            let stored = tokio::time::timeout(STORE_LIMIT, writer.store(&put, entries)).await;
            let _ = send.send(stored);
        };
        self.spawn.spawn(TaskKind::Call, Box::pin(work));
        match done.recv() {
            Ok(Ok(stored)) => stored.map_err(|error| error.to_string()),
            Ok(Err(_)) | Err(_) => Err("the log group did not confirm the records in time".to_owned()),
        }
    }

    /// Writes lines like those of log targets, but does not sync them.
    fn write_group(&self, permit: PlainPermit, account: AccountId, group: &str, records: &[Record]) -> io::Result<()> {
        let (now, message) = (stamp(self.clock.wall()), self.groups.is_none().then_some("delivery log"));
        let mut lines = records.iter().map(|record| {
            let delivery_id = DeliveryId(record.id);
            log_target::render(
                &Line { permit, account, group, event: &record.text, delivery_id, trace: None },
                &now,
                message,
            )
        });
        match &self.groups {
            Some(files) => files.folder.append_unsynced(account, group, &lines.collect::<String>()),
            None => lines.try_for_each(|line| io::stderr().lock().write_all(line.as_bytes())),
        }
    }

    fn export(&self, bus: &Arn, record: &Record) {
        let level = match record.level {
            LogLevel::Off | LogLevel::Error => tracing::Level::ERROR,
            LogLevel::Info => tracing::Level::INFO,
            LogLevel::Trace => tracing::Level::TRACE,
        };
        let owner = bus.account().map(|account| (account, self.views.current().sharing_accounts()));
        self.exporter.log(
            owner,
            LogRecord {
                time: record.time,
                level,
                event_name: record.message_type,
                body: record.text.clone(),
                attributes: vec![("cloud.resource_id", bus.to_string())],
                trace: record.trace,
            },
        );
    }
}

impl Outputs for NodeOutputs {
    fn read_text(&self, permit: TextPermit, stored: &str) -> Option<String> {
        let put = self.publisher.get().and_then(Weak::upgrade)?;
        let (stored, (send, done)) = (stored.to_owned(), mpsc::sync_channel(1));
        let work = async move {
            let _ = send.send(put.read_text(permit, &stored).await);
        };
        self.spawn.spawn(TaskKind::Call, Box::pin(work));
        done.recv_timeout(DECRYPT_LIMIT).ok()
    }

    fn lines(&self) -> PlainOutput {
        self.lines
    }

    fn write(&mut self, to: Destination<'_>, (bus, arn): (&Arc<Bus>, &Arn), records: &[Record]) -> Result<(), String> {
        match to {
            Destination::LogGroup(name) => {
                let group = arn.scope().and_then(|scope| Arn::log_group(&scope, name).ok());
                self.store(bus, group.ok_or("its name is not valid")?, records)
            }
            Destination::Lines(name, permit) => {
                self.write_group(permit, bus.account, name, records).map_err(|error| error.to_string())
            }
            Destination::File(_) => {
                let file = self.file.as_mut().ok_or("`delivery.log_file` is not set on this node")?;
                file.append(records).map_err(|error| format!("`{}`: {error}", file.path.display()))
            }
            Destination::Otlp(_) if self.exporter.exports_logs() => {
                records.iter().for_each(|record| self.export(arn, record));
                Ok(())
            }
            Destination::Otlp(_) => Err("this node exports no logs; set `otlp.endpoint`".to_owned()),
        }
    }
}

/// The file that `delivery.log_file` names.
struct LogFile {
    path: PathBuf,
    open: Option<std::fs::File>,
}

impl LogFile {
    fn new(path: &Path, data: &Path) -> Result<Self, Error> {
        let absolute = std::path::absolute(path).map_err(file("found", path))?;
        let folder = absolute.parent().unwrap_or(&absolute);
        crate::disk::data_dir::create_dir(folder)?;
        let real = |path: &Path| path.canonicalize().map_err(file("found", path));
        for (is_wrong, why) in [
            (real(folder)?.starts_with(real(data)?), "is inside the data folder"),
            (path.is_symlink(), "is a symbolic link"),
            (path.is_dir(), "is a directory"),
        ] {
            if is_wrong {
                return Err(Error::LogFileRefused { path: path.to_owned(), why });
            }
        }
        // Opening a named pipe would wait for its reader.
        let is_pipe = path.metadata().is_ok_and(|it| std::os::unix::fs::FileTypeExt::is_fifo(&it.file_type()));
        let open = (!is_pipe).then(|| open_file(path)).transpose().map_err(file("opened", path))?;
        Ok(Self { path: absolute, open })
    }

    /// After a failed write it is opened again, which ends a partial line.
    fn append(&mut self, records: &[Record]) -> io::Result<()> {
        let mut open = self.open.take().map_or_else(|| open_file(&self.path), Ok)?;
        let lines: String = records.iter().flat_map(|record| [record.text.as_str(), "\n"]).collect();
        open.write_all(lines.as_bytes())?;
        self.open = Some(open);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_no_link_and_is_outside_the_data_folder() {
        let outer = tempfile::tempdir().unwrap();
        let data = outer.path().join("data");
        std::fs::create_dir(&data).unwrap();
        std::os::unix::fs::symlink(&data, outer.path().join("link")).unwrap();
        for (name, expected) in [
            ("new/a.log", "opened"),
            ("link/a.log", "inside the data"),
            ("link", "symbolic link"),
            ("new", "directory"),
        ] {
            let result = LogFile::new(&outer.path().join(name), &data);
            let said = result.map_or_else(|error| format!("refused: {error}"), |_| "opened".to_owned());
            assert!(said.contains(expected) && said.starts_with("refused") != (expected == "opened"), "{name}: {said}");
        }
    }
}
