//! Lets an empty node of the emulator move to the region of its callers, so that ARNs and events have that region.
//!
//! IAM resources do not count as content. Audit records keep the first region.

use std::path::PathBuf;
use std::{fs, io};

use tokio::time::timeout;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::arn::is_region;
use bascule_view::View;
use bascule_view::store::ViewStore;

use crate::dev::DEADLINE;

/// The region of one of the emulator's nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EmulatorRegion {
    /// Where it is until it moves.
    pub first: String,
    /// Keeps the region that it has moved to, for the next start. `None` if it must stay.
    pub file: Option<PathBuf>,
}

impl EmulatorRegion {
    /// Makes the node's views those of the emulator. Call it before the first one is built.
    pub fn start(&self, views: &ViewStore) {
        let kept = self.file.as_ref().and_then(|file| fs::read_to_string(file).ok());
        views.emulate(kept.as_deref().filter(|region| is_region(region)).unwrap_or(&self.first));
    }

    /// Moves to a region, unless resources exist whose ARNs would change.
    pub(crate) async fn move_to(&self, views: &ViewStore, region: &str) -> Result<(), Refusal> {
        let is_there = || is_in(&views.current(), region);
        let Some(file) = self.file.as_ref().filter(|_| !is_there()) else { return Ok(()) };
        if views.current().has_regional_resources() {
            return Ok(());
        }
        let failed = |error: io::Error| Refusal::new(Reason::Internal, format!("cannot store the region: {error}"));
        fs::write(file, region).map_err(failed)?;
        let mut changes = views.changes();
        views.emulate(region);
        tracing::info!(region, file = %file.display(), "a node of the emulator has moved to another region");
        let moved = timeout(DEADLINE, changes.wait_for(|_| is_there())).await.is_ok_and(|changed| changed.is_ok());
        moved.then_some(()).ok_or_else(|| Refusal::new(Reason::Internal, format!("cannot move to the region {region}")))
    }
}

pub(crate) fn is_in(view: &View, region: &str) -> bool {
    view.cluster.as_ref().is_some_and(|cluster| cluster.scope.region() == region)
}
