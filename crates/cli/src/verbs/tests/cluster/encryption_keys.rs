//! The mock cluster's encryption keys and their aliases.

use bascule_api::v1::encryption_keys_server::EncryptionKeys;
use bascule_api::v1::key_aliases_server::KeyAliases;
use bascule_api::v1::*;
use tonic::{Request, Response, Status};

use super::{MockCluster, gone};

fn usage() -> KeyUsage {
    let (bus, queue) = ("arn:aws:events:us-east-1:000000000000:event-bus/b", "arn:aws:sqs:us-east-1:000000000000:q");
    let dependents = vec![
        KeyDependent { arn: bus.into(), current_key: "new".into(), data_key_count: 1, ..Default::default() },
        KeyDependent { arn: queue.into(), source_arn: bus.into(), ..Default::default() },
    ];
    KeyUsage { data_key_count: 2, dependents, dependent_count: 2, deleted_resource_count: 1 }
}

fn key(name: &str, state: KeyState) -> Result<EncryptionKey, Status> {
    let key = EncryptionKey {
        name: name.into(),
        state: state.into(),
        provider: "local".into(),
        version: 1,
        usage: Some(usage()),
        ..Default::default()
    };
    gone("encryption key", name, key)
}

answers! { EncryptionKeys:
    create_encryption_key(CreateEncryptionKeyRequest) -> CreateEncryptionKeyResponse =
        |it| with!(CreateEncryptionKeyResponse encryption_key: Some(key(&it.name, KeyState::Enabled)?));
    describe_encryption_key(DescribeEncryptionKeyRequest) -> DescribeEncryptionKeyResponse =
        |it| with!(DescribeEncryptionKeyResponse encryption_key: Some(key(&it.name, KeyState::Enabled)?));
    update_encryption_key(UpdateEncryptionKeyRequest) -> UpdateEncryptionKeyResponse =
        |it| with!(UpdateEncryptionKeyResponse encryption_key: Some(key(&it.name, KeyState::Enabled)?));
    rotate_encryption_key(RotateEncryptionKeyRequest) -> RotateEncryptionKeyResponse =
        |it| with!(RotateEncryptionKeyResponse encryption_key: Some(key(&it.name, KeyState::Enabled)?));
    enable_key_rotation(EnableKeyRotationRequest) -> EnableKeyRotationResponse =
        |it| with!(EnableKeyRotationResponse encryption_key: Some(key(&it.name, KeyState::Enabled)?));
    disable_key_rotation(DisableKeyRotationRequest) -> DisableKeyRotationResponse =
        |it| with!(DisableKeyRotationResponse encryption_key: Some(key(&it.name, KeyState::Enabled)?));
    enable_encryption_key(EnableEncryptionKeyRequest) -> EnableEncryptionKeyResponse =
        |it| with!(EnableEncryptionKeyResponse encryption_key: Some(key(&it.name, KeyState::Enabled)?));
    disable_encryption_key(DisableEncryptionKeyRequest) -> DisableEncryptionKeyResponse =
        |it| with!(DisableEncryptionKeyResponse encryption_key: Some(key(&it.name, KeyState::Disabled)?));
    schedule_key_deletion(ScheduleKeyDeletionRequest) -> ScheduleKeyDeletionResponse =
        |it| with!(ScheduleKeyDeletionResponse encryption_key: Some(key(&it.name, KeyState::PendingDeletion)?));
    cancel_key_deletion(CancelKeyDeletionRequest) -> CancelKeyDeletionResponse =
        |it| with!(CancelKeyDeletionResponse encryption_key: Some(key(&it.name, KeyState::Disabled)?));
    destroy_encryption_key(DestroyEncryptionKeyRequest) -> DestroyEncryptionKeyResponse =
        |it| with!(DestroyEncryptionKeyResponse encryption_key: Some(key(&it.name, KeyState::Destroying)?));
    list_encryption_keys(ListEncryptionKeysRequest) -> ListEncryptionKeysResponse =
        |_| with!(ListEncryptionKeysResponse encryption_keys: vec![key("k", KeyState::Enabled)?]);
    rewrap_data_keys(RewrapDataKeysRequest) -> RewrapDataKeysResponse =
        |_| with!(RewrapDataKeysResponse rewrapped_count: 2, usage: Some(KeyUsage::default()));
    rotate_data_keys(RotateDataKeysRequest) -> RotateDataKeysResponse = |_| with!(RotateDataKeysResponse pending_count: 2);
}

fn alias(name: &str) -> Result<KeyAlias, Status> {
    gone("key alias", name, KeyAlias { name: name.into(), target_key_id: "k".into(), ..Default::default() })
}

answers! { KeyAliases:
    create_key_alias(CreateKeyAliasRequest) -> CreateKeyAliasResponse =
        |it| with!(CreateKeyAliasResponse key_alias: Some(alias(&it.name)?));
    describe_key_alias(DescribeKeyAliasRequest) -> DescribeKeyAliasResponse =
        |it| with!(DescribeKeyAliasResponse key_alias: Some(alias(&it.name)?));
    update_key_alias(UpdateKeyAliasRequest) -> UpdateKeyAliasResponse =
        |it| with!(UpdateKeyAliasResponse key_alias: Some(alias(&it.name)?));
    delete_key_alias(DeleteKeyAliasRequest) -> DeleteKeyAliasResponse = |_| with!(DeleteKeyAliasResponse control_index: 7);
    list_key_aliases(ListKeyAliasesRequest) -> ListKeyAliasesResponse =
        |_| with!(ListKeyAliasesResponse key_aliases: vec![alias("a")?]);
}
