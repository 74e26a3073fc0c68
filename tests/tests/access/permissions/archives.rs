//! Permission test rows for archives. Reading events and setting a policy are rights of their own.

use super::{Row, full, row, text};

const ARCHIVE: &str = "events:archive/kept";
const BUS: &str = "events:event-bus/default";

fn policy() -> String {
    let statement = serde_json::json!({"Effect": "Deny", "Principal": "*", "Action": "bascule:ReadArchive", "Resource": full(ARCHIVE)});
    serde_json::json!({"Version": "2012-10-17", "Statement": statement}).to_string()
}

/// The rows of all archive operations.
pub fn rows() -> Vec<Row> {
    vec![
        row!(CreateArchive { name: text("kept"), policy: policy(), tags: [(text("a"), text("b"))].into() } => [
            ("events:CreateArchive", ARCHIVE), ("events:TagResource", ARCHIVE), ("events:CreateArchive", BUS),
            ("bascule:PutArchivePolicy", ARCHIVE),
        ]),
        row!(UpdateArchive { name: text("kept"), policy: Some(String::new()) } => [
            ("events:UpdateArchive", ARCHIVE), ("bascule:PutArchivePolicy", ARCHIVE), ("events:CreateArchive", BUS),
        ]),
        row!(UpdateArchive { name: text("kept"), retention_days: Some(7) } => [
            ("events:UpdateArchive", ARCHIVE), ("events:CreateArchive", BUS),
        ]),
        row!(DescribeArchive { name: text("kept") } => [("events:DescribeArchive", ARCHIVE)]),
        row!(ListArchives {} => [("events:ListArchives", "*")]),
        row!(ReadArchive { name: full(ARCHIVE) } => [("bascule:ReadArchive", ARCHIVE)]),
        row!(TryPattern { event_pattern: text(r#"{"a":[1]}"#), archive_name: full(ARCHIVE) } => [
            ("events:TestEventPattern", "*"), ("bascule:ReadArchive", ARCHIVE),
        ]),
        row!(DeleteArchive { name: text("kept") } => [("events:DeleteArchive", ARCHIVE)]),
    ]
}
