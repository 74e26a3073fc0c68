//! Tracks certificates that expire soon and are not renewed automatically. This covers the node's own certificates and
//! those of its clients.
//!
//! In: the certificate of each connection, the time.
//! Out: one log line a day for each expiring certificate; the full list for the cluster status.
//! Never: lists a certificate that is renewed in time, or grows without a limit.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use bascule_model::ambient::Clock;
use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Lease, Pool};
use bascule_model::time::Millis;
use bascule_pki::peer::TlsPeer;

use crate::limits::{
    EXPIRED_RETENTION_SECONDS, EXPIRING_CERTS_LIMIT_COUNT, EXPIRY_LIFETIME_PART, EXPIRY_REPEAT_SECONDS,
    EXPIRY_WARNING_SECONDS,
};

/// The owner of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CertHolder {
    /// The certificate authority.
    Authority,
    /// This node, which cannot renew its certificate.
    Node,
    /// A client.
    Caller,
}

/// A certificate that expires soon or has expired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpiringCert {
    /// The certificate's owner.
    pub whose: CertHolder,
    /// The identity in the certificate.
    pub identity: String,
    /// Its serial number.
    pub serial: Vec<u8>,
    /// Its last valid second, since the Unix epoch.
    pub until_unix_s: i64,
    /// For a node certificate, the reason why it cannot be renewed.
    pub why: String,
}

/// The expiring certificates that this node knows about.
pub struct ExpiryTracker {
    clock: Arc<dyn Clock>,
    known: Mutex<ExpiryEntries>,
    shares: Pool,
}

#[derive(Default)]
struct ExpiryEntries {
    own: Vec<ExpiringCert>,
    /// Client certificates by identity.
    callers: BTreeMap<String, ClientCertEntry>,
}

/// A caller's certificate.
struct ClientCertEntry {
    ending: ExpiringCert,
    logged_unix_s: i64,
    /// Whether the client has since presented a newer certificate. The entry stays, so that a client that uses both is
    /// not logged repeatedly.
    is_renewed: bool,
    share: Lease,
}

/// Whether a certificate is overdue for renewal. The threshold is shorter for short-lived certificates.
#[must_use]
pub const fn expires_soon(not_before_unix_s: i64, not_after_unix_s: i64, now_unix_s: i64) -> bool {
    let last_part = not_after_unix_s.saturating_sub(not_before_unix_s) / EXPIRY_LIFETIME_PART;
    let early = if last_part < EXPIRY_WARNING_SECONDS { last_part } else { EXPIRY_WARNING_SECONDS };
    not_after_unix_s.saturating_sub(now_unix_s) < early
}

/// Whether the certificate expired long enough ago to be dropped from the list.
const fn is_long_expired(ending: &ExpiringCert, now_unix_s: i64) -> bool {
    ending.until_unix_s.saturating_add(EXPIRED_RETENTION_SECONDS) <= now_unix_s
}

impl ExpiryTracker {
    /// Creates an empty tracker.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { clock, known: Mutex::default(), shares: Pool::new(EXPIRING_CERTS_LIMIT_COUNT as u64) })
    }

    /// Records a client's certificate, and logs a warning if it expires soon.
    pub fn observe_client(&self, peer: &TlsPeer, owner: (AccountId, Accounts)) {
        let Ok(identity) = peer.identities() else { return };
        let ending = ExpiringCert {
            whose: CertHolder::Caller,
            identity: identity.as_str().to_owned(),
            serial: peer.serial.clone(),
            until_unix_s: peer.not_after_unix_s,
            why: String::new(),
        };
        if self.record(ending, peer.not_before_unix_s, owner) {
            tracing::warn!(
                caller = identity.as_str(),
                until = %Millis(peer.not_after_unix_s.unsigned_abs().saturating_mul(1_000)),
                "a client certificate expires soon and will then be rejected: issue a new one \
                 (docs/troubleshooting.md#certificate-expired)"
            );
        }
    }

    /// Records a client certificate that expires soon; otherwise marks the client's earlier entry as renewed. Returns
    /// whether to log a warning.
    fn record(&self, ending: ExpiringCert, not_before_unix_s: i64, (account, accounts): (AccountId, Accounts)) -> bool {
        let now = self.now_unix_s();
        let callers = &mut self.known.lock().callers;
        if !expires_soon(not_before_unix_s, ending.until_unix_s, now) {
            if let Some(before) = callers.get_mut(&ending.identity) {
                before.is_renewed = true;
            }
            return false;
        }
        let (before, share) = callers.remove(&ending.identity).map(|it| (it.logged_unix_s, it.share)).unzip();
        let take = || self.shares.take(account, 1, accounts).ok();
        let share = share.or_else(take).or_else(|| {
            callers.retain(|_, noted| !is_long_expired(&noted.ending, now));
            take()
        });
        let Some(share) = share else { return false };
        let is_news = before.is_none_or(|logged| logged.saturating_add(EXPIRY_REPEAT_SECONDS) <= now);
        let logged_unix_s = before.filter(|_| !is_news).unwrap_or(now);
        callers.insert(ending.identity.clone(), ClientCertEntry { ending, logged_unix_s, is_renewed: false, share });
        is_news
    }

    /// Replaces the entries for this node's own certificates.
    pub fn set_own(&self, own: Vec<ExpiringCert>) {
        self.known.lock().own = own;
    }

    /// Returns all entries, earliest expiry first, except client certificates that were renewed or expired long ago.
    #[must_use]
    pub fn all(&self) -> Vec<ExpiringCert> {
        let now = self.now_unix_s();
        let known = self.known.lock();
        let callers = known.callers.values().filter(|noted| !noted.is_renewed).map(|noted| &noted.ending);
        let callers = callers.filter(|ending| !is_long_expired(ending, now));
        let mut all: Vec<ExpiringCert> = known.own.iter().chain(callers).cloned().collect();
        all.sort_by(|one, other| (one.until_unix_s, &one.identity).cmp(&(other.until_unix_s, &other.identity)));
        all
    }

    fn now_unix_s(&self) -> i64 {
        i64::try_from(self.clock.wall().0 / 1_000).unwrap_or(i64::MAX)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use bascule_model::time::BootMillis;

    use super::*;

    const DAY: i64 = 86_400;
    const YEAR: i64 = 365 * DAY;

    #[derive(Default)]
    pub(crate) struct ManualClock(AtomicU64);

    impl Clock for ManualClock {
        fn wall(&self) -> Millis {
            Millis(self.0.load(Ordering::SeqCst) * 1_000)
        }
        fn boot(&self) -> BootMillis {
            BootMillis(0)
        }
    }

    pub(crate) fn one_of(count: usize, account: u64) -> (AccountId, Accounts) {
        (AccountId::from_number(account).unwrap(), Accounts { count, management: AccountId::default() })
    }

    fn caller(identity: &str, until_unix_s: i64) -> ExpiringCert {
        let why = String::new();
        ExpiringCert { whose: CertHolder::Caller, identity: identity.to_owned(), serial: vec![1], until_unix_s, why }
    }

    #[test]
    fn expiry_warning_starts_a_month_ahead_or_in_the_last_third_of_validity() {
        for (life, left, expected) in [
            (YEAR, 31 * DAY, false),
            (YEAR, 30 * DAY, false),
            (YEAR, 30 * DAY - 1, true),
            (YEAR, -1, true),
            (3 * DAY, DAY, false),
            (3 * DAY, DAY - 1, true),
            (3_600, 1_300, false),
            (3_600, 1_100, true),
        ] {
            let until = 10 * YEAR;
            assert_eq!(expires_soon(until - life, until, until - left), expected, "{life} {left}");
        }
    }

    #[test]
    fn expiring_client_certificate_is_logged_daily_until_renewed() {
        let clock = Arc::new(ManualClock(AtomicU64::new(0)));
        let expiring_certs = ExpiryTracker::new(Arc::clone(&clock) as _);
        let at = |days: i64| clock.0.store((days * DAY) as u64, Ordering::SeqCst);
        let names = || expiring_certs.all().into_iter().map(|ending| ending.identity).collect::<Vec<_>>();
        at(300);
        assert!(!expiring_certs.record(caller("a", YEAR), 0, one_of(1, 0)) && names().is_empty());
        at(340);
        assert!(
            expiring_certs.record(caller("b", YEAR - DAY), -DAY, one_of(1, 0))
                && expiring_certs.record(caller("a", YEAR), 0, one_of(1, 0))
        );
        assert!(!expiring_certs.record(caller("a", YEAR), 0, one_of(1, 0)), "it was logged today");
        assert_eq!(names(), ["b", "a"]);
        at(341);
        assert!(expiring_certs.record(caller("a", YEAR), 0, one_of(1, 0)), "it was logged yesterday");
        assert!(
            !expiring_certs.record(caller("a", 2 * YEAR), 340 * DAY, one_of(1, 0)) && names() == ["b"],
            "it has another"
        );
        assert!(
            !expiring_certs.record(caller("a", YEAR), 0, one_of(1, 0)) && names() == ["b", "a"],
            "and uses the old one too"
        );
        assert!(!expiring_certs.record(caller("a", 2 * YEAR), 340 * DAY, one_of(1, 0)) && names() == ["b"]);
        expiring_certs.set_own(vec![ExpiringCert { whose: CertHolder::Authority, ..caller("ca", 400 * DAY) }]);
        assert_eq!(names(), ["b", "ca"]);
        at(364 + EXPIRED_RETENTION_SECONDS / DAY);
        assert_eq!(names(), ["ca"], "whoever has not come back is gone");
    }

    #[test]
    fn callers_are_bounded() {
        let clock = Arc::new(ManualClock(AtomicU64::new(YEAR as u64)));
        let expiring_certs = ExpiryTracker::new(Arc::clone(&clock) as _);
        for number in 0..=EXPIRING_CERTS_LIMIT_COUNT {
            let is_noted = expiring_certs.record(caller(&number.to_string(), YEAR + DAY), DAY, one_of(1, 0));
            assert_eq!(is_noted, number < EXPIRING_CERTS_LIMIT_COUNT, "{number}");
        }
        clock.0.store((YEAR + DAY + EXPIRED_RETENTION_SECONDS) as u64, Ordering::SeqCst);
        assert!(expiring_certs.record(caller("next", YEAR), 0, one_of(1, 0)));
        assert_eq!(expiring_certs.known.lock().callers.len(), 1);
    }

    #[test]
    fn one_accounts_many_certificates_do_not_hide_that_of_another() {
        let tracker = ExpiryTracker::new(Arc::new(ManualClock::default()));
        for number in 0..EXPIRING_CERTS_LIMIT_COUNT {
            tracker.record(caller(&number.to_string(), DAY), -YEAR, one_of(3, 1));
        }
        assert!(tracker.record(caller("quiet", DAY), -YEAR, one_of(3, 2)));
    }
}
