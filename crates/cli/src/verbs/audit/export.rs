//! `bascule audit export`: writes matching records to a new file or folder, which gets its name only at the end.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};

use bascule_api::admin::v1::AuditRecord;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::{Record, RecordValue};
use bascule_cli_io::output::{CommandOutput, OutputFormat};

use super::search::{Search, SearchArgs};
use super::{cloudtrail, ocsf, print};
use crate::verbs::streaming::{InterruptListener, PipeState, write_flushed};
use crate::verbs::{CliContext, CliOutcome};

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// A file with one CloudTrail record per line
    Jsonl,
    /// A folder of gzipped files, laid out like a CloudTrail bucket, without digest files
    Cloudtrail,
    /// A file with one OCSF 1.3.0 API Activity event per line, with the record in `raw_data`
    Ocsf,
    /// A file with one record per line as it is stored, with Bascule's own names and error codes
    Stored,
}

/// The options of `audit export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// The file or folder to create, or `-` for stdout. It must not exist, and only you can read it
    path: PathBuf,
    /// What to write
    #[arg(long = "format", value_name = "FORMAT", value_enum, default_value_t = Format::Jsonl)]
    file_format: Format,
    #[command(flatten)]
    search: SearchArgs,
}

pub(super) async fn run(args: ExportArgs, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let ExportArgs { path, file_format: format, search } = args;
    let mut search = Search::start(search, u64::MAX, ctx).await?;
    if path == Path::new("-") {
        to_stdout(&mut search, format, ctx).await?;
        return Ok(search.finish(CommandOutput::already_streamed(), ctx).await);
    }
    let mut interrupt = InterruptListener::install();
    tokio::select! {
        biased;
        () = interrupt.wait() => Err(unwritable(&path)(io::ErrorKind::Interrupted.into())),
        written = to_path(&mut search, format, &path) => written,
    }?;
    let gaps = search.gaps().into_iter().map(RecordValue::Record).collect();
    let json =
        Record::new().text("Path", &path.to_string_lossy()).number("RecordCount", search.count).items("Gaps", gaps);
    let output = CommandOutput::line(format!("records written to `{}`: {}", path.display(), search.count), json);
    Ok(search.finish(output, ctx).await)
}

async fn to_stdout(search: &mut Search, format: Format, ctx: &mut CliContext) -> Result<(), Error> {
    if format == Format::Cloudtrail {
        let problem = "CloudTrail files cannot go to stdout; name a new folder".to_owned();
        return Err(Error::Argument { flag: "PATH", problem });
    }
    while let Some(records) = next(search, format).await? {
        if write_flushed(&mut ctx.out, &lines(&records, format)?).await? == PipeState::Closed {
            break;
        }
    }
    Ok(())
}

async fn to_path(search: &mut Search, format: Format, path: &Path) -> Result<(), Error> {
    check_absent(path)?;
    let mut partial = PartialExport::create(path, format).map_err(unwritable(path))?;
    while let Some(records) = next(search, format).await? {
        match format {
            Format::Cloudtrail => cloudtrail::write(&partial.path, &records),
            Format::Jsonl | Format::Ocsf | Format::Stored => partial.file.write_all(&lines(&records, format)?),
        }
        .map_err(unwritable(path))?;
    }
    partial.file.sync_all().map_err(unwritable(path))?;
    check_absent(path)?;
    fs::rename(&partial.path, path)
        .and_then(|()| File::open(path.with_file_name("."))?.sync_all())
        .map_err(unwritable(path))
}

async fn next(search: &mut Search, format: Format) -> Result<Option<Vec<AuditRecord>>, Error> {
    let mut records = search.next().await?;
    for record in records.iter_mut().flatten().filter(|_| format != Format::Stored) {
        record.cloud_trail_event = bascule_api::cloudtrail::convert(&record.cloud_trail_event);
    }
    Ok(records)
}

fn lines(records: &[AuditRecord], format: Format) -> io::Result<Vec<u8>> {
    if format == Format::Ocsf { ocsf::lines(records) } else { print::lines(records, OutputFormat::Jsonl) }
}

fn check_absent(path: &Path) -> Result<(), Error> {
    if path.symlink_metadata().is_ok() {
        let problem = format!("`{}` already exists; name a new file or folder", path.display());
        return Err(Error::Argument { flag: "PATH", problem });
    }
    Ok(())
}

fn unwritable(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |source| Error::Unwritable { what: "export", path: path.to_owned(), source }
}

/// A private file or folder under a temporary name, which is removed on drop.
struct PartialExport {
    path: PathBuf,
    file: File,
}

impl PartialExport {
    fn create(target: &Path, format: Format) -> io::Result<Self> {
        let name = target.file_name().unwrap_or_default().to_string_lossy();
        let path = target.with_file_name(format!("{name}.{}.partial", std::process::id()));
        let file = if format == Format::Cloudtrail {
            DirBuilder::new().mode(0o700).create(&path)?;
            File::open(&path)?
        } else {
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?
        };
        Ok(Self { path, file })
    }
}

impl Drop for PartialExport {
    fn drop(&mut self) {
        // It is already gone after the rename.
        let _ = fs::remove_file(&self.path).or_else(|_| fs::remove_dir_all(&self.path));
    }
}
