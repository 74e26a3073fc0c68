//! The unencrypted header of a backup file.
//!
//! Layout of format 1, in bytes: the magic text (15), format (1), the [`Backup`] message and the wrapped file key,
//! each after its length (2, big-endian), and a checksum of all that (16). The checksum only tells damage from a wrong
//! key: the encrypted records that follow authenticate the header.
//!
//! The part for the recovery key is one more field of the message, so that builds without it can read the file.

use std::io::{self, ErrorKind, Read};

use bascule_model::id;
use prost::Message;

use crate::admin::v1::Backup;

const MAGIC: &[u8; 15] = b"bascule backup\n";
const FORMAT: u8 = 1;

/// Why a header cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum HeaderError {
    /// The file is of another kind.
    #[error("it is not a Bascule backup, or its first bytes are damaged")]
    NotABackup,
    /// The format is unknown.
    #[error("it has format {0}, but this build reads only format {FORMAT}: it is damaged or from a newer build")]
    Format(u8),
    /// The header is incomplete or fails its checksum.
    #[error("its header is damaged or truncated")]
    Damaged,
    /// Reading failed.
    #[error("it cannot be read: {0}")]
    Io(io::Error),
}

/// The start of a backup file.
#[derive(Debug, Clone, PartialEq)]
pub struct BackupHeader {
    /// The backup's description.
    pub backup: Backup,
    /// The file's key, wrapped by the root key.
    pub wrapped_key: Vec<u8>,
    /// All root keys, encrypted to the recovery key. Empty if there is none.
    pub root_keys: Vec<u8>,
}

/// The field that a file has beyond those of [`Backup`].
#[derive(Message)]
struct RecoveryPart {
    #[prost(bytes = "vec", tag = "1000")]
    root_keys: Vec<u8>,
}

impl BackupHeader {
    /// Encodes the header. Returns `None` if a part exceeds 65,535 bytes.
    #[must_use]
    pub fn encode(&self) -> Option<Vec<u8>> {
        let mut bytes = [&MAGIC[..], &[FORMAT]].concat();
        let recovery = RecoveryPart { root_keys: self.root_keys.clone() }.encode_to_vec();
        for part in [&[self.backup.encode_to_vec(), recovery].concat(), &self.wrapped_key] {
            bytes.extend(u16::try_from(part.len()).ok()?.to_be_bytes());
            bytes.extend(part);
        }
        bytes.extend(checksum(&bytes));
        Some(bytes)
    }

    /// Reads the header, and also returns its exact bytes.
    ///
    /// # Errors
    /// Fails if the input does not start with a valid header.
    pub fn read(from: &mut dyn Read) -> Result<(Self, Vec<u8>), HeaderError> {
        let mut bytes = Vec::new();
        match take(from, MAGIC.len(), &mut bytes) {
            Ok(magic) if magic == MAGIC => {}
            Err(HeaderError::Io(error)) => return Err(HeaderError::Io(error)),
            _ => return Err(HeaderError::NotABackup),
        }
        let format = take(from, 1, &mut bytes)?[0];
        if format != FORMAT {
            return Err(HeaderError::Format(format));
        }
        let mut part = || {
            let length = take(from, 2, &mut bytes)?;
            take(from, u16::from_be_bytes([length[0], length[1]]).into(), &mut bytes)
        };
        let (backup, wrapped_key) = (part()?, part()?);
        let expected = checksum(&bytes);
        if take(from, expected.len(), &mut bytes)? != expected {
            return Err(HeaderError::Damaged);
        }
        let RecoveryPart { root_keys } = RecoveryPart::decode(&backup[..]).map_err(|_| HeaderError::Damaged)?;
        let backup = Backup::decode(&backup[..]).map_err(|_| HeaderError::Damaged)?;
        Ok((Self { backup, wrapped_key, root_keys }, bytes))
    }
}

fn checksum(bytes: &[u8]) -> [u8; 16] {
    id::hash("backup header", &[bytes])
}

/// Reads exactly `length` bytes, and also appends them to `all`.
fn take(from: &mut dyn Read, length: usize, all: &mut Vec<u8>) -> Result<Vec<u8>, HeaderError> {
    let mut part = vec![0; length];
    from.read_exact(&mut part).map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof => HeaderError::Damaged,
        _ => HeaderError::Io(error),
    })?;
    all.extend(&part);
    Ok(part)
}
