//! Sends this node's new credentials to the control group and the audit log, and reports a deadline that has passed.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use bascule_audit::record::{Identity, Record};
use bascule_ingress::audit::Auditor;
use bascule_model::ambient::{Spawn, TaskKind};
use bascule_model::fault::Fault;
use bascule_model::time::Millis;
use bascule_pki::authority;
use bascule_pki::revoked::hex;
use bascule_statemachine::codec::control::issued::{
    ChangeIssued, CredentialKind, IssuedAction, IssuedCredential, RecordCredentials,
};
use bascule_statemachine::codec::control::{Command, Kind};
use bascule_statemachine::control::limits::RECORD_LIMIT_COUNT;
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::propose::{ControlChange, Propose};

use crate::trust::certificates::notes::{self, CertificateFile};
use crate::trust::issued::{IssuedRecord, deadline, of_pem};

/// How often the node looks for new certificate files and sends new sessions.
const POLL_MS: u64 = 500;
/// The pause after the control group has refused something, which a quick retry would not change.
const REFUSED_PAUSE_MS: u64 = 5_000;
/// How many certificates share an audit record.
const AUDITED_LIMIT_COUNT: usize = 4;
/// How long a starting or stopping node waits for its records.
const FLUSH_LIMIT_MS: u64 = 2_000;

/// Writes to the record.
pub struct IssuedRecorder {
    /// What waits to be recorded.
    pub record: Arc<IssuedRecord>,
    /// Proposes to the control group.
    pub propose: Arc<dyn Propose>,
    /// Completes audit records.
    pub auditor: Arc<Auditor>,
    /// Runs blocking file I/O.
    pub spawn: Arc<dyn Spawn>,
    /// The management account's number.
    pub account: u64,
}

/// Why a proposal had no effect.
enum Failure {
    Refused(Fault),
    Unavailable(String),
}

impl IssuedRecorder {
    /// Runs until the node stops.
    pub async fn run(self: Arc<Self>) {
        // After an upgrade, the node's own certificate must be on record before anyone can remove a node.
        let mut changes = self.record.view_store.changes();
        while !self.record.view_store.current().has(Feature::IssuedCredentials) {
            let Ok(()) = changes.changed().await else { return };
        }
        let mut logged = Vec::new();
        loop {
            let problems = self.look().await;
            for why in problems.iter().filter(|why| !logged.contains(*why)) {
                tracing::warn!(why, "cannot record a certificate or session; it would not outlast a node's removal");
            }
            logged = problems;
            let _ = timeout(Duration::from_millis(POLL_MS), self.record.urgent.notified()).await;
        }
    }

    /// Records what is waiting, without holding up a start or stop for long.
    pub async fn flush(&self) {
        let _ = timeout(Duration::from_millis(FLUSH_LIMIT_MS), Box::pin(self.look())).await;
    }

    /// Returns the problems that need the operator. Anything else is tried again.
    async fn look(&self) -> Vec<String> {
        let view = self.record.view_store.current();
        if !view.has(Feature::IssuedCredentials) {
            return Vec::new();
        }
        if let Some(passed) = deadline::report(&view, self.record.node, self.record.clock.wall()) {
            let parameters = json!({"deadline": Millis(passed.deadline_ms).rfc3339_seconds()});
            if self.change(IssuedAction::Due(passed), Some(("RetireExposedKeys", parameters))).await.is_ok() {
                tracing::warn!(
                    "the deadline for a removed node's keys has passed; they are retired when most nodes agree"
                );
            }
        }
        let mut problems = self.read_folder().await;
        // Certificates go first, so that too many sessions cannot keep them out.
        for (is_short_lived, limit) in [(false, AUDITED_LIMIT_COUNT), (true, RECORD_LIMIT_COUNT)] {
            let of_class = |it: &&IssuedCredential| it.kind().is_short_lived() == is_short_lived;
            let waiting: Vec<_> = self.record.waiting().values().filter(of_class).cloned().collect();
            for batch in waiting.chunks(limit) {
                match self.send(batch).await {
                    Ok(()) => {}
                    Err(Failure::Refused(fault)) => {
                        problems.push(fault.to_string());
                        sleep(Duration::from_millis(REFUSED_PAUSE_MS)).await;
                        break;
                    }
                    Err(Failure::Unavailable(why)) => {
                        tracing::debug!(why, "cannot record credentials now");
                        sleep(Duration::from_millis(POLL_MS)).await;
                        return problems;
                    }
                }
            }
        }
        problems
    }

    /// Queues the folder's new certificates, and deletes the notes that are on record.
    async fn read_folder(&self) -> Vec<String> {
        let ((done, read), record) = (oneshot::channel(), Arc::clone(&self.record));
        let work = move || {
            let problems: Vec<String> = match notes::read_all(&record.renewal.settings().folder) {
                Ok(files) => files.iter().filter_map(|file| take_in(&record, file).err()).collect(),
                Err(error) => vec![error.chain()],
            };
            drop(done.send(problems));
        };
        self.spawn.block(TaskKind::Maintenance, Box::new(work));
        read.await.unwrap_or_default()
    }

    async fn send(&self, batch: &[IssuedCredential]) -> Result<(), Failure> {
        let (node, now) = (self.record.node.0, self.record.clock.wall());
        let view = self.record.view_store.current();
        let new = batch.iter().filter(|it| it.expires_ms >= now.0 && !view.issued.covers(it));
        let credentials: Vec<_> = new.map(|it| IssuedCredential { node, ..it.clone() }).collect();
        if !credentials.is_empty() {
            // The call that started a session or login has its own audit record.
            let audited: Vec<_> = credentials.iter().filter(|it| !it.kind().is_short_lived()).map(describe).collect();
            let audit = (!audited.is_empty()).then(|| ("RecordCertificates", json!({"certificates": audited})));
            self.change(IssuedAction::Record(RecordCredentials { credentials, clock_ms: now.0 }), audit).await?;
        }
        let mut waiting = self.record.waiting();
        batch.iter().for_each(|it| drop(waiting.remove(&it.digest)));
        Ok(())
    }

    /// Proposes a change together with the name and parameters of its audit record, and waits until the view has it.
    async fn change(&self, action: IssuedAction, audit: Option<(&str, Value)>) -> Result<(), Failure> {
        let mut record = Vec::new();
        if let Some((name, parameters)) = audit {
            let (origin, parameters) = (format!("node/{}", self.record.node.0), parameters.to_string());
            let identity = Identity { origin: &origin, ..Identity::default() };
            let audit = Record { listener: "local", name, identity, parameters: &parameters, ..Record::default() };
            self.auditor.complete(audit).encode(&mut record);
        }
        let kind = Kind::ChangeIssued(ChangeIssued { action: Some(action) });
        let command = Command { account: self.account, kind: Some(kind), ..Command::default() };
        let change = ControlChange { command, record: Bytes::from(record), only_in_term: None };
        let reply = self.propose.control(change).await.map_err(|error| Failure::Unavailable(error.to_string()))?;
        let is_in_view = self.record.view_store.reached(reply.index).await.is_some();
        match reply.outcome {
            Outcome::Done(_) if is_in_view => Ok(()),
            Outcome::Refused(fault) => Err(Failure::Refused(fault)),
            Outcome::Done(_) | Outcome::Dropped => Err(Failure::Unavailable("the outcome is not known".to_owned())),
        }
    }
}

fn take_in(record: &IssuedRecord, file: &CertificateFile) -> Result<(), String> {
    let note: Option<&PathBuf> = (file.kind == CredentialKind::Client).then_some(&file.path);
    let certificate = of_pem(&file.pem, file.kind, file.has_key.then_some(record.node));
    let Some(certificate) = certificate.ok().filter(|it| authority::is_of_cluster(record.cluster, &it.issuer)) else {
        let problem = |path: &PathBuf| format!("`{}` is no readable certificate of the cluster's CA", path.display());
        return note.map(problem).map_or(Ok(()), Err);
    };
    if certificate.expires_ms >= record.clock.wall().0 && !record.view_store.current().issued.covers(&certificate) {
        let mut waiting = record.waiting();
        // It replaces a first use, which knows nothing of the holder.
        if !waiting.get(&certificate.digest).is_some_and(|known| known.completes(&certificate)) {
            waiting.insert(certificate.digest.clone(), certificate);
        }
        return Ok(());
    }
    // A note that stays does no harm, because it is on record or has expired.
    note.iter().for_each(|path| drop(fs::remove_file(path)));
    Ok(())
}

fn describe(certificate: &IssuedCredential) -> Value {
    json!({
        "kind": format!("{:?}", certificate.kind()),
        "identity": certificate.identity,
        "serial": hex(&certificate.serial),
        "sha256": hex(&certificate.digest),
        "expiration": Millis(certificate.expires_ms).rfc3339_seconds(),
    })
}
