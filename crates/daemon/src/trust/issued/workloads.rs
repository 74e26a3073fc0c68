//! Puts the certificates of workload logins on record.

use std::sync::Arc;
use std::time::Duration;

use bascule_ingress::ports::role_certificates::{RoleCertificates, SignedRole};
use bascule_keyring::session::SessionRecord;
use bascule_model::ambient::PortFuture;
use bascule_model::time::Millis;
use bascule_pki::role::RoleNames;
use bascule_statemachine::codec::control::issued::CredentialKind;

use crate::trust::issued::IssuedRecord;

/// How long a login waits for its record while a key is exposed.
const WAIT_LIMIT_MS: u64 = 5_000;

/// Records what another signer signs.
pub struct RecordingSigner {
    /// Signs.
    pub signer: Arc<dyn RoleCertificates>,
    /// Records.
    pub record: Arc<IssuedRecord>,
}

impl RoleCertificates for RecordingSigner {
    fn sign(&self, request: String, names: RoleNames, until: Millis) -> PortFuture<'_, Result<SignedRole, String>> {
        Box::pin(async move {
            let signed = self.signer.sign(request, names, until).await?;
            let added = self.record.add_certificate(&signed.certificate, CredentialKind::Workload, None);
            let fingerprint = added.map_err(|error| error.to_string())?;
            // The workload may connect to another node next, which would refuse the certificate without its record.
            if self.record.is_enforced() {
                let mut changes = self.record.view_store.changes();
                let recorded = async {
                    while !self.record.view_store.current().issued.contains(&fingerprint) {
                        let Ok(()) = changes.changed().await else { return };
                    }
                };
                let _ = tokio::time::timeout(Duration::from_millis(WAIT_LIMIT_MS), recorded).await;
            }
            Ok(signed)
        })
    }
}
