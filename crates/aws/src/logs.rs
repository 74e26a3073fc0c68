//! The operations of CloudWatch Logs on log groups, in its JSON 1.1 protocol.
//!
//! In: an authenticated request with `X-Amz-Target: Logs_20140328.*`.
//! Out: a JSON response with the members of the service model, or an error.
//! Never: decides permissions, or reads stored events itself.

mod deliveries;
mod events;
mod groups;
mod policies;
mod streams;
mod tags;

use serde_json::Value;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::arn::Arn;

use crate::errors::AwsError;
use crate::query::{Params, excerpt, invalid, missing};
use crate::service::{Context, Request, Response, respond};

/// The prefix of `X-Amz-Target`.
pub(crate) const TARGET: &str = "Logs_20140328";

type Output = Result<Value, Refusal>;

struct Call<'a> {
    context: &'a Context,
    params: Params,
}

impl Call<'_> {
    /// Takes a required parameter, and rejects any other that has not been taken.
    fn finish_with(&mut self, name: &str) -> Result<String, Refusal> {
        let text = self.params.required(name)?;
        self.params.finish().map(|()| text)
    }

    /// Takes `limit` and `nextToken`, and rejects any other parameter that has not been taken.
    fn finish_with_page(&mut self) -> Result<(u32, String), Refusal> {
        const PAGE_LIMIT_ITEMS: u32 = 50;
        let size = self.params.number_in("limit", 1, PAGE_LIMIT_ITEMS)?.unwrap_or(PAGE_LIMIT_ITEMS);
        let token = self.params.text_or_empty("nextToken")?;
        self.params.finish().map(|()| (size, token))
    }

    /// Takes a group's name from `logGroupName`, or else from the parameter `other`, which can also hold an ARN.
    fn group_or(&mut self, other: &str) -> Result<String, Refusal> {
        match (self.params.text("logGroupName")?, self.params.text(other)?) {
            (Some(name), None) => Ok(name),
            (None, Some(identifier)) => self.group_name(other, identifier),
            (None, None) => Err(missing("logGroupName")),
            (Some(_), Some(_)) => Err(invalid(other, "cannot be combined with logGroupName")),
        }
    }

    /// Returns the name in `identifier`, which is a name or the ARN of a group in the caller's account.
    fn group_name(&self, parameter: &str, identifier: String) -> Result<String, Refusal> {
        if !identifier.starts_with("arn:") {
            return Ok(identifier);
        }
        let arn = Arn::parse(parameter, &identifier).ok().map(|arn| arn.canonical());
        let own = arn.filter(|arn| arn.scope().as_ref() == Some(&self.context.scope));
        let name = own.and_then(|arn| arn.resource_of("logs", "log-group").map(str::to_owned));
        name.ok_or_else(|| invalid(parameter, "must be the name or ARN of a log group in this account and region"))
    }
}

pub(crate) async fn handle(context: &Context, request: &Request) -> Result<Response, AwsError> {
    let operation = request.target(TARGET).unwrap_or_default();
    let context = &context.named("logs", operation);
    let params = match operation {
        "PutLogEvents" => Params::from_json_within(&request.body, events::PUT_LIMIT_VALUES),
        _ => Params::from_json(&request.body),
    };
    let output = run(operation, Call { context, params: params.map_err(translate)? }).await?;
    let mut output = output.map_err(if operation.contains("Deliver") { deliveries::translate } else { translate })?;
    remove_nulls(&mut output);
    Ok(respond("application/x-amz-json-1.1", output.to_string()))
}

async fn run(operation: &str, call: Call<'_>) -> Result<Output, AwsError> {
    Ok(match operation {
        "CreateLogGroup" => groups::create(call).await,
        "DeleteLogGroup" => groups::delete(call).await,
        "DescribeLogGroups" => groups::describe(call).await,
        "ListLogGroups" => groups::list(call).await,
        "PutRetentionPolicy" => groups::put_retention(call).await,
        "DeleteRetentionPolicy" => groups::delete_retention(call).await,
        "AssociateKmsKey" => groups::associate_key(call).await,
        "DisassociateKmsKey" => groups::disassociate_key(call).await,
        "PutLogGroupDeletionProtection" => groups::put_deletion_protection(call).await,
        "TagResource" | "TagLogGroup" => tags::add(call).await,
        "UntagResource" => tags::remove(call, "tagKeys").await,
        "UntagLogGroup" => tags::remove(call, "tags").await,
        "ListTagsForResource" | "ListTagsLogGroup" => tags::list(call).await,
        "CreateLogStream" => streams::create(call).await,
        "DeleteLogStream" => streams::delete(call).await,
        "DescribeLogStreams" => streams::describe(call).await,
        "PutLogEvents" => events::put(call).await,
        "GetLogEvents" => events::get(call).await,
        "FilterLogEvents" => events::filter(call).await,
        "PutResourcePolicy" => policies::put(call).await,
        "DescribeResourcePolicies" => policies::describe(call).await,
        "DeleteResourcePolicy" => policies::delete(call).await,
        "PutDeliverySource" => deliveries::put_source(call).await,
        "GetDeliverySource" => deliveries::get_source(call).await,
        "DeleteDeliverySource" => deliveries::delete_source(call).await,
        "DescribeDeliverySources" => deliveries::list_sources(call).await,
        "PutDeliveryDestination" => deliveries::put_destination(call).await,
        "GetDeliveryDestination" => deliveries::get_destination(call).await,
        "DeleteDeliveryDestination" => deliveries::delete_destination(call).await,
        "DescribeDeliveryDestinations" => deliveries::list_destinations(call).await,
        "CreateDelivery" => deliveries::create(call).await,
        "GetDelivery" => deliveries::get(call).await,
        "UpdateDeliveryConfiguration" => deliveries::update(call).await,
        "DeleteDelivery" => deliveries::delete(call).await,
        "DescribeDeliveries" => deliveries::list(call).await,
        other => {
            let message = format!(
                "Bascule has no CloudWatch Logs operation '{}'. See docs/guides/log-groups.md.",
                excerpt(other)
            );
            return Err(AwsError::new(400, "UnknownOperationException", message));
        }
    })
}

/// Returns `None` for empty text, so that its member is left out.
fn unless_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

/// AWS leaves out the members that have no value.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(members) => {
            members.retain(|_, member| !member.is_null());
            members.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

fn translate(refusal: Refusal) -> AwsError {
    let noun =
        refusal.resource.as_ref().map(|it| it.kind.as_str()).filter(|it| ["log group", "log stream"].contains(it));
    let (status, code, message) = match (refusal.reason, noun) {
        // Programs compare these two messages.
        (Reason::ResourceNotFound, Some(noun)) => {
            (400, "ResourceNotFoundException", format!("The specified {noun} does not exist."))
        }
        (Reason::ResourceAlreadyExists, Some(noun)) => {
            (400, "ResourceAlreadyExistsException", format!("The specified {noun} already exists"))
        }
        (Reason::InvalidState | Reason::ResourceInUse, _) => (400, "ValidationException", refusal.message),
        (Reason::ConcurrentModification, _) => (400, "OperationAbortedException", refusal.message),
        (reason, _) => match reason.aws_error() {
            "ValidationException" => (400, "InvalidParameterException", refusal.message),
            "InternalException" => (503, "ServiceUnavailableException", refusal.message),
            code => (400, code, refusal.message),
        },
    };
    AwsError::new(status, code, message)
}
