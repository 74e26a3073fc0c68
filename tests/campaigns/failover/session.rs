//! A connection to one node that is opened on demand and reopened after a failure.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bascule_api::client::{Context, Deadlines};
use bascule_tests::Outcome;
use bascule_tests::chance::SystemAmbient;
use bascule_tests::client::Client;

/// Connection timeout.
const CONNECT_LIMIT: Duration = Duration::from_millis(1_000);

/// A lazily opened connection to one node.
pub struct LazyClient {
    /// The node's id.
    pub node: u64,
    context: Context,
    attempt_ms: u64,
    open: Option<Client>,
}

impl LazyClient {
    /// Prepares a connection with a timeout of `attempt_ms` per call.
    #[must_use]
    pub const fn to(node: u64, context: Context, attempt_ms: u64) -> Self {
        Self { node, context, attempt_ms, open: None }
    }

    /// Returns the client, connecting first if necessary.
    ///
    /// # Errors
    /// Fails if the connection cannot be established. No request has been sent then.
    pub async fn client(&mut self) -> Outcome<Client> {
        if let Some(open) = &self.open {
            return Ok(open.clone());
        }
        let connecting = tokio::time::timeout(CONNECT_LIMIT, self.context.connect(Arc::new(SystemAmbient)));
        let session = connecting.await.context("no connection in time")??;
        let deadlines = Deadlines { attempt_ms: self.attempt_ms, call_ms: self.attempt_ms };
        let client = Client::over(session.with_deadlines(deadlines));
        self.open = Some(client.clone());
        Ok(client)
    }

    /// Drops the connection, so that the next call reconnects.
    pub fn close(&mut self) {
        self.open = None;
    }
}
