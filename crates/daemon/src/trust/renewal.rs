//! Renews the node's certificates in the background and tracks expiring ones that cannot be renewed.
//!
//! In: the current time, the certificate files.
//! Out: new files, which listeners reload automatically; failures in the log, the metrics and the cluster status.
//! Never: requires a restart or blocks a client.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;

use bascule_ingress::cert_expiry::{CertHolder, ExpiringCert, ExpiryTracker};
use bascule_model::ambient::{Spawn, TaskKind};

use crate::config::tls::TlsConfig;
use crate::disk::data_dir::NodeIdentity;
use crate::disk::scrub::Check;
use crate::limits::{AUTHORITY_ALARM_SECONDS, RENEWAL_INTERVAL_MS};
use crate::process::system::Env;
use crate::trust::certificates::renewal::{CertPurpose, CertRenewer, CertStatus, RenewalReport};
use crate::trust::certificates::revoke;

/// The certificate renewal service of one node.
pub struct RenewalService {
    tls: Mutex<TlsConfig>,
    files: Mutex<()>,
    identity: NodeIdentity,
    env: Env,
    endings: Arc<ExpiryTracker>,
    /// The latest report, and the failures already logged.
    last: Mutex<(RenewalReport, Vec<(CertPurpose, String)>)>,
}

impl RenewalService {
    /// Creates the service without checking any certificates yet.
    #[must_use]
    pub fn new(tls: TlsConfig, identity: NodeIdentity, env: Env) -> Arc<Self> {
        let endings = ExpiryTracker::new(Arc::clone(&env.clock));
        Arc::new(Self { tls: Mutex::new(tls), files: Mutex::default(), identity, env, endings, last: Mutex::default() })
    }

    /// Returns the tracker of expiring certificates that are not renewed automatically.
    #[must_use]
    pub const fn expiring(&self) -> &Arc<ExpiryTracker> {
        &self.endings
    }

    /// Replaces the TLS settings after a reload.
    pub fn replace(&self, tls: TlsConfig) {
        *self.tls.lock().unwrap_or_else(PoisonError::into_inner) = tls;
    }

    /// Returns a check of the scrub that holds [`Self::lock_files`] while it runs.
    pub fn with_files_locked(self: Arc<Self>, mut check: Check) -> Check {
        Box::new(move |pace| {
            let _no_rotation = self.lock_files();
            check(pace)
        })
    }

    /// Keeps other threads from changing the node's certificates and keys, and returns the TLS settings. May block.
    pub fn lock_files(&self) -> (MutexGuard<'_, ()>, TlsConfig) {
        let lock = self.files.lock().unwrap_or_else(PoisonError::into_inner);
        (lock, self.settings())
    }

    /// Returns the current TLS settings.
    pub fn settings(&self) -> TlsConfig {
        self.tls.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Renews the certificates that are due. Performs blocking file I/O.
    pub fn renew_due(&self) {
        let (_lock, tls) = self.lock_files();
        let revoked = revoke::read(&tls.folder).ok().flatten().map(|list| list.revoked).unwrap_or_default();
        let Env { clock, entropy } = &self.env;
        let (cluster, node) = (self.identity.cluster, self.identity.node);
        let renewer = CertRenewer { tls: &tls, cluster, node, clock: &**clock, entropy: &**entropy };
        let report = renewer.renew_due(|serial| revoked.iter().any(|one| one == serial));
        let now = i64::try_from(clock.wall().0 / 1_000).unwrap_or(i64::MAX);
        self.endings.set_own(expiring(&report, now));
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        report.log(&tls.folder, &mut last.1);
        last.0 = report;
    }

    /// Returns the expiry time of each certificate, in seconds since the Unix epoch.
    #[must_use]
    pub fn expiry_times(&self) -> Vec<(CertPurpose, i64)> {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        last.0.kept.iter().map(|kept| (kept.purpose, kept.until_unix_s)).collect()
    }

    /// Checks the certificates periodically, forever.
    pub async fn run(self: Arc<Self>, spawn: Arc<dyn Spawn>) {
        loop {
            tokio::time::sleep(Duration::from_millis(RENEWAL_INTERVAL_MS)).await;
            let (done, looked) = oneshot::channel();
            let this = Arc::clone(&self);
            let look = move || {
                this.renew_due();
                let _ = done.send(());
            };
            spawn.block(TaskKind::Maintenance, Box::new(look));
            // A panic has already been logged; try again at the next interval.
            let _ = looked.await;
        }
    }
}

/// Returns the expiries that need an operator: failed renewals, and a cluster CA that expires within a year.
fn expiring(report: &RenewalReport, now_unix_s: i64) -> Vec<ExpiringCert> {
    let ending = |kept: &CertStatus| {
        let whose = if kept.purpose == CertPurpose::Authority { CertHolder::Authority } else { CertHolder::Node };
        let ends = kept.until_unix_s.saturating_sub(now_unix_s) < AUTHORITY_ALARM_SECONDS;
        let is_told = if whose == CertHolder::Authority { ends } else { kept.failure.is_some() };
        is_told.then(|| ExpiringCert {
            whose,
            identity: kept.identity.clone(),
            serial: kept.serial.clone(),
            until_unix_s: kept.until_unix_s,
            why: kept.failure.clone().unwrap_or_default(),
        })
    };
    report.kept.iter().filter_map(ending).collect()
}
