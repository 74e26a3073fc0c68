//! Gives each lane of schedules a hidden rule on its account's hidden bus, so that delivery treats it like any target.
//!
//! The bus has no entry among the names, so no request can name it: it gets no puts, rules, archives or tails.

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_model::arn::Arn;
use bascule_model::bus;
use bascule_model::delivery_log::LogConfig;
use bascule_model::name::{AccountId, BusName, RuleName};
use bascule_model::rule::{self, RuleState};
use bascule_model::target::Input;
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, Uid};
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::rows::ResourceRow;
use bascule_statemachine::codec::control::schedule_runs::{LaneName, ScheduleLane};
use bascule_statemachine::codec::control::schedules::DEFAULT_GROUP;
use bascule_statemachine::codec::control::schedules::GROUP_KIND;

use crate::persistent::Map;
use crate::transform::Transform;
use crate::{Bus, Lane, PlacedRule, Rule, View, target_of};

/// The name of the hidden bus in metrics. No other bus can have it, because of its slash.
const BUS_NAME: &str = "aws.scheduler/runs";

/// A hidden bus's uid is its account's number in an incarnation that no cluster reaches. Metrics keep only 62 bits.
const FIRST_BUS: Uid = Uid(0x3FFF << 48);

/// Returns the uid of an account's hidden bus.
#[must_use]
pub const fn schedule_bus_uid(account: AccountId) -> Uid {
    Uid(FIRST_BUS.0 | account.number())
}

impl Lane {
    /// Whether it delivers the runs of schedules, and belongs to no rule that users see.
    #[must_use]
    pub const fn is_of_schedules(&self) -> bool {
        self.bus.incarnation() == FIRST_BUS.incarnation()
    }
}

impl View {
    /// Returns the name of the group whose schedules use this lane.
    #[must_use]
    pub fn schedule_group_of(&self, lane: &Lane) -> Option<&str> {
        self.rules.get(&lane.rule).filter(|_| lane.is_of_schedules())?.name.split('/').next()
    }

    /// Returns the ARN of a group of schedules, which need not exist.
    #[must_use]
    pub fn schedule_group_arn(&self, account: AccountId, group: &str) -> Option<Arn> {
        let scope = &self.cluster.as_ref()?.scope;
        let (partition, region) = (scope.partition(), scope.region());
        Arn::parse("Arn", &format!("arn:{partition}:scheduler:{region}:{account}:{GROUP_KIND}/{group}")).ok()
    }

    /// Returns when a group of schedules was created. Earlier runs belong to a deleted group of the same name. It is zero
    /// for a group that does not exist, and for the default group, which is never deleted.
    #[must_use]
    pub fn schedule_group_created(&self, account: AccountId, group: &str) -> Millis {
        self.resource(GROUP_KIND, account, group).filter(|_| group != DEFAULT_GROUP).map_or(Millis(0), |it| it.created)
    }

    /// Whether the last schedule of this lane left it before `time`.
    #[must_use]
    pub fn was_left_before(&self, lane: Uid, time: Millis) -> bool {
        self.unused_lanes.get(&lane).is_some_and(|since| *since < time)
    }

    /// Whether any account has schedules, or had some recently.
    #[must_use]
    pub fn has_schedule_lanes(&self) -> bool {
        self.buses.range(FIRST_BUS..).next().is_some()
    }

    /// Whether no schedule uses this lane any more.
    #[must_use]
    pub fn is_unused_lane(&self, lane: Uid) -> bool {
        self.unused_lanes.contains_key(&lane)
    }

    /// Returns the lanes whose last schedule left at `time` or earlier.
    pub fn lanes_unused_since(&self, time: Millis) -> impl Iterator<Item = LaneName> {
        self.unused_lanes.iter().filter(move |(_, since)| **since <= time).filter_map(|(uid, _)| {
            let PlacedRule { bus, name, .. } = self.rules.get(uid)?;
            Some(LaneName { account: bus.counter(), name: name.to_string() })
        })
    }

    pub(super) fn put_schedule_lane(&mut self, row: &ResourceRow) {
        if self.try_put_schedule_lane(row).is_none() {
            let uid = Uid(row.uid);
            tracing::error!(%uid, "ignoring a target of schedules that this build cannot read; upgrade this node");
        }
    }

    fn try_put_schedule_lane(&mut self, row: &ResourceRow) -> Option<()> {
        let (uid, account) = (Uid(row.uid), AccountId::from_number(row.account)?);
        let stored: ScheduleLane = codec::decode(&row.spec).ok()?;
        match stored.schedules {
            0 => self.unused_lanes.insert(uid, Millis(row.changed_ms)),
            _ => self.unused_lanes.remove(&uid),
        };
        // Only the number of its schedules changes, and a new `Lane` would interrupt the attempts that wait.
        if self.lanes.contains_key(&uid) {
            return Some(());
        }
        let bus = match self.buses.get(&schedule_bus_uid(account)) {
            Some(bus) => Arc::clone(bus),
            None => Arc::new(self.new_schedule_bus(account)?),
        };
        let mut target = target_of(stored.target.as_ref()?).ok()?;
        // The data of a CloudEvent is then the schedule's input, and not the detail of the run's event.
        if target.arn.resource_of("events", "api-destination").is_some() {
            target.input = Input::Constant(String::new());
        }
        let (created_at, transform) = (ControlIndex(row.changed_at), Transform::Event);
        let lane = Lane {
            uid,
            rule: uid,
            bus: bus.uid,
            created_at,
            target,
            transform,
            paused: false,
            resumed: Millis(0),
            retry_asked: Millis(0),
            tested: Millis(0),
            changed: Millis(0),
            order_changed_at: ControlIndex(0),
        };
        let (lane, bus_uid) = (Arc::new(lane), bus.uid);
        let rule = Arc::new(hidden_rule(&bus, &row.name, &lane)?);
        self.lanes.insert(uid, lane);
        self.buses.insert(bus_uid, bus);
        self.set_rule(PlacedRule { bus: bus_uid, name: row.name.as_str().into(), rule });
        Some(())
    }

    fn new_schedule_bus(&self, account: AccountId) -> Option<Bus> {
        let name = BusName::parse(BUS_NAME).ok()?;
        Some(Bus {
            uid: schedule_bus_uid(account),
            account,
            name: name.clone(),
            settings: bus::Bus { name, description: String::new(), key_identifier: None, dead_letter: None },
            audit_full_events: false,
            region_only: false,
            // It has no setting, and an input can hold a secret.
            store_uncompressed: true,
            ordering_key_path: None,
            client_token_path: None,
            deduplication_seconds: 0,
            log: LogConfig::default(),
            tags: BTreeMap::new(),
            document: String::new(),
            policy: None,
            is_audit_bus: false,
            consent: None,
            // The cluster has a key of its own before any bus can have a customer-managed one.
            key: self.shared_key(account)?,
            rules: Map::default(),
            rule_matcher: Arc::default(),
            created: Millis(0),
            changed: Millis(0),
            changed_at: ControlIndex(0),
        })
    }

    /// Does nothing for the uid of any other resource.
    pub(super) fn delete_schedule_lane(&mut self, uid: Uid) {
        let Some(PlacedRule { bus: bus_uid, name, .. }) = self.rules.remove(&uid) else { return };
        self.lanes.remove(&uid);
        self.unused_lanes.remove(&uid);
        let Some(bus) = self.buses.get_mut(&bus_uid) else { return };
        Arc::make_mut(bus).rules.remove(&name);
        if bus.rules.is_empty() {
            self.buses.remove(&bus_uid);
        }
    }

    /// Lets the hidden buses follow a rotation of the data key that they share.
    pub(super) fn update_schedule_keys(&mut self) {
        let rotated = self.buses.range(FIRST_BUS..).filter_map(|(_, bus)| {
            let key = self.shared_key(bus.account).filter(|key| *key != bus.key)?;
            Some(Bus { key, ..Bus::clone(bus) })
        });
        for bus in rotated.collect::<Vec<_>>() {
            self.buses.insert(bus.uid, Arc::new(bus));
        }
    }
}

/// Its name is `GROUP.KEY`, with the group cut to fit, because it must be unique as a label of metrics.
fn hidden_rule(bus: &Bus, stored_name: &str, lane: &Arc<Lane>) -> Option<Rule> {
    let (group, key) = stored_name.split_once('/')?;
    let name = RuleName::parse(&format!("{group:.47}.{key}")).ok()?;
    let settings = rule::Rule {
        bus: bus.name.clone(),
        name: name.clone(),
        pattern: None,
        schedule: None,
        state: RuleState::Enabled,
        description: String::new(),
        role: None,
    };
    Some(Rule {
        uid: lane.uid,
        account: bus.account,
        creator: bus.account,
        name,
        settings,
        tags: BTreeMap::new(),
        pattern: None,
        schedule: None,
        targets: BTreeMap::from([(lane.target.id.as_str().to_owned(), Arc::clone(lane))]),
        anchored: Millis(0),
        fired: Millis(0),
        changed_at: lane.created_at,
    })
}
