//! An operator who adds shard groups, and the leaders' part in moving slots to them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::codec::control::layout::{AdvanceGrowth, FinishSlots, Grow, GrowthStep};
use bascule_statemachine::codec::shard::slots::{MoveSlots, MoveStep};
use bascule_statemachine::codec::{control, shard};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::control::topology::{self, Cluster};
use bascule_statemachine::ports::propose::{ControlChange, LedGroup, Propose};
use bascule_statemachine::ports::tables::Tables;
use bascule_statemachine::shard::reply::Reply;
use bascule_statemachine::shard::slot_mover::{MoveAction, SlotMover};

use super::super::injected_faults::InjectedBug;
use super::{Client, SimNodeHandle};

impl SimNodeHandle {
    /// Returns the cluster as this node knows it, which can be out of date.
    pub(super) fn cluster(&self) -> Option<Cluster> {
        topology::cluster(&*self.rows.view(GroupId::CONTROL).ok()?).ok()?
    }

    async fn change(&self, kind: control::Kind) -> bool {
        let command = control::Command { kind: Some(kind), ..control::Command::default() };
        let reply =
            self.ask(self.groups.control(ControlChange { command, record: Bytes::new(), only_in_term: None })).await;
        matches!(reply, Some(Ok(reply)) if matches!(reply.outcome, Outcome::Done(_)))
    }

    async fn finish(&self, slots: FinishSlots) -> bool {
        self.change(control::Kind::AdvanceGrowth(AdvanceGrowth { step: Some(GrowthStep::FinishSlots(slots)) })).await
    }

    /// Takes one step of a move. Returns `None` if the mover must be discarded.
    async fn move_slots(
        &self,
        LedGroup { group, term, .. }: LedGroup,
        mover: &mut SlotMover,
        bug: InjectedBug,
    ) -> Option<()> {
        let (cluster, now) = (self.cluster()?, self.groups.time(group, term));
        let action = mover.next((group, &*self.rows.view(group).ok()?), (&cluster, &|_, _| None), now).ok()?;
        match action {
            None | Some(MoveAction::Continue) => true,
            Some(MoveAction::Finish(slots)) => self.finish(slots).await,
            Some(MoveAction::Propose(_, MoveStep::Close(it))) if bug == InjectedBug::EarlyHandOver => {
                self.finish(FinishSlots { group: group.0, slots: it.slots }).await
            }
            Some(MoveAction::Propose(to, step)) => {
                let command = shard::Command { kind: Some(shard::Kind::MoveSlots(MoveSlots { step: Some(step) })) };
                self.ask(self.groups.shard(to, (to == group).then_some(term), vec![command])).await?.ok()?
                    == [Reply::Noted]
            }
        }
        .then_some(())
    }
}

impl Client {
    /// Asks for this many groups, all with slots, and then acts for their leaders until the run is over.
    pub(crate) async fn grow(self, groups: u32) {
        let (mut is_asked, mut movers) = (false, BTreeMap::<(NodeId, GroupId, u64), SlotMover>::new());
        while !self.over.load(Ordering::Acquire) {
            self.wait(20, 300).await;
            let Some(reached) = self.reach() else { continue };
            is_asked = is_asked || reached.change(control::Kind::Grow(Grow { groups, key_groups: groups })).await;
            for led in
                reached.groups.led_groups().into_iter().filter(|led| reached.groups.holds_lease(led.group, led.term))
            {
                let lead = (reached.node, led.group, led.term);
                let mut mover = movers.remove(&lead).unwrap_or_default();
                if reached.move_slots(led, &mut mover, self.bug).await.is_some() {
                    movers.insert(lead, mover);
                }
            }
        }
    }
}
