//! Expands the event sources of SAM functions and state machines into rules, schedules and event source mappings.

use serde_json::{Value, json};

use bascule_cli_io::inputs::yaml::Node;

use crate::import::resource::{AwsResource, Converted, MAPPING, Obstacle, Properties, QUEUE, ROLE, RULE, SCHEDULE};
use crate::import::template::TemplateEvaluator;

impl TemplateEvaluator<'_> {
    /// Whether SAM may add a resource with this logical ID, such as the role of a function.
    pub(super) fn is_sam_generated(self, id: &str) -> bool {
        let is_sam = |it: &&Node| {
            it.get("Type").and_then(Node::scalar).is_some_and(|kind| kind.starts_with("AWS::Serverless::"))
        };
        self.template
            .node
            .items("Resources")
            .iter()
            .filter(is_sam)
            .any(|it| id.starts_with(&it.key) || id.starts_with("Serverless"))
    }

    /// SAM sends the events of a function with `AutoPublishAlias` to that alias.
    pub(super) fn sam_target(self, function: &str) -> Converted<Value> {
        let arn = self.reference(&format!("{function}.Arn"))?;
        let alias = self.entry("Resources", function).and_then(|it| it.get("Properties")?.get("AutoPublishAlias"));
        let alias = alias.or_else(|| self.entry("Globals", "Function")?.get("AutoPublishAlias"));
        match (arn.as_str().filter(|arn| arn.rsplit(':').nth(1) == Some("function")), alias) {
            (Some(arn), Some(alias)) => Ok(json!(format!("{arn}:{}", self.text(alias)?))),
            _ => Ok(arn.clone()),
        }
    }

    /// The rule, schedule or mapping for one entry of `Events`, and the dead-letter queue and role that SAM would create.
    pub(super) fn sam_event(self, function: &str, event: &Node) -> Converted<Vec<AwsResource>> {
        let id = format!("{function}{}", event.key);
        let kind = event.get("Type").and_then(Node::scalar).unwrap_or_default();
        if !matches!(kind, "EventBridgeRule" | "CloudWatchEvent" | "Schedule" | "ScheduleV2" | "SQS") {
            return Ok(vec![self.resource(&format!("SAM event source {kind}"), &id, event, json!({}))]);
        }
        let mut rule =
            Properties::new("Properties", event.get("Properties").map(|it| self.lazy(it)).unwrap_or_default())?;
        if kind == "SQS" {
            let target = self.sam_target(function).unwrap_or_else(Obstacle::into_placeholder);
            let named = [("EventSourceArn".to_owned(), rule.take("Queue")), ("FunctionName".to_owned(), target)];
            rule.0.extend(named);
            return Ok(vec![self.resource(MAPPING, &id, event, Value::Object(rule.0))]);
        }
        let mut resources = Vec::new();
        let mut target = rule.extract(&["Input", "InputPath", "InputTransformer", "RetryPolicy", "DeadLetterConfig"]);
        target["Arn"] = self.sam_target(function).unwrap_or_else(Obstacle::into_placeholder);
        if target["DeadLetterConfig"]["Type"] == "SQS" {
            let queue = target["DeadLetterConfig"]["QueueLogicalId"]
                .as_str()
                .map_or_else(|| format!("{id}Queue"), str::to_owned);
            let relocation = self.deployment.relocation;
            let arn = format!(
                "arn:aws:sqs:{}:{}:{}",
                relocation.source_region,
                relocation.source_account,
                self.generated_name(&queue)
            );
            target["DeadLetterConfig"] = json!({"Arn": arn});
            resources.push(self.resource(QUEUE, &queue, event, json!({})));
        }
        if kind == "ScheduleV2" {
            resources.extend(self.sam_schedule(&id, event, rule, target));
            return Ok(resources);
        }
        target["Id"] = rule.take("Target").get("Id").cloned().unwrap_or_else(|| json!("Target0"));
        if rule.flag("Enabled")? == Some(false) {
            rule.0.insert("State".to_owned(), json!("DISABLED"));
        }
        for (sam_key, key) in [("Pattern", "EventPattern"), ("Schedule", "ScheduleExpression"), ("RuleName", "Name")] {
            if let Some(value) = rule.0.remove(sam_key) {
                rule.0.insert(key.to_owned(), value);
            }
        }
        rule.0.insert("Targets".to_owned(), json!([target]));
        resources.push(self.resource(RULE, &id, event, Value::Object(rule.0)));
        Ok(resources)
    }

    /// A schedule and, unless it names one, a role that may invoke its target.
    fn sam_schedule(self, id: &str, event: &Node, mut schedule: Properties, mut target: Value) -> Vec<AwsResource> {
        let mut resources = Vec::new();
        let boundary = schedule.take("PermissionsBoundary");
        schedule.take("OmitName");
        target["RoleArn"] = schedule.take("RoleArn");
        if let Some(arn) = target["Arn"].as_str().filter(|_| target["RoleArn"].is_null()) {
            let allow = |action: &str, on: &Value| json!({"Effect": "Allow", "Action": action, "Resource": on});
            let invoke = if arn.contains(":states:") { "states:StartExecution" } else { "lambda:InvokeFunction" };
            let letters = target["DeadLetterConfig"].get("Arn").map(|queue| allow("sqs:SendMessage", queue));
            let statements: Vec<Value> = [allow(invoke, &target["Arn"])].into_iter().chain(letters).collect();
            let document = |statements: Value| json!({"Version": "2012-10-17", "Statement": statements});
            let principal = json!({"Service": "scheduler.amazonaws.com"});
            let role = json!({
                "AssumeRolePolicyDocument": document(json!([{"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole"}])),
                "Policies": [{"PolicyName": "InvokeTarget", "PolicyDocument": document(json!(statements))}],
                "PermissionsBoundary": boundary,
            });
            let (role_id, account) = (format!("{id}Role"), &self.deployment.relocation.source_account);
            target["RoleArn"] = json!(format!("arn:aws:iam::{account}:role/{}", self.generated_name(&role_id)));
            resources.push(self.resource(ROLE, &role_id, event, role));
        }
        schedule.0.insert("Target".to_owned(), target);
        resources.push(self.resource(SCHEDULE, id, event, Value::Object(schedule.0)));
        resources
    }
}
