//! Lists backup files by their unencrypted headers.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use serde_json::Value;

use bascule_api::admin::v1::Backup;
use bascule_api::backup::{BackupHeader, HeaderError};
use bascule_api::json;
use bascule_cli_io::context::EnvLookup;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputBlock};

use crate::verbs::backup::create::PARTIAL;
use crate::verbs::backup::with_file;
use crate::verbs::cluster::offline::daemon_output;

/// A file, with its description or its problem.
type Listed = (PathBuf, Result<Backup, String>);

/// Lists the backups in a folder or a bucket, or a single one. Files with a problem come first.
///
/// # Errors
/// Fails if `path` cannot be read.
pub fn list(path: &Path, settings: &[String], variable: &EnvLookup) -> Result<CommandOutput, Error> {
    let is_bucket = path.as_os_str().as_encoded_bytes().starts_with(b"s3://");
    let (mut found, mut warnings) = (Vec::new(), Vec::new());
    for (file, backup) in if is_bucket { in_bucket(path, settings, variable)? } else { in_folder(path)? } {
        let mut warn = |text: &str| warnings.push(OutputBlock::Line(format!("warning: `{}`: {text}", file.display())));
        match backup {
            Ok(backup) => {
                if !backup.incomplete_groups.is_empty() {
                    warn("it was created without a majority, so it may lack acknowledged writes");
                }
                let created = backup.creation_time.as_ref().and_then(bascule_api::time::millis);
                found.push((created, with_file(Record::of(&backup), &file, Some(&backup))));
            }
            Err(problem) => {
                warn(&problem);
                found.push((None, with_file(Record::new(), &file, None).text("Problem", &problem)));
            }
        }
    }
    found.sort_by_key(|(created, _)| *created);
    let records = found.into_iter().map(|(_, record)| record).collect();
    let columns = [("FILE", "File"), ("CREATED", "CreationTime"), ("BYTES", "SizeBytes"), ("ROOT KEY", "RootKeyId")];
    let more = [("CLUSTER", "ClusterId"), ("REGION", "Region"), ("GROUPS", "ShardGroups"), ("BUILD", "Build")];
    let mut output = CommandOutput::list("Backups", records, &columns, &more, "no backups");
    warnings.into_iter().for_each(|warning| output.add(warning));
    Ok(output)
}

fn in_folder(path: &Path) -> Result<Vec<Listed>, Error> {
    let unreadable = |source| Error::Unreadable { what: "backup folder", path: path.to_owned(), source };
    let describe = |file: PathBuf| {
        let header = File::open(&file).map_err(HeaderError::Io).and_then(|mut from| BackupHeader::read(&mut from));
        let backup = match header {
            Err(HeaderError::NotABackup) if file != path && file.extension().is_none_or(|it| it != "backup") => {
                return None;
            }
            Err(error) => Err(error.to_string()),
            Ok(_) if file.extension().is_some_and(|it| it == PARTIAL) => Err("it is incomplete".to_owned()),
            Ok((BackupHeader { backup, .. }, _)) => Ok(backup),
        };
        Some((file, backup))
    };
    Ok(files(path).map_err(unreadable)?.into_iter().filter_map(describe).collect())
}

/// Only `basculed` has a client for buckets.
fn in_bucket(url: &Path, settings: &[String], variable: &EnvLookup) -> Result<Vec<Listed>, Error> {
    let mut words: Vec<OsString> = vec!["backup".into(), "list".into(), url.into()];
    words.extend(settings.iter().map(|setting| format!("--set={setting}").into()));
    let output = daemon_output(&words, variable, &|why| Error::Backup { verb: "listed", why })?;
    let listed = |item: &Value| {
        let backup = match item["Problem"].as_str() {
            Some(problem) => Err(problem.to_owned()),
            None => Ok(json::decode(&mut serde_json::Deserializer::from_str(&item["Backup"].to_string())).ok()?),
        };
        Some((item["File"].as_str()?.into(), backup))
    };
    let report: Value = serde_json::from_slice(&output).unwrap_or_default();
    let all = report["Backups"].as_array().and_then(|items| items.iter().map(listed).collect());
    all.ok_or(Error::MissingResponseField { operation: "`basculed backup`", field: "report" })
}

fn files(path: &Path) -> io::Result<Vec<PathBuf>> {
    if path.is_file() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    files.retain(|file| file.is_file());
    files.sort();
    Ok(files)
}
