//! CloudTrail's `responseElements`. A change is recorded before its response exists, so they are what the record's
//! resource and parameters say about it.

use serde_json::{Value, json};

use super::{Call, text};
use crate::json::lower_first;
use crate::reasons::Reason;

pub(super) fn of(call: &Call<'_>, parameters: &Value) -> Value {
    let record = call.record;
    if record["responseElements"].is_object() {
        return renamed(record["responseElements"].clone(), parameters);
    }
    let is_done = record["errorCode"].is_null() && record["additionalEventData"]["pending"] != true;
    let has_resource = !call.resource.is_empty() && !call.resource.ends_with('*');
    if is_done && has_resource && parameters["validateOnly"] != true { derived(call, parameters) } else { Value::Null }
}

fn renamed(mut response: Value, parameters: &Value) -> Value {
    if let Some(arn) = response.as_object_mut().and_then(|it| it.remove("sessionArn")).filter(Value::is_string) {
        response["assumedRoleUser"] = json!({ "arn": arn });
    }
    if response["accessKey"].is_object() && parameters["userName"].is_string() {
        response["accessKey"]["userName"] = parameters["userName"].clone();
    }
    let entries = response.get_mut("failedEntries").and_then(Value::as_array_mut).into_iter().flatten();
    for entry in entries.filter_map(Value::as_object_mut) {
        if let Some(id) = entry.remove("id") {
            entry.insert("targetId".to_owned(), id);
        }
        if let Some(reason) = entry.get("errorCode").map(text).and_then(Reason::from_name) {
            let code = if entry.contains_key("targetId") { reason.aws_error() } else { reason.aws_entry_error() };
            entry.insert("errorCode".to_owned(), code.into());
        }
    }
    response
}

fn derived(call: &Call<'_>, parameters: &Value) -> Value {
    let (arn, name) = (call.resource, call.resource.rsplit('/').next().unwrap_or_default());
    // For example `ApiDestination` for `CreateApiDestination`.
    let noun = call.name.get(1..).unwrap_or_default().trim_start_matches(char::is_lowercase);
    let by_noun = || json!({ (format!("{}Arn", lower_first(noun))): arn });
    match (call.service, call.name) {
        ("sqs", "CreateQueue") => json!({ "queueUrl": call.queue_url() }),
        ("events", "PutTargets" | "RemoveTargets") => json!({ "failedEntryCount": 0, "failedEntries": [] }),
        ("events", "UpdateEventBus") => json!({ "arn": arn, "name": arn.split_once('/').map(|(_, name)| name) }),
        ("events", "CreatePartnerEventSource") => json!({ "eventSourceArn": arn }),
        ("events", "PutRule" | "StartReplay" | "CancelReplay" | "DeleteConnection" | "DeauthorizeConnection") => {
            by_noun()
        }
        ("events" | "scheduler" | "schemas", it) if it.starts_with("Create") || it.starts_with("Update") => by_noun(),
        ("pipes", "CreatePipe" | "UpdatePipe" | "DeletePipe" | "StartPipe" | "StopPipe") => {
            json!({ "arn": arn, "name": name })
        }
        ("iam", "CreateOpenIDConnectProvider") => by_noun(),
        ("iam", "CreateRole" | "CreateUser" | "CreatePolicy") => {
            let (noun, path) = (lower_first(noun), parameters["path"].as_str().unwrap_or("/"));
            let created = json!({ "arn": arn, (format!("{noun}Name")): name, "path": path });
            json!({ noun: created })
        }
        ("kms", "CreateKey") => {
            json!({ "keyMetadata": { "aWSAccountId": arn.split(':').nth(4), "keyId": name, "arn": arn } })
        }
        ("kms", "ScheduleKeyDeletion") => json!({ "keyId": arn, "keyState": "PendingDeletion" }),
        ("kms", "CancelKeyDeletion" | "RotateKeyOnDemand") => json!({ "keyId": arn }),
        _ => Value::Null,
    }
}
