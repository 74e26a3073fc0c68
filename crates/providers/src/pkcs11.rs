//! The provider for hardware security modules. A wrapped key is a 12-byte nonce and an AES-GCM ciphertext.

use std::sync::Arc;

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::{Attribute, ObjectClass, ObjectHandle};
use cryptoki::session::{Session, SessionState, UserType};
use cryptoki::types::{AuthPin, Ulong};
use tokio::sync::Mutex;
use zeroize::Zeroizing;

use bascule_keyring::key_store::{Destruction, StoreError, StoreFuture};
use bascule_keyring::provider::{KeyContext, WrappedKey};
use bascule_keyring::secret::Secret;

use crate::backend::{Backend, logged, malformed_response, refused, unavailable};
use crate::config::Pkcs11Config;
use crate::credentials;
use crate::env::{ProviderEnv, blocking};
use crate::marker::{self, NamedKeys};

const NONCE_BYTES: usize = 12;

/// Providers may share a module, and a module must not be initialized by two threads at once.
static INITIALIZING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

pub(crate) struct Hsm {
    /// Calls take turns, so a module that hangs blocks only one thread.
    token: Arc<Mutex<Token>>,
    env: ProviderEnv,
}

struct Token {
    config: Pkcs11Config,
    module: Option<Pkcs11>,
    session: Option<Session>,
    /// Never tried again, because tokens lock after a few wrong PINs.
    rejected_pin: Option<Zeroizing<String>>,
}

impl Token {
    fn module(&mut self) -> Result<Pkcs11, StoreError> {
        if let Some(module) = &self.module {
            return Ok(module.clone());
        }
        let _turn = INITIALIZING.lock();
        let module = Pkcs11::new(&self.config.module).map_err(|error| logged("its module cannot be loaded", error))?;
        match module.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)) {
            Ok(()) | Err(Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _)) => {}
            Err(error) => return Err(failure(error)),
        }
        // Never unload it: the module may have threads of its own.
        std::mem::forget(module.clone());
        Ok(self.module.insert(module).clone())
    }

    fn log_in(&mut self) -> Result<Session, StoreError> {
        let wrong_pin = || refused("the token rejected the PIN; an operator must correct the PIN file");
        let pin = credentials::read(&self.config.pin_file)?;
        if self.rejected_pin.as_ref() == Some(&pin) {
            return Err(wrong_pin());
        }
        let module = self.module()?;
        let mut slots = module.get_slots_with_token().map_err(failure)?;
        slots.retain(|slot| module.get_token_info(*slot).is_ok_and(|token| token.label() == self.config.token_label));
        let [slot] = slots[..] else {
            return Err(unavailable(format!("{} tokens have the configured label, but exactly one must", slots.len())));
        };
        let session = module.open_rw_session(slot).map_err(failure)?;
        match session.login(UserType::User, Some(&AuthPin::from(pin.as_str()))) {
            Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => Ok(session),
            Err(Error::Pkcs11(RvError::PinIncorrect | RvError::PinInvalid | RvError::PinLenRange, _)) => {
                self.rejected_pin = Some(pin);
                Err(wrong_pin())
            }
            Err(error) => Err(failure(error)),
        }
    }
}

impl Hsm {
    /// The module is loaded on first use, so that a node starts while its device is away.
    pub(crate) fn open(config: Pkcs11Config, env: &ProviderEnv) -> Result<Arc<dyn Backend>, String> {
        if !config.module.is_file() {
            return Err(format!("`module` is `{}`, which is not a file", config.module.display()));
        }
        let token = Token { config, module: None, session: None, rejected_pin: None };
        Ok(Arc::new(Self { token: Arc::new(Mutex::new(token)), env: env.clone() }))
    }

    /// Runs `work` in a session. After a failure, the next call opens a new one.
    fn with_session<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Session) -> Result<T, StoreError> + Send + 'static,
    ) -> StoreFuture<'_, T> {
        Box::pin(async move {
            let mut token = Arc::clone(&self.token).lock_owned().await;
            let call = move || {
                let session = match token.session.take().filter(is_logged_in) {
                    Some(session) => session,
                    None => token.log_in()?,
                };
                let result = work(&session)?;
                token.session = Some(session);
                Ok(result)
            };
            blocking(&*self.env.spawn, call).await
        })
    }
}

/// A session that was logged out sees no private keys, which would look as if they were destroyed.
fn is_logged_in(session: &Session) -> bool {
    session.get_session_info().is_ok_and(|info| info.session_state() == SessionState::RwUser)
}

fn failure(error: Error) -> StoreError {
    match error {
        Error::Pkcs11(code @ (RvError::EncryptedDataInvalid | RvError::KeyFunctionNotPermitted), _) => {
            refused(format!("the token returned {code:?}"))
        }
        Error::Pkcs11(code, function) => unavailable(format!("C_{function:?} returned {code:?}")),
        other => logged("its module failed", other),
    }
}

fn find_all(session: &Session, label: String) -> Result<Vec<ObjectHandle>, StoreError> {
    session
        .find_objects(&[Attribute::Class(ObjectClass::SECRET_KEY), Attribute::Label(label.into_bytes())])
        .map_err(failure)
}

fn find(session: &Session, label: String) -> Result<ObjectHandle, StoreError> {
    match find_all(session, label)?[..] {
        [key] => Ok(key),
        [] => Err(refused("the key does not exist")),
        _ => Err(refused("several keys on the token have this key's label")),
    }
}

fn gcm<'a>(nonce: &'a mut [u8], context: &'a [u8]) -> Result<Mechanism<'a>, StoreError> {
    GcmParams::new(nonce, context, Ulong::from(128)).map(Mechanism::AesGcm).map_err(failure)
}

impl NamedKeys for Hsm {
    fn exists<'a>(&'a self, name: &'a str) -> StoreFuture<'a, bool> {
        let label = name.to_owned();
        self.with_session(move |session| Ok(!find_all(session, label)?.is_empty()))
    }

    fn add<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
        let label = name.to_owned();
        self.with_session(move |session| {
            let template = [
                Attribute::Label(label.into_bytes()),
                Attribute::ValueLen(Ulong::from(32)),
                Attribute::Token(true),
                Attribute::Private(true),
                Attribute::Sensitive(true),
                Attribute::Extractable(false),
                Attribute::Encrypt(true),
                Attribute::Decrypt(true),
                Attribute::Wrap(false),
                Attribute::Unwrap(false),
                Attribute::Derive(false),
            ];
            session.generate_key(&Mechanism::AesKeyGen, &template).map(drop).map_err(failure)
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
        let label = name.to_owned();
        self.with_session(move |session| {
            find_all(session, label)?.into_iter().try_for_each(|key| session.destroy_object(key)).map_err(failure)
        })
    }
}

impl Backend for Hsm {
    fn create<'a>(&'a self, name: &'a str) -> StoreFuture<'a, String> {
        Box::pin(async move { self.add(name).await.map(|()| name.to_owned()) })
    }

    fn wrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, secret: &'a Secret) -> StoreFuture<'a, WrappedKey> {
        let (label, context, secret) = (key.to_owned(), context.encode(), Secret::new(*secret.expose()));
        let entropy = Arc::clone(&self.env.entropy);
        self.with_session(move |session| {
            let mut nonce = [0; NONCE_BYTES];
            entropy.fill(&mut nonce).map_err(unavailable)?;
            let ciphertext = session
                .encrypt(&gcm(&mut nonce, &context)?, find(session, label)?, secret.expose())
                .map_err(failure)?;
            WrappedKey::new([&nonce[..], &ciphertext[..]].concat()).ok_or_else(malformed_response)
        })
    }

    fn unwrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, wrapped: &'a WrappedKey) -> StoreFuture<'a, Secret> {
        let (label, context, mut wrapped) = (key.to_owned(), context.encode(), wrapped.as_bytes().to_vec());
        self.with_session(move |session| {
            let (nonce, ciphertext) =
                wrapped.split_at_mut_checked(NONCE_BYTES).ok_or_else(|| refused("the wrapped key is too short"))?;
            let plaintext =
                session.decrypt(&gcm(nonce, &context)?, find(session, label)?, ciphertext).map_err(failure)?;
            Secret::from_slice(&Zeroizing::new(plaintext)).ok_or_else(malformed_response)
        })
    }

    fn destroy<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Destruction> {
        Box::pin(marker::destroy(self, key))
    }

    fn remove_marker<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ()> {
        Box::pin(marker::remove(self, key))
    }
}
