//! Performs this node's part in a rotation of the root key, the cluster CA or the node certificates.
//!
//! In: the current step from the view; new keys from the members' key files.
//! Out: changed files and keys in use; reports to the control group.
//! Never: reports a step before its files are synced, or puts a key in the log that an earlier key can decrypt.

pub mod files;
mod metrics;
mod signer_watch;
mod token_keys;

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use opentelemetry::metrics::Meter;
use tokio::sync::oneshot;
use tokio::time::sleep;

use bascule_keyring::key_store::{Destruction, KeyFiles, SecretBytes};
use bascule_keyring::node_keys::NodeKeys;
use bascule_keyring::secret::KeyId;
use bascule_model::ambient::{Spawn, TaskKind};
use bascule_replication::groups::Groups;
use bascule_replication::transport::limits::{RECHECK_INTERVAL_MS, REPLACED_GRACE_MS};
use bascule_routing::keys::{root_rewrap, rotation as data_keys};
use bascule_routing::payload_crypto::PayloadCrypto;
use bascule_statemachine::codec::control::rotation::{
    Rotate, RotationAction, RotationReport, RotationState, RotationStep, StepPreparation,
};
use bascule_statemachine::codec::control::token_keys::StoredTokenKey;
use bascule_statemachine::codec::control::{Command, Kind};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::ports::propose::{ControlChange, Propose};
use bascule_targets::role_tokens::rotation::{is_exposed, is_misplaced, signer};
use bascule_view::View;
use bascule_view::store::ViewStore;

use crate::services::base::BaseServices;
use crate::services::bootstrap::Bootstrap;
use crate::trust::issued::IssuedRecord;

use files::RotatedFiles;
use signer_watch::SignerWatch;

/// The pause between looks at the view while a rotation makes progress.
const BUSY_POLL_MS: u64 = 100;
/// The pause otherwise, which also limits how often a node reports.
const IDLE_POLL_MS: u64 = 1_000;
/// How often the certificates for joining nodes are renewed.
const PUBLISH_INTERVAL_MS: u64 = 3_600_000;
/// How often a linked node that cannot issue link certificates looks for the CA's key.
const LINK_RETRY_MS: u64 = 3_000;
/// How long a rotation waits for the providers of customer-managed keys.
const DATA_KEYS_LIMIT_MS: u64 = 60_000;
/// Longer problems are cut before they are reported.
const PROBLEM_LIMIT_CHARS: usize = 1_000;

/// Starts following the rotation. The view must have caught up, or the node could repeat steps of an earlier rotation.
pub fn start(
    files: RotatedFiles,
    bootstrap: &Bootstrap,
    services: &BaseServices,
    meter: &Meter,
    spawn: Arc<dyn Spawn>,
) {
    metrics::watch(meter, services);
    let files = Arc::new(files);
    let worker = RotationWorker {
        report: RotationReport { node: files.node.0, ..RotationReport::default() },
        signer_watch: SignerWatch::start(&files, &services.view_store, meter, &spawn),
        files,
        transfer: Arc::clone(&bootstrap.key_providers.files),
        crypto: Arc::clone(&bootstrap.payload_crypto),
        groups: Arc::downgrade(&services.groups),
        view_store: Arc::clone(&services.view_store),
        issued: Arc::clone(&services.issued),
        account: bootstrap.identity.scope.account().number(),
        spawn: Arc::clone(&spawn),
        candidate: None,
        token_candidate: tokio::sync::Mutex::default(),
    };
    spawn.spawn(TaskKind::Maintenance, Box::pin(worker.run()));
}

struct RotationWorker {
    files: Arc<RotatedFiles>,
    transfer: Arc<dyn KeyFiles>,
    crypto: Arc<PayloadCrypto>,
    groups: Weak<Groups>,
    view_store: Arc<ViewStore>,
    issued: Arc<IssuedRecord>,
    account: u64,
    spawn: Arc<dyn Spawn>,
    report: RotationReport,
    /// The key that this node has generated for the current step. Retries reuse it, so that they leave no more files.
    candidate: Option<(StepPreparation, SecretBytes)>,
    /// The same for a key of role tokens at a signer, with its step.
    token_candidate: tokio::sync::Mutex<Option<(u64, StoredTokenKey)>>,
    signer_watch: Arc<SignerWatch>,
}

impl RotationWorker {
    async fn run(mut self) {
        let mut published = self.files.env.clock.boot();
        while self.groups.strong_count() > 0 {
            let is_busy = Box::pin(self.look()).await;
            sleep(Duration::from_millis(if is_busy { BUSY_POLL_MS } else { IDLE_POLL_MS })).await;
            if self.files.env.clock.boot().since(published) >= self.publish_interval_ms() {
                published = self.files.env.clock.boot();
                if let Err(why) = self.blocking(|files| files.publish().map_err(|error| error.chain())).await {
                    tracing::warn!(why, "cannot read the key files and CA files again");
                }
            }
        }
    }

    fn publish_interval_ms(&self) -> u64 {
        let view = self.view_store.current();
        let is_linked = view.links().next().is_some() || view.acceptances().next().is_some();
        if is_linked && self.files.link_tls.problem().is_some() { LINK_RETRY_MS } else { PUBLISH_INTERVAL_MS }
    }

    /// Works on the current step and reports any change. Returns whether to look again soon.
    async fn look(&mut self) -> bool {
        let (view, node) = (self.view_store.current(), self.files.node);
        let old_clients = self.files.status.old_clients();
        let Some(state) = view.cluster.as_ref().map(|cluster| &cluster.rotation) else { return false };
        if (state.step_at == 0 && state.signer.is_empty()) || !view.members.may_be_member(node) {
            return false;
        }
        let outdated = self.candidate.take_if(|(candidate, _)| candidate.step_at != state.step_at);
        if let Some((unused, _)) = outdated.filter(|(candidate, _)| !state.transfer_files.contains(&candidate.file)) {
            // Another leader's key was chosen. This one protects nothing, so a failure to erase it does no harm.
            let _ = self.transfer.destroy(&unused.file).await;
        }
        let stored = state.report_of(node.0);
        let finished = self.report.finished_step_at.max(stored.map_or(0, |report| report.finished_step_at));
        let reported = || stored.map(|report| report.signer_problem.clone()).unwrap_or_default();
        let signer_problem = self.signer_watch.problem(&self.files, &view).unwrap_or_else(reported);
        let mut report = RotationReport {
            node: node.0,
            finished_step_at: finished,
            problem: String::new(),
            old_clients,
            signer_problem,
        };
        if let Some(step) = state.step().filter(|_| finished != state.step_at) {
            if step.needs_preparation() && state.prepared.is_none() {
                report.problem = self.prepare(step, state.step_at, &view).await.err().unwrap_or_default();
            } else if let Err(problem) = self.perform(step, state, &view).await {
                report.problem = problem;
            } else {
                tracing::info!(?step, "finished a step of the key rotation");
                (report.finished_step_at, report.old_clients) = (state.step_at, self.files.status.old_clients());
            }
            report.problem = report.problem.chars().take(PROBLEM_LIMIT_CHARS).collect();
            if !report.problem.is_empty() && report.problem != self.report.problem {
                tracing::warn!(
                    ?step,
                    why = report.problem,
                    "the key rotation waits for this node (docs/operate/rotation.md)"
                );
            }
        }
        self.report = report.clone();
        if stored != Some(&report) && self.propose(rotate(RotationAction::Report(report))).await.is_err() {
            return false;
        }
        state.step().is_some() && self.report.problem.is_empty()
    }

    fn is_leader(&self) -> bool {
        self.groups.upgrade().and_then(|groups| groups.control_leader()) == Some(self.files.node)
    }

    /// Prepares a step, if this node leads the control group.
    async fn prepare(&mut self, step: RotationStep, step_at: u64, view: &View) -> Result<(), String> {
        if !self.is_leader() {
            return Ok(());
        }
        if step == RotationStep::ReplaceDataKeys {
            let replace = data_keys::rotate_all(&self.crypto, view).await.map_err(|error| error.to_string())?;
            self.propose(replace).await?;
            let prepared = StepPreparation { step_at, ..StepPreparation::default() };
            return self.propose(rotate(RotationAction::Prepare(prepared))).await;
        }
        let candidate = match self.candidate.take() {
            Some(candidate) => candidate,
            None => {
                let signer = signer(view).to_owned();
                self.blocking(move |files| {
                    generate(files, step, step_at, &signer).map_err(|error| error.with_file_advice(""))
                })
                .await?
            }
        };
        let (prepared, content) = self.candidate.insert(candidate).clone();
        self.transfer
            .put(&prepared.file, &content)
            .await
            .map_err(|error| format!("cannot store the new key: {error}"))?;
        self.propose(rotate(RotationAction::Prepare(prepared))).await
    }

    async fn perform(&self, step: RotationStep, state: &RotationState, view: &View) -> Result<(), String> {
        let StepPreparation { file, wrapped, .. } = state.prepared.clone().unwrap_or_default();
        let (cluster, node) = (self.files.cluster, self.files.node);
        match step {
            RotationStep::Unspecified => return Err("this build does not know the step; upgrade it".to_owned()),
            RotationStep::DistributeAuthority => {
                let text = self.fetch(&file).await?;
                self.blocking(move |files| files.change_certificates(|issuer, _| issuer.add_successor(&text))).await?;
            }
            RotationStep::IssueCertificates => {
                self.blocking(move |files| files.change_certificates(|issuer, tls| issuer.reissue(tls, cluster, node)))
                    .await?;
                self.replace_operator().await?;
            }
            RotationStep::Reconnect => {
                self.files.peer_tls.iter().for_each(|tls| tls.request_reconnect());
                wait_for_connections(view, RECHECK_INTERVAL_MS + REPLACED_GRACE_MS).await;
            }
            RotationStep::RestrictPeers => {
                self.blocking(|files| files.change_certificates(|issuer, _| issuer.restrict_peers())).await?;
                self.replace_token_key(state.step_at, is_misplaced).await?;
                wait_for_connections(view, 2 * RECHECK_INTERVAL_MS).await;
            }
            RotationStep::DistributeRootKey => {
                let text = self.fetch(&file).await?;
                self.blocking(move |files| files.add_root_key(&text, &wrapped)).await?;
                tracing::warn!(
                    "the root key file has a new key: save a new copy, because older ones do not open the data. A recovery key stays valid"
                );
            }
            RotationStep::ActivateRootKey => {
                self.blocking(|files| files.change_keys(NodeKeys::activate_newest)).await?
            }
            RotationStep::ReplaceDataKeys => {
                if state.removed_node != 0 {
                    self.replace_token_key(state.step_at, |view| is_exposed(view, &self.files.keys.root)).await?;
                }
                self.wait_for_data_keys(state.step_at).await?;
            }
            RotationStep::EraseTransferFiles => self.erase(&state.transfer_files).await?,
            RotationStep::DestroyRootKeys => {
                // Each node checks for itself, because this cannot be undone.
                if let Some(obstacle) = root_rewrap::obstacle(view, &self.files.keys.root) {
                    return Err(format!("the cluster {obstacle}"));
                }
                self.blocking(RotatedFiles::destroy_earlier_root_keys).await?;
            }
            RotationStep::Retire => {
                self.retire_token_keys().await?;
                if !self.files.status.summary().old_issuers.is_empty() {
                    self.blocking(|files| files.change_certificates(|issuer, tls| issuer.retire_earlier(tls))).await?;
                }
                self.blocking(|files| files.change_keys(NodeKeys::retire_earlier)).await?;
            }
        }
        Ok(())
    }

    /// Records the new operator certificate before anyone can use it. If this node were removed in between, the other
    /// nodes would refuse the only certificate that the operator has.
    async fn replace_operator(&self) -> Result<(), String> {
        let next = self.blocking(|files| files.next_operator().map_err(|error| error.with_file_advice(""))).await?;
        let Some(next) = next else { return Ok(()) };
        self.issued.record_operator(&next.certificate_pem).await?;
        self.blocking(|files| files.change_certificates(|issuer, _| issuer.replace_operator(next))).await
    }

    /// Waits until the data keys are replaced. One account's broken key must not block the rotation, so keys under
    /// customer-managed keys get a limited time. They stay due, and are replaced when their provider is back.
    async fn wait_for_data_keys(&self, step_at: u64) -> Result<(), String> {
        for _ in 0..DATA_KEYS_LIMIT_MS / IDLE_POLL_MS {
            let view = self.view_store.current();
            let is_current = view.cluster.as_ref().is_some_and(|cluster| cluster.rotation.step_at == step_at);
            if !is_current || data_keys::pending(&view) == 0 {
                return Ok(());
            }
            sleep(Duration::from_millis(IDLE_POLL_MS)).await;
        }
        let count = data_keys::pending_under_root(&self.view_store.current());
        if count > 0 {
            return Err(format!("data keys left: {count}; if this stays, see the log of the control group's leader"));
        }
        tracing::warn!("some data keys under customer-managed keys are not replaced yet; check the key providers");
        Ok(())
    }

    async fn fetch(&self, file: &str) -> Result<SecretBytes, String> {
        self.transfer.get(file).await.map_err(|error| format!("cannot fetch the new key: {error}"))
    }

    async fn erase(&self, files: &[String]) -> Result<(), String> {
        for file in files {
            let erased = self.transfer.destroy(file).await.map_err(|error| error.to_string())?;
            // Every other member reports for itself.
            if matches!(erased, Destruction::Unconfirmed(nodes) if nodes.contains(&self.files.node)) {
                return Err(format!("cannot erase `{file}.key`; make `keys.folder` writable"));
            }
        }
        Ok(())
    }

    /// Proposes a command and waits until the view has it.
    async fn propose(&self, kind: Kind) -> Result<(), String> {
        self.propose_if(kind, 0).await
    }

    async fn propose_if(&self, kind: Kind, if_changed_at: u64) -> Result<(), String> {
        let groups = self.groups.upgrade().ok_or("the node is stopping")?;
        let command = Command { account: self.account, if_changed_at, kind: Some(kind), ..Command::default() };
        let change = ControlChange { command, record: Bytes::new(), only_in_term: None };
        let reply = groups.control(change).await.map_err(|error| error.to_string())?;
        self.view_store.reached(reply.index).await;
        match reply.outcome {
            Outcome::Done(_) => Ok(()),
            Outcome::Refused(fault) => Err(fault.to_string()),
            Outcome::Dropped => Err("the leader changed".to_owned()),
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&RotatedFiles) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let (done, result) = oneshot::channel();
        let files = Arc::clone(&self.files);
        self.spawn.block(TaskKind::Maintenance, Box::new(move || drop(done.send(work(&files)))));
        result.await.map_err(|_| "the worker thread exited unexpectedly".to_owned())?
    }
}

const fn rotate(action: RotationAction) -> Kind {
    Kind::Rotate(Rotate { action: Some(action) })
}

/// Generates the key that a step distributes.
fn generate(
    files: &RotatedFiles,
    step: RotationStep,
    step_at: u64,
    signer: &str,
) -> Result<(StepPreparation, SecretBytes), crate::process::error::Error> {
    let (content, wrapped) = match step {
        RotationStep::DistributeAuthority => (files.generate_authority(signer)?, Vec::new()),
        _ => files.generate_root_key()?,
    };
    let file = format!("rotation-{}", KeyId::generate(&*files.env.entropy)?);
    Ok((StepPreparation { step_at, file, wrapped: wrapped.into() }, content))
}

/// Gives peer connections with earlier certificates time to close.
async fn wait_for_connections(view: &View, ms: u64) {
    if view.members.nodes().count() > 1 {
        sleep(Duration::from_millis(ms)).await;
    }
}
