//! Expected permissions of requests for encryption keys.

use super::{Row, full, row, text};

const KEY: &str = "kms:key/k";

pub fn rows() -> Vec<Row> {
    vec![
        row!(CreateEncryptionKey { name: text("k"), tags: [(text("a"), text("b"))].into() } => [
            ("kms:CreateKey", KEY), ("kms:TagResource", KEY),
        ]),
        row!(DescribeEncryptionKey { name: full(KEY) } => [("kms:DescribeKey", KEY)]),
        row!(DestroyEncryptionKey { name: text("k") } => [
            ("bascule:DestroyKey", KEY), ("kms:ScheduleKeyDeletion", KEY),
        ]),
    ]
}
