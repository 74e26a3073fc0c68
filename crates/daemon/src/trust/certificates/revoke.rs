//! Maintains the cluster CA's revocation list file on each node. `revoke` adds serial numbers; `renew` and the running
//! node re-sign the list.
//!
//! The file keeps revocations across restarts and passes them from `revoke` to the running node. Writers hold a lock so
//! that concurrent updates are not lost.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use bascule_model::ambient::{Clock, Entropy};
use bascule_pki::authority::Authority;
use bascule_pki::inventory::{self, CrlInfo};
use bascule_pki::revoked::{hex, normalize_serial, parse_serial};

use crate::config::Settings;
use crate::disk::data_dir;
use crate::limits::{LIST_VALID_SECONDS, PEM_LIMIT_BYTES};
use crate::process::error::{Error, file};
use crate::trust::certificates::{AUTHORITY, CertIssuer, now_unix_s, own_crl, read_optional, staging_path, validity};

/// Selects the certificate to revoke.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CertSelector {
    /// The certificate with this serial number, in hexadecimal.
    Serial(String),
    /// The first certificate of this PEM file.
    Certificate(PathBuf),
}

/// The result of revoking a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RevokeOutcome {
    /// The certificate's serial number.
    pub serial: Vec<u8>,
    /// Whether the certificate was already revoked.
    pub again: bool,
}

/// Adds a certificate to this node's revocation list.
///
/// # Errors
/// Fails with [`Error::NotIssued`] if the serial number is invalid or the file has no certificate from the cluster CA,
/// and otherwise with [`Error::File`] or [`Error::Pki`].
pub fn revoke(
    settings: &Settings,
    which: &CertSelector,
    clock: &dyn Clock,
    entropy: &dyn Entropy,
) -> Result<RevokeOutcome, Error> {
    let own = settings.tls.folder.join(AUTHORITY);
    let serial = match which {
        CertSelector::Serial(text) => {
            let refused =
                || Error::NotIssued { why: format!("`{}` is not a hexadecimal serial number", text.escape_default()) };
            parse_serial(text).ok_or_else(refused)?
        }
        CertSelector::Certificate(path) => read_certificate(path, &own)?,
    };
    let issuer = CertIssuer::open(&settings.tls, clock, entropy)?;
    let listed = issuer.update_crl([serial.clone()], SignMode::Always)?;
    Ok(RevokeOutcome { again: listed.is_some_and(|listed| listed.added == 0), serial })
}

/// Returns the serial number of the first certificate in a file. The cluster CA must have issued it.
fn read_certificate(path: &Path, own: &Path) -> Result<Vec<u8>, Error> {
    let refused = |why: &str| Error::NotIssued { why: format!("`{}` {why}", path.display()) };
    let size = fs::metadata(path).map_err(file("read", path))?.len();
    if size > PEM_LIMIT_BYTES {
        return Err(refused("is too large for a certificate"));
    }
    let text = bascule_pki::pem::read(path).map_err(file("read", path))?;
    if inventory::parse_pem(&text)?.is_empty() {
        return Err(refused("contains no certificate"));
    }
    let issuance = inventory::issuance(&text)?;
    let own = bascule_pki::pem::read(own).map_err(file("read", own))?;
    let own = inventory::parse_pem(&own)?;
    if own.iter().all(|facts| facts.subject != issuance.issuer) {
        let own = own.first().map_or("", |facts| facts.subject.as_str());
        let why = format!(
            "was issued by `{}`, not by the cluster CA (`{own}`): revoke it at its issuer, and add the \
             issuer's revocation list to `tls.crls`",
            issuance.issuer.escape_default()
        );
        return Err(refused(&why));
    }
    Ok(issuance.serial)
}

/// When to re-sign a revocation list that has no new entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SignMode {
    /// Always re-sign.
    Always,
    /// Re-sign once half of the list's lifetime has passed.
    IfDue,
}

/// The state of the revocation list after an update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CrlState {
    /// The number of serial numbers added.
    pub added: usize,
    /// All serial numbers on the list.
    pub serials: BTreeSet<Vec<u8>>,
    /// When the list is due to be re-signed, in seconds since the Unix epoch.
    pub due_unix_s: i64,
}

impl CertIssuer<'_> {
    /// Re-signs the revocation list, if it exists.
    ///
    /// # Errors
    /// Fails with [`Error::File`] or [`Error::Pki`].
    pub fn renew_list(&self) -> Result<bool, Error> {
        self.update_crl([], SignMode::Always).map(|list| list.is_some())
    }

    /// Adds serial numbers to the revocation list; entries are never removed. Returns `None` if there is no list and
    /// nothing to add.
    ///
    /// # Errors
    /// Fails with [`Error::File`] or [`Error::Pki`], leaving the old list in place.
    pub fn update_crl(
        &self,
        more: impl IntoIterator<Item = Vec<u8>>,
        sign: SignMode,
    ) -> Result<Option<CrlState>, Error> {
        // The lock is released on drop.
        let _lock = lock(&self.folder)?;
        let known = read(&self.folder)?;
        let until = known.as_ref().map_or(0, |list| list.until_unix_s);
        let number = known.as_ref().map_or(0, |list| list.number);
        let mut revoked = known.map(|list| list.revoked).unwrap_or_default();
        let mut serials: BTreeSet<Vec<u8>> = revoked.iter().map(|serial| normalize_serial(serial).to_vec()).collect();
        let before = revoked.len();
        revoked.extend(more.into_iter().filter(|serial| serials.insert(serial.clone())));
        let added = revoked.len() - before;
        if revoked.is_empty() {
            return Ok(None);
        }
        let due_unix_s = due(until);
        if added == 0 && sign == SignMode::IfDue && now_unix_s(self.clock) < due_unix_s {
            return Ok(Some(CrlState { added, serials, due_unix_s }));
        }
        let span = validity(self.clock, LIST_VALID_SECONDS);
        // Each CA signs the same entries, because with `tls.crls` every CA needs a list.
        let path = own_crl(&self.folder);
        let earlier = read_optional(&path)?;
        // If only the list of an earlier CA is due, its signer has failed before. Another failure must be reported.
        let is_newest_due =
            inventory::parse_crl(&earlier).is_ok_and(|it| now_unix_s(self.clock) >= due(it.until_unix_s));
        let may_keep = added > 0 || sign == SignMode::Always || is_newest_due;
        let sign = |authority: &Authority| match authority.revocation_list(&revoked, number.saturating_add(1), span) {
            Err(error) if may_keep && self.all.can_do_without(authority, &error) => {
                Ok(inventory::crl_of(&earlier, authority.certificate_pem()).unwrap_or_default().to_owned())
            }
            signed => signed,
        };
        // The oldest signs first, so that a retry that fails costs no signature at a signer that works.
        let lists = self.all.valid(now_unix_s(self.clock)).iter().rev().map(sign).collect::<Result<Vec<_>, _>>()?;
        let pem: String = lists.into_iter().rev().collect();
        data_dir::replace(&path, &staging_path(&path), pem.as_bytes()).map_err(file("written", &path))?;
        Ok(Some(CrlState { added, serials, due_unix_s: due(first_expiry(&pem)?) }))
    }
}

/// Returns when the first of the CAs' lists expires.
fn first_expiry(lists: &str) -> Result<i64, Error> {
    Ok(inventory::crl_periods(lists)?.into_iter().map(|(_, until_unix_s)| until_unix_s).min().unwrap_or(0))
}

/// Returns when a list that expires at `until_unix_s` is due to be re-signed.
#[must_use]
pub const fn due(until_unix_s: i64) -> i64 {
    until_unix_s.saturating_sub(LIST_VALID_SECONDS / 2)
}

/// Linux error numbers that mean locking is unavailable: NFS requires the file to be open for writing (`EBADF`) or has
/// no lock service (`ENOLCK`).
const NO_LOCKS: [i32; 2] = [9, 37];

/// Locks out other writers of the list until the returned file is dropped. Continues without a lock if the file system
/// does not support locking.
fn lock(folder: &Path) -> Result<File, Error> {
    let opened = File::open(folder).map_err(file("read", folder))?;
    match opened.lock() {
        Err(error) if error.kind() == ErrorKind::Unsupported => Ok(opened),
        Err(error) if error.raw_os_error().is_some_and(|number| NO_LOCKS.contains(&number)) => Ok(opened),
        Err(error) => Err(file("locked", folder)(error)),
        Ok(()) => Ok(opened),
    }
}

/// Reads the current revocation list, or returns `None` if nothing was ever revoked. The entries are the newest CA's,
/// and the expiry is the earliest of any CA's list.
///
/// # Errors
/// Fails if the list is unreadable or invalid. Treating it as empty would lose revocations on the next write.
pub fn read(folder: &Path) -> Result<Option<CrlInfo>, Error> {
    let path = own_crl(folder);
    match bascule_pki::pem::read(&path) {
        Ok(text) => Ok(Some(CrlInfo { until_unix_s: first_expiry(&text)?, ..inventory::parse_crl(&text)? })),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(file("read", &path)(error)),
    }
}

/// Formats the result line of `basculed revoke`.
#[must_use]
pub fn summary(revoked: &RevokeOutcome) -> String {
    let did = if revoked.again { "was already revoked" } else { "is revoked" };
    format!("{} {did}", hex(&revoked.serial))
}
