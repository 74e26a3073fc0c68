//! Finds what becomes unreadable without a customer-managed key.
//!
//! All data is encrypted with data keys, so a key that wraps none protects nothing. Where the data of a data key lies is
//! derived from the present routes, without reading the shard groups.

use std::collections::{BTreeMap, BTreeSet};

use bascule_model::arn::Scope;
use bascule_model::uid::Uid;
use bascule_statemachine::level::resources::{ARCHIVE, LOG_GROUP};
use bascule_view::{Bus, EncryptionKey, Queue, View, log_groups};

use crate::keys::owners::Owner;

/// What needs a key.
#[derive(Debug, Default)]
pub struct Usage {
    /// How many data keys it wraps.
    pub data_key_count: u32,
    /// How many deleted resources some of those belong to.
    pub deleted_count: u32,
    /// The owners of the others, and then the resources that keep data of such an owner.
    pub dependents: Vec<Dependent>,
}

/// A resource that may hold data under a key.
#[derive(Debug)]
pub struct Dependent {
    /// Its ARN.
    pub arn: String,
    /// The resource whose data it keeps, or empty if the key wraps its own data keys.
    pub source_arn: String,
    /// The name of the key that it has now, or empty.
    pub current_key: String,
    /// How many of its own data keys the key wraps.
    pub data_key_count: u32,
}

/// Returns what needs `key` in this view.
#[must_use]
pub fn of(view: &View, scope: &Scope, key: &EncryptionKey) -> Usage {
    let mut counts: BTreeMap<Uid, u32> = view.keys.owners_under(key.uid).collect();
    let data_key_count = counts.values().sum();
    let mut found = Dependents { view, scope, owners: Vec::new(), listed: BTreeSet::new(), all: Vec::new() };
    for owner in Owner::all(view, key.account) {
        if let Some(count) = counts.remove(&owner.uid()) {
            found.add(owner, "", count);
        }
    }
    found.add_log_groups(key, !counts.is_empty());
    // The list grows while it is read, because a dead-letter queue can have one too.
    let mut next = 0;
    while let Some(owner) = found.owners.get(next).copied() {
        let holders = match owner {
            Owner::Bus(bus) => holders_of_events(view, bus),
            Owner::Queue(queue) => Vec::from_iter(dead_letter_queue(view, queue)),
            Owner::Archive(_) | Owner::Connection(_) => Vec::new(),
        };
        // What reaches another account never keeps this one's key.
        for holder in holders.into_iter().filter(|holder| holder.account() == key.account) {
            found.add(holder, &owner.arn(scope), 0);
        }
        next += 1;
    }
    Usage { data_key_count, deleted_count: u32::try_from(counts.len()).unwrap_or(u32::MAX), dependents: found.all }
}

struct Dependents<'a> {
    view: &'a View,
    scope: &'a Scope,
    owners: Vec<Owner<'a>>,
    listed: BTreeSet<Uid>,
    all: Vec<Dependent>,
}

impl<'a> Dependents<'a> {
    fn add(&mut self, owner: Owner<'a>, source_arn: &str, data_key_count: u32) {
        if self.listed.insert(owner.uid()) {
            let current_key = self.view.keys.key_of(owner.uid()).map(|key| key.name.clone()).unwrap_or_default();
            let (arn, source_arn) = (owner.arn(self.scope), source_arn.to_owned());
            self.all.push(Dependent { arn, source_arn, current_key, data_key_count });
            self.owners.push(owner);
        }
    }

    /// An automatic log group keeps events under the key of their bus, and remembers that bus after its deletion.
    fn add_log_groups(&mut self, key: &EncryptionKey, has_deleted_owners: bool) {
        let view = self.view;
        let owners: BTreeSet<String> = self.all.iter().map(|it| it.arn.clone()).collect();
        let leads_here = |old: Uid| old == key.uid || view.keys.rewrapped_with(old).any(|new| new.uid == key.uid);
        for group in view.resources(LOG_GROUP.kind, key.account) {
            let sources = log_groups::sources(view, group).unwrap_or_default();
            let source =
                sources.iter().find(|it| leads_here(Uid(it.key)) && (has_deleted_owners || owners.contains(&it.arn)));
            if let Some(source) = source {
                self.add(Owner::Archive(group), &source.arn, 0);
            }
        }
    }
}

/// Returns the archives and queues that can keep a bus's events under the bus's data keys.
fn holders_of_events<'a>(view: &'a View, bus: &'a Bus) -> Vec<Owner<'a>> {
    let mut holders = Vec::new();
    for archive in view.resources(ARCHIVE.kind, bus.account) {
        let is_of_bus = archive.reference("event-bus") == Some(bus.uid);
        if is_of_bus && !view.keys.has_had_own_key_since(archive.uid, archive.created) {
            holders.push(Owner::Archive(archive));
        }
    }
    let mut dead_letters = vec![bus.settings.dead_letter.as_ref()];
    for lane in bus.rules.values().flat_map(|rule| rule.targets.values()) {
        let queue = lane.target.local_arn().and_then(|arn| view.queue_of(arn));
        let queue = queue.filter(|queue| !view.keys.has_had_own_key_since(queue.uid, queue.created));
        holders.extend(queue.map(|queue| Owner::Queue(queue)));
        dead_letters.push(lane.target.dead_letter.as_ref());
    }
    // A dead letter keeps its key even in a queue that has its own.
    let queues = dead_letters.into_iter().flatten().filter_map(|arn| view.queue_of(arn));
    holders.extend(queues.map(|queue| Owner::Queue(queue)));
    holders
}

fn dead_letter_queue<'a>(view: &'a View, queue: &Queue) -> Option<Owner<'a>> {
    Some(Owner::Queue(view.queue_of(&queue.settings.redrive.as_ref()?.to)?))
}
