//! Built-in queues: settings, messages, subscriptions and move tasks.
//!
//! In: validated requests, and the messages in the shard groups.
//! Out: commands for the control and shard groups, and decrypted messages.
//! Never: accepting a receipt handle that this cluster has not signed.

mod access;
mod consumers;
mod handlers;
mod limits;
mod problems;
pub mod worker;

bascule_handlers::feature! {
    state: std::sync::Arc<handlers::Waiting> => handlers::serve_other_nodes;
    CreateQueue DeleteQueue PurgeQueue DescribeQueue UpdateQueue PutQueuePolicy DeleteQueuePolicy SendMessage
    GetQueueArn TagQueue UntagQueue ListQueueTags AddQueuePermission RemoveQueuePermission ListDeadLetterSourceQueues
    StartMessageMoveTask CancelMessageMoveTask ListMessageMoveTasks ReceiveMessage Subscribe DeleteMessage
    ChangeMessageVisibility FailMessage PeekMessages DescribeQueueStatus ListQueues
}
