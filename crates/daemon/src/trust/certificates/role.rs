//! Signs role certificates. The CA's key is read for each one, so that it does not stay in memory.

use std::sync::Arc;

use tokio::sync::oneshot;

use bascule_ingress::ports::role_certificates::{RoleCertificates, SignedRole};
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::time::Millis;
use bascule_pki::authority::{Leaf, Validity};
use bascule_pki::role::RoleNames;
use bascule_pki::{inventory, pem};

use crate::config::tls::TlsConfig;
use crate::process::error::Error;
use crate::process::system::Env;
use crate::trust::certificates::{CertIssuer, read_optional, serial, server_authorities, validity};
use crate::trust::renewal::RenewalService;

/// Signs with the files in `tls.folder`.
pub struct RoleSigner {
    /// Knows the current TLS settings.
    pub renewal: Arc<RenewalService>,
    /// The clock and the source of serial numbers.
    pub env: Env,
    /// Runs the reads of the files.
    pub spawn: Arc<dyn Spawn>,
}

impl RoleCertificates for RoleSigner {
    fn sign(&self, request: String, names: RoleNames, until: Millis) -> PortFuture<'_, Result<SignedRole, String>> {
        let ((done, signed), tls, env) = (oneshot::channel(), self.renewal.settings(), self.env.clone());
        let work = move || drop(done.send(sign(&tls, &env, &request, names, until).map_err(|error| error.chain())));
        self.spawn.block(TaskKind::Call, Box::new(work));
        Box::pin(async { signed.await.map_err(|_| "the node is stopping".to_owned())? })
    }
}

fn sign(tls: &TlsConfig, env: &Env, request: &str, names: RoleNames, until: Millis) -> Result<SignedRole, Error> {
    let CertIssuer { authority, .. } = CertIssuer::open(tls, &*env.clock, &*env.entropy)?;
    let own = inventory::fingerprint_sha256(authority.certificate_pem())?;
    let is_own = |block: &&str| inventory::fingerprint_sha256(block).is_ok_and(|it| it == own);
    if !pem::blocks(&read_optional(&tls.authorities)?).iter().any(is_own) {
        let why = "the node would refuse it; add the cluster's `authority.pem` to `tls.authorities`".to_owned();
        return Err(Error::NotIssued { why });
    }
    let span = Validity { not_after_unix_s: i64::try_from(until.0 / 1_000).unwrap_or(0), ..validity(&*env.clock, 0) };
    let certificate = authority.sign(request, &Leaf::Role(names), span, serial(&*env.entropy)?)?;
    let serial = inventory::parse_pem(&certificate)?.pop().map(|facts| facts.serial).unwrap_or_default();
    Ok(SignedRole { certificate, serial, authorities: server_authorities(tls)?.0 })
}
