//! Tests of the conversion. tests/aws/test_import.py applies imported folders to a daemon.

use bascule_model::name::AccountId;

use super::*;

mod pipes;
mod unnamed;

/// The files and the report as one text, or the error.
fn imported(files: &[(&str, &str)], parameters: &str) -> String {
    imported_with(files, parameters, |_| {})
}

fn imported_with(files: &[(&str, &str)], parameters: &str, change: fn(&mut ImportOptions)) -> String {
    let mut documents = Vec::new();
    for (path, text) in files {
        match sources::parse(text) {
            Ok(nodes) => documents.extend(nodes.into_iter().map(|node| SourceDocument { path: path.into(), node })),
            Err(problem) => return format!("error: {problem}"),
        }
    }
    let mut options = ImportOptions {
        destination: Scope::new("aws", "us-east-1", AccountId::from_number(1).unwrap()).unwrap(),
        source_account: Some("111122223333".to_owned()),
        source_region: Some("eu-west-1".to_owned()),
        stack_name: None,
        aws_access_key_id: Some("KEY".to_owned()),
        aws_endpoint: None,
        invents_arns: false,
        parameters: sources::parameters(if parameters.is_empty() { "{}" } else { parameters }).unwrap(),
    };
    change(&mut options);
    let mut report = ImportReport::default();
    match import(&documents, &options, &mut report) {
        Ok(setup) => {
            let lines = report.0.iter().map(|it| format!("{}: {}: {}\n", it.kind.name(), it.subject, it.message));
            setup.files().unwrap().into_values().chain(lines).collect()
        }
        Err(error) => format!("error: {error}"),
    }
}

#[track_caller]
fn check(result: &str, expected: &str) {
    assert_eq!(result.starts_with("error: "), expected.starts_with("error: "), "expected {expected} in:\n{result}");
    assert!(result.contains(expected.trim_start_matches("error: ")), "expected {expected} in:\n{result}");
    assert!(!result.contains("hunter2"), "{result}");
}

const TEMPLATE: &str = "
Parameters:
  Version: {Type: String, Default: 1.10}
  Flag: {Type: String, Default: True}
  Stage: {Type: String, AllowedValues: [dev, prod]}
  Secret: {Type: String, NoEcho: true, Default: hunter2}
  Stored: {Type: 'AWS::SSM::Parameter::Value<String>', Default: /a}
Mappings: {M: {eu-west-1: {k: [a, b]}}}
Conditions:
  Set: !Equals [!Ref Flag, true]
  Never: !And [!Condition Set, !Or [!Not [!Condition Set], !Equals [a, b]]]
  Loop: !Not [!Condition Loop]
Resources:
  Topic: {Type: AWS::SNS::Topic}
  Queue: {Type: AWS::SQS::Queue}
  Fifo: {Type: AWS::SQS::Queue, Properties: {FifoQueue: true}}
  Absent: {Type: AWS::SQS::Queue, Condition: Never}
";

fn resource(kind: &str, properties: &str, parameters: &str) -> String {
    imported(&[("t.yaml", &format!("{TEMPLATE}  It: {{Type: AWS::{kind}, Properties: {{{properties}}}}}"))], parameters)
}

fn evaluate(expression: &str, parameters: &str) -> String {
    resource("Events::Rule", &format!("EventPattern: {{x: [{expression}]}}"), parameters)
}

#[test]
fn a_template_whose_conditions_switch_everything_off_says_so() {
    let text = "Parameters: {Use: {Type: String, Default: 'no'}}\nConditions: {Wanted: !Equals [!Ref Use, 'yes']}\n\
                Resources: {Queue: {Type: AWS::SQS::Queue, Condition: Wanted}}";
    check(&imported(&[("t.yaml", text)], ""), "error: these conditions are false: `Wanted`");
    check(&imported(&[("t.yaml", text)], r#"{"Use":"yes"}"#), "Queue");
}

#[test]
fn a_deny_of_fifo_queues_by_wildcard_also_covers_the_imported_ones() {
    let deny = "{Effect: Deny, Principal: '*', Action: 'sqs:*', Resource: 'arn:aws:sqs:eu-west-1:111122223333:*.fifo'}";
    let result =
        resource("SQS::QueuePolicy", &format!("Queues: [!Ref Fifo], PolicyDocument: {{Statement: [{deny}]}}"), "");
    check(&result, "arn:aws:sqs:us-east-1:000000000001:*.fifo");
}

#[test]
fn the_alias_in_the_globals_of_sam_gets_the_events_and_an_imported_fifo_queue_needs_no_connection() {
    let events = "Events: {Jobs: {Type: SQS, Properties: {Queue: !GetAtt Fifo.Arn}}}";
    let function = format!("  It: {{Type: AWS::Serverless::Function, Properties: {{FunctionName: f, {events}}}}}");
    let result = imported(
        &[("t.yaml", &format!("{TEMPLATE}{function}\nGlobals: {{Function: {{AutoPublishAlias: live}}}}"))],
        "",
    );
    check(&result, "function:f:live");
    assert!(!result.contains("aws-000000000001-us-east-1"), "{result}");
}

#[test]
fn functions_are_evaluated() {
    for (expression, expected) in [
        ("!Ref Version, null, 5, !Ref AWS::NoValue", r#"["1.10",null,5]"#),
        ("!Sub ['${a}-${Queue.QueueName}-${!b}', {a: 007}]", r#"["007-Queue-${b}"]"#),
        ("!Select [1, !Split [/, a/b]]", r#"["b"]"#),
        ("!Join [+, !FindInMap [M, !Ref AWS::Region, k]]", r#"["a+b"]"#),
        ("!FindInMap [M, a, k, {DefaultValue: d}]", r#"["d"]"#),
        ("!If [Set, a, !Ref Stage], !If [Never, a, b]", r#"["a","b"]"#),
        ("{Fn::Length: [a, b]}, {Fn::ToJsonString: [1]}", r#"[2,"[1]"]"#),
        ("!Ref Topic", "skipped: It: `Topic` (AWS::SNS::Topic) exists only in AWS"),
        ("!Ref Stage", "error: line 18: `It`: the parameter `Stage` has no value"),
        ("!Ref Secret", "error: NoEcho parameter `Secret` has no value"),
        ("!Ref Stored", "error: `Stored` has no value"),
        ("!Ref Typo", "error: neither a parameter nor a resource"),
        ("!Ref Absent", "error: whose condition is false"),
        ("!Reff Queue", "error: `Fn::Reff` at line 18 is unknown"),
        ("!ImportValue other", "error: no template exports `other`"),
        ("'{{resolve:ssm:/a}}'", "error: --parameter 'ssm:/a=VALUE'"),
        ("!Select [2, [a]]", "error: has no item 2"),
        ("!If [Loop, a, b]", "error: refers to itself"),
    ] {
        check(&evaluate(expression, ""), expected);
    }
    check(&resource("SQS::Queue", "QueueName: !Sub '${It.Arn}'", ""), "error: refers to itself");
    check(&imported(&[("t.yaml", &format!("Transform: Mine{TEMPLATE}"))], ""), "error: `Mine` is not supported");
}

#[test]
fn parameters_have_several_forms() {
    for (parameters, expected) in [
        (r#"[{"ParameterKey":"Stage","ParameterValue":"dev"}]"#, r#"["dev"]"#),
        (r#"{"Parameters":{"Stage":"dev"}}"#, r#"["dev"]"#),
        (r#"["Stage=dev"]"#, r#"["dev"]"#),
        ("# dev\nVersion=2\nStage=dev\n", r#"["dev"]"#),
        ("Stage: test", "error: must be one of: dev, prod"),
        ("Stag: dev", "error: no template uses `Stag`"),
    ] {
        check(&evaluate("!Ref Stage", parameters), expected);
    }
    check(&evaluate("!Sub '{{resolve:ssm:/${Version}}}', !Ref Topic", "ssm:/1.10: a\nTopic: b"), r#"["a","b"]"#);
}

#[test]
fn an_empty_parameters_file_is_refused() {
    for text in ["", " \r\n", "# Stage: dev\n"] {
        assert_eq!(sources::parameters(text).unwrap_err().text, "the file is empty");
    }
    assert!(sources::parameters("[]").unwrap().is_empty());
}

#[test]
fn one_error_names_all_missing_values() {
    let template = "
Parameters:
  A: {Type: String}
  B: {Type: String}
  C: {Type: String}
  D: {Type: String}
  E: {Type: String}
  F: {Type: String}
  Key: {Type: String, NoEcho: true}
  Code: {Type: String}
Conditions:
  Wanted: !And [!Equals [!Ref C, x], !Equals [!Ref D, x]]
Resources:
  One: {Type: AWS::SQS::Queue, Properties: {QueueName: !Sub '${A}-${B}-${AWS::StackName}'}}
  Two: {Type: AWS::Events::EventBus, Properties: {Name: !If [Wanted, !Ref E, !ImportValue bus]}}
  Login:
    Type: AWS::Events::Connection
    Properties: {AuthParameters: {ApiKeyAuthParameters: {ApiKeyName: k, ApiKeyValue: !Ref Key}}}
  Worker:
    Type: AWS::Serverless::Function
    Properties: {CodeUri: !Ref Code, Events: {Daily: {Type: Schedule, Properties: {Schedule: !Ref F}}}}
";
    let others = ["B", "C", "D", "E", "F", "bus"].map(|name| format!("--parameter '{name}=VALUE'")).join(" ");
    let expected = format!("error: --parameter 'A=VALUE'; other values are missing too: {others} --stack-name NAME");
    check(&imported(&[("t.yaml", template)], ""), &expected);
}

#[test]
fn each_property_decides_the_type_of_its_value() {
    let archive = "SourceArn: 'arn:aws:events:eu-west-1:111122223333:event-bus/default', RetentionDays";
    for (kind, properties, expected) in [
        ("Events::Archive", format!("{archive}: !Ref Version").as_str(), "RetentionDays: 30"),
        ("Events::Archive", &format!("{archive}: soon"), "error: `RetentionDays`: \"soon\" is not allowed"),
        ("SQS::Queue", "DelaySeconds: !Ref Version", "DelaySeconds: 30"),
        ("SQS::Queue", "FifoQueue: yes", "It.fifo"),
        ("SQS::Queue", "QueueName: q.fifo", "error: a queue has `FifoQueue: true` exactly if"),
        ("SQS::Queue", "FifoQueue: maybe", "error: `FifoQueue` must be true or false"),
        ("Events::EventBus", "Description: 1234567890.12345678901234567890", "1234567890.12345678901234567890"),
        ("Events::EventBus", "Tags: [{Key: 1, Value: 1.10}]", "1.10"),
        ("Events::EventBusPolicy", "StatementId: 7, Principal: 444455556666, Action: events:PutEvents", r#""Sid":"7""#),
        ("Events::Rule", "EventPattern: {a: [1.5, '2', true, !Ref Version]}", r#"{"a":[1.5,"2",true,"30"]}"#),
        ("Events::Rule", "EventPattern: {a: [{numeric: ['>', !Ref Version]}]}", r#"{"numeric":[">",30]}"#),
        ("Events::Rule", "EventPattern: {a: [{exists: !Ref Flag}], numeric: ['1']}", r#"true}],"numeric":["1"]"#),
    ] {
        check(&resource(kind, properties, "Version: 30"), expected);
    }
    for (default, operand, expected) in
        [("yes", "true", "same"), ("Off", "'false'", "same"), ("NO", "'NO'", "same"), ("'yes'", "true", "other")]
    {
        let template = format!(
            "Parameters: {{P: {{Type: String, Default: {default}}}}}\nConditions: {{C: !Equals [!Ref P, {operand}]}}\n\
             Resources: {{Q: {{Type: AWS::SQS::Queue, Properties: {{QueueName: !If [C, same, other]}}}}}}"
        );
        check(&imported(&[("t.yaml", &template)], ""), &format!("Name: {expected}"));
    }
}

#[test]
fn invalid_names_are_refused() {
    check(&resource("Events::EventBus", "Name: a b", ""), "error: `a b`");
    check(&resource("Events::Rule", "EventBusName: a b, EventPattern: {a: [1]}", ""), "error: `a b`");
    check(&resource("SQS::Queue", "QueueName: a b", ""), "error: `a b`");
}

#[test]
fn partner_buses_are_imported_with_a_note() {
    for (kind, properties) in [
        ("Events::EventBus", "Name: aws.partner/crm/a, EventSourceName: aws.partner/crm/a"),
        ("Events::Rule", "EventBusName: aws.partner/crm/a, EventPattern: {a: [1]}"),
    ] {
        check(&resource(kind, properties, ""), "Name: aws.partner/crm/a");
        check(&resource(kind, properties, ""), "note: It: an offer in AWS does not carry over");
    }
    check(
        &resource("Events::EventBus", "Name: a, EventSourceName: b", ""),
        "skipped: It: the property `EventSourceName`",
    );
}

#[test]
fn expansion_is_limited() {
    let queue =
        |at: usize, name: &str| format!("  Q{at}: {{Type: AWS::SQS::Queue, Properties: {{QueueName: {name}}}}}\n");
    let doubling: String = (0..20).map(|at| queue(at, &format!("!Sub '${{Q{0}}}${{Q{0}}}'", at + 1))).collect();
    let template = format!("Resources:\n{doubling}{}", queue(20, &"x".repeat(100_000)));
    check(&imported(&[("t.yaml", &template)], ""), "error: expand to more than");
}

#[test]
fn a_redrive_allow_policy_names_the_queues_of_the_cluster() {
    let policy = "RedriveAllowPolicy: {redrivePermission: byQueue, sourceQueueArns: [!GetAtt Queue.Arn]}";
    let found = resource("SQS::Queue", &format!("KmsDataKeyReusePeriodSeconds: 300, {policy}"), "");
    check(&found, "RedrivePermission: byQueue");
    check(&found, "arn:aws:sqs:us-east-1:000000000001:Queue");
    assert!(!found.contains("KmsDataKeyReusePeriodSeconds"), "{found}");
}

#[test]
fn targets_are_rewritten_or_reported() {
    for (target, expected) in [
        ("Arn: !GetAtt Queue.Arn", "arn:aws:sqs:us-east-1:000000000001:Queue"),
        ("Arn: !GetAtt Queue.Arn, SqsParameters: {MessageGroupId: a}", "MessageGroupId: a"),
        ("Arn: !GetAtt Fifo.Arn", "Arn: arn:aws:sqs:us-east-1:000000000001:Fifo.fifo"),
        ("Arn: !Ref Topic", "note: It: no target is left"),
        ("Arn: !Ref Queue", "error: expected an ARN"),
        ("Arn: 'arn:aws:ecs:eu-west-1:111122223333:cluster/c'", "target `t`: Bascule has no equivalent"),
        ("Arn: 'arn:aws:lambda:eu-west-1:111122223333:function:f'", "arn:aws:events:us-east-1:000000000001:rule/It"),
        ("Arn: 'arn:aws:sns:eu-west-2:444455556666:t'", "Name: aws-444455556666-eu-west-2"),
        ("Arn: 'arn:aws:sqs:eu-west-1:111122223333:q.fifo'", "Arn: arn:aws:sqs:eu-west-1:111122223333:q.fifo"),
        (
            "Arn: 'arn:aws:kinesis:eu-west-1:111122223333:stream/s', KinesisParameters: {PartitionKeyPath: $.id}",
            "PartitionKeyPath: $.id",
        ),
        (
            "Arn: 'arn:aws:events:eu-west-2:111122223333:event-bus/b', RoleArn: 'arn:aws:iam::111122223333:role/r'",
            "Arn: arn:aws:events:eu-west-2:111122223333:event-bus/b",
        ),
        ("Arn: 'arn:aws:sqs:eu-west-2:111122223333:q'", "is in another region"),
        ("Arn: 'arn:aws:sqs:eu-west-1:444455556666:q'", "`arn:aws:sqs:us-east-1:444455556666:q` is in another account"),
        ("Arn: 'arn:aws:events:eu-west-1:111122223333:api-destination/d/1-2'", "note: It: it needs `d` "),
    ] {
        check(
            &resource("Events::Rule", &format!("ScheduleExpression: rate(1 day), Targets: [{{Id: t, {target}}}]"), ""),
            expected,
        );
    }
}

#[test]
fn a_named_sam_function_is_the_target_of_its_events() {
    let events = "Events: {Daily: {Type: Schedule, Properties: {Schedule: rate(1 day)}}}";
    for (properties, expected) in [
        ("FunctionName: f", "Arn: arn:aws:lambda:eu-west-1:111122223333:function:f\n"),
        ("FunctionName: f, AutoPublishAlias: live", "function:f:live\n"),
        ("Timeout: 3", "--parameter 'It.Arn=VALUE'"),
    ] {
        check(&resource("Serverless::Function", &format!("{properties}, {events}"), ""), expected);
    }
}

#[test]
fn a_bus_target_gets_the_role_of_its_rule() {
    let rule = "ScheduleExpression: rate(1 day), RoleArn: 'arn:aws:iam::111122223333:role/r', \
                Targets: [{Id: t, Arn: 'arn:aws:events:eu-west-1:111122223333:event-bus/b'}]";
    let result = resource("Events::Rule", rule, "");
    assert_eq!(result.matches("RoleArn: arn:aws:iam::000000000001:role/r").count(), 2, "{result}");
}

#[test]
fn a_deny_is_never_dropped() {
    for (statement, expected) in [
        ("Effect: Allow, Resource: !Ref Topic", "skipped: It: policy statement 1"),
        ("Effect: Deny, Resource: !Ref Topic", "error: exists only in AWS"),
        ("Effect: Deny, Resource: '*'", r#""Effect":"Deny","Principal":{"AWS":"000000000001"}"#),
    ] {
        let document = format!("{{Statement: [{{Action: 'sqs:*', Principal: {{AWS: 111122223333}}, {statement}}}]}}");
        check(
            &resource("SQS::QueuePolicy", &format!("Queues: [!Ref Topic, !Ref Queue], PolicyDocument: {document}"), ""),
            expected,
        );
    }
}

fn rule(bus: &str) -> String {
    format!(
        r#"{{"Name":"paid","Arn":"arn:aws:events:eu-west-1:111122223333:rule/{bus}/paid","EventPattern":"{{\"a\":[1]}}"}}"#
    )
}

const TARGETS: &str = r#"{"Targets":[{"Id":"t","Arn":"arn:aws:sqs:eu-west-1:111122223333:q"}]}"#;

#[test]
fn targets_find_their_rule() {
    let rules = format!(r#"{{"Rules":[{},{}]}}"#, rule("a"), rule("b"));
    let found = "note: b/paid: it needs `q`";
    for (path, text, expected) in [
        ("b/paid.targets.json", TARGETS, found),
        ("a/b/paid/targets.json", TARGETS, found),
        ("targets-b-paid.json", TARGETS, found),
        ("x.json", &format!("{}\n{TARGETS}", rule("b")), found),
        ("x.json", &TARGETS.replacen('{', r#"{"Rule":"paid","EventBusName":"b","#, 1), found),
        ("b/paid.json", TARGETS, "skipped: a/paid: its targets are unknown"),
        ("paid.json", TARGETS, "error: 2 resources match"),
        ("x.json", &format!("{rules}{TARGETS}"), "error: 0 resources match"),
    ] {
        check(&imported(&[("rules.json", &rules), (path, text)], ""), expected);
    }
}

#[test]
fn other_cli_output_is_recognized() {
    let details = r#"{"RoleDetailList":[{"RoleName":"r",
        "AssumeRolePolicyDocument":{"Statement":{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"Service":"events.amazonaws.com"}}},
        "RolePolicyList":[{"PolicyName":"p","PolicyDocument":{"Statement":
            {"Effect":"Allow","Action":"events:*","Resource":"arn:aws:events:eu-west-1:111122223333:api-destination/d/*"}}}],
        "AttachedManagedPolicies":[{"PolicyArn":"arn:aws:iam::aws:policy/ReadOnlyAccess"}]}]}"#;
    let archive = r#"{"ArchiveName":"old","ArchiveArn":"arn:aws:events:eu-west-1:111122223333:archive/old",
        "EventSourceArn":"arn:aws:events:eu-west-1:111122223333:event-bus/default","RetentionDays":7}"#;
    for (text, expected) in [
        (details, r#""arn:aws:events:us-east-1:000000000001:api-destination/d""#),
        (details, "ReadOnlyAccess` is managed by AWS"),
        (&details.replace("ReadOnlyAccess", "AWSDenyAll"), "skipped: r: Bascule has no equivalent"),
        (r#"{"TemplateBody":"Resources:\n  Q: {Type: AWS::SQS::Queue}"}"#, "Name: Q"),
        (r#"{"Archives":[{"ArchiveName":"old"}]}"#, "skipped: old: add the output of `aws events describe-archive`"),
        (archive, "EventSourceArn: arn:aws:events:us-east-1:000000000001:event-bus/default"),
        (archive, "RetentionDays: 7"),
        (r#"{"Rules":[],"NextToken":"a"}"#, "one page of a longer list"),
        (r#"{"QueueUrls":["https://localhost/1/q"]}"#, "skipped: q: add the output"),
        (r#"{"name":"package"}"#, "skipped: file: this is neither"),
        (&rule("a").replace("[1]", "[2]"), "error: has a different `EventPattern`"),
        (&rule("b").replace("eu-west-1", "eu-west-2"), "error: import one region at a time"),
        ("{}\n{\n\"a\":1,}", "error: line 3: invalid JSON"),
        ("// rules\n{}", "error: JSON has no comments"),
    ] {
        check(&imported(&[("rule.json", &rule("a")), ("other.json", text)], ""), expected);
    }
}

#[test]
fn registries_schemas_and_discoverers_are_converted() {
    let template = r#"
Resources:
  Shop: {Type: AWS::EventSchemas::Registry, Properties: {RegistryName: shop, Tags: [{Key: team, Value: a}]}}
  Order:
    Type: AWS::EventSchemas::Schema
    Properties: {RegistryName: !GetAtt Shop.RegistryName, SchemaName: shop@Order, Type: JSONSchemaDraft4, Content: '{"title":"t"}'}
  Other:
    Type: AWS::EventSchemas::Schema
    Properties: {RegistryName: other, SchemaName: shop@Order, Type: OpenApi3, Content: '{}'}
  Share:
    Type: AWS::EventSchemas::RegistryPolicy
    Properties:
      RegistryName: !Ref Shop
      RevisionId: '1'
      Policy: {Statement: {Effect: Allow, Principal: {AWS: '444455556666'}, Action: 'schemas:*', Resource: [!Ref Shop, !Ref Order]}}
  Stray: {Type: AWS::EventSchemas::RegistryPolicy, Properties: {RegistryName: other, Policy: {}}}
  Finder:
    Type: AWS::EventSchemas::Discoverer
    Properties: {SourceArn: 'arn:aws:events:eu-west-1:111122223333:event-bus/default', CrossAccount: false}
"#;
    let result = imported(&[("t.yaml", template)], "");
    for expected in [
        "- RegistryName: shop\n  Policy: ",
        "team: a",
        "arn:aws:schemas:us-east-1:000000000001:registry/shop",
        "arn:aws:schemas:us-east-1:000000000001:schema/shop/shop@Order",
        "  Type: JSONSchemaDraft4\n  Content: |-\n",
        "note: Other: it needs the registry `other`",
        "skipped: Stray: its registry `other` is not imported",
        "DiscovererId: events-event-bus-default",
        "SkipOtherAccounts: true",
    ] {
        check(&result, expected);
    }
    assert_eq!(result.matches("skipped: ").count(), 1, "{result}");
}

#[test]
fn schedules_are_imported_with_their_groups_and_roles() {
    let schedule = |target: &str| {
        let window = "FlexibleTimeWindow: {Mode: FLEXIBLE, MaximumWindowInMinutes: '5'}";
        let role = "RoleArn: 'arn:aws:iam::111122223333:role/r'";
        let properties = format!("ScheduleExpression: rate(1 day), {window}, Target: {{{role}, Arn: {target}}}");
        resource("Scheduler::Schedule", &properties, "")
    };
    let sam = "Transform: AWS::Serverless-2016-10-31
Resources:
  G: {Type: AWS::Scheduler::ScheduleGroup}
  F:
    Type: AWS::Serverless::Function
    Properties:
      FunctionName: f
      Events: {Tick: {Type: ScheduleV2, Properties: {ScheduleExpression: rate(1 day), GroupName: !Ref G}}}";
    let sam = imported(&[("t.yaml", sam)], "");
    for (result, expected) in [
        (&schedule("!GetAtt Queue.Arn"), "Arn: arn:aws:sqs:us-east-1:000000000001:Queue"),
        (&schedule("!GetAtt Queue.Arn"), "MaximumWindowInMinutes: 5"),
        (&schedule("'arn:aws:scheduler:::aws-sdk:sns:publish'"), "Arn: arn:aws:scheduler:::aws-sdk:sns:publish"),
        (&schedule("'arn:aws:scheduler:::aws-sdk:ec2:stopInstances'"), "cannot call `ec2:stopInstances`"),
        (&sam, "GroupName: G"),
        (&sam, "RoleArn: arn:aws:iam::000000000001:role/FTickRole"),
        (&sam, "lambda:InvokeFunction"),
        (&sam, "Name: aws-111122223333-eu-west-1"),
    ] {
        check(result, expected);
    }
}
