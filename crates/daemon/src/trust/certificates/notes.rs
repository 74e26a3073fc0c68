//! Finds the certificates in `tls.folder` that the cluster must record.
//!
//! `basculed issue` works without a running node, so it leaves a copy of each certificate there: a *note*. The node
//! records the certificate and deletes the note. Whoever can write a note could also replace the CA's files.

use std::fs;
use std::path::{Path, PathBuf};

use bascule_pki::inventory;
use bascule_pki::revoked::hex;
use bascule_statemachine::codec::control::issued::CredentialKind;

use crate::disk::data_dir;
use crate::limits::PEM_LIMIT_BYTES;
use crate::process::error::{Error, file};
use crate::trust::certificates::{NODE, OPERATOR, OPERATOR_KEY, SERVER, staging_path};

const PREFIX: &str = "issued-";
const SUFFIX: &str = ".pem";

/// A certificate file in the folder.
pub struct CertificateFile {
    /// Where it is.
    pub path: PathBuf,
    /// [`CredentialKind::Client`] for a note.
    pub kind: CredentialKind,
    /// Whether the folder has its private key too.
    pub has_key: bool,
    /// Its content. Empty if it cannot be read.
    pub pem: String,
}

/// Returns the path of the note for a certificate.
#[must_use]
pub fn path(folder: &Path, fingerprint: &[u8; 32]) -> PathBuf {
    folder.join(format!("{PREFIX}{}{SUFFIX}", hex(fingerprint)))
}

/// Whether a certificate has a note of any name. This reads all notes, since a starting node does not record them yet.
#[must_use]
pub fn exists(folder: &Path, fingerprint: &[u8; 32]) -> bool {
    let is_it = |file: &CertificateFile| inventory::fingerprint_sha256(&file.pem).is_ok_and(|it| it == *fingerprint);
    read_all(folder).is_ok_and(|files| files.iter().any(is_it))
}

/// Writes and syncs the note for a certificate.
///
/// # Errors
/// Fails with [`Error::File`] or [`Error::Pki`]. The certificate must then not be handed out.
pub fn write(folder: &Path, certificate_pem: &str) -> Result<(), Error> {
    let note = path(folder, &inventory::fingerprint_sha256(certificate_pem)?);
    data_dir::replace(&note, &staging_path(&note), certificate_pem.as_bytes()).map_err(file("written", &note))
}

/// Reads the node's own certificates and all notes.
///
/// # Errors
/// Fails if the folder cannot be listed.
pub fn read_all(folder: &Path) -> Result<Vec<CertificateFile>, Error> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).map_err(file("read", folder))?.flatten() {
        let (kind, has_key) = match entry.file_name().to_str().unwrap_or_default() {
            NODE => (CredentialKind::Node, true),
            SERVER => (CredentialKind::Server, true),
            OPERATOR => (CredentialKind::Operator, folder.join(OPERATOR_KEY).exists()),
            name if name.starts_with(PREFIX) && name.ends_with(SUFFIX) => (CredentialKind::Client, false),
            _ => continue,
        };
        let path = entry.path();
        let is_readable = path.metadata().is_ok_and(|facts| facts.is_file() && facts.len() <= PEM_LIMIT_BYTES);
        let pem = if is_readable { bascule_pki::pem::read(&path).unwrap_or_default() } else { String::new() };
        found.push(CertificateFile { path, kind, has_key, pem });
    }
    Ok(found)
}
