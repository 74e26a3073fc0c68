//! The `sqs` service: translates SQS requests, in JSON 1.0 or the query protocol, to calls on the built-in queues.
//!
//! Differences from SQS, with their reasons:
//!
//! - `KmsDataKeyReusePeriodSeconds` has no effect, because the cache time belongs to the key.
//! - `FifoThroughputLimit` has no effect. The `DeduplicationScope` of a new FIFO queue decides how many shard groups it gets.
//! - The `SenderId` of an event is `events.amazonaws.com`, because the service has no user id.
//! - `ChangeMessageVisibility` with the handle of an earlier receive gives `MessageNotInflight`, because another
//!   consumer now holds the message.
//! - A queue cannot be its own dead-letter queue, because its messages would never leave.
//! - A policy is refused if an `ArnEquals` value is no ARN, or if it names only other queues, also in one `Deny`. That
//!   part could never apply.
//! - A policy with the action `*` is refused, because Bascule's own actions also apply to queues.
//! - `AddPermission` with `*` lists the eight actions that can be shared. `sqs:*` would let the other account change
//!   and delete the queue.
//! - A stricter `RedriveAllowPolicy` also stops the queues that already use the dead-letter queue. The policy would
//!   otherwise not hold.
//!
//! A queue URL works on every node, because its host is ignored. A long poll holds a connection, so
//! `limits.connections` and `limits.address_connections` bound their number.
//!
//! `CreateQueue` with a policy also needs `sqs:SetQueueAttributes`. For a queue that exists, it can also need
//! `sqs:GetQueueAttributes`. A redrive policy also needs `sqs:SendMessage` on the dead-letter queue. `sqs:GetQueueUrl`
//! with `sqs:ListQueues` also admits `ListDeadLetterSourceQueues`, but the audit log then shows a denial first.
//!
//! In: requests with a verified signature.
//! Out: API calls as the caller, and responses and errors in the request's protocol.
//! Never: state of its own, or an authorization decision.

mod attributes;
mod batch;
mod checksum;
mod errors;
mod move_tasks;
mod permissions;
mod protocol;
mod queues;
mod receipts;
mod receive;
mod send;

use serde_json::Value;

use bascule_model::arn::Arn;
use bascule_model::name::{AccountId, QueueName};

use crate::errors::AwsError;
use crate::query::{self, Params, excerpt};
use crate::service::{Context, Request, Response};
use errors::Error;
use protocol::Protocol;
pub(crate) use protocol::query_error_as_json;

/// The result of an operation in its JSON form; null if the operation has no output.
type Output = Result<Value, Error>;

/// One SQS request.
struct Call<'a> {
    context: &'a Context,
    request: &'a Request,
    protocol: Protocol,
    params: Params,
}

/// Handles a request that was signed for `sqs`.
pub(crate) async fn handle(context: &Context, request: &Request) -> Result<Response, AwsError> {
    let (protocol, action, params) = Protocol::parse(request).map_err(Error::from)?;
    let output = dispatch(&action, Call { context, request, protocol, params }).await?;
    Ok(protocol.respond(request, &action, output, &context.request_id))
}

async fn dispatch(action: &str, call: Call<'_>) -> Output {
    match action {
        "CreateQueue" => queues::create(call).await,
        "DeleteQueue" => queues::delete(call).await,
        "PurgeQueue" => queues::purge(call).await,
        "GetQueueUrl" => queues::get_url(call).await,
        "ListQueues" => queues::list(call).await,
        "ListDeadLetterSourceQueues" => queues::list_sources(call).await,
        "TagQueue" => queues::tag(call).await,
        "UntagQueue" => queues::untag(call).await,
        "ListQueueTags" => queues::list_tags(call).await,
        "GetQueueAttributes" => attributes::get(call).await,
        "SetQueueAttributes" => attributes::set(call).await,
        "SendMessage" => send::one(call).await,
        "SendMessageBatch" => send::batch(call).await,
        "ReceiveMessage" => receive::receive(call).await,
        "DeleteMessage" => receipts::delete(call).await,
        "DeleteMessageBatch" => receipts::delete_batch(call).await,
        "ChangeMessageVisibility" => receipts::change_visibility(call).await,
        "ChangeMessageVisibilityBatch" => receipts::change_visibility_batch(call).await,
        "AddPermission" => permissions::add(call).await,
        "RemovePermission" => permissions::remove(call).await,
        "StartMessageMoveTask" => move_tasks::start(call).await,
        "CancelMessageMoveTask" => move_tasks::cancel(call).await,
        "ListMessageMoveTasks" => move_tasks::list(call).await,
        _ => Err(Error::new("InvalidAction", format!("SQS has no operation `{}`.", excerpt(action)))),
    }
}

impl Call<'_> {
    /// Takes `QueueUrl` and returns the queue's ARN. The host is ignored, so a URL works on every node.
    fn queue(&mut self) -> Result<String, Error> {
        let url = match self.params.text("QueueUrl")? {
            Some(url) => url,
            // Older SDKs send the request to the queue's URL instead.
            None if self.request.path != "/" => self.request.path.clone(),
            None => return Err(query::missing("QueueUrl").into()),
        };
        let mut segments = url.trim_end_matches('/').rsplit('/');
        let name = segments.next().unwrap_or_default();
        self.queue_arn(segments.next(), name)
    }

    /// The ARN of a queue in the given account, or else in the caller's.
    fn queue_arn(&self, account: Option<&str>, name: &str) -> Result<String, Error> {
        let account =
            account.map_or(Ok(self.context.scope.account()), AccountId::parse).map_err(|_| Error::no_queue())?;
        let name = QueueName::parse(name).map_err(|_| Error::no_queue())?;
        Ok(Arn::queue(&self.context.scope.of_account(account), &name).to_string())
    }

    fn queue_url(&self, arn: &str) -> String {
        let mut parts = arn.rsplit(':');
        let (name, account) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        format!("{}/{account}/{name}", self.context.base_url)
    }
}
