//! Tests of JSON round trips and invalid documents.

use std::fmt::Debug;

use super::*;
use crate::admin::v1::{DeadLetter, ExhaustedRetryCondition, JoinToken, NodeSight};
use crate::iam::v1::{AssumeRoleResponse, CreateAccessKeyResponse};
use crate::time::timestamp;
use crate::v1::{
    ApiKeyAuthorization, Connection, ConnectionAuthorizationView, CreateConnectionRequest, CreateQueueRequest,
    DeadLetterConfig, HttpParameters, ListTagsForResourceResponse, PutRuleRequest, PutTargetsRequest, Queue,
    RetryPolicy, Rule, RuleState, Secret, Target, UpdateEventBusRequest, connection_authorization::Method,
};
use bascule_model::time::Millis;

fn text<M: ContractMessage>(message: &M, style: Style) -> String {
    serde_json::to_string(&encode(message, style)).unwrap()
}

fn read<M: ContractMessage>(json: &str) -> Result<M, String> {
    decode(&mut serde_json::Deserializer::from_str(json)).map_err(|error| error.to_string())
}

#[test]
fn responses_use_eventbridge_names_in_declaration_order() {
    let rule =
        Rule { name: "paid".into(), event_bus_name: "b".into(), state: 1, arn: "a".into(), ..Default::default() };
    let queue = Queue { name: "q".into(), visibility_timeout_seconds: 30, ..Default::default() };
    let method = ConnectionAuthorizationView { authorization_type: 3, client_id: "me".into(), ..Default::default() };
    let connection = Connection { name: "c".into(), authorization: Some(method), ..Default::default() };
    let letter = DeadLetter {
        rule_arn: "r".into(),
        exhausted_retry_condition: ExhaustedRetryCondition::MaximumRetryAttempts.into(),
        dead_lettered_time: Some(timestamp(Millis(1_795_426_200_999))),
        ..Default::default()
    };
    let sight = NodeSight { node: Some(Default::default()), clock_ahead_ms: Some(-5), ..Default::default() };
    for (found, expected) in [
        (text(&rule, Style::ANSWER), r#"{"Name":"paid","Arn":"a","EventBusName":"b","State":"ENABLED"}"#),
        (text(&queue, Style::ANSWER), r#"{"Name":"q","VisibilityTimeout":30,"MessageRetentionPeriod":0}"#),
        (
            text(&connection, Style::ANSWER),
            r#"{"Name":"c","AuthorizationType":"OAUTH_CLIENT_CREDENTIALS","AuthParameters":{"OAuthParameters":{"ClientParameters":{"ClientID":"me"}}}}"#,
        ),
        (
            text(&letter, Style::ANSWER),
            r#"{"RULE_ARN":"r","EXHAUSTED_RETRY_CONDITION":"MaximumRetryAttempts","RETRY_ATTEMPTS":0,"DeadLetteredTime":"2026-11-23T09:30:00Z"}"#,
        ),
        (
            text(&letter, Style { times: Times::EpochSeconds, ..Style::EXACT }),
            r#"{"RULE_ARN":"r","EXHAUSTED_RETRY_CONDITION":"MaximumRetryAttempts","DeadLetteredTime":1795426200}"#,
        ),
        (
            text(&sight, Style::ANSWER),
            r#"{"Id":0,"ModifiedIndex":0,"Reachable":false,"ClockAheadMs":-5,"LedGroupCount":0,"GroupCount":0}"#,
        ),
        (text(&JoinToken { id: "t".into(), ..Default::default() }, Style::ANSWER), r#"{"Id":"t"}"#),
        (
            text(&ListTagsForResourceResponse { tags: [("a".into(), "b".into())].into() }, Style::ANSWER),
            r#"{"Tags":[{"Key":"a","Value":"b"}]}"#,
        ),
        // An enum value from a newer build is omitted.
        (text(&Rule { state: 99, ..Default::default() }, Style::ANSWER), "{}"),
    ] {
        assert_eq!(found, expected);
    }
}

#[test]
fn secrets_are_read_and_never_written() {
    let secret = || Some(Secret { value: "hunter2".into() });
    let key = CreateAccessKeyResponse { secret_access_key: secret(), control_index: 7, ..Default::default() };
    let session = AssumeRoleResponse { session_token: "hunter2".into(), ..Default::default() };
    for style in [Style::ANSWER, Style::EXACT] {
        assert!(!text(&key, style).contains("hunter2") && !text(&session, style).contains("hunter2"));
    }
    let json =
        r#"{"Name":"c","AuthParameters":{"ApiKeyAuthParameters":{"ApiKeyName":"x-key","ApiKeyValue":"hunter2"}}}"#;
    let request: CreateConnectionRequest = read(json).unwrap();
    let key = ApiKeyAuthorization { api_key_name: "x-key".into(), api_key_value: secret() };
    assert_eq!(request.authorization.unwrap().method, Some(Method::ApiKey(key)));
    let wrong = read::<CreateConnectionRequest>(&json.replace(r#""hunter2""#, "12345")).unwrap_err();
    assert!(wrong.contains("ApiKeyAuthParameters.ApiKeyValue`: a secret must be a string"), "{wrong}");
    assert!(!wrong.contains("12345"), "{wrong}");
}

fn there_and_back<M: ContractMessage + Debug + PartialEq>(message: &M) {
    let json = text(message, Style::EXACT);
    assert_eq!(&read::<M>(&json).unwrap(), message, "{json}");
    // Also decode from a parsed `serde_json::Value`.
    let tree: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(&decode::<M, _>(tree).unwrap(), message, "{json}");
}

#[test]
fn json_messages_round_trip() {
    let http = HttpParameters {
        header_parameters: [("x.a".to_owned(), String::new())].into(),
        path_parameter_values: vec!["p".into(), String::new()],
        ..Default::default()
    };
    let target = Target {
        id: "q".into(),
        retry_policy: Some(RetryPolicy { maximum_retry_attempts: Some(0), maximum_event_age_seconds: None }),
        http_parameters: Some(http),
        input: Some("\u{1b}\"".into()),
        ..Default::default()
    };
    there_and_back(&PutTargetsRequest { targets: vec![target, Target::default()], ..Default::default() });
    // An optional string or message that is set but empty differs from an unset one.
    let cleared = UpdateEventBusRequest {
        description: Some(String::new()),
        dead_letter_config: Some(DeadLetterConfig::default()),
        ..Default::default()
    };
    there_and_back(&cleared);
    there_and_back(&UpdateEventBusRequest::default());
    there_and_back(&PutRuleRequest { state: RuleState::Disabled.into(), validate_only: true, ..Default::default() });
    there_and_back(&DeadLetter { dead_lettered_time: Some(timestamp(Millis(1_000))), ..Default::default() });
}

#[test]
fn invalid_documents_report_the_path_and_allowed_values() {
    fn check<M: ContractMessage + Debug>(rows: &[(&str, &str)]) {
        for (json, expected) in rows {
            let error = read::<M>(json).unwrap_err();
            assert!(error.starts_with(expected), "{json}: {error}");
        }
    }
    check::<PutTargetsRequest>(&[
        (r#"{"Targets":[{"Id":"a"},{"Arm":"b"}]}"#, "`Targets[1].Arm`: unknown field, did you mean `Arn`?"),
        (
            r#"{"Targets":[{"RetryPolicy":{"MaximumRetryAttempts":"many"}}]}"#,
            "`Targets[0].RetryPolicy.MaximumRetryAttempts`: \"many\" is not allowed, expected a whole number \
             from 0 to 4294967295 at line 1",
        ),
        (
            r#"{"Targets":[{"RetryPolicy":{"MaximumRetryAttempts":4294967296}}]}"#,
            "`Targets[0].RetryPolicy.MaximumRetryAttempts`: `4294967296` is not allowed",
        ),
        (r#"{"Targets":{}}"#, "`Targets`: invalid type: map, expected a list"),
        (r#"{"Targets":[null]}"#, "`Targets[0]`: invalid type: null, expected an object"),
        (r#"{"Rule":5}"#, "`Rule`: invalid type: integer `5`, expected text"),
        (r#"{"Rule":"a","Rule":"b"}"#, "`Rule`: duplicate field"),
        (
            r#"{"Targets":[{"HttpParameters":{"HeaderParameters":{"a":"","a":""}}}]}"#,
            "`Targets[0].HttpParameters.HeaderParameters.a`: duplicate key",
        ),
        ("[]", "invalid type: sequence, expected an object"),
        ("{", "EOF while parsing an object"),
    ]);
    check::<PutRuleRequest>(&[
        (r#"{"State":"ON"}"#, "`State`: \"ON\" is not allowed, expected ENABLED or DISABLED or "),
        (r#"{"State":"UNSPECIFIED"}"#, "`State`: \"UNSPECIFIED\" is not allowed"),
        (r#"{"Tags":{"a":1}}"#, "`Tags.a`: "),
        (r#"{"Colour":1}"#, "`Colour`: unknown field, expected one of Name, EventBusName, "),
    ]);
    check::<CreateConnectionRequest>(&[(
        r#"{"AuthParameters":{"BasicAuthParameters":{},"SigningSecrets":["a"]}}"#,
        "`AuthParameters.SigningSecrets`: cannot be combined with `BasicAuthParameters`",
    )]);
    check::<DeadLetter>(&[(
        r#"{"DeadLetteredTime":"today"}"#,
        "`DeadLetteredTime`: \"today\" is not allowed, expected a time such as",
    )]);
    let long = read::<PutRuleRequest>(&format!(r#"{{"State":"{}"}}"#, "x".repeat(100_000))).unwrap_err();
    assert!(long.len() < 1_000, "{long}");
}

#[test]
fn tags_are_read_as_a_list_and_as_an_object() {
    let tags = [("a".to_owned(), "b".to_owned()), ("c".to_owned(), String::new())].into();
    let expected = PutRuleRequest { tags, ..Default::default() };
    for json in [r#"{"Tags":[{"Key":"a","Value":"b"},{"Value":"","Key":"c"}]}"#, r#"{"Tags":{"a":"b","c":""}}"#] {
        assert_eq!(read::<PutRuleRequest>(json).unwrap(), expected, "{json}");
    }
    there_and_back(&expected);
    for (json, problem) in [
        (r#"{"Tags":[{"Key":"a","Value":"b"},{"Key":"a","Value":"c"}]}"#, "`Tags[1]`: duplicate key `a`"),
        (r#"{"Tags":[{"Key":"a"}]}"#, "`Tags[0]`: missing field `Value`"),
    ] {
        let error = read::<PutRuleRequest>(json).unwrap_err();
        assert!(error.starts_with(problem), "{error}");
    }
}

#[test]
fn null_is_the_same_as_no_member() {
    let request: CreateQueueRequest = read(r#"{"Name":"q","VisibilityTimeout":null,"RedrivePolicy":null}"#).unwrap();
    assert_eq!(request, CreateQueueRequest { name: "q".into(), ..Default::default() });
}

#[test]
fn input_is_bounded() {
    let deep = format!(r#"{{"Targets":{}"#, "[".repeat(1_000_000));
    assert!(read::<PutTargetsRequest>(&deep).unwrap_err().starts_with("`Targets[0]`: invalid type"));
    let many = format!(r#"{{"Ids":[{}""]}}"#, r#""","#.repeat(crate::limits::JSON_VALUES_MAX_COUNT));
    let error = read::<crate::v1::RemoveTargetsRequest>(&many).unwrap_err();
    assert!(error.contains("the document has more than 1000000 values"), "{error}");
}

#[test]
fn bytes_are_base64() {
    use crate::v1::MessageAttribute;

    let attribute: MessageAttribute = read(r#"{"BinaryValue":"/wA="}"#).unwrap();
    assert_eq!(attribute.binary_value[..], [0xff, 0]);
    assert_eq!(text(&attribute, Style::ANSWER), r#"{"BinaryValue":"/wA="}"#);
    assert_eq!(text(&MessageAttribute::default(), Style::EXACT), "{}");
    assert!(read::<MessageAttribute>(r#"{"BinaryValue":"!"}"#).unwrap_err().contains("Base64"));
}
