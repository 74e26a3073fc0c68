//! The provider that keeps each key in a file on every node.

use std::sync::Arc;

use bascule_keyring::key_store::{Destruction, KeyFiles, StoreError, StoreFuture};
use bascule_keyring::provider::local::LocalProvider;
use bascule_keyring::provider::{KeyContext, KeyProvider, WrappedKey};
use bascule_keyring::secret::Secret;
use bascule_model::ambient::Entropy;

use crate::backend::{Backend, refused, unavailable};

pub(crate) struct Local {
    pub(crate) files: Arc<dyn KeyFiles>,
    pub(crate) entropy: Arc<dyn Entropy>,
}

impl Local {
    async fn load(&self, key: &str) -> Result<LocalProvider, StoreError> {
        let secret =
            Secret::from_slice(&self.files.get(key).await?).ok_or_else(|| refused("the key has the wrong length"))?;
        Ok(LocalProvider::new(secret, Arc::clone(&self.entropy)))
    }
}

impl Backend for Local {
    fn create<'a>(&'a self, name: &'a str) -> StoreFuture<'a, String> {
        Box::pin(async move {
            let secret = Secret::generate(&*self.entropy).map_err(unavailable)?;
            if let Err(error) = self.files.put(name, secret.expose()).await {
                // Nothing uses the key, so a copy that remains does no harm.
                let _ = self.files.destroy(name).await;
                return Err(error);
            }
            Ok(name.to_owned())
        })
    }

    fn wrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, secret: &'a Secret) -> StoreFuture<'a, WrappedKey> {
        Box::pin(async move { self.load(key).await?.wrap(context, secret).map_err(unavailable) })
    }

    fn unwrap<'a>(&'a self, key: &'a str, context: &'a KeyContext, wrapped: &'a WrappedKey) -> StoreFuture<'a, Secret> {
        Box::pin(async move {
            self.load(key).await?.unwrap(context, wrapped).map_err(|_| refused("the key does not match the data key"))
        })
    }

    fn destroy<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Destruction> {
        self.files.destroy(key)
    }
}
