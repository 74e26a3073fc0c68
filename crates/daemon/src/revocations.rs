//! Keeps revocations in sync on a running node. Revocations in the control group go to the listeners and the local
//! list; entries that `basculed revoke` added to the local list go to the control group.
//!
//! In: the view, the local revocation list.
//! Out: revoked serial numbers for the listeners, a re-signed list, proposals.
//! Never: undoes a revocation, or accepts a revoked client because the list could not be written.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;

use bascule_model::ambient::{Clock, Entropy, Spawn, TaskKind};
use bascule_pki::Revoked;
use bascule_pki::limits::SERIAL_MAX_BYTES;
use bascule_pki::revoked::{hex, plain};
use bascule_pki::server::ServerTls;
use bascule_routing::revocations::Revocations;
use bascule_routing::view::View;
use bascule_routing::viewer::Viewer;
use bascule_statemachine::codec::control::{Command, Kind, RevokeCertificates, RevokedCertificate};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::ports::propose::{Change, Propose};

use crate::certificates::revoke::{self, Sign};
use crate::certificates::{Office, now_unix_s, own_crl};
use crate::error::Error;
use crate::limits::{PASS_ON_INTERVAL_MS, PASS_ON_PAUSE_MS, PASSED_ON_LIMIT_COUNT};

/// The reason stored with revocations that come from a node's local list.
const REASON: &str = "revoked by `basculed revoke`";
/// Explains why a revocation is not replicated during an upgrade, and what to do.
const OLDER_BUILDS: &str = "the cluster is being upgraded from a version that does not replicate revocations: run `basculed revoke` on \
     every node; after `bascule cluster upgrade finish`, revocations are replicated automatically";
/// The first feature level that replicates revocations.
const LEVEL: u32 = 1;

/// Enforces and replicates revocations on one node.
pub struct Enforcer {
    /// Provides the replicated revocations.
    pub viewer: Arc<Viewer>,
    /// The TLS configurations of the API and peer listeners.
    pub listeners: Vec<Arc<ServerTls>>,
    /// The cluster CA certificate, as PEM.
    pub authority: String,
    /// The directory that contains the revocation list.
    pub folder: PathBuf,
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
    pub standing: Arc<Standing>,
}

/// Tracks whether revocations are replicated. `basculed revoke` queries it through the admin listener.
#[derive(Default)]
pub struct Standing(Mutex<Known>);

#[derive(Default)]
struct Known {
    viewer: Weak<Viewer>,
    /// The reason why local revocations are not replicated, if any.
    alone: Option<Alone>,
}

/// The reason why a revocation is not replicated.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Alone {
    /// The operator must act first.
    Until(&'static str),
    /// The proposal failed and will be retried.
    Failed(String),
}

/// The nodes on which a revocation is in effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Holds {
    /// Every node rejects the certificate, or will before it serves calls again.
    Everywhere,
    /// Only this node rejects the certificate until the operator acts.
    Here {
        /// The reason and the required action.
        why: String,
    },
    /// Replication is pending.
    NotYet {
        /// The reason for the delay.
        why: String,
    },
}

impl Standing {
    /// Returns where the revocation of this serial number is in effect.
    pub fn ask(&self, serial: &[u8]) -> Holds {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(viewer) = known.viewer.upgrade() else {
            return Holds::NotYet { why: "the node is starting".to_owned() };
        };
        match (viewer.now().revocations.get(plain(serial)), &known.alone) {
            (Some(_), _) => Holds::Everywhere,
            (None, Some(Alone::Until(why))) => Holds::Here { why: (*why).to_owned() },
            (None, Some(Alone::Failed(why))) => Holds::NotYet { why: why.clone() },
            (None, None) => Holds::NotYet { why: "the revocation is still being replicated".to_owned() },
        }
    }

    fn introduce(&self, viewer: &Arc<Viewer>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).viewer = Arc::downgrade(viewer);
    }

    /// Records why replication is blocked, and returns whether the reason changed.
    fn alone(&self, why: Option<Alone>) -> bool {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_news = known.alone != why;
        known.alone = why;
        is_news
    }
}

/// Returns whether the cluster's feature level supports replicated revocations.
fn is_replicated(view: &View) -> bool {
    view.cluster.as_ref().is_some_and(|cluster| cluster.level >= LEVEL)
}

/// The state of the local list when it last matched the view.
#[derive(Clone)]
struct Settled {
    stamp: Option<(u64, u64, i64, i64)>,
    revocations: Revocations,
    is_replicated: bool,
    due_unix_s: i64,
}

/// The result of comparing the local list with the view.
struct Compared {
    /// Serial numbers that are only on the local list.
    waiting: Vec<Vec<u8>>,
    settled: Settled,
    /// The error from signing the list, if any. The listeners enforce revocations without the list.
    trouble: Option<String>,
}

impl Enforcer {
    /// Applies the view's revocations to all listeners immediately, without any I/O.
    pub fn apply(&self) {
        let view = self.viewer.now();
        self.refuse(&view.revocations);
    }

    fn refuse(&self, revocations: &Revocations) {
        let serials = revocations.iter().map(|(serial, _)| serial.to_vec());
        match Revoked::by(&self.authority, serials) {
            Ok(revoked) => self.listeners.iter().for_each(|tls| tls.refuse(revoked.clone())),
            // A missing cluster CA is harmless while nothing is revoked.
            Err(_) if revocations.is_empty() => {}
            Err(error) => {
                let folder = self.folder.display();
                tracing::error!(%error, %folder, "cannot enforce revocations, because authority.pem cannot be read");
            }
        }
    }

    /// Runs forever, applying view changes to the listeners and syncing the local list with the control group.
    pub async fn run(self: Arc<Self>) {
        self.standing.introduce(&self.viewer);
        tokio::join!(self.follow(), self.exchange());
    }

    async fn follow(&self) {
        let mut changes = self.viewer.changes();
        let mut applied = Revocations::default();
        loop {
            let now = self.viewer.now().revocations.clone();
            if !now.is_same(&applied) {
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

    async fn exchange(self: &Arc<Self>) {
        let mut settled: Option<Settled> = None;
        let mut said = None;
        loop {
            tokio::time::sleep(Duration::from_millis(PASS_ON_INTERVAL_MS)).await;
            let (done, compared) = oneshot::channel();
            let (this, before) = (Arc::clone(self), settled.clone());
            let work = move || drop(done.send(this.compare(before.as_ref())));
            self.spawn.block(TaskKind::Upkeep, Box::new(work));
            // A panic has already been logged; try again at the next interval.
            let Ok(compared) = compared.await else { continue };
            let trouble = match compared {
                Ok(None) => continue,
                Ok(Some(compared)) => {
                    let passed = self.pass_on(&compared.waiting).await;
                    let trouble = passed.err().or(compared.trouble);
                    settled = Some(compared.settled).filter(|_| trouble.is_none());
                    trouble
                }
                Err(error) => Some(error.chain()),
            };
            if let Some(why) = trouble.as_ref().filter(|why| said.as_ref() != Some(*why)) {
                tracing::warn!(why, folder = %self.folder.display(), "cannot sync revoked.pem with the cluster; retrying");
            }
            let pause = trouble.is_some();
            said = trouble;
            if pause {
                tokio::time::sleep(Duration::from_millis(PASS_ON_PAUSE_MS)).await;
            }
        }
    }

    /// Adds the view's revocations to the local list, re-signs it if due, and returns the local-only entries. Returns
    /// `None` if nothing changed.
    fn compare(&self, before: Option<&Settled>) -> Result<Option<Compared>, Error> {
        let view = self.viewer.now();
        let (revocations, is_replicated) = (view.revocations.clone(), is_replicated(&view));
        let now = now_unix_s(&*self.clock);
        let is_settled = |it: &Settled| {
            let same = it.revocations.is_same(&revocations) && it.is_replicated == is_replicated;
            same && it.stamp == self.stamp() && now < it.due_unix_s
        };
        if before.is_some_and(is_settled) {
            return Ok(None);
        }
        // Take the file's metadata before reading it, so that a concurrent write is detected next time.
        let stamp = self.stamp();
        let listed: BTreeSet<Vec<u8>> = match revoke::read(&self.folder)? {
            Some(list) => list.revoked.iter().map(|serial| plain(serial).to_vec()).collect(),
            None => BTreeSet::new(),
        };
        // A list from an older build may contain invalid serial numbers, which would make the control group reject the
        // whole batch.
        let is_serial = |serial: &&Vec<u8>| (1..=SERIAL_MAX_BYTES).contains(&serial.len());
        let waiting =
            listed.iter().filter(is_serial).filter(|serial| revocations.get(serial).is_none()).cloned().collect();
        let mut settled = Settled { stamp, revocations, is_replicated, due_unix_s: i64::MAX };
        let mut trouble = None;
        if !listed.is_empty() || !settled.revocations.is_empty() {
            let known = settled.revocations.iter().map(|(serial, _)| serial.to_vec());
            let signed = Office::open(&self.folder, &*self.clock, &*self.entropy)
                .and_then(|office| office.list(known, Sign::IfDue));
            match signed {
                // The next comparison picks up any change to the file, including this one.
                Ok(listed) => settled.due_unix_s = listed.map_or(i64::MAX, |listed| listed.due_unix_s),
                Err(error) => trouble = Some(format!("the list cannot be signed: {}", error.chain())),
            }
        }
        Ok(Some(Compared { waiting, settled, trouble }))
    }

    /// Returns the list file's inode, size and modification time, for change detection.
    fn stamp(&self) -> Option<(u64, u64, i64, i64)> {
        let facts = fs::metadata(own_crl(&self.folder)).ok()?;
        Some((facts.ino(), facts.size(), facts.mtime(), facts.mtime_nsec()))
    }

    /// Proposes local revocations to the control group.
    async fn pass_on(&self, waiting: &[Vec<u8>]) -> Result<(), String> {
        if waiting.is_empty() {
            self.standing.alone(None);
            return Ok(());
        }
        if !is_replicated(&self.viewer.now()) {
            if self.standing.alone(Some(Alone::Until(OLDER_BUILDS))) {
                tracing::warn!(
                    revoked = waiting.len(),
                    why = OLDER_BUILDS,
                    "some certificates are revoked on this node only"
                );
            }
            return Ok(());
        }
        for some in waiting.chunks(PASSED_ON_LIMIT_COUNT) {
            if let Err(why) = self.propose(some).await {
                self.standing.alone(Some(Alone::Failed(why.clone())));
                return Err(why);
            }
        }
        let serials = waiting.iter().take(8).map(|serial| hex(serial)).collect::<Vec<_>>().join(" ");
        tracing::info!(revoked = waiting.len(), serials, "replicated this node's revocations to the cluster");
        self.standing.alone(None);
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
        let change = Change { command, record: Bytes::new(), only_in_term: None };
        let failed = |why: String| format!("the control group did not accept the revocations: {why}");
        match self.propose.control(change).await.map_err(|error| failed(error.to_string()))?.outcome {
            Outcome::Done(_) => Ok(()),
            Outcome::Refused(fault) => Err(failed(fault.to_string())),
            Outcome::Dropped => Err(failed("the leader changed".to_owned())),
        }
    }
}
