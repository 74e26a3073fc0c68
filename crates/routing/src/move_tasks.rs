//! The tasks that move messages out of dead-letter queues, as the API and the delivery service see them.
//!
//! In: hidden resources of the kind `move-tasks`, and the redrive policies of queues.
//! Out: the decoded tasks of a queue, the command that stores them, and the sources of a dead-letter queue.
//! Never: moves a message or decides a permission.

use std::sync::Arc;

use bascule_model::name::AccountId;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::control::move_tasks::{KIND, MoveTask, MoveTasks};
use bascule_statemachine::codec::control::{Kind, PutResource, ResourceKey};
use bascule_statemachine::codec::{self, CodecError};
use bascule_statemachine::level::Feature;
use bascule_statemachine::shard::stored::{REDRIVE_SOURCE, StoredMessage};
use bascule_view::{EncryptionKey, Queue, Resource, View};

use crate::event_text;

/// The highest rate of a task, which is also the default, as in SQS.
pub const RATE_LIMIT_PER_SECOND: u32 = 500;

/// The tasks of one queue in a view.
#[derive(Debug, Clone)]
pub struct QueueTasks {
    /// The queue's account.
    pub account: AccountId,
    /// The tasks.
    pub record: MoveTasks,
    /// The version of their row, or zero if the queue has none.
    pub changed_at: u64,
}

impl QueueTasks {
    /// Returns the tasks of the queue with this uid.
    ///
    /// # Errors
    /// Fails if a newer build wrote them.
    pub fn of(view: &View, account: AccountId, source: Uid) -> Result<Self, CodecError> {
        match view.resource(KIND, account, &source.0.to_string()) {
            Some(resource) => Self::decode(resource),
            None => Ok(Self { account, record: MoveTasks { source: source.0, tasks: Vec::new() }, changed_at: 0 }),
        }
    }

    /// Returns the tasks of each queue of an account that has some, also if the queue was deleted.
    pub fn of_account(view: &View, account: AccountId) -> impl Iterator<Item = Self> {
        view.resources(KIND, account).filter_map(|resource| Self::decode(resource).ok())
    }

    fn decode(resource: &Resource) -> Result<Self, CodecError> {
        Ok(Self { account: resource.account, record: codec::decode(&resource.spec)?, changed_at: resource.changed_at })
    }

    /// The task that is running or being cancelled.
    #[must_use]
    pub fn unfinished(&self) -> Option<&MoveTask> {
        self.record.tasks.first().filter(|task| !task.is_finished())
    }

    /// The command that stores the tasks. Propose it with `changed_at` as its condition.
    #[must_use]
    pub fn put_command(&self) -> Kind {
        Kind::PutResource(PutResource {
            kind: KIND.to_owned(),
            name: self.record.source.to_string(),
            spec: codec::encode(&self.record),
            create: self.changed_at == 0,
            // There is one per queue, and queues have a quota.
            limit: u32::MAX,
            ..PutResource::default()
        })
    }

    /// The command that deletes the tasks.
    #[must_use]
    pub fn delete_command(&self) -> Kind {
        Kind::DeleteResource(ResourceKey { kind: KIND.to_owned(), name: self.record.source.to_string() })
    }
}

/// Returns the queues whose redrive policy names `dead_letters`, in order of name.
pub fn sources<'a>(view: &'a View, dead_letters: &Queue) -> impl Iterator<Item = &'a Arc<Queue>> + use<'a> {
    let uid = dead_letters.uid;
    view.queues(dead_letters.account).filter(move |queue| {
        queue.settings.redrive.as_ref().and_then(|redrive| view.queue_of(&redrive.to)).is_some_and(|to| to.uid == uid)
    })
}

/// Returns the customer-managed key that a message came with, and those that a rewrap has put in its place. The
/// permission on its queue does not cover these keys.
pub fn message_keys<'a>(
    view: &'a View,
    message: &StoredMessage,
) -> impl Iterator<Item = &'a Arc<EncryptionKey>> + use<'a> {
    let was_moved = || message.attributes().any(|(name, _)| [REDRIVE_SOURCE, "ERROR_CODE"].contains(&name));
    let is_guarded = !view.keys.is_empty() && (view.has(Feature::DenyCoversCopies) || was_moved());
    let data_key = if is_guarded { event_text::key_of(message.frame()) } else { None };
    data_key.into_iter().flat_map(|id| view.keys.guards_of_data_key(id))
}
