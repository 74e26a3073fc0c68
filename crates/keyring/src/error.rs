//! Errors from encryption, decryption, key wrapping and key loading. No variant reveals a secret.

use std::io;
use std::path::PathBuf;

use bascule_model::ambient::NoEntropy;

use crate::secret::KeyId;

/// The reason why a frame, row or record could not be decrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecryptError {
    /// The data was altered, truncated, or encrypted for another context. This error is permanent.
    #[error("decryption failed: the data is corrupt or was encrypted for another context")]
    Unauthentic,
    /// None of the frame's data keys is available. A retry may succeed.
    #[error("data key `{key}` is not available")]
    KeyUnavailable {
        /// The key of the first slot.
        key: KeyId,
    },
    /// The format is unknown. A newer build may be able to read it.
    #[error("encrypted in format `{version}`, which this build does not support")]
    UnknownVersion {
        /// The first byte.
        version: u8,
    },
}

/// An error from encrypting data or from wrapping or loading keys.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No random bytes were available.
    #[error(transparent)]
    Entropy(#[from] NoEntropy),
    /// Decryption failed.
    #[error(transparent)]
    Decrypt(#[from] DecryptError),
    /// A frame needs at least one slot.
    #[error("cannot encrypt without a data key")]
    NoSlots,
    /// Too many data keys were given for one frame.
    #[error("cannot encrypt for {count} data keys; the limit is {limit_slots}")]
    TooManySlots {
        /// The number of slots requested.
        count: usize,
        /// The limit.
        limit_slots: usize,
    },
    /// The same data key was given twice.
    #[error("data key `{key}` appears twice in one frame")]
    DuplicateSlot {
        /// The duplicate key.
        key: KeyId,
    },
    /// The frame has no slot for this key.
    #[error("the frame has no slot for data key `{key}`")]
    NoSuchSlot {
        /// The requested key.
        key: KeyId,
    },
    /// The payload is too large for a frame.
    #[error("the payload has {bytes} bytes; the limit is {limit_bytes}")]
    PayloadTooLong {
        /// The payload size.
        bytes: usize,
        /// The limit.
        limit_bytes: usize,
    },
    /// The crypto library failed without giving a reason.
    #[error("encryption failed in the crypto library")]
    CipherRefused,
    /// The key was wrapped by a different provider key. Loading the right one fixes this.
    #[error("wrong root key: the data was wrapped by provider key `{wanted}`, but `{present}` is loaded")]
    OtherProviderKey {
        /// The id of the required provider key, in hexadecimal.
        wanted: String,
        /// The id of the loaded provider key, in hexadecimal.
        present: String,
    },
    /// The root key file lacks a key that stored data still needs.
    #[error("the root key file lacks the earlier root key `{id}`; restore the whole file, with all its lines")]
    MissingRootKey {
        /// The id of the missing key, in hexadecimal.
        id: String,
    },
    /// The root key cannot be rotated again.
    #[error("the cluster has had {limit_keys} root keys, which is the limit")]
    TooManyRootKeys {
        /// The limit.
        limit_keys: usize,
    },
    /// The wrapped key was altered or has another owner, purpose or id. This error is permanent.
    #[error("the wrapped key is broken or belongs to another owner")]
    WrongWrap,
    /// The provider is temporarily unavailable.
    #[error("key provider `{provider}` is unavailable")]
    ProviderUnavailable {
        /// The provider's name.
        provider: &'static str,
    },
    /// A key file is inside the data folder, where backups of the data would include it.
    #[error("key file `{}` is inside the data folder `{}`; move it elsewhere", path.display(), folder.display())]
    KeyInsideData {
        /// The key file's canonical path.
        path: PathBuf,
        /// The data folder's canonical path.
        folder: PathBuf,
    },
    /// The key file is accessible to all users.
    #[error("key file `{}` is open to all users: it has mode `{mode:04o}`; {}", path.display(), bascule_model::file_mode::CLOSE_ADVICE)]
    KeyFileExposed {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The file has an unknown format or a wrong checksum.
    #[error("`{}` is not a valid key file: it is corrupt or has an unknown format", path.display())]
    NotAKeyFile {
        /// The file.
        path: PathBuf,
    },
    /// An I/O operation failed.
    #[error("cannot access key file `{}`", path.display())]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
}
