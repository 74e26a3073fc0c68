//! Tests what is specific to gRPC targets: metadata, several addresses, and mutual TLS.

use std::fs;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{CheckTargetHealthRequest, HealthStatus, TargetDelivery};
use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{
    ApiKeyAuthorization, BasicAuthorization, CallSettings, ConnectionTls, NoAuthorization, PutEventsRequestEntry,
    TokenAuthorization,
};
use bascule_tests::certificates::TestCertificates;
use bascule_tests::client::{Client, entry, secret};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::peers::grpc::{Example, Fake};
use bascule_tests::peers::proxy::{Mode, Proxy};
use bascule_tests::peers::{self, Peer, Setup};
use bascule_tests::{Outcome, skip, wait};

/// Creates a rule with this target, and puts an event for it.
async fn send(client: &Client, name: &str, setup: Setup) -> Outcome {
    let target = peers::create(client, "grpc", name, setup).await?;
    client.rule("", name, &format!(r#"{{"source":["{name}"]}}"#)).await?;
    let index = client.targets("", name, vec![target]).await?;
    client.put_after(index, event(name)).await.map(drop)
}

fn event(rule: &str) -> PutEventsRequestEntry {
    entry(rule, "put", "{}")
}

async fn until(client: &Client, rule: &str, holds: impl Fn(&TargetDelivery) -> bool) -> Outcome<TargetDelivery> {
    let probe = async || Ok(client.deliveries("", rule).await?.pop().filter(&holds));
    match wait::until(rule, wait::WAIT_TIMEOUT, probe).await {
        Err(error) => Err(error.context(format!("{:?}", client.deliveries("", rule).await?))),
        found => found,
    }
}

/// The result of the check that contacts the receiver.
async fn health(client: &Client, rule: &str) -> Outcome<HealthStatus> {
    let request = CheckTargetHealthRequest { rule: rule.to_owned(), target_id: rule.to_owned(), ..Default::default() };
    let health = client.session().target_controls().check_target_health(request).await?.into_inner();
    Ok(health.checks.iter().find(|check| check.name == "target").context("no check of the target")?.status())
}

#[tokio::test]
async fn logins_arrive_as_metadata() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let key = ApiKeyAuthorization { api_key_name: "X-Key".to_owned(), api_key_value: secret("k") };
    let basic = BasicAuthorization { username: "me".to_owned(), password: secret("pw") };
    for (name, method, header, expected) in [
        ("key", Method::ApiKey(key), "x-key", Some("k")),
        ("basic", Method::Basic(basic), "authorization", Some("Basic bWU6cHc=")),
        ("token", Method::Token(TokenAuthorization { token: secret("t") }), "authorization", Some("Bearer t")),
        ("none", Method::None(NoAuthorization {}), "authorization", None),
    ] {
        let peer = Fake::start(None)?;
        let mut setup = peer.setup();
        setup.connection.method = Some(method);
        send(&client, name, setup).await?;
        until(&client, name, |it| it.delivered == 1).await?;
        let metadata = peer.calls().pop().context("no call")?;
        assert_eq!(metadata.get(header).and_then(|value| value.to_str().ok()), expected, "{name}");
        assert_eq!(metadata["grpc-timeout"], "10000m");
        assert_eq!(health(&client, name).await?, HealthStatus::Healthy);
        assert_eq!((peer.calls().len(), peer.arrivals()?.len()), (2, 1), "a health check is a call without events");
    }
    Ok(())
}

#[tokio::test]
async fn a_dead_or_silent_address_is_left_for_the_next() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    for (name, mode, timeout_ms, error) in [("dead", Mode::Dead, 20_000, ""), ("silent", Mode::Slow, 5_000, "TIMEOUT")]
    {
        let (peer, behind, broken) = (Fake::start(None)?, Fake::start(None)?, Proxy::start()?);
        broken.forward_to(behind.address());
        broken.set(mode);
        let mut setup = peer.setup();
        setup.destination.as_mut().context("no destination")?.addresses.insert(0, broken.address().to_string());
        setup.target.call_settings = Some(CallSettings { timeout_ms: Some(timeout_ms), ..CallSettings::default() });
        send(&client, name, setup).await?;
        assert_eq!(until(&client, name, |it| it.delivered == 1).await?.last_error_code, error, "{name}");

        let tried = (broken.accepted(), behind.calls().len());
        client.put_one(event(name)).await?;
        until(&client, name, |it| it.delivered == 2).await?;
        ensure!(tried.0 > 0 && peer.arrivals()?.len() >= 2, "{name}");
        assert_eq!((broken.accepted(), behind.calls().len()), tried, "{name}: the first address was tried again");
    }
    Ok(())
}

#[tokio::test]
async fn the_real_example_requires_its_client_certificate_and_token() -> Outcome {
    let Some(installed) = peers::installed("grpc") else {
        let name = "targets::grpc::the_real_example_requires_its_client_certificate_and_token";
        return Ok(skip(name, "`./x test --long` installs the peer")?);
    };
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let option = |name: &str, file: &str| format!("-{name}={}", daemon.pki().join(file).display());
    let options =
        [option("certificate", "receiver.pem"), option("key", "receiver.key"), option("client-ca", "authority.pem")];
    let peer = Example::start(None, &installed, &options)?;

    let identity = TestCertificates::of(&daemon)?.known("sender")?;
    let ca_certificates = fs::read_to_string(daemon.pki().join("authority.pem"))?;
    let anonymous = ConnectionTls { ca_certificates, ..ConnectionTls::default() };
    let known = ConnectionTls {
        client_certificate: String::from_utf8(identity.cert.clone())?,
        client_key: secret(std::str::from_utf8(&identity.key)?),
        ..anonymous.clone()
    };
    let wrong = Method::Token(TokenAuthorization { token: secret("wrong") });
    for (name, tls, method, error) in [
        ("anonymous", anonymous, None, "CONNECTION_FAILURE"),
        ("wrong", known.clone(), Some(wrong), "NO_PERMISSIONS"),
        ("known", known, None, ""),
    ] {
        let mut setup = peer.setup();
        setup.destination.as_mut().context("no destination")?.plaintext = false;
        setup.connection.tls = Some(tls);
        setup.connection.method = method.or(setup.connection.method);
        send(&client, name, setup).await?;
        let status = until(&client, name, |it| it.delivered == 1 || !it.last_error_code.is_empty()).await?;
        ensure!(status.last_error_code == error && status.dead_lettered == 0, "{name}: {status:?}");
        let expected = if error.is_empty() { HealthStatus::Healthy } else { HealthStatus::Unhealthy };
        assert_eq!(health(&client, name).await?, expected, "{name}");
    }
    assert_eq!(peer.arrivals()?.len(), 1);
    Ok(())
}
