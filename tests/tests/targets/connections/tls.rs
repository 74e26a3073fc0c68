//! Tests a connection's own CAs, client certificate and server name.

use std::fs;
use std::sync::Arc;

use anyhow::ensure;
use bascule_api::client::Context;
use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{ConnectionAuthorization, ConnectionTls, CreateConnectionRequest, NoAuthorization};
use bascule_tests::Outcome;
use bascule_tests::certificates::TestCertificates;
use bascule_tests::client::{Client, entry, secret, target};
use bascule_tests::daemon::Options;
use bascule_tests::wait::WAIT_TIMEOUT;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::{fails_with, says, start};

/// Answers 200 to every client that shows a certificate of the server's own CA.
async fn serve(listener: TcpListener, server: Context) -> Outcome {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(&server.ca)?)?;
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build()?;
    let (chain, key) =
        (vec![CertificateDer::from_pem_slice(&server.cert)?], PrivateKeyDer::from_pem_slice(&server.key)?);
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let acceptor =
        TlsAcceptor::from(Arc::new(config.with_client_cert_verifier(verifier).with_single_cert(chain, key)?));
    loop {
        let Ok(mut stream) = acceptor.accept(listener.accept().await?.0).await else { continue };
        if stream.read(&mut [0; 4096]).await.is_ok() {
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n").await?;
            stream.flush().await?;
            let _ = stream.read_to_end(&mut Vec::new()).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_uses_the_ca_the_name_and_the_certificate_of_its_connection() -> Outcome {
    let daemon = start(&Options::small())?;
    let (certificates, client) = (TestCertificates::of(&daemon)?, Client::operator(&daemon).await?);
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("https://{}/", listener.local_addr()?);
    let server = tokio::spawn(serve(listener, certificates.server()?));
    let own = certificates.known("client")?;
    fs::write(daemon.home().join("client.pem"), [own.key, own.cert].concat())?;
    fs::write(daemon.home().join("other.pem"), certificates.another_authority())?;
    let arn = client.destination("hook", &url, Method::None(NoAuthorization {})).await?;
    client.rule("", "hook", r#"{"source":["test"]}"#).await?;
    client.targets("", "hook", vec![target("hook", &arn)]).await?;

    let (ca, name) = ("--tls-ca-file ~/pki/authority.pem", "--tls-server-name localhost");
    let certificate = "--tls-certificate-file ~/client.pem --tls-key-file ~/client.pem";
    for (settings, error) in [
        (format!("--tls-ca-file ~/other.pem {name} {certificate}"), "is from an unknown CA"),
        (format!("{ca} {certificate}"), "is not for `127.0.0.1`"),
        (format!("{ca} {name}"), "requires a client certificate"),
    ] {
        says(&daemon, &format!("connection update hook --no-login {settings}"), true, "")?;
        client.put_one(entry("test", "t", "{}")).await?;
        fails_with(&client, error).await?;
    }
    ensure!(client.counts("", "hook", "hook").await?.delivered == 0);
    says(&daemon, &format!("connection update hook --no-login {ca} {name} {certificate}"), true, "")?;
    client.settled("", "hook", WAIT_TIMEOUT).await?;
    ensure!(client.counts("", "hook", "hook").await?.delivered == 3);
    server.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_are_checked_when_they_are_stored() -> Outcome {
    let daemon = start(&Options::small())?;
    let (certificates, client) = (TestCertificates::of(&daemon)?, Client::operator(&daemon).await?);
    let texts = |it: Context| [it.ca, it.cert, it.key].map(|pem| String::from_utf8_lossy(&pem).into_owned());
    let ([ca, cert, key], [_, old_cert, old_key]) = (texts(certificates.known("a")?), texts(certificates.expired()?));
    let windows = |pem: &str| format!("\u{feff}{}", pem.replace('\n', "\r\n"));
    let tls = |ca: &str, cert: &str, key: &str| ConnectionTls {
        ca_certificates: ca.to_owned(),
        client_certificate: cert.to_owned(),
        client_key: secret(key),
        server_name: String::new(),
    };
    for (tls, error) in [
        (tls(&windows(&ca), &windows(&cert), &windows(&key)), ""),
        (tls("", &cert, &old_key), "does not belong to the certificate"),
        (tls("", &old_cert, &old_key), "expired"),
        (tls("", &cert, ""), "needs its private key"),
        (tls("", "", &key), "needs its certificate"),
        (tls("", &format!("{cert}{key}"), &key), "only certificates"),
        (tls(&key, "", ""), "only certificates"),
        (tls("ca.pem", "", ""), "must be PEM"),
        (tls(&ca[..100], "", ""), "no matching END line"),
        (tls(&ca.repeat(200), "", ""), "at most 32768 bytes"),
        (ConnectionTls { server_name: "host:443".to_owned(), ..Default::default() }, "without a port"),
    ] {
        let method = Some(Method::None(NoAuthorization {}));
        let authorization = Some(ConnectionAuthorization { method, tls: Some(tls), ..Default::default() });
        let request =
            CreateConnectionRequest { name: "c".to_owned(), authorization, validate_only: true, ..Default::default() };
        let told = client.session().connections().create_connection(request).await.err();
        let told = told.map(|status| status.message().to_owned()).unwrap_or_default();
        ensure!(
            told.contains(error) && told.is_empty() == error.is_empty() && !told.contains("KEY-"),
            "`{error}`: {told}"
        );
    }
    daemon.end()
}
