//! Evaluates alarms on the control leader, and publishes each change of state as one event.
//!
//! In: the view's alarms, their metrics, and the time.
//! Out: a stored record for each change, then its event on the account's default bus.
//! Never: an event for a state that is not stored, or a second event for one change.
//!
//! A change stays in its alarm's record until its event is stored. The next leader publishes what is left there, and the
//! bus recognizes a repeat by the alarm and the time of the change.

mod decision;
mod event;
mod progress;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use opentelemetry::metrics::{Counter, Meter};
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use bascule_ingress::ports::metrics::{MetricSource, READ_LIMIT_QUERIES};
use bascule_model::ambient::{Clock, PortFuture};
use bascule_model::limits::ACCOUNT_ALARMS_LIMIT_COUNT;
use bascule_model::name::AccountId;
use bascule_model::shares::in_turns;
use bascule_model::time::Millis;
use bascule_routing::error::EntryError;
use bascule_routing::put::EventPublisher;
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::alarms::{AlarmRecord, AlarmRound, KIND, RECORD_KIND, ROUND_KIND};
use bascule_statemachine::codec::control::{Command, Kind, PutResource, ResourceKey};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::ports::propose::{ControlChange, Propose};
use bascule_view::store::ViewStore;
use bascule_view::{Resource, View};

use crate::stored::{self, StoredAlarm};

use decision::Readings;
use progress::Windows;

/// How often the leader looks for alarms that are due.
const TICK_MS: u64 = 1_000;
/// How long an alarm waits after its record or event could not be stored.
const RETRY_MS: u64 = 5_000;
/// The least progress for which the round is stored again.
const ROUND_STEP_MS: u64 = 30_000;
/// How long to wait for the view to show a change.
const VIEW_LIMIT_MS: u64 = 5_000;
/// Maximum reads of metrics at once.
const READS_LIMIT_COUNT: usize = 4;
/// Maximum alarms of one read whose changes are being stored at once.
const WRITES_LIMIT_COUNT: usize = 8;

/// What the evaluator uses.
pub struct Ports {
    /// The view.
    pub views: Arc<ViewStore>,
    /// The control group.
    pub propose: Arc<dyn Propose>,
    /// The metrics of all nodes.
    pub metrics: Arc<dyn MetricSource>,
    /// Stores events.
    pub publisher: Arc<EventPublisher>,
    /// The clock that also divides the metrics into periods.
    pub clock: Arc<dyn Clock>,
}

/// Evaluates all alarms while this node leads the control group. Every node runs one.
pub struct Evaluator {
    ports: Ports,
    failures: Counter<u64>,
    dropped: Counter<u64>,
}

/// What the leader remembers of an alarm.
#[derive(Debug, Clone, Copy, Default)]
struct Visit {
    /// The version of the alarm's settings.
    changed_at: u64,
    /// When it was last tried.
    tried: Millis,
    /// When it is due again.
    due: Millis,
    /// When the result of its evaluation was last stored, or needed no change.
    evaluated: Option<Millis>,
}

/// An alarm that is due.
struct Job {
    alarm: StoredAlarm,
    windows: Windows,
    visit: Visit,
}

/// One pass over the alarms.
struct Pass<'a> {
    evaluator: &'a Evaluator,
    view: &'a View,
    term: u64,
    now: Millis,
}

impl Evaluator {
    /// Creates an evaluator that is not running yet.
    #[must_use]
    pub fn new(ports: Ports, meter: &Meter) -> Self {
        let counter = |name: &'static str, meaning: &'static str| {
            let counter = meter.u64_counter(name).with_description(meaning).build();
            counter.add(0, &[]);
            counter
        };
        let failures = counter("bascule_alarm_failures", "Times that an alarm's state or event was not stored.");
        let dropped = counter("bascule_alarm_events_dropped", "Alarm events that never reached the default bus.");
        Self { ports, failures, dropped }
    }

    /// Runs until `stop` is set.
    pub fn run(self, mut stop: watch::Receiver<bool>) -> PortFuture<'static, ()> {
        Box::pin(async move {
            // A pass can end at any point, as it does when the leader fails.
            tokio::select! {
                () = Box::pin(self.evaluate_forever()) => {}
                _ = stop.wait_for(|stop| *stop) => {}
            }
        })
    }

    async fn evaluate_forever(&self) {
        let mut ticks = tokio::time::interval(Duration::from_millis(TICK_MS));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut visits, mut last_term) = (BTreeMap::new(), None);
        loop {
            ticks.tick().await;
            let term = self.ports.propose.control_term();
            if term != last_term {
                visits.clear();
                last_term = term;
            }
            let Some(term) = term else { continue };
            let view = self.ports.views.current();
            Pass { evaluator: self, view: &view, term, now: self.ports.clock.wall() }.run(&mut visits).await;
        }
    }
}

impl Pass<'_> {
    async fn run(&self, visits: &mut BTreeMap<u64, Visit>) {
        let (jobs, orphans) = self.plan(visits);
        let mut reads: Vec<PortFuture<'_, Vec<Done>>> = Vec::new();
        // Each alarm needs up to two queries.
        for batch in jobs.chunks(READ_LIMIT_QUERIES / 2) {
            reads.push(Box::pin(self.evaluate(batch)));
        }
        let results = run_all(reads, READS_LIMIT_COUNT).await;
        let mut errors: Vec<String> = Vec::new();
        for (uid, visit, error) in results.into_iter().flatten() {
            visits.insert(uid, visit);
            errors.extend(error);
        }
        errors.extend(self.confirm(visits).await.err());
        for orphan in orphans {
            let key = ResourceKey { kind: RECORD_KIND.to_owned(), name: orphan.name.clone() };
            if let Err(why) = self.change(orphan.account, orphan.changed_at, Kind::DeleteResource(key)).await {
                errors.push(why);
                break;
            }
        }
        if let Some(why) = errors.first() {
            self.evaluator.failures.add(errors.len() as u64, &[]);
            tracing::warn!(count = errors.len(), why, "cannot store the states or events of alarms; will retry");
        }
    }

    /// Forgets deleted alarms. Returns those that are due, and some of the records that deleted ones have left.
    fn plan(&self, visits: &mut BTreeMap<u64, Visit>) -> (Vec<Job>, Vec<Arc<Resource>>) {
        let (view, now) = (self.view, self.now);
        let (mut before, mut jobs, mut orphans) = (std::mem::take(visits), Vec::new(), Vec::new());
        for account in view.iam.accounts().filter(|it| !it.closed).map(|it| it.id) {
            let left =
                view.resources(RECORD_KIND, account).filter(|it| view.resource(KIND, account, &it.name).is_none());
            orphans.extend(left.take(WRITES_LIMIT_COUNT).cloned());
            for resource in view.resources(KIND, account) {
                let visit = before.remove(&resource.uid.0).unwrap_or_default();
                // The range also ends a wait if the clock was set back.
                if visit.changed_at == resource.changed_at && (visit.tried..visit.due).contains(&now) {
                    visits.insert(resource.uid.0, visit);
                    continue;
                }
                let Some(alarm) = StoredAlarm::of(view, resource) else { continue };
                let last = alarm.evaluated.map(|stored| visit.evaluated.unwrap_or(stored));
                let Some(windows) = Windows::after(&alarm.settings, last, now) else {
                    visits.insert(resource.uid.0, visit);
                    continue;
                };
                jobs.push(Job {
                    alarm,
                    windows,
                    visit: Visit { changed_at: resource.changed_at, tried: now, ..visit },
                });
            }
        }
        (in_turns(jobs, |job| job.alarm.account), orphans)
    }

    async fn evaluate(&self, jobs: &[Job]) -> Vec<Done> {
        let mut queries = Vec::new();
        for Job { alarm, windows, .. } in jobs {
            let ranges = windows.ranges(&alarm.settings).into_iter();
            queries.extend(ranges.map(|(from, to)| stored::query(alarm.account, &alarm.settings, from, to)));
        }
        let mut answers = self.evaluator.ports.metrics.read(&queries).await.into_iter();
        let mut writes: Vec<PortFuture<'_, Done>> = Vec::new();
        for job in jobs {
            let StoredAlarm { account, settings, .. } = &job.alarm;
            let start = stored::history_start(self.view, *account, settings).unwrap_or(self.now);
            let own = answers.by_ref().take(job.windows.ranges(settings).len()).collect();
            writes.push(Box::pin(self.finish(job, Readings::of(own, start))));
        }
        run_all(writes, WRITES_LIMIT_COUNT).await
    }

    async fn finish(&self, job: &Job, readings: Readings) -> Done {
        let Job { alarm, windows, visit } = job;
        let (uid, retry) = (alarm.record.owner_uid, self.now.plus(RETRY_MS));
        let (record, dropped) = progress::advance(alarm, *windows, &readings, self.now);
        let stored = match record == alarm.record {
            true => Ok(alarm.record_changed_at),
            false => self.store(alarm, alarm.record_changed_at, &record).await,
        };
        let changed_at = match stored {
            Ok(changed_at) => changed_at,
            Err(why) => return (uid, Visit { due: retry, ..*visit }, Some(why)),
        };
        self.evaluator.dropped.add(dropped, &[]);
        let error = self.publish(alarm, record, changed_at).await.err();
        let due = if error.is_some() { retry } else { progress::next_due(&alarm.settings, self.now) };
        (uid, Visit { due, evaluated: Some(self.now), ..*visit }, error)
    }

    /// Publishes the record's changes in order, and removes each from it.
    async fn publish(&self, alarm: &StoredAlarm, mut record: AlarmRecord, mut changed_at: u64) -> Result<(), String> {
        let scope = self.view.cluster.as_ref().ok_or("the cluster is not initialized")?.scope.of_account(alarm.account);
        while let [previous, state, ..] = record.states.as_slice() {
            let (origin, entry, name) = event::of(&scope, alarm, previous, state);
            let put = self.evaluator.ports.publisher.announce(self.view, alarm.account, &origin, &entry, name);
            match Box::pin(put).await {
                Ok(()) => {}
                Err(EntryError::Denied(_)) => self.evaluator.dropped.add(1, &[]),
                Err(error) => return Err(format!("the event of `{}` was not stored: {error}", origin.name)),
            }
            record.states.remove(0);
            changed_at = self.store(alarm, changed_at, &record).await?;
        }
        Ok(())
    }

    /// Stores the time since which every alarm was evaluated, so that any node can tell whether a state is current.
    async fn confirm(&self, visits: &BTreeMap<u64, Visit>) -> Result<(), String> {
        let oldest = visits.values().map(|visit| visit.evaluated).min().flatten();
        let (Some(oldest), Some(cluster)) = (oldest, self.view.cluster.as_ref()) else { return Ok(()) };
        let (stored, changed_at) = stored::last_round(self.view);
        if oldest.0.abs_diff(stored.0) < ROUND_STEP_MS {
            return Ok(());
        }
        let put = put(ROUND_KIND, ROUND_KIND, codec::encode(&AlarmRound { evaluated_ms: oldest.0 }), changed_at);
        self.change(cluster.scope.account(), changed_at, put).await.map(drop)
    }

    async fn store(&self, alarm: &StoredAlarm, changed_at: u64, record: &AlarmRecord) -> Result<u64, String> {
        let put = put(RECORD_KIND, &alarm.settings.name, codec::encode(record), changed_at);
        self.change(alarm.account, changed_at, put).await
    }

    /// Changes a row if it still has this version, and returns its new version.
    async fn change(&self, account: AccountId, if_changed_at: u64, kind: Kind) -> Result<u64, String> {
        let Ports { propose, views, .. } = &self.evaluator.ports;
        let command = Command { account: account.number(), if_changed_at, kind: Some(kind), ..Command::default() };
        let change = ControlChange { command, record: Bytes::new(), only_in_term: Some(self.term) };
        let reply = propose.control(change).await.map_err(|error| error.to_string())?;
        match reply.outcome {
            Outcome::Done(_) => {}
            Outcome::Refused(fault) => return Err(fault.to_string()),
            Outcome::Dropped => return Err("this node no longer leads the control group".to_owned()),
        }
        // Otherwise the next pass would start from the old row.
        views.reached_within(reply.index, VIEW_LIMIT_MS).await;
        Ok(reply.index.0)
    }
}

/// An alarm's uid, what to remember of it, and what failed.
type Done = (u64, Visit, Option<String>);

fn run_all<'a, T: Send + 'a>(work: Vec<PortFuture<'a, T>>, at_once: usize) -> PortFuture<'a, Vec<T>> {
    Box::pin(stream::iter(work).buffer_unordered(at_once).collect::<Vec<T>>())
}

fn put(kind: &str, name: &str, spec: Bytes, changed_at: u64) -> Kind {
    Kind::PutResource(PutResource {
        kind: kind.to_owned(),
        name: name.to_owned(),
        spec,
        create: changed_at == 0,
        // The records of deleted alarms stay for a moment.
        limit: 2 * ACCOUNT_ALARMS_LIMIT_COUNT,
        ..PutResource::default()
    })
}
