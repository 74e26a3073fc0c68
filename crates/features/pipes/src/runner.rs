//! Keeps one pipe running: opens its source, runs a session on it, and starts again after a failure.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use bascule_model::target::Route;
use bascule_targets::source::{Source, SourceError, SourceKind, SourceSetup};

use crate::limits::REOPEN_LIMIT_MS;
use crate::pipe::{Permits, Pipe};
use crate::queue_source::{Leftovers, QueueSource};
use crate::retries::{Retries, backoff_ms};
use crate::session::{self, OpenSource};
use crate::status::Reporter;

/// How often a new leader looks whether the lease of the old one has ended.
const LEASE_CHECK_MS: u64 = 100;
/// A session that has lasted this long starts the pauses between sessions anew.
const STEADY_SESSION_MS: u64 = 10_000;

/// What outlasts a connection to the source.
pub(crate) struct Memory {
    pub(crate) retries: Retries,
    /// The identities of the records that are done, but had to go back to the source. They are not sent again.
    pub(crate) unconfirmed: HashSet<String>,
    pub(crate) reporter: Reporter,
    /// How often in a row the source has not told its backlog.
    pub(crate) backlog_failures: u32,
    leftovers: Leftovers,
}

/// Runs the pipe until `stop` is set.
pub(crate) async fn run(pipe: Arc<Pipe>, reporter: Reporter, mut stop: watch::Receiver<bool>) {
    let mut memory = Memory {
        retries: Retries::default(),
        unconfirmed: HashSet::new(),
        reporter,
        backlog_failures: 0,
        leftovers: Leftovers::default(),
    };
    let mut failures = 0;
    while !*stop.borrow() {
        let began = pipe.now();
        let pause_ms = match run_once(&pipe, &mut memory, &mut stop).await {
            Ok(()) => LEASE_CHECK_MS,
            Err(SourceError(why)) => {
                failures = if pipe.now().since(began) >= STEADY_SESSION_MS { 1 } else { failures + 1 };
                memory.reporter.source_failed(why);
                backoff_ms(failures, REOPEN_LIMIT_MS)
            }
        };
        memory.reporter.publish(&memory.retries, None);
        let _ = tokio::time::timeout(Duration::from_millis(pause_ms), stop.wait_for(|stop| *stop)).await;
        if stop.has_changed().is_err() {
            return;
        }
    }
}

async fn run_once(pipe: &Arc<Pipe>, memory: &mut Memory, stop: &mut watch::Receiver<bool>) -> Result<(), SourceError> {
    if !(pipe.may_send)() {
        memory.reporter.wait_for_node(pipe.context().propose.is_paused());
        return Ok(());
    }
    if let Some(why) = &pipe.settings.filters.problem {
        return Err(SourceError(why.clone()));
    }
    let Some(permits) = pipe.permits() else { return Ok(()) };
    let permits = Arc::new(permits.map_err(SourceError)?);
    let source = tokio::select! {
        opened = open(pipe, &permits, &memory.leftovers) => opened?,
        _ = stop.wait_for(|stop| *stop) => return Ok(()),
    };
    session::run(pipe, (source, permits), memory, stop).await
}

async fn open(pipe: &Arc<Pipe>, permits: &Permits, leftovers: &Leftovers) -> Result<OpenSource, SourceError> {
    let (settings, lane) = (&pipe.settings.source, &permits.source);
    if settings.kind == SourceKind::Queue && lane.target.route == Route::Local {
        let source =
            QueueSource::new(pipe, lane, leftovers).ok_or_else(|| SourceError("the pipe has no role".to_owned()))?;
        return Ok(OpenSource { source: Arc::new(source), login: None });
    }
    let login = pipe.context().source_login(&permits.view, lane).await?;
    let version = login.version.clone();
    let (name, addresses, kind) = (settings.name.clone(), settings.addresses.clone(), settings.kind.clone());
    let setup = SourceSetup { login: login.into_setup(settings.plaintext)?, name, addresses, kind };
    let source: Arc<dyn Source> = (pipe.ports.open_source)(setup).await?.into();
    Ok(OpenSource { source, login: Some(version) })
}
