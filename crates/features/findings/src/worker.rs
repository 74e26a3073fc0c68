//! Runs the detectors of all accounts on the control leader, and reports expiring certificates on every node.
//!
//! The leader publishes an account's findings, and then stores its record. The next leader reads the last hour of the
//! audit logs again. The record hides what was published, and the bus recognizes what was published after it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use opentelemetry::metrics::{Counter, Meter};
use tokio::sync::{oneshot, watch};

use bascule_api::fields;
use bascule_api::v1::CreateDetectorRequest;
use bascule_authz::analysis::AccountAnalysis;
use bascule_ingress::audit_logs::AuditLogs;
use bascule_ingress::cert_expiry::ExpiryTracker;
use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::ControlIndex;
use bascule_routing::error::EntryError;
use bascule_routing::put::EventPublisher;
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::findings::{DetectorRecord, KIND, RECORD_KIND};
use bascule_statemachine::codec::control::{Command, Epochs, Kind, PutResource};
use bascule_statemachine::codec::shard::{Origin, OriginKind};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::ports::propose::{ControlChange, Propose};
use bascule_view::store::ViewStore;
use bascule_view::{Resource, View};

use crate::audit_reader::AuditReader;
use crate::calls::Call;
use crate::certificates;
use crate::detection::{Detection, Found};
use crate::policies::Analyzed;

const PASS_PAUSE: Duration = Duration::from_millis(500);
const CERTIFICATES_PAUSE: Duration = Duration::from_secs(2);
/// Older calls make no finding. It is at least the longest window, and far less than the time for which a bus
/// recognizes a repeat.
const LOOKBACK_MS: u64 = 60 * 60 * 1_000;
/// How long an account waits after its findings or its record could not be stored.
const RETRY_MS: u64 = 5_000;
/// Further findings of an account that wait to be published are dropped.
const PENDING_LIMIT_COUNT: usize = 2_000;
/// How long a pass analyzes one account's policies, and again publishes its findings. The rest follows in the next, so
/// that the other accounts do not wait for it.
const ACCOUNT_LIMIT_MS: u64 = 200;

/// What the service uses.
pub struct Ports {
    /// The view.
    pub views: Arc<ViewStore>,
    /// The control group.
    pub propose: Arc<dyn Propose>,
    /// The audit logs of all nodes.
    pub audit_logs: Arc<AuditLogs>,
    /// The certificates that this node has seen.
    pub certificates: Arc<ExpiryTracker>,
    /// Stores events.
    pub publisher: Arc<EventPublisher>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Runs the analysis of policies.
    pub spawn: Arc<dyn Spawn>,
}

/// Publishes Bascule's own findings. Every node runs one.
pub struct FindingService {
    ports: Ports,
    published: Counter<u64>,
    dropped: Counter<u64>,
    failures: Counter<u64>,
}

/// What the leader remembers during one term.
struct Term {
    number: u64,
    reader: AuditReader,
    /// Calls that were read, and wait for the view.
    calls: Vec<Call>,
    accounts: BTreeMap<AccountId, Account>,
}

/// What the leader remembers of one account.
struct Account {
    detection: Detection,
    pending: VecDeque<Found>,
    analyzed: Analyzed,
    /// The epochs at which its policies were last analyzed.
    analyzed_epoch: Option<Epochs>,
    failed: Option<Millis>,
}

/// Returns the detector of each open account that has one.
fn detectors(view: &View) -> BTreeMap<AccountId, Arc<Resource>> {
    let open = view.iam.accounts().filter(|account| !account.closed);
    open.filter_map(|account| Some((account.id, Arc::clone(view.resources(KIND, account.id).next()?)))).collect()
}

/// Returns the detector's record, and the version of its row, which is zero without a row.
fn stored_record(view: &View, detector: &Resource) -> (DetectorRecord, u64) {
    let row = view.resource(RECORD_KIND, detector.account, RECORD_KIND);
    let record = row.and_then(|row| codec::decode::<DetectorRecord>(&row.spec).ok());
    let new = || DetectorRecord { owner_uid: detector.uid.0, floor_ms: detector.created.0, ..Default::default() };
    (record.filter(|it| it.owner_uid == detector.uid.0).unwrap_or_else(new), row.map_or(0, |row| row.changed_at))
}

impl Account {
    fn new(view: &View, detector: &Resource) -> Self {
        let detection = Detection::new(stored_record(view, detector).0);
        Self { detection, pending: VecDeque::new(), analyzed: Analyzed::default(), analyzed_epoch: None, failed: None }
    }
}

impl FindingService {
    /// Creates a service that is not running yet.
    #[must_use]
    pub fn new(ports: Ports, meter: &Meter) -> Self {
        let [published, dropped, failures] = [
            ("bascule_findings_published", "Findings of Bascule's own detectors that this node put on a bus."),
            ("bascule_findings_dropped", "Findings of Bascule's own detectors that never reached a bus."),
            ("bascule_findings_failures", "Times that a detector failed to read an audit log or to store a finding."),
        ]
        .map(|(name, meaning)| meter.u64_counter(name).with_description(meaning).build());
        // A metric is exported only once it has a value.
        for counter in [&published, &dropped, &failures] {
            counter.add(0, &[]);
        }
        Self { ports, published, dropped, failures }
    }

    /// Runs until `stop` is set.
    pub fn run(self, mut stop: watch::Receiver<bool>) -> PortFuture<'static, ()> {
        Box::pin(async move {
            // A pass can end at any point, as it does when the leader fails.
            tokio::select! {
                () = Box::pin(self.detect_forever()) => {}
                () = Box::pin(self.watch_certificates()) => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        })
    }

    fn failed(&self, why: &str) {
        self.failures.add(1, &[]);
        tracing::warn!(why, "findings are delayed; will retry");
    }

    async fn watch_certificates(&self) {
        let mut done = BTreeSet::new();
        loop {
            tokio::time::sleep(CERTIFICATES_PAUSE).await;
            let (view, now, before) = (self.ports.views.current(), self.ports.clock.wall(), std::mem::take(&mut done));
            for certificate in self.ports.certificates.all() {
                let Some((account, found)) = certificates::finding(&view, &certificate, now) else { continue };
                let Some(detector) = view.resources(KIND, account).next().cloned() else { continue };
                if before.contains(&found.name) || self.publish(&view, &detector, &found).await.is_ok() {
                    done.insert(found.name);
                } else {
                    self.failures.add(1, &[]);
                }
            }
        }
    }

    async fn detect_forever(&self) {
        let mut term: Option<Term> = None;
        loop {
            tokio::time::sleep(PASS_PAUSE).await;
            let number = self.ports.propose.control_term();
            term = term.filter(|term| Some(term.number) == number);
            let Some(number) = number else { continue };
            let Some(oldest) = detectors(&self.ports.views.current()).values().map(|it| it.created).min() else {
                term = None;
                continue;
            };
            if term.is_none() {
                term = self.begin(number).await;
            }
            if let Some(term) = &mut term {
                self.pass(term, oldest).await;
            }
        }
    }

    /// Waits until the view has the records of the previous leader.
    async fn begin(&self, number: u64) -> Option<Term> {
        let index = self.ports.propose.control_barrier().await.ok()?;
        self.ports.views.reached(ControlIndex(index)).await?;
        Some(Term { number, reader: AuditReader::default(), calls: Vec::new(), accounts: BTreeMap::new() })
    }

    async fn pass(&self, term: &mut Term, oldest: Millis) {
        if term.calls.is_empty() {
            let start = oldest.max(Millis(self.ports.clock.wall().0.saturating_sub(LOOKBACK_MS)));
            let errors;
            (term.calls, errors) = term.reader.read(&self.ports.audit_logs, start).await;
            errors.iter().for_each(|why| self.failed(why));
        }
        // Another node may already have known a detector or a key that is not in this view yet.
        let known = self.ports.views.current().index.0;
        if term.calls.iter().any(|call| call.control_index > known) && self.begin(term.number).await.is_none() {
            return;
        }
        let (view, mut calls) = (self.ports.views.current(), BTreeMap::<AccountId, Vec<Call>>::new());
        for call in term.calls.drain(..) {
            calls.entry(call.account).or_default().push(call.resolve(&view));
        }
        let mut before = std::mem::take(&mut term.accounts);
        for (id, detector) in detectors(&view) {
            let Ok(settings) = fields::decode::<CreateDetectorRequest>(&detector.spec) else { continue };
            let known = before.remove(&id).filter(|it| it.detection.record.owner_uid == detector.uid.0);
            let mut account = known.unwrap_or_else(|| Account::new(&view, &detector));
            for call in calls.remove(&id).unwrap_or_default() {
                account.pending.extend(account.detection.add_call(&settings, call));
            }
            self.analyze(&view, id, &mut account).await;
            self.dropped.add(account.pending.len().saturating_sub(PENDING_LIMIT_COUNT) as u64, &[]);
            account.pending.truncate(PENDING_LIMIT_COUNT);
            let now = self.ports.clock.wall();
            if account.failed.is_none_or(|failed| failed.0.abs_diff(now.0) >= RETRY_MS) {
                let stored = self.store(term.number, &detector, &mut account).await;
                account.failed = stored.inspect_err(|why| self.failed(why)).is_err().then_some(now);
            }
            term.accounts.insert(id, account);
        }
    }

    /// Returns a function that says whether [`ACCOUNT_LIMIT_MS`] have not yet passed since its first call.
    fn time_limit(&self) -> impl Fn() -> bool + use<> {
        let (clock, began) = (Arc::clone(&self.ports.clock), OnceLock::new());
        move || clock.boot().since(*began.get_or_init(|| clock.boot())) < ACCOUNT_LIMIT_MS
    }

    /// Analyzes the account's policies, if they have changed.
    async fn analyze(&self, view: &Arc<View>, id: AccountId, account: &mut Account) {
        let (epoch, now) = (Some(bascule_authz::epochs(&view.iam, [id])), self.ports.clock.wall());
        let Some(cluster) = view.cluster.as_ref().filter(|_| account.analyzed_epoch != epoch) else { return };
        let analysis = AccountAnalysis { view: Arc::clone(view), scope: cluster.scope.of_account(id), now };
        let (mut analyzed, (done, result)) = (std::mem::take(&mut account.analyzed), oneshot::channel());
        let has_time = self.time_limit();
        let work = move || {
            let public = analyzed.update(&analysis, &has_time);
            drop(done.send((analyzed, public)));
        };
        self.ports.spawn.block(TaskKind::Maintenance, Box::new(work));
        let Ok((analyzed, public)) = result.await else { return };
        account.analyzed = analyzed;
        if let Some(public) = public {
            account.analyzed_epoch = epoch;
            account.pending.extend(account.detection.set_policy_findings(public, now));
        }
    }

    /// Publishes the pending findings. Once all are published, stores the record if it has changed.
    async fn store(&self, term: u64, detector: &Resource, account: &mut Account) -> Result<(), String> {
        let view = self.ports.views.current();
        let has_time = self.time_limit();
        while has_time() {
            let Some(found) = account.pending.front() else { break };
            let published = self.publish(&view, detector, found).await;
            published.map_err(|error| format!("a finding of account {} was not stored: {error}", detector.account))?;
            account.pending.pop_front();
        }
        let (stored, if_changed_at) = stored_record(&view, detector);
        if !account.pending.is_empty() || stored == account.detection.record {
            return Ok(());
        }
        let put = PutResource {
            kind: RECORD_KIND.to_owned(),
            name: RECORD_KIND.to_owned(),
            spec: codec::encode(&account.detection.record),
            create: if_changed_at == 0,
            limit: 1,
            ..PutResource::default()
        };
        let kind = Some(Kind::PutResource(put));
        let command = Command { account: detector.account.number(), if_changed_at, kind, ..Command::default() };
        let change = ControlChange { command, record: Bytes::new(), only_in_term: Some(term) };
        let reply = self.ports.propose.control(change).await.map_err(|error| error.to_string())?;
        if let Outcome::Refused(fault) = &reply.outcome {
            return Err(fault.to_string());
        }
        // Otherwise the next pass would start from the old row.
        self.ports.views.reached(reply.index).await;
        Ok(())
    }

    /// Fails only if a later attempt can succeed.
    async fn publish(&self, view: &View, detector: &Resource, found: &Found) -> Result<(), EntryError> {
        let scope = &view.cluster.as_ref().ok_or(EntryError::NoLeader)?.scope;
        let (account, name) = (detector.account, &detector.name);
        let arn = format!("arn:{}:events:{}:{account}:{KIND}/{name}", scope.partition(), scope.region());
        let (origin, entry) = (Origin::of(OriginKind::Finding, arn), found.finding.to_entry(found.time));
        match Box::pin(self.ports.publisher.announce(view, account, &origin, &entry, found.name)).await {
            Ok(()) => self.published.add(1, &[]),
            Err(
                error @ (EntryError::Denied(_)
                | EntryError::Refused(_)
                | EntryError::TooManyCombinations
                | EntryError::TooManyMatches { .. }),
            ) => {
                tracing::error!(%account, %error, "a finding is dropped, because the default bus refuses it");
                self.dropped.add(1, &[]);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
