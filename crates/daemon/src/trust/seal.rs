//! Opens the seal of a node's key files, and gives them the seal that the settings ask for.
//!
//! Each node creates its own key at the provider, labelled `bascule-seal-ID`, with the permissions that
//! customer-managed keys need. Each change of the seal gives the files a new key. After a crash while sealing, the next
//! start continues.
//!
//! In: the settings, the headers of the key files, a provider or a supplied secret.
//! Out: the `Seal` in the settings, through which all key files are read and written.
//! Never: makes a sealed node's file plain unless `seal.remove` is set.

pub mod files;
pub mod proof;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bascule_keyring::provider::local::LocalProvider;
use bascule_keyring::recovery::RecoveryKey;
use bascule_keyring::seal::{Seal, SealHeader, SealKey, supplied_key};
use bascule_model::ambient::Spawn;
use bascule_providers::env::ProviderEnv;
use bascule_providers::sealing::{SealError, Sealer, Wrapper};

use crate::config::Settings;
use crate::config::seal::SealSource;
use crate::limits::SEAL_RETRY_MS;
use crate::process::error::Error;
use crate::process::supplied_secret;
use crate::process::system::{self, LeaderTaskLifetime, System, TaskMonitor, TaskSpawner};
use crate::trust::certificates::OPERATOR_KEY;
use crate::trust::{key_providers, outbound_proxy};

use files::KeyFile;

/// Which seal a process gives the files that it writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Writes {
    /// The one in the settings.
    Configured,
    /// The one that the files have now, because a running node knows no other.
    Present,
}

/// Checks what can be checked without the seal.
///
/// # Errors
/// Fails if the settings lack the seal, or if the administrator's key is still on a node that is to be sealed.
pub fn check(settings: &Settings) -> Result<(), Error> {
    if settings.sealing.source.is_none()
        && !settings.sealing.remove
        && let Some((file, header)) = sealed(&files::scan(settings)?).next()
    {
        let why = "neither `seal.provider` nor `seal.secret_file` is set";
        return Err(Error::Seal { why: cannot_open(file, header, why) });
    }
    let Some(source) = settings.sealing.wanted() else { return Ok(()) };
    if let SealSource::Provider(name) = source
        && !key_providers::configured(settings)?.iter().any(|provider| provider.name() == name)
    {
        return Err(Error::Seal {
            why: format!("`seal.provider` is `{name}`, but `keys.providers` does not define it"),
        });
    }
    // systemd supplies its secret only while the node runs.
    if let SealSource::Secret(path) = source
        && path.exists()
    {
        read_secret(path)?;
    }
    let operator = settings.tls.folder.join(OPERATOR_KEY);
    if operator.exists() {
        let why = format!(
            "a sealed node must not hold the administrator's key. Move `{}`, operator.pem and context.toml to your own \
             machine, with a copy of authority.pem, and remove the key here with `shred -u`",
            operator.display()
        );
        return Err(Error::Seal { why });
    }
    Ok(())
}

/// Opens the seal of a starting node, and rewrites the files that have another. Waits for a provider without a limit,
/// and tells `waiting` why.
///
/// # Errors
/// Fails if the settings cannot open a file, or if a file cannot be rewritten.
pub async fn open_at_start(settings: &Settings, spawn: Arc<dyn Spawn>, waiting: &dyn Fn(&str)) -> Result<Seal, Error> {
    // A restart after a full disk or a repair must not depend on the provider.
    if settings.seal().header().is_some() {
        return Ok(settings.seal().clone());
    }
    check(settings)?;
    if settings.sealing.source.is_none() && !settings.sealing.remove {
        return Ok(Seal::default());
    }
    let files = files::scan(settings)?;
    let (mut opener, mut logged) = (Opener::new(settings, None, spawn)?, String::new());
    if opener.sealer.recovery.is_some() {
        tracing::warn!("`seal.previous_secret_file` is the recovery key; take it off this node after the start");
    }
    loop {
        match opener.attempt(&files, Writes::Configured).await {
            Ok(seal) => {
                let is_newest = use_newest_version(&mut opener.sealer, &seal).await;
                opener.sealer.log_out().await;
                files::rewrite(settings, &files, &seal)?;
                // The files are open, so this must not stop the start. The running node tries again, and reports it.
                if let Err(why) = is_newest.and_then(|()| files::rewrap(&files, &seal)) {
                    tracing::warn!("cannot rewrap the key files: {why} (docs/troubleshooting.md#seal-fails)");
                }
                return Ok(seal);
            }
            Err(SealError::Final(why)) => return Err(Error::Seal { why }),
            Err(SealError::Provider(why)) if why == logged => {}
            Err(SealError::Provider(why)) => {
                let text = format!("the node is sealed, and waits for {why}");
                tracing::error!("{text}. It starts when the provider answers (docs/security/seal.md)");
                waiting(&text);
                logged = why;
            }
        }
        tokio::time::sleep(Duration::from_millis(SEAL_RETRY_MS)).await;
    }
}

/// Opens the seal for a command on an existing node, which may be running. Changes no file.
///
/// # Errors
/// Fails if a file cannot be opened now.
pub fn open(mut settings: Settings, recovery: Option<RecoveryKey>) -> Result<Settings, Error> {
    let files = files::scan(&settings)?;
    settings.tls.seal = open_once(&settings, &files, recovery, Writes::Present)?;
    Ok(settings)
}

/// Creates the seal of a new node. Keys that were copied to `keys.folder` for a restore stay readable.
///
/// # Errors
/// Fails if the seal cannot be used now.
pub fn create(settings: &Settings, recovery: Option<RecoveryKey>) -> Result<Settings, Error> {
    check(settings)?;
    let mut settings = settings.clone();
    settings.tls.seal = open_once(&settings, &files::scan(&settings)?, recovery, Writes::Configured)?;
    Ok(settings)
}

fn open_once(
    settings: &Settings,
    files: &[KeyFile],
    recovery: Option<RecoveryKey>,
    writes: Writes,
) -> Result<Seal, Error> {
    if sealed(files).next().is_none() && (writes == Writes::Present || settings.sealing.wanted().is_none()) {
        return Ok(Seal::default());
    }
    let runtime = system::runtime("bascule-seal", Some(1));
    let runtime = runtime.map_err(|source| Error::System { what: "a runtime", source })?;
    let spawn = Arc::new(TaskSpawner::on(runtime.handle(), &TaskMonitor::default(), LeaderTaskLifetime::Terms));
    let mut opener = Opener::new(settings, recovery, spawn)?;
    let opened = runtime.block_on(opener.attempt(files, writes));
    runtime.block_on(opener.sealer.log_out());
    // A PKCS#11 module may hang.
    runtime.shutdown_timeout(Duration::from_millis(SEAL_RETRY_MS));
    opened.map_err(|error| match error {
        SealError::Final(why) => Error::Seal { why },
        SealError::Provider(why) => Error::Seal { why: format!("the node's seal needs {why}") },
    })
}

fn sealed(files: &[KeyFile]) -> impl Iterator<Item = (&KeyFile, &SealHeader)> {
    files.iter().filter_map(|file| Some((file, file.header.as_ref()?)))
}

/// Unwraps each distinct key of the files, in their order.
async fn open_keys(sealer: &mut Sealer, files: &[KeyFile]) -> Result<Vec<Arc<SealKey>>, SealError> {
    let mut keys: Vec<Arc<SealKey>> = Vec::new();
    for (file, header) in sealed(files) {
        if keys.iter().all(|key| key.header.id != header.id) {
            keys.push(Arc::new(open_any_wrapping(sealer, header, files).await.map_err(|error| match error {
                SealError::Final(why) => SealError::Final(cannot_open(file, header, &why)),
                SealError::Provider(why) => SealError::Provider(format!("{why} (to open `{}`)", file.path.display())),
            })?));
        }
    }
    Ok(keys)
}

/// A rewrap that broke off leaves one key under several versions of the provider's key, and the older ones may be
/// retired. Any of them opens all those files.
async fn open_any_wrapping(sealer: &mut Sealer, header: &SealHeader, files: &[KeyFile]) -> Result<SealKey, SealError> {
    let (mut opened, mut tried) = (sealer.open(header.clone()).await, vec![header]);
    for (_, other) in sealed(files) {
        if opened.is_err() && other.id == header.id && !tried.contains(&other) {
            tried.push(other);
            opened = sealer.open(other.clone()).await.or(opened);
        }
    }
    opened
}

/// Makes `seal` write its key as the newest version of the provider's key wraps it.
async fn use_newest_version(sealer: &mut Sealer, seal: &Seal) -> Result<(), String> {
    if let Some(key) = seal.active()
        && let Some(newer) = sealer.rewrap(&key).await.map_err(reason)?
    {
        seal.set_wrapping(newer);
    }
    Ok(())
}

fn reason(error: SealError) -> String {
    let (SealError::Provider(why) | SealError::Final(why)) = error;
    why
}

fn cannot_open(file: &KeyFile, header: &SealHeader, why: &str) -> String {
    format!("`{}` is sealed by {header}, but {why}", file.path.display())
}

fn read_secret(path: &Path) -> Result<Arc<LocalProvider>, Error> {
    supplied_secret::read("`seal.secret_file`", path, |text| match RecoveryKey::parse(text) {
        Some(_) => Err("it is the recovery key, which no node may keep"),
        None => Ok(key_of(text)),
    })
}

fn key_of(secret: &str) -> Arc<LocalProvider> {
    Arc::new(LocalProvider::new(supplied_key(secret.as_bytes()), Arc::new(System)))
}

struct Opener<'a> {
    settings: &'a Settings,
    sealer: Sealer,
    wrapper: Option<Wrapper>,
}

impl<'a> Opener<'a> {
    fn new(settings: &'a Settings, recovery: Option<RecoveryKey>, spawn: Arc<dyn Spawn>) -> Result<Self, Error> {
        let (aws_variables, proxy) = (key_providers::aws_variables(), outbound_proxy::load(settings)?);
        let env = ProviderEnv { clock: Arc::new(System), entropy: Arc::new(System), spawn, aws_variables, proxy };
        let mut sealer = Sealer::new(key_providers::configured(settings)?, env);
        sealer.recovery = recovery;
        // The earlier secret may have been withdrawn after the start that needed it.
        if let Some(path) = settings.sealing.previous_secret_file.as_ref().filter(|path| path.exists()) {
            supplied_secret::read("`seal.previous_secret_file`", path, |text| {
                match RecoveryKey::parse(text) {
                    Some(key) => sealer.recovery = Some(key),
                    None => sealer.secrets.push(key_of(text)),
                }
                Ok(())
            })?;
        }
        let wrapper = match &settings.sealing.source {
            None => None,
            Some(SealSource::Provider(name)) => Some(Wrapper::Provider(name.clone())),
            Some(SealSource::Secret(path)) => {
                let key = read_secret(path)?;
                sealer.secrets.push(Arc::clone(&key));
                Some(Wrapper::Secret(key))
            }
        };
        Ok(Self { settings, sealer, wrapper: wrapper.filter(|_| !settings.sealing.remove) })
    }

    async fn attempt(&mut self, files: &[KeyFile], writes: Writes) -> Result<Seal, SealError> {
        let keys = open_keys(&mut self.sealer, files).await?;
        // The root key's file is rewritten first, so its seal is the newest. Other files may come from another node.
        let of_root = files.first().is_some_and(|file| file.path == self.settings.root_key && file.header.is_some());
        let active = match (writes, self.wrapper.as_ref().zip(self.settings.recovery_key)) {
            (Writes::Present, _) => keys.first().cloned(),
            (Writes::Configured, None) => None,
            (Writes::Configured, Some((wrapper, recovery))) => {
                let is_wanted =
                    |header: &SealHeader| wrapper.wraps(header) && recovery.is_recipient_of(&header.for_recovery);
                Some(match keys.first().filter(|key| of_root && is_wanted(&key.header)) {
                    Some(key) if self.sealer.has_wrapper_of(key).await => Arc::clone(key),
                    _ => {
                        files::check_writable(files).map_err(SealError::Final)?;
                        Arc::new(self.sealer.create(wrapper, &recovery).await?)
                    }
                })
            }
        };
        Ok(Seal::new(active, keys, Arc::new(System)))
    }
}
