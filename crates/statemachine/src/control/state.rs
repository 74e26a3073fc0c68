//! The complete control state in memory, loaded from the rows or updated by effects.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use bascule_model::fault::Kind;
use bascule_model::limits::Quotas;
use bascule_model::name::AccountId;
use bascule_model::uid::{GroupId, NodeId, Uid};

use crate::codec;
use crate::codec::CodecError;
use crate::codec::control;
use crate::codec::control::audit_anchors::AuditAnchor;
use crate::codec::control::issued::IssuedCredential;
use crate::codec::control::rows::{
    AccountRow, AssignmentRow, BusRow, ConnectionRow, DataKeyRow, DeletedRow, DestinationRow, JoinTokenRow, MetaRow,
    NodeRow, OrganizationRow, PolicyRow, QueueRow, ResourceRow, ResourceVersionRow, RevokedCertificateRow, RoleRow,
    RuleRow, TargetRow, UnitRow, UserRow,
};
use crate::control::Error;
use crate::control::command_context::{case_folded_key, named_key};
use crate::control::epoch::{self, AuthFingerprint};
use crate::key::{Key, Part, Range};
use crate::level;
use crate::overlay::Overlay;
use crate::ports::tables::Read;
use crate::table_ids::Table;

pub(super) type Meta = MetaRow;

/// A row of any control table.
#[derive(Debug, Clone, PartialEq)]
pub enum Row {
    /// The cluster's metadata.
    Cluster(MetaRow),
    /// A bus.
    Bus(BusRow),
    /// A rule.
    Rule(RuleRow),
    /// A target.
    Target(TargetRow),
    /// A connection.
    Connection(ConnectionRow),
    /// An API destination.
    Destination(DestinationRow),
    /// A queue.
    Queue(QueueRow),
    /// A tombstone.
    Deleted(DeletedRow),
    /// A data key.
    DataKey(DataKeyRow),
    /// The organisation.
    Organization(OrganizationRow),
    /// An organisational unit.
    Unit(UnitRow),
    /// An account.
    Account(AccountRow),
    /// A role.
    Role(RoleRow),
    /// A user, with its certificate identities.
    User(UserRow),
    /// A managed policy.
    Policy(PolicyRow),
    /// A node of the cluster.
    Node(NodeRow),
    /// A join token.
    JoinToken(JoinTokenRow),
    /// A group's assignment to nodes.
    Assignment(AssignmentRow),
    /// A revoked certificate.
    RevokedCertificate(RevokedCertificateRow),
    /// An issued certificate or session.
    IssuedCredential(IssuedCredential),
    /// A generic resource.
    Resource(ResourceRow),
    /// A version of a generic resource.
    Version(ResourceVersionRow),
    /// The head of an audit log.
    AuditAnchor(AuditAnchor),
}

/// A row change, used to update views.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// The row is new, or replaces the one with the same uid.
    Upsert(Box<Row>),
    /// The issued credential with this digest has expired, and its row was deleted.
    ExpireCredential(Bytes),
    /// The row with this kind and uid was deleted.
    Delete {
        /// The resource kind.
        kind: Kind,
        /// Its uid.
        uid: Uid,
    },
}

/// All control rows, indexed by uid or by their natural id.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct State {
    /// Absent before `Init`.
    pub cluster: Option<MetaRow>,
    /// Buses.
    pub buses: BTreeMap<Uid, BusRow>,
    /// Rules.
    pub rules: BTreeMap<Uid, RuleRow>,
    /// Targets.
    pub targets: BTreeMap<Uid, TargetRow>,
    /// Connections.
    pub connections: BTreeMap<Uid, ConnectionRow>,
    /// API destinations.
    pub destinations: BTreeMap<Uid, DestinationRow>,
    /// Queues.
    pub queues: BTreeMap<Uid, QueueRow>,
    /// Generic resources.
    pub resources: BTreeMap<Uid, ResourceRow>,
    /// Versions of generic resources.
    pub versions: BTreeMap<Uid, ResourceVersionRow>,
    /// Tombstones.
    pub deleted: BTreeMap<Uid, DeletedRow>,
    /// Data keys.
    pub data_keys: BTreeMap<Bytes, DataKeyRow>,
    /// Absent until `Organize` in a cluster initialized by a build without organizations.
    pub organization: Option<OrganizationRow>,
    /// Organisational units.
    pub units: BTreeMap<Uid, UnitRow>,
    /// Accounts.
    pub accounts: BTreeMap<AccountId, AccountRow>,
    /// Roles.
    pub roles: BTreeMap<Uid, RoleRow>,
    /// Users.
    pub users: BTreeMap<Uid, UserRow>,
    /// Managed policies of accounts and the organization. Built-in policies have no row.
    pub policies: BTreeMap<Uid, PolicyRow>,
    /// All nodes, including removed ones. Empty until `AdmitFirst` in a cluster initialized without node rows.
    pub nodes: BTreeMap<NodeId, NodeRow>,
    /// Join tokens.
    pub join_tokens: BTreeMap<Uid, JoinTokenRow>,
    /// The assignment of each group.
    pub assignments: BTreeMap<GroupId, AssignmentRow>,
    /// Revoked certificates, by serial number.
    pub revoked: BTreeMap<Bytes, RevokedCertificateRow>,
    /// Issued certificates and sessions, by digest.
    pub issued: BTreeMap<Bytes, IssuedCredential>,
    /// The heads of audit logs, by node and by whether it is the data log.
    pub audit_anchors: BTreeMap<(NodeId, bool), AuditAnchor>,
}

impl State {
    /// Applies one effect.
    pub fn apply_effect(&mut self, effect: Effect) {
        match effect {
            Effect::Upsert(row) => self.upsert(*row),
            Effect::ExpireCredential(digest) => drop(self.issued.remove(&digest)),
            Effect::Delete { kind, uid } => match kind {
                Kind::Bus => drop(self.buses.remove(&uid)),
                Kind::Rule => drop(self.rules.remove(&uid)),
                Kind::Target => drop(self.targets.remove(&uid)),
                Kind::Connection => drop(self.connections.remove(&uid)),
                Kind::Destination => drop(self.destinations.remove(&uid)),
                Kind::Queue => drop(self.queues.remove(&uid)),
                Kind::Resource => drop((self.resources.remove(&uid), self.versions.remove(&uid))),
                Kind::Unit => drop(self.units.remove(&uid)),
                Kind::Role => drop(self.roles.remove(&uid)),
                Kind::User => drop(self.users.remove(&uid)),
                Kind::Policy => drop(self.policies.remove(&uid)),
                Kind::JoinToken => drop(self.join_tokens.remove(&uid)),
                // These kinds are never deleted or have no row of their own.
                Kind::Cluster
                | Kind::Event
                | Kind::DataKey
                | Kind::Tombstone
                | Kind::Organization
                | Kind::Account
                | Kind::PolicyVersion
                | Kind::Identity
                | Kind::AccessKey
                | Kind::Node => {}
            },
        }
    }

    fn upsert(&mut self, row: Row) {
        match row {
            Row::Cluster(row) => self.cluster = Some(row),
            Row::Bus(row) => drop(self.buses.insert(Uid(row.uid), row)),
            Row::Rule(row) => drop(self.rules.insert(Uid(row.uid), row)),
            Row::Target(row) => drop(self.targets.insert(Uid(row.uid), row)),
            Row::Connection(row) => drop(self.connections.insert(Uid(row.uid), row)),
            Row::Destination(row) => drop(self.destinations.insert(Uid(row.uid), row)),
            Row::Queue(row) => drop(self.queues.insert(Uid(row.uid), row)),
            Row::Resource(row) => drop(self.resources.insert(Uid(row.uid), row)),
            Row::Version(row) => drop(self.versions.insert(Uid(row.uid), row)),
            Row::Deleted(row) => drop(self.deleted.insert(Uid(row.uid), row)),
            Row::DataKey(row) => drop(self.data_keys.insert(row.key_id.clone(), row)),
            Row::Organization(row) => self.organization = Some(row),
            Row::Unit(row) => drop(self.units.insert(Uid(row.uid), row)),
            Row::Account(row) => {
                if let Some(number) = AccountId::from_number(row.number) {
                    self.accounts.insert(number, row);
                }
            }
            Row::Role(row) => drop(self.roles.insert(Uid(row.uid), row)),
            Row::User(row) => drop(self.users.insert(Uid(row.uid), row)),
            Row::Policy(row) => drop(self.policies.insert(Uid(row.uid), row)),
            Row::Node(row) => drop(self.nodes.insert(NodeId(row.id), row)),
            Row::JoinToken(row) => drop(self.join_tokens.insert(Uid(row.uid), row)),
            Row::Assignment(row) => drop(self.assignments.insert(GroupId(group_of(&row)), row)),
            Row::RevokedCertificate(row) => drop(self.revoked.insert(serial_of(&row), row)),
            Row::IssuedCredential(row) => drop(self.issued.insert(row.digest.clone(), row)),
            Row::AuditAnchor(row) => drop(self.audit_anchors.insert((NodeId(row.node), row.data), row)),
        }
    }
}

/// Loads the complete state, at startup or after installing a snapshot.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn all(read: &dyn Read) -> Result<State, Error> {
    let mut state = without_schedules(read)?;
    each::<ResourceRow>(read, Table::Schedules, &mut state)?;
    Ok(state)
}

/// Loads the state without the schedules, of which there can be millions.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub fn without_schedules(read: &dyn Read) -> Result<State, Error> {
    let mut state = State { cluster: meta(read)?, ..State::default() };
    each::<BusRow>(read, Table::Buses, &mut state)?;
    each::<RuleRow>(read, Table::Rules, &mut state)?;
    each::<TargetRow>(read, Table::Targets, &mut state)?;
    each::<ConnectionRow>(read, Table::Connections, &mut state)?;
    each::<DestinationRow>(read, Table::Destinations, &mut state)?;
    each::<QueueRow>(read, Table::Queues, &mut state)?;
    each::<ResourceRow>(read, Table::Resources, &mut state)?;
    each::<ResourceVersionRow>(read, Table::ResourceVersions, &mut state)?;
    each::<DeletedRow>(read, Table::Deleted, &mut state)?;
    each::<DataKeyRow>(read, Table::DataKeys, &mut state)?;
    each::<OrganizationRow>(read, Table::Organization, &mut state)?;
    each::<UnitRow>(read, Table::Units, &mut state)?;
    each::<AccountRow>(read, Table::Accounts, &mut state)?;
    each::<RoleRow>(read, Table::Roles, &mut state)?;
    each::<UserRow>(read, Table::Users, &mut state)?;
    each::<PolicyRow>(read, Table::Policies, &mut state)?;
    each::<NodeRow>(read, Table::Nodes, &mut state)?;
    each::<JoinTokenRow>(read, Table::JoinTokens, &mut state)?;
    each::<AssignmentRow>(read, Table::Assignments, &mut state)?;
    each::<RevokedCertificateRow>(read, Table::RevokedCertificates, &mut state)?;
    each::<IssuedCredential>(read, Table::IssuedCredentials, &mut state)?;
    each::<AuditAnchor>(read, Table::AuditAnchors, &mut state)?;
    Ok(state)
}

fn each<R: StoredRow>(read: &dyn Read, table: Table, state: &mut State) -> Result<(), Error> {
    // Names in keys are MACs, so these tables cannot be paginated. Quotas bound their size.
    for (_, bytes) in read.scan(&Range::all(table, []), usize::MAX)? {
        state.upsert(codec::decode::<R>(&bytes)?.wrap());
    }
    Ok(())
}

/// Returns all nodes, including removed ones, sorted by id.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub(crate) fn nodes(read: &dyn Read) -> Result<Vec<NodeRow>, Error> {
    rows(read, Table::Nodes)
}

/// Returns all assignments, sorted by group.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub(crate) fn assignments(read: &dyn Read) -> Result<Vec<AssignmentRow>, Error> {
    rows(read, Table::Assignments)
}

fn rows<M: Message + Default>(read: &dyn Read, table: Table) -> Result<Vec<M>, Error> {
    let rows = read.scan(&Range::all(table, []), usize::MAX)?;
    rows.iter().map(|(_, bytes)| Ok(codec::decode(bytes)?)).collect()
}

/// A control row with a key and an authorization fingerprint.
pub(super) trait StoredRow: Message + Default {
    /// Whether rows of this type can affect authorization.
    const AFFECTS_AUTH: bool = false;

    fn key(&self) -> Key;
    fn wrap(self) -> Row;

    fn auth_fingerprint(&self) -> AuthFingerprint {
        AuthFingerprint::new()
    }
}

macro_rules! stored {
    ($row:ty, $kind:ident, $self:ident => $key:expr $(, $weights:path)?) => {
        impl StoredRow for $row {
            $(
                const AFFECTS_AUTH: bool = true;

                fn auth_fingerprint(&self) -> AuthFingerprint {
                    $weights(self)
                }
            )?

            fn key(&$self) -> Key {
                $key
            }

            fn wrap(self) -> Row {
                Row::$kind(self)
            }
        }
    };
}

stored!(BusRow, Bus, self => named_key(Table::Buses, self.account, &self.name), epoch::bus);
stored!(
    RuleRow,
    Rule,
    self => named_key(Table::Rules, self.bus_uid, self.rule.as_ref().map_or("", |rule| &rule.name)),
    epoch::rule
);
stored!(TargetRow, Target, self => named_key(Table::Targets, self.rule_uid, self.target.as_ref().map_or("", |target| &target.id)));
stored!(ConnectionRow, Connection, self => named_key(Table::Connections, self.account, &self.name), epoch::connection);
stored!(DestinationRow, Destination, self => {
    named_key(Table::Destinations, self.account, self.destination.as_ref().map_or("", |destination| &destination.name))
});
stored!(
    QueueRow,
    Queue,
    self => named_key(Table::Queues, self.account, self.queue.as_ref().map_or("", |queue| &queue.name)),
    epoch::queue
);
stored!(ResourceRow, Resource, self => resource_key(self.account, &self.kind, &self.name), epoch::resource);
stored!(DeletedRow, Deleted, self => Key::new(Table::Deleted, [Part::Number(self.uid)]));
stored!(DataKeyRow, DataKey, self => {
    Key::new(Table::DataKeys, [Part::Bytes(self.key_id.as_ref().try_into().unwrap_or_default())])
}, epoch::data_key);
stored!(OrganizationRow, Organization, self => organization_key(), epoch::organization);
stored!(UnitRow, Unit, self => unit_key(&self.id), epoch::unit);
stored!(AccountRow, Account, self => account_key(self.number), epoch::account);
stored!(RoleRow, Role, self => case_folded_key(Table::Roles, self.account, &self.name), epoch::role);
stored!(UserRow, User, self => case_folded_key(Table::Users, self.account, &self.name), epoch::user);
stored!(PolicyRow, Policy, self => policy_key(self.account, self.kind, &self.name), epoch::policy);
stored!(ResourceVersionRow, Version, self => version_key(self.resource_uid, self.number));
stored!(NodeRow, Node, self => node_key(self.id));
stored!(JoinTokenRow, JoinToken, self => join_token_key(&self.id));
stored!(AssignmentRow, Assignment, self => assignment_key(group_of(self)));
stored!(RevokedCertificateRow, RevokedCertificate, self => revoked_key(&serial_of(self)));
stored!(IssuedCredential, IssuedCredential, self => {
    let digest = Part::Bytes(self.digest.first_chunk().copied().unwrap_or_default());
    let class = Part::Number(self.kind().is_short_lived().into());
    Key::new(Table::IssuedCredentials, [class, Part::Number(self.expires_ms), digest])
});
stored!(AuditAnchor, AuditAnchor, self => {
    Key::new(Table::AuditAnchors, [Part::Number(self.node), Part::Number(self.data.into())])
});

pub(super) fn resource_key(account: u64, kind: &str, name: &str) -> Key {
    let table = if kind == control::schedules::SCHEDULE_KIND { Table::Schedules } else { Table::Resources };
    Key::new(table, [Part::Number(account), Part::from(kind), Part::from(name)])
}

pub(super) fn version_key(resource_uid: u64, number: u32) -> Key {
    Key::new(Table::ResourceVersions, [Part::Number(resource_uid), Part::Number(number.into())])
}

pub(super) fn node_key(id: u64) -> Key {
    Key::new(Table::Nodes, [Part::Number(id)])
}

pub(super) fn join_token_key(id: &str) -> Key {
    Key::new(Table::JoinTokens, [Part::from(id)])
}

pub(super) fn assignment_key(group: u32) -> Key {
    Key::new(Table::Assignments, [Part::Number(u64::from(group))])
}

pub(super) fn revoked_key(serial: &[u8]) -> Key {
    let text: String = serial.iter().map(|byte| format!("{byte:02x}")).collect();
    Key::new(Table::RevokedCertificates, [Part::Name(text)])
}

fn serial_of(row: &RevokedCertificateRow) -> Bytes {
    row.certificate.as_ref().map(|certificate| certificate.serial.clone()).unwrap_or_default()
}

fn group_of(row: &AssignmentRow) -> u32 {
    row.assignment.as_ref().map_or(0, |assignment| assignment.group)
}

pub(super) fn organization_key() -> Key {
    Key::new(Table::Organization, [])
}

pub(super) fn unit_key(id: &str) -> Key {
    Key::new(Table::Units, [Part::from(id)])
}

pub(super) fn account_key(number: u64) -> Key {
    Key::new(Table::Accounts, [Part::Number(number)])
}

/// Builds a policy's key. Names are lowercased, because IAM forbids names that differ only in case.
pub(super) fn policy_key(account: u64, kind: i32, name: &str) -> Key {
    let kind = u64::try_from(kind).unwrap_or_default();
    Key::new(Table::Policies, [Part::Number(account), Part::Number(kind), Part::Name(name.to_ascii_lowercase())])
}

fn meta_key() -> Key {
    Key::new(Table::Meta, [])
}

/// Returns the cluster's metadata row, or `None` before `Init`.
///
/// # Errors
/// Fails if a row is unreadable or corrupt.
pub(crate) fn meta(rows: &dyn Read) -> Result<Option<MetaRow>, Error> {
    read(rows, &meta_key())
}

/// Checks that this build supports the stored feature level. Only this function ignores unknown fields, since a newer
/// build may have added some.
///
/// # Errors
/// Fails with [`Error::NewerLevel`] if the level is too high, or with another error if the row is unreadable.
pub fn check_level_supported(rows: &dyn Read) -> Result<(), Error> {
    let Some(bytes) = rows.get(&meta_key())? else { return Ok(()) };
    let malformed = |error: prost::DecodeError| CodecError::Malformed(error.to_string());
    let meta = MetaRow::decode(bytes.get(1..).unwrap_or_default()).map_err(malformed)?;
    if meta.level > level::HIGHEST {
        return Err(Error::NewerLevel { level: meta.level, build: meta.level_build });
    }
    Ok(())
}

pub(super) fn read<M: Message + Default>(rows: &dyn Read, key: &Key) -> Result<Option<M>, Error> {
    match rows.get(key)? {
        Some(bytes) => Ok(Some(codec::decode(&bytes)?)),
        None => Ok(None),
    }
}

pub(super) fn put_meta(rows: &mut Overlay<'_>, meta: &MetaRow) {
    rows.put(meta_key(), codec::encode(meta));
}

pub(super) fn upsert_meta(meta: MetaRow) -> Effect {
    Effect::Upsert(Box::new(Row::Cluster(meta)))
}

/// Converts stored quotas. Zero means that the row predates that quota, so the default applies.
#[must_use]
pub fn quotas(message: control::Quotas) -> Quotas {
    let default = Quotas::default();
    let or = |value: u32, default: u32| if value == 0 { default } else { value };
    Quotas {
        account_buses: or(message.account_buses, default.account_buses),
        bus_rules: or(message.bus_rules, default.bus_rules),
        rule_targets: or(message.rule_targets, default.rule_targets),
        account_connections: or(message.account_connections, default.account_connections),
        account_destinations: or(message.account_destinations, default.account_destinations),
        account_queues: or(message.account_queues, default.account_queues),
        pattern_chars: or(message.pattern_chars, default.pattern_chars),
    }
}

/// Converts quotas to their stored form.
#[must_use]
pub fn quotas_message(quotas: &Quotas) -> control::Quotas {
    control::Quotas {
        account_buses: quotas.account_buses,
        bus_rules: quotas.bus_rules,
        rule_targets: quotas.rule_targets,
        account_connections: quotas.account_connections,
        account_destinations: quotas.account_destinations,
        account_queues: quotas.account_queues,
        pattern_chars: quotas.pattern_chars,
    }
}
