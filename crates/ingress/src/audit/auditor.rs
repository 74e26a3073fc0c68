//! The audit state that a node's listeners share: ids, the limit on refusal records, and summaries.

use std::hash::{DefaultHasher, Hasher};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use bascule_api::status::Refusal;
use bascule_audit::record::{Log, Record};
use bascule_audit::recorder::{Priority, Recorder, Unwritable};
use bascule_model::ambient::{Clock, Entropy, NoEntropy};
use bascule_model::id::EventId;
use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, BytesByAccount};
use bascule_model::uid::NodeId;
use bascule_pki::peer::TlsPeer;
use bascule_routing::steps::EntranceCounts;
use bascule_slots::FairSlots;
use bascule_statemachine::ports::disk_space::DataDisk;
use bascule_view::View;
use bascule_view::store::ViewStore;

use crate::audit::disk_shares::{DiskShares, RecordKind};
use crate::audit::entrances::{self, EntranceSummaries};
use crate::audit::operations::OWN_SOURCE;
use crate::audit::summaries::{RefusalLimit, Summaries};
use crate::limits::OPEN_LIMIT_CHANGES;
use crate::stack::authenticated::certificate_account;
use crate::suspension::{SuspendableRecorder, Suspension};

/// How long calls are counted before their summaries are written.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(5);
/// Successful probes never stop, so they are counted for this many intervals.
const ROUTINE_INTERVALS: u32 = 12;
/// The shortest and the longest time between two looks at the counts of entrances.
const ENTRANCE_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(60)];

/// Writes the records of one node.
pub struct Auditor {
    pub(super) recorder: Arc<dyn Recorder>,
    /// The changes of settings that calls are proposing.
    pub(super) changes: FairSlots,
    suspension: Suspension,
    pub(super) view_store: Arc<ViewStore>,
    node: NodeId,
    region: String,
    clock: Arc<dyn Clock>,
    /// Has absorbed a random seed, so ids need no system call and do not reveal the number of calls.
    ids: DefaultHasher,
    next_id: AtomicU64,
    refusals: Mutex<RefusalLimit>,
    disk_shares: Mutex<DiskShares>,
    summaries: Mutex<Summaries>,
    has_summaries: Notify,
    entrance_counts: OnceLock<Arc<EntranceCounts>>,
    entrances: Mutex<EntranceSummaries>,
}

impl std::fmt::Debug for Auditor {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Auditor").finish_non_exhaustive()
    }
}

impl Auditor {
    /// Creates the auditor. Spawn [`Auditor::write_summaries`] too.
    ///
    /// # Errors
    /// Fails if the system has no randomness.
    pub fn new(
        recorder: Arc<dyn Recorder>,
        node: NodeId,
        region: &str,
        view_store: Arc<ViewStore>,
        clock: Arc<dyn Clock>,
        entropy: &dyn Entropy,
    ) -> Result<Arc<Self>, NoEntropy> {
        let (mut seed, mut ids) = ([0; 32], DefaultHasher::new());
        entropy.fill(&mut seed)?;
        ids.write(&seed);
        let suspension = Suspension::default();
        Ok(Arc::new(Self {
            recorder: Arc::new(SuspendableRecorder { inner: recorder, suspension: suspension.clone() }),
            changes: FairSlots::new(OPEN_LIMIT_CHANGES),
            suspension,
            view_store,
            node,
            region: region.to_owned(),
            clock,
            ids,
            next_id: AtomicU64::new(0),
            refusals: Mutex::default(),
            disk_shares: Mutex::default(),
            summaries: Mutex::default(),
            has_summaries: Notify::new(),
            entrance_counts: OnceLock::new(),
            entrances: Mutex::default(),
        }))
    }

    /// Returns the switch that makes all listeners refuse their calls.
    #[must_use]
    pub const fn suspension(&self) -> &Suspension {
        &self.suspension
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.view_store.current()
    }

    /// The accounts that share this node, however old the view is.
    #[must_use]
    pub fn sharing_accounts(&self) -> Accounts {
        self.view().sharing_accounts()
    }

    /// The account for whose share a certificate counts. Without a user, that is the management account.
    pub(crate) fn owner_of(&self, peer: &TlsPeer) -> (AccountId, Accounts) {
        let view = self.view();
        let accounts = view.sharing_accounts();
        (certificate_account(peer, &view.iam).unwrap_or(accounts.management), accounts)
    }

    /// Sets the accounts' shares of the management log, from its size and the space into which it can grow.
    pub fn share_disk(&self, log: &BytesByAccount, disk: DataDisk) {
        self.disk_shares.lock().update(log, disk, self.sharing_accounts());
    }

    pub(super) fn take_room(&self, account: AccountId, kind: RecordKind, bytes: usize) -> Result<(), Refusal> {
        self.disk_shares.lock().take(account, kind, bytes, self.clock.boot())
    }

    pub(super) fn new_id(&self) -> EventId {
        let mut hasher = self.ids.clone();
        hasher.write_u64(self.next_id.fetch_add(1, Ordering::Relaxed));
        let high = u128::from(hasher.finish()) << 64;
        hasher.write_u8(0);
        EventId::from_random((high | u128::from(hasher.finish())).to_be_bytes())
    }

    /// Adds a new event id, the time and the node. A record without an account belongs to the cluster's.
    pub fn complete<'a>(&'a self, record: Record<'a>) -> Record<'a> {
        let of_cluster = || self.view_store.current().cluster.as_ref().map(|cluster| cluster.scope.account().number());
        Record {
            event_id: self.new_id(),
            request_id: if record.request_id == EventId::default() { self.new_id() } else { record.request_id },
            time: self.clock.wall(),
            node: self.node.0,
            region: &self.region,
            source: if record.source.is_empty() { OWN_SOURCE } else { record.source },
            account: record.account.or_else(of_cluster),
            ..record
        }
    }

    /// Durably records a call that does not pass through the middleware stack.
    ///
    /// # Errors
    /// Fails if the log cannot be written. The call must then be refused.
    pub async fn record(&self, record: Record<'_>) -> Result<(), Unwritable> {
        let record = self.complete(record);
        if record.error_code.is_empty() {
            self.recorder.admit(record.log(), Priority::Recovery)?;
            self.recorder.append(&record);
        } else if !self.append_refusal(&record) {
            return Ok(());
        }
        self.recorder.sync(record.log()).await
    }

    /// Appends a refusal. Returns `false` if it was only counted, because there are too many or the log is full.
    pub(super) fn append_refusal(&self, record: &Record<'_>) -> bool {
        let accounts = self.sharing_accounts();
        let is_within_share = |account| {
            self.recorder.has_share(Log::Management, account, accounts.count)
                && self.take_room(account, RecordKind::Refusal, record.parameters.len()).is_ok()
        };
        let has_room = self.recorder.admit(Log::Management, Priority::Normal).is_ok()
            && record
                .identity
                .account
                .or(record.account.filter(|_| !record.identity.origin.is_empty()))
                .and_then(AccountId::from_number)
                .is_none_or(is_within_share);
        let appended = has_room && self.refusals.lock().allows(record, accounts, self.clock.boot());
        if appended {
            self.recorder.append(record)
        } else {
            self.count(record)
        }
        appended
    }

    /// Counts a call or connection for the next summary. `error_code` is empty if it succeeded.
    pub fn summarize(&self, listener: &'static str, name: &str, address: Option<IpAddr>, error_code: &str) {
        self.count(&Record { listener, name, address, error_code, read_only: true, ..Record::default() });
    }

    /// Like [`Auditor::summarize`], with a caller.
    pub fn count(&self, record: &Record<'_>) {
        self.summaries.lock().add(record);
        self.has_summaries.notify_one();
    }

    /// Includes these counts in the summaries. Call it before [`Auditor::write_summaries`].
    pub fn follow(&self, counts: &Arc<EntranceCounts>) {
        self.entrance_counts.get_or_init(|| Arc::clone(counts));
    }

    /// Writes summaries as they accumulate. Never returns.
    pub async fn write_summaries(&self) {
        futures_util::future::join(self.summarize_calls(), self.summarize_entrances()).await;
    }

    async fn summarize_entrances(&self) {
        let Some(counts) = self.entrance_counts.get() else { return };
        loop {
            let _ = tokio::time::timeout(ENTRANCE_PAUSES[1], counts.added()).await;
            self.append_entrances(false);
            tokio::time::sleep(ENTRANCE_PAUSES[0]).await;
        }
    }

    fn append_entrances(&self, is_last: bool) {
        let Some(counts) = self.entrance_counts.get() else { return };
        // While a log is full, the counts wait.
        if !is_last && Log::ALL.into_iter().any(|log| self.recorder.admit(log, Priority::Normal).is_err()) {
            return;
        }
        let due = self.entrances.lock().advance(counts.take(), self.clock.boot(), is_last);
        for (traffic, count) in &due {
            self.recorder.append(&self.complete(entrances::record(traffic, *count)));
        }
    }

    async fn summarize_calls(&self) {
        loop {
            self.has_summaries.notified().await;
            for _ in 0..ROUTINE_INTERVALS {
                tokio::time::sleep(SUMMARY_INTERVAL).await;
                if self.summaries.lock().records().any(|record| !record.error_code.is_empty()) {
                    break;
                }
            }
            match self.recorder.admit(Log::Management, Priority::Normal) {
                Ok(()) => self.append_calls(),
                Err(_) => self.has_summaries.notify_one(),
            }
        }
    }

    /// Appends all waiting summaries.
    pub fn flush_summaries(&self) {
        self.append_calls();
        self.append_entrances(true);
    }

    fn append_calls(&self) {
        let summaries = std::mem::take(&mut *self.summaries.lock());
        for record in summaries.records() {
            self.recorder.append(&self.complete(record));
        }
    }
}
