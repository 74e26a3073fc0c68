//! The local key provider: a private key file outside the data folder.
//!
//! The file is one line: `bascule-key-1`, the key as 64 hex digits, and 32 hex digits derived from the key that serve
//! as its checksum and public id.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bascule_model::ambient::Entropy;
use bascule_model::file_mode::is_open_to_all;
use zeroize::Zeroizing;

use crate::cipher::{self, COMMITMENT_BYTES, Subkey, TAG_BYTES};
use crate::erase::erasing;
use crate::error::{DecryptError, Error};
use crate::provider::{KeyContext, KeyProvider, WrappedKey};
use crate::seal::Seal;
use crate::secret::Secret;

const HEAD: &[u8; 14] = b"bascule-key-1 ";
const KEY_DIGITS: usize = 2 * Secret::LEN_BYTES;
const ID_BYTES: usize = 16;
pub(crate) const FILE_BYTES: usize = HEAD.len() + KEY_DIGITS + 1 + 2 * ID_BYTES + 1;
/// The mode of a new key file.
const MODE: u32 = 0o600;
const PERMISSION_BITS: u32 = 0o7777;

const FORMAT: u8 = 1;
const SALT_BYTES: usize = 32;
const WRAPPED_BYTES: usize = 1 + ID_BYTES + SALT_BYTES + COMMITMENT_BYTES + Secret::LEN_BYTES + TAG_BYTES;
const LABEL: &str = "bascule local wrap";

/// The public id of a key in a key file.
pub(crate) type RootKeyId = [u8; ID_BYTES];

/// A provider key from a local file.
pub struct LocalProvider {
    secret: Secret,
    pub(crate) id: RootKeyId,
    entropy: Arc<dyn Entropy>,
}

impl LocalProvider {
    /// Creates a provider from a key in memory.
    #[must_use]
    pub fn new(secret: Secret, entropy: Arc<dyn Entropy>) -> Self {
        let id = id_of(&secret);
        Self { secret, id, entropy }
    }

    /// Reads the key file at `path`, which may be a link.
    ///
    /// # Errors
    /// Fails with [`Error::KeyInsideData`], [`Error::KeyFileExposed`], [`Error::NotAKeyFile`] or [`Error::Io`].
    pub fn load(path: &Path, data_folder: &Path, entropy: Arc<dyn Entropy>) -> Result<Self, Error> {
        let mut file = open_key_file(path, data_folder)?;
        let mut text = Zeroizing::new([0; 2 * FILE_BYTES]);
        let length = read_up_to(&mut file, &mut text[..]).map_err(io_at(path))?;
        let secret = (length < text.len()).then(|| parse(&canonical_line(&text[..length]))).flatten();
        let secret = secret.ok_or_else(|| Error::NotAKeyFile { path: path.to_owned() })?;
        Ok(Self::new(secret, entropy))
    }

    /// Writes `secret` to a new file of mode 0600 and syncs file and folder. It never replaces a file.
    ///
    /// # Errors
    /// Fails if the path is inside the data folder, already exists, or cannot be written.
    pub fn create(
        path: &Path,
        data_folder: &Path,
        secret: Secret,
        seal: &Seal,
        entropy: Arc<dyn Entropy>,
    ) -> Result<Self, Error> {
        let folder = parent(path);
        refuse_inside(&canonical(folder)?, data_folder)?;
        let text = seal.encode(&render(&secret)).map_err(io_at(path))?;
        write_new(path, &text).map_err(io_at(path))?;
        sync_folder(folder)?;
        Ok(Self::new(secret, entropy))
    }

    /// The key's public id, as hex.
    #[must_use]
    pub fn id(&self) -> String {
        hex::encode(self.id)
    }

    /// Returns the raw key, to send to another member over an authenticated connection.
    #[must_use]
    pub const fn secret(&self) -> &Secret {
        &self.secret
    }
}

impl KeyProvider for LocalProvider {
    fn name(&self) -> &'static str {
        "local"
    }

    fn wrap(&self, context: &KeyContext, secret: &Secret) -> Result<WrappedKey, Error> {
        let mut salt = [0; SALT_BYTES];
        self.entropy.fill(&mut salt)?;
        let subkey = Subkey::derive(&self.secret, &salt, LABEL, &self.id)?;
        let mut bytes = Vec::with_capacity(WRAPPED_BYTES);
        bytes.push(FORMAT);
        bytes.extend_from_slice(&self.id);
        bytes.extend_from_slice(&salt);
        bytes.extend_from_slice(subkey.commitment());
        let associated = [&context.encode(), &bytes[..]].concat();
        let start = bytes.len();
        bytes.extend_from_slice(secret.expose());
        // Each wrap uses a new salt and therefore a new subkey, so the counter can always be zero.
        let tag = subkey.encrypt(0, &associated, &mut bytes[start..])?;
        bytes.extend_from_slice(&tag);
        WrappedKey::new(bytes).ok_or(Error::CipherRefused)
    }

    fn unwrap(&self, context: &KeyContext, wrapped: &WrappedKey) -> Result<Secret, Error> {
        let bytes = wrapped.as_bytes();
        match bytes.first() {
            Some(&FORMAT) if bytes.len() == WRAPPED_BYTES => {}
            Some(&FORMAT) | None => return Err(Error::WrongWrap),
            Some(&version) => return Err(DecryptError::UnknownVersion { version }.into()),
        }
        let (clear, encrypted) = bytes.split_at(WRAPPED_BYTES - Secret::LEN_BYTES - TAG_BYTES);
        let (id, rest) = clear[1..].split_at(ID_BYTES);
        if id != self.id {
            return Err(Error::OtherProviderKey { wanted: hex::encode(id), present: self.id() });
        }
        let (salt, commitment) = rest.split_at(SALT_BYTES);
        let subkey = Subkey::derive(&self.secret, salt, LABEL, &self.id)?;
        if !subkey.commits_to(commitment) {
            return Err(Error::WrongWrap);
        }
        let associated = [&context.encode(), clear].concat();
        let opened = subkey.decrypt(0, &associated, encrypted).map_err(|_| Error::WrongWrap)?;
        Secret::from_slice(&opened).ok_or(Error::WrongWrap)
    }
}

impl fmt::Debug for LocalProvider {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Local({})", self.id())
    }
}

/// Opens a key file after checking its place and mode.
pub(crate) fn open_key_file(path: &Path, data_folder: &Path) -> Result<File, Error> {
    let real = canonical(path)?;
    refuse_inside(&real, data_folder)?;
    // Check and read through one handle so that the file cannot be swapped in between.
    let file = File::open(&real).map_err(io_at(path))?;
    let facts = file.metadata().map_err(io_at(path))?;
    if !facts.is_file() {
        return Err(Error::NotAKeyFile { path: path.to_owned() });
    }
    let mode = facts.permissions().mode() & PERMISSION_BITS;
    if is_open_to_all(mode) {
        return Err(Error::KeyFileExposed { path: path.to_owned(), mode });
    }
    Ok(file)
}

/// Returns the id of the key that wrapped `wrapped`.
pub(crate) fn wrapping_id(wrapped: &WrappedKey) -> Option<RootKeyId> {
    wrapped.as_bytes().get(1..)?.first_chunk().copied()
}

/// Replaces a file atomically with one of mode 0600.
pub(crate) fn replace_file(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    fs::rename(stage(path, bytes)?, path).map_err(io_at(path))?;
    sync_folder(parent(path))
}

/// Like [`replace_file`], and then overwrites the old content. Returns whether it could do that.
pub(crate) fn replace_and_erase(path: &Path, bytes: &[u8]) -> Result<bool, Error> {
    let next = stage(path, bytes)?;
    let commit = || fs::rename(&next, path).and_then(|()| File::open(parent(path))?.sync_all());
    erasing(path, commit).map_err(io_at(path))
}

/// Writes the file that is to replace `path`.
fn stage(path: &Path, bytes: &[u8]) -> Result<PathBuf, Error> {
    let mut next = path.as_os_str().to_owned();
    next.push(".next");
    let next = PathBuf::from(next);
    // Remove any temporary file left by a crash; it was never in use.
    if next.symlink_metadata().is_ok_and(|facts| !facts.is_dir()) {
        erasing(&next, || fs::remove_file(&next)).map_err(io_at(&next))?;
    }
    write_new(&next, bytes).map_err(io_at(&next))?;
    Ok(next)
}

/// Returns a file's directory, or `.` for a bare file name.
pub(crate) fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder,
        _ => Path::new("."),
    }
}

/// Creates a file with mode 0600, failing if it exists. Removes the file if the write fails.
pub(crate) fn write_new(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(MODE).open(path)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    if written.is_err() {
        // A partial key file would block every later start. The write error takes precedence over a failed removal.
        let _ = fs::remove_file(path);
    }
    written
}

pub(crate) fn sync_folder(folder: &Path) -> Result<(), Error> {
    File::open(folder).and_then(|handle| handle.sync_all()).map_err(io_at(folder))
}

pub(crate) fn io_at(path: &Path) -> impl FnOnce(io::Error) -> Error + use<> {
    let path = path.to_owned();
    move |source| Error::Io { path, source }
}

/// Reads until the buffer is full or the file ends. Makes no copies, so the caller only needs to zero `buffer`.
pub(crate) fn read_up_to(file: &mut File, buffer: &mut [u8]) -> io::Result<usize> {
    let mut length = 0;
    while length < buffer.len() {
        match file.read(&mut buffer[length..]) {
            Ok(0) => break,
            Ok(more) => length += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(length)
}

pub(crate) fn canonical(path: &Path) -> Result<PathBuf, Error> {
    path.canonicalize().map_err(io_at(path))
}

fn refuse_inside(real: &Path, data_folder: &Path) -> Result<(), Error> {
    let folder = canonical(data_folder)?;
    if real.starts_with(&folder) {
        return Err(Error::KeyInsideData { path: real.to_owned(), folder });
    }
    Ok(())
}

fn id_of(secret: &Secret) -> [u8; ID_BYTES] {
    cipher::MacKey::new(secret).mac("bascule provider key id", &[])
}

pub(crate) fn render(secret: &Secret) -> Zeroizing<Vec<u8>> {
    // Reserve the full size, because a reallocation would leave a copy of the key in memory.
    let mut text = Zeroizing::new(Vec::with_capacity(FILE_BYTES));
    let mut digits = Zeroizing::new([0; KEY_DIGITS]);
    // Cannot fail, because 32 bytes are exactly 64 digits. An unfilled buffer would be rejected on load.
    let _ = hex::encode_to_slice(secret.expose(), &mut digits[..]);
    text.extend_from_slice(HEAD);
    text.extend_from_slice(&digits[..]);
    text.push(b' ');
    text.extend_from_slice(hex::encode(id_of(secret)).as_bytes());
    text.push(b'\n');
    text
}

pub(crate) fn parse(text: &[u8]) -> Option<Secret> {
    let rest = text.strip_prefix(HEAD)?.strip_suffix(b"\n")?;
    let (digits, rest) = rest.split_at_checked(KEY_DIGITS)?;
    let mut key = Zeroizing::new([0; Secret::LEN_BYTES]);
    hex::decode_to_slice(digits, &mut key[..]).ok()?;
    let secret = Secret::new(*key);
    let id = hex::encode(id_of(&secret));
    cipher::equal(rest.strip_prefix(b" ")?, id.as_bytes()).then_some(secret)
}

/// Removes the byte order mark and white space that an editor adds when a key is restored from a copy.
pub(crate) fn canonical_line(text: &[u8]) -> Zeroizing<Vec<u8>> {
    let text = text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text);
    Zeroizing::new([text.trim_ascii(), b"\n"].concat())
}

#[cfg(test)]
mod tests;
