//! The view's schedules. They are kept apart from the other resources, and encoded, because there can be millions.

use std::sync::Arc;

use bytes::Bytes;

use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::control::rows::{AccountRow, ResourceRow};
use bascule_statemachine::codec::control::schedules::{DEFAULT_GROUP, GROUP_DELETING, GROUP_KIND, ScheduleSpec};
use bascule_statemachine::codec::control::schemas::SCHEMA_KIND;
use bascule_statemachine::codec::{self, CodecError};

use crate::persistent::Map;
use crate::{Resource, View};

/// What listings can filter by. Each class has a range of its own in the index, so that a listing skips nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScheduleClass {
    /// Whether it does not run.
    pub is_disabled: bool,
    /// Whether it has only one due time.
    pub is_one_time: bool,
}

impl ScheduleClass {
    /// Returns every class.
    pub fn all() -> impl Iterator<Item = Self> {
        [false, true]
            .into_iter()
            .flat_map(|is_disabled| [false, true].map(|is_one_time| Self { is_disabled, is_one_time }))
    }
}

/// A schedule of the Scheduler.
pub struct Schedule {
    /// Its uid.
    pub uid: Uid,
    /// The owning account.
    pub account: AccountId,
    /// The uid of its group.
    pub group: Uid,
    /// `GROUP/NAME`.
    pub name: Arc<str>,
    class: ScheduleClass,
    /// When it was created.
    pub created: Millis,
    /// When it last changed.
    pub changed: Millis,
    /// Control index of its last change.
    pub changed_at: u64,
    /// When the control leader next acts on it; zero for never.
    start: Millis,
    spec: Box<[u8]>,
}

impl Schedule {
    /// Decodes its definition.
    ///
    /// # Errors
    /// Fails if a newer build wrote it.
    pub fn spec(&self) -> Result<ScheduleSpec, CodecError> {
        codec::decode(&Bytes::copy_from_slice(&self.spec))
    }

    /// What it counts for in its account's quota.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        (self.name.len() + self.spec.len()) as u64
    }

    fn key(&self) -> NameKey {
        (self.account, self.class, Arc::clone(&self.name))
    }
}

/// The definition holds a payload.
impl std::fmt::Debug for Schedule {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Schedule").field("uid", &self.uid).field("name", &self.name).finish_non_exhaustive()
    }
}

type NameKey = (AccountId, ScheduleClass, Arc<str>);

/// All schedules, indexed by uid and name.
#[derive(Debug, Clone, Default)]
pub(super) struct Schedules {
    rows: Map<Uid, Arc<Schedule>>,
    names: Map<NameKey, Arc<Schedule>>,
    /// A map for each account, because the leader reads the first entries of each many times a second.
    starts: Map<AccountId, Map<(Millis, Uid), ()>>,
    /// By the uid of the group.
    counts: Map<Uid, u32>,
    deleting_groups: Map<Uid, ()>,
    /// The size of each account's schedules.
    bytes: Map<AccountId, u64>,
}

impl Schedules {
    pub(super) fn put(&mut self, row: &ResourceRow) {
        let uid = Uid(row.uid);
        self.delete(uid);
        let (Some(account), Ok(spec)) = (AccountId::from_number(row.account), codec::decode::<ScheduleSpec>(&row.spec))
        else {
            tracing::error!(%uid, "ignoring a schedule that this build cannot read; upgrade this node");
            return;
        };
        let schedule = Arc::new(Schedule {
            uid,
            account,
            group: Uid(row.reference(GROUP_KIND)),
            name: row.name.as_str().into(),
            class: ScheduleClass { is_disabled: spec.is_disabled, is_one_time: spec.at_ms.is_some() },
            created: Millis(row.created_ms),
            changed: Millis(row.changed_ms),
            changed_at: row.changed_at,
            start: Millis(spec.progress.map_or(0, |progress| progress.next.start_ms)),
            // A copy, because the row's bytes keep a larger buffer alive.
            spec: row.spec.as_ref().into(),
        });
        self.counts.insert(schedule.group, self.count(schedule.group) + 1);
        self.bytes.insert(account, self.bytes_of(account) + schedule.size_bytes());
        self.names.insert(schedule.key(), Arc::clone(&schedule));
        if schedule.start.0 != 0 {
            if !self.starts.contains_key(&account) {
                self.starts.insert(account, Map::default());
            }
            if let Some(starts) = self.starts.get_mut(&account) {
                starts.insert((schedule.start, uid), ());
            }
        }
        self.rows.insert(uid, schedule);
    }

    /// Takes note of any other resource, which may be a group.
    pub(super) fn put_group(&mut self, row: &ResourceRow) {
        if row.kind == GROUP_KIND && row.unique_key == GROUP_DELETING {
            self.deleting_groups.insert(Uid(row.uid), ());
        }
    }

    /// Deletes a schedule or a group.
    pub(super) fn delete(&mut self, uid: Uid) {
        let Some(schedule) = self.rows.remove(&uid) else {
            self.deleting_groups.remove(&uid);
            return;
        };
        self.names.remove(&schedule.key());
        self.bytes.insert(schedule.account, self.bytes_of(schedule.account).saturating_sub(schedule.size_bytes()));
        if let Some(starts) = self.starts.get_mut(&schedule.account) {
            starts.remove(&(schedule.start, uid));
            if starts.is_empty() {
                self.starts.remove(&schedule.account);
            }
        }
        match self.count(schedule.group) {
            0 | 1 => self.counts.remove(&schedule.group),
            count => self.counts.insert(schedule.group, count - 1),
        };
    }

    fn bytes_of(&self, account: AccountId) -> u64 {
        self.bytes.get(&account).copied().unwrap_or_default()
    }

    fn count(&self, group: Uid) -> u32 {
        self.counts.get(&group).copied().unwrap_or_default()
    }
}

impl View {
    /// Gives an account its default group, until apply writes the row. The uid is one that apply never reaches.
    pub(super) fn add_default_schedule_group(&mut self, account: &AccountRow) {
        let is_missing = |id| self.resources.get(GROUP_KIND, id, DEFAULT_GROUP).is_none();
        if AccountId::from_number(account.number).is_some_and(is_missing) {
            self.resources.put(ResourceRow {
                uid: u64::MAX - account.number,
                account: account.number,
                kind: GROUP_KIND.to_owned(),
                name: DEFAULT_GROUP.to_owned(),
                created_ms: account.created_ms,
                changed_ms: account.created_ms,
                ..ResourceRow::default()
            });
        }
    }

    /// Returns the size of an account's schedules, and of the versions of its schemas.
    #[must_use]
    pub fn definition_bytes(&self, account: AccountId) -> u64 {
        let versions = self.resources(SCHEMA_KIND, account).flat_map(|schema| self.versions(schema.uid));
        self.schedules.bytes_of(account) + versions.map(|version| version.spec.len() as u64).sum::<u64>()
    }

    /// Returns the schedule with the name `GROUP/NAME`.
    #[must_use]
    pub fn schedule(&self, account: AccountId, name: &str) -> Option<&Arc<Schedule>> {
        let name: Arc<str> = name.into();
        ScheduleClass::all().find_map(|class| self.schedules.names.get(&(account, class, Arc::clone(&name))))
    }

    /// Returns the schedule of this uid.
    #[must_use]
    pub fn schedule_by_uid(&self, uid: Uid) -> Option<&Arc<Schedule>> {
        self.schedules.rows.get(&uid)
    }

    /// Returns an account's schedules of one class in order of `GROUP/NAME`, beginning at `from`.
    pub fn schedules_from(
        &self,
        account: AccountId,
        class: ScheduleClass,
        from: Arc<str>,
    ) -> impl Iterator<Item = &Arc<Schedule>> {
        let all = self.schedules.names.range((account, class, from)..).map(|(_, schedule)| schedule);
        all.take_while(move |schedule| schedule.account == account && schedule.class == class)
    }

    /// Returns the schedules that are due at `now`: for each open account that has some, their uids, earliest first.
    #[must_use]
    pub fn due_schedules(&self, now: Millis) -> Vec<impl Iterator<Item = Uid>> {
        let is_closed = |account| self.iam.account(account).is_some_and(|account| account.closed);
        let open = self.schedules.starts.iter().filter(|(account, _)| !is_closed(**account));
        let due = open.filter_map(|(_, starts)| {
            let mut due = starts.iter().take_while(move |((start, _), ())| *start <= now).map(|((_, uid), ())| *uid);
            Some(std::iter::once(due.next()?).chain(due))
        });
        due.collect()
    }

    /// Returns the number of schedules in a group.
    #[must_use]
    pub fn schedule_count(&self, group: Uid) -> u32 {
        self.schedules.count(group)
    }

    /// Whether a group's schedules are being deleted. They must not run.
    #[must_use]
    pub fn is_schedule_group_deleting(&self, group: Uid) -> bool {
        self.schedules.deleting_groups.contains_key(&group)
    }

    /// Returns the groups whose schedules are being deleted.
    pub fn deleting_schedule_groups(&self) -> impl Iterator<Item = &Arc<Resource>> {
        self.schedules.deleting_groups.iter().filter_map(|(uid, ())| self.resources.by_uid(*uid))
    }
}
