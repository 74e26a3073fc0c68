//! Runs the control and shard state machines: decodes entries, applies them and passes their effects to the ports.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use bytes::Bytes;

use bascule_model::uid::{ControlIndex, GroupId};
use bascule_statemachine::codec;
use bascule_statemachine::overlay::Overlay;
use bascule_statemachine::ports::shard_observer::{AppliedEntries, ShardObserver};
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::ports::views::Views;
use bascule_statemachine::{control, shard};

use crate::machine::{ApplyError, ApplyReply, EntryPosition, Machine};

/// The control machine.
pub struct ControlMachine {
    views: Arc<dyn Views>,
    /// The current incarnation, used for the control index of entries without a command.
    incarnation: AtomicU16,
}

impl ControlMachine {
    /// Creates a state machine that reports all changes after `at` to `views`.
    #[must_use]
    pub fn new(views: Arc<dyn Views>, at: ControlIndex) -> Self {
        Self { views, incarnation: AtomicU16::new(at.incarnation()) }
    }
}

impl Machine for ControlMachine {
    type Effects = (ControlIndex, Vec<control::state::Effect>);

    fn apply(
        &self,
        rows: &mut Overlay<'_>,
        position: EntryPosition,
        command: &Bytes,
    ) -> Result<(ApplyReply, Self::Effects), ApplyError> {
        let index = position.index;
        let entry =
            codec::decode(command).map_err(|source| ApplyError::Codec { group: GroupId::CONTROL, index, source })?;
        let at = control::ControlPosition { index, term: position.term };
        let (reply, effects) =
            control::apply(rows, at, &entry).map_err(|source| ApplyError::Control { index, source })?;
        // Use this entry's index: the reply to a repeated request carries the original entry's index.
        let here = control::index_of(rows, index).map_err(|source| ApplyError::Control { index, source })?;
        Ok((ApplyReply::Control(reply), (here, effects)))
    }

    fn installed(&self, rows: &dyn Read, position: EntryPosition) -> Result<(), ApplyError> {
        let failed = |source| ApplyError::Control { index: position.index, source };
        let state = control::state::all(rows).map_err(failed)?;
        let at = control::index_of(rows, position.index).map_err(failed)?;
        self.incarnation.store(at.incarnation(), Ordering::Release);
        self.views.rebuild(at, state);
        Ok(())
    }

    fn written(&self, position: EntryPosition, effects: Vec<Self::Effects>) {
        if let Some((last, _)) = effects.last() {
            self.incarnation.store(last.incarnation(), Ordering::Release);
        }
        // Report blank entries too, because readers may be waiting for the group's last index.
        let Some(index) = ControlIndex::new(self.incarnation.load(Ordering::Acquire), position.index) else {
            return;
        };
        self.views.applied(index, effects.into_iter().flat_map(|(_, effects)| effects).collect());
    }
}

/// A shard group's machine.
pub struct ShardMachine {
    group: GroupId,
    observer: Arc<dyn ShardObserver>,
}

impl ShardMachine {
    /// The machine of `group`.
    #[must_use]
    pub fn new(group: GroupId, observer: Arc<dyn ShardObserver>) -> Self {
        Self { group, observer }
    }
}

impl Machine for ShardMachine {
    type Effects = AppliedEntries;

    fn apply(
        &self,
        rows: &mut Overlay<'_>,
        position: EntryPosition,
        command: &Bytes,
    ) -> Result<(ApplyReply, Self::Effects), ApplyError> {
        let (group, index) = (self.group, position.index);
        let entry = codec::decode(command).map_err(|source| ApplyError::Codec { group, index, source })?;
        // A failure can leave a partial change in `rows`, which is this entry's own layer.
        let applied =
            shard::apply(rows, position.term, &entry).map_err(|source| ApplyError::Shard { group, index, source })?;
        let (effects, events, facts) = (applied.effects, vec![applied.events], applied.facts);
        let entries = AppliedEntries { effects, events, facts, bytes: command.len() };
        Ok((ApplyReply::Shard(applied.replies), entries))
    }

    // Nothing to do: only leaders act on effects, and a leader never receives a snapshot.
    fn installed(&self, _: &dyn Read, _: EntryPosition) -> Result<(), ApplyError> {
        Ok(())
    }

    fn written(&self, position: EntryPosition, effects: Vec<Self::Effects>) {
        let all = effects.into_iter().reduce(|mut all, next| {
            all.effects.extend(next.effects);
            all.events.extend(next.events);
            all.facts.extend(next.facts);
            all.bytes += next.bytes;
            all
        });
        self.observer.applied(self.group, position.index, all.unwrap_or_default());
    }
}
