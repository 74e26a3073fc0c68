//! Tests when `import` invents ARNs.

use std::fs;

use bascule_tests::Outcome;
use bascule_tests::daemon::{Daemon, Options};

use crate::operator::shell::{contains, sh};

const TEMPLATE: &str = "Transform: AWS::Serverless-2016-10-31
Resources:
  Worker:
    Type: AWS::Serverless::Function
    Properties: {Events: {Order: {Type: EventBridgeRule, Properties: {Pattern: {source: [shop]}}}}}
";
const LISTING: &str = r#"{"StackResourceSummaries":[{"LogicalResourceId":"Other","PhysicalResourceId":"o","ResourceType":"AWS::SNS::Topic"}]}"#;

#[test]
fn arns_are_invented_only_where_nothing_points_to_a_real_account() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    fs::write(daemon.home().join("t.yaml"), TEMPLATE)?;
    let offline = "--region us-east-1 --account";
    for (flags, is_invented) in [
        (format!("{offline} 000000000000"), true),
        (format!("{offline} 000000000000 --invent-arns=false"), false),
        (format!("{offline} 000000000000 --source-account 111122223333"), false),
        (format!("{offline} 000000000000 --aws-access-key-id KEY"), false),
        (format!("{offline} 000000000000 '{LISTING}'"), false),
        (format!("{offline} 111122223333"), false),
        (format!("{offline} 111122223333 --invent-arns"), true),
        // This node has the account 000000000000 too, but is no emulator.
        (String::new(), false),
    ] {
        let said = sh(&daemon, &format!("bascule import aws t.yaml {flags}"), 0)?;
        contains(&said, if is_invented { "`Worker-invented` is invented" } else { "exists only in AWS" })?;
    }
    sh(&daemon, "bascule import aws - --invent-arns --out invented < t.yaml", 0)?;
    contains(&sh(&daemon, "bascule plan invented", 3)?, "connection")
}
