//! KMS with the credentials of a role. Every source is a fake on loopback, named by its variable.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, ensure};
use bascule_keyring::key_store::{KeyStores, StoreError};
use bascule_model::ambient::Clock;
use bascule_model::time::{BootMillis, Millis};
use bascule_providers::env::ProviderEnv;
use bascule_tests::chance::now_ms;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, skip};
use serde_json::json;

use super::contract::id;
use super::fake::{Answer, Fake, Request, Site, write_secret};
use super::peers::{Kind, NAME, provider_env, registry_in};
use super::setup::cli;

const MINUTE_MS: u64 = 60_000;
const ROLE: &str = "arn:aws:iam::1:role/node";

/// The system's clock, plus these milliseconds.
#[derive(Default)]
struct Ahead(AtomicU64);

impl Clock for Ahead {
    fn wall(&self) -> Millis {
        Millis(now_ms() + self.0.load(Ordering::SeqCst))
    }

    fn boot(&self) -> BootMillis {
        BootMillis(self.wall().0)
    }
}

/// Answers like all three sources. Its credentials are numbered from 1, and last an hour.
fn issuer(clock: Arc<Ahead>) -> impl Fn(&Request) -> Answer + Send + Sync + 'static {
    let issued = AtomicU64::new(0);
    move |request: &Request| {
        let text = |text: &str| Answer::Status(200, text.to_owned());
        let has_session = request.header("x-aws-ec2-metadata-token") == "session";
        let is_xml = match request.line.as_str() {
            "PUT /latest/api/token" if !request.header("x-aws-ec2-metadata-token-ttl-seconds").is_empty() => {
                return text("session");
            }
            "GET /latest/meta-data/iam/security-credentials/" if has_session => return text("node\n"),
            "GET /latest/meta-data/iam/security-credentials/node" if has_session => false,
            "GET /container" => false,
            "POST /" if request.body.starts_with("Action=AssumeRoleWithWebIdentity&Version=2011-06-15&") => true,
            _ => return Answer::Status(401, String::new()),
        };
        let number = issued.fetch_add(1, Ordering::SeqCst) + 1;
        let (key, token) = (format!("KEY{number}"), format!("token{number}"));
        let end = clock.wall().plus(60 * MINUTE_MS).rfc3339_seconds();
        if is_xml {
            return text(&format!(
                "<Result><Credentials><AccessKeyId>{key}</AccessKeyId><SecretAccessKey>s</SecretAccessKey>\
                 <SessionToken>{token}</SessionToken><Expiration>{end}</Expiration></Credentials></Result>"
            ));
        }
        Answer::json(200, &json!({ "AccessKeyId": key, "SecretAccessKey": "s", "Token": token, "Expiration": end }))
    }
}

fn env_with(clock: Arc<Ahead>, variables: &[(&str, &str)]) -> ProviderEnv {
    let aws_variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    ProviderEnv { clock, aws_variables, ..provider_env() }
}

/// The number of the credentials that signed the last request.
fn signer(kms: &Fake) -> Outcome<u64> {
    let request = kms.take_requests().pop().context("KMS got no request")?;
    let number: u64 = request.header("x-amz-security-token").trim_start_matches("token").parse()?;
    ensure!(request.header("authorization").contains(&format!("Credential=KEY{number}/")), "{request:?}");
    Ok(number)
}

/// Follows credentials through their life. Returns the requests that the source got.
async fn check_source(variable: &str, path: &str, has_tls: bool) -> Outcome<Vec<Request>> {
    let (site, clock) = (Site::new()?, Arc::new(Ahead::default()));
    let (kms, _) = site.provider(Kind::Kms).await?;
    let source = Fake::start(has_tls.then(|| site.tls.clone()), issuer(Arc::clone(&clock))).await?;
    let (url, token_file) = (format!("{}{path}", source.url), site.path("token").display().to_string());
    let mut variables = vec![(variable, url.as_str()), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token_file.as_str())];
    if variable == "AWS_ENDPOINT_URL_STS" {
        variables.extend([("AWS_WEB_IDENTITY_TOKEN_FILE", token_file.as_str()), ("AWS_ROLE_ARN", ROLE)]);
    }
    let env = env_with(Arc::clone(&clock), &variables);
    let store = registry_in(&site.configure(Kind::Kms, &kms, "")?, &env)?.get(NAME, 1)?;
    ensure!(source.take_requests().is_empty(), "the source was contacted before it was needed");
    let call = async || -> Outcome<u64> {
        store.create(id(1)).await?;
        signer(&kms)
    };

    source.script(vec![Answer::Status(500, String::new())]);
    let calls = (0..8).map(|number| store.create(id(number)));
    futures_util::future::try_join_all(calls).await?;
    ensure!(call().await? == 1, "concurrent calls did not share their credentials");

    // The platform replaces the token, and the first renewal fails.
    write_secret(&site.path("token"), "next/token\n")?;
    source.script(vec![Answer::HangUp]);
    clock.0.store(50 * MINUTE_MS, Ordering::SeqCst);
    ensure!(call().await? == 1, "a failed renewal dropped valid credentials");
    let renewed = async || {
        ensure!(clock.0.fetch_add(1_000, Ordering::SeqCst) < 59 * MINUTE_MS, "they were not renewed in time");
        Ok((call().await? == 2).then_some(()))
    };
    until("the credentials are renewed", WAIT_TIMEOUT, renewed).await?;

    kms.script(vec![Answer::kms_error("ExpiredTokenException")]);
    ensure!(call().await? == 3, "rejected credentials were kept");

    clock.0.store(200 * MINUTE_MS, Ordering::SeqCst);
    source.script(vec![Answer::Redirect(kms.url.clone()); 100]);
    let failed = store.create(id(1)).await;
    ensure!(matches!(&failed, Err(StoreError::Unavailable(why)) if why.contains("no credentials")), "{failed:?}");
    ensure!(kms.take_requests().is_empty(), "expired credentials were used, or a redirect was followed");
    source.script(Vec::new());
    ensure!(call().await? == 4);
    Ok(source.take_requests())
}

#[tokio::test]
async fn web_identity() -> Outcome {
    let requests = check_source("AWS_ENDPOINT_URL_STS", "", true).await?;
    let body = &requests.last().context("no request")?.body;
    let expected =
        "&RoleArn=arn%3Aaws%3Aiam%3A%3A1%3Arole%2Fnode&RoleSessionName=bascule&WebIdentityToken=next%2Ftoken";
    ensure!(body.ends_with(expected), "{body}");
    Ok(())
}

#[tokio::test]
async fn container() -> Outcome {
    let requests = check_source("AWS_CONTAINER_CREDENTIALS_FULL_URI", "/container", false).await?;
    ensure!(requests.last().context("no request")?.header("authorization") == "next/token", "{requests:?}");
    Ok(())
}

#[tokio::test]
async fn instance() -> Outcome {
    let requests = check_source("AWS_EC2_METADATA_SERVICE_ENDPOINT", "/", false).await?;
    let is_version_2 = |it: &Request| it.line.starts_with("PUT") || !it.header("x-aws-ec2-metadata-token").is_empty();
    ensure!(requests.iter().all(is_version_2), "{requests:?}");
    Ok(())
}

#[tokio::test]
async fn a_provider_without_a_usable_source_is_refused_at_startup() -> Outcome {
    let site = Site::new()?;
    let (kms, _) = site.provider(Kind::Kms).await?;
    let disabled = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", kms.url.as_str()), ("AWS_EC2_METADATA_DISABLED", "true")];
    for (setting, variables, expected) in [
        ("", &disabled[1..], "it has no credentials"),
        ("", &disabled[..], "`AWS_EC2_METADATA_DISABLED` forbids"),
        ("credential_source = 'instance'", &disabled[..], "`AWS_EC2_METADATA_DISABLED` forbids"),
        ("credential_source = 'container'", &disabled[..], "`AWS_CONTAINER_CREDENTIALS_FULL_URI` is set"),
    ] {
        let loaded = registry_in(&site.configure(Kind::Kms, &kms, setting)?, &env_with(Arc::default(), variables));
        let error = loaded.err().context(expected)?;
        ensure!(error.to_string().contains(expected), "{error}");
    }
    Ok(())
}

/// Updates a volume as Kubernetes does. Its one file is `sub/token`.
fn publish(volume: &Path, version: u8) -> Outcome {
    let content = format!("..{version}");
    fs::create_dir_all(volume.join(&content).join("sub"))?;
    write_secret(&volume.join(&content).join("sub/token"), &format!("version{version}"))?;
    symlink(&content, volume.join("..data_tmp"))?;
    fs::rename(volume.join("..data_tmp"), volume.join("..data"))?;
    match version {
        1 => symlink("..data/sub", volume.join("sub"))?,
        _ => fs::remove_dir_all(volume.join(format!("..{}", version - 1)))?,
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_strict_sandbox_reads_a_token_that_kubernetes_has_replaced() -> Outcome {
    let (site, volume) = (Site::new()?, tempfile::tempdir()?);
    let (kms, _) = site.provider(Kind::Kms).await?;
    let sts = Fake::start(Some(site.tls.clone()), issuer(Arc::default())).await?;
    publish(volume.path(), 1)?;
    let file = site.configure(Kind::Kms, &kms, "credential_source = 'web-identity'")?;
    let options = Options::default()
        .set(&format!("keys.providers={}", file.display()))
        .set("sandbox.mode=strict")
        .environment("AWS_EC2_METADATA_DISABLED", "true")
        .environment("AWS_ENDPOINT_URL_STS", &sts.url)
        .environment("AWS_CA_BUNDLE", &site.path("ca.pem").display().to_string())
        .environment("AWS_ROLE_ARN", ROLE)
        .environment("AWS_WEB_IDENTITY_TOKEN_FILE", &volume.path().join("sub/token").display().to_string());
    let daemon = match Daemon::start(&options) {
        Err(error) if format!("{error:?}").contains("Landlock is disabled or blocked") => {
            return Ok(skip("providers::roles::the_strict_sandbox", "the kernel has no Landlock")?);
        }
        started => started?,
    };
    cli(&daemon, &format!("encryption-key create k --provider {NAME}"))?;
    publish(volume.path(), 2)?;
    kms.script(vec![Answer::kms_error("ExpiredTokenException")]);
    cli(&daemon, "encryption-key rotate k")?;
    let forms: Vec<String> = sts.take_requests().into_iter().map(|request| request.body).collect();
    ensure!(matches!(&forms[..], [a, b] if a.ends_with("=version1") && b.ends_with("=version2")), "{forms:?}");
    ensure!(signer(&kms)? == 2);
    daemon.end()
}
