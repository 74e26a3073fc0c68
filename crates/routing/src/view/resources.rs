//! The view's generic resources, such as API destinations.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_policy::Policy;
use bascule_statemachine::codec::control::rows::ResourceRow;

use crate::persistent::Map;
use crate::stored_fields::{resource_policy, tags};
use crate::view::archives::Archives;

/// A generic resource. Its settings are opaque here and decoded by the code for its kind.
#[derive(Debug, Clone)]
pub struct Resource {
    /// Its uid.
    pub uid: Uid,
    /// The owning account.
    pub account: AccountId,
    /// Its kind, as in its ARN: `api-destination`.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// The settings, stored as the encoded API create request.
    pub spec: Bytes,
    /// The name and uid of each resource that it depends on, by kind.
    pub references: BTreeMap<String, (String, Uid)>,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
    /// The resource policy's text; empty if there is none.
    pub document: String,
    /// The compiled resource policy.
    pub policy: Option<Arc<Policy>>,
    /// When it was created.
    pub created: Millis,
    /// When it last changed.
    pub changed: Millis,
    /// Control index of its last change.
    pub changed_at: u64,
}

impl Resource {
    fn of(row: ResourceRow, old: Option<&Self>) -> Option<Self> {
        let compiled = old.filter(|old| old.document == row.policy).and_then(|old| old.policy.clone());
        let policy = compiled.or_else(|| resource_policy(&format!("{}/{}", row.kind, row.name), &row.policy));
        let references = row.references.into_iter();
        let references = references.filter_map(|one| {
            let key = one.key?;
            Some((key.kind, (key.name, Uid(one.uid))))
        });
        let references = references.collect();
        Some(Self {
            uid: Uid(row.uid),
            account: AccountId::from_number(row.account)?,
            kind: row.kind,
            name: row.name,
            spec: row.spec,
            references,
            tags: tags(row.tags),
            document: row.policy,
            policy,
            created: Millis(row.created_ms),
            changed: Millis(row.changed_ms),
            changed_at: row.changed_at,
        })
    }

    /// Returns the uid of the referenced resource of the given kind.
    #[must_use]
    pub fn reference(&self, kind: &str) -> Option<Uid> {
        self.references.get(kind).map(|(_, uid)| *uid)
    }
}

/// All generic resources, indexed by uid and name.
#[derive(Debug, Clone, Default)]
pub(super) struct Resources {
    rows: Map<Uid, Arc<Resource>>,
    names: Map<(AccountId, String, String), Uid>,
    pub(super) archives: Archives,
}

impl Resources {
    pub(super) fn put(&mut self, row: ResourceRow) {
        let uid = Uid(row.uid);
        let Some(resource) = Resource::of(row, self.rows.get(&uid).map(|old| &**old)) else {
            tracing::error!(%uid, "a resource is left out of the view: its account is not a number of twelve digits");
            return;
        };
        self.archives.put(&resource);
        self.names.insert((resource.account, resource.kind.clone(), resource.name.clone()), uid);
        self.rows.insert(uid, Arc::new(resource));
    }

    pub(super) fn delete(&mut self, uid: Uid) {
        if let Some(resource) = self.rows.remove(&uid) {
            self.archives.delete(uid);
            self.names.remove(&(resource.account, resource.kind.clone(), resource.name.clone()));
        }
    }

    pub(super) fn get(&self, kind: &str, account: AccountId, name: &str) -> Option<&Arc<Resource>> {
        self.rows.get(self.names.get(&(account, kind.to_owned(), name.to_owned()))?)
    }

    pub(super) fn by_uid(&self, uid: Uid) -> Option<&Arc<Resource>> {
        self.rows.get(&uid)
    }

    /// Returns an account's resources of one kind, ordered by name.
    pub(super) fn list(&self, kind: &str, account: AccountId) -> impl Iterator<Item = &Arc<Resource>> {
        let (from, kind) = ((account, kind.to_owned(), String::new()), kind.to_owned());
        let uids = self.names.range(from..).take_while(move |((of, other, _), _)| *of == account && *other == kind);
        uids.filter_map(|(_, uid)| self.rows.get(uid))
    }

    /// Returns an account's resources that refer to `uid`.
    pub(super) fn users(&self, account: AccountId, uid: Uid) -> impl Iterator<Item = &Arc<Resource>> {
        let uids = self.names.range((account, String::new(), String::new())..);
        let uids = uids.take_while(move |((of, _, _), _)| *of == account);
        let rows = uids.filter_map(|(_, uid)| self.rows.get(uid));
        rows.filter(move |row| row.references.values().any(|(_, to)| *to == uid))
    }
}
