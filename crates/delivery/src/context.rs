//! What all tasks of this crate work with: ports, callers of targets, and limits that they share.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use bascule_model::ambient::{Clock, Entropy, Spawn};
use bascule_model::rate::Buckets;
use bascule_model::time::BootMillis;
use bascule_model::uid::{GroupId, Uid};
use bascule_routing::put::Put;
use bascule_routing::vault::Vault;
use bascule_routing::view::View;
use bascule_routing::viewer::Viewer;
use bascule_statemachine::ports::propose::Propose;
use bascule_statemachine::ports::tables::Tables;
use bascule_targets::kinds::{self, Callers};

use crate::last_attempts::AttemptTracker;
use crate::meters::Meters;

/// One for each node.
pub(crate) struct Context {
    pub(crate) tables: Arc<dyn Tables>,
    pub(crate) propose: Arc<dyn Propose>,
    pub(crate) viewer: Arc<Viewer>,
    pub(crate) vault: Arc<Vault>,
    pub(crate) put: Arc<Put>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) spawn: Arc<dyn Spawn>,
    pub(crate) callers: Callers,
    /// How often targets may be called that have a rate: it is shared by all lanes and groups of this node.
    pub(crate) rates: Mutex<Buckets<Uid>>,
    pub(crate) meters: Meters,
    pub(crate) attempts: Arc<AttemptTracker>,
    pub(crate) unconfirmed_limit: usize,
    /// Rows with frames that are being read.
    pub(crate) loading: Semaphore,
    /// Bytes of payloads in memory.
    pub(crate) payloads: Semaphore,
    /// Targets of which the log says that they may not be invoked: each change is said once, by whichever group comes first.
    pub(crate) forbidden: Mutex<BTreeSet<Uid>>,
}

impl Context {
    /// Whether this node still leads the group in the term by a quorum's word, can note what was delivered, and its view is fresh.
    pub(crate) fn may_attempt(&self, group: GroupId, term: u64) -> bool {
        !self.propose.is_paused()
            && self.propose.holds(group, term)
            && self.viewer.freshness().check(self.clock.boot()).is_ok()
    }

    /// Takes one attempt out of the target's rate, if it has one.
    ///
    /// # Errors
    /// The milliseconds until there is one.
    pub(crate) fn take_rate(&self, view: &View, target: Uid, now: BootMillis) -> Result<(), u64> {
        let rate = view.lane(target).and_then(|lane| kinds::of(&lane.target.arn)?.rate(view, &lane.target.arn));
        let Some(rate) = rate else { return Ok(()) };
        let taken = self.rates.lock().take(rate.of, rate.per_second, 1, now.0);
        taken.map_err(|wait_us| wait_us.div_ceil(1_000))
    }
}
