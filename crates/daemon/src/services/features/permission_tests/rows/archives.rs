//! Expected permissions of archive requests.

use super::{Row, full, row, text};

const ARCHIVE: &str = "events:archive/kept";

pub fn rows() -> Vec<Row> {
    vec![
        row!(CreateArchive { name: text("kept"), policy: text("{}"), tags: [(text("a"), text("b"))].into() } => [
            ("events:CreateArchive", ARCHIVE), ("events:TagResource", ARCHIVE),
            ("events:CreateArchive", "events:event-bus/default"), ("bascule:PutArchivePolicy", ARCHIVE),
        ]),
        row!(UpdateArchive { name: text("kept"), policy: Some(String::new()) } => [
            ("events:UpdateArchive", ARCHIVE), ("bascule:PutArchivePolicy", ARCHIVE),
        ]),
        row!(ReadArchive { name: full(ARCHIVE) } => [("bascule:ReadArchive", ARCHIVE)]),
    ]
}
