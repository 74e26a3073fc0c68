//! The view: a node's in-memory copy of the control state at one control index.
//!
//! A view depends only on the control group's rows. Changes are applied to a clone that shares unchanged data and then
//! replaces the view atomically.
//!
//! In: the control group's rows at an index, and later effects.
//! Out: buses, rules, lanes, queues and keys by name, uid or ARN; matcher merges to run in the background.
//! Never: reading a clock, taking a lock, or modifying a view that readers can see.

mod archives;
pub mod builtin_policies;
mod buses;
pub mod claims;
mod dead_letter_queues;
mod emulator;
mod entries;
pub mod freshness;
pub mod group_selector;
mod hidden_rules;
pub mod iam_index;
pub mod issued;
pub mod key_path;
pub mod keys;
pub mod limits;
pub mod log_groups;
mod lookup;
pub mod membership;
pub mod open_settings;
pub mod persistent;
pub mod pipes;
pub mod regions;
pub mod replay;
mod resources;
pub mod revocations;
pub mod rule_matcher;
pub mod rule_stamp;
mod schedule_lanes;
mod schedules;
mod schemas;
pub mod store;
pub mod stored_fields;
pub mod transform;
pub mod validators;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bascule_model::fault::{Fault, Kind};
use bascule_model::name::AccountId;
use bascule_model::target::Target;
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, NodeId, Uid};
use bascule_pattern::matcher::{Merge, MergeResult};
use bascule_statemachine::codec::control::ClusterSettings;
use bascule_statemachine::codec::control::audit_anchors::AuditAnchor;
use bascule_statemachine::codec::control::rows::{BusRow, ConnectionRow, QueueRow, ResourceRow, RuleRow, TargetRow};
use bascule_statemachine::codec::control::schedule_runs::LANE_KIND;
use bascule_statemachine::codec::control::schedules::SCHEDULE_KIND;
use bascule_statemachine::control::destination;
use bascule_statemachine::control::state::{Effect, Row, State};
use bascule_statemachine::control::topology::Cluster;
use bascule_statemachine::level::Feature;

use crate::iam_index::IamIndex;
use crate::issued::Issued;
use crate::membership::Members;
use crate::persistent::Map;
use crate::regions::{Regions, Side};
use crate::revocations::Revocations;
use crate::transform::Transform;

pub use archives::Archive;
pub use buses::{Bus, Lane, Rule, target_of};
pub use entries::{Connection, Queue, Tombstone};
pub use keys::{EncryptionKey, KeyIndex, WrappedDataKey};
use resources::Resources;
pub use resources::{Resource, Version};
pub use schedule_lanes::schedule_bus_uid;
use schedules::Schedules;
pub use schedules::{Schedule, ScheduleClass};
pub use schemas::SchemaVersion;
pub use validators::{BusValidators, Validator};

/// The control state at one control index.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// The index.
    pub index: ControlIndex,
    /// Absent before `init`.
    pub cluster: Option<Arc<Cluster>>,
    /// Principals, policies and the organization.
    pub iam: IamIndex,
    /// Nodes and group assignments.
    pub members: Members,
    /// Revoked certificates.
    pub revocations: Revocations,
    /// The record of issued certificates and sessions.
    pub issued: Issued,
    /// Customer-managed keys and data keys.
    pub keys: KeyIndex,
    /// Set only by `basculed dev --emulator`, which accepts what tests make up. Nothing that is stored sets it.
    pub is_emulator: bool,
    pub(crate) regions: Regions,
    settings: ClusterSettings,
    audit_anchors: Map<(NodeId, bool), AuditAnchor>,
    buses: Map<Uid, Arc<Bus>>,
    bus_names: Map<(AccountId, String), Uid>,
    /// Rules changed since the matchers were last updated, by bus and name. Empty between updates.
    touched: BTreeSet<(Uid, Arc<str>)>,
    /// Buses whose matchers changed since the last call to `merges`.
    unsettled: BTreeSet<Uid>,
    /// The rules of all buses, because each event needs its own several times. Only `set_rule` inserts.
    rules: Map<Uid, PlacedRule>,
    /// The rules that have a schedule, indexed separately because they are rare.
    scheduled: Map<Uid, ()>,
    lanes: Map<Uid, Arc<Lane>>,
    connections: Map<Uid, Arc<Connection>>,
    connection_names: Map<(AccountId, String), Uid>,
    resources: Resources,
    schedules: Schedules,
    /// The lanes of schedules that have none left, and since when.
    unused_lanes: Map<Uid, Millis>,
    queues: Map<Uid, Arc<Queue>>,
    queue_names: Map<(AccountId, String), Uid>,
    deleted: Map<Uid, Arc<Tombstone>>,
}

/// A rule, with its bus and its name there.
#[derive(Debug, Clone)]
struct PlacedRule {
    bus: Uid,
    name: Arc<str>,
    rule: Arc<Rule>,
}

impl View {
    /// Builds a view from the complete control state.
    #[must_use]
    pub fn of(index: ControlIndex, state: State) -> Self {
        let mut view = Self { index, ..Self::default() };
        let rows = [state.cluster.map(Row::Cluster)].into_iter().flatten();
        // Load the organization before its control policies.
        let rows = rows.chain(state.organization.map(Row::Organization));
        let rows = rows.chain(state.units.into_values().map(Row::Unit));
        let rows = rows.chain(state.accounts.into_values().map(Row::Account));
        let rows = rows.chain(state.policies.into_values().map(Row::Policy));
        let rows = rows.chain(state.roles.into_values().map(Row::Role));
        let rows = rows.chain(state.users.into_values().map(Row::User));
        let rows = rows.chain(state.data_keys.into_values().map(Row::DataKey));
        // Load buses, then rules, then targets, because each depends on the one before.
        let rows = rows.chain(state.buses.into_values().map(Row::Bus));
        let rows = rows.chain(state.rules.into_values().map(Row::Rule));
        let rows = rows.chain(state.targets.into_values().map(Row::Target));
        let rows = rows.chain(state.connections.into_values().map(Row::Connection));
        let rows = rows.chain(state.destinations.into_values().map(Row::Destination));
        let rows = rows.chain(state.resources.into_values().map(Row::Resource));
        let rows = rows.chain(state.versions.into_values().map(Row::Version));
        let rows = rows.chain(state.queues.into_values().map(Row::Queue));
        let rows = rows.chain(state.deleted.into_values().map(Row::Deleted));
        let rows = rows.chain(state.nodes.into_values().map(Row::Node));
        let rows = rows.chain(state.join_tokens.into_values().map(Row::JoinToken));
        let rows = rows.chain(state.assignments.into_values().map(Row::Assignment));
        let rows = rows.chain(state.revoked.into_values().map(Row::RevokedCertificate));
        let rows = rows.chain(state.issued.into_values().map(Row::IssuedCredential));
        let rows = rows.chain(state.audit_anchors.into_values().map(Row::AuditAnchor));
        for row in rows {
            view.upsert(row);
        }
        view.update_matchers();
        view
    }

    /// Whether the cluster's level enables a feature.
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.has(feature))
    }

    /// Returns the settings that are stored for the whole cluster. All are off below feature level 3.
    #[must_use]
    pub const fn settings(&self) -> ClusterSettings {
        self.settings
    }

    /// Returns a copy with other settings, to see what they would change.
    #[must_use]
    pub fn with_settings(&self, settings: ClusterSettings) -> Self {
        Self { settings, ..self.clone() }
    }

    /// Returns the anchor of a node's data log or management log.
    #[must_use]
    pub fn audit_anchor(&self, node: NodeId, data: bool) -> Option<&AuditAnchor> {
        self.audit_anchors.get(&(node, data))
    }

    /// Returns all anchors, ordered by node.
    pub fn audit_anchors(&self) -> impl Iterator<Item = &AuditAnchor> {
        self.audit_anchors.values()
    }

    /// Applies one effect.
    pub fn apply_effect(&mut self, effect: Effect) {
        self.apply_effects([effect]);
    }

    /// Applies a batch of effects, updating each bus's matcher only once.
    pub fn apply_effects(&mut self, effects: impl IntoIterator<Item = Effect>) {
        for effect in effects {
            match effect {
                Effect::Upsert(row) => self.upsert(*row),
                Effect::ExpireCredential(digest) => self.issued.delete(&digest),
                Effect::Delete { kind, uid } => self.delete(kind, uid),
            }
        }
        self.update_matchers();
        self.update_schedule_keys();
    }

    /// Updates the matchers for the rules that changed.
    fn update_matchers(&mut self) {
        let touched = std::mem::take(&mut self.touched);
        let touched: Vec<(Uid, Arc<str>)> = touched.into_iter().collect();
        for same in touched.chunk_by(|one, other| one.0 == other.0) {
            let Some((uid, _)) = same.first() else { continue };
            let Some(bus) = self.buses.get_mut(uid) else { continue };
            let bus = Arc::make_mut(bus);
            let rules = &bus.rules;
            let picks =
                |name: &str| rules.get(name).filter(|rule| rule.settings.state.is_on() && !rule.targets.is_empty());
            let changed = same.iter().map(|(_, name)| (name, picks(name).and_then(|rule| rule.pattern.clone())));
            Arc::make_mut(&mut bus.rule_matcher).change(changed);
            self.unsettled.insert(*uid);
        }
    }

    /// Returns jobs that merge fragmented matchers. Run them in the background and pass the results to
    /// [`View::merged`], since merging a large bus takes seconds.
    pub fn merges(&mut self) -> Vec<(Uid, Merge)> {
        let mut merges = Vec::new();
        for uid in std::mem::take(&mut self.unsettled) {
            let Some(bus) = self.buses.get_mut(&uid).filter(|bus| bus.rule_matcher.matcher().needs_merge()) else {
                continue;
            };
            let merge = Arc::make_mut(&mut Arc::make_mut(bus).rule_matcher).merge();
            merges.extend(merge.map(|merge| (uid, merge)));
        }
        merges
    }

    /// Installs a merged matcher. It gives the same results, but faster.
    pub fn merged(&mut self, uid: Uid, merged: MergeResult) {
        if let Some(bus) = self.buses.get_mut(&uid) {
            Arc::make_mut(&mut Arc::make_mut(bus).rule_matcher).merged(merged);
            self.unsettled.insert(uid);
        }
    }

    fn upsert(&mut self, row: Row) {
        if let Row::Resource(row) = &row {
            self.keys.put_resource(row);
        }
        match row {
            Row::Cluster(row) => {
                self.cluster = Cluster::from_row(&row).map(Arc::new);
                self.issued.state = row.issued.map(|state| *state).unwrap_or_default();
            }
            Row::Bus(row) => self.put_bus(row),
            Row::Rule(row) => self.put_rule(row),
            Row::Target(row) => self.put_target(row),
            Row::Connection(row) => self.put_connection(row),
            Row::Destination(row) => {
                // Convert a destination stored before feature level 1 to a generic resource.
                let scope = self.cluster.as_ref().map(|cluster| &cluster.scope);
                let (partition, region) = scope.map_or(("", ""), |scope| (scope.partition(), scope.region()));
                self.resources.put(destination::as_resource(&row, partition, region));
            }
            Row::Resource(row) if row.kind == SCHEDULE_KIND => self.schedules.put(&row),
            Row::Resource(row) if row.kind == LANE_KIND => self.put_schedule_lane(&row),
            Row::Resource(row) => self.put_resource(row),
            Row::Version(row) => self.resources.put_version(row),
            Row::Queue(row) => self.put_queue(row),
            Row::Deleted(row) => {
                if let Some(tombstone) = Tombstone::from_row(row) {
                    self.deleted.insert(tombstone.uid, Arc::new(tombstone));
                }
            }
            Row::DataKey(row) => self.keys.put_data_key(row),
            Row::Organization(row) => {
                self.settings = row.settings.unwrap_or_default();
                self.iam.put_organization(row);
            }
            Row::Unit(row) => self.iam.put_unit(row),
            Row::Account(row) => {
                self.add_default_schedule_group(&row);
                self.iam.put_account(row);
            }
            Row::Role(row) => self.iam.put_role(partition(self.cluster.as_deref()), row),
            Row::User(row) => self.iam.put_user(partition(self.cluster.as_deref()), row),
            Row::Policy(row) => self.iam.put_policy(partition(self.cluster.as_deref()), row),
            Row::Node(row) => self.members.put_node(row),
            Row::JoinToken(row) => self.members.put_token(row),
            Row::Assignment(row) => self.members.put_assignment(&row),
            Row::RevokedCertificate(row) => self.revocations.put(row),
            Row::IssuedCredential(row) => self.issued.put(row),
            Row::AuditAnchor(row) => drop(self.audit_anchors.insert((NodeId(row.node), row.data), row)),
        }
    }

    fn put_resource(&mut self, row: ResourceRow) {
        self.schedules.put_group(&row);
        self.put_pipe(&row);
        self.iam.put_resource(&row);
        let linked = Side::of_kind(&row.kind).map(|side| (side, row.name.clone()));
        self.resources.put(row);
        if let Some((side, region)) = linked {
            self.update_region(side, region);
        }
    }

    fn delete_resource(&mut self, uid: Uid) {
        self.schedules.delete(uid);
        self.iam.delete(Kind::Resource, uid);
        self.unused_lanes.remove(&uid);
        self.delete_hidden_rule(uid);
        let linked = self.resources.by_uid(uid).and_then(|old| Some((Side::of_kind(&old.kind)?, old.name.clone())));
        self.resources.delete(uid);
        if let Some((side, region)) = linked {
            self.update_region(side, region);
        }
    }

    fn put_connection(&mut self, row: ConnectionRow) {
        let uid = Uid(row.uid);
        let Some(connection) = Connection::from_row(row) else {
            tracing::error!(%uid, "ignoring a connection that this build cannot read; upgrade this node");
            return;
        };
        self.connection_names.insert((connection.account, connection.name.to_string()), uid);
        self.connections.insert(uid, Arc::new(connection));
    }

    fn put_queue(&mut self, row: QueueRow) {
        let uid = Uid(row.uid);
        let Some(queue) = Queue::from_row(row, self.queues.get(&uid).map(Arc::as_ref)) else {
            tracing::error!(%uid, "ignoring a queue that this build cannot read; upgrade this node");
            return;
        };
        self.queue_names.insert((queue.account, queue.settings.name.to_string()), uid);
        self.queues.insert(uid, Arc::new(queue));
    }

    fn put_bus(&mut self, row: BusRow) {
        let uid = Uid(row.uid);
        let Some(bus) = Bus::from_row(row, self.buses.get(&uid).map(Arc::as_ref)) else {
            tracing::error!(%uid, "ignoring a bus that this build cannot read; upgrade this node");
            return;
        };
        self.bus_names.insert((bus.account, bus.name.to_string()), uid);
        self.buses.insert(uid, Arc::new(bus));
    }

    fn put_rule(&mut self, row: RuleRow) {
        let (uid, bus_uid) = (Uid(row.uid), Uid(row.bus_uid));
        let Some(bus) = self.buses.get(&bus_uid) else { return };
        let Some(rule) = Rule::from_row(row, bus) else {
            tracing::error!(%uid, "ignoring a rule that this build cannot read; upgrade this node");
            return;
        };
        match rule.schedule {
            Some(_) => self.scheduled.insert(uid, ()),
            None => self.scheduled.remove(&uid),
        };
        let name: Arc<str> = rule.name.as_str().into();
        self.touched.insert((bus_uid, Arc::clone(&name)));
        self.set_rule(PlacedRule { bus: bus_uid, name, rule: Arc::new(rule) });
    }

    /// Stores a rule in its bus and under its uid.
    fn set_rule(&mut self, placed: PlacedRule) {
        let Some(bus) = self.buses.get_mut(&placed.bus) else { return };
        Arc::make_mut(bus).rules.insert(Arc::clone(&placed.name), Arc::clone(&placed.rule));
        self.rules.insert(placed.rule.uid, placed);
    }

    fn change_targets(&mut self, rule: Uid, change: impl FnOnce(&mut BTreeMap<String, Arc<Lane>>)) {
        let Some(mut placed) = self.rules.get(&rule).cloned() else { return };
        change(&mut Arc::make_mut(&mut placed.rule).targets);
        self.touched.insert((placed.bus, Arc::clone(&placed.name)));
        self.set_rule(placed);
    }

    fn put_target(&mut self, row: TargetRow) {
        let (uid, rule_uid) = (Uid(row.uid), Uid(row.rule_uid));
        let Some(bus) = self.placed_rule(rule_uid).map(|placed| placed.bus) else { return };
        let read = |target: Target| {
            let transform = Transform::compile(target.id.as_str(), &target.input)?;
            Ok::<_, Fault>((target, transform))
        };
        let (target, transform) = match row.target.as_ref().map(|target| target_of(target).and_then(read)) {
            Some(Ok(read)) => read,
            _ => {
                tracing::error!(%uid, "ignoring a target written by a newer version; upgrade this node");
                return;
            }
        };
        let id = target.id.as_str().to_owned();
        let created_at = ControlIndex(row.created_at);
        let (paused, resumed) = (row.paused, Millis(row.resumed_ms));
        let (retry_asked, tested) = (resumed.max(Millis(row.retry_ms)), Millis(row.tested_ms));
        let lane = Arc::new(Lane {
            uid,
            rule: rule_uid,
            bus,
            created_at,
            target,
            transform,
            paused,
            resumed,
            retry_asked,
            tested,
            changed: Millis(row.changed_ms),
            order_changed_at: ControlIndex(row.order_changed_at),
        });
        self.change_targets(rule_uid, |targets| drop(targets.insert(id, Arc::clone(&lane))));
        self.lanes.insert(uid, lane);
    }

    fn delete(&mut self, kind: Kind, uid: Uid) {
        match kind {
            Kind::Bus => {
                if let Some(bus) = self.buses.remove(&uid) {
                    self.bus_names.remove(&(bus.account, bus.name.to_string()));
                }
            }
            Kind::Rule => {
                if let Some(PlacedRule { bus: bus_uid, name, .. }) = self.rules.remove(&uid)
                    && let Some(bus) = self.buses.get_mut(&bus_uid)
                {
                    Arc::make_mut(bus).rules.remove(&name);
                    self.touched.insert((bus_uid, name));
                    self.scheduled.remove(&uid);
                }
            }
            Kind::Target => {
                if let Some(lane) = self.lanes.remove(&uid) {
                    self.change_targets(lane.rule, |targets| drop(targets.remove(lane.target.id.as_str())));
                }
            }
            Kind::Connection => {
                if let Some(connection) = self.connections.remove(&uid) {
                    self.connection_names.remove(&(connection.account, connection.name.to_string()));
                }
            }
            Kind::Destination | Kind::Resource => self.delete_resource(uid),
            Kind::Queue => {
                if let Some(queue) = self.queues.remove(&uid) {
                    self.queue_names.remove(&(queue.account, queue.settings.name.to_string()));
                }
            }
            Kind::Unit | Kind::Role | Kind::User | Kind::Policy => self.iam.delete(kind, uid),
            Kind::JoinToken => self.members.delete_token(uid),
            // These kinds are either never deleted or not in the view.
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
        }
    }
}

/// The partition of ARNs.
fn partition(cluster: Option<&Cluster>) -> &str {
    cluster.map_or("aws", |cluster| cluster.scope.partition())
}
