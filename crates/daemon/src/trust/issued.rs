//! Puts the certificates and sessions that this node issues on record, and refuses forgeries once a key is exposed.
//!
//! In: new credentials; the record in the view; the certificates and tokens that callers present.
//! Out: which of those are accepted; what is waiting to be recorded.
//! Never: records a credential of an exposed key because a caller presented it.

mod deadline;
pub mod recorder;
mod rules;
pub mod workloads;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::timeout;

use bascule_ingress::key_status::KeyStatus;
use bascule_ingress::limits::USER_SESSION_LIMIT_SECONDS;
use bascule_keyring::session::{SessionKeys, SessionRecord};
use bascule_model::ambient::Clock;
use bascule_model::id::ClusterId;
use bascule_model::time::Millis;
use bascule_model::uid::NodeId;
use bascule_pki::inventory::{self, Issuance};
use bascule_pki::peer::TlsPeer;
use bascule_pki::server::ServerTls;
use bascule_statemachine::codec::control::issued::{CredentialKind, IssuedCredential};
use bascule_statemachine::control::limits::{ISSUED_TEXT_LIMIT_CHARS, SERIAL_LIMIT_BYTES};
use bascule_statemachine::level::Feature;
use bascule_view::store::ViewStore;

use crate::disk::data_dir::NodeIdentity;
use crate::trust::certificates::notes;
use crate::trust::renewal::RenewalService;

use rules::{Authority, Listener, Presented, Verdict};

/// How many credentials wait for the control group. Further short-lived ones are not recorded.
const WAITING_LIMIT_COUNT: usize = 20_000;
/// How long a rotation waits for the record of a new operator certificate, before it reports that and tries again.
const RECORD_LIMIT_MS: u64 = 30_000;

/// This node's access to the record of issued credentials.
pub struct IssuedRecord {
    cluster: ClusterId,
    node: NodeId,
    view_store: Arc<ViewStore>,
    key_status: Arc<KeyStatus>,
    renewal: Arc<RenewalService>,
    clock: Arc<dyn Clock>,
    /// What this node vouches for, and the view does not have yet.
    waiting: Mutex<BTreeMap<Bytes, IssuedCredential>>,
    /// Wakes the recorder early.
    urgent: Notify,
}

impl IssuedRecord {
    /// Creates the record of a node.
    #[must_use]
    pub fn new(
        identity: &NodeIdentity,
        view_store: Arc<ViewStore>,
        key_status: Arc<KeyStatus>,
        renewal: Arc<RenewalService>,
        clock: Arc<dyn Clock>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: identity.cluster,
            node: identity.node,
            view_store,
            key_status,
            renewal,
            clock,
            waiting: Mutex::default(),
            urgent: Notify::new(),
        })
    }

    /// Makes the listeners and the session keys ask the record.
    pub fn enforce(self: &Arc<Self>, api: &ServerTls, peers: Option<&ServerTls>, sessions: &SessionKeys) {
        for (listener, tls) in [(Listener::Api, Some(api)), (Listener::Peers, peers)] {
            let (Some(tls), record) = (tls, Arc::clone(self)) else { continue };
            tls.require_record(Box::new(move |peer| record.accepts_certificate(listener, peer)));
        }
        sessions.require_record(Arc::clone(self) as _);
    }

    /// Records a certificate that this node has just signed, and returns its fingerprint. `holder` is the node that
    /// has its key.
    ///
    /// # Errors
    /// Fails if the certificate cannot be parsed.
    pub fn add_certificate(
        &self,
        pem: &str,
        kind: CredentialKind,
        holder: Option<NodeId>,
    ) -> Result<Bytes, bascule_pki::Error> {
        let certificate = of_pem(pem, kind, holder)?;
        let fingerprint = certificate.digest.clone();
        self.queue(certificate);
        Ok(fingerprint)
    }

    /// Records an operator certificate whose key this node has, and waits until the view has it.
    ///
    /// # Errors
    /// Fails with the reason if that takes too long.
    pub async fn record_operator(&self, pem: &str) -> Result<(), String> {
        if !self.view_store.current().has(Feature::IssuedCredentials) {
            return Ok(());
        }
        let added = self.add_certificate(pem, CredentialKind::Operator, Some(self.node));
        let (fingerprint, mut changes) = (added.map_err(|error| error.to_string())?, self.view_store.changes());
        let is_recorded = changes.wait_for(|_| self.view_store.current().issued.contains(&fingerprint));
        let waited = timeout(Duration::from_millis(RECORD_LIMIT_MS), is_recorded).await;
        let problem = "the control group has not recorded the new operator certificate; the node's log has the reason";
        waited.ok().and_then(Result::ok).map(drop).ok_or_else(|| problem.to_owned())
    }

    fn queue(&self, credential: IssuedCredential) {
        let view = self.view_store.current();
        let is_short_lived = credential.kind().is_short_lived();
        let mut waiting = self.waiting();
        if !view.has(Feature::IssuedCredentials) || (is_short_lived && waiting.len() >= WAITING_LIMIT_COUNT) {
            return;
        }
        waiting.entry(credential.digest.clone()).or_insert(credential);
        // Other nodes need a session's record only while a key is exposed. Otherwise, many share a Raft entry.
        if !is_short_lived || view.issued.state.exposure.is_some() {
            self.urgent.notify_one();
        }
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<Bytes, IssuedCredential>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The view is read last, because a credential stops waiting only after the view has it.
    fn is_waiting_or_recorded(&self, digest: &[u8]) -> bool {
        let is_waiting = self.waiting().contains_key(digest);
        is_waiting || self.view_store.current().issued.contains(digest)
    }

    fn accepts_certificate(&self, listener: Listener, peer: &TlsPeer) -> bool {
        let (view, fingerprint) = (self.view_store.current(), &peer.fingerprint_sha256);
        let authority = rules::oldest_authority(self.cluster, &self.key_status.summary().issuers, peer.issuers());
        let is_record_needed = view.issued.state.exposure.is_some() || view.issued.state.first_use_before_ms != 0;
        if !is_record_needed && authority != Authority::Retired {
            return true;
        }
        let presented = Presented { fingerprint, authority, not_before: from_unix_s(peer.not_before_unix_s) };
        match rules::judge(&view, listener, &presented) {
            Verdict::Accept => true,
            Verdict::Refuse => false,
            Verdict::AcceptIfOwn if self.is_waiting_or_recorded(fingerprint) => true,
            // A note counts at once, so that `basculed issue` also lets an operator in who has lost the majority.
            Verdict::AcceptIfOwn if listener == Listener::Api => {
                notes::path(&self.renewal.settings().folder, fingerprint).exists()
            }
            Verdict::AcceptIfOwn => {
                // A node that is behind can get the record of a later CA's certificates only from their holders.
                let is_behind = self.view_store.freshness().check(self.clock.boot()).is_err();
                (is_behind && rules::is_later_than(&view, peer.issuers()))
                    || notes::exists(&self.renewal.settings().folder, fingerprint)
            }
            Verdict::AcceptAndRecord => {
                let is_waiting = self.waiting().contains_key(&fingerprint[..]);
                if !is_waiting && let Ok(issuance) = peer.issuance() {
                    let kind = if peer.role.is_some() { CredentialKind::Workload } else { CredentialKind::FirstUse };
                    self.queue(certificate(fingerprint, issuance, peer.not_after_unix_s, kind));
                }
                true
            }
        }
    }
}

impl SessionRecord for IssuedRecord {
    fn add(&self, digest: [u8; 32], expires: Millis) {
        let (digest, kind) = (Bytes::copy_from_slice(&digest), CredentialKind::Session.into());
        self.queue(IssuedCredential { digest, kind, expires_ms: expires.0, ..IssuedCredential::default() });
    }

    fn accepts(&self, digest: &dyn Fn() -> [u8; 32], is_active_key: bool) -> bool {
        let view = self.view_store.current();
        if view.exposed_session_keys().include(is_active_key) {
            let digest = digest();
            return view.issued.contains(&digest) || self.is_waiting_or_recorded(&digest);
        }
        // No session from before the upgrade lasts longer than this.
        let upgraded = Millis(view.issued.state.first_use_before_ms);
        let last = upgraded.plus(u64::from(USER_SESSION_LIMIT_SECONDS) * 1_000);
        if upgraded.0 != 0 && self.clock.wall() < last && !view.issued.contains(&digest()) {
            self.add(digest(), last);
        }
        true
    }

    fn is_enforced(&self) -> bool {
        self.view_store.current().issued.state.exposure.is_some()
    }
}

fn of_pem(pem: &str, kind: CredentialKind, holder: Option<NodeId>) -> Result<IssuedCredential, bascule_pki::Error> {
    let (fingerprint, issuance) = (inventory::fingerprint_sha256(pem)?, inventory::issuance(pem)?);
    let not_after_unix_s = inventory::parse_pem(pem)?.first().map_or(0, |facts| facts.not_after_unix_s);
    let holder = holder.map_or(0, |node| node.0);
    Ok(IssuedCredential { holder, ..certificate(&fingerprint, issuance, not_after_unix_s, kind) })
}

/// Cuts what is too long, because one such certificate would make the control group refuse a whole batch.
fn certificate(
    fingerprint: &[u8; 32],
    issuance: Issuance,
    until_unix_s: i64,
    kind: CredentialKind,
) -> IssuedCredential {
    let cut = |text: String| text.chars().take(ISSUED_TEXT_LIMIT_CHARS).collect();
    IssuedCredential {
        digest: Bytes::copy_from_slice(fingerprint),
        kind: kind.into(),
        // A certificate is valid until the end of its last second.
        expires_ms: from_unix_s(until_unix_s).plus(999).0,
        serial: issuance.serial.into_iter().take(SERIAL_LIMIT_BYTES).collect(),
        identity: cut(issuance.identity),
        issuer: cut(issuance.issuer),
        ..IssuedCredential::default()
    }
}

fn from_unix_s(unix_s: i64) -> Millis {
    Millis(u64::try_from(unix_s).unwrap_or(0).saturating_mul(1_000))
}
