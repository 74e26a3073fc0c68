//! Keeps the rules that no request can name. They give the targets of schedules and pipes the form of any other target,
//! so that one piece of code authorizes and calls them all.

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_model::bus;
use bascule_model::delivery_log::LogConfig;
use bascule_model::name::{AccountId, BusName, RuleName};
use bascule_model::rule::{self, RuleState};
use bascule_model::target::Input;
use bascule_model::time::Millis;
use bascule_model::uid::{ControlIndex, Uid};
use bascule_statemachine::codec::control;

use crate::persistent::Map;
use crate::transform::Transform;
use crate::{Bus, Lane, PlacedRule, Rule, View, target_of};

/// Returns the lane of a stored target, or `None` if this build cannot read it.
pub(crate) fn lane(
    (uid, rule, bus): (Uid, Uid, Uid),
    stored: &control::Target,
    created_at: ControlIndex,
) -> Option<Lane> {
    let mut target = target_of(stored).ok()?;
    // The data of a CloudEvent is then what the target gets, and not the detail of the event around it.
    if target.arn.resource_of("events", "api-destination").is_some() {
        target.input = Input::Constant(String::new());
    }
    Some(Lane {
        uid,
        rule,
        bus,
        created_at,
        target,
        transform: Transform::Event,
        paused: false,
        resumed: Millis(0),
        retry_asked: Millis(0),
        tested: Millis(0),
        changed: Millis(0),
        order_changed_at: ControlIndex(0),
    })
}

impl View {
    /// Returns the hidden bus with this uid, or a new one that is not in the view yet.
    pub(crate) fn hidden_bus(&self, (uid, name): (Uid, &str), account: AccountId) -> Option<Arc<Bus>> {
        if let Some(bus) = self.buses.get(&uid) {
            return Some(Arc::clone(bus));
        }
        let name = BusName::parse(name).ok()?;
        Some(Arc::new(Bus {
            uid,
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
        }))
    }

    /// Adds the rule of the resource with this uid and stored name.
    pub(crate) fn put_hidden_rule(
        &mut self,
        bus: Arc<Bus>,
        (uid, stored_name, name): (Uid, &str, RuleName),
        lanes: Vec<Arc<Lane>>,
    ) {
        let settings = rule::Rule {
            bus: bus.name.clone(),
            name: name.clone(),
            pattern: None,
            schedule: None,
            state: RuleState::Enabled,
            description: String::new(),
            role: None,
        };
        let rule = Arc::new(Rule {
            uid,
            account: bus.account,
            creator: bus.account,
            name,
            settings,
            tags: BTreeMap::new(),
            pattern: None,
            schedule: None,
            targets: lanes.iter().map(|lane| (lane.target.id.as_str().to_owned(), Arc::clone(lane))).collect(),
            anchored: Millis(0),
            fired: Millis(0),
            changed_at: lanes.first().map(|lane| lane.created_at).unwrap_or_default(),
        });
        for lane in lanes {
            self.lanes.insert(lane.uid, lane);
        }
        let placed = PlacedRule { bus: bus.uid, name: stored_name.into(), rule };
        self.buses.insert(bus.uid, bus);
        self.set_rule(placed);
    }

    /// Removes the rule of a resource, if it has one.
    pub(crate) fn delete_hidden_rule(&mut self, resource: Uid) {
        let Some(PlacedRule { bus: bus_uid, name, rule }) = self.rules.remove(&resource) else { return };
        for lane in rule.targets.values() {
            self.lanes.remove(&lane.uid);
        }
        let Some(bus) = self.buses.get_mut(&bus_uid) else { return };
        Arc::make_mut(bus).rules.remove(&name);
        if bus.rules.is_empty() {
            self.buses.remove(&bus_uid);
        }
    }
}
