//! Expected permissions of requests for encryption keys.

use bascule_api::v1;

use super::{CLUSTER, Row, full, row, text};

const KEY: &str = "kms:key/k";

/// The rows of all operations on keys.
pub fn rows() -> Vec<Row> {
    vec![
        row(
            &v1::CreateEncryptionKeyRequest {
                name: text("k"),
                tags: [(text("a"), text("b"))].into(),
                ..Default::default()
            },
            &[("kms:CreateKey", KEY), ("kms:TagResource", KEY)],
        ),
        row(&v1::DescribeEncryptionKeyRequest { name: full(KEY), ..Default::default() }, &[("kms:DescribeKey", KEY)]),
        row(
            &v1::UpdateEncryptionKeyRequest { name: text("k"), description: Some(text("d")), ..Default::default() },
            &[("kms:UpdateKeyDescription", KEY)],
        ),
        row(&v1::ListEncryptionKeysRequest::default(), &[("kms:ListKeys", "*")]),
        row(
            &v1::RotateEncryptionKeyRequest { name: text("k"), ..Default::default() },
            &[("kms:RotateKeyOnDemand", KEY)],
        ),
        row(&v1::DisableEncryptionKeyRequest { name: text("k"), ..Default::default() }, &[("kms:DisableKey", KEY)]),
        row(&v1::EnableEncryptionKeyRequest { name: text("k"), ..Default::default() }, &[("kms:EnableKey", KEY)]),
        row(
            &v1::ScheduleKeyDeletionRequest { name: text("k"), ..Default::default() },
            &[("kms:ScheduleKeyDeletion", KEY)],
        ),
        row(&v1::CancelKeyDeletionRequest { name: text("k"), ..Default::default() }, &[("kms:CancelKeyDeletion", KEY)]),
        row(
            &v1::DestroyEncryptionKeyRequest { name: text("k"), ..Default::default() },
            &[("bascule:DestroyKey", KEY), ("kms:ScheduleKeyDeletion", KEY)],
        ),
        row(&v1::RotateDataKeysRequest { all: true, ..Default::default() }, &[("bascule:RotateDataKeys", CLUSTER)]),
    ]
}
