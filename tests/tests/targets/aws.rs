//! Tests what only targets in AWS have: results per entry, signatures and temporary credentials.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{CheckTargetHealthRequest, TargetDelivery};
use bascule_api::v1::aws_authorization::Credentials;
use bascule_api::v1::{AwsNodeCredentials, AwsWebIdentity, CallSettings};
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::peers::aws::{self, ACCOUNT, Server};
use bascule_tests::peers::proxy::{Mode, Proxy};
use bascule_tests::peers::{self, Arrival, Behaviour, Peer, Setup};
use bascule_tests::wait::WAIT_TIMEOUT;
use bascule_tests::{Outcome, skip, wait};

/// Creates a rule for the source `name`, with the target of the setup.
async fn route(client: &Client, name: &str, setup: Setup) -> Outcome {
    client.rule("", name, &format!(r#"{{"source":["{name}"]}}"#)).await?;
    client.targets("", name, vec![peers::create(client, name, name, setup).await?]).await.map(drop)
}

async fn put(client: &Client, source: &str, marks: &[&str]) -> Outcome {
    let entries = marks.iter().map(|mark| entry(source, "put", &format!(r#"{{"mark":"{mark}"}}"#)));
    client.put(entries.collect()).await.map(drop)
}

async fn until(client: &Client, rule: &str, holds: impl Fn(&TargetDelivery) -> bool) -> Outcome<TargetDelivery> {
    let status = async || client.deliveries("", rule).await?.pop().context("the rule has no target");
    match wait::until(rule, WAIT_TIMEOUT, async || Ok(Some(status().await?).filter(&holds))).await {
        Err(error) => Err(error.context(format!("{:?}", status().await?))),
        found => found,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_event_does_not_fail_the_others_of_its_batch() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    for (name, resource) in [("sns", aws::SNS), ("sqs", aws::SQS), ("kinesis", aws::KINESIS), ("bus", aws::BUS)] {
        // While the only call waits for its reply, the other events form a batch.
        let proxy = Proxy::start()?;
        let server = Server::behind(resource, proxy.address())?;
        proxy.forward_to(server.address());
        proxy.set(Mode::Forward(Duration::from_millis(200)));
        let mut setup = server.setup();
        setup.target.call_settings = Some(CallSettings { max_concurrent_calls: Some(1), ..CallSettings::default() });
        route(&client, name, setup).await?;
        // Only a bus decides on permissions for each entry.
        let bad = if resource == aws::BUS { "unauthorized" } else { "poison" };
        let marks = ["a", "b", "c", "flaky-1", "d", bad, "e", "flaky-2", "f", "g"];
        put(&client, name, &marks).await?;
        until(&client, name, |it| (it.delivered, it.dead_lettered, it.pending) == (9, 1, 0)).await?;
        let mut arrived: Vec<String> = server.arrivals()?.iter().map(Arrival::mark).collect();
        arrived.sort();
        ensure!(arrived == ["a", "b", "c", "d", "e", "f", "flaky-1", "flaky-2", "g"], "{name}: {arrived:?}");
        let per_entry = if resource == aws::KINESIS { "PartitionKey" } else { "mark" };
        let sizes: Vec<usize> = server.state().requests.iter().map(|it| it.body.matches(per_entry).count()).collect();
        ensure!(sizes.iter().any(|size| *size > 1), "{name}: no batch among {sizes:?}");
    }
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_parameters_come_from_the_event() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let (queue, api) = (Server::start(aws::SQS_FIFO)?, Server::start(aws::API)?);
    let mut setup = api.setup();
    let parameters = setup.target.http_parameters.get_or_insert_default();
    parameters.query_string_parameters = [("z", "$.detail.mark"), ("a", "1")].map(|(k, v)| (k.into(), v.into())).into();
    parameters.header_parameters.insert("X-Kind".to_owned(), "$.detail-type".to_owned());
    for (name, setup) in [("queue", queue.setup()), ("api", setup)] {
        route(&client, name, setup).await?;
        put(&client, name, &["x y&"]).await?;
        until(&client, name, |it| it.delivered == 1).await?;
    }
    assert_eq!(queue.arrivals()?[0].key.as_deref(), Some("queue"));
    let request = api.state().requests[0].clone();
    assert_eq!((request.method.as_str(), request.path.as_str()), ("PUT", "/prod/orders/a%20b%2F%C3%A9?a=1&z=x%20y%26"));
    assert_eq!((request.header("x-kind"), request.header("x-apigw-api-id")), ("put", "a1"));
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_key_is_retried() -> Outcome {
    let (daemon, server) = (Daemon::start(&Options::small())?, Server::start(aws::LAMBDA)?);
    let client = Client::operator(&daemon).await?;
    route(&client, "wrong", server.setup_with(aws::access_key(Some("hunter2")))).await?;
    put(&client, "wrong", &["a"]).await?;
    let status = until(&client, "wrong", |it| !it.last_error_code.is_empty()).await?;
    ensure!(status.last_error_message.contains("Check the connection's credentials"), "{status:?}");
    ensure!(status.dead_lettered == 0 && server.arrivals()?.is_empty(), "{status:?}");
    daemon.end()
}

async fn health_says(client: &Client, rule: &str, expected: &str) -> Outcome {
    let request = CheckTargetHealthRequest { rule: rule.to_owned(), target_id: rule.to_owned(), ..Default::default() };
    let checks = client.session().target_controls().check_target_health(request).await?.into_inner().checks;
    ensure!(checks.iter().any(|check| check.message.contains(expected)), "{rule}: no `{expected}` in {checks:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_health_check_sends_no_event_and_says_what_it_has_shown() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    for (name, resource, accepted, denied) in [
        ("lambda", aws::LAMBDA, "accepted a dry run", "answered 403 AccessDeniedException"),
        ("sqs", aws::SQS, "The queue exists", "denies `sqs:GetQueueUrl`"),
        ("api", aws::API, "The API was not called", "The API was not called"),
    ] {
        let server = Server::start(resource)?;
        route(&client, name, server.setup()).await?;
        health_says(&client, name, accepted).await?;
        server.behave(Behaviour::Refuse)?;
        health_says(&client, name, denied).await?;
        ensure!(server.arrivals()?.is_empty(), "{name} got an event");
    }
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn health_checks_find_real_resources_in_moto() -> Outcome {
    let Some(program) = peers::installed("moto") else {
        return Ok(skip("targets::aws::health_checks_find_real_resources_in_moto", "it runs with `./x test --long`")?);
    };
    let daemon = Daemon::start(&Options::small())?;
    let (client, mut running) = (Client::operator(&daemon).await?, Vec::new());
    for kind in peers::KINDS.iter().filter(|kind| kind.program == "moto" && kind.name != "lambda") {
        let to = kind.start(Some(&program))?;
        route(&client, kind.name, to.peer.setup()).await?;
        health_says(&client, kind.name, " exists. ").await?;
        to.peer.behave(Behaviour::Refuse)?;
        health_says(&client, kind.name, "the service answered 40").await?;
        running.push(to);
    }
    daemon.end()
}

/// Concurrent calls share one session, and an expired session is replaced.
async fn sessions_are_shared_and_renewed(client: &Client, server: &Server) -> Outcome {
    put(client, "role", &["a"; 10]).await?;
    until(client, "role", |it| it.delivered == 10).await?;
    assert_eq!(server.state().sessions, 1);
    server.state().first_valid_session = 1;
    put(client, "role", &["b"; 10]).await?;
    until(client, "role", |it| it.delivered == 20).await?;
    assert_eq!(server.state().sessions, 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_token_is_exchanged_for_a_session() -> Outcome {
    let daemon = Daemon::start(&Options::small().set("delivery.token_issuer=https://issuer.invalid"))?;
    let (client, server) = (Client::operator(&daemon).await?, Server::start(aws::LAMBDA)?);
    let role_arn = format!("arn:aws:iam::{ACCOUNT}:role/events");
    let identity = AwsWebIdentity { role_arn: role_arn.clone(), audience: "fake-sts".to_owned() };
    route(&client, "role", server.setup_with(Credentials::WebIdentity(identity))).await?;
    sessions_are_shared_and_renewed(&client, &server).await?;
    let form = server.state().requests[0].form();
    assert_eq!((&form["RoleArn"], form["WebIdentityToken"].split('.').count()), (&role_arn, 3));
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_nodes_credentials_are_used_only_while_they_are_lent() -> Outcome {
    let (home, server) = (tempfile::tempdir()?, Server::start(aws::LAMBDA)?);
    let lending_to = |account: &str| {
        let options = Options::small().home(home.path()).set(&format!("delivery.lend_aws_credentials={account}"));
        let source = format!("http://{}/credentials", server.address());
        // Variables of the test's own environment must not choose another source.
        let options = options.environment("AWS_WEB_IDENTITY_TOKEN_FILE", "");
        let options = options.environment("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "");
        let options = options.environment("AWS_ENDPOINT_URL_STS", &format!("http://{}", server.address()));
        Daemon::start(&options.environment("AWS_CONTAINER_CREDENTIALS_FULL_URI", &source))
    };
    let daemon = lending_to("000000000000")?;
    let client = Client::operator(&daemon).await?;
    route(&client, "role", server.setup_with(Credentials::Node(AwsNodeCredentials {}))).await?;
    sessions_are_shared_and_renewed(&client, &server).await?;
    daemon.end()?;

    // With a role, the node's own credentials sign nothing but the call to STS, even if that fails.
    let role = format!("arn:aws:iam::{ACCOUNT}:role/shop+1");
    let own_token = format!("token/{}", server.state().sessions);
    server.behave(Behaviour::Refuse)?;
    let daemon = lending_to(&format!("000000000000 role={role}"))?;
    let client = Client::operator(&daemon).await?;
    put(&client, "role", &["d"]).await?;
    until(&client, "role", |it| it.last_error_message.contains("cannot get its AWS credentials")).await?;
    server.behave(Behaviour::Accept)?;
    until(&client, "role", |it| it.delivered == 21).await?;
    let mut signed = server.state().requests.clone();
    signed.retain(|it| it.header("x-amz-security-token") == own_token);
    ensure!(signed.len() > 1 && signed.iter().all(|it| it.form().get("RoleArn") == Some(&role)));
    daemon.end()?;

    let request_count = server.state().requests.len();
    let daemon = lending_to("111122223333")?;
    let client = Client::operator(&daemon).await?;
    put(&client, "role", &["c"]).await?;
    until(&client, "role", |it| it.last_error_message.contains("`delivery.lend_aws_credentials`")).await?;
    assert_eq!(server.state().requests.len(), request_count);
    daemon.end()
}
