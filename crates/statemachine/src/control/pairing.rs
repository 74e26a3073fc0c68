//! Stops links between regions after a restore or a recovery, since their revocation may be among the lost changes.

use bytes::Bytes;

use crate::codec;
use crate::codec::control::regions::{ACCEPTANCE_PAIRING_KIND, LINK_PAIRING_KIND, Pairing};
use crate::codec::control::rows::ResourceRow;
use crate::control::Error;

fn read(row: &ResourceRow) -> Result<Option<Pairing>, Error> {
    let is_pairing = [LINK_PAIRING_KIND, ACCEPTANCE_PAIRING_KIND].contains(&row.kind.as_str());
    Ok(is_pairing.then(|| codec::decode::<Pairing>(&row.spec)).transpose()?)
}

/// Makes a restored link or acceptance unpaired. The new cluster has a new CA, so the other region would refuse it
/// anyway. Other resources are returned unchanged.
pub(super) fn restored(row: ResourceRow) -> Result<ResourceRow, Error> {
    let Some(Pairing { owner_uid, paused, .. }) = read(&row)? else { return Ok(row) };
    Ok(ResourceRow { spec: codec::encode(&Pairing { owner_uid, paused, ..Pairing::default() }), ..row })
}

/// Pauses a recovered link or acceptance, and ends its unused token. Returns nothing for other resources.
pub(super) fn recovered(row: ResourceRow, changed_at: u64) -> Result<Option<ResourceRow>, Error> {
    let Some(pairing) = read(&row)? else { return Ok(None) };
    let pairing = Pairing { paused: true, secret_hash: Bytes::new(), secret_expires_ms: 0, ..pairing };
    Ok(Some(ResourceRow { spec: codec::encode(&pairing), changed_at, ..row }))
}

#[cfg(test)]
mod tests {
    use bascule_model::time::Millis;
    use bascule_model::uid::NodeId;

    use super::*;
    use crate::codec::control::rows::MetaRow;
    use crate::control::{recovery, restore, state};
    use crate::overlay::{InMemory, Overlay};
    use crate::ports::tables::Read;

    #[test]
    fn a_restore_unpairs_and_a_recovery_pauses() {
        let (peer_ca, secret_hash) = (Bytes::from_static(b"ca"), Bytes::from_static(b"hash"));
        let old = Pairing { owner_uid: 4, peer_ca, secret_hash, ..Pairing::default() };
        let pairing_in = |row: Option<Bytes>| read(&codec::decode(&row.unwrap()).unwrap()).unwrap().unwrap();
        for kind in [LINK_PAIRING_KIND, ACCEPTANCE_PAIRING_KIND] {
            let key = state::resource_key(1, kind, "eu-west-1");
            let row = ResourceRow { kind: kind.to_owned(), spec: codec::encode(&old), ..ResourceRow::default() };
            let restored = pairing_in(restore::restored_row(&key, codec::encode(&row)).unwrap());
            assert_eq!(restored, Pairing { owner_uid: 4, ..Pairing::default() });

            let below = InMemory::default();
            let mut rows = Overlay::over(&below);
            state::put_meta(&mut rows, &MetaRow { incarnation: 1, level: 2, ..MetaRow::default() });
            rows.put(key.clone(), codec::encode(&row));
            recovery::keep_only(&mut rows, NodeId(1), 9, Millis(5)).unwrap();
            let expected = Pairing { paused: true, secret_hash: Bytes::new(), ..old.clone() };
            assert_eq!(pairing_in(rows.get(&key).unwrap()), expected);
        }
    }
}
