//! EventBridge Scheduler, the service `scheduler`, in its REST protocol.
//!
//! In: an authenticated request for a schedule, a group, or the tags of a group.
//! Out: a JSON response with the members of the service model, or an error.
//! Never: decides permissions.

mod shapes;

use serde_json::{Value, json};

use bascule_api::fields::Fields;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1;
use bascule_model::cause::Cause;
use bascule_model::id;

use crate::errors::AwsError;
use crate::query::{Params, excerpt};
use crate::rest::{self, Route};
use crate::service::{Context, Request, Response};

const SCHEDULE: &str = "/schedules/{Name}";
const GROUP: &str = "/schedule-groups/{Name}";
const TAGS: &str = "/tags/{ResourceArn}";

const ROUTES: &[Route] = &[
    Route::new("CreateSchedule", "POST", SCHEDULE, 200),
    Route::new("GetSchedule", "GET", SCHEDULE, 200),
    Route::new("UpdateSchedule", "PUT", SCHEDULE, 200),
    Route::new("DeleteSchedule", "DELETE", SCHEDULE, 200),
    Route::new("ListSchedules", "GET", "/schedules", 200),
    Route::new("CreateScheduleGroup", "POST", GROUP, 200),
    Route::new("GetScheduleGroup", "GET", GROUP, 200),
    Route::new("DeleteScheduleGroup", "DELETE", GROUP, 200),
    Route::new("ListScheduleGroups", "GET", "/schedule-groups", 200),
    Route::new("TagResource", "POST", TAGS, 200),
    Route::new("UntagResource", "DELETE", TAGS, 200),
    Route::new("ListTagsForResource", "GET", TAGS, 200),
];

type Output = Result<Value, Refusal>;

/// Whether a REST request is for this service.
pub(crate) fn is_addressed(request: &Request) -> bool {
    request.path.starts_with("/schedule") || rest::is_for_tags_of(request, "scheduler")
}

pub(crate) fn route(request: &Request) -> Option<&'static Route> {
    ROUTES.iter().find(|route| route.serves(request))
}

pub(crate) async fn handle(context: &Context, request: &Request) -> Result<Response, AwsError> {
    let Some(route) = route(request) else {
        let path = excerpt(&request.path);
        let message = format!("The service 'scheduler' has no operation at {} '{path}'.", request.method);
        return Err(AwsError::new(404, "UnknownOperationException", message));
    };
    let (operation, params) = (route.operation, route.params(request, &["TagKeys"]).map_err(translate)?);
    let output = match route.path {
        TAGS => Box::pin(run_for_tags(operation, context, params)).await,
        GROUP | "/schedule-groups" => Box::pin(run_for_groups(operation, context, params)).await,
        _ => Box::pin(run_for_schedules(operation, context, params)).await,
    };
    Ok(route.respond(&output.map_err(translate)?))
}

/// Takes the client token. AWS keeps those of different operations apart, so the request id covers the operation.
fn request_id(operation: &str, params: &mut Params) -> Result<String, Refusal> {
    let token = params.text(if operation.starts_with("Delete") { "clientToken" } else { "ClientToken" })?;
    let Some(token) = token else { return Ok(String::new()) };
    let prefix = if token.starts_with(id::SINGLE_USE_REQUEST_PREFIX) { id::SINGLE_USE_REQUEST_PREFIX } else { "" };
    Ok(format!("{prefix}{:032x}", u128::from_be_bytes(id::hash(operation, &[token.as_bytes()]))))
}

/// Takes the prefix, the size and the token of a page.
fn page(params: &mut Params) -> Result<(String, u32, String), Refusal> {
    let size = params.number_in("MaxResults", 1, 100)?.unwrap_or_default();
    Ok((params.text_or_empty("NamePrefix")?, size, params.text_or_empty("NextToken")?))
}

async fn run_for_schedules(operation: &str, context: &Context, mut params: Params) -> Output {
    if operation == "ListSchedules" {
        let (name_prefix, page_size, page_token) = page(&mut params)?;
        let (group_name, state) = (params.text_or_empty("ScheduleGroup")?, shapes::state(&mut params)?);
        params.finish()?;
        let request =
            v1::ListSchedulesRequest { name_prefix, group_name, state, page_size, page_token, ..Default::default() };
        let listed = context.call(request).await?;
        let schedules: Vec<Value> = listed.schedules.iter().map(shapes::summary).collect();
        return Ok(rest::compact(json!({ "Schedules": schedules, "NextToken": listed.next_page_token })));
    }
    let (name, request_id) = (params.required("Name")?, request_id(operation, &mut params)?);
    if matches!(operation, "CreateSchedule" | "UpdateSchedule") {
        let create = v1::CreateScheduleRequest { name, request_id, ..shapes::definition(params)? };
        let stored = if operation == "CreateSchedule" {
            context.call(create).await?.schedule
        } else {
            context.call(Fields::of(&create).converted::<v1::UpdateScheduleRequest>()).await?.schedule
        };
        return Ok(json!({ "ScheduleArn": stored.unwrap_or_default().arn }));
    }
    let group_name = params.text_or_empty("groupName")?;
    params.finish()?;
    if operation == "GetSchedule" {
        let found = context.call(v1::DescribeScheduleRequest { name, group_name, allow_stale: false }).await?;
        return Ok(shapes::schedule(&found.schedule.unwrap_or_default()));
    }
    context.call(v1::DeleteScheduleRequest { name, group_name, request_id, validate_only: false }).await?;
    Ok(json!({}))
}

async fn run_for_groups(operation: &str, context: &Context, mut params: Params) -> Output {
    if operation == "ListScheduleGroups" {
        let (name_prefix, page_size, page_token) = page(&mut params)?;
        params.finish()?;
        let request = v1::ListScheduleGroupsRequest { name_prefix, page_size, page_token, allow_stale: false };
        let listed = context.call(request).await?;
        let groups: Vec<Value> = listed.schedule_groups.iter().map(shapes::group).collect();
        return Ok(rest::compact(json!({ "ScheduleGroups": groups, "NextToken": listed.next_page_token })));
    }
    let (name, request_id) = (params.required("Name")?, request_id(operation, &mut params)?);
    let tags = params.pairs("Tags", "Key", "Value")?;
    params.finish()?;
    match operation {
        "CreateScheduleGroup" => {
            let request = v1::CreateScheduleGroupRequest { name, tags, request_id, ..Default::default() };
            Ok(json!({ "ScheduleGroupArn": context.call(request).await?.schedule_group.unwrap_or_default().arn }))
        }
        "GetScheduleGroup" => {
            let found = context.call(v1::DescribeScheduleGroupRequest { name, allow_stale: false }).await?;
            Ok(shapes::group(&found.schedule_group.unwrap_or_default()))
        }
        _ => {
            context.call(v1::DeleteScheduleGroupRequest { name, request_id, validate_only: false }).await?;
            Ok(json!({}))
        }
    }
}

async fn run_for_tags(operation: &str, context: &Context, mut params: Params) -> Output {
    let resource_arn = params.required("ResourceArn")?;
    let (tags, tag_keys) = (params.pairs("Tags", "Key", "Value")?, params.texts("TagKeys")?);
    params.finish()?;
    match operation {
        "TagResource" if !tags.is_empty() => {
            context.call(v1::TagResourceRequest { resource_arn, tags, ..Default::default() }).await?;
        }
        "UntagResource" if !tag_keys.is_empty() => {
            context.call(v1::UntagResourceRequest { resource_arn, tag_keys, ..Default::default() }).await?;
        }
        "ListTagsForResource" => {
            let tags = context.call(v1::ListTagsForResourceRequest { resource_arn, allow_stale: false }).await?.tags;
            let tags: Vec<Value> = tags.iter().map(|(key, value)| json!({ "Key": key, "Value": value })).collect();
            return Ok(json!({ "Tags": tags }));
        }
        // The service model allows empty lists.
        _ => {}
    }
    Ok(json!({}))
}

fn translate(refusal: Refusal) -> AwsError {
    let (status, code) = match (refusal.reason, refusal.reason.aws_error()) {
        (Reason::AccessDenied, _) => (403, "AccessDeniedException"),
        (Reason::Unauthenticated | Reason::CredentialsExpired, code) => (403, code),
        (Reason::ResourceNotFound, _) => (404, "ResourceNotFoundException"),
        (Reason::LimitExceeded, _) => (402, "ServiceQuotaExceededException"),
        (
            Reason::ResourceAlreadyExists
            | Reason::ResourceInUse
            | Reason::ConcurrentModification
            | Reason::RequestIdReused,
            _,
        ) => (409, "ConflictException"),
        (_, "ThrottlingException") => (429, "ThrottlingException"),
        (_, "InternalException") => (500, "InternalServerException"),
        _ => (400, "ValidationException"),
    };
    // Clients look for these words.
    let about =
        refusal.resource.as_ref().and_then(|it| Some((it.kind.strip_prefix("schedule")?, it.name.rsplit('/').next()?)));
    let message = match (refusal.reason, about) {
        (Reason::ResourceNotFound, Some((kind, name))) => format!("Schedule{kind} {name} does not exist."),
        (Reason::ResourceAlreadyExists, Some((kind, name))) => format!("Schedule{kind} {name} already exists."),
        _ if refusal.cause == Some(Cause::RoleNotAssumable) => format!(
            "The execution role you provide must allow AWS EventBridge Scheduler to assume the role. {}",
            refusal.message
        ),
        _ => refusal.message.clone(),
    };
    AwsError::new(status, code, message)
}
