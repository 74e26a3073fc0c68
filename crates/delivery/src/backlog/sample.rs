//! Takes one sample of the backlogs in the groups that this node leads.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tokio::sync::watch;

use bascule_authz::target_authz::acting_account;
use bascule_model::name::AccountId;
use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::{GroupId, Sequence};
use bascule_ports::backlogs::{GroupBacklog, QueueBacklog};
use bascule_statemachine::ports::query::Depth;
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::{Error, read};
use bascule_view::View;

use super::Totals;
use super::readings::{BacklogId, Holder, Reader, Reading, Readings};
use crate::context::DeliveryContext;
use crate::leadership::Leadership;
use crate::limits::COUNT_SLICE_MS;
use crate::row_counts::CountSource;
use crate::row_counts::backlog::{quick_depth, quick_references};
use crate::rule_backlogs::RuleBacklogs;

/// A group as it was when the sample began.
struct Group<'a> {
    term: u64,
    rows: Box<dyn Read + 'a>,
    now: Millis,
}

/// Why a sample was not completed.
pub(super) enum SampleError {
    /// The node is stopping, so the databases must be released.
    Stopping,
    Rows(Error),
}

impl From<Error> for SampleError {
    fn from(error: Error) -> Self {
        Self::Rows(error)
    }
}

struct Sample<'a> {
    context: &'a DeliveryContext,
    leadership: &'a Leadership,
    stop: &'a watch::Receiver<bool>,
    groups: BTreeMap<GroupId, Group<'a>>,
}

/// Updates `readings`, gives each group's backlog to `leadership`, and returns the sums.
pub(super) fn take(
    context: &DeliveryContext,
    leadership: &Leadership,
    readings: &mut Readings,
    stop: &watch::Receiver<bool>,
) -> Result<Totals, SampleError> {
    let (view, mut groups, mut backlogs) = (context.view_store.current(), BTreeMap::new(), Vec::new());
    leadership.counts.forget_unused(context.clock.boot());
    for group in leadership.led() {
        let Some(term) = leadership.term(group) else { continue };
        let (rows, now) = (context.tables.view(group).map_err(Error::from)?, context.propose.time(group, term));
        let holders = holders(&*rows, &view)?.into_iter();
        backlogs.extend(holders.map(|(account, holder)| (account, BacklogId { group, term, holder })));
        groups.insert(group, Group { term, rows, now });
    }
    let mut sample = Sample { context, leadership, stop, groups };
    readings.refresh(backlogs, &mut sample)?;
    let mut totals = Totals::default();
    for (id, group) in &sample.groups {
        let backlog = group.sum(*id, &view, readings, &mut totals)?;
        // Without the lease, another node may already report this group.
        let is_leader = context.propose.is_confirmed_leader(*id, group.term);
        leadership.set_backlog(*id, group.term, is_leader.then_some(backlog));
    }
    Ok(totals)
}

/// Lists all queues, and the targets that have references.
fn holders(rows: &dyn Read, view: &View) -> Result<Vec<(AccountId, Holder)>, Error> {
    let mut holders = Vec::from_iter(view.every_queue().map(|queue| (queue.account, Holder::Queue(queue.uid))));
    for target in read::targets_with_backlog(rows)? {
        holders.extend(view.lane(target).map(|lane| (acting_account(view, lane), Holder::Target(target))));
    }
    Ok(holders)
}

impl Sample<'_> {
    /// Reads a backlog. A large one is counted for about `count_ms`, starting from what earlier counts have left.
    fn measure(&self, BacklogId { group: id, term, holder }: BacklogId, count_ms: u64) -> Result<Reading, SampleError> {
        let Some(group) = self.groups.get(&id).filter(|_| !*self.stop.borrow()) else {
            return Err(SampleError::Stopping);
        };
        let (rows, counts, began) = (&*group.rows, &self.leadership.counts, self.context.clock.boot());
        let source = CountSource { tables: &*self.context.tables, group: id, term, now: began };
        let has_time = || self.now().since(began) < count_ms;
        Ok(match holder {
            Holder::Queue(queue) => {
                let mut depth = quick_depth(rows, queue, group.now)?;
                if depth.more {
                    depth = counts.depth(source, (queue, group.now), &has_time)?;
                }
                group.reading_of(&depth)
            }
            Holder::Target(target) => {
                let (mut references, mut has_more) = quick_references(rows, target)?;
                if has_more {
                    (references, has_more) = counts.count_references(source, target, &has_time)?;
                }
                let first = read::first_of_backlog(rows, target, Sequence(0))?;
                let waiting = references + read::counts(rows, target)?.followers;
                Reading { waiting, age_ms: group.age_ms(first)?, has_more, ..Reading::default() }
            }
        })
    }
}

impl Reader for Sample<'_> {
    type Error = SampleError;

    fn read(&mut self, id: BacklogId) -> Result<Reading, SampleError> {
        self.measure(id, 0)
    }

    fn count(&mut self, id: BacklogId) -> Result<Reading, SampleError> {
        self.measure(id, COUNT_SLICE_MS)
    }

    fn now(&self) -> BootMillis {
        self.context.clock.boot()
    }
}

impl Group<'_> {
    fn reading_of(&self, depth: &Depth) -> Reading {
        let age_ms = (depth.oldest_ms > 0).then(|| self.now.since(Millis(depth.oldest_ms)));
        Reading {
            waiting: depth.visible,
            hidden: depth.in_flight,
            delayed: depth.delayed,
            age_ms,
            has_more: depth.more,
        }
    }

    fn age_ms(&self, event: Option<Sequence>) -> Result<Option<u64>, Error> {
        let event = event.map(|sequence| read::event(&*self.rows, sequence)).transpose()?.flatten();
        Ok(event.map(|event| self.now.since(event.accepted)))
    }

    /// Returns the group's backlog, and adds it to `totals`.
    fn sum(
        &self,
        group: GroupId,
        view: &View,
        readings: &Readings,
        totals: &mut Totals,
    ) -> Result<GroupBacklog, Error> {
        let rows = &*self.rows;
        let (mut queues, mut rules) = (Vec::new(), RuleBacklogs::new(rows, view, self.now));
        for (holder, Reading { waiting, hidden, delayed, age_ms, has_more }) in readings.of(group) {
            match holder {
                Holder::Queue(queue) => {
                    totals.messages += waiting + hidden;
                    let Some(age_ms) = age_ms else { continue };
                    totals.message_age_ms = totals.message_age_ms.max(age_ms);
                    let in_flight = hidden.saturating_sub(delayed);
                    queues.push(QueueBacklog { queue, visible: waiting, in_flight, delayed, age_ms, has_more });
                }
                Holder::Target(target) => {
                    totals.pending_age_ms = totals.pending_age_ms.max(age_ms.unwrap_or_default());
                    rules.add_references(target, waiting, age_ms.unwrap_or_default(), has_more);
                }
            }
        }
        // The oldest event without a reference is at the watermark.
        let first = read::pending_events(rows, Sequence(0), 1)?.first().map(|event| event.sequence);
        totals.pending_age_ms = totals.pending_age_ms.max(self.age_ms(first)?.unwrap_or_default());
        for bus in view.every_bus() {
            totals.dead_letters += read::counts(rows, bus.uid)?.held;
        }
        queues.sort_by_key(|queue| Reverse(queue.age_ms));
        Ok(GroupBacklog { group, rules: rules.finish()?, queues: queues.into() })
    }
}
