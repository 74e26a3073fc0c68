//! Opens a backup file and a node's databases in a process that is not a running node.

use std::fmt::Display;
use std::io::{Cursor, Read};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::metrics::Meter;

use bascule_api::backup::BackupHeader;
use bascule_keyring::mac::IndexKey;
use bascule_keyring::node_keys::NodeKeys;
use bascule_keyring::recovery::RecoveryKey;
use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::seal::Seal;
use bascule_storage::encryption::{KeyringCipher, StorageCipher};

use crate::config::Settings;
use crate::disk::data_dir::{DataDir, NodeIdentity};
use crate::disk::databases::{Databases, LossPolicy};
use crate::disk::node_audit::NodeAudit;
use crate::limits::RELEASE_LIMIT_MS;
use crate::maintenance::backup::BackupSource;
use crate::maintenance::backup::file::{BackupReader, FileError, recover_root_keys};
use crate::process::error::Error;
use crate::process::fault_injection::InjectedFault;
use crate::process::runtimes::Runtimes;
use crate::process::system::{self, Env, System};
use crate::telemetry::metrics::MetricsRegistry;
use crate::trust::recovery_key;

/// Reads a backup from wherever it is.
pub(super) type Reader = BackupReader<Box<dyn Read>>;

impl BackupSource {
    /// Opens the backup, and also returns its root keys. A file with them must be outside the existing folder `data`.
    pub(super) fn open(&self, data: &Path) -> Result<(Reader, RootKeys), Error> {
        let (mut from, entropy) =
            (self.input.open().map_err(|error| self.error(FileError::Io(error)))?, Arc::new(System) as _);
        // A pipe cannot be opened again, so the header is kept for the reader.
        let (_, header) = BackupHeader::read(&mut from).map_err(|error| self.error(error))?;
        let root = if let Some(key) = self.recovery_key()? {
            recover_root_keys(&mut &header[..], &key, &entropy).map_err(|error| self.error(error))?
        } else {
            let root = RootKeys::load(&self.args.root_key.clone().unwrap_or_default(), data, &Seal::default(), entropy);
            root.map_err(|error| self.error(format!("`--root-key`: {}", Error::Keys(error).chain())))?
        };
        let whole: Box<dyn Read> = Box::new(Cursor::new(header).chain(from));
        let mut reader = BackupReader::open(whole, &root).map_err(|error| self.error(error))?;
        reader.read_part = self.input.part_reader();
        Ok((reader, root))
    }

    pub(super) fn recovery_key(&self) -> Result<Option<RecoveryKey>, Error> {
        self.args.recovery_key.as_deref().map(recovery_key::read).transpose()
    }

    pub(super) fn error(&self, why: impl Display) -> Error {
        Error::Backup { path: self.input.name.clone(), why: why.to_string() }
    }
}

/// A node's open databases, without listeners or deliveries.
pub struct OfflineNode {
    pub databases: Databases,
    pub env: Env,
    pub meter: Meter,
    pub runtimes: Runtimes,
}

/// Opens the node, runs `work`, and closes the databases.
pub fn with_node<T>(
    settings: &Settings,
    (folder, identity): (&DataDir, &NodeIdentity),
    root: &RootKeys,
    work: impl AsyncFnOnce(&OfflineNode) -> Result<T, Error>,
) -> Result<T, Error> {
    let runtime =
        system::runtime("bascule-backup", Some(2)).map_err(|source| Error::System { what: "a runtime", source })?;
    let (main, raft) = (runtime.handle().clone(), runtime.handle().clone());
    let runtimes = Runtimes { main, raft, monitor: Default::default(), ending: Default::default() };
    let (env, metrics) = (Env { clock: Arc::new(System), entropy: Arc::new(System) }, MetricsRegistry::start()?);
    let keys = NodeKeys::load(folder.path(), identity.cluster, root)?;
    let at_rest = keys.cipher(identity.cluster, Arc::clone(&env.entropy))?;
    let cipher: Arc<dyn StorageCipher> = Arc::new(KeyringCipher::new(at_rest.clone(), IndexKey::new(&keys.index)));
    let node = runtime.block_on(async {
        let (fault, tasks, meter) = (InjectedFault::Nothing, runtimes.tasks(), metrics.meter());
        let how = (LossPolicy::Refuse, fault.sync(), settings.compression, settings.row_memory_bytes);
        let clock = Arc::clone(&env.clock);
        let audit = || NodeAudit::open(identity.node, &settings.audit, &at_rest, &env, Arc::clone(&tasks));
        let databases = Databases::open((folder, identity), &cipher, clock, how, meter.clone(), &tasks, audit)?;
        Ok::<_, Error>(OfflineNode { databases, env, meter, runtimes })
    })?;
    let result = runtime.block_on(Box::pin(work(&node)));
    node.runtimes.monitor.stopping();
    runtime.shutdown_timeout(Duration::from_millis(RELEASE_LIMIT_MS));
    node.databases.close();
    result
}
