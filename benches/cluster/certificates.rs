//! Creates the certificates of everything that is not a Bascule node.

use std::fs;
use std::path::Path;

use bascule_tests::Outcome;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair};

/// Creates the CA `authority.pem`, and `node.pem` with `node.key`, which serve as both server and client on loopback.
///
/// # Errors
/// Fails on an I/O error.
pub fn certify(folder: &Path) -> Outcome {
    fs::create_dir_all(folder)?;
    let mut authority = CertificateParams::new(Vec::new())?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)?;
    let mut node = CertificateParams::new(vec!["localhost".to_owned(), "127.0.0.1".to_owned()])?;
    node.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = node.signed_by(&key, &authority)?;
    fs::write(folder.join("authority.pem"), authority.pem())?;
    fs::write(folder.join("node.pem"), certificate.pem())?;
    Ok(fs::write(folder.join("node.key"), key.serialize_pem())?)
}
