//! Finds out which queues are dead-letter queues, and whose.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_model::uid::Uid;

use crate::pipes::Part;
use crate::{Lane, View};

/// The most sources of one queue that are named.
const SOURCES_LIMIT_COUNT: usize = 10;

impl View {
    /// Returns every dead-letter queue, with the ARNs of some of its sources, except schedules. It reads every target of
    /// the cluster. Anyone can name a queue of another account, so only sources in the queue's own account count.
    #[must_use]
    pub fn dead_letter_queues(&self) -> BTreeMap<Uid, BTreeSet<String>> {
        let mut all = BTreeMap::<Uid, BTreeSet<String>>::new();
        let Some(scope) = self.cluster.as_ref().map(|cluster| &cluster.scope) else { return all };
        let mut add = |account: AccountId, to: &Arn, source: &dyn Fn() -> Option<Arn>| {
            let Some(queue) = self.queue_of(to).filter(|queue| queue.account == account) else { return };
            let sources = all.entry(queue.uid).or_default();
            if sources.len() < SOURCES_LIMIT_COUNT {
                sources.extend(source().map(|arn| arn.to_string()));
            }
        };
        for queue in self.every_queue() {
            if let Some(redrive) = &queue.settings.redrive {
                let source = || Some(Arn::queue(&scope.of_account(queue.account), &queue.settings.name));
                add(queue.account, &redrive.to, &source);
            }
        }
        for bus in self.every_bus() {
            if let Some(to) = &bus.settings.dead_letter {
                add(bus.account, to, &|| Some(Arn::bus(&scope.of_account(bus.account), &bus.name)));
            }
        }
        for lane in self.lanes_from(Uid(0)) {
            let of_pipe = lane.target.local_arn().filter(|_| lane.pipe_part() == Some(Part::DeadLetters));
            if let Some(to) = lane.target.dead_letter.as_ref().or(of_pipe)
                && let Some(bus) = self.bus_by_uid(lane.bus)
            {
                add(bus.account, to, &|| self.owner_arn(lane));
            }
        }
        all
    }

    /// Returns the ARN of a target's rule or pipe.
    fn owner_arn(&self, lane: &Lane) -> Option<Arn> {
        if let Some(pipe) = self.pipe_of(lane) {
            return self.pipe_arn(pipe);
        }
        let (bus, rule) = (self.bus_by_uid(lane.bus)?, self.rule(lane.rule)?);
        let scope = self.cluster.as_ref()?.scope.of_account(bus.account);
        self.schedule_group_of(lane).is_none().then(|| Arn::rule(&scope, &bus.name, &rule.name))
    }
}
