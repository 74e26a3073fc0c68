//! The view's record of issued certificates and sessions, and which keys a removed node has.

use std::sync::Arc;

use bytes::Bytes;

use bascule_model::uid::NodeId;
use bascule_statemachine::codec::control::issued::{CredentialKind, IssuedCredential, IssuedState};
use bascule_statemachine::codec::control::rotation::RotationStep;

use crate::View;
use crate::persistent::Map;

/// The record at one control index.
#[derive(Debug, Clone, Default)]
pub struct Issued {
    /// The deadline of exposed keys, and the window for certificates from before an upgrade.
    pub state: IssuedState,
    certificates: Map<Bytes, Arc<IssuedCredential>>,
    sessions: Map<Bytes, ()>,
}

impl Issued {
    pub(crate) fn put(&mut self, mut row: IssuedCredential) {
        // A slice would keep its whole Raft entry in memory.
        (row.digest, row.serial) = (Bytes::copy_from_slice(&row.digest), Bytes::copy_from_slice(&row.serial));
        if row.kind() == CredentialKind::Session {
            self.sessions.insert(row.digest, ());
        } else {
            self.certificates.insert(row.digest.clone(), Arc::new(row));
        }
    }

    pub(crate) fn delete(&mut self, digest: &Bytes) {
        self.certificates.remove(digest);
        self.sessions.remove(digest);
    }

    /// Whether a certificate or session with this digest is on record.
    #[must_use]
    pub fn contains(&self, digest: &[u8]) -> bool {
        self.certificates.contains_key(digest) || self.sessions.contains_key(digest)
    }

    /// Whether recording the credential would change nothing.
    #[must_use]
    pub fn covers(&self, credential: &IssuedCredential) -> bool {
        let lacks_holder = self.certificate(&credential.digest).is_some_and(|it| credential.completes(it));
        self.contains(&credential.digest) && !lacks_holder
    }

    /// Looks a certificate up by its SHA-256 fingerprint.
    #[must_use]
    pub fn certificate(&self, fingerprint: &[u8]) -> Option<&IssuedCredential> {
        self.certificates.get(fingerprint).map(Arc::as_ref)
    }

    /// Returns the certificates in order of fingerprint, beginning at `from`.
    pub fn certificates(&self, from: Bytes) -> impl Iterator<Item = &IssuedCredential> {
        self.certificates.range(from..).map(|(_, row)| row.as_ref())
    }
}

/// Which keys of one kind a removed node has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExposedKeys {
    /// None that the cluster still accepts.
    Nothing,
    /// All but the newest.
    Earlier,
    /// All, because not every node has a replacement yet.
    All,
}

impl ExposedKeys {
    /// Whether a key is among them.
    #[must_use]
    pub const fn include(self, is_newest: bool) -> bool {
        matches!((self, is_newest), (Self::All, _) | (Self::Earlier, false))
    }
}

impl View {
    /// The CAs whose keys a removed node has.
    #[must_use]
    pub fn exposed_authorities(&self) -> ExposedKeys {
        self.exposed_until(RotationStep::DistributeAuthority)
    }

    /// The session keys that a removed node has. The newest is the one that encrypts.
    #[must_use]
    pub fn exposed_session_keys(&self) -> ExposedKeys {
        self.exposed_until(RotationStep::ActivateRootKey)
    }

    fn exposed_until(&self, replaced_by: RotationStep) -> ExposedKeys {
        match (&self.issued.state.exposure, &self.cluster) {
            (None, _) => ExposedKeys::Nothing,
            (Some(_), Some(cluster)) if cluster.rotation.steps().all(|step| step != replaced_by) => {
                ExposedKeys::Earlier
            }
            (Some(_), _) => ExposedKeys::All,
        }
    }

    /// Whether the private key of a recorded certificate is in the files of a removed node.
    #[must_use]
    pub fn is_held_by_removed_node(&self, certificate: &IssuedCredential) -> bool {
        certificate.holder != 0 && !self.members.may_be_member(NodeId(certificate.holder))
    }

    /// Whether clients are refused with this recorded certificate, because a removed node has its key.
    #[must_use]
    pub fn is_withdrawn(&self, certificate: &IssuedCredential) -> bool {
        self.is_held_by_removed_node(certificate) && !self.issued.state.kept.contains(&certificate.short_id())
    }
}
