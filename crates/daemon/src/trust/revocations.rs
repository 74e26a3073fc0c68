//! Keeps revocations in sync on a running node. Revocations stored in the control group are applied to the listeners
//! and the local list. Entries that `basculed revoke` adds to the local list are proposed to the control group.
//!
//! In: the view, the local revocation list.
//! Out: revoked serial numbers for the listeners, a re-signed list, proposals.
//! Never: undoes a revocation, or accepts a revoked client because the list could not be written.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;

use bascule_ingress::key_status::KeyStatus;
use bascule_model::ambient::{Clock, Entropy, Spawn, TaskKind};
use bascule_pki::RevokedSerials;
use bascule_pki::limits::SERIAL_MAX_BYTES;
use bascule_pki::revoked::{hex, normalize_serial};
use bascule_pki::server::ServerTls;
use bascule_statemachine::codec::control::{Command, Kind, RevokeCertificates, RevokedCertificate};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::propose::{ControlChange, Propose};
use bascule_view::View;
use bascule_view::revocations::Revocations;
use bascule_view::store::ViewStore;

use crate::config::tls::TlsConfig;
use crate::limits::{REVOCATION_BATCH_LIMIT_COUNT, REVOCATION_RETRY_MS, REVOCATION_SYNC_INTERVAL_MS};
use crate::process::error::Error;
use crate::trust::certificates::revoke::{self, SignMode};
use crate::trust::certificates::{CertIssuer, now_unix_s, own_crl};

/// The reason stored with revocations that come from a node's local list.
const REASON: &str = "revoked by `basculed revoke`";
/// Explains why a revocation is not replicated during an upgrade, and what to do.
const OLDER_BUILDS: &str = "the cluster is being upgraded from a version that does not replicate revocations: run `basculed revoke` on \
     every node; after `bascule cluster upgrade finish`, revocations are replicated automatically";

/// Enforces and replicates revocations on one node.
pub struct RevocationEnforcer {
    /// Provides the replicated revocations.
    pub view_store: Arc<ViewStore>,
    /// The TLS configurations of the API and peer listeners.
    pub listeners: Vec<Arc<ServerTls>>,
    /// Provides the cluster CAs.
    pub key_status: Arc<KeyStatus>,
    /// The directory that contains the revocation list.
    pub tls: TlsConfig,
    /// Proposes to the control group.
    pub propose: Arc<dyn Propose>,
    /// The management account's number.
    pub account: u64,
    /// Runs blocking file I/O.
    pub spawn: Arc<dyn Spawn>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The status that the admin listener reports.
    pub status: Arc<RevocationStatus>,
}

/// Tracks whether revocations are replicated. `basculed revoke` queries it through the admin listener.
#[derive(Default)]
pub struct RevocationStatus(Mutex<RevocationStatusInner>);

#[derive(Default)]
struct RevocationStatusInner {
    view_store: Weak<ViewStore>,
    /// The reason why local revocations are not replicated, if any.
    blocker: Option<ReplicationBlocker>,
}

/// The reason why a revocation is not replicated.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ReplicationBlocker {
    /// The operator must act first.
    NeedsOperator(&'static str),
    /// The proposal failed and will be retried.
    Failed(String),
}

/// The nodes on which a revocation is in effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RevocationScope {
    /// Every node rejects the certificate, or will before it serves calls again.
    Everywhere,
    /// Only this node rejects the certificate until the operator acts.
    LocalOnly {
        /// The reason and the required action.
        why: String,
    },
    /// Replication is pending.
    Pending {
        /// The reason for the delay.
        why: String,
    },
}

impl RevocationStatus {
    /// Returns where the revocation of this serial number is in effect.
    pub fn scope_of(&self, serial: &[u8]) -> RevocationScope {
        let state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(view_store) = state.view_store.upgrade() else {
            return RevocationScope::Pending { why: "the node is starting".to_owned() };
        };
        match (view_store.current().revocations.get(normalize_serial(serial)), &state.blocker) {
            (Some(_), _) => RevocationScope::Everywhere,
            (None, Some(ReplicationBlocker::NeedsOperator(why))) => {
                RevocationScope::LocalOnly { why: (*why).to_owned() }
            }
            (None, Some(ReplicationBlocker::Failed(why))) => RevocationScope::Pending { why: why.clone() },
            (None, None) => RevocationScope::Pending { why: "the revocation is still being replicated".to_owned() },
        }
    }

    fn attach(&self, view_store: &Arc<ViewStore>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).view_store = Arc::downgrade(view_store);
    }

    /// Records why replication is blocked, and returns whether the reason changed.
    fn set_blocker(&self, why: Option<ReplicationBlocker>) -> bool {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_news = state.blocker != why;
        state.blocker = why;
        is_news
    }
}

/// Returns whether the cluster's feature level supports replicated revocations.
fn is_replicated(view: &View) -> bool {
    view.cluster.as_ref().is_some_and(|cluster| cluster.has(Feature::Revocations))
}

/// The state of the local list when it last matched the view.
#[derive(Clone)]
struct SyncedCrl {
    stamp: Option<(u64, u64, i64, i64)>,
    revocations: Revocations,
    is_replicated: bool,
    due_unix_s: i64,
}

/// The result of comparing the local list with the view.
struct CrlDiff {
    /// Serial numbers that are only on the local list.
    waiting: Vec<Vec<u8>>,
    settled: SyncedCrl,
    /// The error from signing the list, if any. The listeners enforce revocations without the list.
    failure: Option<String>,
}

impl RevocationEnforcer {
    /// Applies the view's revocations to all listeners immediately, without any I/O.
    pub fn apply(&self) {
        let view = self.view_store.current();
        self.refuse(&view.revocations);
    }

    fn refuse(&self, revocations: &Revocations) {
        let serials = revocations.iter().map(|(serial, _)| serial.to_vec());
        let keys = self.key_status.summary();
        let bundle: String = keys.authorities.iter().map(|authority| authority.certificate.as_str()).collect();
        match RevokedSerials::by(&bundle, serials) {
            Ok(revoked) => self.listeners.iter().for_each(|tls| tls.set_revoked(revoked.clone())),
            // A missing cluster CA is harmless while nothing is revoked.
            Err(_) if revocations.is_empty() => {}
            Err(error) => {
                let folder = self.tls.folder.display();
                tracing::error!(%error, %folder, "cannot enforce revocations, because authority.pem cannot be read");
            }
        }
    }

    /// Runs forever, applying view changes to the listeners and syncing the local list with the control group.
    pub async fn run(self: Arc<Self>) {
        self.status.attach(&self.view_store);
        tokio::join!(self.follow(), self.sync_list());
    }

    async fn follow(&self) {
        let mut changes = self.view_store.changes();
        let mut applied = Revocations::default();
        let mut keys = self.key_status.summary();
        loop {
            let now = self.view_store.current().revocations.clone();
            let keys_now = self.key_status.summary();
            if !now.is_same(&applied) || !Arc::ptr_eq(&keys_now, &keys) {
                keys = keys_now;
                self.refuse(&now);
                if now.len() > applied.len() {
                    tracing::info!(revoked = now.len(), "applied new certificate revocations");
                }
                applied = now;
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    async fn sync_list(self: &Arc<Self>) {
        let mut settled: Option<SyncedCrl> = None;
        let mut logged = None;
        loop {
            tokio::time::sleep(Duration::from_millis(REVOCATION_SYNC_INTERVAL_MS)).await;
            let (done, compared) = oneshot::channel();
            let (this, before) = (Arc::clone(self), settled.clone());
            let work = move || drop(done.send(this.compare(before.as_ref())));
            self.spawn.block(TaskKind::Maintenance, Box::new(work));
            // A panic has already been logged; try again at the next interval.
            let Ok(compared) = compared.await else { continue };
            let failure = match compared {
                Ok(None) => continue,
                Ok(Some(compared)) => {
                    let passed = self.replicate(&compared.waiting).await;
                    let failure = passed.err().or(compared.failure);
                    settled = failure.is_none().then_some(compared.settled);
                    failure
                }
                Err(error) => Some(error.chain()),
            };
            if let Some(why) = failure.as_ref().filter(|why| logged.as_ref() != Some(*why)) {
                tracing::warn!(why, folder = %self.tls.folder.display(), "cannot sync revoked.pem with the cluster; retrying");
            }
            let pause = failure.is_some();
            logged = failure;
            if pause {
                tokio::time::sleep(Duration::from_millis(REVOCATION_RETRY_MS)).await;
            }
        }
    }

    /// Adds the view's revocations to the local list, re-signs it if due, and returns the local-only entries. Returns
    /// `None` if nothing changed.
    fn compare(&self, before: Option<&SyncedCrl>) -> Result<Option<CrlDiff>, Error> {
        let view = self.view_store.current();
        let (revocations, is_replicated) = (view.revocations.clone(), is_replicated(&view));
        let now = now_unix_s(&*self.clock);
        let is_settled = |it: &SyncedCrl| {
            let same = it.revocations.is_same(&revocations) && it.is_replicated == is_replicated;
            same && it.stamp == self.stamp() && now < it.due_unix_s
        };
        if before.is_some_and(is_settled) {
            return Ok(None);
        }
        // Take the file's metadata before reading it, so that a concurrent write is detected next time.
        let stamp = self.stamp();
        let listed: BTreeSet<Vec<u8>> = match revoke::read(&self.tls.folder)? {
            Some(list) => list.revoked.iter().map(|serial| normalize_serial(serial).to_vec()).collect(),
            None => BTreeSet::new(),
        };
        // A list from an older build may contain invalid serial numbers, which would make the control group reject the
        // whole batch.
        let is_serial = |serial: &&Vec<u8>| (1..=SERIAL_MAX_BYTES).contains(&serial.len());
        let waiting =
            listed.iter().filter(is_serial).filter(|serial| revocations.get(serial).is_none()).cloned().collect();
        let mut settled = SyncedCrl { stamp, revocations, is_replicated, due_unix_s: i64::MAX };
        let mut failure = None;
        if !listed.is_empty() || !settled.revocations.is_empty() {
            let state = settled.revocations.iter().map(|(serial, _)| serial.to_vec());
            let signed = CertIssuer::open(&self.tls, &*self.clock, &*self.entropy)
                .and_then(|issuer| issuer.update_crl(state, SignMode::IfDue));
            match signed {
                // The next comparison picks up any change to the file, including this one.
                Ok(listed) => settled.due_unix_s = listed.map_or(i64::MAX, |listed| listed.due_unix_s),
                Err(error) => failure = Some(format!("the list cannot be signed: {}", error.chain())),
            }
        }
        Ok(Some(CrlDiff { waiting, settled, failure }))
    }

    /// Returns the list file's inode, size and modification time, for change detection.
    fn stamp(&self) -> Option<(u64, u64, i64, i64)> {
        let facts = fs::metadata(own_crl(&self.tls.folder)).ok()?;
        Some((facts.ino(), facts.size(), facts.mtime(), facts.mtime_nsec()))
    }

    /// Proposes local revocations to the control group.
    async fn replicate(&self, waiting: &[Vec<u8>]) -> Result<(), String> {
        if waiting.is_empty() {
            self.status.set_blocker(None);
            return Ok(());
        }
        if !is_replicated(&self.view_store.current()) {
            if self.status.set_blocker(Some(ReplicationBlocker::NeedsOperator(OLDER_BUILDS))) {
                tracing::warn!(
                    revoked = waiting.len(),
                    why = OLDER_BUILDS,
                    "some certificates are revoked on this node only"
                );
            }
            return Ok(());
        }
        for some in waiting.chunks(REVOCATION_BATCH_LIMIT_COUNT) {
            if let Err(why) = self.propose(some).await {
                self.status.set_blocker(Some(ReplicationBlocker::Failed(why.clone())));
                return Err(why);
            }
        }
        let serials = waiting.iter().take(8).map(|serial| hex(serial)).collect::<Vec<_>>().join(" ");
        tracing::info!(revoked = waiting.len(), serials, "replicated this node's revocations to the cluster");
        self.status.set_blocker(None);
        Ok(())
    }

    async fn propose(&self, serials: &[Vec<u8>]) -> Result<(), String> {
        let certificate = |serial: &Vec<u8>| RevokedCertificate {
            serial: Bytes::copy_from_slice(serial),
            identity: String::new(),
            reason: REASON.to_owned(),
        };
        let revoke = RevokeCertificates { certificates: serials.iter().map(certificate).collect() };
        let command =
            Command { account: self.account, kind: Some(Kind::RevokeCertificates(revoke)), ..Command::default() };
        let change = ControlChange { command, record: Bytes::new(), only_in_term: None };
        let failed = |why: String| format!("the control group did not accept the revocations: {why}");
        match self.propose.control(change).await.map_err(|error| failed(error.to_string()))?.outcome {
            Outcome::Done(_) => Ok(()),
            Outcome::Refused(fault) => Err(failed(fault.to_string())),
            Outcome::Dropped => Err(failed("the leader changed".to_owned())),
        }
    }
}
