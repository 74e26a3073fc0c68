//! The permissions that this feature's requests need.

use bascule_api::fields::Fields;
use bascule_api::v1::SubscribeRequest;
use bascule_api::v1::subscribe_request::Action;
use bascule_permissions::encryption_keys::use_key;
use bascule_permissions::operation::{Operation, OperationRequest};
use bascule_permissions::updates::{Update, has_settings};
use bascule_permissions::{Access, Accesses, NamedResource, StreamPermissions, requires_permission, tags};

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    SendMessage | GetQueueArn | ListQueueTags | DeleteQueue | PurgeQueue | DescribeQueue | PutQueuePolicy
    | DeleteQueuePolicy | ReceiveMessage | DeleteMessage | ChangeMessageVisibility | AddQueuePermission
    | RemoveQueuePermission | ListDeadLetterSourceQueues | CancelMessageMoveTask | ListMessageMoveTasks
    | FailMessage | PeekMessages | DescribeQueueStatus:
        scope.queue(&request.queue_name);
    ListQueues: scope.everything();
    Subscribe: match &request.action {
        Some(Action::Start(start)) => scope.queue(&start.queue_name),
        // A stream that does not begin with `start` fails validation.
        _ => scope.everything(),
    };
    // A redrive policy also needs permission to send to the dead-letter queue.
    CreateQueue: scope.queue_named(&request.name) => {
        let redrive = request.redrive_policy.as_ref().map_or("", |policy| &policy.dead_letter_target_arn);
        let queue = request.resource(scope);
        let tagging = Access::tagging("sqs:TagQueue", &queue, &request.tags);
        let key = use_key(Some(&request.kms_key_identifier), &queue, scope);
        Accesses::one(Access::of(Self::OPERATION, queue).with_tags(&request.tags))
            .and(tagging)
            .and(key)
            .and(Access::send_to_queue(redrive, scope))
    };
    // A task needs what the caller would need to receive, send and delete the messages.
    StartMessageMoveTask: scope.queue(&request.queue_name) => {
        let (source, to) = (request.resource(scope), &request.destination_queue_name);
        let take = [Operation::ReceiveMessage, Operation::DeleteMessage].map(|it| Access::of(it, source.clone()));
        let send = (!to.is_empty()).then(|| Access::of(Operation::SendMessage, scope.queue(to)));
        let start = Accesses::one(Access::of(Self::OPERATION, source)).and(take).and(send);
        start.updating(to.is_empty().then_some(Update::ReturnMessages))
    };
    UpdateQueue: scope.queue(&request.queue_name) => {
        let redrive = request.redrive_policy.as_ref().map_or("", |policy| &policy.dead_letter_target_arn);
        // Checked for callers from other accounts too: the dead-letter queue always belongs to the queue's owner.
        let send = (!redrive.is_empty()).then(|| Access::of(Operation::SendMessage, scope.queue(redrive)));
        let key = use_key(request.kms_key_identifier.as_deref(), &access.resource, scope);
        let update = Update::Queue { keeps_dead_letter_queue: request.redrive_policy.is_none() };
        Accesses::one(access).and(send).and(key).updating(has_settings(&Fields::of(request)).then_some(update))
    };
    TagQueue: scope.queue(&request.queue_name) => Accesses::one(access.with_tags(&request.tags));
    UntagQueue: scope.queue(&request.queue_name) => Accesses::one(access.with_tags(&tags::keys(&request.tag_keys)));
}

impl StreamPermissions<Handlers> for SubscribeRequest {
    fn later(&self, opened_on: &NamedResource) -> Access {
        let operation = match &self.action {
            Some(Action::Ack(_)) => Operation::DeleteMessage,
            Some(Action::Nack(_) | Action::Extend(_)) => Operation::ChangeMessageVisibility,
            Some(Action::Start(_) | Action::Credit(_)) | None => Operation::Subscribe,
        };
        Access::of(operation, opened_on.clone())
    }
}
