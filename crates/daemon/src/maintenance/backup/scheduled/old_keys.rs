//! Finds the scheduled backups that need an earlier root key or customer-managed key, before that key is destroyed.
//!
//! The header of a backup does not tell: after a rotation it names the new key, while the old one still wraps the data
//! keys in it. So the state of the backups remembers the first one that needed only the new key.

use std::time::Duration;

use tokio::time::timeout;

use bascule_backups::names::Series;
use bascule_backups::record::BackupRecord;
use bascule_ingress::ports::backups::AffectedBackups;
use bascule_model::uid::Uid;
use bascule_routing::keys::root_rewrap;
use bascule_statemachine::level::Feature;
use bascule_view::View;

use super::state::ScheduleState;

/// A location that is down must not make the call time out.
const LISTING_LIMIT: Duration = Duration::from_secs(5);
const LISTED_LIMIT_BACKUPS: usize = 1_000;

/// Keeps the stored state small.
const GIVEN_UP_LIMIT_KEYS: usize = 1_000;

/// Returns the newest customer-managed keys that a backup which begins now does not need.
pub(super) fn given_up_keys(view: &View) -> Vec<u64> {
    view.keys.given_up().into_iter().rev().take(GIVEN_UP_LIMIT_KEYS).map(|uid| uid.0).collect()
}

/// Returns the customer-managed keys that the last backup may need, and that the next one would not.
pub(super) fn keys_given_up_since(view: &View, record: &BackupRecord) -> Vec<Uid> {
    let since = given_up_keys(view).into_iter().filter(|uid| !record.given_up_keys.contains(uid));
    since.filter(|_| record.verified_ms > 0).map(Uid).collect()
}

impl ScheduleState {
    /// Returns the id of the active root key, if that alone opens a backup which begins now.
    pub(super) fn sole_root_key(&self, view: &View) -> Option<String> {
        view.has(Feature::Rewrapping).then(|| root_rewrap::sole_key(view, &self.root)).flatten()
    }

    /// Whether the last backup needs an earlier root key that the next one would not need.
    pub(super) fn is_before_rewrap(&self, view: &View, record: &BackupRecord) -> bool {
        record.first_with_only(&self.root.id()).is_none() && self.sole_root_key(view).is_some()
    }

    /// Finds the backups that the active root key alone does not open.
    pub async fn under_old_root_keys(&self) -> AffectedBackups {
        let Some(view) = self.view().filter(|_| self.root.ids().len() > 1) else { return AffectedBackups::default() };
        let record = self.record(&view);
        let first_free = record.first_with_only(&self.root.id()).map(|began| self.series_in(&view).index(began));
        let leaves_none = record.verified_ms > 0 && first_free.is_none() && record.recovery_key_id.is_none();
        match self.indexes_before(first_free.as_deref()).await {
            Ok(files) => AffectedBackups { files, leaves_none, ..AffectedBackups::default() },
            Err(listing_error) => AffectedBackups { listing_error, leaves_none, ..AffectedBackups::default() },
        }
    }

    /// Includes this cluster's backups from before a recovery or restore, which have the same root keys.
    async fn indexes_before(&self, end: Option<&str>) -> Result<Vec<String>, String> {
        let store = self.store.get().ok_or("the node is starting")?;
        let listed = timeout(LISTING_LIMIT, Box::pin(store.list(""))).await;
        let listed = listed.map_err(|_| "it does not answer")?.map_err(|error| error.text)?;
        let cluster = self.cluster.to_string();
        let own = listed.keys().rev().filter(|name| Series::of_index(name).is_some() && name.contains(&cluster));
        let earlier = own.filter(|name| end.is_none_or(|end| name.as_str() < end));
        Ok(earlier.take(LISTED_LIMIT_BACKUPS).map(|name| self.location.join(name)).collect())
    }
}
