//! Describes the resource that a command is about, so that a retry can be told from a request whose effect was undone.
//!
//! In: a command, and the rows as they are now.
//! Out: the resource's uid, and hashes of its name and of the part of it that such a command sets.
//! Never: includes counters or progress, which change without a caller. The hashes are stored, so a change to what
//! they cover needs a new feature.

mod iam;

use bascule_model::id;
use bytes::Bytes;
use prost::Message;

use crate::codec;
use crate::codec::control::keys::{self, ChangeKey, KeyChange, KeyOwner, KeySpec};
use crate::codec::control::rows::{
    BusRow, ConnectionRow, JoinTokenRow, NodeRow, OrganizationRow, QueueRow, RequestSubject, ResourceRow, RuleRow,
    TargetRow,
};
use crate::codec::control::schedules::{GROUP_DELETING, GROUP_KIND, SCHEDULE_KIND, ScheduleSpec};
use crate::codec::control::{Kind, NodeState, PutResource, ResourceKind, ResourceName, RuleName, token_keys};
use crate::control::command_context::named_key;
use crate::control::iam_commands::iam_command;
use crate::control::{Error, state};
use crate::key::{Key, Range};
use crate::ports::tables::Read;
use crate::table_ids::Table;

/// `None` stands for a command that nothing can undo, such as a rotation. Its repeat is always a retry.
type Found = Result<Option<RequestSubject>, Error>;

/// A resource's uid, and the encoded part of it that a command sets. Both are empty if it does not exist.
type Observed = (u64, Vec<u8>);

/// The rows, as one request reads them.
pub(super) struct Subjects<'rows> {
    pub(super) rows: &'rows dyn Read,
    pub(super) account: u64,
    /// The uid in the request's reply. It finds a resource whose id is generated anew for each attempt.
    pub(super) uid: u64,
}

impl Subjects<'_> {
    pub(super) fn of(&self, kind: &Kind) -> Found {
        match kind {
            Kind::CreateBus(it) => self.bus(&it.name, nothing),
            Kind::DeleteBus(it) => self.bus(&it.name, nothing),
            Kind::UpdateBus(it) => self.bus(&it.name, |row| list([&row.changed_at])),
            Kind::Tag(it) if it.rule.is_empty() => self.bus(&it.bus, |row| list(&row.tags)),
            Kind::Tag(it) => self.rule(&it.bus, &it.rule, |row| list(&row.tags)),
            Kind::PutRule(it) => self.rule(&it.bus, &it.name, |row| list(&row.rule)),
            Kind::EnableRule(it) | Kind::DisableRule(it) => self.rule(&it.bus, &it.name, |row| list(&row.rule)),
            Kind::DeleteRule(it) => self.rule(&it.bus, &it.name, nothing),
            Kind::PutTargets(it) => self.targets(it.rule.as_ref(), it.targets.iter().map(|target| &target.id)),
            Kind::RemoveTargets(it) => self.targets(it.rule.as_ref(), &it.ids),
            Kind::SetTargetPaused(it) => self.targets(it.rule.as_ref(), [&it.id]),
            Kind::CreateConnection(it) => self.connection(&it.name, nothing),
            Kind::DeleteConnection(it) => self.connection(&it.name, nothing),
            Kind::UpdateConnection(it) => self.connection(&it.name, |row| list([&row.changed_at])),
            Kind::DeauthorizeConnection(it) => self.connection(&it.name, |row| list([&row.authorized])),
            Kind::CreateQueue(it) => self.queue(&it.name, nothing),
            Kind::DeleteQueue(it) => self.queue(&it.name, nothing),
            Kind::UpdateQueue(it) => self.queue(&it.name, |row| list([&row.changed_at])),
            Kind::PutResource(it) => self.put_resource(it),
            Kind::DeleteResource(it) => self.resource(&it.kind, &it.name, nothing),
            Kind::ChangeKey(it) => self.key(it),
            Kind::SetDataKey(it) => it.owner.clone().and_then(without_key).map_or(Ok(None), |kind| self.of(&kind)),
            Kind::UpdateQuotas(_) => Ok(subject(&[], state::meta(self.rows)?.map(|meta| (0, list(&meta.quotas))))),
            Kind::UpdateClusterSettings(_) => self.settings(),
            Kind::CreateJoinToken(_) => self.generated(Table::JoinTokens, |row: &JoinTokenRow| row.uid),
            Kind::ChangeNode(it) => self.row(&state::node_key(it.node), |row: NodeRow| {
                // The cluster finishes a removal by itself.
                let state = if row.state() == NodeState::Gone { NodeState::Leaving } else { row.state() };
                (row.id, list([&i32::from(state)]))
            }),
            iam_command!() => self.of_iam(kind),
            // These cannot be undone, or no caller sends them at a level that has subjects.
            Kind::DeleteJoinToken(_)
            | Kind::RevokeCertificates(_)
            | Kind::ChangeIssued(_)
            | Kind::Rotate(_)
            | Kind::RaiseLevel(_)
            | Kind::Grow(_)
            | Kind::AdvanceGrowth(_)
            | Kind::Init(_)
            | Kind::CreateDestination(_)
            | Kind::UpdateDestination(_)
            | Kind::DeleteDestination(_)
            | Kind::ConfirmTombstone(_)
            | Kind::Fired(_)
            | Kind::AddLogSource(_)
            | Kind::RecordRuns(_)
            | Kind::RecordTargetTest(_)
            | Kind::AdmitNode(_)
            | Kind::AdmitFirst(_)
            | Kind::AnnounceNode(_)
            | Kind::AnchorAuditLog(_)
            | Kind::Assign(_)
            | Kind::RewrapDataKeys(_)
            | Kind::ReencryptSecret(_) => Ok(None),
        }
    }

    fn row<R: Message + Default>(&self, key: &Key, observe: impl FnOnce(R) -> Observed) -> Found {
        Ok(subject(&[&key.canonical()], state::read(self.rows, key)?.map(observe)))
    }

    /// Finds the row that the request has created. A quota must bound the table.
    fn generated<R: Message + Default>(&self, table: Table, uid: fn(&R) -> u64) -> Found {
        for (_, bytes) in self.rows.scan(&Range::all(table, []), usize::MAX)? {
            if uid(&codec::decode(&bytes)?) == self.uid {
                return Ok(subject(&[], Some((self.uid, Vec::new()))));
            }
        }
        Ok(subject(&[], None))
    }

    fn settings(&self) -> Found {
        self.row(&state::organization_key(), |row: OrganizationRow| (0, list(&row.settings)))
    }

    fn bus(&self, name: &str, part: fn(BusRow) -> Vec<u8>) -> Found {
        self.row(&named_key(Table::Buses, self.account, name), |row: BusRow| (row.uid, part(row)))
    }

    fn queue(&self, name: &str, part: fn(QueueRow) -> Vec<u8>) -> Found {
        self.row(&named_key(Table::Queues, self.account, name), |row: QueueRow| (row.uid, part(row)))
    }

    fn connection(&self, name: &str, part: fn(ConnectionRow) -> Vec<u8>) -> Found {
        self.row(&named_key(Table::Connections, self.account, name), |row: ConnectionRow| (row.uid, part(row)))
    }

    fn resource_policy(&self, resource: &ResourceName) -> Found {
        match resource.kind() {
            ResourceKind::Bus => self.bus(&resource.name, |row| row.policy.into_bytes()),
            ResourceKind::Queue => self.queue(&resource.name, |row| row.policy.into_bytes()),
            ResourceKind::Unspecified => Ok(None),
        }
    }

    fn rule_row(&self, bus: &str, name: &str) -> Result<Option<RuleRow>, Error> {
        let bus: Option<BusRow> = state::read(self.rows, &named_key(Table::Buses, self.account, bus))?;
        bus.map_or(Ok(None), |bus| state::read(self.rows, &named_key(Table::Rules, bus.uid, name)))
    }

    fn rule(&self, bus: &str, name: &str, part: fn(RuleRow) -> Vec<u8>) -> Found {
        Ok(subject(&[bus.as_bytes(), name.as_bytes()], self.rule_row(bus, name)?.map(|row| (row.uid, part(row)))))
    }

    fn targets<'id>(&self, rule: Option<&RuleName>, ids: impl IntoIterator<Item = &'id String>) -> Found {
        let RuleName { bus, name } = rule.cloned().unwrap_or_default();
        let rule_uid = self.rule_row(&bus, &name)?.map_or(0, |row| row.uid);
        let (mut names, mut targets) = (vec![bus.as_bytes(), name.as_bytes()], Vec::<TargetRow>::new());
        for id in ids {
            names.push(id.as_bytes());
            targets.extend(state::read::<TargetRow>(self.rows, &named_key(Table::Targets, rule_uid, id))?);
        }
        // Uids only grow, so the newest one changes whenever a target is created again.
        Ok(subject(&names, targets.iter().map(|row| row.uid).max().map(|uid| (uid, list(&targets)))))
    }

    fn resource(&self, kind: &str, name: &str, part: impl FnOnce(ResourceRow) -> Vec<u8>) -> Found {
        self.row(&state::resource_key(self.account, kind, name), |row: ResourceRow| {
            let is_deleted = kind == GROUP_KIND && row.unique_key == GROUP_DELETING;
            if is_deleted { Observed::default() } else { (row.uid, part(row)) }
        })
    }

    fn put_resource(&self, put: &PutResource) -> Found {
        // A deleted version never comes back, and a later rotation does not undo an earlier one.
        let is_final = put.deleted_version != 0 || put.kind == token_keys::KIND;
        let part = |row: ResourceRow| if is_final { Vec::new() } else { list([&row.changed_at]) };
        self.resource(&put.kind, &put.name, part)
    }

    fn key(&self, command: &ChangeKey) -> Found {
        self.resource(keys::KIND, &command.name, |row| {
            let spec: KeySpec = codec::decode(&row.spec).unwrap_or_default();
            match command.change {
                Some(KeyChange::Update(_) | KeyChange::SetRotation(_)) => list([&row.changed_at]),
                Some(KeyChange::SetEnabled(_) | KeyChange::ScheduleDeletion(_) | KeyChange::CancelDeletion(())) => {
                    list([&spec.state])
                }
                Some(
                    KeyChange::Rotate(_) | KeyChange::RotateIfDue(_) | KeyChange::Destroy(_) | KeyChange::Progress(_),
                )
                | None => Vec::new(),
            }
        })
    }
}

/// Returns the generic resource that a command stores.
pub(super) fn stored_resource(kind: &Kind) -> Option<&PutResource> {
    match kind {
        Kind::PutResource(put) => Some(put),
        Kind::SetDataKey(set) => match &set.owner {
            Some(KeyOwner::PutResource(put)) => Some(put),
            _ => None,
        },
        _ => None,
    }
}

/// Whether the command's effect can end without a change to any row: new sessions begin, and new retries wait.
pub(super) const fn is_undone_by_time(kind: &Kind) -> bool {
    match kind {
        Kind::UpdateRole(it) => it.sessions_revoked_before_ms.is_some(),
        Kind::SetTargetPaused(it) => !it.paused,
        _ => false,
    }
}

/// Whether this is a one-time schedule that may by now have run and deleted itself.
pub(super) fn is_due_schedule(put: &PutResource, now_ms: u64) -> bool {
    put.kind == SCHEDULE_KIND
        && codec::decode::<ScheduleSpec>(&put.spec)
            .is_ok_and(|spec| spec.deletes_itself && !spec.is_disabled && spec.at_ms.is_some_and(|at| at <= now_ms))
}

/// Returns the command that a retry becomes once its resource has the key.
fn without_key(owner: KeyOwner) -> Option<Kind> {
    Some(match owner {
        KeyOwner::Rotation(_) => return None,
        KeyOwner::CreateBus(it) => Kind::CreateBus(it),
        KeyOwner::UpdateBus(it) => Kind::UpdateBus(it),
        KeyOwner::CreateQueue(it) => Kind::CreateQueue(it),
        KeyOwner::UpdateQueue(it) => Kind::UpdateQueue(it),
        KeyOwner::PutResource(it) => Kind::PutResource(it),
        KeyOwner::CreateConnection(it) => Kind::CreateConnection(it),
        KeyOwner::UpdateConnection(it) => Kind::UpdateConnection(*it),
    })
}

fn subject(names: &[&[u8]], observed: Option<Observed>) -> Option<RequestSubject> {
    let hash = |fields: &[&[u8]]| Bytes::copy_from_slice(&id::hash("request-subject", fields));
    let (uid, part) = observed.unwrap_or_default();
    Some(RequestSubject { name: hash(names), uid, state: hash(&[&part]) })
}

/// The part for a command that only creates or deletes.
fn nothing<R>(_: R) -> Vec<u8> {
    Vec::new()
}

fn list<'a, M: Message + 'a>(items: impl IntoIterator<Item = &'a M>) -> Vec<u8> {
    items.into_iter().flat_map(M::encode_length_delimited_to_vec).collect()
}
