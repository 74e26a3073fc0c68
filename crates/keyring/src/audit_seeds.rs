//! Derives the seeds of the keys that sign the heads of audit logs.
//!
//! Heads are signed when they are exported. Every node has the root key, so a stored signature would prove no more than
//! the encrypted log and its anchor. A derived key needs no new file. The price is that a signature does not identify a
//! node.

use bascule_model::id::ClusterId;

use crate::cipher;
use crate::root_keys::RootKeys;
use crate::secret::Secret;

/// Returns the seeds of the permanent key, from the first root key, and of the current key, from the active one. They
/// are equal until the root key is rotated, and again after the earlier root keys are destroyed.
#[must_use]
pub fn derive(root: &RootKeys, cluster: ClusterId) -> [Secret; 2] {
    let input: [&[u8]; 2] = [b"bascule audit signing key\0", &cluster.0];
    [root.oldest(), root.active()].map(|key| Secret::new(cipher::hmac_sha256(key.secret().expose(), &input)))
}
