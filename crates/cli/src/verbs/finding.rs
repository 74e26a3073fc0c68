//! `bascule finding`: detector, import.
//!
//! In: a file of findings in ASFF or OCSF.
//! Out: what became of each finding.
//! Never: sends anything from a file that is not JSON throughout.

mod detector;

use std::io::Read as _;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde_json::Value;

use bascule_api::v1::{ImportFindingsRequest, ImportFindingsResponse, ImportedFinding};
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::{Inputs, Problem};
use bascule_cli_io::limits::{BATCH_MAX_BYTES, BATCH_MAX_COUNT};
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{self, CommandOutput, OutputBlock};

use crate::verbs::{CliContext, CliOutcome};

const FILE_MAX_BYTES: u64 = 64 * 1_024 * 1_024;
const FORM: &str =
    r#"give findings in ASFF or OCSF: JSON objects one after another, in an array, or as {"Findings":[…]}"#;

/// The subcommands for findings.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Manage the detector, which turns on the account's own findings
    #[command(subcommand)]
    Detector(detector::Verb),
    /// Put findings in ASFF or OCSF on the default bus; exits with 1 if any is refused
    Import {
        /// Objects, an array of them, or `{"Findings":[…]}`: JSON, a file, or `-` for stdin
        ///
        /// The output of `aws securityhub get-findings` and the events of Security Hub also work.
        file: PathBuf,
        /// Check the findings without storing them
        #[arg(long)]
        validate_only: bool,
    },
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let (file, validate_only) = match verb {
        Verb::Detector(verb) => return Box::pin(detector::run(verb, ctx)).await,
        Verb::Import { file, validate_only } => (file, validate_only),
    };
    let findings = read(&file, &mut ctx.inputs)?;
    let (client, mut entries) = (ctx.connector.connect().await?, Vec::new());
    let sent = send(&client, findings, validate_only, &mut entries).await;
    match sent {
        Ok(()) => Ok(report(&entries, validate_only)),
        Err(error) if entries.is_empty() => Err(error),
        Err(error) => Ok(report(&entries, validate_only).with_error(error)),
    }
}

fn read(path: &Path, inputs: &mut Inputs) -> Result<Vec<String>, Error> {
    let (what, mut bytes) = ("file", Vec::new());
    let read = inputs.document_lines("FILE", path)?.from.take(FILE_MAX_BYTES + 1).read_to_end(&mut bytes);
    read.map_err(|source| Error::Unreadable { what, path: path.to_owned(), source })?;
    if bytes.len() as u64 > FILE_MAX_BYTES {
        return Err(Error::TooLarge { what, path: path.to_owned(), max_bytes: FILE_MAX_BYTES });
    }
    split(&bytes).map_err(|problem| problem.in_file(path, FORM))
}

/// Returns each finding as compact JSON.
fn split(bytes: &[u8]) -> Result<Vec<String>, Problem> {
    // A failed export leaves an empty file. One without findings has an empty list.
    if bytes.trim_ascii().is_empty() {
        return Err(Problem::new(1, "the input is empty"));
    }
    let mut findings = Vec::new();
    for value in serde_json::Deserializer::from_slice(bytes).into_iter::<Value>() {
        let invalid = |error: serde_json::Error| {
            Problem::new(error.line() as u64, format!("invalid JSON at column {}; nothing was sent", error.column()))
        };
        let value = value.map_err(invalid)?;
        // Security Hub's events have the list in `detail.findings`.
        let list =
            ["", "/Findings", "/findings", "/detail/findings"].iter().find_map(|at| value.pointer(at)?.as_array());
        findings.extend(list.map_or(std::slice::from_ref(&value), Vec::as_slice).iter().map(Value::to_string));
    }
    Ok(findings)
}

async fn send(
    client: &ApiClient,
    mut rest: Vec<String>,
    validate_only: bool,
    entries: &mut Vec<ImportedFinding>,
) -> Result<(), Error> {
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take(BATCH_MAX_COUNT).take_while(|finding| {
            bytes += finding.len();
            bytes < BATCH_MAX_BYTES
        });
        let count = fitting.count().max(1);
        let (findings, request_id) = (rest.drain(..count).collect(), client.request_id(None)?);
        entries.extend(client.write(ImportFindingsRequest { findings, request_id, validate_only }).await?.entries);
    }
    Ok(())
}

fn report(entries: &[ImportedFinding], validate_only: bool) -> CliOutcome {
    let failed: Vec<_> = entries.iter().zip(1..).filter(|(entry, _)| !entry.error_code.is_empty()).collect();
    let repeats = entries.iter().filter(|entry| entry.is_repeat).count();
    let accepted = entries.len() - failed.len() - repeats;
    let summary = match validate_only {
        true => format!("findings: {accepted} valid, {} refused; nothing was stored", failed.len()),
        false => format!("findings: {accepted} imported, {repeats} imported before, {} refused", failed.len()),
    };
    let line = |(entry, number): &(&ImportedFinding, u64)| {
        let message = output::escape_controls(&entry.error_message);
        OutputBlock::Line(format!("finding {number}: {}: {message}", entry.error_code))
    };
    let parts = failed.iter().map(line).chain([OutputBlock::Line(summary)]).collect();
    let response = ImportFindingsResponse { entries: entries.to_vec(), ..Default::default() };
    let json = Record::with_empty_lists(&response).without(&["FailedEntryCount", "ControlIndex"]);
    let json = json.number("FailedEntryCount", failed.len() as u64);
    CliOutcome::of_entries(CommandOutput::new(parts, json), failed.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_usual_form_of_file_is_split_into_findings() {
        for text in [
            "{\"a\":1}\r\n{\"a\":2}\r\n",
            "[\n {\"a\": 1},\n {\"a\": 2}\n]",
            r#"{"Findings":[{"a":1},{"a":2}],"NextToken":"t"}"#,
            r#"{"Findings":[]} {"detail":{"findings":[{"a":1}]}} [{"a":2}]"#,
        ] {
            assert_eq!(split(text.as_bytes()).unwrap(), [r#"{"a":1}"#, r#"{"a":2}"#], "{text}");
        }
        assert_eq!(split(b"{}\n{\"a\":}").unwrap_err().line, 2);
        assert!(split(b" \n").is_err() && split(b"[]").unwrap().is_empty());
    }
}
