//! EventBridge's schema registry, the service `schemas`, in its REST protocol.
//!
//! There is no registry `aws.events`. `Type` also takes `JSONSchema2020-12`. Compatibility modes and validators are set
//! over gRPC, and `UpdateSchema` obeys them. The operations on resource policies need a `RegistryName`.
//! `DeleteRegistry` refuses a registry that still has schemas.
//!
//! In: an authenticated request for a path under `/v1/` or `/tags/`.
//! Out: a JSON response with the members of the service model, or an error.
//! Never: decides permissions, or generates code bindings.

mod discoverers;
mod registries;
mod versions;

use serde_json::{Value, json};

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1;

use crate::errors::AwsError;
use crate::query::{Params, excerpt};
use crate::rest::Route;
use crate::service::{Context, Request, Response};

/// A larger `Limit` gives pages of this size.
const PAGE_LIMIT_ITEMS: u32 = 100;

const REGISTRY: &str = "/v1/registries/name/{RegistryName}";
const SCHEMA: &str = "/v1/registries/name/{RegistryName}/schemas/name/{SchemaName}";
const VERSIONS: &str = "/v1/registries/name/{RegistryName}/schemas/name/{SchemaName}/versions";
const VERSION: &str = "/v1/registries/name/{RegistryName}/schemas/name/{SchemaName}/version/{SchemaVersion}";
const EXPORT: &str = "/v1/registries/name/{RegistryName}/schemas/name/{SchemaName}/export";
const DISCOVERER: &str = "/v1/discoverers/id/{DiscovererId}";
const TAGS: &str = "/tags/{ResourceArn}";

const ROUTES: &[Route] = &[
    Route::new("CreateRegistry", "POST", REGISTRY, 201),
    Route::new("DescribeRegistry", "GET", REGISTRY, 200),
    Route::new("UpdateRegistry", "PUT", REGISTRY, 200),
    Route::new("DeleteRegistry", "DELETE", REGISTRY, 204),
    Route::new("ListRegistries", "GET", "/v1/registries", 200),
    Route::new("PutResourcePolicy", "PUT", "/v1/policy", 200),
    Route::new("GetResourcePolicy", "GET", "/v1/policy", 200),
    Route::new("DeleteResourcePolicy", "DELETE", "/v1/policy", 204),
    Route::new("CreateSchema", "POST", SCHEMA, 201),
    Route::new("DescribeSchema", "GET", SCHEMA, 200),
    Route::new("UpdateSchema", "PUT", SCHEMA, 200),
    Route::new("DeleteSchema", "DELETE", SCHEMA, 204),
    Route::new("ExportSchema", "GET", EXPORT, 200),
    Route::new("ListSchemas", "GET", "/v1/registries/name/{RegistryName}/schemas", 200),
    Route::new("SearchSchemas", "GET", "/v1/registries/name/{RegistryName}/schemas/search", 200),
    Route::new("ListSchemaVersions", "GET", VERSIONS, 200),
    Route::new("DeleteSchemaVersion", "DELETE", VERSION, 204),
    Route::new("CreateDiscoverer", "POST", "/v1/discoverers", 201),
    Route::new("DescribeDiscoverer", "GET", DISCOVERER, 200),
    Route::new("UpdateDiscoverer", "PUT", DISCOVERER, 200),
    Route::new("DeleteDiscoverer", "DELETE", DISCOVERER, 204),
    Route::new("ListDiscoverers", "GET", "/v1/discoverers", 200),
    Route::new("StartDiscoverer", "POST", "/v1/discoverers/id/{DiscovererId}/start", 200),
    Route::new("StopDiscoverer", "POST", "/v1/discoverers/id/{DiscovererId}/stop", 200),
    Route::new("GetDiscoveredSchema", "POST", "/v1/discover", 200),
    Route::new("TagResource", "POST", TAGS, 204),
    Route::new("UntagResource", "DELETE", TAGS, 204),
    Route::new("ListTagsForResource", "GET", TAGS, 200),
];

type Output = Result<Value, Refusal>;

struct Call<'a> {
    context: &'a Context,
    params: Params,
}

impl Call<'_> {
    /// Takes a required parameter, and rejects any other that has not been taken.
    fn finish_with(&mut self, name: &str) -> Result<String, Refusal> {
        let value = self.params.required(name)?;
        self.params.finish()?;
        Ok(value)
    }

    /// Takes the size and the token of a page.
    fn page(&mut self) -> Result<(u32, String), Refusal> {
        let size = self.params.number("limit")?.unwrap_or_default().min(PAGE_LIMIT_ITEMS);
        Ok((size, self.params.text_or_empty("nextToken")?))
    }
}

pub(crate) fn route(request: &Request) -> Option<&'static Route> {
    ROUTES.iter().find(|route| route.serves(request))
}

pub(crate) async fn handle(context: &Context, request: &Request) -> Result<Response, AwsError> {
    let Some(route) = route(request) else {
        let message = format!(
            "The service 'schemas' has no operation at {} '{}'. Bascule does not generate code bindings. See \
             docs/reference/compatibility.md.",
            request.method,
            excerpt(&request.path)
        );
        return Err(AwsError::new(404, "UnknownOperationException", message));
    };
    let context = &context.named("schemas", route.operation);
    let output = async { run(route.operation, Call { context, params: route.params(request, &["tagKeys"])? }).await };
    Ok(route.respond(&output.await.map_err(|refusal| translate(route.operation, refusal))?))
}

async fn run(operation: &str, call: Call<'_>) -> Output {
    match operation {
        "CreateRegistry" => registries::create(call).await,
        "DescribeRegistry" => registries::describe(call).await,
        "UpdateRegistry" => registries::update(call).await,
        "DeleteRegistry" => registries::delete(call).await,
        "ListRegistries" => registries::list(call).await,
        "PutResourcePolicy" => registries::put_policy(call).await,
        "GetResourcePolicy" => registries::get_policy(call).await,
        "DeleteResourcePolicy" => registries::delete_policy(call).await,
        "CreateSchema" => versions::create(call).await,
        "DescribeSchema" => versions::describe(call).await,
        "UpdateSchema" => versions::update(call).await,
        "DeleteSchema" => versions::delete(call).await,
        "ExportSchema" => versions::export(call).await,
        "ListSchemas" => versions::list_schemas(call).await,
        "SearchSchemas" => versions::search(call).await,
        "ListSchemaVersions" => versions::list(call).await,
        "DeleteSchemaVersion" => versions::delete_one(call).await,
        "CreateDiscoverer" => discoverers::create(call).await,
        "DescribeDiscoverer" => discoverers::describe(call).await,
        "UpdateDiscoverer" => discoverers::update(call).await,
        "DeleteDiscoverer" => discoverers::delete(call).await,
        "ListDiscoverers" => discoverers::list(call).await,
        "StartDiscoverer" => discoverers::start(call).await,
        "StopDiscoverer" => discoverers::stop(call).await,
        "GetDiscoveredSchema" => discoverers::infer(call).await,
        "TagResource" => add_tags(call).await,
        "UntagResource" => remove_tags(call).await,
        "ListTagsForResource" => list_tags(call).await,
        other => Err(Refusal::new(Reason::OperationUnknown, format!("The operation {other} is not supported."))),
    }
}

async fn add_tags(mut call: Call<'_>) -> Output {
    let tags = call.params.structure("tags")?.into_texts()?;
    let resource_arn = call.finish_with("ResourceArn")?;
    call.context.call(v1::TagResourceRequest { resource_arn, tags, ..Default::default() }).await?;
    Ok(Value::Null)
}

async fn remove_tags(mut call: Call<'_>) -> Output {
    let tag_keys = call.params.texts("tagKeys")?;
    let resource_arn = call.finish_with("ResourceArn")?;
    call.context.call(v1::UntagResourceRequest { resource_arn, tag_keys, ..Default::default() }).await?;
    Ok(Value::Null)
}

async fn list_tags(mut call: Call<'_>) -> Output {
    let request = v1::ListTagsForResourceRequest { resource_arn: call.finish_with("ResourceArn")?, allow_stale: false };
    Ok(json!({ "tags": call.context.call(request).await?.tags }))
}

/// Adds a member unless its text is empty.
fn with(mut object: Value, name: &str, text: String) -> Value {
    if !text.is_empty() {
        object[name] = text.into();
    }
    object
}

fn page(name: &str, items: impl Iterator<Item = Value>, next_token: String) -> Value {
    with(json!({ name: items.collect::<Vec<_>>() }), "NextToken", next_token)
}

fn translate(operation: &str, refusal: Refusal) -> AwsError {
    let (status, code) = match (refusal.reason, refusal.reason.aws_error()) {
        (Reason::AccessDenied, _) => (403, "ForbiddenException"),
        (Reason::Unauthenticated | Reason::CredentialsExpired, _) => (401, "UnauthorizedException"),
        (Reason::ResourceNotFound, _) => (404, "NotFoundException"),
        (Reason::InvalidState, _) if operation == "PutResourcePolicy" => (412, "PreconditionFailedException"),
        (Reason::ResourceAlreadyExists | Reason::InvalidState | Reason::ConcurrentModification, _) => {
            (409, "ConflictException")
        }
        (_, "ThrottlingException") => (429, "TooManyRequestsException"),
        (_, "InternalException") => (500, "InternalServerErrorException"),
        _ => (400, "BadRequestException"),
    };
    AwsError::new(status, code, refusal.message)
}
