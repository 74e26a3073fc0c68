//! Decides when the last backup must be replaced before the next one is due.

use bascule_backups::limits::PRESENCE_INTERVAL_MS;
use bascule_backups::presence::is_lost;
use bascule_backups::store::Store;
use bascule_model::time::{BootMillis, Millis};

use super::state::ScheduleState;
use crate::maintenance::backup::file::BackupReader;

/// What this node has found while it led.
#[derive(Default)]
pub(super) struct Replacement {
    /// When the backup began that must be replaced.
    pub(super) unfit: Option<Millis>,
    listed: Option<BootMillis>,
    followed_rewrap: Option<BootMillis>,
}

impl Replacement {
    pub(super) async fn look(&mut self, state: &ScheduleState, store: &Store, now: BootMillis) {
        let is_past = |last: Option<BootMillis>, pause_ms: u64| last.is_none_or(|at| now.since(at) >= pause_ms);
        // Any account can rewrap, and each backup displaces the oldest. So that adds only one in an interval.
        if is_past(self.followed_rewrap, state.timetable.interval_ms)
            && let Some(began) = state.before_customer_rewrap()
        {
            (self.unfit, self.followed_rewrap) = (Some(began), Some(now));
        } else if is_past(self.listed, PRESENCE_INTERVAL_MS) {
            self.listed = Some(now);
            self.unfit = lost_backup(state, store).await.or(self.unfit);
        }
    }
}

/// Returns when the last verified backup began, if it is no longer whole.
async fn lost_backup(state: &ScheduleState, store: &Store) -> Option<Millis> {
    let (series, began) = state.view().map(|view| (state.series_in(&view), Millis(state.record(&view).verified_ms)))?;
    let name = series.index(began);
    let read = |index: &[u8]| BackupReader::open(index, &*state.root).ok()?.parts().ok();
    if began.0 == 0 || !is_lost(store, &series, &name, read).await {
        return None;
    }
    tracing::error!(backup = state.location.join(&name), "the last backup or a part of it has gone; making a new one");
    Some(began)
}
