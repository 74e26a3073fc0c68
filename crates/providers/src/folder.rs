//! A node's folder of key files. Every call blocks.
//!
//! `NAME.key` is one line: `bascule-secret-1`, the content in hexadecimal, and a checksum of name and content. The empty
//! file `NAME.destroyed` replaces it permanently, so that no old copy is accepted again.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use parking_lot::{Mutex, MutexGuard};
use zeroize::Zeroizing;

use bascule_keyring::key_store::SecretBytes;
use bascule_keyring::seal::Seal;
use bascule_keyring::signature::{constant_time_eq, hmac_sha256};
use bascule_model::text::BOM;

use crate::credentials::read_private;
use crate::limits::{KEY_FILE_LIMIT_BYTES, NAME_LIMIT_BYTES};

const HEAD: &str = "bascule-secret-1 ";
const KEY: &str = "key";
const DESTROYED: &str = "destroyed";
const PARTIAL: &str = "partial";

/// The names in a folder, each with whether it is destroyed.
pub(crate) type Listing = BTreeMap<String, bool>;

/// The folder `keys.folder`. It is created by the first write.
#[derive(Debug)]
pub struct KeyFolder {
    path: PathBuf,
    seal: Seal,
    /// Keeps a write from finishing after the same name was erased.
    changing: Mutex<()>,
}

pub(crate) fn is_valid_name(name: &str) -> bool {
    (1..=NAME_LIMIT_BYTES).contains(&name.len())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

/// Whether a file looks like one of this folder's, without a seal.
#[must_use]
pub fn is_plain_key(file: &[u8]) -> bool {
    file.windows(HEAD.len()).any(|start| start == HEAD.as_bytes())
}

impl KeyFolder {
    /// Does not access the folder.
    #[must_use]
    pub fn new(path: PathBuf, seal: Seal) -> Self {
        Self { path, seal, changing: Mutex::new(()) }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Keeps other threads from writing or erasing a file.
    pub fn lock(&self) -> MutexGuard<'_, ()> {
        self.changing.lock()
    }

    /// Returns a file's content, or `None` if it is missing or destroyed.
    ///
    /// # Errors
    /// Fails if the file is unreadable or open to all users, or with [`ErrorKind::InvalidData`] if it is damaged.
    pub fn read(&self, name: &str) -> io::Result<Option<SecretBytes>> {
        if self.is_destroyed(name)? {
            return Ok(None);
        }
        let damaged = || io::Error::new(ErrorKind::InvalidData, "it is damaged");
        let text = read_private(&self.file(name, KEY)?).and_then(|stored| self.seal.decode(stored.as_bytes()));
        let content = text.and_then(|text| parse(name, &text).ok_or_else(damaged));
        unless_missing(content).map_err(|error| io::Error::new(error.kind(), format!("`{name}.{KEY}`: {error}")))
    }

    /// Like [`Self::read`], but treats a damaged file as missing, so that another member's copy replaces it.
    pub(crate) fn read_intact(&self, name: &str) -> io::Result<Option<SecretBytes>> {
        match self.read(name) {
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                tracing::warn!(%error, "ignoring a damaged key file");
                Ok(None)
            }
            other => other,
        }
    }

    pub(crate) fn is_destroyed(&self, name: &str) -> io::Result<bool> {
        self.file(name, DESTROYED)?.try_exists()
    }

    /// Writes and syncs a file.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the name is destroyed or has other content.
    pub fn write(&self, name: &str, content: &[u8]) -> io::Result<()> {
        if !(1..=KEY_FILE_LIMIT_BYTES).contains(&content.len()) {
            return Err(io::Error::other(format!(
                "`{name}` has {} bytes, but must have 1 to {KEY_FILE_LIMIT_BYTES}",
                content.len()
            )));
        }
        let _changing = self.changing.lock();
        if self.is_destroyed(name)? {
            return Err(io::Error::other(format!("`{name}` was destroyed")));
        }
        match self.read_intact(name)? {
            Some(present) if constant_time_eq(&present, content) => {}
            Some(_) => return Err(io::Error::other(format!("`{name}` exists with other content"))),
            None => {
                let digits = Zeroizing::new(hex::encode(content));
                let line = Zeroizing::new([HEAD, digits.as_str(), " ", &checksum(name, content), "\n"].concat());
                let partial = self.file(name, PARTIAL)?;
                self.create(&partial, &self.seal.encode(line.as_bytes())?)?;
                fs::rename(partial, self.file(name, KEY)?)?;
            }
        }
        sync(&self.path)
    }

    /// Marks a name as destroyed, then overwrites and removes its file.
    ///
    /// # Errors
    /// Fails on an I/O error. The call can be repeated.
    pub fn erase(&self, name: &str) -> io::Result<()> {
        let _changing = self.changing.lock();
        if !self.is_destroyed(name)? {
            self.create(&self.file(name, DESTROYED)?, b"")?;
        }
        sync(&self.path)?;
        for path in [self.file(name, KEY)?, self.file(name, PARTIAL)?] {
            // A read-only file cannot be overwritten, but must still be removed.
            if let Ok(mut file) = OpenOptions::new().write(true).open(&path) {
                io::copy(&mut io::repeat(0).take(file.metadata()?.len()), &mut file)?;
                file.sync_all()?;
            }
            unless_missing(fs::remove_file(path))?;
        }
        sync(&self.path)
    }

    /// Lists the names. Erases any file of a destroyed name, which a crash or a restored copy may have left.
    pub(crate) fn scan(&self) -> io::Result<Listing> {
        let mut listing = Listing::new();
        for entry in unless_missing(fs::read_dir(&self.path))?.into_iter().flatten() {
            let file = entry?.file_name();
            let Some((name, kind @ (KEY | DESTROYED))) = file.to_str().and_then(|file| file.split_once('.')) else {
                continue;
            };
            if is_valid_name(name)
                && listing.insert(name.to_owned(), kind == DESTROYED).is_some()
                && self.is_destroyed(name)?
            {
                self.erase(name)?;
                listing.insert(name.to_owned(), true);
            }
        }
        Ok(listing)
    }

    fn file(&self, name: &str, extension: &str) -> io::Result<PathBuf> {
        if !is_valid_name(name) {
            return Err(io::Error::other(format!(
                "a key file's name has 1 to {NAME_LIMIT_BYTES} lowercase letters, digits and hyphens"
            )));
        }
        Ok(self.path.join(format!("{name}.{extension}")))
    }

    fn create(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        if !self.path.is_dir() {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.path)?;
            sync(&self.path.join(".."))?;
        }
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        file.write_all(bytes)?;
        file.sync_all()
    }
}

/// Returns the file of a local key's version, whose reference is `ACCOUNT/NAME`.
#[must_use]
pub fn key_file(folder: &Path, reference: &str) -> Option<PathBuf> {
    let (_, name) = reference.split_once('/')?;
    is_valid_name(name).then(|| folder.join(format!("{name}.{KEY}")))
}

fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

fn checksum(name: &str, content: &[u8]) -> String {
    hex::encode(&hmac_sha256(name.as_bytes(), content)[..16])
}

fn parse(name: &str, line: &[u8]) -> Option<SecretBytes> {
    let line = str::from_utf8(line).ok()?.trim_start_matches(BOM).trim();
    let (digits, sum) = line.strip_prefix(HEAD)?.split_once(' ')?;
    let mut content = Zeroizing::new(vec![0; digits.len() / 2]);
    hex::decode_to_slice(digits, &mut content).ok()?;
    (checksum(name, &content) == sum).then_some(content)
}
