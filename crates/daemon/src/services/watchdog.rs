//! Watches every disk that the node writes, and apply, and takes the node out of service while one of them hangs.
//!
//! In: the progress of test syncs, of the Raft log and of apply.
//! Out: the node's readiness, for `/readyz`, its peers and the metrics; the suspension of its listeners.
//! Never: waits for a disk or a runtime. It has a thread of its own, because a hang can block all others.
//!
//! If no other node can serve, the node serves what it can. It refuses calls only if the disk of the data folder, the
//! Raft log, the tables or the audit logs hangs. Other hanging disks only make it unready. A slow write of the Raft
//! log, the audit logs or apply is tolerated for 12 s while the disks answer. Apply gets five times as long while it
//! computes, because a busy machine slows that down. Time in which the process was paused does not count.

mod detector;
mod probes;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::metrics::{Gauge, Meter};

use bascule_ingress::suspension::Suspension;
use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_model::time::BootMillis;
use bascule_ports::cluster::NodeReadiness;
use bascule_replication::activity::Activity;
use bascule_replication::groups::Groups;

use crate::config::Settings;
use crate::disk::data_dir::DataDir;
use crate::process::system::System;
use crate::services::base::BaseServices;
use crate::services::readiness::Readiness;
use crate::telemetry::output;

use detector::{Detector, Severity, WorkKind};

/// The pause between two checks.
const CHECK_INTERVAL_MS: u64 = 100;
/// Work hangs when it makes no progress for this long.
const HANG_LIMIT_MS: u64 = 3_000;
/// The limit is at least this many election timeouts, which operators raise for slow disks.
const HANG_LIMIT_ELECTIONS: u64 = 3;
/// Peers hear that a ready node has become unready after this many checks, so that a change of leader is no problem.
const NOT_READY_AFTER_CHECKS: u64 = 10;

/// Work that can hang.
struct Watched {
    /// Its label in the metrics.
    part: &'static str,
    /// Its name in a sentence. Callers see it, so it has no path.
    subject: String,
    activity: Activity,
    detector: Detector,
}

impl Watched {
    const fn new(part: &'static str, subject: String, kind: WorkKind, activity: Activity) -> Self {
        Self { part, subject, activity, detector: Detector::new(kind) }
    }
}

/// The worst result of a check.
#[derive(PartialEq, Eq)]
struct Hang {
    severity: Severity,
    reason: String,
}

struct Watchdog {
    watched: Vec<Watched>,
    /// How many groups have their work in `watched`.
    watched_groups: usize,
    limit_checks: u64,
    readiness: Arc<Readiness>,
    suspension: Suspension,
    /// For how many checks in a row the node was not ready.
    not_ready_checks: u64,
    hung_gauge: Gauge<u64>,
}

/// Starts the watchdog, which ends with the groups. The node's readiness is reported before this returns.
pub fn start(
    (settings, folder): (&Settings, &DataDir),
    services: &BaseServices,
    readiness: &Arc<Readiness>,
    meter: &Meter,
    spawn: &dyn Spawn,
) {
    output::start(spawn);
    let watched = probes::start(settings, folder, services, spawn);
    let limit_ms = HANG_LIMIT_MS.max(settings.timing.election_max_ms.saturating_mul(HANG_LIMIT_ELECTIONS));
    let gauge = |name: &'static str, text: &'static str| meter.u64_gauge(name).with_description(text).build();
    let mut watchdog = Watchdog {
        watched,
        watched_groups: 0,
        limit_checks: limit_ms / CHECK_INTERVAL_MS,
        readiness: Arc::clone(readiness),
        suspension: services.auditor.suspension().clone(),
        not_ready_checks: NOT_READY_AFTER_CHECKS,
        hung_gauge: gauge(
            "bascule_hung",
            "1 while a `part` of the node hangs or is very slow: `data`, `raft_log`, `tables`, `audit`, `history`, \
             `log_targets`, `delivery_log`, `keys`, `certificates` or `apply`.",
        ),
    };
    watchdog.watch_new_groups(&services.groups);
    let hang = watchdog.check();
    watchdog.act(hang.as_ref(), &services.groups);
    let groups = Arc::downgrade(&services.groups);
    spawn.block(TaskKind::Pinned, Box::new(move || watchdog.run(&groups)));
}

impl Watchdog {
    fn run(mut self, groups: &Weak<Groups>) {
        let (mut logged, mut due) = (None, System.boot());
        loop {
            // Small delays must not add up, and checks that were missed are not made up for.
            let now = System.boot();
            due = BootMillis(due.0 + CHECK_INTERVAL_MS).max(now);
            std::thread::sleep(Duration::from_millis(due.since(now)));
            let Some(groups) = groups.upgrade() else { return };
            self.watch_new_groups(&groups);
            let hang = self.check();
            self.act(hang.as_ref(), &groups);
            // This comes last, because the daemon's own log may be on the disk that hangs.
            if hang != logged {
                log_change(hang.as_ref());
                logged = hang;
            }
            crate::telemetry::report_missing_lines();
        }
    }

    fn watch_new_groups(&mut self, groups: &Groups) {
        for (group, work) in groups.activities(self.watched_groups) {
            let apply = format!("applying the entries of {group}");
            self.watched.extend([
                Watched::new("raft_log", "writing the Raft log to disk".to_owned(), WorkKind::Writing, work.log_writes),
                Watched::new("apply", format!("{apply} to disk"), WorkKind::Writing, work.apply_writes),
                Watched::new("apply", apply, WorkKind::Computing, work.apply),
            ]);
            self.watched_groups += 1;
        }
    }

    fn check(&mut self) -> Option<Hang> {
        let (mut worst, mut hung_parts) = (None::<Hang>, BTreeSet::new());
        for it in &mut self.watched {
            let Some(severity) = it.detector.check(it.activity.in_progress(), self.limit_checks) else { continue };
            hung_parts.insert(it.part);
            if worst.as_ref().is_none_or(|worst| severity > worst.severity) {
                let verb = if severity == Severity::Slow { "is very slow" } else { "hangs" };
                worst = Some(Hang { severity, reason: format!("{} {verb}", it.subject) });
            }
        }
        for part in self.watched.iter().map(|it| it.part).collect::<BTreeSet<_>>() {
            self.hung_gauge.record(u64::from(hung_parts.contains(part)), &[KeyValue::new("part", part)]);
        }
        worst
    }

    fn act(&mut self, hang: Option<&Hang>, groups: &Groups) {
        let has_healthy_peer = hang.is_some() && groups.has_healthy_peer();
        let reason_if = |applies: fn(Severity, bool) -> bool| {
            hang.filter(|it| applies(it.severity, has_healthy_peer)).map(|it| it.reason.clone())
        };
        self.suspension.set(reason_if(Severity::refuses_calls));
        self.readiness.set_hang(reason_if(Severity::fails_readiness));
        let reason = self.readiness.check().err();
        self.not_ready_checks = if reason.is_some() { self.not_ready_checks + 1 } else { 0 };
        let not_ready_reason = reason.filter(|_| hang.is_some() || self.not_ready_checks >= NOT_READY_AFTER_CHECKS);
        let cannot_store = hang.is_some_and(|it| it.severity == Severity::CannotStore);
        let (near_limits, seal) = (self.readiness.near_limits(), self.readiness.seal());
        groups.set_readiness(NodeReadiness {
            not_ready_reason,
            is_hung: hang.is_some(),
            cannot_store,
            near_limits,
            seal,
            file_problem: self.readiness.file_check().and_then(Result::err),
        });
    }
}

fn log_change(hang: Option<&Hang>) {
    match hang {
        Some(Hang { severity: Severity::Slow, reason }) => {
            tracing::warn!("{reason}; other nodes take over if they can: docs/troubleshooting.md#disk-hangs");
        }
        Some(Hang { reason, .. }) => {
            tracing::error!("{reason}; this node is not ready until that ends: docs/troubleshooting.md#disk-hangs");
        }
        None => tracing::info!("the disks and apply make progress again"),
    }
}
