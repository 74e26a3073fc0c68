//! Decides the next step with which a group's leader moves slots to their destinations.
//!
//! In: the group's rows, and the cluster's layout.
//! Out: a command for this group, for a destination or for the control group.
//! Never: depends on what an earlier leader knew. A new leader starts with an empty mover, and repeats what is needed.

use std::collections::BTreeMap;

use bytes::Bytes;

use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Uid};

use super::leaving_slots::{has_waiting_event, slot_key};
use super::{Error, event_rows, read, rows, transfer};
use crate::codec;
use crate::codec::control::layout::FinishSlots;
use crate::codec::shard::slots::{KeyPin, KeyPins, LeavingSlotRow, MoveStep, PinRow, Slots};
use crate::codec::shard::{ChainRow, SEQUENCE_COUNTER};
use crate::control::topology::Cluster;
use crate::key::{Key, Range};
use crate::limits::{MOVE_LANES_PAUSE_MS, MOVE_PINS_LIMIT_ROWS, TOKEN_LIMIT_MS};
use crate::ports::tables::Read;
use crate::table_ids::Table;

/// How far a destination's sequence numbers are kept ahead. A group needs days to use as many.
const SEQUENCE_LEAD: u64 = 1 << 36;

/// What the leader must do.
#[derive(Debug, Clone, PartialEq)]
pub enum MoveAction {
    /// Propose this step to this group.
    Propose(GroupId, MoveStep),
    /// Tell the control group.
    Finish(FinishSlots),
    /// Ask again at once.
    Continue,
}

/// Returns the slot of a key on a bus, or `None` if the bus is gone.
pub type SlotOfKey<'a> = &'a dyn Fn(Uid, &[u8]) -> Option<u32>;

/// What one leader has done for the slots that leave its group.
#[derive(Debug, Clone, Default)]
pub struct SlotMover {
    /// The sequence number that each destination has been raised to.
    raised: BTreeMap<GroupId, u64>,
    /// The prepared slots whose keys are being pinned.
    scanned: Vec<u32>,
    /// The owner and the first half of the key at which that scan of the chains continues.
    cursor: Option<(u64, u64)>,
    lanes: LaneScan,
}

impl SlotMover {
    /// Returns the next action, or `None` if there is nothing to do now. If the action fails, discard the mover.
    ///
    /// # Errors
    /// Fails if a row is unreadable or corrupt.
    pub fn next(
        &mut self,
        (group, read): (GroupId, &dyn Read),
        (cluster, slot_of): (&Cluster, SlotOfKey<'_>),
        now: Millis,
    ) -> Result<Option<MoveAction>, Error> {
        if cluster.layout.announced_ms != 0 {
            return Ok(None);
        }
        let own = |step| Ok(Some(MoveAction::Propose(group, step)));
        let counter = read::meta(read)?.next_sequence & SEQUENCE_COUNTER;
        let (mut new, mut prepared, mut closed) = (Vec::new(), Vec::new(), Vec::new());
        for (slot, _, to) in cluster.moving_slots().filter(|(_, from, _)| *from == group) {
            let raised = self.raised.entry(to).or_default();
            if *raised < counter + SEQUENCE_LEAD / 2 {
                *raised = counter + SEQUENCE_LEAD;
                return Ok(Some(MoveAction::Propose(to, MoveStep::RaiseSequence(*raised))));
            }
            match rows::fetch::<LeavingSlotRow>(read, &slot_key(slot))? {
                None => new.push(slot),
                Some(row) if row.is_closed => closed.push((slot, row)),
                Some(_) => prepared.push(slot),
            }
        }
        if !new.is_empty() {
            return own(MoveStep::Prepare(Slots { slots: new, tokens_until_ms: 0 }));
        }
        if prepared.is_empty() {
            return finish((group, read), &closed, &mut self.lanes, now);
        }
        if self.scanned != prepared {
            (self.scanned, self.cursor) = (prepared.clone(), Some((0, 0)));
        }
        let Some(cursor) = self.cursor else {
            let tokens_until_ms = unslotted_tokens_until_ms(read, cluster, now)?;
            return own(MoveStep::Close(Slots { slots: prepared, tokens_until_ms }));
        };
        let mut pins = self.scan_chains(read, cursor, slot_of)?;
        pins.retain(|pin| prepared.binary_search(&pin.slot).is_ok());
        if pins.is_empty() { Ok(Some(MoveAction::Continue)) } else { own(MoveStep::Pin(KeyPins { pins })) }
    }

    /// Returns the next keys with waiting events. A chain that begins during the scan pins its key itself.
    fn scan_chains(
        &mut self,
        read: &dyn Read,
        (from_owner, from_key): (u64, u64),
        slot_of: SlotOfKey<'_>,
    ) -> Result<Vec<KeyPin>, Error> {
        let first = read.scan(&Range { from: Some(from_owner), ..Range::all(Table::Chains, []) }, 1)?.pop();
        let Some(owner) = first.map(|(key, _)| rows::number(&key, 0)).transpose()? else {
            self.cursor = None;
            return Ok(Vec::new());
        };
        let from = Some(if owner == from_owner { from_key } else { 0 });
        let found = read.scan(&Range { from, ..Range::all(Table::Chains, [owner]) }, MOVE_PINS_LIMIT_ROWS)?;
        let last = found.get(MOVE_PINS_LIMIT_ROWS - 1).map(|(key, _)| rows::number(key, 1)).transpose()?;
        self.cursor = last.map(|last| (owner, last)).or(owner.checked_add(1).map(|next| (next, 0)));
        let mut pins = Vec::new();
        for (chain, row) in found {
            let (key, head) = (mac_in(&chain)?, codec::decode::<ChainRow>(&row)?.head);
            let Some(event) = event_rows::read(read, head)?.and_then(|row| row.event) else { continue };
            // Destinations and FIFO queues have chains too.
            let Some(order) = event.stamp.as_ref().and_then(|stamp| stamp.order_for(owner)) else { continue };
            let slot = order.slot.or_else(|| slot_of(Uid(event.bus), &key));
            pins.extend(slot.map(|slot| KeyPin { slot, key, targets: vec![owner] }));
        }
        Ok(pins)
    }
}

/// Returns the MAC in the key of a chain or a pin.
fn mac_in(key: &Key) -> Result<Bytes, Error> {
    Ok([rows::number(key, 1)?, rows::number(key, 2)?].map(u64::to_be_bytes).concat().into())
}

/// Removes the pins that are no longer needed, and then finishes the slots that have no pins and expect no repeats.
fn finish(
    (group, read): (GroupId, &dyn Read),
    closed: &[(u32, LeavingSlotRow)],
    lanes: &mut LaneScan,
    now: Millis,
) -> Result<Option<MoveAction>, Error> {
    let (mut pins, mut slots) = (Vec::new(), Vec::new());
    for &(slot, row) in closed {
        // A small first read, because one blocked key is enough to keep its slot here.
        let stored =
            read.scan(&Range::all(Table::PinnedKeys, [slot.into()]), (MOVE_PINS_LIMIT_ROWS - pins.len()).min(16))?;
        slots.extend((stored.is_empty() && row.tokens_until_ms <= now.0).then_some(slot));
        for (key, pin) in stored {
            let key = mac_in(&key)?;
            if has_waiting_event(read, &key, &codec::decode::<PinRow>(&pin)?.targets)? {
                break;
            }
            pins.push(KeyPin { slot, key, targets: Vec::new() });
        }
        if pins.len() == MOVE_PINS_LIMIT_ROWS {
            break;
        }
    }
    if !pins.is_empty() {
        return Ok(Some(MoveAction::Propose(group, MoveStep::Unpin(KeyPins { pins }))));
    }
    lanes.finish_unheld((group, read), &slots, now)
}

/// A search, one page at a time, for the slots that no lane of another region holds.
#[derive(Debug, Clone, Default)]
struct LaneScan {
    /// The slots that were ready when the scan began, and that no lane has held so far. A ready slot takes no events,
    /// so a lane that was read cannot begin to hold it.
    unheld: Vec<u32>,
    /// Where the running scan continues.
    cursor: Option<u64>,
    /// No scan begins before this time.
    paused_until_ms: u64,
}

impl LaneScan {
    /// Takes the ascending slots that have neither pins nor tokens.
    fn finish_unheld(
        &mut self,
        (group, read): (GroupId, &dyn Read),
        ready: &[u32],
        now: Millis,
    ) -> Result<Option<MoveAction>, Error> {
        if self.cursor.is_none() {
            if ready.is_empty() || now.0 < self.paused_until_ms {
                return Ok(None);
            }
            self.unheld = ready.to_vec();
        }
        let (held, next) = transfer::held_slots(read, self.cursor.unwrap_or(0), now.0)?;
        if self.unheld.iter().any(|slot| held.contains(slot)) {
            self.paused_until_ms = now.0.saturating_add(MOVE_LANES_PAUSE_MS);
        }
        // A slot that was released during the scan waits for late copies, so it is no longer ready.
        self.unheld.retain(|slot| !held.contains(slot) && ready.binary_search(slot).is_ok());
        self.cursor = next.filter(|_| !self.unheld.is_empty());
        if self.cursor.is_some() {
            return Ok(Some(MoveAction::Continue));
        }
        let slots = std::mem::take(&mut self.unheld);
        Ok((!slots.is_empty()).then_some(MoveAction::Finish(FinishSlots { group: group.0, slots })))
    }
}

/// Tokens from before an upgrade name no slot, so while any can be left, a move waits for the last of all tokens.
fn unslotted_tokens_until_ms(read: &dyn Read, cluster: &Cluster, now: Millis) -> Result<u64, Error> {
    // The margin is for puts that were under way, and for the difference between the groups' times.
    let (mut low, mut high) = (now.0, cluster.layout.upgraded_ms.saturating_add(TOKEN_LIMIT_MS + 60_000));
    if cluster.layout.upgraded_ms == 0 {
        return Ok(0);
    }
    // Rows can only be read forwards.
    while low < high {
        let middle = low.midpoint(high);
        if read.scan(&Range { from: Some(middle + 1), ..Range::all(Table::TokenAges, []) }, 1)?.is_empty() {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    Ok(low)
}
