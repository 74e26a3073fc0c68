//! Runs the control and shard state machines: decodes entries, applies them and passes their effects to the ports.

use std::sync::Arc;

use bytes::Bytes;

use bascule_model::uid::{ControlIndex, GroupId};
use bascule_ports::shard_observer::{AppliedEntries, ShardObserver};
use bascule_ports::views::Views;
use bascule_statemachine::codec;
use bascule_statemachine::overlay::Overlay;
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::{control, shard};

use crate::machine::{ApplyError, ApplyReply, EntryPosition, Machine};

/// The control machine.
pub struct ControlMachine {
    views: Arc<dyn Views>,
    /// The current incarnation, used for the control index of entries without a command.
    incarnation: u16,
    effects: Vec<control::state::Effect>,
}

impl ControlMachine {
    /// Creates a state machine that reports all changes after `at` to `views`.
    #[must_use]
    pub fn new(views: Arc<dyn Views>, at: ControlIndex) -> Self {
        Self { views, incarnation: at.incarnation(), effects: Vec::new() }
    }
}

impl Machine for ControlMachine {
    fn apply(
        &mut self,
        rows: &mut Overlay<'_>,
        position: EntryPosition,
        command: &Bytes,
        _: bool,
    ) -> Result<ApplyReply, ApplyError> {
        let index = position.index;
        let entry =
            codec::decode(command).map_err(|source| ApplyError::Codec { group: GroupId::CONTROL, index, source })?;
        let at = control::ControlPosition { index, term: position.term };
        let (reply, effects) =
            control::apply(rows, at, &entry).map_err(|source| ApplyError::Control { index, source })?;
        // Use this entry's index: the reply to a repeated request carries the original entry's index.
        let here = control::index_of(rows, index).map_err(|source| ApplyError::Control { index, source })?;
        self.incarnation = here.incarnation();
        self.effects.extend(effects);
        Ok(ApplyReply::Control(reply))
    }

    fn installed(&mut self, rows: &dyn Read, position: EntryPosition) -> Result<(), ApplyError> {
        let failed = |source| ApplyError::Control { index: position.index, source };
        let state = control::state::all(rows).map_err(failed)?;
        let at = control::index_of(rows, position.index).map_err(failed)?;
        self.incarnation = at.incarnation();
        self.views.rebuild(at, state);
        Ok(())
    }

    fn written(&mut self, position: EntryPosition) {
        let effects = std::mem::take(&mut self.effects);
        // Report blank entries too, because readers may be waiting for the group's last index.
        if let Some(index) = ControlIndex::new(self.incarnation, position.index) {
            self.views.applied(index, effects);
        }
    }
}

/// A shard group's machine.
pub struct ShardMachine {
    group: GroupId,
    observer: Arc<dyn ShardObserver>,
    applied: AppliedEntries,
}

impl ShardMachine {
    /// The machine of `group`.
    #[must_use]
    pub fn new(group: GroupId, observer: Arc<dyn ShardObserver>) -> Self {
        Self { group, observer, applied: AppliedEntries::default() }
    }
}

impl Machine for ShardMachine {
    fn apply(
        &mut self,
        rows: &mut Overlay<'_>,
        position: EntryPosition,
        command: &Bytes,
        is_awaited: bool,
    ) -> Result<ApplyReply, ApplyError> {
        let (group, index) = (self.group, position.index);
        let entry = codec::decode(command).map_err(|source| ApplyError::Codec { group, index, source })?;
        // A failure can leave a partial change in `rows`, which is this entry's own layer.
        let applied = shard::apply_on_replica(rows, position.term, &entry, is_awaited)
            .map_err(|source| ApplyError::Shard { group, index, source })?;
        self.applied.effects.extend(applied.effects);
        self.applied.events.push(applied.events);
        self.applied.facts.extend(applied.facts);
        self.applied.bytes += command.len();
        Ok(ApplyReply::Shard(applied.replies))
    }

    // Nothing to do: only leaders act on effects, and a leader never receives a snapshot.
    fn installed(&mut self, _: &dyn Read, _: EntryPosition) -> Result<(), ApplyError> {
        Ok(())
    }

    fn written(&mut self, position: EntryPosition) {
        self.observer.applied(self.group, position.index, std::mem::take(&mut self.applied));
    }
}
