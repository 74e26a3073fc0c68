//! Loads a vendor's PKCS#11 library, and restarts it so that it finds a token that was away.
//!
//! Many libraries look for tokens only when they are initialized. That state belongs to the whole process, so all
//! providers with the same library share one [`Module`].

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use parking_lot::{Mutex, RwLock};

use bascule_keyring::key_store::StoreError;
use bascule_model::ambient::Clock;
use bascule_model::time::BootMillis;

use crate::backend::{logged, unavailable};
use crate::limits::{MODULE_PAUSE_FACTOR, MODULE_PAUSE_MS, MODULE_WAIT_LIMIT_MS};

/// By device and inode, as the dynamic linker identifies them. None is ever unloaded: it may have threads of its own.
static MODULES: Mutex<BTreeMap<(u64, u64), Arc<Module>>> = Mutex::new(BTreeMap::new());

pub(crate) struct Module {
    path: PathBuf,
    /// Each call holds it for reading, because a library must not be finalized while it is in use.
    state: RwLock<State>,
    restart_at: Mutex<BootMillis>,
}

#[derive(Default)]
struct State {
    library: Option<Pkcs11>,
    is_initialized: bool,
    /// How often the library was finalized, which ends all its sessions.
    generation: u64,
}

impl Module {
    /// Returns the module in a file, without loading it.
    pub(crate) fn at(path: &Path) -> Option<Arc<Self>> {
        let file = path.metadata().ok().filter(std::fs::Metadata::is_file)?;
        let new = || Arc::new(Self { path: path.to_owned(), state: RwLock::default(), restart_at: Mutex::default() });
        Some(Arc::clone(MODULES.lock().entry((file.dev(), file.ino())).or_insert_with(new)))
    }

    /// Runs `work` with the initialized library and its generation.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&Pkcs11, u64) -> T) -> Result<T, StoreError> {
        if !self.state.read().is_initialized {
            self.state.write().initialize(&self.path)?;
        }
        match &*self.state.read() {
            State { library: Some(library), is_initialized: true, generation } => Ok(work(library, *generation)),
            _ => Err(unavailable("its module is restarting")),
        }
    }

    /// Finalizes the library and initializes it again. Does nothing soon after the last time, or while a call hangs, so
    /// that one missing token does not keep the library from serving the others.
    pub(crate) fn restart(&self, clock: &dyn Clock) -> Result<(), StoreError> {
        let Some(mut restart_at) = self.restart_at.try_lock() else { return Ok(()) };
        let began = clock.boot();
        if began < *restart_at {
            return Ok(());
        }
        let state = self.state.try_write_for(Duration::from_millis(MODULE_WAIT_LIMIT_MS));
        let result = state.map_or(Ok(()), |mut state| {
            state.finalize();
            state.initialize(&self.path)
        });
        let now = clock.boot();
        *restart_at = BootMillis(now.0 + MODULE_PAUSE_MS + MODULE_PAUSE_FACTOR * now.since(began));
        result
    }
}

impl State {
    fn initialize(&mut self, path: &Path) -> Result<(), StoreError> {
        let library = match self.library.clone() {
            Some(library) => library,
            None => Pkcs11::new(path).map_err(|error| logged("its module cannot be loaded", error))?,
        };
        match self.library.insert(library).initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)) {
            Ok(()) | Err(Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _)) => {}
            Err(error) => return Err(logged("its module cannot be initialized", error)),
        }
        self.is_initialized = true;
        Ok(())
    }

    fn finalize(&mut self) {
        let Some(library) = self.library.clone().filter(|_| self.is_initialized) else { return };
        if let Err(error) = library.finalize() {
            tracing::warn!(%error, "cannot finalize a PKCS#11 module");
        }
        self.is_initialized = false;
        self.generation += 1;
    }
}
