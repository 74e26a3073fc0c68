//! Verifies an exported folder and prints the findings.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use clap::Args;

use bascule_audit::proof::acknowledgement::{Acknowledgement, Loss};
use bascule_audit::proof::finding::Finding;
use bascule_audit::proof::manifest::{Checkpoint, ListedLog};
use bascule_audit::proof::note::PublicKey;
use bascule_audit::proof::tiles::FILE_LIMIT_BYTES;
use bascule_audit::proof::verify::{Expectations, ExportFiles, Report, saved_heads, verify};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::inputs::Inputs;
use bascule_cli_io::output::record::{Record, RecordValue};
use bascule_cli_io::output::{self, Column, CommandOutput, OutputBlock};
use bascule_model::time::Millis;

use crate::verbs::CliOutcome;

const LOG_COLUMNS: &[Column] =
    &[("LOG", "Log"), ("STATE", "State"), ("SIZE", "Size"), ("EXPIRED", "Expired"), ("ANCHORED", "Anchored")];
const FINDING_COLUMNS: &[Column] =
    &[("FINDING", "Kind"), ("LOG", "Log"), ("FIRST", "First"), ("LAST", "Last"), ("DETAIL", "Detail")];
const ACKNOWLEDGEMENT_COLUMNS: &[Column] =
    &[("ACKNOWLEDGED", "Kind"), ("LOSS", "Loss"), ("TIME", "Time"), ("BY", "Caller"), ("REASON", "Reason")];

/// The arguments of `verify`.
#[derive(Debug, Args)]
pub struct Verify {
    /// The folder that `export-tiles` wrote
    folder: PathBuf,
    /// A file with the output of `bascule audit public-key`
    #[arg(long, value_name = "FILE")]
    public_key: PathBuf,
    /// A saved manifest or checkpoint that the logs must continue; can be repeated
    #[arg(long, value_name = "FILE")]
    earlier: Vec<PathBuf>,
    /// Check only this log of each node
    #[arg(long, value_parser = ["management", "data"])]
    log: Option<String>,
    /// Exit with 0 despite this known gap, missing log or anchor mismatch: its LOG, and its LAST if it has one; can be
    /// repeated
    #[arg(long, value_name = "LOG[:LAST]")]
    accept_loss: Vec<String>,
    /// Exit with 0 despite the losses that were acknowledged with `bascule audit acknowledge`
    #[arg(long)]
    accept_acknowledged: bool,
}

impl Verify {
    pub(super) fn run(self, inputs: &mut Inputs) -> Result<CliOutcome, Error> {
        let flag = "--public-key";
        let key = PublicKey::parse(&inputs.read_text(flag, &self.public_key)?).ok_or_else(|| {
            let path = self.public_key.display();
            Error::Argument {
                flag,
                problem: format!("`{path}` must hold the line that `bascule audit public-key` prints"),
            }
        })?;
        let earlier = self.earlier_heads(inputs, &key)?;
        let expected = Expectations { key: &key, earlier: &earlier, suffix: self.log.as_deref().unwrap_or_default() };
        let report = fs::read_dir(&self.folder).and_then(|_| verify(&Folder(&self.folder), expected));
        let report =
            report.map_err(|source| Error::Unreadable { what: "export", path: self.folder.clone(), source })?;
        let is_acknowledged =
            |loss: &Loss| self.accept_acknowledged && report.acknowledgements.iter().any(|it| it.loss == *loss);
        let accepts = |finding: &Finding| {
            finding.loss().is_some_and(|loss| self.accept_loss.contains(&loss.name) || is_acknowledged(&loss))
        };
        Ok(describe(&report, report.findings.omitted == 0 && report.findings.listed.iter().all(accepts)))
    }

    fn earlier_heads(&self, inputs: &mut Inputs, key: &PublicKey) -> Result<Vec<Checkpoint>, Error> {
        let (flag, mut heads) = ("--earlier", Vec::new());
        for path in &self.earlier {
            // A saved note may have passed through mail or an editor.
            let note = format!("{}\n", inputs.read_text(flag, path)?.replace("\r\n", "\n").trim());
            heads.extend(saved_heads(note.as_bytes(), key).map_err(|error| Error::Argument {
                flag,
                problem: format!("`{}` {error}; name a manifest or checkpoint that this key signed", path.display()),
            })?);
        }
        Ok(heads)
    }
}

fn describe(Report { manifest, findings, acknowledgements }: &Report, is_accepted: bool) -> CliOutcome {
    let verified = findings.listed.is_empty();
    let (mut parts, mut json) = (Vec::new(), Record::new().flag("Verified", verified));
    if let Some(manifest) = manifest {
        let time = Millis(manifest.time_ms).rfc3339_seconds();
        let logs: Vec<Record> = manifest.logs.iter().map(log_record).collect();
        parts.push(OutputBlock::Line(format!("export of {}, signed at {time}", manifest.cluster)));
        parts.push(output::whole_rows(&logs, LOG_COLUMNS));
        json = json.text("Cluster", &manifest.cluster).text("SignedTime", &time);
        json = json.items("Logs", logs.into_iter().map(RecordValue::Record).collect());
    }
    let listed: Vec<Record> = findings.listed.iter().map(finding_record).collect();
    parts.extend((!verified).then(|| output::whole_rows(&listed, FINDING_COLUMNS)));
    if !acknowledgements.is_empty() {
        let records: Vec<Record> = acknowledgements.iter().map(acknowledgement_record).collect();
        parts.push(output::whole_rows(&records, ACKNOWLEDGEMENT_COLUMNS));
        json = json.items("Acknowledgements", records.into_iter().map(RecordValue::Record).collect());
    }
    parts.push(OutputBlock::Line(match (verified, findings.omitted) {
        (true, _) => "verified: the records are those that were signed".to_owned(),
        _ if is_accepted => "the logs are incomplete, but only by the losses that you have accepted".to_owned(),
        (false, 0) => "verification failed".to_owned(),
        (false, omitted) => format!("verification failed; {omitted} more findings are not shown"),
    }));
    json = json.items("Findings", listed.into_iter().map(RecordValue::Record).collect());
    let view = CommandOutput::new(parts, json.number("OmittedFindings", findings.omitted));
    CliOutcome { exit: if is_accepted { Exit::Done } else { Exit::Negative }, ..CliOutcome::done(view) }
}

fn log_record(log: &ListedLog) -> Record {
    let record = Record::new().text("Log", &log.name).text("State", log.state.name());
    record.number("Size", log.head.size).number("Expired", log.first).number("Anchored", log.anchor.size)
}

fn acknowledgement_record(Acknowledgement { loss, time_ms, caller, reason }: &Acknowledgement) -> Record {
    let record = Record::new().text("Kind", loss.kind.name()).text("Loss", &loss.name);
    record.text("Time", &Millis(*time_ms).rfc3339_seconds()).text("Caller", caller).text("Reason", reason)
}

fn finding_record(Finding { kind, log, records, detail }: &Finding) -> Record {
    let mut record = Record::new().text("Kind", kind.name()).text("Log", log);
    if !records.is_empty() {
        record = record.number("First", records.start).number("Last", records.end - 1);
    }
    record.text("Detail", detail)
}

struct Folder<'a>(&'a Path);

impl ExportFiles for Folder<'_> {
    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let (path, mut content) = (self.0.join(name), Vec::new());
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{name}: {error}"));
        match path.metadata() {
            Ok(metadata) if metadata.is_file() => {}
            Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                return Err(named(error));
            }
            // Opening a pipe or a device could block.
            _ => return Ok(None),
        }
        File::open(path).and_then(|file| file.take(FILE_LIMIT_BYTES + 1).read_to_end(&mut content)).map_err(named)?;
        Ok(Some(content))
    }

    fn list(&self, visit: &mut dyn FnMut(&str)) -> io::Result<()> {
        let mut folders = vec![PathBuf::new()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(self.0.join(&folder))? {
                let entry = entry?;
                let path = folder.join(entry.file_name());
                match entry.file_type()?.is_dir() {
                    true => folders.push(path),
                    false => visit(&path.to_string_lossy()),
                }
            }
        }
        Ok(())
    }
}
