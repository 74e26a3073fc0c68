//! Public facts about this node's root key and CAs, and the clients that still use an earlier CA.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use bascule_api::admin::v1::ClusterAuthority;
use bascule_model::ambient::Clock;
use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Lease, Pool};
use bascule_model::time::{BootMillis, Millis};
use bascule_pki::peer::TlsPeer;

/// How long a client is remembered after it connected.
const REMEMBERED_MS: u64 = 24 * 3_600_000;
/// Maximum number of remembered clients.
const CLIENTS_LIMIT_COUNT: u64 = 10_000;
/// Maximum number of clients that a node reports.
const REPORTED_LIMIT_COUNT: usize = 10;
/// Longer identities are cut.
const IDENTITY_LIMIT_CHARS: usize = 256;

/// What the node's key files and CA files contain, without the secrets.
#[derive(Debug, Clone, Default)]
pub struct KeySummary {
    /// The id of the active root key.
    pub root_key_id: String,
    /// Whether sessions and handles from before a rotation are accepted.
    pub accepts_old_sessions: bool,
    /// The CAs, newest first.
    pub authorities: Vec<ClusterAuthority>,
    /// Their DER-encoded names, in the same order.
    pub issuers: Vec<Vec<u8>>,
    /// The DER-encoded names of the CAs that are older than the active one.
    pub old_issuers: Vec<Vec<u8>>,
    /// The names of the external providers, which can be signers.
    pub providers: Vec<String>,
    /// SHA-256 of the CA certificate that join tokens name, if this node has a peer listener.
    pub join_authority: Option<[u8; 32]>,
}

impl KeySummary {
    /// Whether there is anything to retire.
    #[must_use]
    pub const fn accepts_old_keys(&self) -> bool {
        self.accepts_old_sessions || !self.old_issuers.is_empty()
    }

    /// Whether the issuer is an earlier CA of the cluster.
    pub fn is_old(&self, issuer: &[u8]) -> bool {
        self.old_issuers.iter().any(|old| old == issuer)
    }
}

/// The current summary, and the issuer of each client's latest certificate.
pub struct KeyStatus {
    clock: Arc<dyn Clock>,
    summary: Mutex<Arc<KeySummary>>,
    clients: Mutex<BTreeMap<String, SeenClient>>,
    shares: Pool,
}

struct SeenClient {
    issuer: Vec<u8>,
    until: BootMillis,
    share: Lease,
}

impl KeyStatus {
    /// Creates a status with an empty summary.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self {
            clock,
            summary: Mutex::default(),
            clients: Mutex::default(),
            shares: Pool::new(CLIENTS_LIMIT_COUNT),
        })
    }

    /// Returns the current summary.
    #[must_use]
    pub fn summary(&self) -> Arc<KeySummary> {
        Arc::clone(&self.summary.lock())
    }

    /// Replaces the summary.
    pub fn set_summary(&self, summary: KeySummary) {
        *self.summary.lock() = Arc::new(summary);
    }

    pub(crate) fn observe_client(&self, peer: &TlsPeer, owner: (AccountId, Accounts)) {
        let (name, kept_ms) = match (peer.role.as_deref(), peer.identities()) {
            // Workloads come and go, and each of them logs in again before its certificate ends.
            (Some((names, _)), _) => {
                let until = Millis(peer.not_after_unix_s.unsigned_abs().saturating_mul(1_000));
                (names.session_arn.clone(), until.since(self.clock.wall()).min(REMEMBERED_MS))
            }
            (None, Ok(identity)) => (identity.as_str().to_owned(), REMEMBERED_MS),
            (None, Err(_)) => return,
        };
        self.record(name.chars().take(IDENTITY_LIMIT_CHARS).collect(), peer.issuer(), kept_ms, owner);
    }

    fn record(&self, identity: String, issuer: &[u8], kept_ms: u64, (account, accounts): (AccountId, Accounts)) {
        let mut clients = self.clients.lock();
        let known = clients.remove(&identity).map(|known| known.share);
        if let Some(share) = known.or_else(|| self.shares.take(account, 1, accounts).ok()) {
            let until = BootMillis(self.clock.boot().0.saturating_add(kept_ms));
            clients.insert(identity, SeenClient { issuer: issuer.to_vec(), until, share });
        }
    }

    /// Returns the first few clients whose latest connection used an earlier CA, and forgets those that stayed away.
    #[must_use]
    pub fn old_clients(&self) -> Vec<String> {
        let summary = self.summary();
        let mut clients = self.clients.lock();
        let now = self.clock.boot();
        clients.retain(|_, seen| now < seen.until);
        let old = clients.iter().filter(|(_, seen)| summary.is_old(&seen.issuer));
        old.map(|(identity, _)| identity.clone()).take(REPORTED_LIMIT_COUNT).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cert_expiry::tests::{ManualClock, one_of};

    #[test]
    fn one_accounts_many_clients_do_not_hide_an_old_client_of_another() {
        let status = KeyStatus::new(Arc::new(ManualClock::default()));
        status.set_summary(KeySummary { old_issuers: vec![b"old".into()], ..KeySummary::default() });
        (0..CLIENTS_LIMIT_COUNT).for_each(|number| status.record(number.to_string(), b"new", 1, one_of(3, 1)));
        status.record("quiet".to_owned(), b"old", 1, one_of(3, 2));
        status.record("ended".to_owned(), b"old", 0, one_of(3, 2));
        assert_eq!(status.old_clients(), ["quiet"]);
    }
}
