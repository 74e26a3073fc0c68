//! The root key file, which has one key per line, oldest first. A rotation appends a line, so the newest copy of the file
//! opens everything that the cluster has written, until an operator destroys the earlier keys.

use std::path::Path;
use std::sync::Arc;

use bascule_model::ambient::Entropy;
use parking_lot::RwLock;
use zeroize::Zeroizing;

use crate::error::Error;
use crate::limits::ROOT_KEYS_LIMIT_KEYS;
use crate::node_keys::NodeKeys;
use crate::provider::local::{self, FILE_BYTES, LocalProvider, RootKeyId, io_at};
use crate::provider::{KeyContext, KeyProvider, WrappedKey};
use crate::seal::Seal;
use crate::secret::Secret;

/// Leaves room for the white space that an editor may add.
const FILE_LIMIT_BYTES: usize = 2 * FILE_BYTES * ROOT_KEYS_LIMIT_KEYS;
/// A sealed file has a header, and is in hexadecimal.
const SEALED_LIMIT_BYTES: usize = 3 * FILE_LIMIT_BYTES;

/// A cluster's root keys. The active key wraps; any key unwraps. After loading, the last key is the active one.
#[derive(Debug)]
pub struct RootKeys(RwLock<RootKeyList>);

#[derive(Debug, Clone)]
struct RootKeyList {
    all: Vec<Arc<LocalProvider>>,
    active: Arc<LocalProvider>,
}

impl RootKeyList {
    fn find(&self, id: RootKeyId) -> Option<&Arc<LocalProvider>> {
        self.all.iter().find(|key| key.id == id)
    }
}

impl RootKeys {
    /// Creates a list of one key.
    #[must_use]
    pub fn new(secret: Secret, entropy: Arc<dyn Entropy>) -> Self {
        let active = Arc::new(LocalProvider::new(secret, entropy));
        Self(RwLock::new(RootKeyList { all: vec![Arc::clone(&active)], active }))
    }

    /// Reads the file at `path`, which may be a link.
    ///
    /// # Errors
    /// Fails like [`LocalProvider::load`].
    pub fn load(path: &Path, data_folder: &Path, seal: &Seal, entropy: Arc<dyn Entropy>) -> Result<Self, Error> {
        let mut file = local::open_key_file(path, data_folder)?;
        let mut text = Zeroizing::new(vec![0; SEALED_LIMIT_BYTES + 1]);
        let length = local::read_up_to(&mut file, &mut text).map_err(io_at(path))?;
        let text = seal.decode(&text[..length]).map_err(io_at(path))?;
        Self::parse(&text, entropy).ok_or_else(|| Error::NotAKeyFile { path: path.to_owned() })
    }

    /// Parses a file's content. Returns `None` if it is too large, has no key, or has a damaged line.
    #[must_use]
    pub fn parse(text: &[u8], entropy: Arc<dyn Entropy>) -> Option<Self> {
        if text.len() > FILE_LIMIT_BYTES {
            return None;
        }
        let lines = text.split(|byte| matches!(byte, b'\n' | b'\r')).map(local::canonical_line);
        let mut all = Vec::new();
        for line in lines.filter(|line| !line.trim_ascii().is_empty()) {
            all.push(Arc::new(LocalProvider::new(local::parse(&line)?, Arc::clone(&entropy))));
        }
        let active = Arc::clone(all.last()?);
        Some(Self(RwLock::new(RootKeyList { all, active })))
    }

    /// Returns the file's content. Never log it.
    #[must_use]
    pub fn text(&self) -> Zeroizing<Vec<u8>> {
        let list = self.0.read();
        let mut text = Zeroizing::new(Vec::with_capacity(list.all.len() * FILE_BYTES));
        list.all.iter().for_each(|key| text.extend_from_slice(&local::render(key.secret())));
        text
    }

    /// Returns the raw keys, oldest first. Unlike the text, they always fit into a backup's header. Never log them.
    #[must_use]
    pub fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(self.0.read().all.iter().map(|key| &key.secret().expose()[..]).collect::<Vec<_>>().concat())
    }

    /// Parses the output of [`Self::to_bytes`].
    #[must_use]
    pub fn from_bytes(bytes: &[u8], entropy: &Arc<dyn Entropy>) -> Option<Self> {
        let key = |bytes| Some(Arc::new(LocalProvider::new(Secret::from_slice(bytes)?, Arc::clone(entropy))));
        let all: Vec<_> = bytes.chunks(Secret::LEN_BYTES).map(key).collect::<Option<_>>()?;
        let active = Arc::clone(all.last()?);
        Some(Self(RwLock::new(RootKeyList { all, active })))
    }

    /// Returns the id of the root key that wrapped a key, as hex.
    #[must_use]
    pub fn wrapping_id(wrapped: &[u8]) -> Option<String> {
        local::wrapping_id(&WrappedKey::new(wrapped.to_vec())?).map(hex::encode)
    }

    /// Returns the active key.
    #[must_use]
    pub fn active(&self) -> Arc<LocalProvider> {
        Arc::clone(&self.0.read().active)
    }

    /// Returns the last key. During a rotation, other nodes may use it before it is active here.
    #[must_use]
    pub fn newest(&self) -> Arc<LocalProvider> {
        let list = self.0.read();
        Arc::clone(list.all.last().unwrap_or(&list.active))
    }

    /// Returns the active key's public id, as hex. It is the last word of the key's line.
    #[must_use]
    pub fn id(&self) -> String {
        self.active().id()
    }

    /// Writes the keys to a new file of mode 0600.
    ///
    /// # Errors
    /// Fails if the file exists or cannot be written.
    pub fn store(&self, path: &Path, seal: &Seal) -> Result<(), Error> {
        seal.encode(&self.text()).and_then(|text| local::write_new(path, &text)).map_err(io_at(path))?;
        local::sync_folder(local::parent(path))
    }

    /// Adds `key` to the file that these keys were loaded from. Writes nothing if the file already has it.
    ///
    /// # Errors
    /// Fails if the file is full or cannot be replaced. It is never left partly written.
    pub fn append(self, key: Arc<LocalProvider>, path: &Path, seal: &Seal) -> Result<Self, Error> {
        if self.0.read().find(key.id).is_some() {
            // An operator's edit may not be on disk yet. Some read-only file systems refuse to sync.
            let _ = std::fs::File::open(path).and_then(|file| file.sync_all());
            let _ = local::sync_folder(local::parent(&local::canonical(path)?));
            return Ok(self);
        }
        if self.0.read().all.len() >= ROOT_KEYS_LIMIT_KEYS {
            return Err(Error::TooManyRootKeys { limit_keys: ROOT_KEYS_LIMIT_KEYS });
        }
        self.0.write().all.push(key);
        self.replace(path, seal)?;
        Ok(self)
    }

    /// Removes the keys that `keys` does not require from the file that these keys were loaded from. Writes nothing if
    /// the file has no others. Returns `false` if the file's old content could not be overwritten.
    ///
    /// # Errors
    /// Fails if the file lacks a required key or cannot be replaced. It is never left partly written.
    pub fn keep_required(self, keys: &NodeKeys, path: &Path, seal: &Seal) -> Result<bool, Error> {
        keys.check_root_keys(&self)?;
        let (required, count) = (keys.root_ids(), self.ids().len());
        self.0.write().all.retain(|key| required.contains(&key.id));
        if self.ids().len() == count {
            return Ok(true);
        }
        self.replace(path, seal)
    }

    /// Every earlier version of the file holds keys that may be destroyed later, so none is left on the disk.
    fn replace(&self, path: &Path, seal: &Seal) -> Result<bool, Error> {
        local::replace_and_erase(&local::canonical(path)?, &seal.encode(&self.text()).map_err(io_at(path))?)
    }

    /// Returns the public ids of all keys, oldest first, as hex.
    #[must_use]
    pub fn ids(&self) -> Vec<String> {
        self.0.read().all.iter().map(|key| key.id()).collect()
    }

    pub(crate) fn oldest(&self) -> Arc<LocalProvider> {
        let list = self.0.read();
        Arc::clone(list.all.first().unwrap_or(&list.active))
    }

    pub(crate) fn get(&self, id: RootKeyId) -> Result<Arc<LocalProvider>, Error> {
        self.0.read().find(id).cloned().ok_or_else(|| Error::MissingRootKey { id: hex::encode(id) })
    }

    /// Takes over the keys of `other`, which may be `self`.
    pub(crate) fn set(&self, other: &Self, active: RootKeyId) -> Result<(), Error> {
        let active = other.get(active)?;
        let all = other.0.read().all.clone();
        *self.0.write() = RootKeyList { all, active };
        Ok(())
    }
}

impl KeyProvider for RootKeys {
    fn name(&self) -> &'static str {
        "local"
    }

    fn wrap(&self, context: &KeyContext, secret: &Secret) -> Result<WrappedKey, Error> {
        self.active().wrap(context, secret)
    }

    fn unwrap(&self, context: &KeyContext, wrapped: &WrappedKey) -> Result<Secret, Error> {
        let list = self.0.read();
        // If no key has the id, the active key reports which one is wanted.
        local::wrapping_id(wrapped).and_then(|id| list.find(id)).unwrap_or(&list.active).unwrap(context, wrapped)
    }
}
