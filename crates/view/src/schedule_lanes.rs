//! Gives each lane of schedules a hidden rule on its account's hidden bus, so that delivery treats it like any target.
//!
//! The bus has no entry among the names, so no request can name it: it gets no puts, rules, archives or tails.

use std::sync::Arc;

use bascule_model::arn::Arn;
use bascule_model::name::{AccountId, BusName, RuleName};
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, Uid};
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::rows::ResourceRow;
use bascule_statemachine::codec::control::schedule_runs::{LaneName, ScheduleLane};
use bascule_statemachine::codec::control::schedules::DEFAULT_GROUP;
use bascule_statemachine::codec::control::schedules::GROUP_KIND;

use crate::{Bus, Lane, PlacedRule, View, hidden_rules};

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
    /// for a group that does not exist, and for the default group, which is never deleted. In the emulator, the default
    /// group begins with the last reset, as the default bus does.
    #[must_use]
    pub fn schedule_group_created(&self, account: AccountId, group: &str) -> Millis {
        if self.is_emulator && group == DEFAULT_GROUP {
            return self.bus(account, BusName::DEFAULT).map_or(Millis(0), |bus| bus.created);
        }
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
        let bus = self.hidden_bus((schedule_bus_uid(account), BUS_NAME), account)?;
        // The name is `GROUP.KEY`, with the group cut to fit, because it must be unique as a label of metrics.
        let (group, key) = row.name.split_once('/')?;
        let name = RuleName::parse(&format!("{group:.47}.{key}")).ok()?;
        let lane = hidden_rules::lane((uid, uid, bus.uid), stored.target.as_ref()?, ControlIndex(row.changed_at))?;
        self.put_hidden_rule(bus, (uid, &row.name, name), vec![Arc::new(lane)]);
        Some(())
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
