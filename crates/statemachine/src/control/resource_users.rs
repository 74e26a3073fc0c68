//! Indexes generic resources by what they refer to, so that a deletion or a quota reads only the rows that concern it.
//!
//! The index exists from feature level 2 on. Raising the level builds it.

use bascule_model::fault::Kind;

use crate::codec::control::rows::{ResourceRow, ResourceUserRow};
use crate::control::command_context::{CommandAbort, CommandContext, check_quota};
use crate::control::refusal_code::RefusalCode;
use crate::key::{Key, Part};
use crate::level::Feature;
use crate::table_ids::Table;

/// Finds a resource in this account that refers to `uid`.
pub(super) fn user_of(ctx: &CommandContext<'_, '_>, uid: u64) -> Result<Option<ResourceUserRow>, CommandAbort> {
    if ctx.has(Feature::ResourceRelations) {
        return Ok(ctx.list_of(Table::ResourceUsers, uid)?.into_iter().next());
    }
    let rows: Vec<ResourceRow> = ctx.list_of(Table::Resources, ctx.account)?;
    let user = rows.into_iter().find(|row| row.references.iter().any(|reference| reference.uid == uid));
    Ok(user.map(|ResourceRow { kind, name, .. }| ResourceUserRow { kind, name, unique_key: String::new() }))
}

/// Fails if the parent of a new child already has `limit` children of its kind.
pub(super) fn check_children(
    ctx: &CommandContext<'_, '_>,
    child: &ResourceRow,
    limit: u32,
) -> Result<(), CommandAbort> {
    let count = u32::try_from(siblings(ctx, child)?.len()).unwrap_or(u32::MAX);
    let parent = child.references.first().and_then(|parent| parent.key.as_ref()).map_or("", |key| key.kind.as_str());
    check_quota(&ctx.reason(RefusalCode::ChildrenPerParent, &[&child.kind, parent]), count, limit)
}

/// Fails if another resource has the same kind, first reference and unique key.
pub(super) fn check_unique(ctx: &CommandContext<'_, '_>, row: &ResourceRow) -> Result<(), CommandAbort> {
    if row.unique_key.is_empty() {
        return Ok(());
    }
    let Some(other) = siblings(ctx, row)?.into_iter().find(|other| other.unique_key == row.unique_key) else {
        return Ok(());
    };
    Err(ctx
        .invalid_state(
            Kind::Resource,
            format!("{}/{}", row.kind, row.name),
            RefusalCode::UniqueKeyTaken,
            &[&other.kind, &other.name, &row.unique_key],
        )
        .into())
}

/// Returns the other resources of this kind that refer to its first reference.
fn siblings(ctx: &CommandContext<'_, '_>, row: &ResourceRow) -> Result<Vec<ResourceUserRow>, CommandAbort> {
    let Some(first) = row.references.first() else { return Ok(Vec::new()) };
    let mut users: Vec<ResourceUserRow> = ctx.list_of(Table::ResourceUsers, first.uid)?;
    users.retain(|user| user.kind == row.kind && user.name != row.name);
    Ok(users)
}

/// Replaces the index rows of `old` with those of `new`.
pub(super) fn update(ctx: &mut CommandContext<'_, '_>, old: Option<&ResourceRow>, new: Option<&ResourceRow>) {
    if !ctx.has(Feature::ResourceRelations) {
        return;
    }
    for (key, _) in old.into_iter().flat_map(index_rows) {
        ctx.delete_index(key);
    }
    for (key, user) in new.into_iter().flat_map(index_rows) {
        ctx.put_index(key, &user);
    }
}

/// Indexes the resources of all accounts.
pub(super) fn build(ctx: &mut CommandContext<'_, '_>) -> Result<(), CommandAbort> {
    for row in ctx.list::<ResourceRow>(Table::Resources)? {
        update(ctx, None, Some(&row));
    }
    Ok(())
}

/// References to other accounts are left out, so that they never keep the owner from deleting.
fn index_rows(row: &ResourceRow) -> impl Iterator<Item = (Key, ResourceUserRow)> {
    row.references.iter().filter(|reference| reference.account.is_none()).map(|reference| {
        let key = Key::new(Table::ResourceUsers, [Part::Number(reference.uid), Part::Number(row.uid)]);
        (key, ResourceUserRow { kind: row.kind.clone(), name: row.name.clone(), unique_key: row.unique_key.clone() })
    })
}
