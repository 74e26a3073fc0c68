//! Tests what a target's ARN refers to, who may use a connection, and the settings of targets in AWS.

use std::fs;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::DeliveryState;
use bascule_api::v1::{
    CallSettings, PutRuleRequest, PutTargetsRequest, PutTargetsResponse, Target, UpdateConnectionRequest,
};
use bascule_tests::client::{Client, entry, signing, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::peers::aws::{self, Server};
use bascule_tests::peers::{self, Peer};
use bascule_tests::principals::{TestPrincipals, allow, document, trust};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, command};
use serde_json::json;

const PATTERN: &str = r#"{"source":["test"]}"#;
const CONNECTION: &str = "arn:aws:events:us-east-1:000000000000:connection/aws";

async fn put(client: &Client, target: &Target) -> Outcome<PutTargetsResponse> {
    let request = PutTargetsRequest { rule: "all".to_owned(), targets: vec![target.clone()], ..Default::default() };
    Ok(client.session().targets().put_targets(request).await?.into_inner())
}

async fn until_state(client: &Client, state: DeliveryState, delivered: u64) -> Outcome {
    let probe = async || {
        let status = client.deliveries("", "all").await?.pop();
        Ok(status.filter(|it| it.state() == state && it.delivered == delivered).map(drop))
    };
    let waited = until(&format!("{state:?} after {delivered} deliveries"), WAIT_TIMEOUT, probe).await;
    let status = client.deliveries("", "all").await?;
    waited.with_context(|| format!("{status:?}"))
}

/// Runs a command line, and returns what it printed.
fn run(daemon: &Daemon, line: &str, succeeds: bool) -> Outcome<String> {
    let said = command::run(daemon, &line.split(' ').collect::<Vec<_>>())?;
    ensure!((said.code == Some(0)) == succeeds, "`{line}`: {said:?}");
    Ok(said.output + &said.errors)
}

/// The arguments of the `bascule` command that a message recommends.
fn advice(message: &str) -> Outcome<&str> {
    message
        .split('`')
        .find_map(|part| part.strip_prefix("bascule "))
        .with_context(|| format!("no command in: {message}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_without_a_role_waits_until_its_connection_admits_the_rule() -> Outcome {
    let (daemon, server) = (Daemon::start(&Options::small())?, Server::start(aws::LAMBDA)?);
    let client = Client::operator(&daemon).await?;
    let role = peers::create(&client, "lambda", "aws", server.setup()).await?.role_arn;
    let set_role = async |role_arn: &str| {
        let (name, event_pattern, role_arn) = ("all".to_owned(), PATTERN.to_owned(), role_arn.to_owned());
        let request = PutRuleRequest { name, event_pattern, role_arn, ..Default::default() };
        anyhow::Ok(client.session().rules().put_rule(request).await?.into_inner().control_index)
    };
    let event = async |control_index| client.put_after(control_index, entry("test", "put", "{}")).await;
    let function = target("t", &aws::LAMBDA.arn());
    set_role(&role).await?;
    let answer = put(&client, &function).await?;
    ensure!(answer.failed_entries.is_empty() && answer.warnings.is_empty(), "{answer:?}");
    event(answer.control_index).await?;
    until_state(&client, DeliveryState::Flowing, 1).await?;

    // Removing the rule's role opens nothing.
    event(set_role("").await?).await?;
    until_state(&client, DeliveryState::Forbidden, 1).await?;
    let warning = put(&client, &function).await?.warnings.pop().context("no warning")?;
    run(&daemon, advice(&warning.warning_message)?, true)?;
    until_state(&client, DeliveryState::Flowing, 2).await?;

    let request = UpdateConnectionRequest { name: "aws".to_owned(), policy: Some(String::new()), ..Default::default() };
    event(client.session().connections().update_connection(request).await?.into_inner().control_index).await?;
    until_state(&client, DeliveryState::Forbidden, 2).await?;
    ensure!(server.arrivals()?.len() == 2);

    // The open sink does not outlive the connection's secrets.
    let control_index = set_role(&role).await?;
    until_state(&client, DeliveryState::Flowing, 3).await?;
    run(&daemon, "connection deauthorize aws", true)?;
    event(control_index).await?;
    let error = async || {
        Ok(client.deliveries("", "all").await?.pop().filter(|it| it.last_error_message.contains("not authorized")))
    };
    until("the deauthorization", WAIT_TIMEOUT, error).await?;
    ensure!(server.arrivals()?.len() == 3);
    ensure!(run(&daemon, "connection delete aws", false)?.contains("target `t`"));
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_who_may_use_a_connection_sends_events_through_it() -> Outcome {
    let (daemon, server) = (Daemon::start(&Options::small())?, Server::start(aws::LAMBDA)?);
    let principals = TestPrincipals::of(&daemon).await?;
    let operator = principals.operator();
    let function = peers::create(operator, "lambda", "aws", server.setup()).await?;
    operator.rule("", "all", PATTERN).await?;
    let rights =
        [("Allow", "events:*", "*"), ("Allow", "iam:PassRole", "*"), ("Allow", "bascule:UseConnection", CONNECTION)];
    let user = principals.user("developer", &document(&rights[..2])).await?;
    let is_refused = |error: Option<anyhow::Error>| format!("{error:?}").contains("may not bascule:UseConnection");
    ensure!(is_refused(put(&user, &function).await.err()));
    operator.targets("", "all", vec![function.clone()]).await?;
    // A wider pattern would send other events through the connection.
    let wider = r#"{"source":["test","other"]}"#;
    ensure!(is_refused(user.rule("", "all", wider).await.err()));
    operator.allow("developer", &document(&rights)).await?;
    user.targets("", "all", vec![function.clone()]).await?;
    user.rule("", "all", wider).await?;

    // Another account finds no connection on its own bus, and may not use this one on a bus that is open to it.
    let other = principals.account("111122223333", "").await?;
    other.rule("", "all", PATTERN).await?;
    let plain = target("t", &function.arn);
    ensure!(format!("{:?}", put(&other, &plain).await?.failed_entries).contains("No connection reaches"));
    let rule = "arn:aws:events:us-east-1:000000000000:rule/all";
    let open = json!({"Statement": [{"Effect": "Allow", "Principal": {"AWS": "111122223333"}, "Action": "events:PutTargets", "Resource": rule}]});
    let request = bascule_api::v1::PutPermissionRequest { policy: open.to_string(), ..Default::default() };
    operator.session().event_buses().put_permission(request).await?;
    let bus = "arn:aws:events:us-east-1:000000000000:event-bus/default";
    let refused = other.targets(bus, "all", vec![plain]).await.err();
    ensure!(format!("{refused:?}").contains("only the account that owns the bus"), "{refused:?}");
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_and_routes_survive_listing_export_and_apply() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.rule("", "all", PATTERN).await?;
    client.role("carrier", &trust(r#"{"Service":"events.amazonaws.com"}"#), &allow("*", "*")).await?;
    let put = "target put --rule all --role-arn arn:aws:iam::000000000000:role/carrier --arn arn:aws";
    let built_in = format!("{put}:sqs:us-east-1:000000000000:inbox --id b");
    let fifo = format!("{put}:sqs:us-east-1:000000000000:q.fifo --id f --message-group-id $.source --max-batch-size 5");
    let stream = format!("{put}:kinesis:us-east-1:000000000000:stream/s --id k --partition-key-path $.id");
    client.queue("inbox").await?;
    run(&daemon, &built_in, true)?;
    ensure!(run(&daemon, &format!("{built_in} --call-timeout-ms 500"), false)?.contains("does not have this setting"));
    let secret = daemon.home().join("secret");
    fs::write(&secret, "secret")?;
    let create =
        advice(&run(&daemon, &stream, false)?)?.replace("NAME", "aws").replace("FILE", &secret.to_string_lossy());
    // No event is put, so nothing contacts the endpoint.
    let more = "--aws-service sqs --aws-service kinesis --aws-endpoint http://127.0.0.1:9";
    run(&daemon, &format!("{create} {more}"), true)?;
    run(&daemon, &fifo, true)?;
    run(&daemon, &format!("{stream} --call-timeout-ms 500 --max-concurrent-calls 2"), true)?;
    ensure!(run(&daemon, &built_in, true)?.contains("remove the target and put it again"));
    let list = || command::run_json(&daemon, &["target", "list", "--rule", "all"]);
    let listed = list()?;
    let [b, f, k] = [0, 1, 2].map(|nth| &listed["Targets"][nth]);
    ensure!(b["ConnectionArn"].is_null() && f["ConnectionArn"] == CONNECTION, "{listed}");
    ensure!(f["SqsParameters"]["MessageGroupId"] == "$.source" && f["CallSettings"]["MaxBatchSize"] == 5, "{listed}");
    ensure!(k["KinesisParameters"]["PartitionKeyPath"] == "$.id", "{listed}");
    ensure!(k["CallSettings"] == json!({"TimeoutMs": 500, "MaxConcurrentCalls": 2}), "{listed}");

    let folder = daemon.home().join("folder").display().to_string();
    run(&daemon, &format!("export {folder}"), true)?;
    run(&daemon, "target remove --rule all --id f --id k", true)?;
    run(&daemon, "connection delete aws", true)?;
    let file = format!("{folder}/connections.yaml");
    let exported = fs::read_to_string(&file)?;
    let reference = exported.lines().find_map(|line| line.find("Env: ").map(|at| &line[at..])).context("no secret")?;
    fs::write(&file, exported.replace(reference, &format!("File: {}", secret.display())))?;
    run(&daemon, &format!("apply {folder}"), true)?;
    ensure!(list()? == listed, "{}", list()?);
    // A connection that the folder's targets need is not pruned.
    fs::remove_file(&file)?;
    run(&daemon, &format!("apply {folder} --prune"), true)?;
    ensure!(list()? == listed, "{}", list()?);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_api_destination_gets_the_timeout_and_concurrency_of_its_target() -> Outcome {
    const TIMEOUT_MS: u32 = 400;
    let daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    let arn = client.destination("hook", &receiver.url("/hang"), signing()).await?;
    client.rule("", "all", PATTERN).await?;
    let calls = CallSettings { timeout_ms: Some(TIMEOUT_MS), max_concurrent_calls: Some(1), max_batch_size: None };
    client.targets("", "all", vec![Target { call_settings: Some(calls), ..target("t", &arn) }]).await?;
    let began = std::time::Instant::now();
    for _ in 0..4 {
        client.put_one(entry("test", "put", "{}")).await?;
    }
    until("four calls", WAIT_TIMEOUT, async || Ok((receiver.at("/hang")?.len() >= 4).then_some(()))).await?;
    ensure!(began.elapsed().as_millis() >= u128::from(3 * TIMEOUT_MS), "the calls overlapped");
    let error = async || Ok(client.deliveries("", "all").await?.pop().filter(|it| !it.last_error_code.is_empty()));
    let status = until("a timeout", WAIT_TIMEOUT, error).await?;
    ensure!(status.last_error_message.contains("within 400 ms"), "{status:?}");
    daemon.end()
}
