//! Proves on a running node that its next start could open the seal, and rewraps the key files.
//!
//! A proof uses nothing that only the running node has. It reads the provider file, the secret and the key files
//! again, and logs in again.

use std::sync::Arc;

use tokio::sync::oneshot;

use bascule_keyring::seal::Seal;
use bascule_model::ambient::{Spawn, TaskKind};
use bascule_providers::folder::KeyFolder;
use bascule_providers::sealing::Sealer;

use super::{Opener, files, open_keys, reason, use_newest_version};
use crate::config::Settings;
use crate::process::system::System;
use crate::trust::renewal::RenewalService;

/// What one proof has found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SealProof {
    /// Why a start could not open the seal.
    pub unseal_error: Option<String>,
    /// Why the files may still need an old version of the provider's key.
    pub rewrap_error: Option<String>,
}

/// Makes the proofs of one node.
pub struct SealProver {
    node: Arc<SealedNode>,
    /// That of the last proof. A PIN or secret id that was rejected must not be tried again and again.
    sealer: Option<Sealer>,
}

/// A node's settings, and the other writers of its key files.
pub struct SealedNode {
    /// The settings, with the open seal.
    pub settings: Settings,
    /// Locks the root key and the keys in `tls.folder`.
    pub renewal: Arc<RenewalService>,
    /// Locks the local customer-managed keys.
    pub key_folder: Arc<KeyFolder>,
    /// Runs the file operations.
    pub spawn: Arc<dyn Spawn>,
}

impl SealProver {
    /// Reads nothing yet.
    #[must_use]
    pub fn new(node: SealedNode) -> Self {
        Self { node: Arc::new(node), sealer: None }
    }

    /// Rewraps first, because that mends a seal whose version was retired.
    pub async fn prove(&mut self) -> SealProof {
        let mut sealer = match self.node.blocking(SealedNode::new_sealer).await {
            Ok(sealer) => sealer,
            Err(why) => return SealProof { unseal_error: Some(why), rewrap_error: None },
        };
        if let Some(earlier) = &self.sealer {
            sealer.take_over(earlier);
        }
        let rewrap_error = self.node.rewrap(&mut sealer).await.err();
        let unseal_error = self.node.unseal(&mut sealer).await.err();
        sealer.log_out().await;
        self.sealer = Some(sealer);
        // A provider that is down fails both, and that is one problem.
        SealProof { rewrap_error: rewrap_error.filter(|_| unseal_error.is_none()), unseal_error }
    }
}

impl SealedNode {
    fn new_sealer(&self) -> Result<Sealer, String> {
        let opener =
            super::check(&self.settings).and_then(|()| Opener::new(&self.settings, None, Arc::clone(&self.spawn)));
        let mut sealer = opener.map_err(|error| error.chain())?.sealer;
        // The recovery key must not stay on the node, so the next start cannot count on it.
        sealer.recovery = None;
        Ok(sealer)
    }

    async fn rewrap(self: &Arc<Self>, sealer: &mut Sealer) -> Result<(), String> {
        use_newest_version(sealer, self.settings.seal()).await?;
        self.blocking(Self::rewrap_files).await
    }

    fn rewrap_files(&self) -> Result<(), String> {
        let seal = self.settings.seal();
        if !self.scan()?.iter().any(|file| file.has_other_wrapping(seal)) {
            return Ok(());
        }
        let _locks = (self.renewal.lock_files(), self.key_folder.lock());
        files::rewrap(&self.scan()?, seal)?;
        tracing::info!("rewrapped the key files under the newest version of the seal's key");
        Ok(())
    }

    async fn unseal(self: &Arc<Self>, sealer: &mut Sealer) -> Result<(), String> {
        let files = self.blocking(Self::scan).await?;
        let opened = Seal::new(None, open_keys(sealer, &files).await.map_err(reason)?, Arc::new(System));
        self.blocking(move |node| files::check_intact(&node.settings, &opened)).await
    }

    fn scan(&self) -> Result<Vec<files::KeyFile>, String> {
        files::scan(&self.settings).map_err(|error| error.chain())
    }

    async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let (node, (done, result)) = (Arc::clone(self), oneshot::channel());
        self.spawn.block(TaskKind::Maintenance, Box::new(move || drop(done.send(work(&node)))));
        result.await.unwrap_or_else(|_| Err("the check was interrupted".to_owned()))
    }
}
