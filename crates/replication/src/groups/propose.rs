//! Implements the `Propose` port.

use bascule_model::ambient::PortFuture;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::GroupId;
use bascule_statemachine::codec::control::Entry;
use bascule_statemachine::codec::shard::Command;
use bascule_statemachine::control;
use bascule_statemachine::control::reply::Reply as ControlReply;
use bascule_statemachine::level::NeedsLevel;
use bascule_statemachine::overlay::Overlay;
use bascule_statemachine::ports::disk_space::{DiskPressure, DiskShortage};
use bascule_statemachine::ports::propose::{ControlChange, LedGroup, Propose, ProposeError};
use bascule_statemachine::shard::reply::Reply as ShardReply;

use crate::groups::Groups;
use crate::groups::shards::Shard;
use crate::limits::GROUP_WAITING_LIMIT_BYTES;
use crate::runtime;

impl Groups {
    async fn apply_dry_run(&self, change: ControlChange) -> Result<ControlReply, ProposeError> {
        let group = GroupId::CONTROL;
        self.check_feature_level(group, change.needs_level()).await?;
        let broken = |why: String| ProposeError::Unknown { group, why };
        let index = self.barrier().await?;
        let rows = self.tables.view(group).map_err(|error| broken(error.to_string()))?;
        let place = control::ControlPosition { index: index + 1, term: self.control.group.term().unwrap_or_default() };
        let time_ms = self.clock.wall().0;
        let entry = Entry { time_ms, command: Some(change.command), ..Entry::default() };
        // The overlay is discarded, so nothing is written.
        let mut overlay = Overlay::over(&*rows);
        let applied = control::apply(&mut overlay, place, &entry).map_err(|error| broken(error.to_string()))?;
        Ok(applied.0)
    }
}

impl Propose for Groups {
    fn dry_run(&self, change: ControlChange) -> PortFuture<'_, Result<ControlReply, ProposeError>> {
        Box::pin(self.apply_dry_run(change))
    }

    fn control(&self, change: ControlChange) -> PortFuture<'_, Result<ControlReply, ProposeError>> {
        Box::pin(self.route_change(change))
    }

    fn shard(
        &self,
        group: GroupId,
        only_in_term: Option<u64>,
        commands: Vec<Command>,
    ) -> PortFuture<'_, Result<Vec<ShardReply>, ProposeError>> {
        self.shard_for(None, group, only_in_term, commands)
    }

    fn shard_for(
        &self,
        account: Option<AccountId>,
        group: GroupId,
        only_in_term: Option<u64>,
        commands: Vec<Command>,
    ) -> PortFuture<'_, Result<Vec<ShardReply>, ProposeError>> {
        Box::pin(self.route_commands(account, group, only_in_term, commands))
    }

    fn led_groups(&self) -> Vec<LedGroup> {
        let led = self.shards.iter().filter_map(|(id, shard)| {
            let waiting_bytes = shard.handle.waiting_bytes();
            let term = shard.group.term()?;
            let limit_bytes = if shard.handle.is_stalled() { 0 } else { GROUP_WAITING_LIMIT_BYTES };
            Some(LedGroup { group: id, term, waiting_bytes, limit_bytes })
        });
        led.collect()
    }

    fn control_term(&self) -> Option<u64> {
        self.control.group.term()
    }

    fn control_barrier(&self) -> PortFuture<'_, Result<u64, ProposeError>> {
        Box::pin(self.barrier())
    }

    fn remote_groups(&self) -> Vec<GroupId> {
        let now = self.clock.boot();
        let away = self.shards.iter().filter_map(|(id, shard)| {
            let leader = self.live_leader(id, &shard.group, &shard.heard).filter(|leader| *leader != self.node)?;
            Some((self.unanswered.is_overdue(leader, now), id))
        });
        let mut away: Vec<_> = away.collect();
        away.sort_unstable();
        away.into_iter().map(|(_, id)| id).collect()
    }

    fn holds_lease(&self, group: GroupId, term: u64) -> bool {
        let awake = self.sleep.awake(self.clock.boot(), runtime::now());
        self.shards.get(group).and_then(|shard| shard.group.lease_term_within(awake)) == Some(term)
    }

    fn is_confirmed_leader(&self, group: GroupId, term: u64) -> bool {
        let awake = self.sleep.awake(self.clock.boot(), runtime::now());
        self.shards.get(group).and_then(|shard| shard.group.committing_term_within(awake)) == Some(term)
    }

    fn disk_shortage(&self, group: GroupId) -> Option<DiskShortage> {
        self.disk_shortage(group)
    }

    fn is_storage_behind(&self) -> bool {
        self.tables.is_behind()
    }

    fn is_paused(&self) -> bool {
        self.stage() == DiskPressure::Paused
    }

    fn time(&self, group: GroupId, term: u64) -> Millis {
        // Return zero for an unknown group, so that nothing becomes due.
        let shard = |shard: &Shard| shard.handle.time(term);
        if group == GroupId::CONTROL {
            self.control.time.now(term)
        } else {
            self.shards.get(group).map_or(Millis(0), shard)
        }
    }
}
