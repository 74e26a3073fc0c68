//! Writes records as gzipped files, with the paths that CloudTrail uses in a bucket.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use bascule_api::admin::v1::AuditRecord;
use bascule_api::time::millis;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;

use super::print;

/// Writes one file for each account, region and day among `records`.
pub(super) fn write(root: &Path, records: &[AuditRecord]) -> io::Result<()> {
    let mut files = BTreeMap::new();
    for record in records {
        let (folder, name) = location(record, &print::fields(record)?);
        files.entry(folder).or_insert_with(|| (name, Vec::new())).1.push(record.cloud_trail_event.as_str());
    }
    for (folder, (name, records)) in files {
        let folder = root.join(folder);
        fs::create_dir_all(&folder)?;
        let mut file = GzEncoder::new(File::create_new(folder.join(name))?, Compression::default());
        write!(file, "{{\"Records\":[{}]}}", records.join(","))?;
        file.finish()?.sync_all()?;
    }
    Ok(())
}

/// The folder and name of a file that starts with this record.
fn location(record: &AuditRecord, fields: &Value) -> (String, String) {
    let is_safe =
        |text: &&str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let [account, region] =
        ["recipientAccountId", "awsRegion"].map(|key| fields[key].as_str().filter(is_safe).unwrap_or("unknown"));
    let time = record.event_time.as_ref().and_then(millis).unwrap_or_default().rfc3339_seconds();
    let (day, minute) = (time[..10].replace('-', "/"), time[..16].replace(['-', ':'], ""));
    let hash = u128::from_be_bytes(bascule_model::id::hash("audit file", &[record.event_id.as_bytes()])) >> 64;
    (
        format!("AWSLogs/{account}/CloudTrail/{region}/{day}"),
        format!("{account}_CloudTrail_{region}_{minute}Z_{hash:016x}.json.gz"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_cannot_lead_outside_the_folder() {
        let record = AuditRecord { event_id: "../x".to_owned(), ..AuditRecord::default() };
        let (folder, name) = location(&record, &serde_json::json!({"recipientAccountId": "..", "awsRegion": "/a"}));
        assert_eq!(folder, "AWSLogs/unknown/CloudTrail/unknown/1970/01/01");
        assert!(name.starts_with("unknown_CloudTrail_unknown_19700101T0000Z_") && !name.contains('/'), "{name}");
    }
}
