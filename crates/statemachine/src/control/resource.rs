//! Applies commands for generic resources. Only names, references and limits are checked; the proposer validates the
//! spec.

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::{RESOURCE_POLICY_LIMIT_CHARS, RESOURCE_SPEC_LIMIT_BYTES, TAGS_LIMIT_COUNT};

use crate::codec::control::rows::{ConnectionRow, KindCount, Reference, ResourceRow};
use crate::codec::control::{PutResource, ResourceKey};
use crate::control::desk::{Desk, Stop, room};
use crate::control::document;
use crate::control::reply::Done;
use crate::control::state::resource_key;
use crate::register::Table;

/// The kind name of connections, which are stored in their own table.
pub(super) const CONNECTION: &str = "connection";

pub(super) fn put(desk: &mut Desk<'_, '_>, put: &PutResource) -> Result<Done, Stop> {
    let PutResource { kind, name, spec, tags, policy, .. } = put;
    let old: Option<ResourceRow> = desk.get(&resource_key(desk.account, kind, name))?;
    let (uid, created_ms) = match &old {
        Some(_) if put.create => return Err(Fault::already_exists(Kind::Resource, text(kind, name)).into()),
        Some(old) => {
            desk.unless_changed(Kind::Resource, &text(kind, name), old.changed_at)?;
            (old.uid, old.created_ms)
        }
        None if !put.create => return Err(Fault::not_found(Kind::Resource, text(kind, name)).into()),
        None => {
            room(&format!("{}s per account", kind.replace('-', " ")), *count(desk, kind), put.limit)?;
            *count(desk, kind) += 1;
            (desk.mint()?, desk.now_ms)
        }
    };
    let most = |limit: &str, value: usize, max: usize| match value > max {
        true => Err(Fault::limit(limit, value as u64, max as u64)),
        false => Ok(()),
    };
    most("bytes of a resource", spec.len(), RESOURCE_SPEC_LIMIT_BYTES)?;
    most("tags per resource", tags.len(), TAGS_LIMIT_COUNT)?;
    if !policy.is_empty() {
        let limit = "characters of a resource policy";
        document::check_whole("Policy", policy, limit, RESOURCE_POLICY_LIMIT_CHARS)?;
    }
    let references = put.references.iter().map(|key| referred(desk, key)).collect::<Result<_, _>>()?;
    desk.put(ResourceRow {
        uid,
        account: desk.account,
        kind: kind.clone(),
        name: name.clone(),
        spec: spec.clone(),
        references,
        tags: tags.clone(),
        policy: policy.clone(),
        created_ms,
        changed_ms: desk.now_ms,
        changed_at: desk.index.0,
    });
    Ok(Done::about(uid))
}

/// Deletes a resource, unless another one refers to it.
pub(super) fn delete(desk: &mut Desk<'_, '_>, key: &ResourceKey) -> Result<Done, Stop> {
    let ResourceKey { kind, name } = key;
    let row: Option<ResourceRow> = desk.get(&resource_key(desk.account, kind, name))?;
    let row = row.ok_or_else(|| Fault::not_found(Kind::Resource, text(kind, name)))?;
    desk.unless_changed(Kind::Resource, &text(kind, name), row.changed_at)?;
    if let Some(user) = user_of(desk, row.uid)? {
        let reason = format!("is used by {} `{}`: delete that or change it first", user.kind, user.name);
        return Err(Fault::InvalidState { kind: Kind::Resource, name: text(kind, name), reason }.into());
    }
    desk.delete(&row, Kind::Resource, row.uid);
    *count(desk, kind) -= 1;
    Ok(Done::about(row.uid))
}

/// Finds a resource in this account that refers to `uid`.
pub(super) fn user_of(desk: &Desk<'_, '_>, uid: u64) -> Result<Option<ResourceRow>, Stop> {
    let rows: Vec<ResourceRow> = desk.list_of(Table::Resources, desk.account)?;
    Ok(rows.into_iter().find(|row| row.references.iter().any(|reference| reference.uid == uid)))
}

/// Formats a resource's name for faults.
fn text(kind: &str, name: &str) -> String {
    format!("{kind}/{name}")
}

fn referred(desk: &Desk<'_, '_>, key: &ResourceKey) -> Result<Reference, Stop> {
    let ResourceKey { kind, name } = key;
    let uid = if kind == CONNECTION {
        desk.need::<ConnectionRow>(Table::Connections, Kind::Connection, name)?.uid
    } else {
        let row: Option<ResourceRow> = desk.get(&resource_key(desk.account, kind, name))?;
        row.ok_or_else(|| Fault::not_found(Kind::Resource, text(kind, name)))?.uid
    };
    Ok(Reference { key: Some(key.clone()), uid })
}

/// Returns this account's counter for a resource kind.
pub(super) fn count<'desk>(desk: &'desk mut Desk<'_, '_>, kind: &str) -> &'desk mut u32 {
    let counts = &mut desk.counts().resources;
    let place = match counts.binary_search_by(|count| count.kind.as_str().cmp(kind)) {
        Ok(place) => place,
        Err(place) => {
            counts.insert(place, KindCount { kind: kind.to_owned(), count: 0 });
            place
        }
    };
    &mut counts[place].count
}
