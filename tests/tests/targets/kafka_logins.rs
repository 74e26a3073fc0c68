//! Tests the logins that hosted Kafka needs: SASL extensions, and the AWS credentials of Amazon MSK.

use anyhow::{Context as _, ensure};
use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{
    AwsAuthorization, CreateServiceDestinationRequest, Target, TokenAuthorization, UpdateConnectionRequest,
};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, secret};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::peers::aws::{ACCOUNT, access_key};
use bascule_tests::peers::kafka::setup;
use bascule_tests::peers::{self, Peer};
use bascule_tests::principals::{TestPrincipals, allow};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::json;

use super::kafka::cluster;
use super::lane::{Lane, changed, check_first_attempts};

fn aws(region: &str, endpoint: &str, services: &[&str]) -> Method {
    Method::Aws(AwsAuthorization {
        account_id: ACCOUNT.to_owned(),
        region: region.to_owned(),
        services: services.iter().map(|service| (*service).to_owned()).collect(),
        endpoint: endpoint.to_owned(),
        credentials: Some(access_key(None)),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_gets_extensions_with_a_token_and_aws_credentials_only_at_their_endpoint() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (client, (cluster, proxies)) = (Client::operator(&daemon).await?, cluster(1)?);
    let (broker, server) = (proxies[0].address(), format!("http://{}", proxies[0].address()));
    let with = |method| setup(broker, method, Default::default());
    let extended =
        |setup| changed(setup, |it| it.sasl_extensions = "logicalCluster=lkc-1, identityPoolId=p".to_owned());
    let rows = vec![
        (extended(cluster.setup()), "has no SASL extensions"),
        (with(aws("eu-west-2", "", &[])), "only with TLS, to `*.kafka.eu-west-2.amazonaws.com`"),
    ];
    check_first_attempts(&client, "kafka", "refused", rows).await?;
    ensure!(cluster.state().token_logins.is_empty());

    let token = Method::Token(TokenAuthorization { token: secret("t") });
    check_first_attempts(&client, "kafka", "token", vec![(extended(with(token)), "")]).await?;
    let sent = std::mem::take(&mut cluster.state().token_logins);
    assert_eq!(sent[0], "n,,\x01auth=Bearer t\x01logicalCluster=lkc-1\x01identityPoolId=p\x01\x01");

    check_first_attempts(&client, "kafka", "msk", vec![(with(aws("eu-west-1", &server, &[])), "")]).await?;
    let sent = cluster.state().token_logins.pop().context("no login")?;
    let token = sent.trim_end_matches('\x01').rsplit(' ').next().unwrap_or_default();
    let url = String::from_utf8(URL_SAFE_NO_PAD.decode(token)?)?;
    for part in ["Action=kafka-cluster%3AConnect", "%2Feu-west-1%2Fkafka-cluster%2Faws4_request", "X-Amz-Signature="] {
        ensure!(url.contains(part), "{url}");
    }
    let limited = peers::create(&client, "kafka", "sqs", with(aws("eu-west-3", &server, &["sqs"]))).await;
    ensure!(limited.is_err_and(|error| error.to_string().contains("that names services")));
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn aws_credentials_need_the_right_to_use_their_connection() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (principals, (cluster, proxies)) = (TestPrincipals::of(&daemon).await?, cluster(1)?);
    let (operator, broker) = (principals.operator(), proxies[0].address());
    let msk = setup(broker, aws("eu-west-1", &format!("http://{broker}"), &[]), Default::default());
    let target = peers::create(operator, "kafka", "msk", msk.clone()).await?;
    let without_role = Target { role_arn: String::new(), ..target };

    let actions = r#"["events:*","bascule:*Destination*","bascule:InvokeTarget"]"#;
    let policy = allow("ACTIONS", "*").replace(r#""ACTIONS""#, actions);
    let user = principals.user("team", &policy).await?;
    let request = CreateServiceDestinationRequest {
        name: "kafka/own".to_owned(),
        connection_arn: "arn:aws:events:us-east-1:000000000000:connection/msk".to_owned(),
        ..msk.destination.context("no destination")?
    };
    let created = user.session().service_destinations().create_service_destination(request).await;
    let put = Lane::of(&user, "own", without_role.clone()).await;
    for error in [created.err().map(|it| it.to_string()), put.err().map(|it| it.to_string())] {
        ensure!(error.as_ref().is_some_and(|error| error.contains("bascule:UseConnection")), "{error:?}");
    }

    let authorization = Some(setup(broker, aws("eu-west-2", "", &[]), Default::default()).connection);
    peers::create(operator, "kafka", "plain", cluster.setup()).await?;
    let request = UpdateConnectionRequest { name: "plain".to_owned(), authorization, ..Default::default() };
    let updated = user.session().connections().update_connection(request).await;
    ensure!(updated.as_ref().is_err_and(|it| it.message().contains("create another connection")), "{updated:?}");

    let lane = Lane::of(operator, "no-role", without_role).await?;
    lane.put(&[json!({})]).await?;
    lane.until(|it| it.reason.contains("bascule:UseConnection")).await?;
    ensure!(cluster.state().token_logins.is_empty(), "a rule that the connection does not allow has used it");
    daemon.end()
}
