//! Tests which kinds of client certificates are accepted, over loopback connections.

use rcgen::ExtendedKeyUsagePurpose::{self as Use, ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{self as Key, CrlSign, DigitalSignature, KeyAgreement, KeyCertSign, KeyEncipherment};
use rcgen::{BasicConstraints, IsCa, SanType};
use rustls::pki_types::pem::PemObject;

use super::*;
use crate::authority::Leaf;
use crate::spiffe::SpiffeId;
use crate::tests::{LONG, V12, V13, authority, custom_leaf, foreign_client, manual_clock, refusal, server};

const WORKLOAD: &str = "spiffe://td.test/a";

/// A test case: name, CA flag, key usages, extended key usages, expected rejection.
type Row = (&'static str, IsCa, &'static [Key], &'static [Use], Option<HandshakeRejection>);

#[tokio::test]
async fn signing_leaf_is_rejected_and_leaf_without_usages_is_accepted() {
    let ca = authority("ours");
    let server = server(&ca, &[], &manual_clock());
    let leaf = || IsCa::ExplicitNoCa;
    let signs = Some(HandshakeRejection::SigningCertificate);
    let rows: [Row; 18] = [
        // The forms issued by earlier builds and by this one.
        (WORKLOAD, leaf(), &[DigitalSignature], &[ClientAuth], None),
        (WORKLOAD, leaf(), &[DigitalSignature], &[ServerAuth, ClientAuth], None),
        (WORKLOAD, leaf(), &[DigitalSignature, KeyEncipherment, KeyAgreement], &[], None),
        (WORKLOAD, leaf(), &[DigitalSignature], &[], None),
        (WORKLOAD, IsCa::NoCa, &[], &[], None),
        ("app.test", leaf(), &[DigitalSignature], &[ClientAuth], None),
        // Only SPIFFE certificates may omit the extended key usage.
        ("app.test", leaf(), &[DigitalSignature], &[], Some(HandshakeRejection::WrongUse)),
        ("https://ci.test/7", leaf(), &[DigitalSignature], &[], Some(HandshakeRejection::WrongUse)),
        (WORKLOAD, leaf(), &[DigitalSignature], &[ServerAuth], Some(HandshakeRejection::WrongUse)),
        (WORKLOAD, leaf(), &[KeyEncipherment], &[ClientAuth], Some(HandshakeRejection::WrongUse)),
        // A signing certificate could create any identity.
        (WORKLOAD, leaf(), &[DigitalSignature, KeyCertSign], &[ServerAuth, ClientAuth], signs),
        (WORKLOAD, leaf(), &[DigitalSignature, CrlSign], &[ServerAuth, ClientAuth], signs),
        (WORKLOAD, IsCa::NoCa, &[KeyCertSign], &[], signs),
        ("app.test", leaf(), &[DigitalSignature, KeyCertSign], &[ClientAuth], signs),
        ("https://ci.test/7", leaf(), &[DigitalSignature, CrlSign], &[ClientAuth], signs),
        (WORKLOAD, IsCa::Ca(BasicConstraints::Unconstrained), &[], &[ClientAuth], signs),
        (WORKLOAD, IsCa::Ca(BasicConstraints::Constrained(0)), &[DigitalSignature], &[], signs),
        (WORKLOAD, IsCa::Ca(BasicConstraints::Constrained(0)), &[KeyCertSign, CrlSign], &[ClientAuth], signs),
    ];
    for (name, is_ca, keys, uses, expected) in rows {
        let own = custom_leaf(&ca, |params| {
            params.subject_alt_names = vec![match name.contains(':') {
                true => SanType::URI(name.try_into().unwrap()),
                false => SanType::DnsName(name.try_into().unwrap()),
            }];
            params.is_ca = is_ca;
            params.key_usages = keys.to_vec();
            params.extended_key_usages = uses.to_vec();
        });
        for version in [V12, V13] {
            let got = refusal(&server, &foreign_client(&ca, Some(&own), version)).await;
            assert_eq!(got, expected, "{name} {is_ca:?} {keys:?} {uses:?} {version:?}");
        }
    }
}

#[tokio::test]
async fn unknown_ca_is_reported_before_leaf_errors() {
    let (ca, other) = (authority("ours"), authority("theirs"));
    let own = custom_leaf(&other, |params| params.key_usages = vec![KeyCertSign]);
    let got = refusal(&server(&ca, &[], &manual_clock()), &foreign_client(&ca, Some(&own), V13)).await;
    assert_eq!(got, Some(HandshakeRejection::UnknownAuthority));
}

#[test]
fn issued_workload_certificates_have_both_usages_and_cannot_sign() {
    let ca = authority("ours");
    let workload = || SpiffeId::parse(WORKLOAD).unwrap();
    for (leaf, server, client) in [
        (Leaf::Client(workload()), true, true),
        (Leaf::Node(vec!["n.test".to_owned()], workload()), true, true),
        (Leaf::Named("app.test".to_owned()), false, true),
        (Leaf::Server(vec!["n.test".to_owned()]), true, false),
    ] {
        let issued = ca.issue(&leaf, LONG, [3; 16]).unwrap();
        let der = CertificateDer::from_pem_slice(issued.certificate_pem.as_bytes()).unwrap();
        let (_, certificate) = X509Certificate::from_der(&der).unwrap();
        let uses = certificate.extended_key_usage().unwrap().unwrap().value;
        assert_eq!((uses.server_auth, uses.client_auth), (server, client), "{leaf:?}");
        let key = certificate.key_usage().unwrap().unwrap();
        assert!(key.critical && key.value.digital_signature(), "{leaf:?}");
        assert!(!certificate.is_ca() && !key.value.key_cert_sign() && !key.value.crl_sign(), "{leaf:?}");
        assert_eq!(check_client_cert(&der).is_ok(), client, "{leaf:?}");
    }
}
