//! An AWS resource on its way from an input file to the folder.

use std::path::PathBuf;

use serde_json::{Map, Value, json};

use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::Problem;

pub const ARCHIVE: &str = "AWS::Events::Archive";
pub const BUS: &str = "AWS::Events::EventBus";
pub const BUS_POLICY: &str = "AWS::Events::EventBusPolicy";
pub const LOG_POLICY: &str = "AWS::Logs::ResourcePolicy";
pub const LOG_SOURCE: &str = "AWS::Logs::DeliverySource";
pub const LOG_DESTINATION: &str = "AWS::Logs::DeliveryDestination";
pub const LOG_DELIVERY: &str = "AWS::Logs::Delivery";
pub const RULE: &str = "AWS::Events::Rule";
pub const CONNECTION: &str = "AWS::Events::Connection";
pub const DESTINATION: &str = "AWS::Events::ApiDestination";
pub const REGISTRY: &str = "AWS::EventSchemas::Registry";
pub const REGISTRY_POLICY: &str = "AWS::EventSchemas::RegistryPolicy";
pub const SCHEMA: &str = "AWS::EventSchemas::Schema";
pub const DISCOVERER: &str = "AWS::EventSchemas::Discoverer";
pub const SCHEDULE: &str = "AWS::Scheduler::Schedule";
pub const SCHEDULE_GROUP: &str = "AWS::Scheduler::ScheduleGroup";
pub const PIPE: &str = "AWS::Pipes::Pipe";
pub const MAPPING: &str = "AWS::Lambda::EventSourceMapping";
pub const QUEUE: &str = "AWS::SQS::Queue";
pub const QUEUE_POLICY: &str = "AWS::SQS::QueuePolicy";
pub const QUEUE_INLINE_POLICY: &str = "AWS::SQS::QueueInlinePolicy";
pub const ROLE: &str = "AWS::IAM::Role";
pub const ROLE_POLICY: &str = "AWS::IAM::RolePolicy";
pub const INLINE_POLICY: &str = "AWS::IAM::Policy";
pub const MANAGED_POLICY: &str = "AWS::IAM::ManagedPolicy";
pub const LOG_GROUP: &str = "AWS::Logs::LogGroup";

/// The property that holds the name, for the supported types that have an ARN.
pub fn name_property(kind: &str) -> Option<&'static str> {
    match kind {
        BUS | RULE | CONNECTION | DESTINATION => Some("Name"),
        LOG_SOURCE | LOG_DESTINATION => Some("Name"),
        LOG_POLICY => Some("PolicyName"),
        LOG_DELIVERY => Some("DeliveryId"),
        SCHEDULE | SCHEDULE_GROUP => Some("Name"),
        PIPE => Some("Name"),
        MAPPING => Some("UUID"),
        ARCHIVE => Some("ArchiveName"),
        REGISTRY => Some("RegistryName"),
        SCHEMA => Some("SchemaName"),
        QUEUE => Some("QueueName"),
        ROLE => Some("RoleName"),
        MANAGED_POLICY => Some("ManagedPolicyName"),
        LOG_GROUP => Some("LogGroupName"),
        _ => None,
    }
}

/// A type of resource that stays in AWS, and whose ARN follows from its name.
pub struct OutsideType {
    /// The property that holds the name.
    pub name_property: &'static str,
    /// The service in its ARN.
    pub service: &'static str,
    /// What comes before the name in its ARN.
    pub prefix: &'static str,
    /// Whether `Ref` gives the ARN, and not the name.
    pub ref_is_arn: bool,
}

/// Looks up such a type that can be a target.
pub fn outside_type(kind: &str) -> Option<OutsideType> {
    let (name_property, service, prefix, ref_is_arn) = match kind {
        "AWS::Lambda::Function" | "AWS::Serverless::Function" => ("FunctionName", "lambda", "function:", false),
        "AWS::StepFunctions::StateMachine" => ("StateMachineName", "states", "stateMachine:", true),
        "AWS::Serverless::StateMachine" => ("Name", "states", "stateMachine:", true),
        "AWS::SNS::Topic" => ("TopicName", "sns", "", true),
        "AWS::Kinesis::Stream" => ("Name", "kinesis", "stream/", false),
        _ => return None,
    };
    Some(OutsideType { name_property, service, prefix, ref_is_arn })
}

/// Looks up such a type that is no target, but that patterns, inputs and policies often name.
pub fn named_type(kind: &str) -> Option<OutsideType> {
    let (name_property, service, prefix) = match kind {
        "AWS::S3::Bucket" => ("BucketName", "s3", ""),
        "AWS::DynamoDB::Table" | "AWS::Serverless::SimpleTable" => ("TableName", "dynamodb", "table/"),
        "AWS::ECS::Cluster" => ("ClusterName", "ecs", "cluster/"),
        "AWS::KinesisFirehose::DeliveryStream" => ("DeliveryStreamName", "firehose", "deliverystream/"),
        "AWS::CodeBuild::Project" => ("Name", "codebuild", "project/"),
        "AWS::CloudWatch::Alarm" => ("AlarmName", "cloudwatch", "alarm:"),
        _ => return None,
    };
    Some(OutsideType { name_property, service, prefix, ref_is_arn: false })
}

/// The name of a bus that is given by name or by ARN.
pub fn bus_name(name_or_arn: &str) -> &str {
    name_or_arn.split_once(":event-bus/").map_or(name_or_arn, |(_, name)| name)
}

/// The name at the end of an ARN or a queue URL.
pub fn last_segment(text: &str) -> &str {
    text.rsplit([':', '/']).next().unwrap_or(text)
}

/// A line of an input file.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceLine {
    /// The file.
    pub path: PathBuf,
    /// Counted from 1.
    pub line: u64,
}

impl SourceLine {
    /// An error at this line.
    pub fn error(&self, text: impl Into<String>) -> Error {
        Problem::new(self.line, text).in_file(&self.path, "nothing was written; correct this and import again")
    }
}

/// A resource with CloudFormation's type and property names.
#[derive(Debug, Clone)]
pub struct AwsResource {
    pub kind: String,
    /// Its logical ID in a template, otherwise its name.
    pub id: String,
    pub origin: SourceLine,
    pub properties: Value,
    /// The name that the import chose, if the template leaves it to CloudFormation.
    pub generated_name: Option<String>,
}

/// Why a value or resource cannot be imported.
#[derive(Debug, Clone)]
pub enum Obstacle {
    /// Bascule has no equivalent. The import reports it and continues.
    Unsupported(String),
    /// The input is wrong or incomplete. The import stops.
    Invalid(String),
}

pub type Converted<T> = Result<T, Obstacle>;

const UNSUPPORTED: &str = "Fn::Unsupported";
const INVALID: &str = "Fn::Invalid";

impl Obstacle {
    /// A placeholder for a value that could not be computed. It fails only when it is used, so secrets and unsupported
    /// properties need no values.
    pub fn into_placeholder(self) -> Value {
        match self {
            Self::Unsupported(reason) => json!({ UNSUPPORTED: reason }),
            Self::Invalid(reason) => json!({ INVALID: reason }),
        }
    }

    /// Makes it stop the import, for a value that is not safe to leave out.
    pub fn fatal(self) -> Self {
        let (Self::Unsupported(reason) | Self::Invalid(reason)) = self;
        Self::Invalid(reason)
    }
}

pub fn invalid<T>(reason: impl Into<String>) -> Converted<T> {
    Err(Obstacle::Invalid(reason.into()))
}

pub fn unsupported<T>(reason: impl Into<String>) -> Converted<T> {
    Err(Obstacle::Unsupported(reason.into()))
}

fn check_placeholder(value: &Value) -> Converted<()> {
    value[UNSUPPORTED].as_str().map_or(Ok(()), unsupported)?;
    value[INVALID].as_str().map_or(Ok(()), invalid)
}

/// Fails if the value contains a placeholder.
pub fn check_resolved(value: &Value) -> Converted<()> {
    check_placeholder(value)?;
    match value {
        Value::Array(items) => items.iter().try_for_each(check_resolved),
        Value::Object(entries) => entries.values().try_for_each(check_resolved),
        _ => Ok(()),
    }
}

/// A scalar as text. `what` names it in the error.
pub fn to_text(what: &str, value: &Value) -> Converted<String> {
    check_placeholder(value)?;
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        Value::Null => invalid(format!("`{what}` is missing")),
        _ => invalid(format!("`{what}` must be text, not a list or mapping")),
    }
}

/// The meaning of a word that is a boolean in YAML 1.1, which CloudFormation uses.
pub fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => Some(true),
        "false" | "no" | "off" => Some(false),
        _ => None,
    }
}

/// The items of a list. Any other value counts as a list of one, as in policies.
pub fn to_list(value: Value) -> Converted<Vec<Value>> {
    check_placeholder(&value)?;
    Ok(match value {
        Value::Null => Vec::new(),
        Value::Array(items) => items,
        single => vec![single],
    })
}

/// The properties that have not been converted yet. Those that remain at the end are reported.
#[derive(Debug, Default)]
pub struct Properties(pub Map<String, Value>);

impl Properties {
    /// Reads a mapping, or JSON text that holds one. `what` names it in the error.
    pub fn new(what: &str, value: Value) -> Converted<Self> {
        check_placeholder(&value)?;
        match value {
            Value::Null => Ok(Self::default()),
            Value::Object(entries) => Ok(Self(entries)),
            Value::String(text) => serde_json::from_str(&text).map(Self).or_else(|_| {
                let problem = bascule_cli_io::inputs::json::object_problem(&text).unwrap_or_default();
                invalid(format!("`{what}` must be a mapping or a JSON object: {problem}"))
            }),
            _ => invalid(format!("`{what}` must be a mapping")),
        }
    }

    /// Removes a property. Empty text counts as absent.
    pub fn take(&mut self, key: &str) -> Value {
        self.0.remove(key).filter(|value| value != "").unwrap_or_default()
    }

    pub fn required(&mut self, key: &str) -> Converted<String> {
        to_text(key, &self.take(key))
    }

    pub fn optional(&mut self, key: &str) -> Converted<Option<String>> {
        Some(self.take(key)).filter(|value| !value.is_null()).map(|value| to_text(key, &value)).transpose()
    }

    pub fn flag(&mut self, key: &str) -> Converted<Option<bool>> {
        let read = |text: String| boolean(&text).map_or_else(|| invalid(format!("`{key}` must be true or false")), Ok);
        self.optional(key)?.map(read).transpose()
    }

    pub fn texts(&mut self, key: &str) -> Converted<Vec<String>> {
        to_list(self.take(key))?.iter().map(|item| to_text(key, item)).collect()
    }

    pub fn nested(&mut self, key: &str) -> Converted<Option<Self>> {
        Ok(Some(Self::new(key, self.take(key))?).filter(|it| !it.0.is_empty()))
    }

    /// Moves properties into a new object, unchanged.
    pub fn extract(&mut self, keys: &[&str]) -> Value {
        Value::Object(keys.iter().map(|key| ((*key).to_owned(), self.take(key))).collect())
    }
}
