//! Tests certificate revocation with invalid input, and with random commands against a reference model.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::codec::control::rows::{MetaRow, RevokedCertificateRow};
use crate::control::limits::{REVOKE_LIMIT_COUNT, REVOKED_LIMIT_COUNT, REVOKED_TEXT_LIMIT_CHARS};

fn certificate(serial: &[u8]) -> wire::RevokedCertificate {
    let serial = Bytes::copy_from_slice(serial);
    wire::RevokedCertificate { serial, identity: "spiffe://c/app".to_owned(), reason: "lost".to_owned() }
}

pub(super) fn revoke(serials: &[&[u8]]) -> Kind {
    Kind::RevokeCertificates(wire::RevokeCertificates {
        certificates: serials.iter().map(|it| certificate(it)).collect(),
    })
}

/// Returns a sample row for the codec tests.
pub(super) fn row() -> RevokedCertificateRow {
    RevokedCertificateRow { certificate: Some(certificate(&[1])), revoked_ms: 7 }
}

fn texts(identity: &str, reason: &str) -> Kind {
    let one =
        wire::RevokedCertificate { identity: identity.to_owned(), reason: reason.to_owned(), ..certificate(&[9]) };
    Kind::RevokeCertificates(wire::RevokeCertificates { certificates: vec![one] })
}

#[test]
fn revocations_are_permanent_and_atomic() {
    let mut world = World::initialized();
    let long = "ä".repeat(REVOKED_TEXT_LIMIT_CHARS + 1);
    let must = "it must have 1 to 20 bytes, the first of which is not zero";
    let many: Vec<Vec<u8>> = (1..=REVOKE_LIMIT_COUNT + 1).map(|n| vec![1, (n >> 8) as u8, n as u8]).collect();
    let many: Vec<&[u8]> = many.iter().map(Vec::as_slice).collect();
    let too_many = format!("certificates that one command revokes would be `{}`, the limit is 1000", many.len());
    let rows = [
        (revoke(&[]), "Certificates `` is refused: at least one must be named".to_owned()),
        (revoke(&[&[1], &[]]), format!("SerialNumber `` is refused: {must}")),
        (revoke(&[&[1], &[0, 1]]), format!("SerialNumber `0001` is refused: {must}")),
        (revoke(&[&[1], &[1; 21]]), format!("SerialNumber `{}` is refused: {must}", "01".repeat(21))),
        (revoke(&many), too_many),
    ];
    for (kind, expected_text) in rows {
        let Outcome::Refused(fault) = world.run(kind) else { panic!("{expected_text}") };
        assert_eq!(fault.to_string(), expected_text);
        assert!(world.state.revoked.is_empty(), "{expected_text}");
    }
    for kind in [texts(&long, ""), texts("", &long)] {
        assert!(matches!(world.run(kind), Outcome::Refused(Fault::Invalid { .. })));
    }
    let other = |entry: &mut wire::Entry| entry.command.as_mut().unwrap().account = 1;
    assert!(matches!(world.run_with(revoke(&[&[1]]), other), Outcome::Refused(Fault::Invalid { .. })));
    assert_eq!(world.run(revoke(&[&[1], &[2; 20], &[1]])), done(0));
    let at = world.now_ms;
    world.now_ms += DAY_MS;
    // Revoking again keeps the original row.
    assert_eq!(world.run(revoke(&[&[1], &[3]])), done(0));
    let known: Vec<(&[u8], u64)> =
        world.state.revoked.iter().map(|(serial, row)| (&serial[..], row.revoked_ms)).collect();
    assert_eq!(known, [(&[1][..], at), (&[2; 20], at), (&[3], at + DAY_MS)]);
}

#[test]
fn revocation_count_is_limited() {
    let mut world = World::initialized();
    let meta = MetaRow { revoked_count: REVOKED_LIMIT_COUNT - 1, ..world.state.cluster.clone().unwrap() };
    let mut overlay = Overlay::over(&world.rows);
    super::super::state::put_meta(&mut overlay, &meta);
    let batch = overlay.into_batch();
    world.rows.write(batch);
    world.state.cluster = Some(meta);
    let full = Fault::limit("revoked certificates", REVOKED_LIMIT_COUNT + 1, REVOKED_LIMIT_COUNT);
    assert_eq!(world.run(revoke(&[&[1], &[2]])), Outcome::Refused(full.clone()));
    assert_eq!(world.run(revoke(&[&[1]])), done(0));
    assert_eq!(world.run(revoke(&[&[2]])), Outcome::Refused(full));
    assert_eq!(world.run(revoke(&[&[1]])), done(0), "it is revoked already");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn the_machine_agrees_with_the_naive_model(steps in prop::collection::vec(prop::collection::vec(0_u8..12, 0..5), 1..40)) {
        let (mut world, mut naive) = (World::initialized(), BTreeMap::new());
        for serials in steps {
            world.now_ms += 1;
            // Zero is not a valid serial number.
            let good = !serials.is_empty() && !serials.contains(&0);
            let list: Vec<&[u8]> = serials.iter().map(std::slice::from_ref).collect();
            prop_assert_eq!(matches!(world.run(revoke(&list)), Outcome::Done(_)), good, "{:?}", serials);
            if good {
                for serial in &serials {
                    naive.entry(vec![*serial]).or_insert(world.now_ms);
                }
            }
            let known: BTreeMap<Vec<u8>, u64> =
                world.state.revoked.iter().map(|(serial, row)| (serial.to_vec(), row.revoked_ms)).collect();
            prop_assert_eq!(&known, &naive);
            prop_assert_eq!(world.state.cluster.as_ref().unwrap().revoked_count as usize, naive.len());
        }
    }
}
