//! The cluster-wide keys that a running node uses, which a rotation replaces without a restart.

use std::sync::Arc;

use crate::at_rest::AtRestCipher;
use crate::error::Error;
use crate::mac::HandleKeys;
use crate::node_keys::NodeKeys;
use crate::root_keys::RootKeys;
use crate::session::SessionKeys;

/// Handles to the keys in use.
#[derive(Debug, Clone)]
pub struct LiveKeys {
    /// Wraps data keys and the keys of backups.
    pub root: Arc<RootKeys>,
    /// Encrypts rows and log records.
    pub at_rest: AtRestCipher,
    /// Authenticates receipt handles and page tokens.
    pub handles: Arc<HandleKeys>,
    /// Encrypts session tokens.
    pub sessions: Arc<SessionKeys>,
}

impl LiveKeys {
    /// Switches to the content of the two key files. Both must already be synced to disk.
    ///
    /// # Errors
    /// Fails if `root` lacks a key that `keys` refers to, or if no random bytes are available.
    pub fn install(&self, root: &RootKeys, keys: &NodeKeys) -> Result<(), Error> {
        keys.check_root_keys(root)?;
        self.root.set(root, keys.active_root())?;
        self.at_rest.set_keys(keys.at_rest_keys())?;
        self.handles.set_keys(keys.token_keys());
        self.sessions.set_keys(keys.token_keys());
        Ok(())
    }
}

#[cfg(test)]
mod tests;
