//! Adapts the control rows of a backup to the new cluster that is restored from it.
//!
//! A restore keeps only the secrets and ids to which stored rows are bound: the cluster id, the root key, and the key
//! that hides ordering keys and tokens.

use bytes::Bytes;

use crate::codec;
use crate::codec::control::audit_anchors::AuditAnchor;
use crate::codec::control::rotation::RotationState;
use crate::codec::control::rows::{DataKeyRow, MetaRow, OrderingSecret};
use crate::control::state::StoredRow;
use crate::control::{Error, encryption_key, pairing};
use crate::key::Key;
use crate::level::Feature;
use crate::table_ids::Table;

/// Returns the row to store in the new cluster, or `None` if the row describes only the original one.
///
/// # Errors
/// Fails if the row cannot be decoded, or if no incarnation number is left.
pub fn restored_row(key: &Key, row: Bytes) -> Result<Option<Bytes>, Error> {
    match key.table {
        // The new cluster must not know the original's nodes, or admit one with the original's tokens.
        Table::Nodes | Table::JoinTokens | Table::Assignments => Ok(None),
        // It has its own CA and session keys.
        Table::IssuedCredentials => Ok(None),
        Table::AuditAnchors => Ok(codec::decode::<AuditAnchor>(&row)?.is_restored.then_some(row)),
        Table::Meta => Ok(Some(codec::encode(&restored_meta(codec::decode(&row)?)?))),
        Table::Resources => {
            Ok(Some(codec::encode(&pairing::restored(encryption_key::restored(codec::decode(&row)?))?)))
        }
        _ => Ok(Some(row)),
    }
}

/// Lets `change` set the ordering secret among these control rows, from feature level 3 on.
///
/// # Errors
/// Fails if a row cannot be decoded.
pub fn change_ordering_secret(
    rows: &mut [(Key, Bytes)],
    change: impl Fn(Option<&[u8]>) -> Option<[u8; 32]>,
) -> Result<(), Error> {
    for (_, row) in rows.iter_mut().filter(|(key, _)| key.table == Table::Meta) {
        let mut meta: MetaRow = codec::decode(row)?;
        if Feature::Ordering.is_enabled_at(meta.level) {
            let secret = change(meta.ordering_secret.as_ref().map(|it| &it.bytes[..]));
            meta.ordering_secret = secret.map(|it| OrderingSecret { bytes: Bytes::copy_from_slice(&it) });
            *row = codec::encode(&meta);
        }
    }
    Ok(())
}

/// Returns the row that a backup adds for an audit log that it holds.
#[must_use]
pub fn audit_anchor_row(anchor: &AuditAnchor) -> (Key, Bytes) {
    (anchor.key(), codec::encode(anchor))
}

/// Returns the id and the wrapped form of the data key in this row, if it has one that a root key wraps.
///
/// # Errors
/// Fails if the row cannot be decoded.
pub fn root_wrapped_key(key: &Key, row: &Bytes) -> Result<Option<(Bytes, Bytes)>, Error> {
    let row = (key.table == Table::DataKeys).then(|| codec::decode::<DataKeyRow>(row)).transpose()?;
    Ok(row.filter(|row| row.encryption_key == 0).map(|row| (row.key_id, row.wrapped)))
}

/// The log starts again, so a new incarnation keeps new control indexes and uids above all of the original's, including
/// those in epochs and match stamps and those that clients received after the backup.
fn restored_meta(meta: MetaRow) -> Result<MetaRow, Error> {
    let next = u16::try_from(meta.incarnation).ok().and_then(|incarnation| incarnation.checked_add(1));
    // The new cluster has its own CA and node keys, so the original's rotations do not apply. Its choice of a signer does.
    let signer = meta.rotation.as_ref().map(|last| last.signer.clone()).filter(|signer| !signer.is_empty());
    let rotation = signer.map(|signer| Box::new(RotationState { signer, ..RotationState::default() }));
    let mut meta = MetaRow { incarnation: next.ok_or(Error::Exhausted)?.into(), rotation, issued: None, ..meta };
    // Groups that were being created are empty, and their first voters are the original's nodes.
    meta.layout.iter_mut().for_each(|layout| layout.new_groups.clear());
    Ok(meta)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_starts_the_next_incarnation_and_keeps_group_time() {
        let row = |incarnation| codec::encode(&MetaRow { incarnation, time_ms: 9, next_uid: 7, ..MetaRow::default() });
        let key = Key::new(Table::Meta, []);
        assert_eq!(restored_row(&key, row(1)), Ok(Some(row(2))));
        assert_eq!(restored_row(&key, row(65_535)), Err(Error::Exhausted));
    }
}
