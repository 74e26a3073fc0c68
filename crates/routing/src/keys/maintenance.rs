//! The background work for keys. Every node expires its cache; the control leader also rotates and destroys keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use opentelemetry::metrics::Meter;
use tokio::sync::watch;
use tokio::time::sleep;

use bascule_model::ambient::Clock;
use bascule_model::fault::Fault;
use bascule_model::name::AccountId;
use bascule_model::shares::in_turns;
use bascule_model::time::Millis;
use bascule_statemachine::codec::control::keys::{ChangeKey, KeyChange, KeyState};
use bascule_statemachine::codec::control::{Command, Kind};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::propose::{ControlChange, Propose};
use bascule_view::keys::KeyError;
use bascule_view::store::ViewStore;
use bascule_view::{EncryptionKey, View};

use crate::error::PayloadCryptoError;
use crate::keys::{destruction, rotation};
use crate::payload_crypto::PayloadCrypto;

/// The pause between two rounds.
const INTERVAL: Duration = Duration::from_secs(1);
/// The additional pause after a round in which a step failed.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The pause after an automatic rotation failed. It is long, because each attempt can leave a key at the provider.
const VERSION_RETRY_PAUSE: Duration = Duration::from_secs(600);
/// The pause between two retries of the data keys that their provider failed to unwrap.
const UNWRAP_RETRY_PAUSE: Duration = Duration::from_secs(10);
/// The most keys of one account that a round destroys, so that the next round soon finds those of other accounts.
const DESTRUCTION_LIMIT_STEPS: usize = 32;
/// How often the ages of data keys are checked: every six hours.
const AGE_CHECK_INTERVAL_MS: u64 = 6 * 3_600_000;

/// What the background work needs.
pub struct KeyMaintenance {
    /// Provides the current view.
    pub views: Arc<ViewStore>,
    /// Generates data keys and reaches the providers.
    pub crypto: Arc<PayloadCrypto>,
    /// Proposes control commands.
    pub propose: Arc<dyn Propose>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Creates the metrics.
    pub meter: Meter,
}

impl KeyMaintenance {
    /// Runs until `stop`. The loops are separate, so that one that waits for a provider does not delay the others.
    pub async fn run(self, mut stop: watch::Receiver<bool>) {
        tokio::select! {
            () = self.watch_cache() => {}
            () = Box::pin(self.retry_failing_keys()) => {}
            () = Box::pin(self.rotate_keys()) => {}
            () = Box::pin(self.add_due_versions()) => {}
            () = Box::pin(self.destroy_keys()) => {}
            _ = stop.changed() => {}
        }
    }

    async fn watch_cache(&self) {
        let gauge = |name: &'static str, text: &'static str| self.meter.u64_gauge(name).with_description(text).build();
        let failing =
            gauge("bascule.data_keys.failing", "Data keys that their provider failed to unwrap at the last try.");
        let due = gauge("bascule.data_keys.due", "Data keys that are waiting to be rotated.");
        let destroying = gauge("bascule.encryption_keys.destroying", "Keys whose destruction is not confirmed yet.");
        let mut counted = None;
        loop {
            let view = self.views.current();
            failing.record(self.crypto.customer_keys().expire(&view) as u64, &[]);
            if counted.replace(view.index) != Some(view.index) {
                due.record(rotation::due_owners(&view, self.clock.wall()).len() as u64, &[]);
                let count = view.keys.all().filter(|key| key.spec.state() == KeyState::Destroying).count();
                destroying.record(count as u64, &[]);
            }
            sleep(INTERVAL).await;
        }
    }

    async fn retry_failing_keys(&self) {
        loop {
            sleep(UNWRAP_RETRY_PAUSE).await;
            self.crypto.customer_keys().retry_failing(&self.views.current()).await;
        }
    }

    async fn rotate_keys(&self) {
        let (mut ages_checked, mut finished) = (None, None);
        loop {
            let (view, management) = self.next_round().await;
            let (crypto, mut now) = (&self.crypto, Millis(0));
            // Ages are checked rarely: to a clock that is far ahead, even a new data key looks old.
            if ages_checked.is_none_or(|then| self.clock.boot().since(then) >= AGE_CHECK_INTERVAL_MS) {
                (now, ages_checked) = (self.clock.wall(), Some(self.clock.boot()));
            } else if finished == Some(view.index) {
                continue;
            }
            // The accounts and wrapping keys that failed in this round; `None` is the root key.
            let mut failed = BTreeSet::new();
            let mut succeeded = true;
            if rotation::is_cluster_key_due(&view, now) {
                let command = rotation::new_cluster_key(crypto, &view).await.map(Kind::SetDataKey);
                succeeded &= self.commit(management, command).await;
            }
            for (user, key) in in_turns(rotation::due_secrets(&view), |(user, _)| user.account) {
                succeeded &= self.commit(user.account, rotation::reencrypt(crypto, &view, user, key).await).await;
            }
            let mut owners = in_turns(rotation::due_owners(&view, now), |owner| owner.account());
            // Those that need no provider come first.
            owners.sort_by_key(|owner| view.keys.own_key(owner.uid()).is_some());
            for owner in owners {
                let key = (owner.account(), view.keys.key_of(owner.uid()).map(|key| key.uid));
                if failed.contains(&key) {
                    continue;
                }
                // The latest view has the account's latest epoch.
                let command = rotation::rotate(crypto, &self.views.current(), owner).await;
                if !self.commit(owner.account(), command).await {
                    failed.insert(key);
                }
            }
            finished = (succeeded && failed.is_empty()).then_some(view.index);
            if finished.is_none() {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Rotates the keys whose period has passed. [`Self::rotate_keys`] then gives their resources new data keys.
    async fn add_due_versions(&self) {
        loop {
            let (view, _) = self.next_round().await;
            let now = self.clock.wall();
            let due: Vec<_> = view.keys.all().filter(|key| key.spec.is_rotation_due(now.0)).collect();
            let mut succeeded = true;
            for key in in_turns(due, |key| key.account) {
                succeeded &= self.add_version(key).await;
            }
            if !succeeded {
                sleep(VERSION_RETRY_PAUSE).await;
            }
        }
    }

    async fn add_version(&self, key: &EncryptionKey) -> bool {
        let rotate = |reference| {
            Kind::ChangeKey(ChangeKey { name: key.name.clone(), change: Some(KeyChange::RotateIfDue(reference)) })
        };
        // A dry run comes first, so that a refusal leaves nothing at the provider.
        let command =
            Command { account: key.account.number(), kind: Some(rotate(String::new())), ..Command::default() };
        let checked = self.propose.dry_run(ControlChange { command, record: Bytes::new(), only_in_term: None }).await;
        let why = match checked.map(|reply| reply.outcome) {
            Ok(Outcome::Done(_)) => {
                let created = self.crypto.customer_keys().create_version(&key.spec.provider, key.account).await;
                let command = created.map(rotate).map_err(|error| KeyError::unavailable(&key.name, &error).into());
                return self.commit(key.account, command).await;
            }
            // Group time has not reached this node's clock yet, or the key has just been changed.
            Ok(Outcome::Refused(Fault::ConcurrentModification { .. })) => return true,
            Ok(Outcome::Refused(fault)) => fault.to_string(),
            Ok(Outcome::Dropped) => "the leader changed".to_owned(),
            Err(error) => error.to_string(),
        };
        tracing::warn!(account = %key.account, key = %key.name, %why, "could not rotate a key; will retry");
        false
    }

    async fn destroy_keys(&self) {
        loop {
            let (view, _) = self.next_round().await;
            let keys: Vec<_> = view.keys.all().filter(|key| key.spec.deletion_ms != 0).collect();
            let (mut succeeded, mut outages) = (true, destruction::Outages::new());
            let mut steps: BTreeMap<AccountId, usize> = BTreeMap::new();
            for key in in_turns(keys, |key| key.account) {
                let steps = steps.entry(key.account).or_default();
                if *steps >= DESTRUCTION_LIMIT_STEPS {
                    continue;
                }
                let providers = self.crypto.customer_keys();
                let Some(change) = destruction::advance(providers, key, self.clock.wall(), &mut outages).await else {
                    continue;
                };
                let command = Kind::ChangeKey(ChangeKey { name: key.name.clone(), change: Some(change.clone()) });
                if self.commit(key.account, Ok(command)).await {
                    *steps += 1;
                    destruction::remove_markers(providers, key, &change).await;
                } else {
                    succeeded = false;
                }
            }
            if !succeeded {
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Waits until this node leads the control group at feature level 1. Returns the view and the management account.
    async fn next_round(&self) -> (Arc<View>, AccountId) {
        loop {
            sleep(INTERVAL).await;
            let view = self.views.current();
            let cluster = view.cluster.clone().filter(|cluster| cluster.has(Feature::EncryptionKeys));
            if let Some(cluster) = cluster.filter(|_| self.propose.control_term().is_some()) {
                return (view, cluster.scope.account());
            }
        }
    }

    /// Proposes a command and waits for the view to include it. Logs a failure and returns `false`.
    async fn commit(&self, account: AccountId, kind: Result<Kind, PayloadCryptoError>) -> bool {
        let Some(term) = self.propose.control_term() else { return false };
        let attempt = async {
            let kind = Some(kind.map_err(|error| error.to_string())?);
            let command = Command { account: account.number(), kind, ..Command::default() };
            let change = ControlChange { command, record: Bytes::new(), only_in_term: Some(term) };
            let reply = self.propose.control(change).await.map_err(|error| error.to_string())?;
            self.views.reached(reply.index).await;
            match reply.outcome {
                Outcome::Done(_) => Ok(()),
                Outcome::Refused(fault) => Err(fault.to_string()),
                Outcome::Dropped => Err("the leader changed".to_owned()),
            }
        };
        let Err(why) = attempt.await else { return true };
        tracing::warn!(%account, %why, "could not rotate or destroy a key; will retry");
        false
    }
}
