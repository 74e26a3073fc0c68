//! Permission test rows for encryption keys.

use super::{Row, full, row, text};

const KEY: &str = "kms:key/k";
const ALIAS: &str = "kms:alias/shop/a";
const BUS: &str = "events:event-bus/b";

/// Rows that create, use and destroy a key.
pub fn rows() -> Vec<Row> {
    [settings(), uses(), rotation(), aliases(), states()].into_iter().flatten().collect()
}

fn settings() -> Vec<Row> {
    vec![
        row!(CreateEncryptionKey { name: text("k"), tags: [(text("a"), text("b"))].into() } => [
            ("kms:CreateKey", KEY), ("kms:TagResource", KEY),
        ]),
        row!(DescribeEncryptionKey { name: full(KEY) } => [("kms:DescribeKey", KEY)]),
        row!(UpdateEncryptionKey { name: text("k"), description: Some(text("d")) } => [
            ("kms:UpdateKeyDescription", KEY),
        ]),
        row!(UpdateEncryptionKey { name: text("k"), policy: Some(text("")) } => [("kms:PutKeyPolicy", KEY)]),
        row!(ListEncryptionKeys {} => [("kms:ListKeys", "*")]),
        row!(RotateEncryptionKey { name: text("k") } => [("kms:RotateKeyOnDemand", KEY)]),
    ]
}

fn uses() -> Vec<Row> {
    vec![
        row!(CreateEventBus { name: text("b"), kms_key_identifier: text("k") } => [
            ("events:CreateEventBus", BUS), ("kms:GenerateDataKey", KEY),
        ]),
        row!(UpdateEventBus { name: text("b"), kms_key_identifier: Some(full(KEY)) } => [
            ("events:UpdateEventBus", BUS), ("kms:GenerateDataKey", KEY),
        ]),
        row!(CreateQueue { name: text("q"), kms_key_identifier: text("k") } => [
            ("sqs:CreateQueue", "sqs:q"), ("kms:GenerateDataKey", KEY),
        ]),
        row!(UpdateQueue { queue_name: text("q"), kms_key_identifier: Some(text("k")) } => [
            ("sqs:SetQueueAttributes", "sqs:q"), ("kms:GenerateDataKey", KEY),
        ]),
        row!(CreateArchive { name: text("a"), kms_key_identifier: text("k") } => [
            ("events:CreateArchive", "events:archive/a"), ("kms:GenerateDataKey", KEY),
            ("events:CreateArchive", "events:event-bus/default"),
        ]),
        row!(TagResource { resource_arn: full(KEY), tags: [(text("a"), text("b"))].into() } => [
            ("kms:TagResource", KEY),
        ]),
        row!(ListTagsForResource { resource_arn: full(KEY) } => [("kms:ListResourceTags", KEY)]),
        row!(UntagResource { resource_arn: full(KEY), tag_keys: vec![text("a")] } => [("kms:UntagResource", KEY)]),
    ]
}

fn rotation() -> Vec<Row> {
    vec![
        row!(EnableKeyRotation { name: full(KEY) } => [("kms:EnableKeyRotation", KEY)]),
        row!(DisableKeyRotation { name: text("k") } => [("kms:DisableKeyRotation", KEY)]),
    ]
}

fn aliases() -> Vec<Row> {
    let name = || text("shop/a");
    vec![
        row!(CreateKeyAlias { name: name(), target_key_id: full(KEY) } => [
            ("kms:CreateAlias", ALIAS), ("kms:CreateAlias", KEY),
        ]),
        row!(DescribeKeyAlias { name: name() } => [("bascule:DescribeKeyAlias", ALIAS)]),
        row!(UpdateKeyAlias { name: name(), target_key_id: Some(text("k")) } => [
            ("kms:UpdateAlias", ALIAS), ("kms:UpdateAlias", KEY),
        ]),
        row!(ListKeyAliases {} => [("kms:ListAliases", "*")]),
        row!(CreateQueue { name: text("r"), kms_key_identifier: full(ALIAS) } => [
            ("sqs:CreateQueue", "sqs:r"), ("kms:GenerateDataKey", KEY),
        ]),
        row!(DeleteKeyAlias { name: name() } => [("kms:DeleteAlias", ALIAS), ("kms:DeleteAlias", KEY)]),
    ]
}

fn states() -> Vec<Row> {
    vec![
        row!(RotateDataKeys { resource_arn: full(BUS) } => [("bascule:RotateDataKeys", BUS)]),
        row!(CreateEncryptionKey { name: text("new") } => [("kms:CreateKey", "kms:key/new")]),
        row!(RewrapDataKeys { name: text("k"), destination_key: text("new") } => [
            ("bascule:RewrapDataKeys", KEY), ("kms:Decrypt", KEY), ("kms:GenerateDataKey", "kms:key/new"),
        ]),
        row!(DisableEncryptionKey { name: text("k") } => [("kms:DisableKey", KEY)]),
        row!(EnableEncryptionKey { name: text("k") } => [("kms:EnableKey", KEY)]),
        row!(ScheduleKeyDeletion { name: text("k") } => [("kms:ScheduleKeyDeletion", KEY)]),
        row!(CancelKeyDeletion { name: text("k") } => [("kms:CancelKeyDeletion", KEY)]),
        row!(DestroyEncryptionKey { name: text("k") } => [
            ("bascule:DestroyKey", KEY), ("kms:ScheduleKeyDeletion", KEY),
        ]),
    ]
}
