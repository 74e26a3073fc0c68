//! Adds and deletes the versions of generic resources, and limits their number and their bytes per account.

use bytes::Bytes;

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::{ACCOUNT_VERSIONS_LIMIT_BYTES, RESOURCE_VERSIONS_LIMIT_COUNT};

use crate::codec::control::rows::{ResourceRow, ResourceVersionRow};
use crate::control::Error;
use crate::control::command_context::{CommandAbort, CommandContext, check_quota};
use crate::control::refusal_code::RefusalCode;
use crate::control::state::version_key;

/// Stores a version with the next number, and lists it in `resource`.
pub(super) fn add(
    ctx: &mut CommandContext<'_, '_>,
    resource: &mut ResourceRow,
    spec: &Bytes,
) -> Result<(), CommandAbort> {
    let count = u32::try_from(resource.versions.len()).unwrap_or(u32::MAX);
    let limit = ctx.reason(RefusalCode::ChildrenPerParent, &["version", &resource.kind]);
    check_quota(&limit, count, RESOURCE_VERSIONS_LIMIT_COUNT)?;
    let bytes = ctx.counts().version_bytes + spec.len() as u64;
    if bytes > ACCOUNT_VERSIONS_LIMIT_BYTES {
        let limit = ctx.reason(RefusalCode::VersionBytes, &[&resource.kind]);
        return Err(Fault::limit(&limit, bytes, ACCOUNT_VERSIONS_LIMIT_BYTES).into());
    }
    ctx.counts().version_bytes = bytes;
    let number = resource.last_version.checked_add(1).ok_or(Error::Exhausted)?;
    resource.last_version = number;
    resource.versions.push(number);
    let (uid, created_ms) = (ctx.new_uid()?, ctx.now_ms);
    ctx.put(ResourceVersionRow { uid, resource_uid: resource.uid, number, spec: spec.clone(), created_ms });
    Ok(())
}

/// Deletes one version, unless it is the only one.
pub(super) fn delete(
    ctx: &mut CommandContext<'_, '_>,
    resource: &mut ResourceRow,
    number: u32,
) -> Result<(), CommandAbort> {
    let name = format!("{}/{}", resource.kind, resource.name);
    if !resource.versions.contains(&number) {
        return Err(Fault::not_found(Kind::Resource, format!("{name}:{number}")).into());
    }
    if resource.versions.len() == 1 {
        return Err(ctx.invalid_state(Kind::Resource, name, RefusalCode::OnlyVersion, &[&resource.kind]).into());
    }
    resource.versions.retain(|kept| *kept != number);
    delete_row(ctx, resource.uid, number)
}

/// Deletes all versions of a resource that is being deleted.
pub(super) fn delete_all(ctx: &mut CommandContext<'_, '_>, resource: &ResourceRow) -> Result<(), CommandAbort> {
    resource.versions.iter().try_for_each(|number| delete_row(ctx, resource.uid, *number))
}

fn delete_row(ctx: &mut CommandContext<'_, '_>, resource_uid: u64, number: u32) -> Result<(), CommandAbort> {
    if let Some(row) = ctx.get::<ResourceVersionRow>(&version_key(resource_uid, number))? {
        let counts = ctx.counts();
        counts.version_bytes = counts.version_bytes.saturating_sub(row.spec.len() as u64);
        ctx.delete(&row, Kind::Resource, row.uid);
    }
    Ok(())
}
