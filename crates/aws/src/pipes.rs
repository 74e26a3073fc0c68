//! EventBridge Pipes, the service `pipes`, in its REST protocol.
//!
//! In: an authenticated request for a pipe or its tags.
//! Out: a JSON response with the members of the service model, or an error.
//! Never: decides permissions, or reads a pipe in order to change it. An update needs no right to describe.

mod requests;
mod responses;
mod sources;
mod targets;

use serde_json::{Value, json};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1;

use crate::errors::AwsError;
use crate::limits::PIPES_LISTING_LIMIT_PAGES;
use crate::query::{Params, excerpt};
use crate::rest::{self, Route};
use crate::service::{Context, Request, Response};

const PIPE: &str = "/v1/pipes/{Name}";
const TAGS: &str = "/tags/{resourceArn}";

const ROUTES: &[Route] = &[
    Route::new("CreatePipe", "POST", PIPE, 200),
    Route::new("DescribePipe", "GET", PIPE, 200),
    Route::new("UpdatePipe", "PUT", PIPE, 200),
    Route::new("DeletePipe", "DELETE", PIPE, 200),
    Route::new("ListPipes", "GET", "/v1/pipes", 200),
    Route::new("StartPipe", "POST", "/v1/pipes/{Name}/start", 200),
    Route::new("StopPipe", "POST", "/v1/pipes/{Name}/stop", 200),
    Route::new("TagResource", "POST", TAGS, 200),
    Route::new("UntagResource", "DELETE", TAGS, 200),
    Route::new("ListTagsForResource", "GET", TAGS, 200),
];

const PAGE_PIPES: u32 = 100;
/// A change takes effect at once, so a pipe is only ever in the first two.
const CURRENT_STATES: &[&str] = &[
    "RUNNING",
    "STOPPED",
    "CREATING",
    "UPDATING",
    "DELETING",
    "STARTING",
    "STOPPING",
    "CREATE_FAILED",
    "UPDATE_FAILED",
    "START_FAILED",
    "STOP_FAILED",
    "DELETE_FAILED",
    "CREATE_ROLLBACK_FAILED",
    "DELETE_ROLLBACK_FAILED",
    "UPDATE_ROLLBACK_FAILED",
];

type Output = Result<Value, Refusal>;

/// Whether a REST request is for this service.
pub(crate) fn is_addressed(request: &Request) -> bool {
    request.path.starts_with("/v1/pipes") || rest::is_for_tags_of(request, "pipes")
}

pub(crate) fn route(request: &Request) -> Option<&'static Route> {
    ROUTES.iter().find(|route| route.serves(request))
}

pub(crate) async fn handle(context: &Context, request: &Request) -> Result<Response, AwsError> {
    let Some(route) = route(request) else {
        let path = excerpt(&request.path);
        let message = format!("The service 'pipes' has no operation at {} '{path}'.", request.method);
        return Err(AwsError::new(404, "UnknownOperationException", message));
    };
    let (operation, params) = (route.operation, route.params(request, &["tagKeys"]).map_err(translate)?);
    let output = match operation {
        "ListPipes" => Box::pin(list(context, params)).await,
        _ if route.path == TAGS => Box::pin(run_for_tags(operation, context, params)).await,
        _ => Box::pin(run_for_pipe(operation, context, params)).await,
    };
    Ok(route.respond(&output.map_err(translate)?))
}

async fn run_for_pipe(operation: &str, context: &Context, mut params: Params) -> Output {
    let name = params.required("Name")?;
    if !matches!(operation, "CreatePipe" | "UpdatePipe") {
        params.finish()?;
    }
    let changed = match operation {
        "CreatePipe" => context.call(requests::create(name, params)?).await?.pipe,
        "UpdatePipe" => context.call(requests::update(name, params)?).await?.pipe,
        "StartPipe" => context.call(v1::StartPipeRequest { name, ..Default::default() }).await?.pipe,
        "StopPipe" => context.call(v1::StopPipeRequest { name, ..Default::default() }).await?.pipe,
        "DescribePipe" => return describe(context, name).await,
        _ => {
            context.call(v1::DeletePipeRequest { name: name.clone(), ..Default::default() }).await?;
            return Ok(responses::deleted(&context.scope, &name));
        }
    };
    Ok(responses::state(&changed.unwrap_or_default()))
}

async fn describe(context: &Context, name: String) -> Output {
    let found = context.call(v1::DescribePipeRequest { name: name.clone(), allow_stale: false }).await?;
    // The settings are worth returning even without the status.
    let problem = match context.call(v1::GetPipeStatusRequest { name }).await {
        Ok(status) => status.problem,
        Err(refusal) => format!("its status is unknown: {}", refusal.message),
    };
    Ok(responses::described(&found.pipe.unwrap_or_default(), &problem))
}

/// The API filters only by name, so this reads further pages to fill one.
async fn list(context: &Context, mut params: Params) -> Output {
    let (name_prefix, mut page_token) = (params.text_or_empty("NamePrefix")?, params.text_or_empty("NextToken")?);
    let (source, target) = (params.text_or_empty("SourcePrefix")?, params.text_or_empty("TargetPrefix")?);
    let states = [params.choice("DesiredState", requests::STATES)?, params.choice("CurrentState", CURRENT_STATES)?];
    let limit = params.number_in("Limit", 1, PAGE_PIPES)?.unwrap_or(PAGE_PIPES);
    params.finish()?;
    let is_wanted = |pipe: &&v1::Pipe| {
        pipe.source.starts_with(&source)
            && pipe.target.starts_with(&target)
            && states.iter().flatten().all(|state| *state == responses::state_name(pipe))
    };
    let mut pipes = Vec::new();
    for _ in 0..PIPES_LISTING_LIMIT_PAGES {
        let (name_prefix, page_size) = (name_prefix.clone(), limit.saturating_sub(pipes.len() as u32));
        let page =
            context.call(v1::ListPipesRequest { name_prefix, page_size, page_token, ..Default::default() }).await?;
        pipes.extend(page.pipes.iter().filter(is_wanted).map(responses::summary));
        page_token = page.next_page_token;
        if page_token.is_empty() || pipes.len() >= limit as usize {
            break;
        }
    }
    Ok(rest::compact(json!({ "Pipes": pipes, "NextToken": page_token })))
}

async fn run_for_tags(operation: &str, context: &Context, mut params: Params) -> Output {
    let resource_arn = params.required("resourceArn")?;
    match operation {
        "TagResource" => {
            let tags = params.structure("tags")?.into_texts()?;
            params.finish()?;
            context.call(v1::TagResourceRequest { resource_arn, tags, ..Default::default() }).await?;
        }
        "UntagResource" => {
            let tag_keys = params.texts("tagKeys")?;
            params.finish()?;
            context.call(v1::UntagResourceRequest { resource_arn, tag_keys, ..Default::default() }).await?;
        }
        _ => {
            params.finish()?;
            let listed = context.call(v1::ListTagsForResourceRequest { resource_arn, allow_stale: false }).await?;
            return Ok(json!({ "tags": listed.tags }));
        }
    }
    Ok(json!({}))
}

fn translate(refusal: Refusal) -> AwsError {
    let (status, code) = match (refusal.reason, refusal.reason.aws_error()) {
        (Reason::AccessDenied, _) => (403, "AccessDeniedException"),
        (Reason::Unauthenticated | Reason::CredentialsExpired, code) => (403, code),
        (Reason::ResourceNotFound, _) => (404, "NotFoundException"),
        (Reason::LimitExceeded, _) => (402, "ServiceQuotaExceededException"),
        (Reason::ResourceAlreadyExists | Reason::ResourceInUse | Reason::ConcurrentModification, _) => {
            (409, "ConflictException")
        }
        (_, "ThrottlingException") => (429, "ThrottlingException"),
        (_, "InternalException") => (500, "InternalException"),
        _ => (400, "ValidationException"),
    };
    AwsError::new(status, code, refusal.message)
}
