//! `bascule backup`: create, verify, restore, list.
//!
//! In: the paths of backup files, and of the root key to pass to `basculed`.
//! Out: backup files, and reports on them.
//! Never: reads a key, decrypts a backup, or overwrites a file.

use std::path::{Path, PathBuf};

use clap::Subcommand;

use bascule_api::admin::v1::{Backup, BackupReport};
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputBlock};

use crate::verbs::cluster::recover::incomplete_groups;
use crate::verbs::{CliContext, CliOutcome, streaming};

mod create;
mod list;
mod offline;

const INCOMPLETE: &str = "warning: the backup was created without a majority, so it may lack acknowledged writes";

/// The subcommands for backups.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Write an encrypted backup of the running cluster to a file or a pipe
    ///
    /// If a group has had no leader for five seconds, this makes an emergency backup. When you write to stdout, check
    /// the exit code, because a failure leaves the reader with part of a backup.
    Create {
        /// The file to create, or `-` for stdout; the report then goes to stderr
        file: PathBuf,
        /// Fail without a majority, instead of creating a backup that may lack acknowledged writes
        #[arg(long)]
        require_majority: bool,
    },
    /// Check a backup by restoring it into a temporary node that delivers nothing. Runs `basculed` on this machine
    ///
    /// Exits with 1 if the key is wrong, if a customer-managed key is missing, or if any part of the backup was changed,
    /// cut off or reordered. If the command is killed, delete the `bascule-verify-*` folder that it leaves in the
    /// scratch folder. If a location has several series of scheduled backups, name one backup.
    Verify(offline::Verify),
    /// Create the first node of a new cluster from a backup. Runs `basculed` on this machine
    ///
    /// The new cluster keeps the root key and data keys. Certificates from your own CA keep working. A customer-managed
    /// key that was destroyed after the backup is listed in its old state, but every use of it fails. Do not share
    /// `keys.folder` with a node of the original. If you host the public keys of role tokens, export them again.
    ///
    /// A recurring schedule that became due since the backup runs once. New events go behind the restored events of
    /// their ordering key, with higher sequence numbers than the original used. Numbers can repeat only if you restored
    /// this backup before, or recovered or restored the original since the backup.
    Restore(offline::Restore),
    /// List the backups in a folder or a bucket, oldest first, without verifying them
    List {
        /// A folder, a single file, or `s3://BUCKET/PREFIX`, which runs `basculed` on this machine
        #[arg(default_value = ".")]
        path: PathBuf,
        /// A setting that says how the bucket is reached, such as `backup.endpoint`; may be repeated
        #[arg(long, value_name = "SECTION.KEY=VALUE")]
        set: Vec<String>,
    },
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if a file cannot be used, or if the API call or `basculed` fails.
pub async fn run(verb: Verb, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let output = match verb {
        Verb::Create { file, require_majority } => {
            let report = create::create(&file, require_majority, ctx).await?;
            if report.backup.as_ref().is_some_and(|backup| !backup.incomplete_groups.is_empty())
                && !ctx.format.is_human_readable()
            {
                // The backup is already made: a warning that cannot be written does not make the command fail.
                let _ = streaming::write_flushed(&mut ctx.stderr, format!("{INCOMPLETE}\n").as_bytes()).await;
            }
            let key = report.backup.as_ref().map_or("", |backup| &backup.root_key_id);
            let advice = match report.backup.as_ref().and_then(|backup| backup.recovery_key_id.as_ref()) {
                Some(id) => format!("restoring it needs recovery key {id}, or root key {key}"),
                None => format!("restoring it needs root key {key}: keep a copy of `keys.root` apart from the backup"),
            };
            let output = describe(&file, "created", &report, Some(advice));
            if file == Path::new(create::STDOUT) { to_stderr(&output, ctx).await } else { output }
        }
        Verb::Verify(it) => {
            let report = it.run(&ctx.variable)?;
            let (done, warning) = match report.payloads_without_key.unwrap_or_default() {
                0 => ("verified", None),
                count => (
                    "was checked only in part",
                    Some(format!(
                        "warning: {count} payloads were not decrypted, because their key is disabled, destroyed or missing"
                    )),
                ),
            };
            describe(read_from(&report, &it.source.file), done, &report, warning)
        }
        Verb::Restore(it) => {
            let report = it.run(&ctx.variable)?;
            let advice = "next: start the node, which then delivers the pending events, and join more nodes";
            let done = if report.salvage.is_some() { "restored only in part" } else { "restored" };
            describe(read_from(&report, &it.source.file), done, &report, Some(advice.to_owned()))
        }
        Verb::List { path, set } => list::list(&path, &set, &ctx.variable)?,
    };
    Ok(CliOutcome::done(output))
}

/// Prints the report of a backup that has taken stdout.
async fn to_stderr(output: &CommandOutput, ctx: &mut CliContext) -> CommandOutput {
    let mut text = Vec::new();
    // The backup is already made: a report that cannot be written does not make the command fail.
    let _ = output.write(ctx.format, false, &mut text);
    let _ = streaming::write_flushed(&mut ctx.stderr, &text).await;
    CommandOutput::already_streamed()
}

/// Returns the backup that `basculed` has chosen. Older builds do not say, and take only files.
fn read_from<'a>(report: &'a BackupReport, given: &'a Path) -> &'a Path {
    if report.file.is_empty() { given } else { Path::new(&report.file) }
}

fn describe(file: &Path, done: &str, report: &BackupReport, advice: Option<String>) -> CommandOutput {
    let record =
        with_file(Record::of(&BackupReport { file: String::new(), ..report.clone() }), file, report.backup.as_ref());
    let mut fields = record.flat();
    fields.retain(|(name, _)| !name.starts_with("Backup.IncompleteGroups") && !name.starts_with("AuditGaps"));
    let mut parts = vec![OutputBlock::Line(format!("backup `{}` {done}", file.display())), OutputBlock::Fields(fields)];
    if let Some(backup) = report.backup.as_ref().filter(|backup| !backup.incomplete_groups.is_empty()) {
        parts.push(OutputBlock::Line(INCOMPLETE.to_owned()));
        parts.extend(incomplete_groups(&backup.incomplete_groups));
    }
    parts.extend(report.audit_gaps.iter().map(|gap| OutputBlock::Line(bascule_cli_io::output::warning::line(gap))));
    CommandOutput::new(parts.into_iter().chain(advice.map(OutputBlock::Line)).collect(), record)
}

fn with_file(record: Record, file: &Path, backup: Option<&Backup>) -> Record {
    let record = record.text("File", &file.to_string_lossy());
    // The file of a scheduled backup is only its index. One from before 0.5.0 does not tell the size of its parts.
    let of_file = file.metadata().ok().map(|metadata| metadata.len());
    match backup.and_then(|it| it.parts_bytes).or(of_file) {
        Some(bytes) => record.number("SizeBytes", bytes),
        None => record,
    }
}
