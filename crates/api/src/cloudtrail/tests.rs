//! Tests the conversion of stored records, one member at a time.

use serde_json::{Value, json};

use super::convert;

const USER: &str = "arn:aws:iam::000000000001:user/ann";
const URL: &str = "https://sqs.eu-west-1.amazonaws.com/000000000001/q";

fn arn(action: &str, resource: &str) -> String {
    format!("arn:aws:{}:eu-west-1:000000000001:{resource}", action.split(':').next().unwrap())
}

/// The stored record of a call over gRPC.
fn stored(name: &str, action: &str, resource: &str, parameters: Value) -> Value {
    let arn = arn(action, resource);
    json!({
        "userIdentity": {"arn": USER},
        "eventSource": format!("{}.amazonaws.com", action.split(':').next().unwrap()),
        "eventName": name,
        "requestParameters": parameters,
        "responseElements": null,
        "additionalEventData": {"listener": "grpc", "decisions": [{"action": action, "resource": arn, "allowed": true}]},
        "resources": [{"ARN": arn}],
    })
}

fn converted(record: &Value) -> Value {
    serde_json::from_str(&convert(&record.to_string())).unwrap()
}

#[test]
fn parameters_have_the_names_of_aws() {
    let (tags, hidden) = (json!([{"key": "a", "value": "b"}]), "HIDDEN_DUE_TO_SECURITY_REASONS");
    for (name, action, given, expected) in [
        (
            "PutRule",
            "events:PutRule",
            json!({"name": "q", "state": "RULE_STATE_DISABLED", "tags": tags, "truncated": true}),
            json!({"name": "q", "state": "DISABLED", "tags": tags, "truncated": true}),
        ),
        (
            "PutTargets",
            "events:PutTargets",
            json!({"targets": [{"inputTransformer": {"inputPathsMap": tags, "inputTemplate": hidden}}]}),
            json!({"targets": [{"inputTransformer": {"inputPathsMap": {"a": "b"}, "inputTemplate": hidden}}]}),
        ),
        (
            "StartReplay",
            "events:StartReplay",
            json!({"name": "q", "eventStartTime": {"seconds": 60}}),
            json!({"replayName": "q", "eventStartTime": "1970-01-01T00:01:00Z"}),
        ),
        (
            "CreateQueue",
            "sqs:CreateQueue",
            json!({"name": "q", "visibilityTimeoutSeconds": 5, "kmsKeyIdentifier": "k", "tags": tags}),
            json!({"queueName": "q", "attribute": {"VisibilityTimeout": "5", "KmsMasterKeyId": "k"}, "tags": {"a": "b"}}),
        ),
        (
            "SetQueueAttributes",
            "sqs:SetQueueAttributes",
            json!({"UpdateQueue": {"queueName": "q", "delaySeconds": 1}, "DeleteQueuePolicy": {"queueName": "q"}}),
            json!({"queueUrl": URL, "attributes": {"DelaySeconds": "1", "Policy": ""}}),
        ),
        ("DisableEncryptionKey", "kms:DisableKey", json!({"name": "q"}), json!({"keyId": "q"})),
        ("CreateKeyAlias", "kms:CreateAlias", json!({"name": "q"}), json!({"aliasName": "alias/q"})),
        (
            "CreateOidcProvider",
            "iam:CreateOpenIDConnectProvider",
            json!({"name": "q", "clientIds": ["a"]}),
            json!({"url": "https://q", "clientIDList": ["a"]}),
        ),
        (
            "UpdateAccessKey",
            "iam:UpdateAccessKey",
            json!({"status": "ACCESS_KEY_STATUS_INACTIVE"}),
            json!({"status": "Inactive"}),
        ),
        (
            "CreatePipe",
            "pipes:CreatePipe",
            json!({"name": "q", "inputTemplate": hidden, "messageGroupId": "g", "tags": tags}),
            json!({
                "name": "q",
                "targetParameters": {"inputTemplate": hidden, "sqsQueueParameters": {"messageGroupId": "g"}},
                "tags": {"a": "b"},
            }),
        ),
        ("ListRules", "events:ListRules", json!({}), Value::Null),
    ] {
        let found = converted(&stored(name, action, "q", given));
        assert_eq!(found["requestParameters"], expected, "{name}");
        assert_eq!(found["eventName"], action.split(':').nth(1).unwrap(), "{name}");
    }
}

#[test]
fn only_a_change_that_was_made_has_response_elements() {
    for (name, action, resource, member) in [
        ("PutRule", "events:PutRule", "rule/r", "/ruleArn"),
        ("CreateApiDestination", "events:CreateApiDestination", "api-destination/d", "/apiDestinationArn"),
        ("CreateScheduleGroup", "scheduler:CreateScheduleGroup", "schedule-group/g", "/scheduleGroupArn"),
        ("StopPipe", "pipes:StopPipe", "pipe/p", "/arn"),
        ("CreateRole", "iam:CreateRole", "role/r", "/role/arn"),
        ("CreateOidcProvider", "iam:CreateOpenIDConnectProvider", "oidc-provider/p", "/openIDConnectProviderArn"),
        ("CreateEncryptionKey", "kms:CreateKey", "key/k", "/keyMetadata/arn"),
    ] {
        let record = stored(name, action, resource, json!({}));
        assert_eq!(
            converted(&record)["responseElements"].pointer(member),
            Some(&json!(arn(action, resource))),
            "{name}"
        );
        let (mut failed, mut dry_run, mut pending) = (record.clone(), record.clone(), record);
        failed["errorCode"] = "THROTTLED".into();
        dry_run["requestParameters"]["validateOnly"] = true.into();
        pending["additionalEventData"]["pending"] = true.into();
        for record in [failed, dry_run, pending] {
            assert_eq!(converted(&record)["responseElements"], Value::Null, "{record}");
        }
    }
}

#[test]
fn errors_have_the_codes_of_aws() {
    for (action, reason, message, code) in [
        ("sqs:DeleteQueue", "ACCESS_DENIED", "AccessDeniedException", "AccessDenied"),
        ("events:DeleteRule", "RESOURCE_NOT_FOUND", "rule `r` does not exist", "ResourceNotFoundException"),
        ("events:PutRule", "EVENT_PATTERN_INVALID", "", "InvalidEventPatternException"),
        ("pipes:DescribePipe", "RESOURCE_NOT_FOUND", "pipe `p` does not exist", "NotFoundException"),
        ("iam:GetRole", "RESOURCE_NOT_FOUND", "NoSuchEntity", "NoSuchEntityException"),
        ("logs:CreateLogGroup", "VALIDATION_FAILED", "invalid field: Name", "InvalidParameterException"),
        ("sqs:CreateQueue", "VALIDATION_FAILED", "InvalidAttributeName", "InvalidAttributeName"),
        ("events:PutRule", "FROM_A_NEWER_BUILD", "", "FROM_A_NEWER_BUILD"),
    ] {
        let mut record = stored("Any", action, "r", Value::Null);
        record["errorCode"] = reason.into();
        record["errorMessage"] = message.into();
        assert_eq!(converted(&record)["errorCode"], code, "{action} {reason}");
    }
}

#[test]
fn a_denial_begins_with_the_words_of_aws_and_keeps_its_reason() {
    let (mut record, rule) = (stored("PutRule", "events:PutRule", "rule/r", Value::Null), arn("events", "rule/r"));
    record["additionalEventData"]["decisions"][0]["allowed"] = false.into();
    record["errorCode"] = "ACCESS_DENIED".into();
    record["errorMessage"] = format!("`{USER}` may not events:PutRule on `{rule}`: no policy allows it").into();
    let found = converted(&record);
    let expected = format!("User: {USER} is not authorized to perform: events:PutRule on resource: {rule}");
    assert_eq!(found["errorMessage"], format!("{expected} because no policy allows it"));
    assert_eq!(found["additionalEventData"]["reason"], "ACCESS_DENIED");
}

#[test]
fn other_text_is_unchanged() {
    for text in ["", "[]", "7", r#"{"additionalEventData":1}"#] {
        assert_eq!(convert(text), text);
    }
}
