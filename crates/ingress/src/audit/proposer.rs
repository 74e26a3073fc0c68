//! Attaches the current call's record to every command that the call proposes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;

use bascule_audit::json::{array, string};
use bascule_audit::record::Record;
use bascule_audit::short_text::ShortText;
use bascule_model::ambient::PortFuture;
use bascule_model::id::EventId;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::GroupId;
use bascule_permissions::operation::Operation;
use bascule_statemachine::codec::shard::Command;
use bascule_statemachine::control::reply::{Outcome, Reply as ControlReply};
use bascule_statemachine::level::Feature;
use bascule_statemachine::ports::disk_space::DiskShortage;
use bascule_statemachine::ports::propose::{ControlChange, LedGroup, Propose, ProposeError};
use bascule_statemachine::shard::reply::Reply as ShardReply;

use crate::audit::attached::Attached;
use crate::audit::auditor::Auditor;
use crate::audit::call::{CallAudit, State, caller_account, current};
use crate::audit::puts;
use crate::limits::CHANGE_WAIT_LIMIT_MS;

/// Adds audit records to proposals, and lets the callers' accounts take turns at changes. Proposals of background tasks
/// pass unchanged.
pub struct RecordingProposer(Arc<dyn Propose>);

impl Auditor {
    /// Wraps a proposer in a [`RecordingProposer`].
    #[must_use]
    pub fn wrap(&self, inner: Arc<dyn Propose>) -> Arc<dyn Propose> {
        Arc::new(RecordingProposer(inner))
    }
}

impl CallAudit {
    /// Returns the record to attach. At feature level 0, entries cannot hold one, so it is written locally instead.
    async fn before_proposal(&self, group: GroupId, pending: bool) -> Result<Option<Bytes>, ProposeError> {
        if self.auditor.view_store.current().cluster.as_ref().is_none_or(|cluster| !cluster.has(Feature::AuditRecords))
        {
            // A limit of zero reports a full disk.
            let full = ProposeError::Busy { group, waiting_bytes: 0, limit_bytes: 0 };
            return self.record_pending().await.map(|()| None).map_err(|_| full);
        }
        let mut state = self.state.lock();
        state.acted = true;
        let encode = |state: &State| {
            let mut bytes = Vec::with_capacity(768);
            Record { pending, ..self.record(state) }.encode(&mut bytes);
            Bytes::from(bytes)
        };
        if pending || group == GroupId::CONTROL || state.name != Operation::PutEvents.name() {
            return Ok(Some(encode(&state)));
        }
        // Each group gets the record, because any of them may be the only one that commits. The logs keep one copy.
        if state.put_record.is_none() {
            state.put_record = Some(encode(&state));
        }
        Ok(state.put_record.clone())
    }

    /// Notes the ids of the events that a put stores, so that an event can be traced to its producer.
    fn note_event_ids(&self, ids: &mut dyn Iterator<Item = EventId>) {
        let mut state = self.state.lock();
        if state.name == Operation::PutEvents.name() {
            state.put_record = None;
            state.facts.response = puts::object(|json| {
                array(json.key("eventIds"), ids, |out, id| string(out, ShortText::id(id).as_str()))
            });
        }
    }
}

impl Propose for RecordingProposer {
    fn control(&self, change: ControlChange) -> PortFuture<'_, Result<ControlReply, ProposeError>> {
        let Some(call) = current() else { return self.0.control(change) };
        Box::pin(async move {
            let turn = call.auditor.changes.acquire(caller_account());
            // Any limit but zero, which reports a full disk.
            let busy = ProposeError::Busy { group: GroupId::CONTROL, waiting_bytes: 0, limit_bytes: 1 };
            let _slot = timeout(Duration::from_millis(CHANGE_WAIT_LIMIT_MS), turn).await.map_err(|_| busy)?;
            let Some(record) = call.before_proposal(GroupId::CONTROL, false).await? else {
                return self.0.control(change).await;
            };
            let reply = self.0.control(ControlChange { record, ..change }).await?;
            call.state.lock().replicated |= matches!(reply.outcome, Outcome::Done(_));
            Ok(reply)
        })
    }

    fn shard(
        &self,
        group: GroupId,
        only_in_term: Option<u64>,
        commands: Vec<Command>,
    ) -> PortFuture<'_, Result<Vec<ShardReply>, ProposeError>> {
        self.shard_for(None, group, only_in_term, commands)
    }

    /// Without commands, this replicates only a pending record.
    fn shard_for(
        &self,
        account: Option<AccountId>,
        group: GroupId,
        only_in_term: Option<u64>,
        mut commands: Vec<Command>,
    ) -> PortFuture<'_, Result<Vec<ShardReply>, ProposeError>> {
        let Some(call) = current() else {
            let Some(attached) = Attached::current() else {
                return self.0.shard_for(account, group, only_in_term, commands);
            };
            return Box::pin(async move { attached.propose(&*self.0, (account, group, only_in_term), commands).await });
        };
        Box::pin(async move {
            let record = call.before_proposal(group, commands.is_empty()).await?;
            let attached = record.is_some();
            commands.reserve_exact(1);
            commands.extend(record.map(Command::audit_record));
            if commands.is_empty() {
                return Ok(Vec::new());
            }
            let replies = self.0.shard_for(caller_account().or(account), group, only_in_term, commands).await?;
            call.state.lock().replicated |=
                attached && replies.iter().any(|reply| !matches!(reply, ShardReply::Deposed));
            Ok(replies)
        })
    }

    fn note_events(&self, ids: &mut dyn Iterator<Item = EventId>) {
        if let Some(call) = current() {
            call.note_event_ids(ids);
        }
    }

    fn dry_run(&self, change: ControlChange) -> PortFuture<'_, Result<ControlReply, ProposeError>> {
        self.0.dry_run(change)
    }

    fn led_groups(&self) -> Vec<LedGroup> {
        self.0.led_groups()
    }

    fn remote_groups(&self) -> Vec<GroupId> {
        self.0.remote_groups()
    }

    fn holds_lease(&self, group: GroupId, term: u64) -> bool {
        self.0.holds_lease(group, term)
    }

    fn is_confirmed_leader(&self, group: GroupId, term: u64) -> bool {
        self.0.is_confirmed_leader(group, term)
    }

    fn disk_shortage(&self, group: GroupId) -> Option<DiskShortage> {
        self.0.disk_shortage(group)
    }

    fn is_storage_behind(&self) -> bool {
        self.0.is_storage_behind()
    }

    fn is_paused(&self) -> bool {
        self.0.is_paused()
    }

    fn time(&self, group: GroupId, term: u64) -> Millis {
        self.0.time(group, term)
    }

    fn control_term(&self) -> Option<u64> {
        self.0.control_term()
    }

    fn control_barrier(&self) -> PortFuture<'_, Result<u64, ProposeError>> {
        self.0.control_barrier()
    }
}
