//! CloudTrail's `requestParameters`: the names in the API's JSON form, and then what a service spells differently.

use serde_json::{Map, Value, json};

use super::{Call, text};
use crate::json::{descriptor, recorded};

type Members = Map<String, Value>;

/// The services, a member's name in the API's JSON form, and its name in AWS.
const NAMES: &[(&str, &str, &str)] = &[
    ("iam", "clientIds", "clientIDList"),
    ("iam", "thumbprints", "thumbprintList"),
    ("iam", "resourceARN", "openIDConnectProviderArn"),
    ("iam", "limit", "maxItems"),
    ("iam", "pageSize", "maxItems"),
    ("iam", "pageToken", "marker"),
    ("iam kms", "nextToken", "marker"),
    ("kms", "name", "keyId"),
    ("kms", "resourceARN", "keyId"),
    ("kms", "provider", "customKeyStoreId"),
    ("logs pipes scheduler schemas", "resourceARN", "resourceArn"),
    ("scheduler", "kmsKeyIdentifier", "kmsKeyArn"),
    ("sqs", "name", "queueName"),
    ("sqs", "namePrefix", "queueNamePrefix"),
    ("sqs", "limit", "maxResults"),
    ("sqs", "pageSize", "maxResults"),
    ("sqs", "accountIds", "aWSAccountIds"),
    ("sqs", "actionNames", "actions"),
    ("sqs", "destinationQueueName", "destinationArn"),
    ("sqs", "maxMessagesPerSecond", "maxNumberOfMessagesPerSecond"),
    ("sqs", "kmsKeyIdentifier", "kmsMasterKeyId"),
    ("sqs", "maxMessageBytes", "maximumMessageSize"),
    ("sqs", "receiveWaitSeconds", "receiveMessageWaitTimeSeconds"),
];

/// A pipe's member in the API's JSON form, and its place in AWS. An update does not name its source, so the members
/// whose place depends on that stay where they are.
const PIPE_PLACES: &[(&str, &[&str])] = &[
    ("filterCriteria", &["sourceParameters", "filterCriteria"]),
    ("enrichmentInputTemplate", &["enrichmentParameters", "inputTemplate"]),
    ("enrichmentHttpParameters", &["enrichmentParameters", "httpParameters"]),
    ("inputTemplate", &["targetParameters", "inputTemplate"]),
    ("httpParameters", &["targetParameters", "httpParameters"]),
    ("eventSource", &["targetParameters", "eventBridgeEventBusParameters", "source"]),
    ("detailType", &["targetParameters", "eventBridgeEventBusParameters", "detailType"]),
    ("eventResources", &["targetParameters", "eventBridgeEventBusParameters", "resources"]),
    ("eventTime", &["targetParameters", "eventBridgeEventBusParameters", "time"]),
    ("messageGroupId", &["targetParameters", "sqsQueueParameters", "messageGroupId"]),
    ("messageDeduplicationId", &["targetParameters", "sqsQueueParameters", "messageDeduplicationId"]),
    ("partitionKey", &["targetParameters", "kinesisStreamParameters", "partitionKey"]),
];

/// The members of a queue's create or update that are not attributes.
const NOT_ATTRIBUTES: [&str; 6] = ["queueName", "queueUrl", "tags", "requestId", "validateOnly", "truncated"];

pub(super) fn of(call: &Call<'_>) -> Value {
    let Some(stored) = call.record["requestParameters"].as_object() else { return Value::Null };
    // The record of a whole request to the AWS endpoint has the parameters of each operation under that one's name.
    let is_whole = stored.keys().all(|name| name.starts_with(char::is_uppercase));
    let parts: Vec<(&str, &Members)> = match is_whole {
        true => stored.iter().filter_map(|(name, part)| Some((name.as_str(), part.as_object()?))).collect(),
        false => vec![(text(&call.record["eventName"]), stored)],
    };
    let mut all = Members::new();
    for (name, value) in parts.into_iter().flat_map(|(operation, part)| of_operation(call, operation, part)) {
        match (all.entry(name).or_insert(Value::Null), value) {
            (Value::Object(earlier), Value::Object(more)) => earlier.extend(more),
            (place, value) => *place = value,
        }
    }
    if all.is_empty() { Value::Null } else { Value::Object(all) }
}

fn of_operation(call: &Call<'_>, operation: &str, stored: &Members) -> Members {
    let request =
        ["v1", "iam.v1"].iter().find_map(|package| descriptor(&format!("bascule.{package}.{operation}Request")));
    let mut members = request.map_or_else(|| stored.clone(), |request| recorded(&request, stored));
    for (_, from, to) in NAMES.iter().filter(|row| row.0.split(' ').any(|service| service == call.service)) {
        replace(&mut members, from, to, |value| value);
    }
    match call.service {
        "iam" => iam(call, operation, &mut members),
        "kms" => kms(operation, &mut members),
        "pipes" => pipes(&mut members),
        "sqs" => sqs(call, operation, &mut members),
        _ => {}
    }
    if matches!(call.service, "logs" | "pipes" | "schemas" | "sqs") {
        let entry = |tag: &Value| (text(&tag["key"]).to_owned(), tag["value"].clone());
        replace(&mut members, "tags", "tags", |tags| Value::Object(items(&tags).map(entry).collect()));
    }
    members
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn replace(members: &mut Members, from: &str, to: &str, convert: impl FnOnce(Value) -> Value) {
    if let Some(value) = members.remove(from) {
        members.insert(to.to_owned(), convert(value));
    }
}

fn upper_first(name: &str) -> String {
    let (first, rest) = name.split_at_checked(1).unwrap_or(("", name));
    first.to_ascii_uppercase() + rest
}

fn iam(call: &Call<'_>, operation: &str, members: &mut Members) {
    match operation {
        "CreateOidcProvider" => replace(members, "name", "url", |name| format!("https://{}", text(&name)).into()),
        "UpdateAccessKey" => replace(members, "status", "status", |it| upper_first(&text(&it).to_lowercase()).into()),
        _ if !call.resource.is_empty() => {
            replace(members, "name", "openIDConnectProviderArn", |_| call.resource.into())
        }
        _ => {}
    }
    if call.name.contains("ClientID") {
        for list in ["addClientIds", "removeClientIds"] {
            replace(members, list, "clientID", |ids| ids[0].clone());
        }
    }
}

fn kms(operation: &str, members: &mut Members) {
    match operation {
        // In KMS, the id is a part of the response.
        "CreateEncryptionKey" => _ = members.remove("keyId"),
        "ListKeyAliases" => replace(members, "targetKeyId", "keyId", |key| key),
        _ if operation.ends_with("KeyAlias") => {
            replace(members, "keyId", "aliasName", |name| format!("alias/{}", text(&name)).into());
        }
        _ => {}
    }
    let tag = |tag: &Value| json!({ "tagKey": tag["key"], "tagValue": tag["value"] });
    replace(members, "tags", "tags", |tags| items(&tags).map(tag).collect());
}

fn pipes(members: &mut Members) {
    replace(members, "eventResources", "eventResources", |resources| items(&resources["arns"]).cloned().collect());
    for (name, place) in PIPE_PLACES {
        let Some((last, holders)) = place.split_last() else { continue };
        let Some(value) = members.remove(*name) else { continue };
        let holder = holders
            .iter()
            .try_fold(&mut *members, |holder, name| holder.entry(*name).or_insert_with(|| json!({})).as_object_mut());
        if let Some(holder) = holder {
            holder.insert((*last).to_owned(), value);
        }
    }
}

fn sqs(call: &Call<'_>, operation: &str, members: &mut Members) {
    if operation.contains("MessageMoveTask") {
        replace(members, "queueName", "sourceArn", |_| call.resource.into());
    } else if let Some(url) = call.queue_url().filter(|_| !matches!(call.name, "CreateQueue" | "GetQueueUrl")) {
        replace(members, "queueName", "queueUrl", |_| url.into());
    }
    let holder = match operation {
        // CloudTrail has the singular here.
        "CreateQueue" => "attribute",
        "UpdateQueue" | "PutQueuePolicy" => "attributes",
        "DeleteQueuePolicy" => {
            members.insert("policy".to_owned(), "".into());
            "attributes"
        }
        _ => return,
    };
    let mut attributes = Members::new();
    members.retain(|name, value| {
        let is_kept = NOT_ATTRIBUTES.contains(&name.as_str());
        if !is_kept {
            attributes
                .insert(upper_first(name), value.as_str().map_or_else(|| value.to_string(), str::to_owned).into());
        }
        is_kept
    });
    if !attributes.is_empty() {
        members.insert(holder.to_owned(), Value::Object(attributes));
    }
}
