//! Applies the changes of schedules and their groups. No command reads more than a batch of an account's schedules.

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::{ACCOUNT_SCHEDULES_LIMIT_BYTES, SCHEDULE_LIMIT_BYTES};

use crate::codec;
use crate::codec::control::rows::{Reference, ResourceRow, ResourceUserRow};
use crate::codec::control::schedules::{DEFAULT_GROUP, GROUP_DELETING, GROUP_KIND, SCHEDULE_KIND, ScheduleSpec};
use crate::codec::control::{PutResource, ResourceKey};
use crate::control::command_context::{CommandAbort, CommandContext, check_quota};
use crate::control::limits::{SCHEDULES_DELETED_LIMIT_BYTES, SCHEDULES_DELETED_LIMIT_ROWS};
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::state::resource_key;
use crate::control::{Error, request, resource, resource_users, schedule_runs};
use crate::table_ids::Table;

/// Returns the schedule `GROUP/NAME` of the command's account.
pub(super) fn get(ctx: &CommandContext<'_, '_>, name: &str) -> Result<Option<ResourceRow>, CommandAbort> {
    ctx.get(&resource_key(ctx.account, SCHEDULE_KIND, name))
}

/// Creates or replaces a schedule.
pub(super) fn put(ctx: &mut CommandContext<'_, '_>, put: &PutResource) -> Result<CommandSuccess, CommandAbort> {
    let text = format!("{SCHEDULE_KIND}/{}", put.name);
    let group = active_group(ctx, put.name.split_once('/').map_or("", |(group, _)| group))?;
    let old = get(ctx, &put.name)?;
    let (uid, created_ms) = match &old {
        Some(_) if put.create => return Err(Fault::already_exists(Kind::Resource, text).into()),
        Some(old) => {
            ctx.check_unchanged(Kind::Resource, &text, old.changed_at)?;
            (old.uid, old.created_ms)
        }
        None if !put.create => return Err(Fault::not_found(Kind::Resource, text).into()),
        None => {
            let limit = ctx.reason(RefusalCode::ChildrenPerParent, &[SCHEDULE_KIND, "account"]);
            check_quota(&limit, *resource::count(ctx, SCHEDULE_KIND), put.limit)?;
            *resource::count(ctx, SCHEDULE_KIND) += 1;
            (ctx.new_uid()?, ctx.now_ms)
        }
    };
    let mut spec: ScheduleSpec = codec::decode(&put.spec).map_err(|_| Fault::invalid("spec", "", &put.name))?;
    let before = old.as_ref().map(|old| codec::decode::<ScheduleSpec>(&old.spec)).transpose().map_err(Error::from)?;
    spec.since_ms = before.as_ref().filter(|it| has_same_times(it, &spec)).map_or(ctx.now_ms, |it| it.since_ms);
    count_bytes(ctx, before.as_ref().map_or(0, size), size(&spec))?;
    schedule_runs::attach(ctx, (uid, &put.name), before.as_ref(), &mut spec)?;
    let key = Some(ResourceKey { kind: group.kind, name: group.name });
    let row = ResourceRow {
        uid,
        account: ctx.account,
        kind: put.kind.clone(),
        name: put.name.clone(),
        spec: codec::encode(&spec),
        references: vec![Reference { key, uid: group.uid, account: None }],
        created_ms,
        changed_ms: ctx.now_ms,
        changed_at: ctx.index.0,
        ..ResourceRow::default()
    };
    if old.is_none() {
        resource_users::update(ctx, None, Some(&row));
    }
    ctx.put(row);
    Ok(CommandSuccess::for_uid(uid))
}

/// Whether an update leaves the due times as they are, so that it neither restarts a rate nor repeats a run.
fn has_same_times(old: &ScheduleSpec, new: &ScheduleSpec) -> bool {
    (&old.expression, &old.time_zone, old.start_ms, old.end_ms, old.window_minutes, old.is_disabled)
        == (&new.expression, &new.time_zone, new.start_ms, new.end_ms, new.window_minutes, new.is_disabled)
}

/// The progress is left out, because its size changes with each run.
fn size(spec: &ScheduleSpec) -> u64 {
    codec::size(&ScheduleSpec { progress: None, ..spec.clone() }) as u64
}

fn count_bytes(ctx: &mut CommandContext<'_, '_>, old: u64, new: u64) -> Result<(), CommandAbort> {
    let total = ctx.counts().schedule_bytes.saturating_sub(old) + new;
    for (of, bytes, limit) in
        [("schedule", new, SCHEDULE_LIMIT_BYTES), ("account", total, ACCOUNT_SCHEDULES_LIMIT_BYTES)]
    {
        if bytes > limit {
            return Err(Fault::limit(&ctx.reason(RefusalCode::ScheduleBytes, &[of]), bytes, limit).into());
        }
    }
    ctx.counts().schedule_bytes = total;
    Ok(())
}

/// Deletes a schedule for a caller, who may then create it again with the same request id.
pub(super) fn cancel(ctx: &mut CommandContext<'_, '_>, row: &ResourceRow) -> Result<(), CommandAbort> {
    let spec: ScheduleSpec = codec::decode(&row.spec).map_err(Error::from)?;
    if spec.deletes_itself && spec.at_ms.is_some() {
        request::remember_cancelled(ctx, row.uid);
    }
    remove(ctx, row)
}

/// Deletes a stored schedule of the command's account.
pub(super) fn remove(ctx: &mut CommandContext<'_, '_>, row: &ResourceRow) -> Result<(), CommandAbort> {
    let spec: ScheduleSpec = codec::decode(&row.spec).map_err(Error::from)?;
    schedule_runs::detach(ctx, &row.name, &spec)?;
    resource_users::update(ctx, Some(row), None);
    ctx.delete(row, Kind::Resource, row.uid);
    *resource::count(ctx, SCHEDULE_KIND) -= 1;
    count_bytes(ctx, size(&spec), 0)
}

/// Returns a group that is not being deleted. The default group gets its row here.
pub(super) fn active_group(ctx: &mut CommandContext<'_, '_>, name: &str) -> Result<ResourceRow, CommandAbort> {
    let text = || format!("{GROUP_KIND}/{name}");
    match ctx.get::<ResourceRow>(&resource_key(ctx.account, GROUP_KIND, name))? {
        Some(group) if group.unique_key == GROUP_DELETING => {
            Err(ctx.invalid_state(Kind::Resource, text(), RefusalCode::BeingDeleted, &[]).into())
        }
        Some(group) => Ok(group),
        None if name == DEFAULT_GROUP => {
            let group = ResourceRow {
                uid: ctx.new_uid()?,
                account: ctx.account,
                kind: GROUP_KIND.to_owned(),
                name: name.to_owned(),
                created_ms: ctx.now_ms,
                changed_ms: ctx.now_ms,
                changed_at: ctx.index.0,
                ..ResourceRow::default()
            };
            *resource::count(ctx, GROUP_KIND) += 1;
            ctx.put(group.clone());
            Ok(group)
        }
        None => Err(Fault::not_found(Kind::Resource, text()).into()),
    }
}

/// Deletes a batch of a group's schedules, and returns whether that were all. If not, the group is marked, and the
/// control leader repeats the command.
pub(super) fn empty_group(ctx: &mut CommandContext<'_, '_>, group: &ResourceRow) -> Result<bool, CommandAbort> {
    let members: Vec<ResourceUserRow> =
        ctx.first_of(Table::ResourceUsers, group.uid, SCHEDULES_DELETED_LIMIT_ROWS + 1)?;
    let (mut deleted, mut bytes) = (0, 0);
    for member in members.iter().take(SCHEDULES_DELETED_LIMIT_ROWS) {
        if let Some(row) = get(ctx, &member.name)? {
            bytes += row.spec.len();
            cancel(ctx, &row)?;
        }
        deleted += 1;
        if bytes >= SCHEDULES_DELETED_LIMIT_BYTES {
            break;
        }
    }
    let is_empty = deleted == members.len();
    if !is_empty && group.unique_key != GROUP_DELETING {
        let (changed_ms, changed_at) = (ctx.now_ms, ctx.index.0);
        ctx.put(ResourceRow { unique_key: GROUP_DELETING.to_owned(), changed_ms, changed_at, ..group.clone() });
    }
    Ok(is_empty)
}
