//! Demonstrates least privilege: a service that may only put events, and a role that may only invoke the rules'
//! targets.

use anyhow::{Context as _, ensure};
use bascule_api::client::Context;
use bascule_tests::Outcome;
use bascule_tests::certificates::TestCertificates;
use bascule_tests::daemon::Daemon;
use serde_json::Value;

use crate::commands::{Commands, EchoCommand};
use crate::{BUS, say};

/// The account of `basculed dev`.
const ACCOUNT: &str = "000000000000";
/// The user name of the publishing service.
const PUBLISHER: &str = "checkout";
/// The role of all targets.
const ROLE: &str = "deliver";

/// Creates the service's user with the built-in publisher policy, and returns its context.
///
/// # Errors
/// Fails if a command fails.
pub fn publisher(commands: &Commands, daemon: &Daemon) -> Outcome<Context> {
    let (context, identity) = TestCertificates::of(daemon)?.named(PUBLISHER)?;
    let words = ["user", "create", PUBLISHER, "--identity", &identity, "--attach", "BasculePublisher"];
    commands.run(&words, EchoCommand::Yes)?;
    Ok(context)
}

/// Creates the role for invoking targets and returns its ARN.
///
/// # Errors
/// Fails if a command fails.
pub fn role(commands: &Commands) -> Outcome<String> {
    let made = commands.run(&["role", "create", ROLE, "--for-rules", "--source-account", ACCOUNT], EchoCommand::Yes)?;
    let document = format!(
        r#"{{"Version":"2012-10-17","Statement":[
            {{"Sid":"Queues","Effect":"Allow","Action":"sqs:SendMessage","Resource":"arn:aws:sqs:us-east-1:{ACCOUNT}:*"}},
            {{"Sid":"Receiver","Effect":"Allow","Action":"events:InvokeApiDestination","Resource":"arn:aws:events:us-east-1:{ACCOUNT}:api-destination/*"}}]}}"#
    );
    let file = commands.file("deliver.json", &document)?;
    let words = ["role", "put-policy", ROLE, "--policy-name", "targets", "--document", &file];
    commands.run(&words, EchoCommand::Yes)?;
    arn(&made)
}

/// Demonstrates that the service is denied when it tries to create a rule. Also shows the policy statement that allows
/// it to put events.
///
/// # Errors
/// Fails if the service is not denied or a command fails.
pub fn refused(commands: &Commands, context: &Context) -> Outcome {
    let pattern = r#"{"source":[{"prefix":""}]}"#;
    let told = commands.refused(&["rule", "put", "everything", "--bus", BUS, "--pattern", pattern], context)?;
    ensure!(told.contains("events:PutRule"), "the refusal names no action: {told}");
    let bus = format!("arn:aws:events:us-east-1:{ACCOUNT}:event-bus/{BUS}");
    commands.show(&["authz", "explain", &format!("user/{PUBLISHER}"), "events:PutEvents", &bus])
}

fn arn(answer: &Value) -> Outcome<String> {
    let arn = answer["Arn"].as_str().with_context(|| format!("an answer without `Arn`: {answer}"))?;
    say(&format!("     {arn}"));
    Ok(arn.to_owned())
}
