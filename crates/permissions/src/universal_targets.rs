//! Translates a universal target, which names an action of an AWS SDK, into the ordinary target that does the same.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use bascule_api::json;
use bascule_api::v1::{MessageAttribute, ScheduleEventParameters, ScheduleTarget, SqsParameters};
use bascule_model::arn::Scope;
use bascule_model::cause::Cause;
use bascule_model::fault::Fault;
use bascule_model::name::BusName;
use bascule_model::order::check_key;
use bascule_model::schedule::UNIVERSAL_ACTIONS;

/// The longest subject that SNS takes.
const SUBJECT_LIMIT_CHARS: usize = 100;

/// The members of an action's request that are still to be read.
struct Members<'a>(BTreeMap<String, &'a RawValue>);

impl Members<'_> {
    /// Takes a member as text. Payloads are often written as JSON instead of as a string.
    fn take(&mut self, name: &str) -> Option<String> {
        let json = self.0.remove(name)?.get();
        serde_json::from_str::<Option<String>>(json)
            .unwrap_or_else(|_| Some(json.to_owned()))
            .filter(|it| !it.is_empty())
    }

    fn required(&mut self, name: &str) -> Result<String, Fault> {
        self.take(name).ok_or_else(|| invalid(format!("the action needs the member `{name}`")))
    }

    fn json(&mut self, name: &str) -> String {
        self.take(name).unwrap_or_else(|| "{}".to_owned())
    }

    /// Takes a member that only asks for a value that is unique to the run. Every delivery gives it such a value.
    fn skip_execution_id(&mut self, name: &str) {
        self.0.retain(|key, value| key != name || value.get() != r#""<aws.scheduler.execution-id>""#);
    }

    /// Takes the deduplication id, which each run reads from the input. Returns whether the schedule chose its own.
    fn deduplication_id(&mut self) -> Result<bool, Fault> {
        self.skip_execution_id("MessageDeduplicationId");
        let Some(json) = self.0.remove("MessageDeduplicationId") else { return Ok(false) };
        let id = serde_json::from_str::<String>(json.get()).map_err(|_| "it must be a string".to_owned());
        id.and_then(|id| check_key(&id)).map_err(|why| invalid(format!("`MessageDeduplicationId`: {why}")))?;
        Ok(true)
    }

    fn message_group(&mut self) -> Option<SqsParameters> {
        self.take("MessageGroupId").map(|message_group_id| SqsParameters { message_group_id })
    }

    fn attributes(&mut self) -> Result<BTreeMap<String, MessageAttribute>, Fault> {
        let Some(given) = self.take("MessageAttributes") else { return Ok(BTreeMap::new()) };
        let form = "`MessageAttributes` must map each name to its `DataType`, and its `StringValue` or `BinaryValue`";
        let given: BTreeMap<String, serde_json::Value> =
            serde_json::from_str(&given).map_err(|_| invalid(form.to_owned()))?;
        let read = |(name, value)| json::decode(value).map(|it| (name, it)).map_err(|_| invalid(form.to_owned()));
        given.into_iter().map(read).collect()
    }

    fn topic_members(&mut self) -> Result<Vec<(&'static str, String)>, Fault> {
        let (subject, structure) = (self.take("Subject"), self.take("MessageStructure"));
        if subject.as_ref().is_some_and(|it| it.chars().count() > SUBJECT_LIMIT_CHARS || it.contains(char::is_control))
        {
            return Err(invalid(format!("`Subject` must be one line of at most {SUBJECT_LIMIT_CHARS} characters")));
        }
        if structure.as_ref().is_some_and(|it| it != "json") {
            return Err(invalid("`MessageStructure` must be `json`".to_owned()));
        }
        Ok([("Subject", subject), ("MessageStructure", structure)]
            .into_iter()
            .filter_map(|(name, it)| Some((name, it?)))
            .collect())
    }

    /// Replaces the members with those of the only entry of a batch.
    fn enter_entry(&mut self) -> Result<(), Fault> {
        let entries = self.0.remove("Entries");
        self.finish()?;
        let only = entries.and_then(|entries| serde_json::from_str::<[_; 1]>(entries.get()).ok());
        let [entry] = only.ok_or_else(|| invalid("`Entries` must have exactly one entry".to_owned()))?;
        self.0 = entry;
        Ok(())
    }

    fn finish(&self) -> Result<(), Fault> {
        let Some(name) = self.0.keys().next() else { return Ok(()) };
        Err(invalid(format!("Bascule cannot send the member `{name:.64}`; remove it")))
    }
}

/// The input is a payload, so the error does not quote it.
fn invalid(reason: String) -> Fault {
    Fault::invalid("Target.Input", format!("The input of the universal target is refused: {reason}."), "")
}

/// What a universal target means.
pub struct Translated {
    /// The ordinary target.
    pub target: ScheduleTarget,
    /// The attributes of its message, which are not validated yet.
    pub attributes: BTreeMap<String, MessageAttribute>,
    /// The further members of a message for a topic, by name.
    pub topic_members: Vec<(&'static str, String)>,
    /// Whether its message has a deduplication id other than the id of the run.
    pub has_deduplication_id: bool,
}

/// Returns the ordinary target for a universal one, or `None` if `given` is ordinary. Names are those of `scope`.
pub fn translate(given: &ScheduleTarget, scope: &Scope) -> Result<Option<Translated>, Fault> {
    let Some((_, action)) = given.arn.split_once(":scheduler:::aws-sdk:") else { return Ok(None) };
    if !UNIVERSAL_ACTIONS.contains(&action) {
        let known = UNIVERSAL_ACTIONS.join(", ");
        let reason = format!("the only universal targets are {known}. Let a function or an API destination call it");
        return Err(Fault::invalid("Target.Arn", reason, &given.arn));
    }
    if given.event_bridge_parameters.is_some() || given.sqs_parameters.is_some() || given.kinesis_parameters.is_some() {
        return Err(Fault::invalid("Target", "a universal target takes all parameters from its input", &given.arn));
    }
    let members = serde_json::from_str(&given.input)
        .map_err(|_| invalid("it must be a JSON object".to_owned()).because(Cause::NotJson))?;
    let (mut members, mut target) = (Members(members), given.clone());
    let is_message = matches!(action, "sqs:sendMessage" | "sns:publish");
    let attributes = if is_message { members.attributes()? } else { BTreeMap::new() };
    let has_deduplication_id = is_message && members.deduplication_id()?;
    let topic_members = if action == "sns:publish" { members.topic_members()? } else { Vec::new() };
    let arn = |service: &str, kind: &str, name: String| match name.starts_with("arn:") {
        true => name,
        false => format!("arn:{}:{service}:{}:{}:{kind}{name}", scope.partition(), scope.region(), scope.account()),
    };
    (target.arn, target.input) = match action {
        "sqs:sendMessage" => {
            target.sqs_parameters = members.message_group();
            (queue_arn(&members.required("QueueUrl")?, scope)?, members.required("MessageBody")?)
        }
        "sns:publish" => {
            target.sqs_parameters = members.message_group();
            (members.required("TopicArn")?, members.required("Message")?)
        }
        "lambda:invoke" => {
            if members.take("InvocationType").is_some_and(|kind| kind != "Event") {
                return Err(invalid(
                    "Bascule does not wait for a function; set `InvocationType` to `Event`".to_owned(),
                ));
            }
            let qualifier = members.take("Qualifier").map(|it| format!(":{it}")).unwrap_or_default();
            (arn("lambda", "function:", members.required("FunctionName")?) + &qualifier, members.json("Payload"))
        }
        "sfn:startExecution" => {
            members.skip_execution_id("Name");
            (members.required("StateMachineArn")?, members.json("Input"))
        }
        _ => {
            members.enter_entry()?;
            let (detail_type, source) = (members.required("DetailType")?, members.required("Source")?);
            target.event_bridge_parameters = Some(ScheduleEventParameters { detail_type, source });
            let bus = members.take("EventBusName").unwrap_or_else(|| BusName::DEFAULT.to_owned());
            (arn("events", "event-bus/", bus), members.json("Detail"))
        }
    };
    members.finish()?;
    if has_deduplication_id && !target.arn.ends_with(".fifo") {
        return Err(invalid("only a FIFO queue or topic takes a `MessageDeduplicationId`".to_owned()));
    }
    Ok(Some(Translated { target, attributes, topic_members, has_deduplication_id }))
}

/// A URL whose host is not AWS's names a queue of this region.
fn queue_arn(url: &str, scope: &Scope) -> Result<String, Fault> {
    let [_, "", host, account, name] = url.split('/').collect::<Vec<_>>()[..] else {
        return Err(invalid("`QueueUrl` must be `https://HOST/ACCOUNT/QUEUE`".to_owned()));
    };
    let region = region_of(host).unwrap_or(scope.region());
    Ok(format!("arn:{}:sqs:{region}:{account}:{name}", scope.partition()))
}

/// Reads the forms of <https://docs.aws.amazon.com/general/latest/gr/sqs-service.html>, and those of VPC endpoints.
fn region_of(host: &str) -> Option<&str> {
    let (own, _) = host.split_once(".amazonaws.com").or_else(|| host.split_once(".api.aws"))?;
    match own.split('.').collect::<Vec<_>>()[..] {
        ["queue"] => Some("us-east-1"),
        ["sqs" | "sqs-fips", region] | [region, "queue"] | [_, "sqs" | "sqs-fips", region, "vpce"] => Some(region),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::name::AccountId;

    use super::*;

    fn translated(action: &str, input: &str) -> String {
        let scope = Scope::new("aws", "eu-west-1", AccountId::from_number(1).unwrap()).unwrap();
        let (arn, input) = (format!("arn:aws:scheduler:::aws-sdk:{action}"), input.to_owned());
        match translate(&ScheduleTarget { arn, input, ..ScheduleTarget::default() }, &scope) {
            Ok(target) => target
                .map(|it| format!("{} {} {:?}", it.target.arn, it.target.input, it.attributes.keys()))
                .unwrap_or_default(),
            Err(fault) => fault.to_string(),
        }
    }

    #[test]
    fn every_host_of_amazon_sqs_names_its_region() {
        for (host, expected) in [
            ("sqs.cn-north-1.amazonaws.com.cn", Some("cn-north-1")),
            ("us-west-2.queue.amazonaws.com", Some("us-west-2")),
            ("queue.amazonaws.com", Some("us-east-1")),
            ("sqs.us-west-2.api.aws", Some("us-west-2")),
            ("sqs-fips.us-west-2.amazonaws.com", Some("us-west-2")),
            ("vpce-1-a.sqs.us-west-2.vpce.amazonaws.com", Some("us-west-2")),
            ("sqs.us-west-2.example.com", None),
        ] {
            assert_eq!(region_of(host), expected, "{host}");
        }
    }

    #[test]
    fn an_action_becomes_a_target_or_is_refused() {
        for (action, input, expected) in [
            (
                "sqs:sendMessage",
                r#"{"QueueUrl":"https://sqs.us-east-2.amazonaws.com/000000000002/q","MessageBody":"hi"}"#,
                "arn:aws:sqs:us-east-2:000000000002:q hi",
            ),
            (
                "sqs:sendMessage",
                r#"{"QueueUrl":"http://localhost:4566/000000000001/q","MessageBody":{"b":1.0,"a":1}}"#,
                r#"arn:aws:sqs:eu-west-1:000000000001:q {"b":1.0,"a":1}"#,
            ),
            ("sns:publish", r#"{"TopicArn":"arn:t","Message":"hi"}"#, "arn:t hi"),
            (
                "lambda:invoke",
                r#"{"FunctionName":"f","Qualifier":"live","InvocationType":"Event"}"#,
                "arn:aws:lambda:eu-west-1:000000000001:function:f:live {}",
            ),
            ("sfn:startExecution", r#"{"StateMachineArn":"arn:m","Name":"<aws.scheduler.execution-id>"}"#, "arn:m {}"),
            ("sfn:startExecution", r#"{"StateMachineArn":"arn:m","Name":"fixed"}"#, "member `Name`"),
            (
                "eventbridge:putEvents",
                r#"{"Entries":[{"Source":"s","DetailType":"t"}]}"#,
                "arn:aws:events:eu-west-1:000000000001:event-bus/default {}",
            ),
            ("eventbridge:putEvents", r#"{"Entries":[{},{}]}"#, "exactly one entry"),
            ("sns:publish", r#"{"TopicArn":"arn:t","Message":"hi","Subject":"a\nb"}"#, "one line"),
            ("sns:publish", r#"{"TopicArn":"arn:t","Message":"hi","PhoneNumber":"1"}"#, "member `PhoneNumber`"),
            (
                "sns:publish",
                r#"{"TopicArn":"t","Message":"m","MessageAttributes":{"a":{"DataType":"Binary","BinaryValue":"AA=="}}}"#,
                r#"t m ["a"]"#,
            ),
            ("sns:publish", r#"{"TopicArn":"t","Message":"m","MessageAttributes":{"a":"b"}}"#, "must map each name"),
            ("lambda:invoke", r#"{"FunctionName":"f","MessageAttributes":{}}"#, "member `MessageAttributes`"),
            ("sns:publish", r#"{"Message":"hi"}"#, "needs the member `TopicArn`"),
            ("sns:publish", r#"{"TopicArn":"t.fifo","Message":"m","MessageDeduplicationId":"o-17"}"#, "t.fifo m"),
            ("sns:publish", r#"{"TopicArn":"t.fifo","Message":"m","MessageDeduplicationId":17}"#, "be a string"),
            ("sns:publish", r#"{"TopicArn":"t.fifo","Message":"m","MessageDeduplicationId":"a b"}"#, "U+0020"),
            ("sns:publish", r#"{"TopicArn":"t","Message":"m","MessageDeduplicationId":"o-17"}"#, "only a FIFO"),
            ("sns:publish", "hi", "a JSON object"),
            ("lambda:invoke", r#"{"FunctionName":"f","InvocationType":"DryRun"}"#, "does not wait"),
            ("ec2:stopInstances", "{}", "the only universal targets"),
        ] {
            let found = translated(action, input);
            assert!(found.contains(expected), "{action} {input}: {found}");
        }
    }
}
