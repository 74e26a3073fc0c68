//! Keeps each schedule's next run and its lane, and applies what the control leader has run.
//! Because the next run is stored, a new leader starts without reading every schedule's expression.

use bascule_model::fault::{Fault, Kind};
use bascule_model::id;
use bascule_model::schedule::timetable::start_of_run;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;

use crate::codec;
use crate::codec::control::Target;
use crate::codec::control::rows::ResourceRow;
use crate::codec::control::schedule_runs::{
    LANE_KIND, LaneName, NextRun, Progress, RecordRuns, RecordedRun, ScheduleLane,
};
use crate::codec::control::schedules::ScheduleSpec;
use crate::control::command_context::{CommandAbort, CommandContext, check_quota};
use crate::control::limits::{SCHEDULE_LANES_LIMIT_COUNT, UNUSED_LANE_KEPT_MS};
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::state::resource_key;
use crate::control::{Error, resource, schedule};

/// Sets the progress of a new or updated schedule with the stored name `name`, and moves it to the lane of its target.
pub(super) fn attach(
    ctx: &mut CommandContext<'_, '_>,
    (uid, name): (u64, &str),
    old: Option<&ScheduleSpec>,
    new: &mut ScheduleSpec,
) -> Result<(), CommandAbort> {
    let target = new.target.clone().unwrap_or_default();
    let hash = id::hash("schedule-lane", &[&codec::encode(&target)]);
    let lane_key = u64::from_be_bytes(hash.first_chunk().copied().unwrap_or_default());
    let lane_uid = join(ctx, lane_name(name, lane_key), target)?;
    old.map_or(Ok(()), |old| detach(ctx, name, old))?;
    // A new time runs even if it is earlier than the last run.
    let kept = old.filter(|old| new.at_ms.is_none() || new.at_ms == old.at_ms);
    let done_ms = kept.and_then(|old| old.progress).map_or(0, |old| old.next.done_ms);
    let (due_ms, start_ms) = match new.at_ms {
        _ if new.is_disabled => (0, 0),
        Some(at_ms) if at_ms > done_ms => (at_ms, start_of_run(Uid(uid), Millis(at_ms), new.window_minutes).0),
        _ => (0, ctx.now_ms.max(1)),
    };
    new.progress = Some(Progress { lane_key, lane_uid, next: NextRun { done_ms, due_ms, start_ms, failures: 0 } });
    Ok(())
}

/// Takes a schedule that is being deleted off its lane. The lane stays for the deliveries that are still pending.
pub(super) fn detach(ctx: &mut CommandContext<'_, '_>, name: &str, spec: &ScheduleSpec) -> Result<(), CommandAbort> {
    let Some(progress) = spec.progress else { return Ok(()) };
    if let Some((row, lane)) = lane(ctx, &lane_name(name, progress.lane_key))? {
        put_lane(ctx, row, &ScheduleLane { schedules: lane.schedules.saturating_sub(1), ..lane });
    }
    Ok(())
}

fn lane_name(schedule: &str, key: u64) -> String {
    format!("{}/{key:016x}", schedule.split('/').next().unwrap_or_default())
}

fn lane(ctx: &CommandContext<'_, '_>, name: &str) -> Result<Option<(ResourceRow, ScheduleLane)>, CommandAbort> {
    let Some(row) = ctx.get::<ResourceRow>(&resource_key(ctx.account, LANE_KIND, name))? else { return Ok(None) };
    let lane = codec::decode(&row.spec).map_err(Error::from)?;
    Ok(Some((row, lane)))
}

/// `changed_at` stays the index of the lane's creation: a lane gets only the events that were matched later.
fn put_lane(ctx: &mut CommandContext<'_, '_>, row: ResourceRow, lane: &ScheduleLane) {
    let changed_ms = ctx.now_ms;
    ctx.put(ResourceRow { spec: codec::encode(lane), changed_ms, ..row });
}

/// Adds a schedule to a lane, which is created if need be, and returns the lane's uid.
fn join(ctx: &mut CommandContext<'_, '_>, name: String, target: Target) -> Result<u64, CommandAbort> {
    let (row, schedules) = match lane(ctx, &name)? {
        Some((row, lane)) if lane.target.as_ref() == Some(&target) => (row, lane.schedules),
        // Two targets with the same hash must never stand in for each other.
        Some(_) => return Err(Fault::already_exists(Kind::Target, name).into()),
        None => {
            let limit = ctx.reason(RefusalCode::ScheduleTargets, &[]);
            check_quota(&limit, *resource::count(ctx, LANE_KIND), SCHEDULE_LANES_LIMIT_COUNT)?;
            *resource::count(ctx, LANE_KIND) += 1;
            let (uid, account, kind) = (ctx.new_uid()?, ctx.account, LANE_KIND.to_owned());
            let (created_ms, changed_at) = (ctx.now_ms, ctx.index.0);
            (ResourceRow { uid, account, kind, name, created_ms, changed_at, ..ResourceRow::default() }, 0)
        }
    };
    let uid = row.uid;
    put_lane(ctx, row, &ScheduleLane { target: Some(target), schedules: schedules.saturating_add(1) });
    Ok(uid)
}

/// A run does not count as a change of its schedule.
pub(super) fn record(ctx: &mut CommandContext<'_, '_>, record: &RecordRuns) -> Result<CommandSuccess, CommandAbort> {
    for run in &record.runs {
        ctx.account = run.account;
        advance(ctx, run)?;
    }
    for LaneName { account, name } in &record.unused_lanes {
        ctx.account = *account;
        if let Some((row, lane)) = lane(ctx, name)?
            && lane.schedules == 0
            && ctx.now_ms.saturating_sub(row.changed_ms) >= UNUSED_LANE_KEPT_MS
        {
            ctx.delete(&row, Kind::Resource, row.uid);
            *resource::count(ctx, LANE_KIND) -= 1;
        }
    }
    Ok(CommandSuccess::default())
}

fn advance(ctx: &mut CommandContext<'_, '_>, run: &RecordedRun) -> Result<(), CommandAbort> {
    let row = schedule::get(ctx, &run.name)?;
    let Some(row) = row.filter(|row| row.changed_at == run.changed_at) else { return Ok(()) };
    let mut spec: ScheduleSpec = codec::decode(&row.spec).map_err(Error::from)?;
    let Some(progress) = spec.progress.as_mut().filter(|progress| progress.next == run.from) else { return Ok(()) };
    let Some(next) = run.to else { return schedule::remove(ctx, &row) };
    progress.next = next;
    ctx.put(ResourceRow { spec: codec::encode(&spec), ..row });
    Ok(())
}
