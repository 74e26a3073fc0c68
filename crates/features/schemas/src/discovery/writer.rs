//! Turns each round's samples into versions of schemas, and records each write in the audit log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use tokio::sync::{Mutex, oneshot, watch};
use tokio::time::MissedTickBehavior;

use bascule_audit::record::{Decision, Identity, Log, Record};
use bascule_ingress::audit::Auditor;
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::uid::Uid;
use bascule_schema::Shape;
use bascule_statemachine::codec::control::{Command, Kind, PutResource};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::level::resources::{DISCOVERER, REGISTRY, SCHEMA};
use bascule_statemachine::ports::propose::{ControlChange, Propose};
use bascule_view::Resource;
use bascule_view::store::ViewStore;

use crate::discovery::limits::{ROUND_MS, WRITE_LIMIT_ATTEMPTS, WRITE_PAUSE_MS};
use crate::discovery::plan::{self, Plan};
use crate::discovery::sampler::{Sampler, Samples};

const SERVICE: &str = "schemas.amazonaws.com";

/// Writes what this node has sampled.
pub struct Writer {
    /// Has the samples.
    pub sampler: Arc<Sampler>,
    /// Provides the current view.
    pub views: Arc<ViewStore>,
    /// Proposes commands.
    pub propose: Arc<dyn Propose>,
    /// Completes audit records.
    pub auditor: Arc<Auditor>,
    /// Runs parsing and compiling on a blocking thread.
    pub spawn: Arc<dyn Spawn>,
}

impl Writer {
    /// Runs until `stop` is set.
    pub fn run(self, mut stop: watch::Receiver<bool>) -> PortFuture<'static, ()> {
        Box::pin(async move {
            tokio::select! {
                () = Box::pin(self.write_forever()) => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        })
    }

    /// Each account has its own rounds. The accounts take turns at each step, so none waits for another's whole round.
    async fn write_forever(&self) {
        let turn = Mutex::new(());
        let (mut busy, mut rounds) = (BTreeSet::new(), FuturesUnordered::new());
        let mut ticks = tokio::time::interval(Duration::from_millis(ROUND_MS));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(account) = rounds.next() => drop(busy.remove(&account)),
                _ = ticks.tick() => for (account, buses) in self.sampler.take(&busy) {
                    busy.insert(account);
                    rounds.push(self.write_round(buses, &turn).map(move |()| account));
                },
            }
        }
    }

    async fn write_round(&self, buses: Vec<(Uid, Samples)>, turn: &Mutex<()>) {
        for (bus, mut samples) in buses {
            let Some(discoverer) = self.views.current().discoverer(bus).cloned() else { continue };
            self.discover(&discoverer, std::mem::take(&mut samples.events), turn).await;
        }
    }

    async fn discover(&self, discoverer: &Resource, events: Vec<Bytes>, turn: &Mutex<()>) {
        let (sampler, sampled) = (&self.sampler, events.len() as u64);
        let shapes = {
            let _turn = turn.lock().await;
            self.blocking(move || plan::shapes(&events)).await.unwrap_or_default()
        };
        let mut left: u64 = shapes.iter().map(|(_, events)| events).sum();
        sampler.count_skipped(sampled - left, "invalid");
        for (shape, events) in shapes {
            let _turn = turn.lock().await;
            match self.cover(discoverer, Arc::new(shape)).await {
                Ok(None) => {}
                Ok(Some(reason)) => sampler.count_skipped(events, reason),
                Err(error) => {
                    // The other shapes would fail too. Later events bring them again.
                    let (account, discoverer) = (discoverer.account, &discoverer.name);
                    tracing::debug!(%account, discoverer, error, "cannot store a discovered schema");
                    return sampler.count_skipped(left, "failed");
                }
            }
            left -= events;
        }
    }

    /// Writes until the registry covers the shape, or returns why it never will.
    async fn cover(&self, discoverer: &Resource, shape: Arc<Shape>) -> Result<Option<&'static str>, String> {
        let mut error = "the schema keeps changing".to_owned();
        for _ in 0..WRITE_LIMIT_ATTEMPTS {
            let (view, account, shape) = (self.views.current(), discoverer.account, Arc::clone(&shape));
            match self.blocking(move || plan::plan(&view, account, &shape)).await.ok_or("the node is stopping")? {
                Plan::Done => return Ok(None),
                Plan::Skip(reason) => return Ok(Some(reason)),
                Plan::Write(put, changed_at) => {
                    error = self.write(discoverer, *put, changed_at).await.err().unwrap_or(error)
                }
            }
            tokio::time::sleep(Duration::from_millis(WRITE_PAUSE_MS)).await;
        }
        Err(error)
    }

    async fn write(&self, discoverer: &Resource, put: PutResource, if_changed_at: u64) -> Result<(), String> {
        self.auditor.admit(Log::Management).map_err(|why| why.to_string())?;
        let record = self.record(discoverer, &put).ok_or("the cluster is not initialized")?;
        let (account, kind) = (discoverer.account.number(), Some(Kind::PutResource(put)));
        let command = Command { account, if_changed_at, kind, ..Command::default() };
        let reply = self.propose.control(ControlChange { command, record, only_in_term: None }).await;
        let reply = reply.map_err(|error| error.to_string())?;
        // The next plan must see this write, or the one that came before it.
        self.views.reached(reply.index).await;
        match reply.outcome {
            Outcome::Done(_) => Ok(()),
            Outcome::Refused(fault) => Err(fault.to_string()),
            Outcome::Dropped => Err("the leader changed".to_owned()),
        }
    }

    /// The record of the call that would have the same effect, with the discoverer as its caller.
    fn record(&self, discoverer: &Resource, put: &PutResource) -> Option<Bytes> {
        let scope = self.views.current().cluster.as_ref()?.scope.of_account(discoverer.account);
        let (action, kind) = match (put.is_child, put.create) {
            (false, _) => ("schemas:CreateRegistry", REGISTRY),
            (true, true) => ("schemas:CreateSchema", SCHEMA),
            (true, false) => ("schemas:UpdateSchema", SCHEMA),
        };
        // Names have no characters that JSON escapes.
        let parameters = match put.name.split_once('/') {
            Some((registry, name)) => format!(r#"{{"registryName":"{registry}","schemaName":"{name}"}}"#),
            None => format!(r#"{{"registryName":"{}"}}"#, put.name),
        };
        let (arn, resource) = (DISCOVERER.arn_of(&scope, &discoverer.name), kind.arn_of(&scope, &put.name));
        let account = Some(discoverer.account.number());
        let record = Record {
            source: SERVICE,
            name: action.trim_start_matches("schemas:"),
            identity: Identity { kind: "AWSService", arn: &arn, origin: SERVICE, account, ..Identity::default() },
            account,
            parameters: &parameters,
            decisions: vec![Decision { action, resource: &resource, allowed: true, ..Decision::default() }],
            ..Record::default()
        };
        let mut bytes = Vec::new();
        self.auditor.complete(record).encode(&mut bytes);
        Some(bytes.into())
    }

    async fn blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let (send, done) = oneshot::channel();
        self.spawn.block(TaskKind::Maintenance, Box::new(move || drop(send.send(work()))));
        done.await.ok()
    }
}
