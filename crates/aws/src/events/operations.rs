//! The table of EventBridge operations: the members that each accepts and returns, and the function that runs it.
//!
//! The API's messages have more fields than EventBridge's. Only the members listed here pass, in either direction.

use std::pin::Pin;

use serde_json::{Value, json};

use bascule_api::v1;
use bascule_ingress::signed::ApiRequest;

use super::connections::{self, AUTH_PARAMETERS, AUTH_TYPE};
use super::shape::Shape::{self, Boolean, Enum, Integer, List, Name, Object, Opaque, Text};
use super::shape::{Member, optional, required};
use super::{decode, errors, excerpt, forward, items, put, set, take, targets};
use crate::errors::AwsError;
use crate::service::Context;

type Running<'a> = Pin<Box<dyn Future<Output = Result<Value, AwsError>> + Send + 'a>>;

pub(super) struct Operation {
    pub(super) name: &'static str,
    pub(super) input: &'static [Member],
    pub(super) output: Output,
    pub(super) run: for<'a> fn(&'a Context, Value) -> Running<'a>,
}

type Names = &'static [&'static str];

/// The members of a response.
pub(super) struct Output {
    members: Names,
    /// A list that is returned even if it is empty, and the members of its items.
    list: Option<(&'static str, Names)>,
}

impl Output {
    pub(super) const fn members(members: Names) -> Self {
        Self { members, list: None }
    }

    pub(super) const fn list(members: Names, name: &'static str, item_members: Names) -> Self {
        Self { members, list: Some((name, item_members)) }
    }

    pub(super) const fn page(name: &'static str, item_members: Names) -> Self {
        Self::list(&["NextToken"], name, item_members)
    }

    /// Removes all other members from a response.
    pub(super) fn select(&self, mut response: Value) -> Value {
        let list = self.list.map(|(name, members)| {
            items(&mut response, name).for_each(|item| retain(item, members));
            (name, take(&mut response, name).unwrap_or_else(|| json!([])))
        });
        retain(&mut response, self.members);
        if let Some((name, list)) = list {
            set(&mut response, name, list);
        }
        response
    }
}

fn retain(object: &mut Value, names: Names) {
    if let Some(members) = object.as_object_mut() {
        members.retain(|name, _| names.contains(&name.as_str()));
    }
}

pub(super) fn find(name: &str) -> Result<&'static Operation, AwsError> {
    OPERATIONS
        .iter()
        .chain(super::archives::OPERATIONS)
        .chain(super::replays::OPERATIONS)
        .chain(super::partners::OPERATIONS)
        .find(|operation| operation.name == name)
        .ok_or_else(|| {
            let message = match name {
                "" => "The header X-Amz-Target must name an operation, such as AWSEvents.PutEvents.".to_owned(),
                _ => format!("Bascule has no operation {}. See docs/reference/compatibility.md.", excerpt(name)),
            };
            AwsError::new(400, "UnknownOperationException", message)
        })
}

/// Runs a request that returns a bus. EventBridge's `LogConfig` has no destinations.
async fn forward_bus<Q: ApiRequest>(context: &Context, input: Value) -> Result<Value, AwsError> {
    let mut bus = forward::<Q>(context, input).await?;
    if let Some(log) = bus.get_mut("LogConfig") {
        retain(log, &["Level", "IncludeDetail"]);
    }
    Ok(bus)
}

async fn create_bus(context: &Context, input: Value) -> Result<Value, AwsError> {
    let mut bus = forward_bus::<v1::CreateEventBusRequest>(context, input).await?;
    if let Some(arn) = take(&mut bus, "Arn") {
        set(&mut bus, "EventBusArn", arn);
    }
    Ok(bus)
}

/// The API accepts any white space in a schedule, and its clients may rely on that.
async fn put_rule(context: &Context, input: Value) -> Result<Value, AwsError> {
    let schedule = input["ScheduleExpression"].as_str().unwrap_or_default();
    let is_other_space = |letter: char| letter.is_whitespace() && letter != ' ';
    if schedule.contains(is_other_space) || ["( ", " )", "  "].iter().any(|spacing| schedule.contains(spacing)) {
        let why = "Put one space between its fields, and none next to the parentheses.";
        return Err(errors::invalid("ScheduleExpression", why));
    }
    forward::<v1::PutRuleRequest>(context, input).await
}

/// EventBridge accepts an empty list of tags or keys. The API refuses it, after it has checked the permission.
async fn change_tags<Q: ApiRequest>(context: &Context, input: Value) -> Result<Value, AwsError> {
    let is_empty = |field: &String| input[field].as_array().is_some_and(Vec::is_empty);
    match context.call(decode::<Q>(&input)?).await {
        Err(refusal) if !refusal.metadata.get("field").is_some_and(is_empty) => Err(errors::translate(refusal, &input)),
        _ => Ok(json!({})),
    }
}

pub(super) const ARN: Shape = Text(1, 1600);
const BUS_NAME: Shape = Text(1, 256);
const CONDITION: Shape = Object(&[required("Type", Opaque), required("Key", Opaque), required("Value", Opaque)]);
const HTTP_METHOD: Shape = Enum(&["POST", "GET", "HEAD", "OPTIONS", "PUT", "PATCH", "DELETE"]);
pub(super) const PATTERN: Shape = Text(0, 4096);
const RULE_STATE: Shape = Enum(&["ENABLED", "DISABLED", "ENABLED_WITH_ALL_CLOUDTRAIL_MANAGEMENT_EVENTS"]);
const TAG_KEY: Shape = Text(1, 128);
const TAGS: Shape = List(0, usize::MAX, &Object(&[required("Key", TAG_KEY), required("Value", Text(0, 256))]));

pub(super) const BUS: Member = optional("EventBusName", ARN);
pub(super) const DEAD_LETTER: Member = optional("DeadLetterConfig", Object(&[optional("Arn", ARN)]));
pub(super) const DESCRIPTION: Member = optional("Description", Text(0, 512));
const FORCE: Member = optional("Force", Boolean);
const KMS_KEY: Member = optional("KmsKeyIdentifier", Text(0, 2048));
pub(super) const LIMIT: Member = optional("Limit", Integer(1, 100));
const LOG_CONFIG: Member = optional(
    "LogConfig",
    Object(&[
        optional("Level", Enum(&["OFF", "ERROR", "INFO", "TRACE"])),
        optional("IncludeDetail", Enum(&["NONE", "FULL"])),
    ]),
);
const NAME: Member = required("Name", Name(64));
pub(super) const PREFIX: Member = optional("NamePrefix", Name(64));
const RATE: Member = optional("InvocationRateLimitPerSecond", Integer(1, i32::MAX as i64));
const RESOURCE: Member = required("ResourceARN", ARN);
const RULE: Member = required("Rule", Name(64));
pub(super) const TOKEN: Member = optional("NextToken", Text(1, 2048));

pub(super) const NOTHING: Output = Output::members(&[]);
const CHANGED_CONNECTION: Output =
    Output::members(&["ConnectionArn", "ConnectionState", "CreationTime", "LastModifiedTime", "LastAuthorizedTime"]);
const CHANGED_DESTINATION: Output =
    Output::members(&["ApiDestinationArn", "ApiDestinationState", "CreationTime", "LastModifiedTime"]);
const FAILED_TARGETS: Output =
    Output::list(&["FailedEntryCount"], "FailedEntries", &["TargetId", "ErrorCode", "ErrorMessage"]);

static OPERATIONS: &[Operation] = &[
    Operation {
        name: "PutEvents",
        input: &[required("Entries", List(1, 10, &put::ENTRY))],
        output: Output::list(&["FailedEntryCount"], "Entries", &["EventId", "ErrorCode", "ErrorMessage"]),
        run: |context, input| Box::pin(put::events(context, input)),
    },
    Operation {
        name: "TestEventPattern",
        input: &[required("EventPattern", PATTERN), required("Event", Opaque)],
        output: Output::members(&["Result"]),
        run: |context, input| Box::pin(forward::<v1::TestEventPatternRequest>(context, input)),
    },
    Operation {
        name: "CreateEventBus",
        input: &[
            required("Name", BUS_NAME),
            optional("EventSourceName", BUS_NAME),
            DESCRIPTION,
            KMS_KEY,
            DEAD_LETTER,
            LOG_CONFIG,
            optional("Tags", TAGS),
        ],
        output: Output::members(&["EventBusArn", "Description", "KmsKeyIdentifier", "DeadLetterConfig", "LogConfig"]),
        run: |context, input| Box::pin(create_bus(context, input)),
    },
    Operation {
        name: "DescribeEventBus",
        input: &[optional("Name", ARN)],
        output: Output::members(&[
            "Name",
            "Arn",
            "Description",
            "KmsKeyIdentifier",
            "DeadLetterConfig",
            "LogConfig",
            "Policy",
            "CreationTime",
            "LastModifiedTime",
        ]),
        run: |context, input| Box::pin(forward_bus::<v1::DescribeEventBusRequest>(context, input)),
    },
    Operation {
        name: "UpdateEventBus",
        input: &[optional("Name", BUS_NAME), DESCRIPTION, KMS_KEY, DEAD_LETTER, LOG_CONFIG],
        output: Output::members(&["Name", "Arn", "Description", "KmsKeyIdentifier", "DeadLetterConfig", "LogConfig"]),
        run: |context, input| Box::pin(forward_bus::<v1::UpdateEventBusRequest>(context, input)),
    },
    Operation {
        name: "DeleteEventBus",
        input: &[required("Name", BUS_NAME)],
        output: NOTHING,
        run: |context, input| Box::pin(forward::<v1::DeleteEventBusRequest>(context, input)),
    },
    Operation {
        name: "ListEventBuses",
        input: &[optional("NamePrefix", BUS_NAME), TOKEN, LIMIT],
        output: Output::page("EventBuses", &["Name", "Arn", "Description", "CreationTime", "LastModifiedTime"]),
        run: |context, input| Box::pin(forward::<v1::ListEventBusesRequest>(context, input)),
    },
    Operation {
        name: "PutPermission",
        input: &[
            optional("EventBusName", BUS_NAME),
            optional("Action", Text(1, 64)),
            optional("Principal", Text(1, 12)),
            optional("StatementId", Text(1, 64)),
            optional("Condition", CONDITION),
            optional("Policy", Opaque),
        ],
        output: NOTHING,
        run: |context, input| Box::pin(forward::<v1::PutPermissionRequest>(context, input)),
    },
    Operation {
        name: "RemovePermission",
        input: &[
            optional("EventBusName", BUS_NAME),
            optional("StatementId", Text(1, 64)),
            optional("RemoveAllPermissions", Boolean),
        ],
        output: NOTHING,
        run: |context, input| Box::pin(forward::<v1::RemovePermissionRequest>(context, input)),
    },
    Operation {
        name: "PutRule",
        input: &[
            NAME,
            BUS,
            optional("ScheduleExpression", Text(0, 256)),
            optional("EventPattern", PATTERN),
            optional("State", RULE_STATE),
            DESCRIPTION,
            optional("RoleArn", ARN),
            optional("Tags", TAGS),
        ],
        output: Output::members(&["RuleArn"]),
        run: |context, input| Box::pin(put_rule(context, input)),
    },
    Operation {
        name: "DescribeRule",
        input: &[NAME, BUS],
        output: Output::members(&[
            "Name",
            "Arn",
            "EventBusName",
            "EventPattern",
            "ScheduleExpression",
            "State",
            "Description",
            "RoleArn",
            "CreatedBy",
        ]),
        run: |context, input| Box::pin(forward::<v1::DescribeRuleRequest>(context, input)),
    },
    Operation {
        name: "ListRules",
        input: &[PREFIX, BUS, TOKEN, LIMIT],
        output: Output::page(
            "Rules",
            &["Name", "Arn", "EventBusName", "EventPattern", "ScheduleExpression", "State", "Description", "RoleArn"],
        ),
        run: |context, input| Box::pin(forward::<v1::ListRulesRequest>(context, input)),
    },
    Operation {
        name: "EnableRule",
        input: &[NAME, BUS],
        output: NOTHING,
        run: |context, input| Box::pin(forward::<v1::EnableRuleRequest>(context, input)),
    },
    Operation {
        name: "DisableRule",
        input: &[NAME, BUS],
        output: NOTHING,
        run: |context, input| Box::pin(forward::<v1::DisableRuleRequest>(context, input)),
    },
    Operation {
        name: "DeleteRule",
        input: &[NAME, BUS, FORCE],
        output: NOTHING,
        run: |context, input| Box::pin(forward::<v1::DeleteRuleRequest>(context, input)),
    },
    Operation {
        name: "PutTargets",
        input: &[RULE, BUS, required("Targets", List(1, 100, &targets::TARGET))],
        output: FAILED_TARGETS,
        run: |context, input| Box::pin(targets::put(context, input)),
    },
    Operation {
        name: "RemoveTargets",
        input: &[RULE, BUS, required("Ids", List(1, 100, &Name(64))), FORCE],
        output: FAILED_TARGETS,
        run: |context, input| Box::pin(targets::remove(context, input)),
    },
    Operation {
        name: "ListTargetsByRule",
        input: &[RULE, BUS, TOKEN, LIMIT],
        output: Output::page(
            "Targets",
            &[
                "Id",
                "Arn",
                "RoleArn",
                "Input",
                "InputPath",
                "InputTransformer",
                "HttpParameters",
                "SqsParameters",
                "KinesisParameters",
                "DeadLetterConfig",
                "RetryPolicy",
            ],
        ),
        run: |context, input| Box::pin(targets::list(context, input)),
    },
    Operation {
        name: "ListRuleNamesByTarget",
        input: &[required("TargetArn", ARN), BUS, TOKEN, LIMIT],
        output: Output::page("RuleNames", &[]),
        run: |context, input| Box::pin(forward::<v1::ListRuleNamesByTargetRequest>(context, input)),
    },
    Operation {
        name: "TagResource",
        input: &[RESOURCE, required("Tags", TAGS)],
        output: NOTHING,
        run: |context, input| Box::pin(change_tags::<v1::TagResourceRequest>(context, input)),
    },
    Operation {
        name: "UntagResource",
        input: &[RESOURCE, required("TagKeys", List(0, usize::MAX, &TAG_KEY))],
        output: NOTHING,
        run: |context, input| Box::pin(change_tags::<v1::UntagResourceRequest>(context, input)),
    },
    Operation {
        name: "ListTagsForResource",
        input: &[RESOURCE],
        output: Output::list(&[], "Tags", &["Key", "Value"]),
        run: |context, input| Box::pin(forward::<v1::ListTagsForResourceRequest>(context, input)),
    },
    Operation {
        name: "CreateConnection",
        input: &[
            NAME,
            DESCRIPTION,
            KMS_KEY,
            required("AuthorizationType", AUTH_TYPE),
            required("AuthParameters", AUTH_PARAMETERS),
        ],
        output: Output::members(&["ConnectionArn", "ConnectionState", "CreationTime", "LastModifiedTime"]),
        run: |context, input| Box::pin(connections::create(context, input)),
    },
    Operation {
        name: "DescribeConnection",
        input: &[NAME],
        output: Output::members(&[
            "Name",
            "ConnectionArn",
            "ConnectionState",
            "StateReason",
            "Description",
            "AuthorizationType",
            "AuthParameters",
            "KmsKeyIdentifier",
            "CreationTime",
            "LastModifiedTime",
            "LastAuthorizedTime",
        ]),
        run: |context, input| Box::pin(connections::describe(context, input)),
    },
    Operation {
        name: "UpdateConnection",
        input: &[
            NAME,
            DESCRIPTION,
            KMS_KEY,
            optional("AuthorizationType", AUTH_TYPE),
            optional("AuthParameters", AUTH_PARAMETERS),
        ],
        output: CHANGED_CONNECTION,
        run: |context, input| Box::pin(connections::update(context, input)),
    },
    Operation {
        name: "DeauthorizeConnection",
        input: &[NAME],
        output: CHANGED_CONNECTION,
        run: |context, input| Box::pin(forward::<v1::DeauthorizeConnectionRequest>(context, input)),
    },
    Operation {
        name: "DeleteConnection",
        input: &[NAME],
        output: CHANGED_CONNECTION,
        run: |context, input| Box::pin(connections::delete(context, input)),
    },
    Operation {
        name: "ListConnections",
        input: &[PREFIX, optional("ConnectionState", Opaque), TOKEN, LIMIT],
        output: Output::page(
            "Connections",
            &[
                "Name",
                "ConnectionArn",
                "ConnectionState",
                "StateReason",
                "AuthorizationType",
                "CreationTime",
                "LastModifiedTime",
                "LastAuthorizedTime",
            ],
        ),
        run: |context, input| Box::pin(connections::list(context, input)),
    },
    Operation {
        name: "CreateApiDestination",
        input: &[
            NAME,
            DESCRIPTION,
            required("ConnectionArn", ARN),
            required("InvocationEndpoint", Opaque),
            required("HttpMethod", HTTP_METHOD),
            RATE,
        ],
        output: CHANGED_DESTINATION,
        run: |context, input| Box::pin(forward::<v1::CreateApiDestinationRequest>(context, input)),
    },
    Operation {
        name: "DescribeApiDestination",
        input: &[NAME],
        output: Output::members(&[
            "Name",
            "ApiDestinationArn",
            "ApiDestinationState",
            "Description",
            "ConnectionArn",
            "InvocationEndpoint",
            "HttpMethod",
            "InvocationRateLimitPerSecond",
            "CreationTime",
            "LastModifiedTime",
        ]),
        run: |context, input| Box::pin(forward::<v1::DescribeApiDestinationRequest>(context, input)),
    },
    Operation {
        name: "UpdateApiDestination",
        input: &[
            NAME,
            DESCRIPTION,
            optional("ConnectionArn", ARN),
            optional("InvocationEndpoint", Opaque),
            optional("HttpMethod", HTTP_METHOD),
            RATE,
        ],
        output: CHANGED_DESTINATION,
        run: |context, input| Box::pin(forward::<v1::UpdateApiDestinationRequest>(context, input)),
    },
    Operation {
        name: "DeleteApiDestination",
        input: &[NAME],
        output: NOTHING,
        run: |context, input| Box::pin(forward::<v1::DeleteApiDestinationRequest>(context, input)),
    },
    Operation {
        name: "ListApiDestinations",
        input: &[PREFIX, optional("ConnectionArn", ARN), TOKEN, LIMIT],
        output: Output::page(
            "ApiDestinations",
            &[
                "Name",
                "ApiDestinationArn",
                "ApiDestinationState",
                "ConnectionArn",
                "InvocationEndpoint",
                "HttpMethod",
                "InvocationRateLimitPerSecond",
                "CreationTime",
                "LastModifiedTime",
            ],
        ),
        run: |context, input| Box::pin(forward::<v1::ListApiDestinationsRequest>(context, input)),
    },
];
