//! The operations on targets.

use serde_json::Value;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::{ListTargetsByRuleRequest, PutTargetsRequest, RemoveTargetsRequest, TargetFailure};

use super::operations::{ARN, DEAD_LETTER};
use super::shape::Shape::{self, Integer, List, Map, Name, Object, Opaque, Text};
use super::shape::{optional, required};
use super::{call, decode, encode, errors};
use crate::errors::AwsError;
use crate::service::Context;

pub(super) const TARGET: Shape = Object(&[
    required("Id", Name(64)),
    required("Arn", ARN),
    optional("RoleArn", ARN),
    optional("Input", Text(0, 8192)),
    optional("InputPath", Text(0, 256)),
    optional("InputTransformer", Object(&[optional("InputPathsMap", Map), required("InputTemplate", Text(1, 8192))])),
    optional("HttpParameters", HTTP_PARAMETERS),
    optional("SqsParameters", Object(&[optional("MessageGroupId", Text(0, 100))])),
    optional("KinesisParameters", Object(&[required("PartitionKeyPath", Text(0, 256))])),
    DEAD_LETTER,
    optional("RetryPolicy", RETRY_POLICY),
]);

const HTTP_PARAMETERS: Shape = Object(&[
    optional("PathParameterValues", List(0, usize::MAX, &Opaque)),
    optional("HeaderParameters", Map),
    optional("QueryStringParameters", Map),
]);

const RETRY_POLICY: Shape = Object(&[
    optional("MaximumRetryAttempts", Integer(0, 185)),
    optional("MaximumEventAgeInSeconds", Integer(60, 86_400)),
]);

/// One invalid target fails the whole call in EventBridge, while the API stores the valid ones. So a dry run comes first.
pub(super) async fn put(context: &Context, input: Value) -> Result<Value, AwsError> {
    let request: PutTargetsRequest = decode(&input)?;
    let dry_run = call(context, PutTargetsRequest { validate_only: true, ..request.clone() }, &input).await?;
    if let Some(failure) = dry_run.failed_entries.into_iter().next() {
        return Err(errors::translate(
            Refusal::new(errors::reason(&failure.error_code), failure.error_message),
            &input,
        ));
    }
    let mut response = call(context, request, &input).await?;
    translate_codes(&mut response.failed_entries);
    encode(&response)
}

/// A target that does not exist counts as removed, so that the call can be repeated.
pub(super) async fn remove(context: &Context, input: Value) -> Result<Value, AwsError> {
    let mut response = call(context, decode::<RemoveTargetsRequest>(&input)?, &input).await?;
    response.warnings.clear();
    response.failed_entries.retain(|failure| errors::reason(&failure.error_code) != Reason::ResourceNotFound);
    response.failed_entry_count = u32::try_from(response.failed_entries.len()).unwrap_or(u32::MAX);
    translate_codes(&mut response.failed_entries);
    encode(&response)
}

/// Tools would report retry values that they did not set as drift.
pub(super) async fn list(context: &Context, input: Value) -> Result<Value, AwsError> {
    let request = ListTargetsByRuleRequest { omit_retry_defaults: true, ..decode(&input)? };
    encode(&call(context, request, &input).await?)
}

fn translate_codes(failures: &mut [TargetFailure]) {
    for failure in failures {
        failure.error_code = errors::reason(&failure.error_code).aws_error().to_owned();
    }
}
