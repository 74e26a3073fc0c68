//! Refuses puts before they cost much while a node cannot keep up, and only for the accounts that cause the load.
//!
//! In: a put's account and size, how long puts take, and what is behind on this node.
//! Out: an admitted put, or a refusal with its cause and a time to wait.
//! Never: queues a put.

mod open_puts;

use std::sync::Arc;

use opentelemetry::KeyValue;
use opentelemetry::metrics::{Counter, Meter};
use parking_lot::Mutex;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::ambient::Clock;
use bascule_model::name::AccountId;
use bascule_model::time::BootMillis;
use bascule_permissions::operation::Operation;
use bascule_routing::put::Lag;
use bascule_routing::rate_limits::KeyedRateLimiter;

use crate::limits::{LAGGING_ACCOUNT_KIB_PER_SECOND, PUT_CALL_COST_BYTES};

use open_puts::{OpenPut, OpenPuts};

/// Whether an operation stores events or messages.
pub(super) const fn is_put(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::PutEvents | Operation::PutPartnerEvents | Operation::SendMessage | Operation::PutLogEvents
    )
}

/// Returns the cause of a refusal, as the label of its metric and as a phrase.
const fn cause(lag: Option<Lag>) -> (&'static str, &'static str) {
    match lag {
        None => ("puts", "too many puts of this account are waiting to be written"),
        Some(Lag::Storage) => ("storage", "its disk or its compaction is slower than the puts"),
        Some(Lag::Delivery) => ("delivery", "it starts deliveries more slowly than events are put"),
    }
}

/// The admission of puts on one node.
pub(super) struct Admission {
    open: Mutex<OpenPuts>,
    while_lagging: KeyedRateLimiter<AccountId>,
    refusals: Counter<u64>,
    clock: Arc<dyn Clock>,
}

/// Counts a put as open until it is dropped.
pub(super) struct AdmittedPut<'a> {
    admission: &'a Admission,
    put: OpenPut,
    began: BootMillis,
}

impl AdmittedPut<'_> {
    /// Limits the account's rate while the node lags. Call it after authorization, so that denied callers take nothing
    /// from their account.
    ///
    /// # Errors
    /// Fails like [`Admission::admit`].
    pub(super) fn check_lag(&self, lag: Option<Lag>) -> Result<(), Refusal> {
        if lag.is_none() {
            return Ok(());
        }
        let (account, bytes) = self.put.account_and_bytes();
        let kib = u32::try_from(bytes / 1_024).unwrap_or(u32::MAX);
        self.admission.while_lagging.take(account, kib, self.began).map_err(|_| self.admission.refusal(lag, bytes))
    }
}

impl Drop for AdmittedPut<'_> {
    fn drop(&mut self) {
        let took_ms = self.admission.clock.boot().since(self.began);
        self.admission.open.lock().end(&self.put, took_ms);
    }
}

impl Admission {
    /// `calls_limit` is the node's limit for calls of all kinds.
    pub(super) fn new(calls_limit: usize, clock: Arc<dyn Clock>, meter: &Meter) -> Self {
        let refusals = meter
            .u64_counter("bascule.overload.refusals")
            .with_description("Puts refused by an overloaded node, by `cause`: `puts`, `storage` or `delivery`.")
            .build();
        for lag in [None, Some(Lag::Storage), Some(Lag::Delivery)] {
            refusals.add(0, &[KeyValue::new("cause", cause(lag).0)]);
        }
        let while_lagging = KeyedRateLimiter::new(LAGGING_ACCOUNT_KIB_PER_SECOND);
        Self { open: Mutex::new(OpenPuts::new(calls_limit)), while_lagging, refusals, clock }
    }

    /// Admits a put of `bytes`.
    ///
    /// # Errors
    /// Fails with [`Reason::Overloaded`] and a time to wait.
    pub(super) fn admit(&self, account: AccountId, bytes: usize) -> Result<AdmittedPut<'_>, Refusal> {
        let bytes = bytes.saturating_add(PUT_CALL_COST_BYTES);
        let put = self.open.lock().begin(account, bytes);
        Ok(AdmittedPut {
            admission: self,
            put: put.ok_or_else(|| self.refusal(None, bytes))?,
            began: self.clock.boot(),
        })
    }

    fn refusal(&self, lag: Option<Lag>, bytes: usize) -> Refusal {
        let (label, why) = cause(lag);
        self.refusals.add(1, &[KeyValue::new("cause", label)]);
        let message = format!("nothing was stored, because this node is overloaded: {why}; slow down and try again");
        let refusal = Refusal::new(Reason::Overloaded, message).with_metadata("cause", label);
        refusal.with_retry_after(self.open.lock().retry_after(bytes, self.clock.boot()))
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::time::Millis;
    use opentelemetry::metrics::MeterProvider;
    use opentelemetry::metrics::noop::NoopMeterProvider;

    use super::*;

    struct Stopped;

    impl Clock for Stopped {
        fn wall(&self) -> Millis {
            Millis(1)
        }

        fn boot(&self) -> BootMillis {
            BootMillis(1)
        }
    }

    #[test]
    fn a_lagging_node_refuses_only_busy_accounts_and_says_why() {
        let [busy, calm] = ["000000000001", "000000000002"].map(|id| AccountId::parse(id).unwrap());
        for (lag, label) in [(Lag::Storage, "storage"), (Lag::Delivery, "delivery")] {
            let admission = Admission::new(100, Arc::new(Stopped), &NoopMeterProvider::new().meter("test"));
            let put = |account, lag| admission.admit(account, 12 * 1_024)?.check_lag(lag);
            let passed = (0..100).take_while(|_| put(busy, Some(lag)).is_ok()).count();
            assert_eq!(passed, 16);
            let refusal = put(busy, Some(lag)).unwrap_err();
            assert_eq!((refusal.reason, refusal.metadata["cause"].as_str()), (Reason::Overloaded, label));
            assert!(refusal.retry_after.is_some());
            assert!(put(calm, Some(lag)).is_ok());
            assert!(put(busy, None).is_ok(), "the node has caught up");
        }
    }
}
