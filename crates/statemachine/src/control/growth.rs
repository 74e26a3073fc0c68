//! Applies the commands that add shard groups and give them slots.
//!
//! A new group is first created, then listed, and takes events only when every view lists it. Slots get their destinations
//! in the same way, before any of them moves. The leaders of their groups do the rest; see `shard::slot_mover`.

use bytes::Bytes;

use bascule_model::fault::Fault;

use crate::codec::control as wire;
use crate::codec::control::layout::{FinishSlots, GroupCount, GroupLayout, Grow, GrowthStep};
use crate::codec::control::rows::{AssignmentRow, MetaRow};
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::layout::KEY_GROUPS_STEP;
use crate::control::membership;
use crate::control::refusal_code::RefusalCode;
use crate::control::reply::CommandSuccess;
use crate::control::state::assignment_key;
use crate::limits::{SHARD_GROUPS_LIMIT_COUNT, SLOTS_COUNT};

fn count<T>(items: &[T]) -> u32 {
    u32::try_from(items.len()).unwrap_or(u32::MAX)
}

/// Returns the layout of a new cluster.
pub(super) fn first_layout(groups: &[u32]) -> Box<GroupLayout> {
    Box::new(GroupLayout { key_groups: vec![count(groups).min(KEY_GROUPS_STEP)], ..GroupLayout::default() })
}

/// Takes the layout out of the row, with the number of key groups written down, because that must outlast a growth.
fn take_layout(meta: &mut MetaRow) -> Box<GroupLayout> {
    let mut layout = meta.layout.take().unwrap_or_default();
    if layout.key_groups.is_empty() {
        layout.key_groups.push(count(&meta.groups));
    }
    layout
}

pub(super) fn grow(ctx: &mut CommandContext<'_, '_>, grow: Grow) -> Result<CommandSuccess, CommandAbort> {
    membership::require_cluster_account(ctx)?;
    let mut layout = take_layout(&mut ctx.meta);
    let (listed, key_groups) = (ctx.meta.groups.clone(), layout.key_groups.last().copied().unwrap_or_default());
    let groups = count(&listed) + count(&layout.new_groups);
    check_range(ctx, ("GroupCount", RefusalCode::GroupCountRange), grow.groups, (groups, SHARD_GROUPS_LIMIT_COUNT))?;
    check_range(
        ctx,
        ("KeyGroupCount", RefusalCode::KeyGroupCountRange),
        grow.key_groups,
        (key_groups, groups.max(grow.groups)),
    )?;
    let last = layout.new_groups.last().map(|new| new.group).or(listed.last().copied()).unwrap_or_default();
    // The existing groups are spread over the nodes and zones, so their copies are too.
    for (group, model) in (last + 1..).zip(listed.iter().cycle().take(grow.groups as usize).skip(groups as usize)) {
        let model = ctx.get::<AssignmentRow>(&assignment_key(*model))?.and_then(|row| row.assignment);
        let assignment = model.map(|model| wire::Assignment { group, ..model });
        let voters = assignment.as_ref().map(|it| it.voters.clone()).unwrap_or_default();
        layout.new_groups.push(wire::Assignment { group, voters, learners: Vec::new() });
        if assignment.is_some() {
            ctx.meta.placement_at = ctx.index.0;
            ctx.put(AssignmentRow { assignment, changed_at: ctx.index.0 });
        }
    }
    layout.wanted_key_groups = layout.wanted_key_groups.max(grow.key_groups);
    ctx.meta.layout = Some(layout);
    Ok(CommandSuccess::default())
}

fn check_range(
    ctx: &CommandContext<'_, '_>,
    (field, code): (&str, RefusalCode),
    asked: u32,
    (least, most): (u32, u32),
) -> Result<(), Fault> {
    if asked == 0 || (least..=most).contains(&asked) {
        return Ok(());
    }
    let reason = ctx.reason(code, &[&least.to_string(), &most.to_string()]);
    Err(Fault::invalid(field, reason, &asked.to_string()))
}

pub(super) fn advance(ctx: &mut CommandContext<'_, '_>, step: &GrowthStep) -> Result<CommandSuccess, CommandAbort> {
    membership::require_cluster_account(ctx)?;
    let (mut layout, now_ms) = (take_layout(&mut ctx.meta), ctx.now_ms.max(1));
    let groups = &mut ctx.meta.groups;
    match step {
        GrowthStep::ListGroups(last) if layout.new_groups.iter().any(|new| new.group == *last) => {
            let before = count(groups);
            groups.extend(layout.new_groups.extract_if(.., |new| new.group <= *last).map(|new| new.group));
            layout.earlier_counts.push(GroupCount { groups: before, until_ms: now_ms });
            (layout.closed_groups, layout.announced_ms) = (layout.closed_groups + count(groups) - before, now_ms);
        }
        GrowthStep::SpreadSlots(wanted) if layout.key_groups.last() < Some(wanted) && *wanted <= count(groups) => {
            spread(&mut layout, *wanted as usize);
            layout.key_groups.push(*wanted);
            layout.announced_ms = now_ms;
        }
        GrowthStep::Open(announced_ms) if *announced_ms == layout.announced_ms => {
            (layout.closed_groups, layout.announced_ms) = (0, 0);
        }
        GrowthStep::FinishSlots(FinishSlots { group, slots }) => {
            let (mut owners, place) = (layout.owners.to_vec(), groups.binary_search(group).ok());
            for slot in slots.iter().map(|slot| *slot as usize) {
                if let Some((owner, to)) = owners.get_mut(slot).zip(layout.destinations.get(slot))
                    && Some(usize::from(*owner)) == place
                {
                    *owner = *to;
                }
            }
            layout.owners = owners.into();
        }
        GrowthStep::ListGroups(_) | GrowthStep::SpreadSlots(_) | GrowthStep::Open(_) => {}
    }
    ctx.meta.layout = Some(layout);
    Ok(CommandSuccess::default())
}

/// Gives each new key group its share, from the groups that have the most. No other slot changes its destination.
fn spread(layout: &mut GroupLayout, key_groups: usize) {
    let before = layout.key_group_count(0);
    let (owners, mut destinations): (Vec<_>, Vec<_>) = (0..SLOTS_COUNT).map(|slot| layout.places(slot, before)).unzip();
    let mut held = vec![0_usize; key_groups];
    let mut movable = vec![Vec::new(); before];
    for (slot, (owner, destination)) in owners.iter().zip(&destinations).enumerate() {
        held[*destination] += 1;
        movable[*owner].extend((owner == destination).then_some(slot));
    }
    for to in (before..key_groups).cycle() {
        let fullest = (0..before).filter(|from| !movable[*from].is_empty()).max_by_key(|from| held[*from]);
        let Some(from) = fullest.filter(|from| held[*from] > held[to] + 1) else { break };
        let Some(slot) = movable[from].pop() else { break };
        destinations[slot] = to;
        (held[from], held[to]) = (held[from] - 1, held[to] + 1);
    }
    let bytes = |places: Vec<usize>| places.into_iter().map(|place| place as u8).collect::<Bytes>();
    (layout.owners, layout.destinations) = (bytes(owners), bytes(destinations));
}
