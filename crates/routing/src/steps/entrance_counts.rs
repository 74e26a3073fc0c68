//! Counts what enters buses and queues without a call in the receiving account, until its audit log takes the counts.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::Notify;

use bascule_authz::AuthzDenial;
use bascule_authz::entrance::{Destination, Sender};
use bascule_authz::target_authz::{role_of, rule_arn, service_of};
use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::shard::AttemptResult;
use bascule_view::{Lane, View};

use super::{LetterPlace, Step};

/// Deliveries to different targets rarely wait for the same lock.
const LOCKS: usize = 16;

/// What the events of one count have in common.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Traffic {
    /// The principal's ARN, or the name of the service.
    pub principal: String,
    /// The ARN of the rule, alarm or other resource that sends.
    pub source: String,
    /// `events:PutEvents` or `sqs:SendMessage`.
    pub action: &'static str,
    /// The ARN of the bus or queue.
    pub destination: String,
    /// Its account.
    pub owner: AccountId,
    /// Why they were denied, if they were.
    pub denial: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Way {
    Delivered,
    Denied,
    DeadLetter,
    DeadLetterDenied,
    Moved,
}

/// Counts by lane or queue. Each is described once, so that a further event costs no allocation.
type ByUid = BTreeMap<(Uid, Way), (Option<Traffic>, u64)>;

/// The counts of one node. They are taken every second, which bounds them.
#[derive(Default)]
pub struct EntranceCounts {
    by_uid: [Mutex<ByUid>; LOCKS],
    of_senders: Mutex<BTreeMap<Traffic, u64>>,
    added: Notify,
}

impl EntranceCounts {
    /// Counts a decision on `count` events.
    pub fn add(&self, view: &View, sender: &Sender, to: Destination<'_>, denial: Option<&AuthzDenial>, count: u64) {
        if count > 0 {
            let traffic = traffic(view, (sender.principal(), sender.source()), to, denial.map(|it| it.why.clone()));
            *self.of_senders.lock().entry(traffic).or_default() += count;
            self.added.notify_one();
        }
    }

    /// Counts that a lane may not deliver.
    pub fn add_denied(&self, view: &View, lane: &Lane) {
        self.add_lane(view, lane, Way::Denied);
    }

    /// Counts a delivery that makes no step: a test event, or a record of a pipe.
    pub fn add_delivered(&self, view: &View, lane: &Lane) {
        self.add_lane(view, lane, Way::Delivered);
    }

    pub(super) fn add_moved(&self, view: &View, from: Uid, to: Uid) {
        self.add_one((from, Way::Moved), || {
            let sender = Sender::redrive_policy(view, view.queue_by_uid(from)?);
            Some(traffic(view, (sender.principal(), sender.source()), Destination::Queue(view.queue_by_uid(to)?), None))
        });
    }

    pub(super) fn read(&self, view: &View, step: Step<'_>) {
        match step {
            Step::Attempted(it) if it.attempt.result() == AttemptResult::Delivered => {
                self.add_lane(view, it.lane, Way::Delivered)
            }
            Step::Attempted(it) if it.attempt.result() == AttemptResult::Denied => self.add_denied(view, it.lane),
            Step::GaveUp(it) if it.place == LetterPlace::Queue => self.add_lane(view, it.lane, Way::DeadLetter),
            // If the target has a dead-letter queue that exists, only a denial keeps the letter out of it.
            Step::GaveUp(it) => self.add_lane(view, it.lane, Way::DeadLetterDenied),
            _ => {}
        }
    }

    fn add_lane(&self, view: &View, lane: &Lane, way: Way) {
        let is_letter = matches!(way, Way::DeadLetter | Way::DeadLetterDenied);
        let arn = if is_letter { lane.target.dead_letter.as_ref() } else { lane.target.local_arn() };
        let is_built_in = |arn: &&Arn| arn.service() == "sqs" || arn.resource().starts_with("event-bus");
        let Some(arn) = arn.filter(is_built_in) else { return };
        self.add_one((lane.uid, way), || {
            let queue = view.queue_of(arn).map(|queue| Destination::Queue(queue));
            let to = queue.or_else(|| view.bus_of(arn).map(|bus| Destination::Bus(bus)))?;
            let (rule, role) =
                (rule_arn(view, lane)?, role_of(view, lane).filter(|_| !is_letter || lane.is_of_schedules()));
            let principal = role.map_or_else(|| service_of(&rule).to_owned(), ToString::to_string);
            // The reason can name policies of the rule's account.
            let denial = matches!(way, Way::Denied | Way::DeadLetterDenied)
                .then(|| format!("`{principal}` may not {} on `{arn}`: the delivery was denied", to.action()));
            Some(traffic(view, (&principal, &rule.to_string()), to, denial))
        });
    }

    fn add_one(&self, key: (Uid, Way), describe: impl FnOnce() -> Option<Traffic>) {
        let mut counts = self.by_uid[key.0.0 as usize % LOCKS].lock();
        let first = || {
            self.added.notify_one();
            (describe(), 0)
        };
        counts.entry(key).or_insert_with(first).1 += 1;
    }

    /// Waits until there may be something to take.
    pub async fn added(&self) {
        self.added.notified().await;
    }

    /// Returns the counts since the last call.
    pub fn take(&self) -> Vec<(Traffic, u64)> {
        let of_senders = std::mem::take(&mut *self.of_senders.lock());
        let by_uid = self.by_uid.iter().flat_map(|counts| std::mem::take(&mut *counts.lock()).into_values());
        by_uid.filter_map(|(traffic, count)| Some((traffic?, count))).chain(of_senders).collect()
    }
}

fn traffic(view: &View, (principal, source): (&str, &str), to: Destination<'_>, denial: Option<String>) -> Traffic {
    let (principal, source) = (principal.to_owned(), source.to_owned());
    Traffic { principal, source, action: to.action(), destination: to.arn(view), owner: to.owner(), denial }
}
