//! Downloads a backup to a file or a pipe. A file gets its name only once it is complete and on disk.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use indicatif::{ProgressBar, ProgressStyle};

use bascule_api::admin::v1::BackupReport;
use bascule_api::client::Session;
use bascule_api::client::retry::Repeat;
use bascule_api::error::Error as CallError;
use bascule_api::reasons::Reason;
use bascule_cli_io::error::{Error, FailedCall, Intent};

use crate::verbs::CliContext;
use crate::verbs::streaming::{AsyncOutput, InterruptListener, PipeState, write_flushed};

/// The extension of a file that is still being written.
pub const PARTIAL: &str = "partial";
/// The name that stands for stdout.
pub const STDOUT: &str = "-";
const OPERATION: &str = "CreateBackup";
const EMERGENCY: &str = "CreateEmergencyBackup";

/// Writes a backup to the new file `path`, or to stdout for `-`. Without a majority it is an emergency backup, unless
/// `require_majority`.
///
/// # Errors
/// Fails, leaving no file, if the call or a write fails or the command is interrupted.
pub async fn create(path: &Path, require_majority: bool, ctx: &mut CliContext) -> Result<BackupReport, Error> {
    let refused = |problem| Err(Error::Argument { flag: "FILE", problem });
    match path == Path::new(STDOUT) {
        true if ctx.stdout_is_terminal => return refused("stdout is a terminal; pipe it, or name a file".to_owned()),
        false if path.symlink_metadata().is_ok() => {
            return refused(format!("`{}` already exists; name a new file", path.display()));
        }
        _ => {}
    }
    let client = ctx.connector.connect().await?;
    let mut interrupt = InterruptListener::install();
    let output = match path == Path::new(STDOUT) {
        true => Output::Pipe(&mut ctx.out),
        false => Output::File(PartialFile::create(path, &client.request_id(None)?).map_err(unwritable(path))?),
    };
    let mut to = Download { output, path, progress: progress_bar(ctx.stderr_is_terminal) };
    let report = tokio::select! {
        biased;
        () = interrupt.wait() => Err(Error::Backup { verb: "created", why: "the command was interrupted".to_owned() }),
        report = Box::pin(download_best(&client.session, require_majority, &mut to)) => report,
    };
    to.progress.finish_and_clear();
    if let (Ok(_), Output::File(partial)) = (&report, to.output) {
        partial.finish(path).map_err(unwritable(path))?;
    }
    report
}

fn progress_bar(is_shown: bool) -> ProgressBar {
    match ProgressStyle::with_template("{spinner} {bytes} at {bytes_per_sec}, {elapsed} so far") {
        Ok(style) if is_shown => ProgressBar::no_length().with_style(style),
        _ => ProgressBar::hidden(),
    }
}

/// Where the bytes go.
struct Download<'a> {
    output: Output<'a>,
    path: &'a Path,
    /// It counts the bytes also while it is hidden.
    progress: ProgressBar,
}

enum Output<'a> {
    File(PartialFile),
    Pipe(&'a mut AsyncOutput),
}

impl Download<'_> {
    async fn write(&mut self, data: &[u8]) -> Result<(), Error> {
        self.progress.inc(data.len() as u64);
        match &mut self.output {
            Output::File(partial) => partial.file.write_all(data).map_err(unwritable(self.path)),
            Output::Pipe(out) => match write_flushed(out, data).await? {
                PipeState::Open => Ok(()),
                PipeState::Closed => {
                    Err(Error::Backup { verb: "created", why: "the pipe's reader ended before the backup".to_owned() })
                }
            },
        }
    }

    /// Takes back what was written. Returns `false` if a pipe already has some of it.
    fn start_again(&mut self) -> Result<bool, Error> {
        let Output::File(PartialFile { file, .. }) = &mut self.output else { return Ok(self.progress.position() == 0) };
        self.progress.reset();
        file.set_len(0).and_then(|()| file.rewind()).map(|()| true).map_err(unwritable(self.path))
    }
}

async fn download_best(
    session: &Session,
    require_majority: bool,
    to: &mut Download<'_>,
) -> Result<BackupReport, Error> {
    let mut refused = match download(session, to).await {
        Err(Error::Call(call)) if !require_majority && lacks_majority(&call.source) => call,
        done => return done,
    };
    if !to.start_again()? {
        return Err(Error::Call(refused));
    }
    match download_emergency(session, to).await {
        // The first error is the cause, and tells scripts to try again.
        Err(Error::Call(call)) if is_not_offered(&call.source) => {
            if let CallError::Refused(refusal) = &mut refused.source {
                refusal.message = format!("{}. An emergency backup was refused too: {}", refusal.message, call.source);
            }
            Err(Error::Call(refused))
        }
        done => done,
    }
}

fn lacks_majority(error: &CallError) -> bool {
    matches!(error, CallError::Refused(refusal) if matches!(refusal.reason, Reason::StaleView | Reason::NoLeader))
}

/// Whether the caller lacks the permission, or the node runs a release without the operation.
fn is_not_offered(error: &CallError) -> bool {
    match error {
        CallError::Refused(refusal) => matches!(refusal.reason, Reason::AccessDenied | Reason::OperationUnknown),
        CallError::Foreign { code, .. } => *code == tonic::Code::Unimplemented,
        _ => false,
    }
}

async fn download(session: &Session, to: &mut Download<'_>) -> Result<BackupReport, Error> {
    let parts = session.create_backup().await.map_err(|error| failed(OPERATION, error))?;
    write_parts(OPERATION, parts, |part| (part.data, part.report), to).await
}

async fn download_emergency(session: &Session, to: &mut Download<'_>) -> Result<BackupReport, Error> {
    let parts = session.create_emergency_backup().await.map_err(|error| failed(EMERGENCY, error))?;
    write_parts(EMERGENCY, parts, |part| (part.data, part.report), to).await
}

/// Writes the data of each response, and returns the report of the last one.
async fn write_parts<T>(
    operation: &'static str,
    mut parts: tonic::Streaming<T>,
    split: fn(T) -> (Vec<u8>, Option<BackupReport>),
    to: &mut Download<'_>,
) -> Result<BackupReport, Error> {
    let mut last_report = None;
    while let Some(part) = parts.message().await.map_err(|status| failed(operation, status.into()))? {
        let (data, report) = split(part);
        to.write(&data).await?;
        last_report = report;
    }
    last_report.ok_or(Error::MissingResponseField { operation, field: "report" })
}

/// A file under a temporary name, which is removed on drop.
struct PartialFile {
    path: PathBuf,
    file: File,
}

impl PartialFile {
    fn create(target: &Path, unique: &str) -> io::Result<Self> {
        let path = target.with_file_name(format!("bascule-{unique}.{PARTIAL}"));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(Self { path, file })
    }

    fn finish(self, target: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        // Unlike a rename, a link never replaces a file. Some file systems have no links.
        match fs::hard_link(&self.path, target) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => fs::rename(&self.path, target)?,
            linked => linked?,
        }
        File::open(target.with_file_name("."))?.sync_all()
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // The file is already gone after a rename.
        let _ = fs::remove_file(&self.path);
    }
}

fn unwritable(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::Unwritable { what: "backup", path: path.to_owned(), source }
}

fn failed(operation: &str, source: CallError) -> Error {
    let (operation, intent, repeat) = (operation.to_owned(), Intent::Read, Repeat::Freely);
    Error::Call(Box::new(FailedCall { operation, intent, repeat, request_id: None, broken: None, source }))
}
