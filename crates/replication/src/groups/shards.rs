//! The shard groups that run on this node. Groups are only ever added, so readers need no lock.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

use bascule_model::uid::GroupId;
use bascule_statemachine::limits::SHARD_GROUPS_LIMIT_COUNT;

use crate::group::Group;
use crate::groups::last_heard::LastHeard;
use crate::proposer::ProposerHandle;

pub(super) struct Shard {
    pub(super) group: Group,
    pub(super) handle: ProposerHandle,
    pub(super) heard: Arc<LastHeard>,
}

/// The groups 1, 2, 3 and so on, without a gap.
pub(super) struct Shards {
    places: Vec<OnceLock<Shard>>,
    /// How many of them the cluster lists. The others are being created, and hold no events.
    listed: AtomicUsize,
    pub(super) added: Notify,
}

impl Shards {
    pub(super) fn new(listed: usize) -> Self {
        let places = (0..SHARD_GROUPS_LIMIT_COUNT).map(|_| OnceLock::new()).collect();
        Self { places, listed: AtomicUsize::new(listed), added: Notify::new() }
    }

    fn place(&self, GroupId(id): GroupId) -> Option<&OnceLock<Shard>> {
        self.places.get((id as usize).checked_sub(1)?)
    }

    pub(super) fn get(&self, id: GroupId) -> Option<&Shard> {
        self.place(id)?.get()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Shard> + Send {
        self.places.iter().map_while(OnceLock::get)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (GroupId, &Shard)> + Send {
        (1..).map(GroupId).zip(self.values())
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = GroupId> + Send {
        (1..=self.count() as u32).map(GroupId)
    }

    pub(super) fn count(&self) -> usize {
        self.values().count()
    }

    /// Returns the listed groups, also those that this node has yet to start.
    pub(super) fn listed(&self) -> impl Iterator<Item = GroupId> + Send + use<> {
        (1..=self.listed.load(Ordering::Relaxed) as u32).map(GroupId)
    }

    pub(super) fn list(&self, count: usize) {
        self.listed.fetch_max(count, Ordering::Relaxed);
    }

    /// Adds the next group.
    pub(super) fn add(&self, shard: Shard) {
        if let Some(place) = self.place(shard.group.id()) {
            place.get_or_init(|| shard);
        }
        self.added.notify_one();
    }
}
