//! Applies rule commands.

use bascule_model::fault::{Fault, Kind};

use crate::codec::control as wire;
use crate::codec::control::RuleState;
use crate::codec::control::rows::{BusRow, RuleRow};
use crate::control::Error;
use crate::control::command_context::{CommandAbort, CommandContext, check_quota, named_key};
use crate::control::limits::FIRED_AHEAD_LIMIT_MS;
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::table_ids::Table;

/// Creates or replaces a rule. An existing rule keeps its uid and targets.
pub(super) fn put(ctx: &mut CommandContext<'_, '_>, rule: &wire::Rule) -> Result<CommandSuccess, CommandAbort> {
    let mut bus: BusRow = ctx.get_or_not_found(Table::Buses, Kind::Bus, &rule.bus)?;
    // An unknown state comes from a newer build. Stop the group, because rejecting the command would diverge from that
    // build.
    let state = RuleState::try_from(rule.state).map_err(|_| Error::NewerCommand)?;
    if state == RuleState::Unspecified {
        return Err(Fault::invalid("State", "it must be there", "").into());
    }
    let old = ctx.get::<RuleRow>(&named_key(Table::Rules, bus.uid, &rule.name))?;
    let mut row = if let Some(old) = old {
        ctx.check_unchanged(Kind::Rule, &rule.name, old.changed_at)?;
        old
    } else {
        ctx.check_not_expected(Kind::Rule, &rule.name)?;
        check_quota("rules per event bus", bus.rules, ctx.quotas().bus_rules)?;
        bus.rules += 1;
        let (bus_uid, account) = (bus.uid, bus.account);
        ctx.put(bus);
        let (uid, created_ms) = (ctx.new_uid()?, ctx.now_ms);
        RuleRow { uid, bus_uid, account, created_ms, tags: rule.tags.clone(), ..RuleRow::default() }
    };
    let kept = row.rule.as_ref().is_some_and(|old| old.schedule == rule.schedule && (is_on(old) || !is_on(rule)));
    if !kept {
        row.anchored_ms = ctx.now_ms;
    }
    // An update keeps the original creator.
    let creator = row.rule.as_ref().map_or(rule.creator, |old| old.creator);
    // Tags are stored separately in the row, and an update does not change them.
    row.rule = Some(wire::Rule { tags: Vec::new(), creator, ..rule.clone() });
    row.changed_at = ctx.index.0;
    let uid = row.uid;
    ctx.put(row);
    Ok(CommandSuccess::for_uid(uid))
}

pub(super) fn enable(ctx: &mut CommandContext<'_, '_>, name: &wire::RuleName) -> Result<CommandSuccess, CommandAbort> {
    set_state(ctx, name, |rule| {
        // Keep `EnabledWithAllManagementEvents`, which already counts as enabled.
        if is_on(rule) { rule.state } else { RuleState::Enabled as i32 }
    })
}

pub(super) fn disable(ctx: &mut CommandContext<'_, '_>, name: &wire::RuleName) -> Result<CommandSuccess, CommandAbort> {
    set_state(ctx, name, |_| RuleState::Disabled as i32)
}

/// Deleting a rule that does not exist succeeds, as in EventBridge. The bus must exist.
pub(super) fn delete(ctx: &mut CommandContext<'_, '_>, name: &wire::RuleName) -> Result<CommandSuccess, CommandAbort> {
    let mut bus: BusRow = ctx.get_or_not_found(Table::Buses, Kind::Bus, &name.bus)?;
    let Some(row) = ctx.get::<RuleRow>(&named_key(Table::Rules, bus.uid, &name.name))? else {
        ctx.check_not_expected(Kind::Rule, &name.name)?;
        return Ok(CommandSuccess::default());
    };
    ctx.check_unchanged(Kind::Rule, &name.name, row.changed_at)?;
    if row.targets > 0 {
        return Err(ctx.invalid_state(Kind::Rule, &name.name, RefusalCode::RuleHasTargets, &[]).into());
    }
    ctx.delete(&row, Kind::Rule, row.uid);
    bus.rules -= 1;
    ctx.put(bus);
    Ok(CommandSuccess::for_uid(row.uid))
}

/// Records that a schedule has fired. This does not count as a modification of the rule.
pub(super) fn fired(ctx: &mut CommandContext<'_, '_>, fired: &wire::Fired) -> Result<CommandSuccess, CommandAbort> {
    let name = fired.rule.clone().unwrap_or_default();
    let bus: BusRow = ctx.get_or_not_found(Table::Buses, Kind::Bus, &name.bus)?;
    let row = ctx.get::<RuleRow>(&named_key(Table::Rules, bus.uid, &name.name))?;
    // Reject the firing if the rule has since been deleted or recreated.
    let mut row = row.filter(|row| row.uid == fired.uid).ok_or_else(|| Fault::not_found(Kind::Rule, &name.name))?;
    // A due time from a fast clock would suppress the rule until that time.
    if fired.due_ms > ctx.now_ms.saturating_add(FIRED_AHEAD_LIMIT_MS) {
        let reason = format!("group time is `{}`", ctx.now_ms);
        return Err(Fault::invalid("due time", reason, &fired.due_ms.to_string()).into());
    }
    // INVARIANT SH-10: the recorded due time never decreases.
    if fired.due_ms > row.fired_ms {
        row.fired_ms = fired.due_ms;
        ctx.put(row);
    }
    Ok(CommandSuccess::for_uid(fired.uid))
}

/// Returns the rule, failing if it changed since the caller read it.
pub(super) fn get_or_not_found(ctx: &CommandContext<'_, '_>, name: &wire::RuleName) -> Result<RuleRow, CommandAbort> {
    let bus: BusRow = ctx.get_or_not_found(Table::Buses, Kind::Bus, &name.bus)?;
    let row = ctx.get::<RuleRow>(&named_key(Table::Rules, bus.uid, &name.name))?;
    let row = row.ok_or_else(|| Fault::not_found(Kind::Rule, &name.name))?;
    ctx.check_unchanged(Kind::Rule, &name.name, row.changed_at)?;
    Ok(row)
}

fn set_state(
    ctx: &mut CommandContext<'_, '_>,
    name: &wire::RuleName,
    to: fn(&wire::Rule) -> i32,
) -> Result<CommandSuccess, CommandAbort> {
    let mut row = get_or_not_found(ctx, name)?;
    let uid = row.uid;
    let mut rule = row.rule.take().unwrap_or_default();
    let state = to(&rule);
    if state == rule.state {
        return Ok(CommandSuccess::for_uid(uid));
    }
    if !is_on(&rule) {
        row.anchored_ms = ctx.now_ms;
    }
    rule.state = state;
    row.rule = Some(rule);
    row.changed_at = ctx.index.0;
    ctx.put(row);
    Ok(CommandSuccess::for_uid(uid))
}

const fn is_on(rule: &wire::Rule) -> bool {
    rule.state != RuleState::Disabled as i32
}
