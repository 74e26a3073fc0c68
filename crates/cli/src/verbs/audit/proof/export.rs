//! Downloads the audit logs and writes them as tiles. The manifest is written last, so a partial export has none.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use clap::Args;

use bascule_api::admin::v1::{AuditLogHead, GetAuditManifestRequest, ReadAuditLogRequest};
use bascule_audit::proof::acknowledgement::ACKNOWLEDGEMENTS_FILE;
use bascule_audit::proof::manifest::{CHECKPOINT_FILE, MANIFEST_FILE, log_name};
use bascule_audit::proof::tiles::{TileFile, TileWriter};
use bascule_audit::proof::tree::Tree;
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::output::record::{Record, RecordValue};
use bascule_cli_io::output::{self, Column, CommandOutput, OutputBlock};

use crate::verbs::{CliOutcome, ReadArgs};

const OPERATION: &str = "ReadAuditLog";
const COLUMNS: &[Column] = &[("LOG", "Log"), ("RECORDS", "Records"), ("PROBLEM", "Problem")];

/// The arguments of `export-tiles`.
#[derive(Debug, Args)]
pub struct ExportTiles {
    /// A new or empty folder
    folder: PathBuf,
    /// Export only this log of each node
    #[arg(long, value_parser = ["management", "data"])]
    log: Option<String>,
    /// Write only the signed heads, for a later `verify --earlier`
    #[arg(long, conflicts_with = "log")]
    manifest_only: bool,
    #[command(flatten)]
    reading: ReadArgs,
}

impl ExportTiles {
    pub(super) async fn run(self, client: &ApiClient) -> Result<CliOutcome, Error> {
        if fs::read_dir(&self.folder).is_ok_and(|mut entries| entries.next().is_some()) {
            let problem = format!("`{}` is not empty; name a new folder", self.folder.display());
            return Err(Error::Argument { flag: "FOLDER", problem });
        }
        let request = GetAuditManifestRequest { allow_stale: self.reading.allow_stale };
        let mut signed = client.read(request).await?;
        signed.logs.retain(|head| self.log.as_ref().is_none_or(|log| *log == head.log));
        let mut downloads: Vec<Download> = signed.logs.into_iter().map(Download::new).collect();
        // The logs take turns, so that each one's oldest records are read before they expire.
        while !self.manifest_only && downloads.iter().any(|download| !download.done) {
            for download in downloads.iter_mut().filter(|download| !download.done) {
                for (path, content) in download.step(client).await? {
                    write(&self.folder.join(&download.name).join(path), &content)?;
                }
            }
        }
        if !self.manifest_only && !signed.acknowledgements.is_empty() {
            write(&self.folder.join(ACKNOWLEDGEMENTS_FILE), signed.acknowledgements.as_bytes())?;
        }
        write(&self.folder.join(MANIFEST_FILE), signed.manifest.as_bytes())?;
        let complete = downloads.iter().all(|download| download.head.problem.is_empty());
        let logs: Vec<Record> = downloads.iter().map(Download::record).collect();
        let state = match (complete, downloads.iter().any(|download| download.head.has_gaps)) {
            (true, false) => "written",
            (true, true) => "written, but a log has a gap, which `verify` will report",
            (false, _) => "incomplete, which `verify` will report",
        };
        let summary = OutputBlock::Line(format!("export `{}` is {state}", self.folder.display()));
        let parts = vec![output::whole_rows(&logs, COLUMNS), summary];
        let json = Record::new().text("Folder", &self.folder.to_string_lossy()).flag("Complete", complete);
        let view = CommandOutput::new(parts, json.items("Logs", logs.into_iter().map(RecordValue::Record).collect()));
        Ok(CliOutcome { exit: if complete { Exit::Done } else { Exit::Negative }, ..CliOutcome::done(view) })
    }
}

struct Download {
    name: String,
    head: AuditLogHead,
    writer: TileWriter,
    next: u64,
    /// Whether `writer` lacks the hashes before `next`.
    needs_tree: bool,
    records: u64,
    done: bool,
}

impl Download {
    fn new(head: AuditLogHead) -> Self {
        let (name, next, done) =
            (log_name(head.node_id, head.log == "data"), head.first_index, !head.problem.is_empty());
        Self { name, head, writer: TileWriter::default(), next, needs_tree: true, records: 0, done }
    }

    /// Reads the next records, and returns the files that they complete.
    async fn step(&mut self, client: &ApiClient) -> Result<Vec<TileFile>, Error> {
        let request = ReadAuditLogRequest {
            node_id: self.head.node_id,
            log: self.head.log.clone(),
            start_index: self.next,
            end_index: self.head.size,
            include_tree: self.needs_tree,
        };
        let response = client.read(request).await?;
        let invalid = |field| Error::MissingResponseField { operation: OPERATION, field };
        let (next, mut files) = (response.next_index.min(self.head.size), Vec::new());
        if response.problem.is_empty() {
            if std::mem::take(&mut self.needs_tree) {
                files = self.writer.skip_to(Tree::from_bytes(&response.tree).ok_or_else(|| invalid("tree"))?);
            }
            for record in &response.records {
                files.extend(self.writer.push(record.as_bytes()).map_err(|_| invalid("records"))?);
            }
            self.records += response.records.len() as u64;
            self.done = next == self.head.size;
            if !self.done && next <= self.next {
                return Err(invalid("records"));
            }
        } else {
            // Go on after the gap, so that the remaining records can be verified.
            (self.head.problem, self.needs_tree, self.done) = (response.problem, true, next <= self.next);
        }
        self.next = next;
        if self.done {
            files.extend(std::mem::take(&mut self.writer).finish());
            files.push((CHECKPOINT_FILE.to_owned(), self.head.checkpoint.clone().into_bytes()));
        }
        Ok(files)
    }

    fn problem(&self) -> &str {
        if self.head.problem.is_empty() && self.head.has_gaps { "the log has a gap" } else { &self.head.problem }
    }

    fn record(&self) -> Record {
        Record::new().text("Log", &self.name).number("Records", self.records).text("Problem", self.problem())
    }
}

fn write(path: &Path, content: &[u8]) -> Result<(), Error> {
    let write = || -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(path))?;
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?.write_all(content)
    };
    write().map_err(|source| Error::Unwritable { what: "export", path: path.to_owned(), source })
}
