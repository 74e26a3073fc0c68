//! The local `keys` file inside the data folder: the at-rest key and the index key, wrapped by the root key.
//!
//! Layout of format 1, in bytes: `bascule keys` (12), format (1), cluster id (16); for each key, its id (16), wrapped
//! length (4, big-endian) and wrapped bytes; then the first 8 bytes of SHA-256 over all preceding bytes.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;

use bascule_model::ambient::{Entropy, NoEntropy};
use bascule_model::id::ClusterId;
use bascule_model::uid::Uid;

use crate::cipher;
use crate::error::{DecryptError, Error};
use crate::limits::NODE_KEYS_LIMIT_BYTES;
use crate::provider::local::{io_at, parent, read_up_to, sync_folder, write_new};
use crate::provider::{KeyContext, KeyProvider, KeyPurpose, WrappedKey};
use crate::secret::{KeyId, Secret};

/// The file's name in the data folder.
pub const FILE_NAME: &str = "keys";

const MAGIC: &[u8; 12] = b"bascule keys";
const FORMAT: u8 = 1;
const CHECK_BYTES: usize = 8;

/// The keys that a node needs to read its own disk.
#[derive(Debug)]
pub struct NodeKeys {
    /// Encrypts rows and log records.
    pub at_rest: Secret,
    /// Computes MACs of names, ordering keys and tokens.
    pub index: Secret,
}

impl NodeKeys {
    /// Generates new keys for `init`.
    ///
    /// # Errors
    /// Fails if no random bytes are available.
    pub fn generate(entropy: &dyn Entropy) -> Result<Self, NoEntropy> {
        Ok(Self { at_rest: Secret::generate(entropy)?, index: Secret::generate(entropy)? })
    }

    /// Wraps the keys with `root`, then writes and syncs the `keys` file in `data_folder`. Never overwrites a file.
    ///
    /// # Errors
    /// Fails if the file exists or cannot be written, or if wrapping fails.
    pub fn create(
        &self,
        data_folder: &Path,
        cluster: ClusterId,
        root: &dyn KeyProvider,
        entropy: &dyn Entropy,
    ) -> Result<(), Error> {
        let path = data_folder.join(FILE_NAME);
        write_new(&path, &self.render(cluster, root, entropy)?).map_err(io_at(&path))?;
        sync_folder(data_folder)
    }

    /// Atomically replaces the `keys` file with the same keys wrapped by another root key.
    ///
    /// # Errors
    /// Fails on an I/O or provider error. The file is never left partly written.
    pub fn rewrap(
        &self,
        data_folder: &Path,
        cluster: ClusterId,
        root: &dyn KeyProvider,
        entropy: &dyn Entropy,
    ) -> Result<(), Error> {
        let path = data_folder.join(FILE_NAME);
        let next = data_folder.join(format!("{FILE_NAME}.next"));
        let bytes = self.render(cluster, root, entropy)?;
        // Remove any temporary file left by a crash; it was never in use.
        match fs::remove_file(&next) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(io_at(&next)(error)),
            _ => {}
        }
        write_new(&next, &bytes).map_err(io_at(&next))?;
        fs::rename(&next, &path).map_err(io_at(&path))?;
        sync_folder(parent(&path))
    }

    /// Reads the `keys` file of `data_folder`.
    ///
    /// # Errors
    /// Fails with [`Error::NotAKeyFile`] if the file is corrupt or belongs to another cluster, or on an I/O or provider
    /// error.
    pub fn load(data_folder: &Path, cluster: ClusterId, root: &dyn KeyProvider) -> Result<Self, Error> {
        let path = data_folder.join(FILE_NAME);
        let mut buffer = vec![0; NODE_KEYS_LIMIT_BYTES + 1];
        let length = File::open(&path).and_then(|mut file| read_up_to(&mut file, &mut buffer)).map_err(io_at(&path))?;
        let parsed = parse(&buffer[..length], cluster)?.ok_or(Error::NotAKeyFile { path })?;
        let [(at_rest, at_rest_form), (index, index_form)] = parsed;
        Ok(Self {
            at_rest: root.unwrap(&context(cluster, at_rest, KeyPurpose::AtRest), &at_rest_form)?,
            index: root.unwrap(&context(cluster, index, KeyPurpose::Index), &index_form)?,
        })
    }

    fn render(&self, cluster: ClusterId, root: &dyn KeyProvider, entropy: &dyn Entropy) -> Result<Vec<u8>, Error> {
        let mut bytes = MAGIC.to_vec();
        bytes.push(FORMAT);
        bytes.extend_from_slice(&cluster.0);
        for (secret, purpose) in [(&self.at_rest, KeyPurpose::AtRest), (&self.index, KeyPurpose::Index)] {
            let id = KeyId::generate(entropy)?;
            let wrapped = root.wrap(&context(cluster, id, purpose), secret)?;
            let length = u32::try_from(wrapped.as_bytes().len()).map_err(|_| Error::CipherRefused)?;
            bytes.extend_from_slice(id.as_bytes());
            bytes.extend_from_slice(&length.to_be_bytes());
            bytes.extend_from_slice(wrapped.as_bytes());
        }
        bytes.extend_from_slice(&check(&bytes));
        Ok(bytes)
    }
}

const fn context(cluster: ClusterId, key: KeyId, purpose: KeyPurpose) -> KeyContext {
    KeyContext { cluster, owner: Uid(0), key, purpose }
}

fn check(bytes: &[u8]) -> [u8; CHECK_BYTES] {
    let whole = cipher::digest("bascule keys file", &[bytes]);
    let mut first = [0; CHECK_BYTES];
    first.copy_from_slice(&whole[..CHECK_BYTES]);
    first
}

type WrappedEntry = (KeyId, WrappedKey);

/// Parses the at-rest and index keys. Returns `None` for a corrupt file and an error for an unknown format.
fn parse(bytes: &[u8], cluster: ClusterId) -> Result<Option<[WrappedEntry; 2]>, Error> {
    let Some((format, _)) = bytes.strip_prefix(MAGIC).and_then(|rest| rest.split_first()) else {
        return Ok(None);
    };
    if *format != FORMAT {
        return Err(DecryptError::UnknownVersion { version: *format }.into());
    }
    Ok(parse_first(bytes, cluster))
}

fn parse_first(bytes: &[u8], cluster: ClusterId) -> Option<[WrappedEntry; 2]> {
    let (body, sum) = bytes.split_last_chunk::<CHECK_BYTES>()?;
    if check(body) != *sum {
        return None;
    }
    let rest = body.get(MAGIC.len() + 1..)?.strip_prefix(&cluster.0)?;
    let (at_rest, rest) = entry(rest)?;
    let (index, rest) = entry(rest)?;
    rest.is_empty().then_some([at_rest, index])
}

fn entry(bytes: &[u8]) -> Option<(WrappedEntry, &[u8])> {
    let (id, rest) = bytes.split_first_chunk::<{ KeyId::LEN_BYTES }>()?;
    let (length, rest) = rest.split_first_chunk::<4>()?;
    let (form, rest) = rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
    Some(((KeyId::from_slice(id)?, WrappedKey::new(form.to_vec())?), rest))
}

#[cfg(test)]
mod tests;
