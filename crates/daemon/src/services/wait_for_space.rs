//! After a write fails on a full disk, waits for free space with the databases closed and reports this on `/readyz`.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::watch;

use bascule_model::size;
use bascule_statemachine::ports::disk_space::{DataDisk, DiskPressure};

use crate::config::Settings;
use crate::limits::{FULL_PAUSE_MS, FULL_POLL_MS};
use crate::process::error::Error;
use crate::process::notify::SystemdNotifier;
use crate::process::signals::Signals;
use crate::process::system;
use crate::services::admin::{self, Admin};
use crate::services::admin_access::AdminAccess;
use crate::services::readiness::Readiness;
use crate::telemetry::metrics::MetricsRegistry;

/// The result of waiting for disk space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitOutcome {
    /// Space is available, so the node should restart.
    SpaceAvailable,
    /// The named stop signal was received.
    Signal(&'static str),
}

/// Waits until free space exceeds `storage.pause_free` or a stop signal arrives. Always pauses briefly first, because
/// an immediate retry would fail again.
///
/// # Errors
/// Fails if the runtime or signal handlers cannot be created.
pub fn for_space(settings: &Settings, why: &str) -> Result<WaitOutcome, Error> {
    let runtime = system::runtime("bascule-waits", Some(1));
    let runtime = runtime.map_err(|source| Error::System { what: "a runtime", source })?;
    let measured = settings.space.measure_worse(&settings.node.data, &settings.audit.dir, DiskPressure::Ample);
    let folder = measured.map_or_else(|_| settings.node.data.clone(), |(folder, _)| folder);
    let data = folder.display();
    tracing::error!(
        "stopped serving: the disk of `{data}` is full ({why}). No acknowledged data is lost. Free some space \
         or grow the disk (docs/troubleshooting.md#disk-full); the node then resumes automatically"
    );
    SystemdNotifier::of_process().waiting("the disk is full: waiting for free space");
    let waited = runtime.block_on(async {
        let mut signals = Signals::catch()?;
        let (stop, stopped) = watch::channel(false);
        let answering = tokio::select! {
            name = signals.stop() => Some(name),
            () = poll_space(settings) => None,
            () = serve_not_ready(settings, full(&folder), stopped) => None,
        };
        stop.send_replace(true);
        Ok(answering.map_or(WaitOutcome::SpaceAvailable, WaitOutcome::Signal))
    });
    runtime.shutdown_timeout(Duration::from_millis(FULL_POLL_MS));
    waited
}

/// Polls until the disk has enough free space.
async fn poll_space(settings: &Settings) {
    tokio::time::sleep(Duration::from_millis(FULL_PAUSE_MS)).await;
    loop {
        match settings.space.measure_worse(&settings.node.data, &settings.audit.dir, DiskPressure::Ample) {
            Ok((folder, space)) if has_space(&space) => {
                let free = size::format(space.free_bytes);
                tracing::info!("the disk of `{}` has free space again ({free}); restarting", folder.display());
                return;
            }
            Ok(_) => {}
            Err(why) => tracing::warn!(why, "cannot determine the free disk space"),
        }
        tokio::time::sleep(Duration::from_millis(FULL_POLL_MS)).await;
    }
}

/// Returns whether there is enough space to start.
fn has_space(space: &DataDisk) -> bool {
    space.stage < DiskPressure::Paused && space.free_bytes > 0
}

/// Serves a not-ready status on the admin listener. Never returns, even if the address cannot be bound.
pub async fn serve_not_ready(settings: &Settings, why: String, stopped: watch::Receiver<bool>) {
    if let (Ok(socket), Ok(metrics), Ok(access)) =
        (TcpListener::bind(settings.listen.admin).await, MetricsRegistry::start(), AdminAccess::load(settings))
    {
        let readiness = Arc::new(Readiness::default());
        readiness.waiting(why);
        let admin = Admin {
            access,
            readiness,
            metrics: Arc::new(metrics),
            revocations: Arc::default(),
            auditor: Arc::default(),
        };
        let served = admin::serve(socket, admin, stopped).await;
        if let Err(error) = served {
            tracing::warn!(%error, "the admin listener failed");
        }
    }
    std::future::pending().await
}

fn full(data: &Path) -> String {
    format!("the disk of `{}` is full; the node resumes automatically when space is freed", data.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_needs_more_space_than_the_pause_threshold() {
        let space = |stage, free_bytes| DataDisk { stage, free_bytes, ..DataDisk::default() };
        assert!(has_space(&space(DiskPressure::Refusing, 1)) && has_space(&space(DiskPressure::Ample, 1)));
        assert!(!has_space(&space(DiskPressure::Paused, 1)));
        assert!(!has_space(&space(DiskPressure::Ample, 0)), "where all limits are zero");
    }
}
