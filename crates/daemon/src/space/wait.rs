//! After a write fails on a full disk, waits for free space with the databases closed and reports this on `/readyz`.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::watch;

use bascule_model::size;
use bascule_statemachine::ports::space::{Space, Stage};

use crate::admin::{self, Admin};
use crate::ambient;
use crate::config::Settings;
use crate::error::Error;
use crate::limits::{FULL_LOOK_INTERVAL_MS, FULL_PAUSE_MS};
use crate::notify::{self, Notify};
use crate::readiness::Readiness;
use crate::signals::Signals;
use crate::telemetry::figures::Figures;

/// The result of waiting for disk space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Waited {
    /// Space is available, so the node should restart.
    Room,
    /// The named stop signal was received.
    Told(&'static str),
}

/// Waits until free space exceeds `storage.pause_free` or a stop signal arrives. Always pauses briefly first, because
/// an immediate retry would fail again.
///
/// # Errors
/// Fails if the runtime or signal handlers cannot be created.
pub fn for_room(settings: &Settings, why: &str) -> Result<Waited, Error> {
    let runtime = ambient::runtime("bascule-waits", Some(1));
    let runtime = runtime.map_err(|source| Error::System { what: "a runtime", source })?;
    let data = settings.node.data.display();
    tracing::error!(
        "stopped serving: the disk of `{data}` is full ({why}). No acknowledged data is lost. Free some space \
         or grow the disk (docs/troubleshooting.md#disk-full); the node then resumes automatically"
    );
    Notify::open(std::env::var_os(notify::VARIABLE).as_deref()).waiting("the disk is full: waiting for free space");
    let waited = runtime.block_on(async {
        let mut signals = Signals::catch()?;
        let (stop, stopped) = watch::channel(false);
        let answering = tokio::select! {
            name = signals.stop() => Some(name),
            () = room(settings) => None,
            () = answer(settings, stopped) => None,
        };
        stop.send_replace(true);
        Ok(answering.map_or(Waited::Room, Waited::Told))
    });
    runtime.shutdown_timeout(Duration::from_millis(FULL_LOOK_INTERVAL_MS));
    waited
}

/// Polls until the disk has enough free space.
async fn room(settings: &Settings) {
    tokio::time::sleep(Duration::from_millis(FULL_PAUSE_MS)).await;
    loop {
        match settings.space.look(&settings.node.data, Stage::Ample) {
            Ok(space) if has_room(&space) => {
                let free = size::show(space.free_bytes);
                tracing::info!(
                    "the disk of `{}` has free space again ({free}); restarting",
                    settings.node.data.display()
                );
                return;
            }
            Ok(_) => {}
            Err(why) => tracing::warn!(why, "cannot determine the free disk space"),
        }
        tokio::time::sleep(Duration::from_millis(FULL_LOOK_INTERVAL_MS)).await;
    }
}

/// Returns whether there is enough space to start.
fn has_room(space: &Space) -> bool {
    space.stage < Stage::Paused && space.free_bytes > 0
}

/// Serves a not-ready status on the admin listener. Never returns, even if the address cannot be bound.
async fn answer(settings: &Settings, stopped: watch::Receiver<bool>) {
    if let (Ok(socket), Ok(figures)) = (TcpListener::bind(settings.listen.admin).await, Figures::start()) {
        let readiness = Arc::new(Readiness::default());
        readiness.waiting(full(&settings.node.data));
        let admin = Admin { readiness, figures: Arc::new(figures), revocations: Arc::default() };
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
    fn a_start_needs_more_than_the_last_limit() {
        let space = |stage, free_bytes| Space { stage, free_bytes, ..Space::default() };
        assert!(has_room(&space(Stage::Refusing, 1)) && has_room(&space(Stage::Ample, 1)));
        assert!(!has_room(&space(Stage::Paused, 1)));
        assert!(!has_room(&space(Stage::Ample, 0)), "where all limits are zero");
    }
}
