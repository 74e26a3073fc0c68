//! Checks that `basculed check` and `doctor` fail for settings with which a node would not start, or save no backup.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::backup::write_config;
use bascule_tests::binaries::Program;
use bascule_tests::peers::s3::{LOCATION, S3, SECRET};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::PrivateKeyDer;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::block_in_place;
use tokio_rustls::TlsAcceptor;

/// Offers the server with TLS, and writes the certificate to trust.
async fn with_tls(server: SocketAddr, ca_file: &Path) -> Outcome<SocketAddr> {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    fs::write(ca_file, own.cert.pem())?;
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let config =
        ServerConfig::builder_with_provider(Arc::new(default_provider())).with_safe_default_protocol_versions()?;
    let config = config.with_no_client_auth().with_single_cert(vec![own.cert.der().clone()], key)?;
    let (acceptor, listener) = (TlsAcceptor::from(Arc::new(config)), TcpListener::bind("127.0.0.1:0").await?);
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            let accepted = acceptor.accept(tcp);
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(&mut accepted.await?, &mut TcpStream::connect(server).await?).await
            });
        }
    });
    Ok(address)
}

#[tokio::test(flavor = "multi_thread")]
async fn check_and_doctor_try_the_settings() -> Outcome {
    let (s3, home) = (S3::start(None).await?, tempfile::tempdir()?);
    let (config, at) = (write_config(home.path())?, home.path().display());
    let tls = with_tls(s3.address, &home.path().join("ca.pem")).await?;
    let run = |words: &[&str], settings: &str| -> Outcome<(Option<i32>, String)> {
        let mut command = Command::new(Program::Daemon.find()?);
        command.env_clear().args(words).args(["--config", &config]);
        let done = block_in_place(|| command.args(settings.split(' ').map(|it| format!("--set={it}"))).output())?;
        let said = String::from_utf8([done.stdout, done.stderr].concat())?;
        ensure!(!said.contains(SECRET), "{said}");
        Ok((done.status.code(), said))
    };
    let [endpoint, credentials] = s3.settings();
    let bucket = format!("backup.location={LOCATION} {endpoint}");
    let private = format!("backup.location={LOCATION} backup.endpoint=https://{tls} {credentials}");
    for (settings, row, problem) in [
        (format!("backup.location={at}/missing"), "backup_location", "No such file"),
        (format!("backup.location={config}"), "backup_location", "cannot"),
        (bucket.clone(), "backup_location", "no credentials"),
        (format!("{bucket} backup.credentials_file={at}/missing"), "backup_location", "`backup.credentials_file`"),
        (format!("{private} backup.ca_file={config}"), "backup_location", "cannot use the CAs"),
        (format!("delivery.roots={at}/missing"), "configuration", "missing"),
        (format!("delivery.log_file={at}"), "configuration", "is a directory"),
        (format!("delivery.log_folder={config}"), "configuration", "not a directory"),
        (
            "listen.grpc=127.0.0.1:1 listen.aws=127.0.0.1:1".to_owned(),
            "configuration",
            "`listen.grpc` has the same port",
        ),
        ("delivery.log_folder=/proc/logs".to_owned(), "configuration", "/proc/logs"),
        ("delivery.lend_aws_credentials=000000000000".to_owned(), "configuration", "AWS_"),
    ] {
        let (code, said) = run(&["check"], &settings)?;
        ensure!(code == Some(78) && said.contains(problem), "{settings}: {said}");
        let (code, said) = run(&["doctor"], &settings)?;
        let fails = |line: &str| line.split_whitespace().take(2).eq(["fail", row]);
        ensure!(code != Some(0) && said.lines().any(fails), "{settings}: {said}");
    }
    let (code, said) = run(&["check"], &private)?;
    ensure!(code == Some(78) && said.contains("certificate"), "{said}");
    let valid = (Some(0), "the configuration is valid\n".to_owned());
    assert_eq!(run(&["check", "--offline"], &private)?, valid);
    let trusted = format!("{private} backup.ca_file={at}/ca.pem");
    assert_eq!(run(&["check"], &trusted)?, valid);
    s3.lock(Some(""));
    let (code, said) = run(&["check"], &trusted)?;
    ensure!(code == Some(0) && said.contains("refuses deletions"), "{said}");

    // A start may depend on `check`, so what only lasts for a while is a warning there.
    let closed = TcpListener::bind("127.0.0.1:0").await?.local_addr()?;
    let down = format!("backup.location={LOCATION} backup.endpoint=http://{closed} {credentials}");
    for settings in [down.as_str(), "listen.admin_token_file=/run/credentials/basculed.service/token"] {
        let (code, said) = run(&["check"], settings)?;
        ensure!(code == Some(0) && said.starts_with("warning: "), "{settings}: {said}");
    }
    ensure!(run(&["doctor"], &down)?.0 == Some(2));

    let plain = "log.level=info";
    ensure!(run(&["init"], plain)?.0 == Some(0));
    assert_eq!(run(&["check"], plain)?, valid);
    let other = tempfile::tempdir()?;
    let mut init = Command::new(Program::Daemon.find()?);
    ensure!(init.args(["init", "--config", &write_config(other.path())?]).output()?.status.success());
    for settings in [
        format!("node.data={at}/missing"),
        format!("keys.root={at}/missing"),
        format!("tls.crls={config}"),
        format!("keys.root={}/keys/root.key", other.path().display()),
    ] {
        ensure!(run(&["check"], &settings)?.0 == Some(78), "{settings}");
    }
    Ok(())
}
