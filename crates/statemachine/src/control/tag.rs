//! Applies tag commands for buses and rules.

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::TAGS_LIMIT_COUNT;

use crate::codec::control as wire;
use crate::codec::control::Pair;
use crate::codec::control::rows::BusRow;
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::reply::CommandSuccess;
use crate::control::rule;
use crate::table_ids::Table;

/// Sets and removes tags atomically.
pub(super) fn tag(ctx: &mut CommandContext<'_, '_>, tag: &wire::Tag) -> Result<CommandSuccess, CommandAbort> {
    if tag.rule.is_empty() {
        let mut bus: BusRow = ctx.get_or_not_found(Table::Buses, Kind::Bus, &tag.bus)?;
        bus.tags = merged(&bus.tags, &tag.set, &tag.remove)?;
        let uid = bus.uid;
        ctx.put(bus);
        return Ok(CommandSuccess::for_uid(uid));
    }
    let name = wire::RuleName { bus: tag.bus.clone(), name: tag.rule.clone() };
    let mut row = rule::get_or_not_found(ctx, &name)?;
    row.tags = merged(&row.tags, &tag.set, &tag.remove)?;
    let uid = row.uid;
    ctx.put(row);
    Ok(CommandSuccess::for_uid(uid))
}

/// Tags after a change, ascending by key.
pub(super) fn merged(old: &[Pair], set: &[Pair], remove: &[String]) -> Result<Vec<Pair>, CommandAbort> {
    let goes = |name: &String| remove.contains(name) || set.iter().any(|pair| pair.name == *name);
    let mut tags: Vec<Pair> = old.iter().filter(|pair| !goes(&pair.name)).cloned().collect();
    tags.extend(set.iter().cloned());
    tags.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    if tags.len() > TAGS_LIMIT_COUNT {
        let max = u32::try_from(TAGS_LIMIT_COUNT).unwrap_or(u32::MAX);
        return Err(Fault::limit("tags per resource", tags.len() as u64, max).into());
    }
    Ok(tags)
}
