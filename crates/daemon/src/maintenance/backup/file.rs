//! Writes and reads backup files.
//!
//! A file is a header (see `bascule_api::backup`) and encrypted records, each after its length (4 bytes, big-endian). A
//! record holds a group's number (4) and rows of that group: the canonical key and the value, each after its length
//! (4). An empty record ends the file. Rows are in their logical form, so the format does not depend on storage.
//! Other records hold audit logs (see `audit_part`). In the index of a scheduled backup, each record names a part that
//! holds the real one (see `bascule_backups::part`).

use std::io::{self, ErrorKind, Read};
use std::sync::Arc;

use bytes::Bytes;

use bascule_api::admin::v1::{Backup, BackupContents, BackupReport};
use bascule_api::backup::{BackupHeader, HeaderError};
use bascule_backups::part::Part;
use bascule_keyring::backup::{BackupCipher, key_context, parse_id};
use bascule_keyring::error::Error as KeyError;
use bascule_keyring::provider::{KeyProvider, WrappedKey};
use bascule_keyring::recovery::{RecoveryKey, RecoveryPublicKey};
use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::secret::{KeyId, Secret};
use bascule_model::ambient::Entropy;
use bascule_model::id::ClusterId;
use bascule_model::uid::GroupId;
use bascule_statemachine::key::Key;
use bascule_statemachine::level;
use bascule_statemachine::shard::{event_rows, messages};
use bascule_statemachine::table_ids::Table;
use bascule_storage::{keys, record};

use crate::maintenance::backup::audit::AuditImport;
use crate::maintenance::backup::audit_part::{AuditPart, AuditTotals};
use crate::maintenance::backup::losses::Losses;

/// A record holds one snapshot chunk, which is about 1 MiB or a single larger row.
const RECORD_LIMIT_BYTES: usize = 16 << 20;

/// Rows of one group.
pub type GroupRows = (GroupId, Vec<(Key, Bytes)>);

/// The content of one record.
pub enum Content {
    /// Rows.
    Rows(GroupRows),
    /// A piece of the audit logs.
    Audit(AuditPart),
}

/// Reads and decrypts a part.
pub type ReadPart = Box<dyn Fn(&Part) -> Result<Bytes, FileError>>;

/// Why a backup cannot be read. Positions are in bytes from the start of the file.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The header is invalid.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// Another root key is needed.
    #[error(
        "wrong root key: it needs root key `{wanted}`, but `{present}` was given. Use a copy of `keys.root` that is not older than the backup, and still has that key"
    )]
    WrongKey { wanted: String, present: String },
    /// Another recovery key is needed.
    #[error("wrong recovery key: it needs recovery key `{wanted}`, but `{present}` was given")]
    WrongRecoveryKey { wanted: String, present: String },
    /// No recovery key opens the file.
    #[error("the node that created it had no `keys.recovery_public_key`. Use `--root-key`")]
    NoRecoveryKey,
    /// A newer build wrote the file.
    #[error("it holds data that this build does not support. Use build `{0}` or later")]
    Newer(String),
    /// A record fails authentication.
    #[error(
        "it is damaged: the record at byte {0} was changed, moved or taken from another backup. Use another copy, or restore the rest with `--skip-damaged`"
    )]
    Damaged(u64),
    /// The first record fails authentication, so nothing proves the header.
    #[error("it is damaged: the record at byte {0} is its first, which cannot be skipped. Use another copy")]
    DamagedStart(u64),
    /// The file ends early.
    #[error(
        "it is truncated: the record at byte {0} is incomplete or missing. Use another copy, or restore the rest with `--skip-damaged`"
    )]
    Truncated(u64),
    /// The file continues after its last record.
    #[error("it is damaged: other data follows its end at byte {0}. Use another copy")]
    Trailing(u64),
    /// The file is an index, and a part cannot be read.
    #[error("it is the index of a scheduled backup, and {0}")]
    Part(String),
    /// The file is an index, and a part is missing or damaged.
    #[error(
        "it is the index of a scheduled backup, and {0}. Use another backup, or restore the rest with `--skip-damaged`"
    )]
    LostPart(String),
    /// The damage may have taken settings, without which nothing is safe to restore.
    #[error("the damage may include policies, keys or other settings, which cannot be skipped. Use another backup")]
    LostSettings,
    /// An audit segment cannot be stored.
    #[error("its audit logs cannot be restored: {0}")]
    Audit(io::Error),
    /// Reading failed.
    #[error("it cannot be read: {0}")]
    Io(io::Error),
}

/// Produces the bytes of a backup file.
pub struct BackupWriter {
    header: BackupHeader,
    key: Secret,
    contents: BackupContents,
    audit: AuditTotals,
    cipher: BackupCipher,
}

impl BackupWriter {
    /// Starts a file with a new id and key. Also returns its first bytes.
    pub fn start(
        backup: Backup,
        cluster: ClusterId,
        root: &RootKeys,
        recovery: Option<&RecoveryPublicKey>,
        entropy: &dyn Entropy,
    ) -> Result<(Self, Vec<u8>), KeyError> {
        let (id, key) = (KeyId::generate(entropy)?, Secret::generate(entropy)?);
        let (newest, context) = (root.newest(), key_context(cluster, id));
        let (root_key_id, recovery_key_id) = (newest.id(), recovery.map(RecoveryPublicKey::id));
        let backup = Backup {
            backup_id: id.to_string(),
            cluster_id: cluster.to_string(),
            root_key_id,
            recovery_key_id,
            ..backup
        };
        let wrapped_key = newest.wrap(&context, &key)?.as_bytes().to_vec();
        let root_keys =
            recovery.map_or(Ok(Vec::new()), |it| it.encrypt(&context.encode(), &root.to_bytes(), entropy))?;
        let header = BackupHeader { backup, wrapped_key, root_keys };
        let bytes = header.encode().ok_or(KeyError::CipherRefused)?;
        let cipher = BackupCipher::new(Secret::new(*key.expose()), &bytes)?;
        Ok((Self { header, key, contents: BackupContents::default(), audit: AuditTotals::default(), cipher }, bytes))
    }

    /// Starts the file again, with a description that has the size of its parts, and returns its first bytes. Nothing
    /// that was encrypted before belongs to it, because the cipher depends on the header.
    pub fn restart_as_index(&mut self, parts_bytes: u64) -> Result<Vec<u8>, KeyError> {
        self.header.backup.parts_bytes = Some(parts_bytes);
        let bytes = self.header.encode().ok_or(KeyError::CipherRefused)?;
        self.cipher = BackupCipher::new(Secret::new(*self.key.expose()), &bytes)?;
        Ok(bytes)
    }

    /// Counts some content, and returns the plain text of its record.
    pub fn encode(&mut self, content: &Content) -> Vec<u8> {
        let (group, rows) = match content {
            Content::Rows(rows) => rows,
            Content::Audit(part) => {
                self.audit.count(part);
                return part.encode();
            }
        };
        let mut plain = group.0.to_be_bytes().to_vec();
        for (key, value) in rows {
            count(&mut self.contents, key, value);
            plain.extend(record::field(&key.canonical()));
            plain.extend(record::field(value));
        }
        plain
    }

    /// Returns the next record of the file.
    pub fn encrypt(&mut self, plain: Vec<u8>) -> Result<Vec<u8>, KeyError> {
        Ok(record::field(&self.cipher.encrypt(plain)?))
    }

    /// Returns the next record of the file, with this content.
    pub fn write(&mut self, content: &Content) -> Result<Vec<u8>, KeyError> {
        let plain = self.encode(content);
        self.encrypt(plain)
    }

    /// Returns the last record, and what was written.
    pub fn finish(mut self) -> Result<(Vec<u8>, BackupReport), KeyError> {
        Ok((
            record::field(&self.cipher.encrypt(Vec::new())?),
            self.audit.add_to(report(self.header.backup, self.contents)),
        ))
    }
}

/// Decrypts the root keys in a file's header.
pub fn recover_root_keys(
    from: &mut dyn Read,
    key: &RecoveryKey,
    entropy: &Arc<dyn Entropy>,
) -> Result<RootKeys, FileError> {
    let (BackupHeader { backup, wrapped_key, root_keys }, _) = BackupHeader::read(from)?;
    let (wanted, present) = (backup.recovery_key_id.ok_or(FileError::NoRecoveryKey)?, key.public().id());
    if wanted != present {
        return Err(FileError::WrongRecoveryKey { wanted, present });
    }
    let ids = ClusterId::parse(&backup.cluster_id).zip(parse_id(&backup.backup_id));
    let keys = ids.and_then(|(cluster, id)| key.decrypt(&key_context(cluster, id).encode(), &root_keys));
    // Whoever has the public key can make a file, but must not be able to give it the id of the cluster's root key.
    let keys = keys.filter(|_| RootKeys::wrapping_id(&wrapped_key) == Some(backup.root_key_id));
    Ok(keys.and_then(|bytes| RootKeys::from_bytes(&bytes, entropy)).ok_or(HeaderError::Damaged)?)
}

/// Reads a backup file one record at a time, and returns only authenticated rows.
pub struct BackupReader<R> {
    /// The backup's description.
    pub backup: Backup,
    /// The cluster that was backed up.
    pub cluster: ClusterId,
    /// Takes the audit logs. Without it, they are only authenticated and counted.
    pub audit_import: Option<AuditImport>,
    /// Needed if the file is an index.
    pub read_part: Option<ReadPart>,
    /// Takes note of what is damaged. Without it, damage is an error.
    pub losses: Option<Losses>,
    /// Whether damage has made the rest of the file unreadable.
    is_cut_off: bool,
    audit: AuditTotals,
    contents: BackupContents,
    cipher: BackupCipher,
    from: R,
    position: u64,
    first_record: Option<Bytes>,
}

impl<R: Read> BackupReader<R> {
    /// Reads the header, and authenticates it by decrypting the first record.
    pub fn open(mut from: R, root: &dyn KeyProvider) -> Result<Self, FileError> {
        let (BackupHeader { backup, wrapped_key, .. }, header) = BackupHeader::read(&mut from)?;
        let parsed = (ClusterId::parse(&backup.cluster_id), parse_id(&backup.backup_id), WrappedKey::new(wrapped_key));
        let (Some(cluster), Some(id), Some(wrapped)) = parsed else { return Err(HeaderError::Damaged.into()) };
        let cipher = root.unwrap(&key_context(cluster, id), &wrapped).and_then(|key| BackupCipher::new(key, &header));
        let cipher = cipher.map_err(|error| match error {
            KeyError::OtherProviderKey { wanted, present } => FileError::WrongKey { wanted, present },
            _ => HeaderError::Damaged.into(),
        })?;
        let (contents, position) = (BackupContents::default(), header.len() as u64);
        let mut reader = Self {
            backup,
            cluster,
            audit_import: None,
            read_part: None,
            losses: None,
            is_cut_off: false,
            audit: AuditTotals::default(),
            contents,
            cipher,
            from,
            position,
            first_record: None,
        };
        reader.first_record = Some(reader.read_record().map_err(|error| match error {
            FileError::Damaged(at) => FileError::DamagedStart(at),
            other => other,
        })?);
        if reader.backup.feature_level > level::HIGHEST {
            return Err(FileError::Newer(reader.backup.build));
        }
        Ok(reader)
    }

    /// Returns the next rows. `None` means that the whole file is intact.
    pub fn read(&mut self) -> Result<Option<GroupRows>, FileError> {
        let mut plain = self.next_content()?;
        while let Some(part) = AuditPart::decode(&plain) {
            self.losses.as_mut().map_or(Ok(()), Losses::reach_audit_logs)?;
            self.audit.count(&part);
            self.audit_import.as_mut().map_or(Ok(()), |import| import.add(part)).map_err(FileError::Audit)?;
            plain = self.next_content()?;
        }
        if plain.is_empty() {
            self.losses.as_mut().map_or(Ok(()), Losses::reach_audit_logs)?;
            if self.is_cut_off {
                return Ok(None);
            }
            return match self.fill(&mut [0]) {
                Ok(()) => Err(FileError::Trailing(self.position)),
                Err(FileError::Truncated(_)) => Ok(None),
                Err(other) => Err(other),
            };
        }
        // The record is authentic, so one that does not parse has an unknown table.
        let (group, rows) = parse(&plain).ok_or_else(|| FileError::Newer(self.backup.build.clone()))?;
        self.losses.as_mut().map_or(Ok(()), |losses| losses.rows(group, &rows))?;
        rows.iter().for_each(|(key, row)| count(&mut self.contents, key, row));
        Ok(Some((group, rows)))
    }

    /// Returns the parts that an index lists, without reading them.
    pub fn parts(mut self) -> Result<Vec<Part>, FileError> {
        let mut parts = Vec::new();
        loop {
            match self.next_record()? {
                last if last.is_empty() => return Ok(parts),
                record => parts.push(Part::decode(&record).ok_or_else(|| FileError::Newer(self.backup.build.clone()))?),
            }
        }
    }

    /// Describes what was read.
    pub fn report(&self) -> BackupReport {
        self.audit.add_to(report(self.backup.clone(), self.contents))
    }

    /// Returns the next record that can be read, if damage is skipped.
    fn next_content(&mut self) -> Result<Bytes, FileError> {
        loop {
            let (position, result) = (self.position, self.next_record_or_part());
            let (Err(error), Some(losses)) = (&result, &mut self.losses) else { return result };
            match error {
                FileError::LostPart(why) => losses.lose(why.clone()),
                FileError::Damaged(at) if self.position > position => {
                    losses.lose(format!("the record at byte {at} is damaged"))
                }
                FileError::Damaged(at) | FileError::Truncated(at) => {
                    losses.lose_rest(format!("everything from byte {at} on is unreadable"));
                    self.is_cut_off = true;
                    return Ok(Bytes::new());
                }
                _ => return result,
            }
            self.audit_import.iter_mut().for_each(AuditImport::skip);
        }
    }

    /// Returns the next record, or the one in the part that it names.
    fn next_record_or_part(&mut self) -> Result<Bytes, FileError> {
        let record = self.next_record()?;
        match (Part::decode(&record), &self.read_part) {
            (None, _) => Ok(record),
            (Some(part), Some(read)) => read(&part),
            (Some(_), None) => Err(FileError::Part("a pipe does not bring its parts. Name its location".to_owned())),
        }
    }

    fn next_record(&mut self) -> Result<Bytes, FileError> {
        self.first_record.take().map_or_else(|| self.read_record(), Ok)
    }

    fn read_record(&mut self) -> Result<Bytes, FileError> {
        let mut prefix = [0; 4];
        self.fill(&mut prefix)?;
        let length = u32::from_be_bytes(prefix) as usize;
        if length > RECORD_LIMIT_BYTES {
            return Err(FileError::Damaged(self.position));
        }
        let mut encrypted = vec![0; length];
        self.fill(&mut encrypted)?;
        let start = self.position;
        self.position += (prefix.len() + length) as u64;
        self.cipher.decrypt(&encrypted).map(Bytes::from_owner).map_err(|_| FileError::Damaged(start))
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), FileError> {
        self.from.read_exact(buffer).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => FileError::Truncated(self.position),
            _ => FileError::Io(error),
        })
    }
}

fn parse(plain: &Bytes) -> Option<GroupRows> {
    let (group, mut rest) = plain.split_first_chunk::<4>()?;
    let mut rows = Vec::new();
    while !rest.is_empty() {
        let (key, after_key) = record::take_field(rest).ok()?;
        let (value, after_value) = record::take_field(after_key).ok()?;
        rows.push((keys::parse(key)?, plain.slice_ref(value)));
        rest = after_value;
    }
    Some((GroupId(u32::from_be_bytes(*group)), rows))
}

fn count(contents: &mut BackupContents, key: &Key, row: &Bytes) {
    contents.rows += 1;
    contents.pending_events += event_rows::count_in_row(key, row) as u64;
    contents.queue_messages += messages::count_in_row(key, row) as u64;
    match key.table {
        Table::Buses => contents.event_buses += 1,
        Table::Rules => contents.rules += 1,
        Table::Queues => contents.queues += 1,
        Table::DeadLetters => contents.dead_letters += 1,
        Table::ArchiveEvents => contents.archived_events += 1,
        _ => {}
    }
}

fn report(backup: Backup, contents: BackupContents) -> BackupReport {
    BackupReport { backup: Some(backup), contents: Some(contents), ..BackupReport::default() }
}

#[cfg(test)]
mod tests;
