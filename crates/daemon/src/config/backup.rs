//! The `[backup]` section.

use std::path::{Path, PathBuf};

use bascule_backups::location::{Location, parse_endpoint};
use bascule_backups::timetable::{Timetable, time_of_day_ms};

use crate::config::forms::parse_duration;
use crate::config::reader::SettingsReader;

/// The range of `backup.interval`, in seconds.
const INTERVAL_S: std::ops::RangeInclusive<i64> = 2..=365 * 86_400;

/// The settings of scheduled backups, and of the way to a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupConfig {
    /// Where they go. `None` if there are none.
    pub location: Option<Location>,
    /// When they are due.
    pub timetable: Timetable,
    /// How many are kept.
    pub keep: usize,
    /// The URL of a compatible server in place of AWS, without a final `/`.
    pub endpoint: Option<String>,
    /// The bucket's region, if it is not the cluster's.
    pub region: Option<String>,
    /// The credentials for the bucket, in place of the node's role.
    pub credentials_file: Option<PathBuf>,
    /// The only CAs that the bucket's server is verified with.
    pub ca_file: Option<PathBuf>,
}

impl BackupConfig {
    /// The folder to which the node writes backups.
    #[must_use]
    pub const fn folder(&self) -> Option<&PathBuf> {
        match &self.location {
            Some(Location::Folder(path)) => Some(path),
            _ => None,
        }
    }

    /// Whether the node writes backups to a bucket, for which it reads the `AWS_*` variables.
    #[must_use]
    pub const fn uses_bucket(&self) -> bool {
        matches!(self.location, Some(Location::Bucket { .. }))
    }
}

impl SettingsReader {
    pub(super) fn backup(&mut self, data: Option<&Path>) -> BackupConfig {
        let interval_ms = self.checked("backup.interval", |text| match parse_duration(text)? {
            seconds if INTERVAL_S.contains(&seconds) => Ok(seconds.unsigned_abs() * 1_000),
            _ => Err(format!("must be from `2s` to `365d`; found `{text}`")),
        });
        let offset_ms = self.checked("backup.time", |text| {
            time_of_day_ms(text).ok_or_else(|| format!("must be a time in UTC from `00:00` to `23:59`; found `{text}`"))
        });
        let config = BackupConfig {
            location: self.checked("backup.location", |text| Location::parse(text).map_err(str::to_owned)),
            timetable: Timetable { interval_ms: interval_ms.unwrap_or(1), offset_ms: offset_ms.unwrap_or_default() },
            keep: self.size("backup.keep"),
            endpoint: self.checked("backup.endpoint", parse_endpoint),
            region: self.checked("backup.region", |text| {
                let is_label = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
                is_label.then(|| text.to_owned()).ok_or_else(|| format!("must be like `eu-west-1`; found `{text}`"))
            }),
            credentials_file: self.maybe_path("backup.credentials_file"),
            ca_file: self.maybe_path("backup.ca_file"),
        };
        if let Some((folder, data)) = config.folder().zip(data) {
            self.require_outside("backup.location", folder, data);
        }
        config
    }
}
