//! Renews the node's certificates in the background and tracks expiring ones that cannot be renewed.
//!
//! In: the current time, the certificate files.
//! Out: new files, which listeners reload automatically; failures in the log, the metrics and the cluster status.
//! Never: requires a restart or blocks a client.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;

use bascule_ingress::endings::{Ending, Endings, Whose};
use bascule_model::ambient::{Spawn, TaskKind};

use crate::ambient::Air;
use crate::certificates::revoke;
use crate::certificates::upkeep::{Keeper, Kept, Purpose, Report};
use crate::config::settings::Tls;
use crate::folder::Identity;
use crate::limits::{AUTHORITY_ALARM_SECONDS, UPKEEP_INTERVAL_MS};

/// The certificate renewal service of one node.
pub struct Renewal {
    tls: Mutex<Tls>,
    identity: Identity,
    air: Air,
    endings: Arc<Endings>,
    /// The latest report, and the failures already logged.
    last: Mutex<(Report, Vec<(Purpose, String)>)>,
}

impl Renewal {
    /// Creates the service without checking any certificates yet.
    #[must_use]
    pub fn new(tls: Tls, identity: Identity, air: Air) -> Arc<Self> {
        let endings = Endings::new(Arc::clone(&air.clock));
        Arc::new(Self { tls: Mutex::new(tls), identity, air, endings, last: Mutex::default() })
    }

    /// Returns the tracker of expiring certificates that are not renewed automatically.
    #[must_use]
    pub const fn endings(&self) -> &Arc<Endings> {
        &self.endings
    }

    /// Replaces the TLS settings after a reload.
    pub fn replace(&self, tls: Tls) {
        *self.tls.lock().unwrap_or_else(PoisonError::into_inner) = tls;
    }

    /// Renews the certificates that are due. Performs blocking file I/O.
    pub fn look(&self) {
        let tls = self.tls.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let revoked = revoke::read(&tls.folder).ok().flatten().map(|list| list.revoked).unwrap_or_default();
        let Air { clock, entropy } = &self.air;
        let (cluster, node) = (self.identity.cluster, self.identity.node);
        let keeper = Keeper { tls: &tls, cluster, node, clock: &**clock, entropy: &**entropy };
        let report = keeper.look(|serial| revoked.iter().any(|one| one == serial));
        let now = i64::try_from(clock.wall().0 / 1_000).unwrap_or(i64::MAX);
        self.endings.own(endings(&report, now));
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        report.tell(&tls.folder, &mut last.1);
        last.0 = report;
    }

    /// Returns the expiry time of each certificate, in seconds since the Unix epoch.
    #[must_use]
    pub fn ends(&self) -> Vec<(Purpose, i64)> {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        last.0.kept.iter().map(|kept| (kept.purpose, kept.until_unix_s)).collect()
    }

    /// Checks the certificates periodically, forever.
    pub async fn run(self: Arc<Self>, spawn: Arc<dyn Spawn>) {
        loop {
            tokio::time::sleep(Duration::from_millis(UPKEEP_INTERVAL_MS)).await;
            let (done, looked) = oneshot::channel();
            let this = Arc::clone(&self);
            let look = move || {
                this.look();
                let _ = done.send(());
            };
            spawn.block(TaskKind::Upkeep, Box::new(look));
            // A panic has already been logged; try again at the next interval.
            let _ = looked.await;
        }
    }
}

/// Returns the expiries that need an operator: failed renewals, and a cluster CA that expires within a year.
fn endings(report: &Report, now_unix_s: i64) -> Vec<Ending> {
    let ending = |kept: &Kept| {
        let whose = if kept.purpose == Purpose::Authority { Whose::Authority } else { Whose::Node };
        let ends = kept.until_unix_s.saturating_sub(now_unix_s) < AUTHORITY_ALARM_SECONDS;
        let is_told = if whose == Whose::Authority { ends } else { kept.trouble.is_some() };
        is_told.then(|| Ending {
            whose,
            identity: kept.identity.clone(),
            serial: kept.serial.clone(),
            until_unix_s: kept.until_unix_s,
            why: kept.trouble.clone().unwrap_or_default(),
        })
    };
    report.kept.iter().filter_map(ending).collect()
}
