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

    /// Returns the recorded certificates that a removal or recovery has spared.
    fn kept(&self) -> impl Iterator<Item = &IssuedCredential> {
        self.state.kept.iter().filter_map(|id| {
            self.certificates(Bytes::copy_from_slice(&id.to_be_bytes())).next().filter(|it| it.short_id() == *id)
        })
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
        self.is_held_by_removed_node(certificate) && !self.is_kept(certificate)
    }

    /// Returns the certificates that stay valid although a removed node has their keys.
    pub fn kept_certificates(&self) -> impl Iterator<Item = &IssuedCredential> {
        // The record can be long, and usually nothing is kept.
        let all = self.issued.kept().next().map(|_| self.issued.certificates(Bytes::new()));
        all.into_iter().flatten().filter(|it| self.is_held_by_removed_node(it) && self.is_kept(it))
    }

    fn is_kept(&self, certificate: &IssuedCredential) -> bool {
        self.issued.kept().any(|kept| self.is_kept_with(kept, certificate))
    }

    /// Whether a removal that keeps the certificate `kept` also keeps `certificate`. A node can replace its operator
    /// certificate while the caller of the removal still presents the earlier one. The operator then has only the
    /// replacement, so that stays valid too.
    #[must_use]
    pub fn is_kept_with(&self, kept: &IssuedCredential, certificate: &IssuedCredential) -> bool {
        let is_replacement = [kept, certificate].iter().all(|it| it.kind() == CredentialKind::Operator)
            && kept.holder == certificate.holder
            && kept.recorded_ms <= certificate.recorded_ms;
        kept.digest == certificate.digest || (is_replacement && self.revocations.get(&kept.serial).is_none())
    }
}

#[cfg(test)]
mod tests {
    use bascule_statemachine::codec::control::rows::{MetaRow, NodeRow, RevokedCertificateRow};
    use bascule_statemachine::codec::control::{NodeState, RevokedCertificate};
    use bascule_statemachine::control::state::{Effect, Row};

    use super::CredentialKind::{Operator, Server};
    use super::*;

    /// In the order in which they were recorded: the byte that fills the digest, the kind and the holder.
    const RECORDED: [(u8, CredentialKind, u64); 6] =
        [(1, Operator, 1), (2, Operator, 1), (3, Operator, 1), (4, Server, 1), (5, Operator, 2), (6, Operator, 3)];

    /// Nodes 1 and 2 are gone.
    fn view(kept: &[u8], revoked: &[u8]) -> View {
        let kept = kept.iter().map(|byte| u64::from_be_bytes([*byte; 8])).collect();
        let meta = MetaRow {
            cluster_id: vec![1; 16].into(),
            partition: "aws".to_owned(),
            region: "us-east-1".to_owned(),
            issued: Some(Box::new(IssuedState { kept, ..IssuedState::default() })),
            ..MetaRow::default()
        };
        let nodes = [(1, NodeState::Gone), (2, NodeState::Gone), (3, NodeState::Active)]
            .map(|(id, state)| Row::Node(NodeRow { id, state: state.into(), ..NodeRow::default() }));
        let recorded = RECORDED.map(|(byte, kind, holder)| {
            Row::IssuedCredential(IssuedCredential {
                digest: vec![byte; 32].into(),
                serial: vec![byte].into(),
                kind: kind.into(),
                holder,
                recorded_ms: byte.into(),
                ..IssuedCredential::default()
            })
        });
        let revoked = revoked.iter().map(|byte| {
            let certificate = Some(RevokedCertificate { serial: vec![*byte].into(), ..RevokedCertificate::default() });
            Row::RevokedCertificate(RevokedCertificateRow { certificate, revoked_ms: 0 })
        });
        let rows = [Row::Cluster(meta)].into_iter().chain(nodes).chain(recorded).chain(revoked);
        let mut view = View::default();
        view.apply_effects(rows.map(|row| Effect::Upsert(Box::new(row))));
        view
    }

    #[test]
    fn a_kept_operator_certificate_also_keeps_its_replacements_until_it_is_revoked() {
        let rows: [(&[u8], &[u8], &[u8]); 5] =
            [(&[], &[], &[]), (&[2], &[], &[2, 3]), (&[3], &[], &[3]), (&[2], &[2], &[2]), (&[9], &[], &[])];
        for (kept, revoked, expected) in rows {
            let view = view(kept, revoked);
            let listed: Vec<u8> = view.kept_certificates().map(|it| it.digest[0]).collect();
            assert_eq!(listed, expected, "kept {kept:?}, revoked {revoked:?}");
            for certificate in view.issued.certificates(Bytes::new()) {
                let is_spared = certificate.holder == 3 || expected.contains(&certificate.digest[0]);
                assert_eq!(view.is_withdrawn(certificate), !is_spared, "{certificate:?}");
            }
        }
    }
}
