//! Connects to the first endpoint of a context that responds, and switches to another one when it fails.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bascule_api::client::credentials::CredentialFiles;
use bascule_api::client::endpoints::Endpoints;
use bascule_api::client::{Context, Session};
use bascule_api::error::Error as Failure;
use bascule_model::ambient::Entropy;
use tokio::time::timeout;

use crate::error::Error;
use crate::limits::ENDPOINT_CONNECT_MAX_MS;

/// The endpoints of a context, and which of them is in use.
#[derive(Default)]
pub struct Failover {
    contexts: Vec<Context>,
    files: Option<CredentialFiles>,
    current: AtomicUsize,
}

impl Failover {
    /// Tries the endpoints in order, within `limit_ms` in total.
    ///
    /// # Errors
    /// Fails with [`Error::Connect`] if the context is invalid or its only endpoint is unreachable. Otherwise a failure
    /// is reported as [`Error::NoEndpoint`].
    pub async fn connect(
        contexts: Vec<Context>,
        files: CredentialFiles,
        entropy: &Arc<dyn Entropy>,
        limit_ms: u64,
    ) -> Result<(Session, Self), Error> {
        let deadline_ms = match contexts.len() as u64 {
            0 | 1 => limit_ms,
            count => ENDPOINT_CONNECT_MAX_MS.min(limit_ms / count),
        };
        let mut failures = Vec::new();
        for (index, context) in contexts.iter().enumerate() {
            // A paused node accepts the connection but never completes the handshake.
            let opened = timeout(Duration::from_millis(deadline_ms), context.connect(entropy.clone())).await;
            match opened.unwrap_or(Err(Failure::Deadline { deadline_ms })) {
                Ok(session) => return Ok((session, Self { contexts, files: Some(files), current: index.into() })),
                Err(source @ (Failure::Unreachable { .. } | Failure::Deadline { .. })) if contexts.len() > 1 => {
                    failures.push((context.endpoint.clone(), source));
                }
                Err(source) => return Err(Error::Connect { source }),
            }
        }
        Err(Error::NoEndpoint { failures })
    }

    /// Returns a pool of all endpoints that begins with `session` and picks up renewed certificates, or nothing if there is
    /// no context.
    ///
    /// # Errors
    /// Fails with [`Error::Connect`] if an endpoint is invalid.
    pub fn pool(&self, session: &Session) -> Result<Option<Endpoints>, Error> {
        let Some(files) = self.files.clone() else { return Ok(None) };
        let pool = Endpoints::around(session, &self.contexts, self.current());
        Ok(Some(pool.map_err(|source| Error::Connect { source })?.with_credential_files(files)))
    }

    /// The index of the endpoint in use.
    pub fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    /// Switches the session from the endpoint `failed` to the next one that responds. Does nothing if a concurrent
    /// request has already switched.
    pub async fn switch(&self, session: &Session, failed: usize) {
        let others = self.contexts.iter().enumerate().cycle().skip(failed + 1);
        for (index, context) in others.take(self.contexts.len().saturating_sub(1)) {
            if self.current() != failed {
                return;
            }
            if let Ok(Ok(())) = timeout(Duration::from_millis(ENDPOINT_CONNECT_MAX_MS), session.renew(context)).await {
                self.current.store(index, Ordering::Relaxed);
            }
        }
    }
}
