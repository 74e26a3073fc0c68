//! Permission test rows for archives. Reading events and setting a policy are rights of their own.

use bascule_api::v1::{
    CreateArchiveRequest, DeleteArchiveRequest, DescribeArchiveRequest, ListArchivesRequest, ReadArchiveRequest,
    TryPatternRequest, UpdateArchiveRequest,
};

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
        row(
            "bascule.v1.Archives/CreateArchive",
            &CreateArchiveRequest {
                name: text("kept"),
                policy: policy(),
                tags: [(text("a"), text("b"))].into(),
                ..Default::default()
            },
            &[
                ("events:CreateArchive", ARCHIVE),
                ("events:TagResource", ARCHIVE),
                ("events:CreateArchive", BUS),
                ("bascule:PutArchivePolicy", ARCHIVE),
            ],
        ),
        row(
            "bascule.v1.Archives/UpdateArchive",
            &UpdateArchiveRequest { name: text("kept"), policy: Some(String::new()), ..Default::default() },
            &[("events:UpdateArchive", ARCHIVE), ("bascule:PutArchivePolicy", ARCHIVE), ("events:CreateArchive", BUS)],
        ),
        row(
            "bascule.v1.Archives/UpdateArchive",
            &UpdateArchiveRequest { name: text("kept"), retention_days: Some(7), ..Default::default() },
            &[("events:UpdateArchive", ARCHIVE), ("events:CreateArchive", BUS)],
        ),
        row(
            "bascule.v1.Archives/DescribeArchive",
            &DescribeArchiveRequest { name: text("kept"), ..Default::default() },
            &[("events:DescribeArchive", ARCHIVE)],
        ),
        row("bascule.v1.Archives/ListArchives", &ListArchivesRequest::default(), &[("events:ListArchives", "*")]),
        row(
            "bascule.v1.Archives/ReadArchive",
            &ReadArchiveRequest { name: full(ARCHIVE), ..Default::default() },
            &[("bascule:ReadArchive", ARCHIVE)],
        ),
        row(
            "bascule.v1.Rules/TryPattern",
            &TryPatternRequest {
                event_pattern: text(r#"{"a":[1]}"#),
                archive_name: full(ARCHIVE),
                ..Default::default()
            },
            &[("events:TestEventPattern", "*"), ("bascule:ReadArchive", ARCHIVE)],
        ),
        row(
            "bascule.v1.Archives/DeleteArchive",
            &DeleteArchiveRequest { name: text("kept"), ..Default::default() },
            &[("events:DeleteArchive", ARCHIVE)],
        ),
    ]
}
