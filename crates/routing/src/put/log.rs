//! Encrypts the events of log groups, and stores them in the shard group that holds their log group.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use bascule_authz::target_authz::new_log_group::NewGroupPermit;
use bascule_keyring::context::RecordKind;
use bascule_keyring::secret::KeyId;
use bascule_model::id::EventId;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec::control::log_sources::AddLogSource;
use bascule_statemachine::codec::control::{self, PutResource};
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::shard::{AppendLog, Kind, NewLogEvent};
use bascule_statemachine::limits::{LOG_APPEND_LIMIT_ROWS, LOG_EVENT_BYTES};
use bascule_statemachine::ports::propose::ControlChange;
use bascule_statemachine::shard::reply::Reply;
use bascule_view::{Resource, View, log_groups};

use super::EventPublisher;
use super::proposal::{entry_error, unexpected};
use crate::error::{EntryError, PayloadCryptoError};
use crate::limits::{LOG_COMMAND_LIMIT_BYTES, PUT_LEADER_LIMIT_MS, PUT_RETRY_MS};
use crate::payload_crypto::FrameBinding;

/// What a command needs for an event besides its frame.
const EVENT_OVERHEAD_BYTES: usize = 48;

/// An event for a log group. It has no `Debug`, because its message is user content.
pub struct LogEntry {
    /// Its id.
    pub id: EventId,
    /// When it happened. It may be at most [`log_groups::AHEAD_LIMIT_MS`] in the future.
    pub time: Millis,
    /// Its text.
    pub message: Bytes,
}

impl EventPublisher {
    /// Stores events in a stream of `group`, in order. Returns `false` if the group was deleted.
    ///
    /// # Errors
    /// A first part of a very large batch may have been stored, and all of it after [`EntryError::Unknown`].
    pub async fn append_log(
        &self,
        view: &View,
        (group, stream): (&Resource, Uid),
        entries: Vec<LogEntry>,
    ) -> Result<bool, EntryError> {
        let stored = entries.iter().map(|entry| entry.message.len() as u64 + LOG_EVENT_BYTES).sum();
        self.quotas.store(view, Some((group.account, stored)), None)?;
        self.append_log_with(view, (group, stream), None, entries).await
    }

    /// `key` applies if the group has none of its own.
    async fn append_log_with(
        &self,
        view: &View,
        (group, stream): (&Resource, Uid),
        key: Option<KeyId>,
        entries: Vec<LogEntry>,
    ) -> Result<bool, EntryError> {
        let shard = log_groups::shard(view, group).ok_or(EntryError::NoLeader)?;
        if let Some(shortage) = self.propose.disk_shortage(shard) {
            return Err(EntryError::StorageFull(shortage));
        }
        let key = view.keys.own_key(group.uid).or(key).or_else(|| view.shared_key(group.account));
        let (key, stamp_hash) = (key.ok_or(PayloadCryptoError::NoKey)?, log_groups::stream_tag(stream));
        let command = |events| {
            Kind::AppendLog(AppendLog { log_group: group.uid.0, stream_tag: stamp_hash.to_vec().into(), events })
        };
        let (mut events, mut size) = (Vec::new(), 0);
        for LogEntry { id, time, message } in entries {
            let bytes = u32::try_from(message.len()).unwrap_or(u32::MAX);
            let binding = FrameBinding { bus: group.uid, event: id, kind: RecordKind::Event, stamp_hash };
            let frame =
                self.crypto.encrypt(view, key, binding, &Payload { body: message, ..Payload::default() }).await?;
            if events.len() == LOG_APPEND_LIMIT_ROWS || (size > 0 && size + frame.len() > LOG_COMMAND_LIMIT_BYTES) {
                self.propose_log(shard, command(std::mem::take(&mut events))).await?;
                size = 0;
            }
            size += frame.len() + EVENT_OVERHEAD_BYTES;
            events.push(NewLogEvent { id: Bytes::copy_from_slice(&id.0), time_ms: time.0, bytes, frame });
            tokio::task::coop::consume_budget().await;
        }
        self.propose_log(shard, command(events)).await
    }

    /// Like [`Self::append_log`], for one of the streams that the service writes itself. Creates it if it is missing.
    /// `key` applies if the group has none of its own.
    ///
    /// # Errors
    /// Fails like [`Self::append_log`], and if the stream cannot be created.
    pub async fn append_service_log(
        &self,
        view: &View,
        (group, stream): (&Resource, &str),
        key: Option<KeyId>,
        entries: Vec<LogEntry>,
    ) -> Result<bool, EntryError> {
        self.quotas.check_own_work(view, group.account)?;
        let known = log_groups::stream(view, group, stream).map(|found| found.uid);
        let found = match known {
            Some(uid) => Some(uid),
            None => Box::pin(self.create_service_stream(group, stream)).await?,
        };
        let Some(uid) = found else { return Ok(false) };
        self.append_log_with(view, (group, uid), key, entries).await
    }

    /// Returns the stream's uid, also if another writer was first, or `None` if the group was deleted.
    async fn create_service_stream(&self, group: &Resource, name: &str) -> Result<Option<Uid>, EntryError> {
        // A group has only two of them, and the user's own streams must not stop deliveries.
        let put = PutResource { limit: u32::MAX, ..log_groups::new_stream(group, name) };
        let view = self.change_log_group(group.account, control::Kind::PutResource(put)).await?;
        Ok(log_groups::stream(&view, group, name).map(|found| found.uid))
    }

    /// Adds a source to an automatic log group. Only with a permit is a missing group created. The returned view
    /// shows whether it worked.
    ///
    /// # Errors
    /// Fails if the control group does not answer.
    pub async fn add_log_source(
        &self,
        account: AccountId,
        mut add: AddLogSource,
        permit: Option<NewGroupPermit>,
    ) -> Result<Arc<View>, EntryError> {
        if permit.is_none() {
            add.spec.clear();
        }
        self.change_log_group(account, control::Kind::AddLogSource(add)).await
    }

    async fn change_log_group(&self, account: AccountId, kind: control::Kind) -> Result<Arc<View>, EntryError> {
        let command = control::Command { account: account.number(), kind: Some(kind), ..control::Command::default() };
        let change = ControlChange { command, record: Bytes::new(), only_in_term: None };
        let reply = self.propose.control(change).await.map_err(|error| entry_error(&error))?;
        self.view_store.reached(reply.index).await.ok_or(EntryError::Busy)
    }

    /// Waits briefly for an election, because no other shard group can take the command.
    async fn propose_log(&self, shard: GroupId, kind: Kind) -> Result<bool, EntryError> {
        let began = self.clock.boot();
        loop {
            match self.propose(shard, kind.clone()).await {
                Ok(Reply::Noted) => return Ok(true),
                Ok(Reply::NoQueue) => return Ok(false),
                Ok(other) => return Err(unexpected(&[other])),
                Err(EntryError::NoLeader) if self.clock.boot().since(began) < PUT_LEADER_LIMIT_MS => {}
                Err(error) => return Err(error),
            }
            tokio::time::sleep(Duration::from_millis(PUT_RETRY_MS)).await;
        }
    }
}
