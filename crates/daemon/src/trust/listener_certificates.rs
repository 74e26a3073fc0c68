//! Loads and watches the certificates of the listeners that have their own.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry::metrics::{Counter, Meter};
use tokio::sync::oneshot;

use bascule_model::ambient::{Clock, Spawn, TaskKind};
use bascule_pki::server_certificate::{CertificateFiles, ListenerCertificates, ServerCertificate};

use crate::config::tls::TlsConfig;
use crate::limits::CERTIFICATES_POLL_MS;
use crate::process::error::Error;

/// Loads the certificate of `listener`, if it has one.
///
/// # Errors
/// Fails with [`Error::ListenerCertificate`].
pub fn load(
    listener: &'static str,
    files: Option<&CertificateFiles>,
    clock: &Arc<dyn Clock>,
) -> Result<Option<Arc<ServerCertificate>>, Error> {
    let loaded = files.map(|files| ServerCertificate::load(files.clone(), Arc::clone(clock)));
    loaded.transpose().map_err(|source| Error::ListenerCertificate { listener, source })
}

/// Checks all server certificates that the operator provides.
///
/// # Errors
/// Fails with [`Error::Listener`], or like [`load`].
pub fn check(tls: &TlsConfig, clock: &Arc<dyn Clock>) -> Result<(), Error> {
    if tls.external_server {
        let TlsConfig { certificate: chain, key, authorities, .. } = tls.clone();
        let files = CertificateFiles { chain: chain.clone(), key: key.clone() };
        ServerCertificate::load(files, Arc::clone(clock)).map_err(|source| Error::Listener {
            chain,
            key,
            authorities,
            source,
        })?;
    }
    tls.listeners().try_for_each(|(listener, files)| load(listener, Some(files), clock).map(drop))
}

/// Loads the certificates of the AWS endpoint and the console.
///
/// # Errors
/// Fails like [`load`].
pub fn of_api(tls: &TlsConfig, clock: &Arc<dyn Clock>) -> Result<ListenerCertificates, Error> {
    let https = load("aws", tls.aws.as_ref(), clock)?;
    Ok(ListenerCertificates { https, browsers: load("console", tls.console.as_ref(), clock)? })
}

/// Starts reloading a certificate and reporting its expiry.
pub fn watch(listener: &'static str, certificate: Arc<ServerCertificate>, meter: &Meter, reloader: &Reloader) {
    let observed = Arc::clone(&certificate);
    meter
        .i64_observable_gauge("bascule_listener_cert_expiry_timestamp_seconds")
        .with_description("When a listener's own certificate expires, in Unix time, by `listener`.")
        .with_callback(move |gauge| gauge.observe(observed.until_unix_s(), &[KeyValue::new("listener", listener)]))
        .build();
    let refresh = move || certificate.refresh().map_err(|source| Error::ListenerCertificate { listener, source });
    reloader.start(listener, Arc::new(refresh));
}

/// Reads a listener's file again, and returns whether its content has changed.
pub type Refresh = Arc<dyn Fn() -> Result<bool, Error> + Send + Sync>;

/// Repeats a [`Refresh`], and logs each distinct error once.
#[derive(Clone)]
pub struct Reloader {
    /// Runs the loop and its blocking reads.
    pub spawn: Arc<dyn Spawn>,
    /// Counts failed reloads.
    pub failures: Counter<u64>,
}

impl Reloader {
    /// Starts the loop.
    pub fn start(&self, listener: &'static str, refresh: Refresh) {
        self.spawn.spawn(TaskKind::Maintenance, Box::pin(self.clone().run(listener, refresh)));
    }

    async fn run(self, listener: &'static str, refresh: Refresh) {
        let mut logged = String::new();
        loop {
            tokio::time::sleep(Duration::from_millis(CERTIFICATES_POLL_MS)).await;
            let (refresh, (done, result)) = (Arc::clone(&refresh), oneshot::channel());
            self.spawn.block(TaskKind::Maintenance, Box::new(move || drop(done.send(refresh()))));
            match result.await {
                Ok(Ok(true)) => {
                    tracing::info!(listener, "a listener's files changed and were reloaded");
                    logged.clear();
                }
                Ok(Err(error)) if error.chain() != logged => {
                    logged = error.chain();
                    self.failures.add(1, &[]);
                    tracing::error!(error = logged, "cannot reload a listener's files; keeping the previous ones");
                }
                _ => {}
            }
        }
    }
}
