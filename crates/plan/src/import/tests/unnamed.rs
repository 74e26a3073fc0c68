//! Tests of resources that a template leaves to CloudFormation to name.

use serde_json::{Value, json};

use super::{check, imported_with};
use crate::import::ImportOptions;

const TEMPLATE: &str = "
Transform: AWS::Serverless-2016-10-31
Resources:
  Worker:
    Type: AWS::Serverless::Function
    Properties: {AutoPublishAlias: live, Events: {Order: {Type: EventBridgeRule, Properties: {Pattern: {a: [1]}}}}}
  Plain: {Type: AWS::Lambda::Function}
  Blue: {Type: AWS::Lambda::Alias, Properties: {Name: blue, FunctionName: !Ref Plain}}
  Fixed: {Type: AWS::Lambda::Version, Properties: {FunctionName: !GetAtt Plain.Arn}}
  Flow: {Type: AWS::StepFunctions::StateMachine}
  Topic: {Type: AWS::SNS::Topic, Properties: {FifoTopic: true}}
  Stream: {Type: AWS::Kinesis::Stream}
  Api: {Type: AWS::ApiGateway::RestApi}
  Bucket: {Type: AWS::S3::Bucket}
  Key: {Type: AWS::KMS::Key}
  Queue: {Type: AWS::SQS::Queue}
  Logs: {Type: AWS::Logs::LogGroup}
  Rule: {Type: AWS::Events::Rule, Properties: {EventPattern: {x: [VALUE]}}}
";

/// The logical ID, type and physical ID of each resource.
const DEPLOYED: [(&str, &str, &str); 13] = [
    ("Worker", "Lambda::Function", "shop-Worker-A1"),
    ("WorkerOrder", "Events::Rule", "shop-WorkerOrder-A1"),
    ("Plain", "Lambda::Function", "shop-Plain-A1"),
    ("Blue", "Lambda::Alias", "arn:aws:lambda:eu-west-1:111122223333:function:shop-Plain-A1:blue"),
    ("Fixed", "Lambda::Version", "arn:aws:lambda:eu-west-1:111122223333:function:shop-Plain-A1:7"),
    ("Flow", "StepFunctions::StateMachine", "arn:aws:states:eu-west-1:111122223333:stateMachine:Flow-A1"),
    ("Topic", "SNS::Topic", "arn:aws:sns:eu-west-1:111122223333:shop-Topic-A1.fifo"),
    ("Stream", "Kinesis::Stream", "shop-Stream-A1"),
    ("Api", "ApiGateway::RestApi", "a1b2c3"),
    ("Bucket", "S3::Bucket", "shop-bucket-a1"),
    ("Queue", "SQS::Queue", "https://sqs.eu-west-1.amazonaws.com/111122223333/shop-Queue-A1"),
    ("Logs", "Logs::LogGroup", "/shop/Logs-A1"),
    ("Rule", "Events::Rule", "default|shop-Rule-A1"),
];

fn summaries() -> Vec<Value> {
    let one = |(id, kind, physical): (&str, &str, &str)| json!({"LogicalResourceId": id, "ResourceType": format!("AWS::{kind}"), "PhysicalResourceId": physical});
    DEPLOYED.map(one).to_vec()
}

fn described(stack: &str) -> String {
    let mut all = summaries();
    for it in &mut all {
        it["StackName"] = json!("shop");
        it["StackId"] = json!("arn:aws:cloudformation:eu-west-1:111122223333:stack/shop/1-2");
    }
    json!({"StackResources": all}).to_string().replace("shop", stack)
}

fn no_source(options: &mut ImportOptions) {
    (options.source_account, options.source_region, options.aws_access_key_id) = (None, None, None);
}

fn inventing(options: &mut ImportOptions) {
    (options.invents_arns, options.aws_access_key_id) = (true, None);
}

#[test]
fn names_come_from_the_stack_or_are_invented() {
    let (lambda, invented) = ("lambda:eu-west-1:111122223333:function:shop", "lambda:eu-west-1:000000000000:function");
    let listings =
        [described("shop"), json!({"StackResourceSummaries": summaries()}).to_string(), json!(summaries()).to_string()];
    for (value, real, made_up) in [
        ("!GetAtt Plain.Arn", &*format!("{lambda}-Plain-A1\""), &*format!("{invented}:Plain-invented\"")),
        ("!Ref Plain", "[\"shop-Plain-A1\"]", "[\"Plain-invented\"]"),
        ("!Ref Worker.Alias", "shop-Worker-A1:live\"", "Worker-invented:live\""),
        ("!Ref Blue", &format!("{lambda}-Plain-A1:blue"), &format!("{invented}:Plain-invented:blue")),
        ("!GetAtt Fixed.FunctionArn", "shop-Plain-A1:7", "Plain-invented:Fixed-invented"),
        ("!Ref Flow", "111122223333:stateMachine:Flow-A1", "000000000000:stateMachine:Flow-invented"),
        ("!GetAtt Flow.Name", "[\"Flow-A1\"]", "[\"Flow-invented\"]"),
        ("!GetAtt Topic.TopicArn", "111122223333:shop-Topic-A1.fifo", "000000000000:Topic-invented.fifo"),
        ("!GetAtt Stream.Arn", "111122223333:stream/shop-Stream-A1", "000000000000:stream/Stream-invented"),
        ("!Ref Api", "[\"a1b2c3\"]", "[\"invented000101fa\"]"),
        ("!GetAtt Bucket.Arn", "arn:aws:s3:::shop-bucket-a1", "arn:aws:s3:::bucket-invented"),
        ("!GetAtt Key.Arn", "skipped: Rule: `Key.Arn`", "kms:eu-west-1:000000000000:key/Key-invented"),
        ("!GetAtt Bucket.DomainName", "skipped: Rule: `Bucket.DomainName`", "skipped: Rule: `Bucket.DomainName`"),
        (
            "a",
            &format!("Arn: arn:aws:{lambda}-Worker-A1:live\n"),
            &format!("Arn: arn:aws:{invented}:Worker-invented:live\n"),
        ),
        ("a", "Name: shop-Queue-A1\n", "Name: Queue\n"),
        ("a", "Name: shop-Rule-A1\n", "Name: Rule\n"),
        ("a", "Name: shop-WorkerOrder-A1\n", "note: Worker: its name `Worker-invented` is invented"),
        ("a", "LogGroupName: /shop/Logs-A1\n", "LogGroupName: Logs\n"),
    ] {
        let template = TEMPLATE.replace("VALUE", value);
        for listing in &listings {
            let result = imported_with(&[("t.yaml", &template), ("r.json", listing)], "", no_source);
            check(&result, real);
            assert!(!result.contains("invented"), "{result}");
        }
        let result = imported_with(&[("t.yaml", &template)], "", inventing);
        check(&result, made_up);
        assert_eq!(result.contains("Plain-invented"), result.contains("note: Plain: its name"), "{result}");
    }
}

#[test]
fn a_listing_must_fit_its_template() {
    let (template, shop, other) = (&*TEMPLATE.replace("VALUE", "a"), &*described("shop"), &*described("other"));
    let failed = shop.replace("\"StackName\"", "\"ResourceStatus\":\"CREATE_FAILED\",\"StackName\"");
    let (elsewhere, retyped) = (other.replace("eu-west-1", "eu-west-2"), shop.replace("SQS::Queue", "SNS::Topic"));
    let rows: [(&[(&str, &str)], &str); 8] = [
        (&[("r.json", shop)], "error: add the output of `aws cloudformation get-template`"),
        (&[("t.yaml", template), ("r.json", shop), ("o.json", other)], "error: 2 listed stacks have a resource"),
        (&[("other.yaml", template), ("r.json", shop), ("o.json", other)], "function:other-Worker-A1"),
        (&[("t.yaml", template), ("r.json", shop), ("o.json", &elsewhere)], "error: one account and region at a time"),
        (
            &[("t.yaml", template), ("o.json", &elsewhere)],
            "error: is in region eu-west-2, but --source-region is eu-west-1",
        ),
        (&[("t.yaml", template), ("r.json", &failed)], "`Worker.Arn` (AWS::Serverless::Function) exists only in AWS"),
        (&[("t.yaml", template), ("r.json", &retyped)], "Name: Queue\n"),
        (&[("t.yaml", template), ("r.json", r#"{"StackResources":[{}]}"#)], "error: `LogicalResourceId` is missing"),
    ];
    for (files, expected) in rows {
        check(&imported_with(files, "", |_| {}), expected);
    }
}
