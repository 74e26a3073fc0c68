//! Limits the unfinished replays of an account. Apply checks this, so that concurrent starts cannot exceed it.

use crate::codec;
use crate::codec::control::rows::ResourceRow;
use crate::codec::replay::{ACTIVE_LIMIT_REPLAYS, KIND, ReplayRecord};
use crate::control::command_context::{CommandAbort, CommandContext, check_quota};
use crate::table_ids::Table;

pub(super) fn check_limit(ctx: &CommandContext<'_, '_>) -> Result<(), CommandAbort> {
    let rows: Vec<ResourceRow> = ctx.list_of(Table::Resources, ctx.account)?;
    let replays =
        rows.iter().filter(|row| row.kind == KIND).filter_map(|row| codec::decode::<ReplayRecord>(&row.spec).ok());
    let unfinished = replays.map(|replay| u32::from(!replay.state().is_finished())).sum();
    check_quota("unfinished replays per account", unfinished, ACTIVE_LIMIT_REPLAYS)
}
