//! The local `keys` file inside the data folder: the at-rest key and the index key, wrapped by the root key.
//!
//! Layout of format 1, in bytes: `bascule keys` (12), format (1), cluster id (16); for each key, its id (16), wrapped
//! length (4, big-endian) and wrapped bytes; then the first 8 bytes of SHA-256 over all preceding bytes.
//!
//! Each rotation of the root key adds a *generation*: a random key for rows, session tokens and handles. The file then
//! has format 2, which adds before the checksum: the first root key's id (16), the active and the oldest accepted
//! generation (2 each), and for each later generation its root key's id (16) and its key, laid out as above. The newest
//! root key wraps all keys, so an earlier root key alone opens nothing.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use bascule_model::ambient::{Entropy, NoEntropy};
use bascule_model::id::ClusterId;
use bascule_model::uid::Uid;

use crate::at_rest::AtRestCipher;
use crate::cipher;
use crate::error::{DecryptError, Error};
use crate::limits::{NODE_KEYS_LIMIT_BYTES, ROOT_KEYS_LIMIT_KEYS};
use crate::provider::local::{
    LocalProvider, RootKeyId, io_at, read_up_to, replace_file, sync_folder, wrapping_id, write_new,
};
use crate::provider::{KeyContext, KeyProvider, KeyPurpose, WrappedKey};
use crate::root_keys::RootKeys;
use crate::secret::{KeyId, KeySet, Secret};

/// The file's name in the data folder.
pub const FILE_NAME: &str = "keys";

const MAGIC: &[u8; 12] = b"bascule keys";
const FORMAT: u8 = 1;
const ROTATED_FORMAT: u8 = 2;
const CHECK_BYTES: usize = 8;

/// The keys that a node needs to read its own disk.
#[derive(Debug)]
pub struct NodeKeys {
    /// The first key for rows and log records. [`NodeKeys::cipher`] has the later ones too.
    pub at_rest: Secret,
    /// Computes MACs of names, ordering keys and tokens.
    pub index: Secret,
    generations: Generations<Secret>,
}

/// What rotations have added. The original keys are generation 0.
#[derive(Debug)]
struct Generations<K> {
    first_root: RootKeyId,
    later: Vec<(RootKeyId, K)>,
    active: u16,
    /// Session tokens and handles of earlier generations are refused.
    oldest_accepted: u16,
}

impl<K> Generations<K> {
    const fn first(first_root: RootKeyId) -> Self {
        Self { first_root, later: Vec::new(), active: 0, oldest_accepted: 0 }
    }

    /// Binds the two numbers to the keys, so that editing the file cannot bring an earlier generation back into use.
    fn context(&self, cluster: ClusterId, key: KeyId) -> KeyContext {
        let owner = Uid((u64::from(self.active) << 16) | u64::from(self.oldest_accepted));
        KeyContext { owner, ..context(cluster, key, KeyPurpose::AtRest) }
    }
}

impl NodeKeys {
    /// Generates new keys for `init`.
    ///
    /// # Errors
    /// Fails if no random bytes are available.
    pub fn generate(entropy: &dyn Entropy) -> Result<Self, NoEntropy> {
        let generations = Generations::first(RootKeyId::default());
        Ok(Self { at_rest: Secret::generate(entropy)?, index: Secret::generate(entropy)?, generations })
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
        replace_file(&data_folder.join(FILE_NAME), &self.render(cluster, root, entropy)?)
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
        let ([(at_rest, at_rest_form), (index, index_form)], wrapped) = parsed;
        let mut later = Vec::new();
        for (root_id, (id, form)) in &wrapped.later {
            later.push((*root_id, root.unwrap(&wrapped.context(cluster, *id), form)?));
        }
        let Generations { first_root, active, oldest_accepted, .. } = wrapped;
        Ok(Self {
            at_rest: root.unwrap(&context(cluster, at_rest, KeyPurpose::AtRest), &at_rest_form)?,
            index: root.unwrap(&context(cluster, index, KeyPurpose::Index), &index_form)?,
            generations: Generations { first_root, later, active, oldest_accepted },
        })
    }

    /// Returns a cipher that reads the rows of all generations and writes with the active one.
    ///
    /// # Errors
    /// Fails if no random bytes are available.
    pub fn cipher(&self, cluster: ClusterId, entropy: Arc<dyn Entropy>) -> Result<AtRestCipher, NoEntropy> {
        let cipher = AtRestCipher::start(cluster, Secret::new(*self.at_rest.expose()), entropy)?;
        cipher.set_keys(self.at_rest_keys())?;
        Ok(cipher)
    }

    /// Generates the key of a new generation, wrapped by its root key.
    ///
    /// # Errors
    /// Fails if no random bytes are available.
    pub fn new_generation(cluster: ClusterId, root: &LocalProvider, entropy: &dyn Entropy) -> Result<Vec<u8>, Error> {
        let context = context(cluster, KeyId::generate(entropy)?, KeyPurpose::AtRest);
        render_entry(&context, &Secret::generate(entropy)?, root)
    }

    /// Adds the output of [`NodeKeys::new_generation`] for reading only. Adding it again changes nothing.
    ///
    /// # Errors
    /// Fails if `root` does not unwrap it.
    pub fn add_generation(&mut self, cluster: ClusterId, root: &LocalProvider, wrapped: &[u8]) -> Result<(), Error> {
        let ((id, form), _) = entry(wrapped).ok_or(Error::WrongWrap)?;
        let secret = root.unwrap(&context(cluster, id, KeyPurpose::AtRest), &form)?;
        if !self.root_ids().contains(&root.id) {
            // A generation that never became active is from an abandoned rotation, and other nodes may lack its root key.
            self.generations.later.truncate(usize::from(self.generations.active));
            // The root key file can shrink, so its limit does not bound this one.
            if self.generations.later.len() + 1 >= ROOT_KEYS_LIMIT_KEYS {
                return Err(Error::TooManyRootKeys { limit_keys: ROOT_KEYS_LIMIT_KEYS });
            }
            self.generations.later.push((root.id, secret));
        }
        Ok(())
    }

    /// Makes the newest generation the one that encrypts. Every node must have it first.
    pub const fn activate_newest(&mut self) {
        self.generations.active = self.generations.later.len() as u16;
    }

    /// Stops accepting the session tokens and handles of earlier generations.
    pub const fn retire_earlier(&mut self) {
        self.generations.oldest_accepted = self.generations.active;
    }

    /// Stops requiring the root keys before the active one. No data key may need them any more.
    pub fn release_earlier_roots(&mut self) {
        let active = self.active_root();
        let Generations { first_root, later, active: count, .. } = &mut self.generations;
        *first_root = active;
        later.iter_mut().take(usize::from(*count)).for_each(|(root, _)| *root = active);
    }

    /// Whether session tokens and handles of earlier generations are still accepted.
    #[must_use]
    pub const fn accepts_earlier(&self) -> bool {
        self.generations.oldest_accepted < self.generations.active
    }

    /// Checks that `root` has the root key of every generation, and returns the newest of them.
    ///
    /// # Errors
    /// Fails with [`Error::MissingRootKey`].
    pub fn check_root_keys(&self, root: &RootKeys) -> Result<Arc<LocalProvider>, Error> {
        let first = root.get(self.generations.first_root)?;
        self.generations.later.iter().try_fold(first, |_, (id, _)| root.get(*id))
    }

    pub(crate) fn active_root(&self) -> RootKeyId {
        self.root_ids()[usize::from(self.generations.active)]
    }

    pub(crate) fn at_rest_keys(&self) -> KeySet<&Secret> {
        self.key_set(&self.at_rest, 0)
    }

    /// The secrets from which the keys of session tokens and handles are derived.
    pub(crate) fn token_keys(&self) -> KeySet<&Secret> {
        self.key_set(&self.index, self.generations.oldest_accepted)
    }

    pub(crate) fn root_ids(&self) -> Vec<RootKeyId> {
        std::iter::once(self.generations.first_root).chain(self.generations.later.iter().map(|(id, _)| *id)).collect()
    }

    fn key_set<'a>(&'a self, first: &'a Secret, oldest: u16) -> KeySet<&'a Secret> {
        let all = std::iter::once(first).chain(self.generations.later.iter().map(|(_, secret)| secret));
        let mut others: Vec<&Secret> = all.skip(usize::from(oldest)).collect();
        let active = others.remove(usize::from(self.generations.active - oldest));
        others.reverse();
        KeySet { active, others }
    }

    fn render(&self, cluster: ClusterId, root: &dyn KeyProvider, entropy: &dyn Entropy) -> Result<Vec<u8>, Error> {
        let Generations { first_root, later, active, oldest_accepted } = &self.generations;
        let mut bytes = MAGIC.to_vec();
        bytes.push(if later.is_empty() { FORMAT } else { ROTATED_FORMAT });
        bytes.extend_from_slice(&cluster.0);
        for (secret, purpose) in [(&self.at_rest, KeyPurpose::AtRest), (&self.index, KeyPurpose::Index)] {
            bytes.extend(render_entry(&context(cluster, KeyId::generate(entropy)?, purpose), secret, root)?);
        }
        if !later.is_empty() {
            bytes.extend([&first_root[..], &active.to_be_bytes(), &oldest_accepted.to_be_bytes()].concat());
        }
        for (root_id, secret) in later {
            bytes.extend_from_slice(root_id);
            bytes.extend(render_entry(&self.generations.context(cluster, KeyId::generate(entropy)?), secret, root)?);
        }
        bytes.extend_from_slice(&check(&bytes));
        Ok(bytes)
    }
}

/// Whether the contents of a `keys` file have their checksum.
#[must_use]
pub fn has_valid_checksum(bytes: &[u8]) -> bool {
    bytes.split_last_chunk::<CHECK_BYTES>().is_some_and(|(body, sum)| check(body) == *sum)
}

/// Rewrites the contents of an intact file of format 1 in format 2, with the same keys. Returns `None` for any other.
#[must_use]
pub fn in_second_format(bytes: &[u8], cluster: ClusterId) -> Option<Vec<u8>> {
    let (_, generations) = parse(bytes, cluster).ok()?.filter(|_| bytes.get(MAGIC.len()) == Some(&FORMAT))?;
    let entries = bytes.get(MAGIC.len() + 1..bytes.len() - CHECK_BYTES)?;
    let mut rewritten = [&MAGIC[..], &[ROTATED_FORMAT], entries, &generations.first_root[..], &[0; 4]].concat();
    rewritten.extend_from_slice(&check(&rewritten));
    Some(rewritten)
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
type WrappedKeys = ([WrappedEntry; 2], Generations<WrappedEntry>);

/// Parses the file. Returns `None` for a corrupt file and an error for an unknown format.
fn parse(bytes: &[u8], cluster: ClusterId) -> Result<Option<WrappedKeys>, Error> {
    let Some((format, _)) = bytes.strip_prefix(MAGIC).and_then(|rest| rest.split_first()) else {
        return Ok(None);
    };
    if ![FORMAT, ROTATED_FORMAT].contains(format) {
        return Err(DecryptError::UnknownVersion { version: *format }.into());
    }
    Ok(parse_known(bytes, cluster, *format))
}

fn parse_known(bytes: &[u8], cluster: ClusterId, format: u8) -> Option<WrappedKeys> {
    let (body, sum) = bytes.split_last_chunk::<CHECK_BYTES>()?;
    if check(body) != *sum {
        return None;
    }
    let rest = body.get(MAGIC.len() + 1..)?.strip_prefix(&cluster.0)?;
    let (at_rest, rest) = entry(rest)?;
    let (index, rest) = entry(rest)?;
    let generations = match format {
        FORMAT => Generations::first(wrapping_id(&at_rest.1).filter(|_| rest.is_empty())?),
        _ => parse_generations(rest)?,
    };
    Some(([at_rest, index], generations))
}

fn parse_generations(bytes: &[u8]) -> Option<Generations<WrappedEntry>> {
    let (first_root, rest) = bytes.split_first_chunk()?;
    let (active, rest) = rest.split_first_chunk()?;
    let (oldest_accepted, mut rest) = rest.split_first_chunk()?;
    let (active, oldest_accepted) = (u16::from_be_bytes(*active), u16::from_be_bytes(*oldest_accepted));
    let mut later = Vec::new();
    while !rest.is_empty() {
        let (root, tail) = rest.split_first_chunk()?;
        let (key, tail) = entry(tail)?;
        later.push((*root, key));
        rest = tail;
    }
    let is_valid = oldest_accepted <= active && usize::from(active) <= later.len();
    is_valid.then_some(Generations { first_root: *first_root, later, active, oldest_accepted })
}

fn render_entry(context: &KeyContext, secret: &Secret, root: &dyn KeyProvider) -> Result<Vec<u8>, Error> {
    let wrapped = root.wrap(context, secret)?;
    let length = u32::try_from(wrapped.as_bytes().len()).map_err(|_| Error::CipherRefused)?;
    Ok([&context.key.as_bytes()[..], &length.to_be_bytes(), wrapped.as_bytes()].concat())
}

fn entry(bytes: &[u8]) -> Option<(WrappedEntry, &[u8])> {
    let (id, rest) = bytes.split_first_chunk::<{ KeyId::LEN_BYTES }>()?;
    let (length, rest) = rest.split_first_chunk::<4>()?;
    let (form, rest) = rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
    Some(((KeyId::from_slice(id)?, WrappedKey::new(form.to_vec())?), rest))
}

#[cfg(test)]
mod tests;
