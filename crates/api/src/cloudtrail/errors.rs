//! CloudTrail's `errorCode` and `errorMessage` for the reason in a record.

use bascule_model::older_sentences;

use super::{Call, text};
use crate::reasons::Reason::{
    self, AccessDenied, InvalidState, LimitExceeded, PolicyInvalid, PolicyTooLong, ReceiptHandleStale,
    ResourceAlreadyExists, ResourceInUse, ResourceNotFound, ValidationFailed,
};

/// The codes that differ from [`Reason::aws_error`], by service.
const CODES: &[(&str, &[Reason], &str)] = &[
    ("iam", &[ResourceNotFound], "NoSuchEntityException"),
    ("iam", &[ResourceAlreadyExists], "EntityAlreadyExistsException"),
    ("iam", &[InvalidState, ResourceInUse], "DeleteConflictException"),
    ("iam", &[PolicyTooLong], "LimitExceededException"),
    ("iam kms organizations sts", &[PolicyInvalid], "MalformedPolicyDocumentException"),
    ("kms pipes schemas", &[ResourceNotFound], "NotFoundException"),
    ("kms", &[ResourceAlreadyExists], "AlreadyExistsException"),
    ("kms", &[InvalidState], "KMSInvalidStateException"),
    ("logs", &[ValidationFailed, PolicyInvalid], "InvalidParameterException"),
    ("pipes scheduler schemas", &[ResourceAlreadyExists, ResourceInUse], "ConflictException"),
    ("pipes scheduler", &[LimitExceeded], "ServiceQuotaExceededException"),
    ("schemas", &[ValidationFailed, PolicyInvalid], "BadRequestException"),
    ("sqs", &[ResourceNotFound], "AWS.SimpleQueueService.NonExistentQueue"),
    ("sqs", &[ResourceAlreadyExists], "QueueAlreadyExists"),
    ("sqs", &[ValidationFailed], "InvalidParameterValueException"),
    ("sqs", &[PolicyInvalid, PolicyTooLong], "InvalidAttributeValue"),
    ("sqs", &[ReceiptHandleStale], "AWS.SimpleQueueService.MessageNotInflight"),
    ("sqs", &[LimitExceeded], "OverLimit"),
];

/// Returns the code and the message, if the call failed for a reason that this build knows.
pub(super) fn of<'a>(call: &Call<'a>) -> Option<(&'a str, String)> {
    let reason = Reason::from_name(text(&call.record["errorCode"]))?;
    let message = text(&call.record["errorMessage"]);
    if reason == AccessDenied {
        // CloudTrail has this code for all of these services, whatever their clients receive.
        return Some(("AccessDenied", denial(call, message)));
    }
    // The record of a whole request to the AWS endpoint has the code that was sent in place of a message.
    let is_code = message.starts_with(char::is_uppercase) && message.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let sent = is_code.then_some(message);
    let applies =
        |row: &&(&str, &[Reason], &str)| row.0.split(' ').any(|it| it == call.service) && row.1.contains(&reason);
    // Such a record also has this reason for each code without one of its own.
    let listed = CODES.iter().find(applies).filter(|_| sent.is_none() || reason != ValidationFailed);
    // Move tasks have the common code for a missing queue or task.
    let listed = listed.filter(|_| reason != ResourceNotFound || !call.name.contains("MessageMoveTask"));
    let code = listed.map(|row| row.2).or(sent).unwrap_or(reason.aws_error());
    Some((code, if message.is_empty() { code } else { message }.to_owned()))
}

/// Begins with AWS's sentence, from which tools read the caller, the action and the resource.
fn denial(call: &Call<'_>, message: &str) -> String {
    let mut decisions = call.record["additionalEventData"]["decisions"].as_array().into_iter().flatten();
    let caller = text(&call.record["userIdentity"]["arn"]);
    let Some(denied) = decisions.find(|it| it["allowed"] == false).filter(|_| !caller.is_empty()) else {
        return if message.is_empty() { "Access denied" } else { message }.to_owned();
    };
    let (action, resource) = (text(&denied["action"]), text(&denied["resource"]));
    let why = older_sentences::why_denied(message).map(|why| format!(" because {why}")).unwrap_or_default();
    format!("User: {caller} is not authorized to perform: {action} on resource: {resource}{why}")
}
