//! Tests that a graceful restart neither loses nor duplicates events, and that SIGHUP reloads certificates.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::certificates::TestCertificates;
use bascule_tests::client::{Client, entry, signing, target_with_longest_timeout};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::ledger::{Ledger, ReceivedEvent, read_event};
use bascule_tests::producers::{ProducerPlan, Producers};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_repeats_nothing_and_loses_nothing() -> Outcome {
    let mut daemon = Daemon::start(&Options::default())?;
    let receiver = Receiver::start(&daemon)?;
    let client = Client::operator(&daemon).await?;
    let pattern = r#"{"source":["test.producers"]}"#;
    for (name, path) in [("hook", "/ok/hook"), ("sick", "/status/503/sick")] {
        let arn = client.destination(name, &receiver.url(path), signing()).await?;
        client.rule("", name, pattern).await?;
        client.targets("", name, vec![target_with_longest_timeout(name, &arn)]).await?;
    }
    client.queued("inbox", pattern).await?;
    let plan = ProducerPlan { producers: 4, batch: 5, ..ProducerPlan::default() };
    let producers = Producers::start([daemon.context()?], plan);
    // Restart twice under load.
    for round in 1..=2 {
        until(
            "acknowledged events",
            WAIT_TIMEOUT,
            async || Ok((producers.acknowledged() >= round * 200).then_some(())),
        )
        .await?;
        daemon.restart()?;
        producers.redirect(daemon.context()?);
    }
    until("events after the restarts", WAIT_TIMEOUT, async || Ok((producers.acknowledged() >= 500).then_some(())))
        .await?;
    let puts = producers.stop().await?;
    receiver.behave("/status/503/sick", "/ok")?;
    let client = Client::operator(&daemon).await?;
    let mut ledger = Ledger::default();
    for put in &puts {
        ledger.put(put, &["hook", "sick", "inbox"]);
    }
    for lane in ["hook", "sick", "inbox"] {
        client.settled("", lane, Duration::from_secs(60)).await?;
        ledger.counted(lane, client.counts("", lane, lane).await?);
    }
    for record in receiver.records()?.iter().filter(|record| record.is_accepted()) {
        let lane = record.path.rsplit('/').next().unwrap_or_default();
        ledger.delivered(lane, &ReceivedEvent { id: record.event_id.clone(), mark: record.mark.clone() });
    }
    for message in client.drain("inbox").await? {
        ledger.delivered("inbox", &read_event(&message.body).unwrap_or_default());
    }
    ledger.report().ensure_exact()
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_restart_keeps_state_and_calls_no_targets() -> Outcome {
    let mut daemon = Daemon::start(&Options::default())?;
    let receiver = Receiver::start(&daemon)?;
    let client = Client::operator(&daemon).await?;
    client.webhook("hook", r#"{"source":["test.idle"]}"#, &receiver.url("/ok")).await?;
    client.put((0..10).map(|_| entry("test.idle", "t", "{}")).collect()).await?;
    client.settled("", "hook", WAIT_TIMEOUT).await?;
    daemon.restart()?;
    let client = Client::operator(&daemon).await?;
    assert_eq!(client.counts("", "hook", "hook").await?.delivered, 10);
    let last = client.put_one(entry("test.idle", "t", "{}")).await?;
    client.settled("", "hook", WAIT_TIMEOUT).await?;
    let records = receiver.at("/ok")?;
    assert_eq!(records.len(), 11);
    assert_eq!(records[10].event_id, last);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_are_reloaded_on_a_signal() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let old = Client::operator(&daemon).await?;
    let before = shown_certificate(&daemon).await?;
    let (certificate, key) = TestCertificates::of(&daemon)?.new_server()?;
    let paths = [daemon.pki().join("server.pem"), daemon.pki().join("server.key")];
    // A new certificate without its key is rejected, and the old pair stays in use.
    fs::write(&paths[0], &certificate)?;
    daemon.reload()?;
    until("a refusal in the log", WAIT_TIMEOUT, async || {
        Ok(fs::read_to_string(daemon.log_path())?.contains("cannot reload the certificates").then_some(()))
    })
    .await?;
    ensure!(shown_certificate(&daemon).await? == before, "half a pair was taken");
    fs::write(&paths[1], &key)?;
    daemon.reload()?;
    let wanted = CertificateDer::from_pem_slice(certificate.as_bytes())?;
    until("the new certificate", WAIT_TIMEOUT, async || {
        Ok((shown_certificate(&daemon).await?.as_ref() == wanted.as_ref()).then_some(()))
    })
    .await?;
    // Existing and new connections both work.
    old.put_one(entry("test.tls", "t", "{}")).await?;
    Client::operator(&daemon).await?.put_one(entry("test.tls", "t", "{}")).await?;
    Ok(())
}

/// The certificate that the server shows to a new connection.
async fn shown_certificate(daemon: &Daemon) -> Outcome<CertificateDer<'static>> {
    let context = daemon.context()?;
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(&context.ca)?)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let chain = vec![CertificateDer::from_pem_slice(&context.cert)?];
    let config = builder.with_root_certificates(roots);
    let config = config.with_client_auth_cert(chain, PrivateKeyDer::from_pem_slice(&context.key)?)?;
    let tcp = TcpStream::connect(daemon.grpc()?).await?;
    let stream = TlsConnector::from(Arc::new(config)).connect(ServerName::try_from("localhost")?, tcp).await?;
    let shown = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    Ok(shown.context("the server shows no certificate")?.clone().into_owned())
}
