//! Private keys, redacted in debug output and stored in owner-only files.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

use bascule_keyring::seal::Seal;
use bascule_model::file_mode::is_open_to_all;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{KeyPair, PKCS_ED25519, SigningKey};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use zeroize::Zeroizing;

use crate::error::Error;
use crate::inventory;
use crate::limits::{KEY_FILE_MODE_BITS, PEM_FILE_MAX_BYTES};

/// A private key as PEM (PKCS#8, SEC1 or PKCS#1). It never appears in `Debug` output or errors, and is zeroed on drop.
/// For a CA, it may instead be a [reference](crate::authority_key) to a key at a signer.
#[derive(Clone)]
pub struct PrivateKey {
    pem: Zeroizing<String>,
}

impl PrivateKey {
    /// Parses a key from PEM.
    ///
    /// # Errors
    /// Fails if the input contains no private key.
    pub fn from_pem(pem: String) -> Result<Self, Error> {
        let key = Self { pem: Zeroizing::new(pem) };
        if !key.pem.starts_with(crate::authority_key::BEGIN) {
            key.der()?;
        }
        Ok(key)
    }

    /// Reads a key from a file that only its owner and its group can access.
    ///
    /// # Errors
    /// Fails with [`Error::KeyTooOpen`] if all users have access, or with [`Error::File`],
    /// [`Error::TooLarge`] or [`Error::BadPem`].
    pub fn read(path: &Path, seal: &Seal) -> Result<Self, Error> {
        let failed = |source| Error::File { path: path.to_owned(), source };
        let file = File::open(path).map_err(failed)?;
        // Check the open file, not the path, so that the file cannot be swapped between the check and the read.
        let metadata = file.metadata().map_err(failed)?;
        let mode = metadata.permissions().mode() & 0o7777;
        if is_open_to_all(mode) {
            return Err(Error::KeyTooOpen { path: path.to_owned(), mode });
        }
        Self::from_pem(read_capped(file, path, seal)?)
    }

    /// Returns the key as PEM. Never log it; store it with [`write_private`].
    pub fn expose_pem(&self) -> &str {
        &self.pem
    }

    /// Returns the Ed25519 signature of a message, in base64.
    ///
    /// # Errors
    /// Fails if this is another type of key.
    pub fn sign_ed25519(&self, message: &[u8]) -> Result<String, Error> {
        let pair = KeyPair::from_pem(self.expose_pem()).ok().filter(|pair| pair.algorithm() == &PKCS_ED25519);
        let signature = pair.and_then(|pair| pair.sign(message).ok());
        signature.map(|bytes| STANDARD.encode(bytes)).ok_or(Error::BadPem { what: "Ed25519 private key" })
    }

    pub(crate) fn der(&self) -> Result<PrivateKeyDer<'static>, Error> {
        PrivateKeyDer::from_pem_slice(self.pem.as_bytes()).map_err(|_| Error::BadPem { what: "private key" })
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey(hidden)")
    }
}

/// Returns whether a key matches the first certificate in a PEM string.
///
/// # Errors
/// Fails if there is no certificate or the key type is unsupported.
pub fn matches_certificate(key: &PrivateKey, certificate_pem: &str) -> Result<bool, Error> {
    let pair = KeyPair::from_pem(key.expose_pem()).map_err(|_| Error::BadPem { what: "private key" })?;
    Ok(inventory::public_key(certificate_pem)? == pair.public_key_raw())
}

/// Writes a private key into a new file of mode `0600` and syncs the file and its folder.
///
/// # Errors
/// Fails if the file already exists or cannot be written.
pub fn write_private(path: &Path, key: &PrivateKey, seal: &Seal) -> Result<(), Error> {
    let failed = |source| Error::File { path: path.to_owned(), source };
    let stored = seal.encode(key.pem.as_bytes()).map_err(failed)?;
    let mut file =
        OpenOptions::new().write(true).create_new(true).mode(KEY_FILE_MODE_BITS).open(path).map_err(failed)?;
    file.write_all(&stored).map_err(failed)?;
    file.sync_all().map_err(failed)?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // Without syncing the directory, a power failure could lose a key file that is already in use.
    fs::File::open(folder)
        .and_then(|folder| folder.sync_all())
        .map_err(|source| Error::File { path: folder.to_owned(), source })
}

/// Reads a text file of at most [`PEM_FILE_MAX_BYTES`].
pub(crate) fn read_public(path: &Path) -> Result<String, Error> {
    let file = File::open(path).map_err(|source| Error::File { path: path.to_owned(), source })?;
    read_capped(file, path, &Seal::default())
}

fn read_capped(file: File, path: &Path, seal: &Seal) -> Result<String, Error> {
    let mut bytes = Zeroizing::new(Vec::new());
    file.take(PEM_FILE_MAX_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(|source| Error::File { path: path.to_owned(), source })?;
    if bytes.len() as u64 > PEM_FILE_MAX_BYTES {
        return Err(Error::TooLarge { path: path.to_owned(), limit_bytes: PEM_FILE_MAX_BYTES });
    }
    let text = seal.decode(&bytes).and_then(|bytes| crate::pem::normalize(&bytes));
    text.map_err(|source| Error::File { path: path.to_owned(), source })
}
