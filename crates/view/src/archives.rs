//! The view's archives, with one matcher for the archives of each bus, and the retention periods of log groups.

use std::sync::Arc;

use bascule_model::uid::Uid;
use bascule_pattern::Pattern;
use bascule_pattern::matcher::Matcher;
use bascule_statemachine::control::archive::{self, ArchiveSpec, SizeLimit};
use bascule_statemachine::control::log_group;

use crate::persistent::Map;
use crate::{Resource, View};

const DAY_MS: u64 = 86_400_000;

/// An archive's compiled settings. Its name, tags and policy are in its [`Resource`].
#[derive(Debug, Clone)]
pub struct Archive {
    /// Its uid.
    pub uid: Uid,
    /// The bus whose events it keeps.
    pub bus: Uid,
    /// The retention period. Zero means forever.
    pub retention_days: u32,
    /// Its size limit, if it has one.
    pub limit: Option<SizeLimit>,
    /// Its event pattern. Without one, it keeps all events.
    pub pattern: Option<Arc<Pattern>>,
}

impl Archive {
    fn of(resource: &Resource) -> Option<Self> {
        let ArchiveSpec { event_pattern, retention_days } = ArchiveSpec::read(&resource.spec)?;
        let pattern = (!event_pattern.is_empty()).then(|| Pattern::parse_stored(&event_pattern)).transpose().ok()?;
        let bus = resource.reference(archive::BUS_KIND)?;
        let limit = Some(SizeLimit::read(&resource.spec)?).filter(|limit| limit.max_bytes > 0);
        Some(Self { uid: resource.uid, bus, retention_days, limit, pattern: pattern.map(Arc::new) })
    }

    /// The retention period. Zero means forever.
    #[must_use]
    pub fn retention_ms(&self) -> u64 {
        u64::from(self.retention_days) * DAY_MS
    }
}

/// The archives of one bus.
#[derive(Debug)]
pub struct BusArchives {
    /// The archives, in order of uid.
    pub archives: Vec<Arc<Archive>>,
    /// The patterns of the archives, numbered by their position in the list.
    pub matcher: Matcher,
}

/// All archives, by uid and by bus.
#[derive(Debug, Clone, Default)]
pub(super) struct Archives {
    by_uid: Map<Uid, Arc<Archive>>,
    by_bus: Map<Uid, Arc<BusArchives>>,
    /// The days for which each log group keeps its events.
    log_groups: Map<Uid, u32>,
}

impl Archives {
    /// Adds or replaces an archive or a log group. Ignores resources of other kinds.
    pub(super) fn put(&mut self, resource: &Resource) {
        if resource.kind == log_group::KIND {
            self.log_groups.insert(resource.uid, ArchiveSpec::read(&resource.spec).map_or(0, |it| it.retention_days));
        }
        if resource.kind != archive::KIND {
            return;
        }
        let uid = resource.uid;
        let Some(archive) = Archive::of(resource).map(Arc::new) else {
            tracing::error!(%uid, "ignoring an archive that this build cannot read; upgrade this node");
            self.delete(uid);
            return;
        };
        self.by_uid.insert(uid, Arc::clone(&archive));
        self.replace(archive.bus, uid, Some(archive));
    }

    pub(super) fn delete(&mut self, uid: Uid) {
        self.log_groups.remove(&uid);
        if let Some(old) = self.by_uid.remove(&uid) {
            self.replace(old.bus, uid, None);
        }
    }

    /// Replaces one archive of a bus. A bus has few archives, so its matcher is built anew.
    fn replace(&mut self, bus: Uid, uid: Uid, new: Option<Arc<Archive>>) {
        let mut archives = self.by_bus.remove(&bus).map(|old| old.archives.clone()).unwrap_or_default();
        archives.retain(|archive| archive.uid != uid);
        archives.extend(new);
        archives.sort_unstable_by_key(|archive| archive.uid);
        if !archives.is_empty() {
            let patterns = (0..).zip(&archives).filter_map(|(number, it)| Some((number, it.pattern.clone()?)));
            let matcher = Matcher::build(patterns);
            self.by_bus.insert(bus, Arc::new(BusArchives { archives, matcher }));
        }
    }
}

impl View {
    /// The archive with this uid.
    #[must_use]
    pub fn archive(&self, uid: Uid) -> Option<&Arc<Archive>> {
        self.resources.archives.by_uid.get(&uid)
    }

    /// The resource of the archive or log group with this uid, which has its name and account.
    #[must_use]
    pub fn archive_resource(&self, uid: Uid) -> Option<&Arc<Resource>> {
        self.resources.by_uid(uid).filter(|resource| [archive::KIND, log_group::KIND].contains(&&*resource.kind))
    }

    /// Whether the archive receives events, which it does unless its own key was destroyed.
    #[must_use]
    pub fn is_archive_enabled(&self, uid: Uid) -> bool {
        self.keys.own_key(uid).is_none_or(|key| !self.keys.is_destroyed(key))
    }

    /// All archives of all accounts.
    pub fn every_archive(&self) -> impl Iterator<Item = &Arc<Archive>> {
        self.resources.archives.by_uid.values()
    }

    /// All log groups of all accounts.
    pub fn every_log_group(&self) -> impl Iterator<Item = &Arc<Resource>> {
        self.resources.archives.log_groups.iter().filter_map(|(uid, _)| self.resources.by_uid(*uid))
    }

    /// The name of the stream of the log events with this tag, unless it was deleted.
    #[must_use]
    pub fn log_stream_name(&self, tag: [u8; 16]) -> Option<&str> {
        let stream = self.resources.by_uid(Uid(u64::try_from(u128::from_be_bytes(tag)).ok()?))?;
        stream.name.split_once('/').map(|(_, name)| name)
    }

    /// The retention period of an archive or log group. Zero means forever.
    #[must_use]
    pub fn retention_ms(&self, uid: Uid) -> u64 {
        let of_log_group = || self.resources.archives.log_groups.get(&uid).map_or(0, |days| u64::from(*days) * DAY_MS);
        self.archive(uid).map_or_else(of_log_group, |archive| archive.retention_ms())
    }

    /// The archives of a bus, if it has any.
    pub fn archives_of(&self, bus: Uid) -> Option<&BusArchives> {
        self.resources.archives.by_bus.get(&bus).map(Arc::as_ref)
    }
}
