//! Marks the keys that a removed node has as exposed, and retires them at a deadline.

use bascule_model::fault::{Fault, Kind};

use crate::codec::control::NodeState;
use crate::codec::control::issued::{DeadlinePassed, Exposure, IssuedState, Postponement};
use crate::codec::control::rotation::RotationStep;
use crate::codec::control::rows::NodeRow;
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::limits::{
    EXPOSED_KEYS_DAYS, EXPOSED_KEYS_LEAST_DAYS, ISSUED_TEXT_LIMIT_CHARS, KEPT_CERTIFICATES_LIMIT_COUNT,
    POSTPONE_LIMIT_DAYS,
};
use crate::control::refusal_code::RefusalCode;
use crate::control::{cluster, rotation};
use crate::table_ids::Table;

const DAY_MS: u64 = 86_400_000;

fn days_after(now_ms: u64, days: u32) -> u64 {
    now_ms.saturating_add(u64::from(days) * DAY_MS)
}

/// Notes that a node is gone. Recording at first use ends, because a forger can backdate a certificate.
pub(super) fn begin(state: &mut IssuedState, now_ms: u64) {
    state.first_use_before_ms = 0;
    let first =
        Exposure { since_ms: now_ms, deadline_ms: days_after(now_ms, EXPOSED_KEYS_DAYS), ..Exposure::default() };
    leave_time(state.exposure.get_or_insert(first), now_ms);
}

/// Leaves clients time to get certificates from a CA that is about to be created.
pub(super) fn leave_time(exposure: &mut Exposure, now_ms: u64) {
    exposure.deadline_ms = exposure.deadline_ms.max(days_after(now_ms, EXPOSED_KEYS_LEAST_DAYS));
    exposure.due_nodes.clear();
}

/// Lets a certificate outlast the removal of the node that has its key.
pub(super) fn keep(state: &mut IssuedState, short_id: u64) {
    state.kept.retain(|kept| *kept != short_id);
    if state.kept.len() >= KEPT_CERTIFICATES_LIMIT_COUNT {
        state.kept.remove(0);
    }
    state.kept.push(short_id);
}

pub(super) fn postpone(ctx: &mut CommandContext<'_, '_>, postponement: &Postponement) -> Result<(), CommandAbort> {
    let Postponement { days, reason } = postponement;
    Fault::check_max_chars("Reason", reason, ISSUED_TEXT_LIMIT_CHARS)?;
    let refusal = |code| ctx.invalid_state(Kind::Cluster, cluster::id(ctx), code, &[]);
    let Some(exposure) = ctx.meta.issued.as_ref().and_then(|state| state.exposure.clone()) else {
        return Err(refusal(RefusalCode::NoExposedKeys).into());
    };
    if step(ctx) == Some(RotationStep::Retire) {
        return Err(refusal(RefusalCode::RetirementStarted).into());
    }
    // An earlier deadline would lock clients out, which needs the permission to retire.
    let least = exposure.deadline_ms.saturating_sub(ctx.now_ms).div_ceil(DAY_MS).max(1);
    if !(least..=u64::from(POSTPONE_LIMIT_DAYS)).contains(&u64::from(*days)) {
        let must = ctx.reason(RefusalCode::PostponementRange, &[&least.to_string(), &POSTPONE_LIMIT_DAYS.to_string()]);
        return Err(Fault::invalid("Days", must, &days.to_string()).into());
    }
    let deadline_ms = days_after(ctx.now_ms, *days);
    let postponed = Exposure { deadline_ms, postponed_because: reason.clone(), due_nodes: Vec::new(), ..exposure };
    ctx.meta.issued.get_or_insert_default().exposure = Some(postponed);
    Ok(())
}

/// Starts the retirement once the deadline has passed for most members, so that one wrong clock cannot lock clients out.
/// A report during a rotation or removal is ignored, and the node repeats it afterwards.
pub(super) fn count_due(ctx: &mut CommandContext<'_, '_>, passed: DeadlinePassed) -> Result<(), CommandAbort> {
    let mut members = ctx.list::<NodeRow>(Table::Nodes)?;
    members.retain(|row| row.state() != NodeState::Gone);
    if step(ctx).is_some() || members.iter().any(|row| row.state() == NodeState::Leaving) {
        return Ok(());
    }
    let exposure = ctx.meta.issued.as_mut().and_then(|state| state.exposure.as_mut());
    let Some(exposure) = exposure.filter(|exposure| exposure.deadline_ms == passed.deadline_ms) else { return Ok(()) };
    if !exposure.due_nodes.contains(&passed.node) {
        exposure.due_nodes.push(passed.node);
    }
    if 2 * members.iter().filter(|row| exposure.due_nodes.contains(&row.id)).count() > members.len() {
        rotation::retire(ctx);
    }
    Ok(())
}

fn step(ctx: &CommandContext<'_, '_>) -> Option<RotationStep> {
    ctx.meta.rotation.as_ref().and_then(|rotation| rotation.step())
}
