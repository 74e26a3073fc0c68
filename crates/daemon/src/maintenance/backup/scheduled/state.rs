//! The state of scheduled backups in the control group, from which every node knows their age.

use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use opentelemetry::metrics::Meter;

use bascule_api::admin::v1::{BackupDamage, ScheduledBackups};
use bascule_backups::location::Location;
use bascule_backups::names::Series;
use bascule_backups::record::{BackupRecord, Findings};
use bascule_backups::store::Store;
use bascule_backups::timetable::Timetable;
use bascule_keyring::mac::IndexKey;
use bascule_keyring::root_keys::RootKeys;
use bascule_model::ambient::Clock;
use bascule_model::id::ClusterId;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::{Command, Kind, PutResource};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::level::Feature;
use bascule_statemachine::level::resources::BACKUP_RECORD_KIND as KIND;
use bascule_statemachine::ports::propose::{ControlChange, Propose};
use bascule_statemachine::ports::query::LeaderQueries;
use bascule_view::View;
use bascule_view::store::ViewStore;

use crate::config::Settings;
use crate::maintenance::backup::scheduled::old_keys::keys_given_up_since;
use crate::services::bootstrap::Bootstrap;

/// How often a running backup stores its progress. An older report is from one that broke off.
pub(super) const PROGRESS_INTERVAL_MS: u64 = 10_000;
const PROGRESS_LIMIT_MS: u64 = 12 * PROGRESS_INTERVAL_MS;

/// Reads and changes that state, in the light of this node's settings.
pub struct ScheduleState {
    pub(super) location: Location,
    pub(super) keep: usize,
    /// The open location, from the start of the backups' task.
    pub(super) store: OnceLock<Arc<Store>>,
    pub(super) root: Arc<RootKeys>,
    pub(super) cluster: ClusterId,
    pub(super) timetable: Timetable,
    index_key: Arc<IndexKey>,
    pub(super) recovery_key_id: Option<String>,
    views: Weak<ViewStore>,
    clock: Arc<dyn Clock>,
    /// When this node started, from which the first backup is awaited.
    started: Millis,
}

impl ScheduleState {
    /// Registers the metrics. Returns `None` without `backup.location`.
    pub fn watch(
        settings: &Settings,
        bootstrap: &Bootstrap,
        views: &Arc<ViewStore>,
        clock: &Arc<dyn Clock>,
        meter: &Meter,
    ) -> Option<Arc<Self>> {
        let state = Arc::new(Self {
            location: settings.backup.location.clone()?,
            keep: settings.backup.keep,
            store: OnceLock::new(),
            root: Arc::clone(&bootstrap.keys.root),
            timetable: settings.backup.timetable,
            cluster: bootstrap.identity.cluster,
            index_key: Arc::clone(&bootstrap.index_key),
            recovery_key_id: settings.recovery_key.map(|key| key.id()),
            views: Arc::downgrade(views),
            clock: Arc::clone(clock),
            started: clock.wall(),
        });
        let gauge = |name: &'static str, description: &'static str, read: fn(ScheduledBackups) -> u64| {
            let state = Arc::clone(&state);
            let gauge = meter.u64_observable_gauge(name).with_description(description);
            gauge
                .with_callback(move |to| state.describe().into_iter().for_each(|it| to.observe(read(it), &[])))
                .build();
        };
        gauge(
            "bascule_backup_last_verified_timestamp_seconds",
            "When the cluster's last verified scheduled backup began, or 0. Needs `backup.location`.",
            |it| it.last_verified_time.map_or(0, |time| time.seconds.unsigned_abs()),
        );
        gauge("bascule_backup_overdue", "1 if no backup has been verified for two intervals.", |it| it.overdue.into());
        gauge("bascule_backup_failed", "1 if the last scheduled backup failed.", |it| (!it.failure.is_empty()).into());
        gauge(
            "bascule_backup_damaged",
            "1 for a day after a backup has found damaged parts, and while a kept backup lists one.",
            |it| it.damage.is_some().into(),
        );
        Some(state)
    }

    pub(super) fn view(&self) -> Option<Arc<View>> {
        Some(self.views.upgrade()?.current())
    }

    /// The series of this cluster's backups, and its feature level.
    pub(super) fn series(&self) -> Option<(Series, u32)> {
        let view = self.view()?;
        Some((self.series_in(&view), view.cluster.as_ref()?.level))
    }

    /// Each restore makes a new index key, and a recovery starts a new incarnation.
    pub(super) fn series_in(&self, view: &View) -> Series {
        let [a, b, c, d, ..] = self.index_key.name("backup series", &view.index.incarnation().to_be_bytes());
        Series::new(self.cluster, u32::from_be_bytes([a, b, c, d]))
    }

    fn lacks_recovery_key(&self, record: &BackupRecord) -> bool {
        record.verified_ms > 0 && self.recovery_key_id.is_some() && record.recovery_key_id != self.recovery_key_id
    }

    fn failure(&self, view: &View, record: &BackupRecord) -> String {
        if !view.has(Feature::ScheduledBackups) {
            return "it needs feature level 3; finish the upgrade".to_owned();
        }
        if record.failure.is_empty() && self.lacks_recovery_key(record) {
            return "this node's recovery key does not open it. Give all nodes the same `keys.recovery_public_key`"
                .to_owned();
        }
        let is_destroyed = |uid: &Uid| view.keys.get(*uid).is_none_or(|key| key.spec.state().is_final());
        if record.failure.is_empty() && keys_given_up_since(view, record).iter().any(is_destroyed) {
            return "it may need a customer-managed key that was rewrapped and destroyed since. Until the next one, \
                    keep a backup from `bascule backup create`"
                .to_owned();
        }
        record.failure.clone()
    }

    /// A backup at another location, or from before a restore, does not count.
    pub(super) fn record(&self, view: &View) -> BackupRecord {
        let row = view.cluster.as_ref().and_then(|cluster| view.resource(KIND, cluster.scope.account(), KIND));
        let record = row.and_then(|row| codec::decode::<BackupRecord>(&row.spec).ok()).unwrap_or_default();
        let own = self.series_in(view).index(Millis(record.verified_ms));
        if record.verified == self.location.join(&own) {
            return record;
        }
        let record = BackupRecord { findings: None, sole_root_key: None, ..record };
        BackupRecord { verified: String::new(), verified_ms: 0, size_bytes: 0, sent_bytes: 0, ..record }
    }

    pub(super) fn findings(&self) -> Findings {
        self.view().and_then(|view| self.record(&view).findings).unwrap_or_default()
    }

    /// Returns when the last backup began, if a customer-managed key has been given up since.
    pub(super) fn before_customer_rewrap(&self) -> Option<Millis> {
        let view = self.view()?;
        let record = self.record(&view);
        time(record.verified_ms).filter(|_| !keys_given_up_since(&view, &record).is_empty())
    }

    /// `unfit` is when a backup began that must be replaced.
    pub(super) fn is_due(&self, unfit: Option<Millis>) -> bool {
        self.view().filter(|view| view.has(Feature::ScheduledBackups)).is_some_and(|view| {
            let record = self.record(&view);
            // A restart may have corrected the cause, so an earlier failure does not delay the next attempt.
            let failed = time(record.failed_ms).filter(|failed| *failed >= self.started);
            let is_outdated = self.lacks_recovery_key(&record) || self.is_before_rewrap(&view, &record);
            let verified = time(record.verified_ms).filter(|began| !is_outdated && Some(*began) != unfit);
            self.timetable.is_due(verified, failed, self.clock.wall())
        })
    }

    /// Describes the state for the API.
    pub fn describe(&self) -> Option<ScheduledBackups> {
        let (view, now) = (self.view()?, self.clock.wall());
        let record = self.record(&view);
        let verified = time(record.verified_ms);
        let is_running = time(record.progress_ms).is_some_and(|reported| now.since(reported) < PROGRESS_LIMIT_MS);
        let findings = record.findings.clone().unwrap_or_default();
        Some(ScheduledBackups {
            damage: findings.has_damage(now).then(|| BackupDamage {
                found_time: time(findings.damage_ms).map(bascule_api::time::timestamp),
                parts: findings.damage_parts,
                spoiled_backups: findings.spoiled_backups,
                newest_spoiled: findings.newest_spoiled.clone(),
            }),
            locked_objects: findings.locked_objects,
            refusal: (findings.locked_objects > 0).then_some(findings.refusal),
            failure: self.failure(&view, &record),
            location: self.location.to_string(),
            last_verified: record.verified,
            last_verified_time: verified.map(bascule_api::time::timestamp),
            age_seconds: verified.map_or(0, |began| now.since(began) / 1_000),
            size_bytes: record.size_bytes,
            sent_bytes: record.sent_bytes,
            overdue: self.timetable.is_overdue(verified.unwrap_or(self.started), now),
            progress_bytes: is_running.then_some(record.progress_bytes),
        })
    }

    /// Waits until the view has all committed changes. Returns whether it has.
    pub(super) async fn catch_up(&self, leaders: &dyn LeaderQueries) -> bool {
        let (Ok(index), Some(views)) = (leaders.barrier().await, self.views.upgrade()) else { return false };
        views.reached(index).await.is_some()
    }

    /// Stores a change, if this node still leads in `term`.
    pub(super) async fn change(
        &self,
        propose: &dyn Propose,
        term: u64,
        change: impl FnOnce(BackupRecord) -> BackupRecord,
    ) -> Result<(), String> {
        let views = self.views.upgrade().ok_or("the node is stopping")?;
        let view = views.current();
        let account = view.cluster.as_ref().ok_or("the cluster is not initialized")?.scope.account();
        let mut record = change(self.record(&view));
        record.findings.take_if(|_| !view.has(Feature::BackupFindings));
        let (spec, create) = (codec::encode(&record), view.resource(KIND, account, KIND).is_none());
        let put =
            PutResource { kind: KIND.to_owned(), name: KIND.to_owned(), spec, create, limit: 1, ..Default::default() };
        let command = Command { account: account.number(), kind: Some(Kind::PutResource(put)), ..Command::default() };
        let reply = propose.control(ControlChange { command, record: Bytes::new(), only_in_term: Some(term) }).await;
        let reply = reply.map_err(|error| error.to_string())?;
        views.reached(reply.index).await;
        match reply.outcome {
            Outcome::Done(_) => Ok(()),
            Outcome::Refused(fault) => Err(fault.to_string()),
            Outcome::Dropped => Err("the leader changed".to_owned()),
        }
    }
}

fn time(ms: u64) -> Option<Millis> {
    (ms > 0).then_some(Millis(ms))
}
