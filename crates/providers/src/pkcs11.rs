//! The provider for hardware security modules. A wrapped key is a 12-byte nonce and an AES-GCM ciphertext.
//!
//! In: keys to wrap or unwrap, and messages to sign.
//! Out: calls of the PKCS#11 module.
//! Never: takes a wrapping or signing key out of the token.

mod signing;

use std::sync::Arc;

use cryptoki::context::Pkcs11;
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::{Attribute, ObjectClass, ObjectHandle};
use cryptoki::session::{Session, SessionState, UserType};
use cryptoki::slot::Slot;
use cryptoki::types::{AuthPin, Ulong};
use tokio::sync::Mutex;
use zeroize::Zeroizing;

use bascule_keyring::key_store::{Destruction, StoreError, StoreFuture};
use bascule_keyring::provider::{KeyContext, WrappedKey};
use bascule_keyring::secret::Secret;
use bascule_model::ambient::{Clock, PortFuture};

use crate::backend::{Backend, logged, malformed_response, refused, unavailable};
use crate::config::Pkcs11Config;
use crate::credentials;
use crate::env::{ProviderEnv, blocking};
use crate::marker::{self, NamedKeys};
use crate::pkcs11_module::Module;
use crate::retry::{Failure, Retry};

const NONCE_BYTES: usize = 12;

pub(crate) struct Hsm {
    /// Calls take turns, so a module that hangs blocks only one thread.
    token: Arc<Mutex<Token>>,
    retry: Retry,
    env: ProviderEnv,
}

struct Token {
    config: Pkcs11Config,
    module: Arc<Module>,
    login: Option<Login>,
    /// Whether the token failed in the last attempt, so that the module should look for it again.
    has_failed: bool,
    /// Never tried again, because tokens lock after a few wrong PINs.
    rejected_pin: Option<Zeroizing<String>>,
}

/// A session in which the user has logged in.
struct Login {
    session: Session,
    library: Pkcs11,
    slot: Slot,
    generation: u64,
}

/// Work in a session. It must be safe to repeat.
type Work<T> = dyn Fn(&Login) -> Result<T, Failure> + Send + Sync;

impl Token {
    /// Makes one attempt. After a failure, the next one opens a new session.
    fn attempt<T>(&mut self, clock: &dyn Clock, work: &Work<T>) -> Result<T, Failure> {
        let module = Arc::clone(&self.module);
        if std::mem::take(&mut self.has_failed) {
            module.restart(clock)?;
        }
        module.with(|library, generation| -> Result<T, Failure> {
            let login = match self.resume(generation) {
                Some(login) => Ok(login),
                None => {
                    let pin = credentials::read(&self.config.pin_file)?;
                    self.log_in(library, generation, pin)
                }
            };
            let result = login.map_err(Failure::from).and_then(|login| {
                let value = work(&login)?;
                self.login = Some(login);
                Ok(value)
            });
            self.has_failed = matches!(result, Err(Failure(_, StoreError::Unavailable(_))));
            result
        })?
    }

    fn close_session(&mut self) -> Result<(), StoreError> {
        if self.login.is_none() {
            return Ok(());
        }
        let module = Arc::clone(&self.module);
        module.with(|_, generation| drop(self.resume(generation)))
    }

    fn resume(&mut self, generation: u64) -> Option<Login> {
        let login = self.login.take()?;
        if login.generation != generation {
            // The restart ended this session. Closing it could close another provider's that has the same handle now.
            std::mem::forget(login.session);
            return None;
        }
        // A session that was logged out sees no private keys, which would look as if they were destroyed.
        let is_logged_in = login.session.get_session_info().is_ok_and(|it| it.session_state() == SessionState::RwUser);
        is_logged_in.then_some(login)
    }

    fn log_in(&mut self, library: &Pkcs11, generation: u64, pin: Zeroizing<String>) -> Result<Login, StoreError> {
        let wrong_pin = || refused("the token rejected the PIN; an operator must correct the PIN file");
        if self.rejected_pin.as_ref() == Some(&pin) {
            return Err(wrong_pin());
        }
        let mut slots = library.get_slots_with_token().map_err(failure)?;
        slots.retain(|slot| library.get_token_info(*slot).is_ok_and(|token| token.label() == self.config.token_label));
        let [slot] = slots[..] else {
            return Err(unavailable(format!("{} tokens have the configured label, but exactly one must", slots.len())));
        };
        let session = library.open_rw_session(slot).map_err(failure)?;
        match session.login(UserType::User, Some(&AuthPin::from(pin.as_str()))) {
            Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => {
                Ok(Login { session, library: library.clone(), slot, generation })
            }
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
        let Some(module) = Module::at(&config.module) else {
            return Err(format!("`module` is `{}`, which is not a file", config.module.display()));
        };
        let token = Token { config, module, login: None, has_failed: false, rejected_pin: None };
        Ok(Arc::new(Self { token: Arc::new(Mutex::new(token)), retry: Retry::new(env), env: env.clone() }))
    }

    fn with_login<T: Send + 'static>(
        &self,
        work: impl Fn(&Login) -> Result<T, Failure> + Send + Sync + 'static,
    ) -> StoreFuture<'_, T> {
        let work: Arc<Work<T>> = Arc::new(work);
        Box::pin(self.retry.run(move || {
            let (work, clock) = (Arc::clone(&work), Arc::clone(&self.env.clock));
            async move {
                let mut token = Arc::clone(&self.token).lock_owned().await;
                blocking(&*self.env.spawn, move || token.attempt(&*clock, &*work)).await
            }
        }))
    }
}

impl Login {
    fn find_all(&self, label: &str) -> Result<Vec<ObjectHandle>, StoreError> {
        let template = [Attribute::Class(ObjectClass::SECRET_KEY), Attribute::Label(label.as_bytes().to_vec())];
        let keys = self.session.find_objects(&template).map_err(failure)?;
        // The session of a token that is away may stay open and find nothing.
        if keys.is_empty() {
            self.library.get_token_info(self.slot).map_err(failure)?;
        }
        Ok(keys)
    }

    fn find(&self, label: &str) -> Result<ObjectHandle, Failure> {
        match self.find_all(label)?[..] {
            [key] => Ok(key),
            [] => Err(Failure::key_not_found()),
            _ => Err(refused("several keys on the token have this key's label").into()),
        }
    }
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

fn gcm<'a>(nonce: &'a mut [u8], context: &'a [u8]) -> Result<Mechanism<'a>, StoreError> {
    GcmParams::new(nonce, context, Ulong::from(128)).map(Mechanism::AesGcm).map_err(failure)
}

impl NamedKeys for Hsm {
    fn exists<'a>(&'a self, name: &'a str) -> StoreFuture<'a, bool> {
        let label = name.to_owned();
        self.with_login(move |login| Ok(!login.find_all(&label)?.is_empty()))
    }

    fn add<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
        let label = name.to_owned();
        self.with_login(move |login| {
            // An attempt that failed may still have created it.
            if !login.find_all(&label)?.is_empty() {
                return Ok(());
            }
            let template = [
                Attribute::Label(label.as_bytes().to_vec()),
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
            login.session.generate_key(&Mechanism::AesKeyGen, &template).map_err(failure)?;
            Ok(())
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> StoreFuture<'a, ()> {
        let label = name.to_owned();
        self.with_login(move |login| {
            for key in login.find_all(&label)? {
                login.session.destroy_object(key).map_err(failure)?;
            }
            Ok(())
        })
    }
}

impl Backend for Hsm {
    fn signing(&self) -> Option<&dyn crate::signing::Signing> {
        Some(self)
    }

    fn create<'a>(&'a self, name: &'a str) -> StoreFuture<'a, String> {
        Box::pin(async move { self.add(name).await.map(|()| name.to_owned()) })
    }

    fn wrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, secret: &'a Secret) -> StoreFuture<'a, WrappedKey> {
        let (label, context, secret) = (key.to_owned(), context.encode(), Secret::new(*secret.expose()));
        let entropy = Arc::clone(&self.env.entropy);
        self.with_login(move |login| {
            let mut nonce = [0; NONCE_BYTES];
            entropy.fill(&mut nonce).map_err(unavailable)?;
            let key = login.find(&label)?;
            let ciphertext =
                login.session.encrypt(&gcm(&mut nonce, &context)?, key, secret.expose()).map_err(failure)?;
            Ok(WrappedKey::new([&nonce[..], &ciphertext[..]].concat()).ok_or_else(malformed_response)?)
        })
    }

    fn unwrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, wrapped: &'a WrappedKey) -> StoreFuture<'a, Secret> {
        let (label, context, wrapped) = (key.to_owned(), context.encode(), wrapped.as_bytes().to_vec());
        self.with_login(move |login| {
            let (nonce, ciphertext) =
                wrapped.split_first_chunk::<NONCE_BYTES>().ok_or_else(|| refused("the wrapped key is too short"))?;
            let (mut nonce, key) = (*nonce, login.find(&label)?);
            let plaintext = login.session.decrypt(&gcm(&mut nonce, &context)?, key, ciphertext).map_err(failure)?;
            Ok(Secret::from_slice(&Zeroizing::new(plaintext)).ok_or_else(malformed_response)?)
        })
    }

    fn destroy<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Destruction> {
        Box::pin(marker::destroy(self, key))
    }

    fn remove_marker<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ()> {
        Box::pin(marker::remove(self, key))
    }

    /// The token ends the login with the last session of this process. `C_Logout` would end that of the others too.
    fn log_out(&self) -> PortFuture<'_, ()> {
        Box::pin(async move {
            let mut token = Arc::clone(&self.token).lock_owned().await;
            let _: Result<(), StoreError> = blocking(&*self.env.spawn, move || token.close_session()).await;
        })
    }
}
