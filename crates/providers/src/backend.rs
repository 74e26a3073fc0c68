//! The trait that each kind of provider implements. The registry adds account checks, timeouts and metrics.

use std::fmt::Display;

use bascule_keyring::key_store::{Destruction, StoreError, StoreFuture};
use bascule_keyring::provider::{KeyContext, WrappedKey};
use bascule_keyring::secret::Secret;
use bascule_model::ambient::PortFuture;

use crate::signing::Signing;

/// A service or device that holds keys. `key` is a value that `create` returned.
pub(crate) trait Backend: Send + Sync {
    /// Creates a key labelled `name`, and returns the provider's identifier for it.
    fn create<'a>(&'a self, name: &'a str) -> StoreFuture<'a, String>;
    fn wrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, secret: &'a Secret) -> StoreFuture<'a, WrappedKey>;
    fn unwrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, wrapped: &'a WrappedKey) -> StoreFuture<'a, Secret>;
    fn destroy<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Destruction>;
    /// Returns the provider as a signer, if it can sign.
    fn signing(&self) -> Option<&dyn Signing> {
        None
    }
    /// Removes what `destroy` left behind. Providers that can repeat it without a marker leave nothing.
    fn remove_marker<'a>(&'a self, _key: &'a str) -> StoreFuture<'a, ()> {
        Box::pin(std::future::ready(Ok(())))
    }
    /// Whether `key` has a newer version than the one in `wrapped`. Providers that cannot retire a version say no.
    fn has_newer_version<'a>(&'a self, _key: &'a str, _wrapped: &'a WrappedKey) -> StoreFuture<'a, bool> {
        Box::pin(std::future::ready(Ok(false)))
    }
    /// Extends the provider's login, if that is due.
    fn renew_login(&self) -> PortFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
    /// Ends the provider's login, so that the next call must present its credentials again.
    fn log_out(&self) -> PortFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}

pub(crate) fn unavailable(why: impl Display) -> StoreError {
    StoreError::Unavailable(why.to_string())
}

pub(crate) fn refused(why: impl Display) -> StoreError {
    StoreError::Refused(why.to_string())
}

pub(crate) fn malformed_response() -> StoreError {
    unavailable("its response is incomplete or malformed")
}

/// Logs a cause that may name paths or addresses, which only operators may see.
pub(crate) fn logged(what: &str, cause: impl Display) -> StoreError {
    tracing::warn!(what, %cause, "a key provider failed");
    unavailable(format!("{what}; the node's log has the cause"))
}
