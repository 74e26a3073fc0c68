//! The list of what the cluster's own authority has revoked, as a file in each node's folder of certificates: `revoke` puts a serial
//! number on it, `renew` and the running node sign it anew.
//!
//! It is how a revocation outlives a restart, and how `revoke` tells the running node of one. Everybody who writes it holds a lock
//! meanwhile, so that nobody's serial number is lost.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use bascule_model::ambient::{Clock, Entropy};
use bascule_pki::inventory::{self, ListFacts};
use bascule_pki::revoked::{hex, parse_serial, plain};

use crate::certificates::{AUTHORITY, Office, beside, now_unix_s, own_crl, validity};
use crate::config::Settings;
use crate::error::{Error, file};
use crate::folder;
use crate::limits::{LIST_VALID_SECONDS, PEM_LIMIT_BYTES};

/// What to revoke.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Which {
    /// The certificate with this serial number, in hexadecimal.
    Serial(String),
    /// The first certificate of this PEM file.
    Certificate(PathBuf),
}

/// What was put on the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revoked {
    /// Its serial number.
    pub serial: Vec<u8>,
    /// Whether it stood there before.
    pub again: bool,
}

/// Puts it on the list of this node.
///
/// # Errors
/// [`Error::NotIssued`] for what is no serial number, holds no certificate, or one of another authority; [`Error::File`],
/// [`Error::Pki`].
pub fn revoke(settings: &Settings, which: &Which, clock: &dyn Clock, entropy: &dyn Entropy) -> Result<Revoked, Error> {
    let own = settings.tls.folder.join(AUTHORITY);
    let serial = match which {
        Which::Serial(text) => {
            let refused = || Error::NotIssued { why: format!("`{}` is no serial number", text.escape_default()) };
            parse_serial(text).ok_or_else(refused)?
        }
        Which::Certificate(path) => read_certificate(path, &own)?,
    };
    let office = Office::open(&settings.tls.folder, clock, entropy)?;
    let listed = office.list([serial.clone()], Sign::Always)?;
    Ok(Revoked { again: listed.is_some_and(|listed| listed.added == 0), serial })
}

/// The serial number of the first certificate in a file, which must be of the cluster's own authority.
fn read_certificate(path: &Path, own: &Path) -> Result<Vec<u8>, Error> {
    let refused = |why: &str| Error::NotIssued { why: format!("`{}` {why}", path.display()) };
    let size = fs::metadata(path).map_err(file("read", path))?.len();
    if size > PEM_LIMIT_BYTES {
        return Err(refused("is too large for a certificate"));
    }
    let text = bascule_pki::pem::read(path).map_err(file("read", path))?;
    if inventory::of_pem(&text)?.is_empty() {
        return Err(refused("holds no certificate"));
    }
    let issuance = inventory::issuance(&text)?;
    let own = bascule_pki::pem::read(own).map_err(file("read", own))?;
    let own = inventory::of_pem(&own)?.into_iter().next().map(|facts| facts.subject).unwrap_or_default();
    if issuance.issuer != own {
        let why = format!(
            "was issued by `{}`, and not by the cluster's own authority (`{own}`): revoke it there, and put that authority's \
             list into `tls.crls`",
            issuance.issuer.escape_default()
        );
        return Err(refused(&why));
    }
    Ok(issuance.serial)
}

/// When a list is signed anew that says nothing new.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sign {
    /// In any case.
    Always,
    /// Once half of its time is over.
    IfDue,
}

/// A list as it is now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// How many were not on it before.
    pub added: usize,
    /// All that are on it.
    pub serials: BTreeSet<Vec<u8>>,
    /// When it is to be signed anew, in seconds since the Unix epoch.
    pub due_unix_s: i64,
}

impl Office<'_> {
    /// Signs the list anew, if there is one.
    ///
    /// # Errors
    /// [`Error::File`], [`Error::Pki`].
    pub fn renew_list(&self) -> Result<bool, Error> {
        self.list([], Sign::Always).map(|list| list.is_some())
    }

    /// Puts these serial numbers on the list, beside those that are there; none is ever taken off. None where there is no list and
    /// nothing to put on one.
    ///
    /// # Errors
    /// [`Error::File`], [`Error::Pki`]; then the old list stands.
    pub fn list(&self, more: impl IntoIterator<Item = Vec<u8>>, sign: Sign) -> Result<Option<Listed>, Error> {
        // Let go of when it is dropped.
        let _lock = lock(&self.folder)?;
        let known = read(&self.folder)?;
        let until = known.as_ref().map_or(0, |list| list.until_unix_s);
        let number = known.as_ref().map_or(0, |list| list.number);
        let mut revoked = known.map(|list| list.revoked).unwrap_or_default();
        let mut serials: BTreeSet<Vec<u8>> = revoked.iter().map(|serial| plain(serial).to_vec()).collect();
        let before = revoked.len();
        revoked.extend(more.into_iter().filter(|serial| serials.insert(serial.clone())));
        let added = revoked.len() - before;
        if revoked.is_empty() {
            return Ok(None);
        }
        let due_unix_s = due(until);
        if added == 0 && sign == Sign::IfDue && now_unix_s(self.clock) < due_unix_s {
            return Ok(Some(Listed { added, serials, due_unix_s }));
        }
        let span = validity(self.clock, LIST_VALID_SECONDS);
        let pem = self.authority.revocation_list(&revoked, number.saturating_add(1), span)?;
        let path = own_crl(&self.folder);
        folder::replace(&path, &beside(&path), pem.as_bytes()).map_err(file("written", &path))?;
        Ok(Some(Listed { added, serials, due_unix_s: due(span.not_after_unix_s) }))
    }
}

/// From when on a list that ends then is signed anew.
#[must_use]
pub const fn due(until_unix_s: i64) -> i64 {
    until_unix_s.saturating_sub(LIST_VALID_SECONDS / 2)
}

/// What Linux answers where a file system has no such locks: NFS wants the file open for writing (`EBADF`), or has no lock service
/// (`ENOLCK`).
const NO_LOCKS: [i32; 2] = [9, 37];

/// Keeps other writers of the list away until it is dropped. A file system that knows no locks has to do without.
fn lock(folder: &Path) -> Result<File, Error> {
    let path = folder.join(AUTHORITY);
    let opened = File::open(&path).map_err(file("read", &path))?;
    match opened.lock() {
        Err(error) if error.kind() == ErrorKind::Unsupported => Ok(opened),
        Err(error) if error.raw_os_error().is_some_and(|number| NO_LOCKS.contains(&number)) => Ok(opened),
        Err(error) => Err(file("locked", &path)(error)),
        Ok(()) => Ok(opened),
    }
}

/// The list that is in force; none where nothing was ever revoked.
///
/// # Errors
/// [`Error::File`], [`Error::Pki`]: one that cannot be read must not be replaced by one that knows less.
pub fn read(folder: &Path) -> Result<Option<ListFacts>, Error> {
    let path = own_crl(folder);
    match bascule_pki::pem::read(&path) {
        Ok(text) => Ok(Some(inventory::of_list(&text)?)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(file("read", &path)(error)),
    }
}

/// What `revoke` says it did.
#[must_use]
pub fn did(revoked: &Revoked) -> String {
    let did = if revoked.again { "was revoked already" } else { "is revoked" };
    format!("{} {did}", hex(&revoked.serial))
}
