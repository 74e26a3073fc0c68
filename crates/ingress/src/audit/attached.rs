//! Records data events that do not pass through the middleware stack, such as transfers between regions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bascule_audit::record::{Log, Record};
use bascule_audit::recorder::{Priority, Unwritable};
use bascule_model::name::AccountId;
use bascule_model::uid::GroupId;
use bascule_statemachine::codec::shard::Command;
use bascule_statemachine::ports::propose::{Propose, ProposeError};
use bascule_statemachine::shard::reply::Reply;

use crate::audit::auditor::Auditor;

tokio::task_local! {
    static CURRENT: Arc<Attached>;
}

/// The record for each shard command that a task proposes.
pub(super) struct Attached {
    auditor: Arc<Auditor>,
    record: Vec<u8>,
    replicated: AtomicBool,
}

impl Attached {
    pub(super) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    pub(super) async fn propose(
        &self,
        inner: &dyn Propose,
        (account, group, only_in_term): (Option<AccountId>, GroupId, Option<u64>),
        mut commands: Vec<Command>,
    ) -> Result<Vec<Reply>, ProposeError> {
        // A limit of zero reports that nothing can be written.
        let unrecorded = |_| ProposeError::Busy { group, waiting_bytes: 0, limit_bytes: 0 };
        // Each entry's record needs an id of its own.
        let mut bytes = Vec::with_capacity(self.record.len() + 16);
        self.auditor.complete(Record::decode(&self.record).map_err(unrecorded)?).encode(&mut bytes);
        commands.push(Command::audit_record(bytes.into()));
        let replies = inner.shard_for(account, group, only_in_term, commands).await?;
        self.replicated.fetch_or(replies.iter().any(|reply| !matches!(reply, Reply::Deposed)), Ordering::Relaxed);
        Ok(replies)
    }
}

impl Auditor {
    /// Checks that a record for this log can be written.
    ///
    /// # Errors
    /// Fails if it cannot. What it would record must then not happen.
    pub fn admit(&self, log: Log) -> Result<(), Unwritable> {
        self.recorder.admit(log, Priority::Normal)
    }

    /// Queues a record after [`Auditor::admit`]. It is durable within a second.
    pub fn append(&self, record: Record<'_>) {
        self.recorder.append(&self.complete(record));
    }

    /// Runs `work`, and adds the record to each shard command that it proposes through [`Auditor::wrap`]. Also returns
    /// whether a committed entry holds the record. It needs feature level 1.
    pub async fn attach<T>(self: &Arc<Self>, record: Record<'_>, work: impl Future<Output = T>) -> (T, bool) {
        let mut bytes = Vec::new();
        self.complete(record).encode(&mut bytes);
        let attached = Arc::new(Attached { auditor: Arc::clone(self), record: bytes, replicated: false.into() });
        let output = CURRENT.scope(Arc::clone(&attached), work).await;
        (output, attached.replicated.load(Ordering::Relaxed))
    }
}
