//! Lets an empty emulator move to the region of its callers, so that ARNs and events have the region that tests expect.
//!
//! IAM resources and keys do not count as content. Once the emulator stays, callers in other regions share its
//! resources, with its ARNs. Audit records keep the first region. `--set node.region=eu-west-1` keeps the emulator in
//! that region, which works for any region other than `us-east-1`.

use std::path::PathBuf;
use std::{fs, io};

use tokio::time::timeout;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_model::arn::is_region;
use bascule_view::store::ViewStore;

use crate::dev::DEADLINE;

/// The region of the emulator.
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

    /// Moves to the region of a request, unless resources exist whose ARNs would change.
    pub(crate) async fn follow(&self, views: &ViewStore, region: &str) -> Result<(), Refusal> {
        let is_there = || views.current().cluster.as_ref().is_none_or(|cluster| cluster.scope.region() == region);
        let Some(file) = self.file.clone().filter(|_| !is_there() && is_region(region)) else { return Ok(()) };
        if views.current().has_regional_resources() {
            return Ok(());
        }
        let failed = |error: io::Error| Refusal::new(Reason::Internal, format!("cannot store the region: {error}"));
        fs::write(file, region).map_err(failed)?;
        let mut changes = views.changes();
        views.emulate(region);
        tracing::info!(region, "the emulator has moved to the region of its caller");
        // A caller in a third region may move it on at once.
        drop(timeout(DEADLINE / 10, changes.wait_for(|_| is_there())).await);
        Ok(())
    }
}
