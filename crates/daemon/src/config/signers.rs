//! What a process needs to reach the providers that hold signing keys.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use bascule_providers::signing::Signer;

use crate::config::proxy::ProxyConfig;

/// The way to the signers. Its clones share the signers that are open, and so their logins.
#[derive(Clone, Default)]
pub struct NodeSigners {
    /// The file `keys.providers`.
    pub providers: Option<PathBuf>,
    /// The outbound proxy.
    pub proxy: Option<ProxyConfig>,
    /// The signers that have been used, by name.
    pub open: Arc<Mutex<BTreeMap<String, Arc<Signer>>>>,
}

impl fmt::Debug for NodeSigners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeSigners").field("providers", &self.providers).finish_non_exhaustive()
    }
}

impl PartialEq for NodeSigners {
    fn eq(&self, other: &Self) -> bool {
        self.providers == other.providers && self.proxy == other.proxy
    }
}

impl Eq for NodeSigners {}
