//! Tests of the conversion of pipes and event source mappings.

use super::{check, imported, resource};

const ROLE: &str = "RoleArn: 'arn:aws:iam::111122223333:role/r'";
const FUNCTION: &str = "arn:aws:lambda:eu-west-1:111122223333:function:f";
const QUEUE: &str = "arn:aws:sqs:eu-west-1:111122223333:q";

#[test]
fn a_pipe_is_converted_or_named() {
    let queues = "Source: !GetAtt Queue.Arn, Target: !GetAtt Fifo.Arn";
    let kafka = "Source: 'smk://broker.test:9092', Target: !GetAtt Queue.Arn, SourceParameters: \
                 {SelfManagedKafkaParameters: {TopicName: t, StartingPosition: LATEST";
    let to = |target: &str| format!("Source: !GetAtt Queue.Arn, Target: '{target}'");
    let from = |source: &str| format!("Source: 'arn:aws:{source}', Target: !GetAtt Queue.Arn");
    let filter = |pattern: &str| {
        format!("{queues}, SourceParameters: {{FilterCriteria: {{Filters: [{{Pattern: {pattern}}}]}}}}")
    };
    let bus = to("arn:aws:events:eu-west-1:111122223333:event-bus/default");
    let machine = to("arn:aws:states:eu-west-1:111122223333:stateMachine:m");
    for (properties, expected) in [
        (queues.to_owned(), "Source: arn:aws:sqs:us-east-1:000000000001:Queue"),
        (queues.to_owned(), "Target: arn:aws:sqs:us-east-1:000000000001:Fifo.fifo"),
        (format!("{queues}, DesiredState: STOPPED"), "DesiredState: STOPPED"),
        (filter(r#"'{"body":{"a":[1]}}'"#), r#"{"body":{"a":[1]}}"#),
        (filter(r#"'{"awsRegion":["eu-west-1"]}'"#), r#"["eu-west-1","us-east-1"]"#),
        (filter(r#"'{"body":{"account":["111122223333"]}}'"#), r#"["111122223333","000000000001"]"#),
        (to("arn:aws:events:us-east-1:111122223333:event-bus/default"), "is in another AWS region"),
        (filter("!Ref Topic"), "skipped: It: `Topic` (AWS::SNS::Topic) exists only in AWS"),
        (
            format!("{queues}, SourceParameters: {{SqsQueueParameters: {{MaximumBatchingWindowInSeconds: 5}}}}"),
            "BatchingWindowSeconds: 5",
        ),
        (format!("{queues}, TargetParameters: {{SqsQueueParameters: {{MessageGroupId: g}}}}"), "MessageGroupId: g"),
        (format!("{queues}, TargetParameters: {{InputTemplate: '<$.body>'}}"), "<$.body>"),
        (format!("{queues}, LogConfiguration: {{Level: INFO}}"), "skipped: It: the property `LogConfiguration`"),
        (format!("{queues}, Enrichment: '{FUNCTION}'"), "Name: aws-111122223333-eu-west-1"),
        (
            format!("{queues}, Enrichment: 'arn:aws:states:eu-west-1:111122223333:stateMachine:m'"),
            "skipped: It: its enrichment",
        ),
        (format!("{bus}, TargetParameters: {{EventBridgeEventBusParameters: {{Source: shop}}}}"), "EventSource: shop"),
        (
            format!("{bus}, TargetParameters: {{EventBridgeEventBusParameters: {{EndpointId: e}}}}"),
            "the property `EndpointId`",
        ),
        (
            format!(
                "{machine}, TargetParameters: {{StepFunctionStateMachineParameters: {{InvocationType: REQUEST_RESPONSE}}}}"
            ),
            "skipped: It: `REQUEST_RESPONSE`",
        ),
        (machine.clone(), "skipped: It: `REQUEST_RESPONSE`"),
        (to("arn:aws:ecs:eu-west-1:111122223333:cluster/c"), "skipped: It: Bascule has no equivalent"),
        (from("kinesis:eu-west-1:111122223333:stream/s"), "skipped: It: Kinesis streams"),
        (from("dynamodb:eu-west-1:111122223333:table/t/stream/s"), "skipped: It: DynamoDB streams"),
        (from("mq:eu-west-1:111122223333:broker:b:1"), "skipped: It: the ARN of a broker"),
        (format!("{kafka}}}}}"), "ConnectionArn: arn:aws:events:us-east-1:000000000001:connection/pipe-It"),
        (format!("{kafka}, Credentials: {{SaslScram256Auth: a}}}}}}"), "SaslMechanism: SCRAM_SHA_256"),
        (format!("{kafka}, Credentials: {{BasicAuth: a}}}}}}"), "skipped: It: its login is in Secrets Manager"),
    ] {
        check(&resource("Pipes::Pipe", &format!("{ROLE}, {properties}"), ""), expected);
    }
}

#[test]
fn the_mapping_of_a_queue_becomes_a_pipe_with_a_role() {
    let mapping = |more: &str| {
        resource(
            "Lambda::EventSourceMapping",
            &format!("FunctionName: f, EventSourceArn: !GetAtt Queue.Arn, {more}"),
            "",
        )
    };
    let events = "Events: {Jobs: {Type: SQS, Properties: {Queue: !GetAtt Queue.Arn, BatchSize: 7, \
                  FilterCriteria: {Filters: [{Pattern: '{\"body\":[\"a\"]}'}]}}}}";
    let sam = resource("Serverless::Function", &format!("FunctionName: f, AutoPublishAlias: live, {events}"), "");
    let stream = "FunctionName: f, EventSourceArn: 'arn:aws:kinesis:eu-west-1:111122223333:stream/s'";
    for (result, expected) in [
        (&mapping("Enabled: false"), "DesiredState: STOPPED"),
        (&mapping("Enabled: true"), &*format!("Target: {FUNCTION}\n")),
        (&mapping("Enabled: true"), "arn:aws:pipes:us-east-1:000000000001:pipe/It"),
        (&mapping("Enabled: true"), "sqs:ChangeMessageVisibility"),
        (&mapping("Enabled: true"), "WrapRecords: true"),
        (&mapping("Enabled: true"), "must answer within 60 seconds"),
        (&mapping("ScalingConfig: {MaximumConcurrency: 500}"), "MaxConcurrency: 128"),
        (&mapping("MetricsConfig: {Metrics: [EventCount]}"), "skipped: It: the property `MetricsConfig`"),
        (&resource("Lambda::EventSourceMapping", stream, ""), "skipped: It: Kinesis streams"),
        (&sam, "function:f:live\n"),
        (&sam, "BatchSize: 7"),
        (&sam, r#"{"body":["a"]}"#),
        (&sam, "RoleName: pipe-ItJobs"),
    ] {
        check(result, expected);
    }
}

#[test]
fn the_output_of_the_aws_cli_is_recognized() {
    let listed = format!(
        r#""Name":"p","Arn":"arn:aws:pipes:eu-west-1:111122223333:pipe/p","DesiredState":"RUNNING",
           "CurrentState":"RUNNING","Source":"{QUEUE}","Target":"{FUNCTION}""#
    );
    let list = format!(r#"{{"Pipes":[{{{listed}}}]}}"#);
    let described = format!(r#"{list}{{{listed},"RoleArn":"arn:aws:iam::111122223333:role/r","Tags":{{"a":"b"}}}}"#);
    let mappings = format!(
        r#"{{"EventSourceMappings":[{{"UUID":"1-2","EventSourceArn":"{QUEUE}","FunctionArn":"{FUNCTION}","BatchSize":3,
           "State":"Disabled","StateTransitionReason":"USER_INITIATED","LastModified":1.5,"FunctionResponseTypes":[]}}]}}"#
    );
    check(&imported(&[("a.json", &list)], ""), "skipped: p: `RoleArn` is missing; add the output of");
    for (text, expected) in
        [(&described, "Name: p\n"), (&mappings, "DesiredState: STOPPED"), (&mappings, "BatchSize: 3")]
    {
        let result = imported(&[("a.json", text)], "");
        check(&result, expected);
        assert!(!result.contains("skipped: "), "{result}");
    }
}
