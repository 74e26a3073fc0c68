//! Resolves the names that a template refers to: parameters, resources, their attributes, and exports.

use serde_json::{Value, json};

use bascule_cli_io::inputs::yaml::Node;
use bascule_cli_io::limits::{IMPORT_ARCHIVE_NAME_MAX_BYTES, IMPORT_NAME_MAX_BYTES};

use crate::import::resource::{
    ARCHIVE, BUS, CONNECTION, Converted, DESTINATION, LOG_DESTINATION, LOG_GROUP, LOG_SOURCE, MANAGED_POLICY, PIPE,
    QUEUE, REGISTRY, ROLE, RULE, SCHEDULE, SCHEDULE_GROUP, SCHEMA, boolean, bus_name, invalid, last_segment,
    name_property, to_text, unsupported,
};
use crate::import::template::TemplateEvaluator;

pub(super) fn hash(name: &str) -> u32 {
    name.bytes().fold(0_u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()))
}

/// Replaces the end of a long name with a hash, so that different names stay different.
pub(super) fn shortened(name: &str, max_bytes: usize) -> String {
    match name.len() <= max_bytes {
        true => name.to_owned(),
        false => format!("{}{:08X}", &name[..name.floor_char_boundary(max_bytes - 8)], hash(name)),
    }
}

impl<'a> TemplateEvaluator<'a> {
    pub(super) fn entry(self, section: &str, name: &str) -> Option<&'a Node> {
        self.template.node.get(section)?.get(name)
    }

    fn missing(self, what: &str, name: &str) -> Converted<String> {
        self.lacks(&format!("the {what} `{name}` has no value; give it with"), &format!("--parameter '{name}=VALUE'"))
    }

    /// The value from the command line.
    fn supplied(self, name: &str) -> Converted<Option<&'a str>> {
        let Some(value) = self.deployment.options.parameters.get(name) else { return Ok(None) };
        self.deployment.used_parameters.borrow_mut().insert(name.to_owned());
        self.charge(value.len()).map(|()| Some(value.as_str()))
    }

    /// CDK names each template after its stack.
    pub(super) fn stack_name(self) -> Option<&'a str> {
        let from_file = || self.template.path.file_name()?.to_str()?.strip_suffix(".template.json")?.split('.').next();
        self.deployment.options.stack_name.as_deref().or_else(from_file)
    }

    /// The name that the resource has in AWS if its stack is listed, or else one that is the same in every import.
    pub(super) fn generated_name(self, id: &str) -> String {
        if let Ok(Some(deployed)) = self.deployed(id) {
            // The ID of a rule can start with its bus. Only the name of a log group can have a slash.
            let name = deployed.physical_id.rsplit('|').next().unwrap_or_default();
            return if deployed.kind == LOG_GROUP { name } else { last_segment(name) }.to_owned();
        }
        let name = self.stack_name().map_or_else(|| id.to_owned(), |stack| format!("{stack}-{id}"));
        let kind = self.entry("Resources", id).and_then(|resource| resource.get("Type")).and_then(Node::scalar);
        let max_bytes = if kind == Some(ARCHIVE) { IMPORT_ARCHIVE_NAME_MAX_BYTES } else { IMPORT_NAME_MAX_BYTES };
        let fifo = self.entry("Resources", id).and_then(|resource| resource.get("Properties")?.get("FifoQueue"));
        let is_fifo = fifo.and_then(|node| boolean(&to_text("FifoQueue", &self.lazy(node)).ok()?)) == Some(true);
        let suffix = if is_fifo { ".fifo" } else { "" };
        shortened(&name, max_bytes) + suffix
    }

    /// The value of `Name` or `Name.Attribute`.
    pub(super) fn reference(self, name: &str) -> Converted<Value> {
        if let Some(parameter) = self.entry("Parameters", name) {
            return self.parameter(parameter);
        }
        if let Some(value) = self.supplied(name)? {
            return Ok(json!(value));
        }
        let relocation = self.deployment.relocation;
        match name {
            "AWS::NoValue" => Ok(Value::Null),
            "AWS::AccountId" => Ok(json!(relocation.source_account)),
            "AWS::Region" => Ok(json!(relocation.source_region)),
            "AWS::Partition" => Ok(json!(relocation.destination.partition())),
            "AWS::URLSuffix" => Ok(json!("amazonaws.com")),
            "AWS::StackName" => match self.stack_name() {
                Some(name) => Ok(json!(name)),
                None => self.lacks("it uses the stack's name; give it with", "--stack-name NAME").map(Value::String),
            },
            _ if name.starts_with("AWS::") => self.missing("pseudo parameter", name).map(Value::String),
            _ => self.attribute(name).map(Value::String),
        }
    }

    fn parameter(self, parameter: &Node) -> Converted<Value> {
        let name = &parameter.key;
        let field = |key| parameter.get(key).and_then(Node::scalar);
        let kind = field("Type").unwrap_or_default();
        let missing = |what| self.missing(what, name).map(Value::String);
        let value = match (self.supplied(name)?, field("Default")) {
            (Some(value), _) => value,
            // These defaults are a path in Parameter Store, or a secret.
            _ if kind.starts_with("AWS::SSM::Parameter::Value") => return missing("Parameter Store parameter"),
            _ if field("NoEcho").and_then(boolean) == Some(true) => return missing("NoEcho parameter"),
            (None, Some(value)) => value,
            (None, None) => return missing("parameter"),
        };
        self.charge(value.len())?;
        let is_list = kind.contains("List");
        let items = if is_list { self.split(value, ",")?.into_iter().map(str::trim).collect() } else { vec![value] };
        let allowed: Vec<_> = parameter.items("AllowedValues").iter().filter_map(Node::scalar).collect();
        if !allowed.is_empty() && !items.iter().all(|item| allowed.contains(item)) {
            return invalid(format!("the parameter `{name}` must be one of: {}", allowed.join(", ")));
        }
        // YAML reads an unquoted `True` as a boolean, which conditions compare as `true`.
        let is_boolean = |it: &Node| it.scalar() == Some(value) && it.read::<bool>().is_ok();
        if parameter.get("Default").into_iter().chain(parameter.items("AllowedValues")).any(is_boolean) && !is_list {
            return Ok(json!(value.to_lowercase()));
        }
        Ok(if is_list { json!(items) } else { json!(value) })
    }

    fn unknown_attribute(self, path: &str, attribute: &str, kind: &str) -> Converted<String> {
        let mut problem = format!("`{path}` ({kind}) exists only in AWS; --parameter '{path}=VALUE' replaces it");
        if matches!(attribute, "Ref" | "Arn") && !self.deployment.options.invents_arns {
            problem += ". Or add the output of `aws cloudformation describe-stack-resources`, or for the emulator \
                        --invent-arns";
        }
        unsupported(problem)
    }

    fn attribute(self, path: &str) -> Converted<String> {
        let (id, attribute) = path.split_once('.').unwrap_or((path, "Ref"));
        let unknown = |kind: &str| self.unknown_attribute(path, attribute, kind);
        let Some(resource) = self.entry("Resources", id) else {
            return match self.is_sam_generated(id) {
                true => self.outside_attribute(id, "", attribute)?.map_or_else(|| unknown("generated by SAM"), Ok),
                false => invalid(format!("`{id}` is neither a parameter nor a resource of the template")),
            };
        };
        let kind = resource.get("Type").and_then(Node::scalar).unwrap_or_default();
        let Some(name_key) = name_property(kind) else {
            if attribute == "Alias" && kind == "AWS::Serverless::Function" {
                return to_text(path, &self.sam_target(id)?);
            }
            return self.outside_attribute(id, kind, attribute)?.map_or_else(|| unknown(kind), Ok);
        };
        if !self.is_enabled(resource)? {
            return invalid(format!("it refers to `{id}`, whose condition is false"));
        }
        let property = |key: &str, default: &str| match resource
            .get("Properties")
            .and_then(|it| it.get(key))
            .map(|it| self.lazy(it))
        {
            None | Some(Value::Null) => Ok(default.to_owned()),
            Some(value) => to_text(key, &value),
        };
        let name = property(name_key, &self.generated_name(id))?;
        let relocation = self.deployment.relocation;
        let (partition, region, account) =
            (relocation.destination.partition(), &relocation.source_region, &relocation.source_account);
        let arn = |service: &str, prefix: &str| format!("arn:{partition}:{service}:{region}:{account}:{prefix}{name}");
        let iam_arn =
            |noun: &str| property("Path", "/").map(|path| format!("arn:{partition}:iam::{account}:{noun}{path}{name}"));
        Ok(match (kind, attribute) {
            (BUS, "Arn") => arn("events", "event-bus/"),
            (RULE, "Arn" | "Ref") => match (bus_name(&property("EventBusName", "default")?), attribute) {
                ("default", "Arn") => arn("events", "rule/"),
                (bus, "Arn") => arn("events", &format!("rule/{bus}/")),
                ("default", _) => name,
                (bus, _) => format!("{bus}|{name}"),
            },
            (CONNECTION, "Arn" | "ArnForPolicy") => arn("events", "connection/"),
            (DESTINATION, "Arn" | "ArnForPolicy") => arn("events", "api-destination/"),
            (ARCHIVE, "Arn") => arn("events", "archive/"),
            (REGISTRY, "Ref" | "RegistryArn") => arn("schemas", "registry/"),
            (SCHEMA, "Ref" | "SchemaArn") => {
                arn("schemas", &format!("schema/{}/", last_segment(&property("RegistryName", "")?)))
            }
            (SCHEDULE, "Arn") => {
                arn("scheduler", &format!("schedule/{}/", last_segment(&property("GroupName", "default")?)))
            }
            (SCHEDULE_GROUP, "Arn") => arn("scheduler", "schedule-group/"),
            (PIPE, "Arn") => arn("pipes", "pipe/"),
            (QUEUE, "Arn") => arn("sqs", ""),
            (QUEUE, "Ref" | "QueueUrl") => format!("https://sqs.{region}.amazonaws.com/{account}/{name}"),
            (LOG_GROUP, "Arn") => arn("logs", "log-group:") + ":*",
            (LOG_SOURCE, "Arn") => arn("logs", "delivery-source:"),
            (LOG_DESTINATION, "Arn") => arn("logs", "delivery-destination:"),
            (ROLE, "Arn") => iam_arn("role")?,
            (MANAGED_POLICY, "Ref" | "PolicyArn") => iam_arn("policy")?,
            _ if attribute == "Ref" || attribute == name_key => name,
            _ => return unknown(kind),
        })
    }

    pub(super) fn import_value(self, name: &str) -> Converted<Value> {
        match (self.supplied(name)?, self.deployment.exports.get(name)) {
            (Some(value), _) => Ok(json!(value)),
            (None, Some(&(template, node))) => Self { template, ..self }.value(node),
            (None, None) => {
                let problem = format!("no template exports `{name}`; add that template, or give");
                self.lacks(&problem, &format!("--parameter '{name}=VALUE'")).map(Value::String)
            }
        }
    }

    /// The value of `{{resolve:NAME}}`.
    pub(super) fn dynamic_reference(self, name: &str) -> Converted<String> {
        self.supplied(name)?.map_or_else(|| self.missing("dynamic reference", name), |value| Ok(value.to_owned()))
    }
}
