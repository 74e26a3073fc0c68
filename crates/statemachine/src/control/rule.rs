//! Applies rule commands.

use bascule_model::fault::{Fault, Kind};

use crate::codec::control as wire;
use crate::codec::control::RuleState;
use crate::codec::control::rows::{BusRow, RuleRow};
use crate::control::Error;
use crate::control::desk::{Desk, Stop, named, room};
use crate::control::limits::FIRED_AHEAD_LIMIT_MS;
use crate::control::reply::Done;
use crate::register::Table;

/// Creates or replaces a rule. An existing rule keeps its uid and targets.
pub(super) fn put(desk: &mut Desk<'_, '_>, rule: &wire::Rule) -> Result<Done, Stop> {
    let mut bus: BusRow = desk.need(Table::Buses, Kind::Bus, &rule.bus)?;
    // An unknown state comes from a newer build. Stop the group, because rejecting the command would diverge from that
    // build.
    let state = RuleState::try_from(rule.state).map_err(|_| Error::NewerCommand)?;
    if state == RuleState::Unspecified {
        return Err(Fault::invalid("State", "it must be there", "").into());
    }
    let old = desk.get::<RuleRow>(&named(Table::Rules, bus.uid, &rule.name))?;
    let mut row = if let Some(old) = old {
        desk.unless_changed(Kind::Rule, &rule.name, old.changed_at)?;
        old
    } else {
        desk.unless_expected(Kind::Rule, &rule.name)?;
        room("rules per event bus", bus.rules, desk.quotas().bus_rules)?;
        bus.rules += 1;
        let (bus_uid, account) = (bus.uid, bus.account);
        desk.put(bus);
        let (uid, created_ms) = (desk.mint()?, desk.now_ms);
        RuleRow { uid, bus_uid, account, created_ms, tags: rule.tags.clone(), ..RuleRow::default() }
    };
    let kept = row.rule.as_ref().is_some_and(|old| old.schedule == rule.schedule && (is_on(old) || !is_on(rule)));
    if !kept {
        row.anchored_ms = desk.now_ms;
    }
    // An update keeps the original creator.
    let creator = row.rule.as_ref().map_or(rule.creator, |old| old.creator);
    // Tags are stored separately in the row, and an update does not change them.
    row.rule = Some(wire::Rule { tags: Vec::new(), creator, ..rule.clone() });
    row.changed_at = desk.index.0;
    let uid = row.uid;
    desk.put(row);
    Ok(Done::about(uid))
}

pub(super) fn enable(desk: &mut Desk<'_, '_>, name: &wire::RuleName) -> Result<Done, Stop> {
    turn(desk, name, |rule| {
        // Keep `EnabledWithAllManagementEvents`, which already counts as enabled.
        if is_on(rule) { rule.state } else { RuleState::Enabled as i32 }
    })
}

pub(super) fn disable(desk: &mut Desk<'_, '_>, name: &wire::RuleName) -> Result<Done, Stop> {
    turn(desk, name, |_| RuleState::Disabled as i32)
}

/// Deleting a rule that does not exist succeeds, as in EventBridge. The bus must exist.
pub(super) fn delete(desk: &mut Desk<'_, '_>, name: &wire::RuleName) -> Result<Done, Stop> {
    let mut bus: BusRow = desk.need(Table::Buses, Kind::Bus, &name.bus)?;
    let Some(row) = desk.get::<RuleRow>(&named(Table::Rules, bus.uid, &name.name))? else {
        desk.unless_expected(Kind::Rule, &name.name)?;
        return Ok(Done::default());
    };
    desk.unless_changed(Kind::Rule, &name.name, row.changed_at)?;
    if row.targets > 0 {
        let reason = "can't be deleted since it has targets.".to_owned();
        return Err(Fault::InvalidState { kind: Kind::Rule, name: name.name.clone(), reason }.into());
    }
    desk.delete(&row, Kind::Rule, row.uid);
    bus.rules -= 1;
    desk.put(bus);
    Ok(Done::about(row.uid))
}

/// Records that a schedule has fired. This does not count as a modification of the rule.
pub(super) fn fired(desk: &mut Desk<'_, '_>, fired: &wire::Fired) -> Result<Done, Stop> {
    let name = fired.rule.clone().unwrap_or_default();
    let bus: BusRow = desk.need(Table::Buses, Kind::Bus, &name.bus)?;
    let row = desk.get::<RuleRow>(&named(Table::Rules, bus.uid, &name.name))?;
    // Reject the firing if the rule has since been deleted or recreated.
    let mut row = row.filter(|row| row.uid == fired.uid).ok_or_else(|| Fault::not_found(Kind::Rule, &name.name))?;
    // A due time from a fast clock would suppress the rule until that time.
    if fired.due_ms > desk.now_ms.saturating_add(FIRED_AHEAD_LIMIT_MS) {
        let reason = format!("group time is `{}`", desk.now_ms);
        return Err(Fault::invalid("due time", reason, &fired.due_ms.to_string()).into());
    }
    // INVARIANT SH-10: the recorded due time never decreases.
    if fired.due_ms > row.fired_ms {
        row.fired_ms = fired.due_ms;
        desk.put(row);
    }
    Ok(Done::about(fired.uid))
}

/// Returns the rule, failing if it changed since the caller read it.
pub(super) fn need(desk: &Desk<'_, '_>, name: &wire::RuleName) -> Result<RuleRow, Stop> {
    let bus: BusRow = desk.need(Table::Buses, Kind::Bus, &name.bus)?;
    let row = desk.get::<RuleRow>(&named(Table::Rules, bus.uid, &name.name))?;
    let row = row.ok_or_else(|| Fault::not_found(Kind::Rule, &name.name))?;
    desk.unless_changed(Kind::Rule, &name.name, row.changed_at)?;
    Ok(row)
}

fn turn(desk: &mut Desk<'_, '_>, name: &wire::RuleName, to: fn(&wire::Rule) -> i32) -> Result<Done, Stop> {
    let mut row = need(desk, name)?;
    let uid = row.uid;
    let mut rule = row.rule.take().unwrap_or_default();
    let state = to(&rule);
    if state == rule.state {
        return Ok(Done::about(uid));
    }
    if !is_on(&rule) {
        row.anchored_ms = desk.now_ms;
    }
    rule.state = state;
    row.rule = Some(rule);
    row.changed_at = desk.index.0;
    desk.put(row);
    Ok(Done::about(uid))
}

const fn is_on(rule: &wire::Rule) -> bool {
    rule.state != RuleState::Disabled as i32
}
