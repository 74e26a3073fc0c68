//! Customer-managed keys and their aliases.
//!
//! In: validated requests.
//! Out: commands that change keys, give resources new data keys, or move data keys to another key.
//! Never: returning key material.

mod access;
mod handlers;
mod limits;

bascule_handlers::feature! {
    CreateEncryptionKey DescribeEncryptionKey UpdateEncryptionKey RotateEncryptionKey DisableEncryptionKey
    EnableEncryptionKey ScheduleKeyDeletion CancelKeyDeletion ListEncryptionKeys EnableKeyRotation DisableKeyRotation
    CreateKeyAlias DescribeKeyAlias UpdateKeyAlias DeleteKeyAlias ListKeyAliases DestroyEncryptionKey RotateDataKeys
    RewrapDataKeys RewrapUnderRootKey DestroyOldRootKeys
}
