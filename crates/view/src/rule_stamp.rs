//! Lists a rule's targets in a match stamp, and marks the queues that the put itself can write.
//!
//! Apply writes the message of such a direct target, and cannot decrypt, evaluate policies or try again later. So a
//! target is not direct if its message must be encrypted anew, or if its delivery can fail, wait or be denied.

use std::sync::Arc;

use bascule_model::target::{Input, KindSettings};
use bascule_model::uid::Uid;
use bascule_statemachine::codec::shard::{DirectTarget, Stamp};

use crate::{Lane, Rule, View};

/// Returns the stamp of an event addressed to a single rule, or `None` if the rule has no targets.
pub fn of_rule(view: &View, rule: &Rule, may: impl Fn(&Rule, &Arc<Lane>) -> bool) -> Option<Stamp> {
    let mut stamp = Stamp { control_index: view.index.0, ..Stamp::default() };
    add(&mut stamp, view, rule, &may);
    stamp.direct.sort_unstable_by_key(|direct| direct.target);
    (!rule.targets.is_empty()).then_some(stamp)
}

/// Adds a rule to the stamp. `may` says whether a target is allowed to get every event.
pub fn add(stamp: &mut Stamp, view: &View, rule: &Rule, may: &impl Fn(&Rule, &Arc<Lane>) -> bool) {
    let mut others = false;
    for lane in rule.targets.values() {
        match direct(view, lane).filter(|_| may(rule, lane)) {
            Some(queue) => stamp.direct.push(DirectTarget { target: lane.uid.0, queue, rule: rule.uid.0 }),
            None => others = true,
        }
    }
    // If all targets are direct queue deliveries, the rule needs no delivery tracking.
    if others {
        stamp.rules.push(rule.uid.0);
    }
}

/// Returns the queue if the event can be enqueued directly. A transformed input, a message group, a missing queue or a
/// queue with a size limit needs a normal delivery, which can fail. So does a paused or ordered target.
pub fn direct(view: &View, lane: &Lane) -> Option<u64> {
    if lane.paused
        || lane.target.is_ordered()
        || lane.target.input != Input::Event
        || !matches!(lane.target.settings, KindSettings::None)
    {
        return None;
    }
    // Only the delivery path applies a delay or another key.
    let keeps_key =
        |queue| view.bus_by_uid(lane.bus).is_none_or(|bus| !view.must_change_key((bus.uid, bus.key), queue));
    view.queue_of(lane.target.local_arn()?)
        .filter(|queue| !queue.has_limit() && queue.delay_s == 0 && view.keys.own_key(queue.uid).is_none())
        .filter(|queue| view.keys.is_empty() || keeps_key(queue))
        .map(|queue| queue.uid.0)
}

/// Returns the ordered targets of these rules, by ascending uid.
pub fn ordered_targets<'a>(view: &'a View, rules: &[u64]) -> Vec<&'a Arc<Lane>> {
    let lanes = rules.iter().filter_map(|rule| view.rule(Uid(*rule))).flat_map(|rule| rule.targets.values());
    let mut ordered: Vec<_> = lanes.filter(|lane| lane.target.is_ordered()).collect();
    ordered.sort_unstable_by_key(|lane| lane.uid);
    ordered
}
