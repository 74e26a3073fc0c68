//! The queue between callers and a log's writer thread: one buffer of compact records, and those who wait for a sync.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bascule_audit::record::Record;
use bascule_audit::recorder::{Priority, Unwritable};
use bascule_model::name::AccountId;
use bascule_model::shares::{self, BytesByAccount};
use bascule_model::uid::GroupId;
use parking_lot::{Condvar, Mutex};

use crate::block::Position;
use crate::fields::{Fields, put_bytes, put_numbers};
use crate::limits::{QUEUE_APPLY_BYTES, QUEUE_BATCH_BYTES, QUEUE_CALL_BYTES, QUEUE_LIMIT_BYTES};

pub(crate) const STOPPING: &str = "the node is stopping";
pub(crate) const SEALED: &str = "the node is being removed from the cluster";

const LOCAL: u8 = 0;
const APPLIED: u8 = 1;
const REWIND: u8 = 2;
const RELOAD: u8 = 3;

/// Whether a log can be written. It recovers without a restart.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Health {
    /// It can.
    #[default]
    Ok,
    /// Only reserved space is left, for this reason.
    Low(String),
    /// Writing fails, for this reason. Records wait in memory.
    Failed(String),
}

pub(crate) enum Item<'a> {
    Local(&'a [u8]),
    Applied { group: GroupId, position: Position, error: &'a [u8], record: &'a [u8] },
    Rewind { group: GroupId, index: u64 },
    Reload,
}

impl<'a> Item<'a> {
    pub(crate) fn decode(fields: &mut Fields<'a>) -> Option<Self> {
        let [kind] = fields.array()?;
        if kind == LOCAL {
            return fields.bytes().map(Self::Local);
        }
        if kind == RELOAD {
            return Some(Self::Reload);
        }
        let (group, index) = (GroupId(fields.number()?.try_into().ok()?), fields.number()?);
        if kind == REWIND {
            return Some(Self::Rewind { group, index });
        }
        Some(Self::Applied {
            group,
            position: (index, fields.number()?),
            error: fields.bytes()?,
            record: fields.bytes()?,
        })
    }
}

pub(crate) type Waiter = Box<dyn FnOnce(Result<(), Unwritable>) + Send>;

#[derive(Default)]
struct State {
    items: Vec<u8>,
    /// What the callers of each account have added to `items` beyond the half that any may use.
    reserved_bytes: BytesByAccount,
    waiters: Vec<Waiter>,
    /// Whether any item, queued or taken, is not yet durable.
    unsynced: bool,
    health: Health,
    /// Whether the log has ended. It then takes no more items.
    sealed: bool,
    closing: bool,
    stopped: bool,
}

impl State {
    const fn has_failed(&self) -> bool {
        matches!(self.health, Health::Failed(_))
    }
}

#[derive(Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    changed: Condvar,
    pub syncs: AtomicU64,
    pub dropped: AtomicU64,
}

impl Queue {
    pub(crate) fn health(&self) -> Health {
        self.state.lock().health.clone()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.state.lock().items.len()
    }

    pub(crate) fn is_backlogged(&self) -> bool {
        self.bytes() >= QUEUE_APPLY_BYTES
    }

    pub(crate) fn admit(&self, priority: Priority) -> Result<(), Unwritable> {
        let state = self.state.lock();
        match (&state.health, priority) {
            _ if state.sealed => Err(Unwritable(SEALED.into())),
            (Health::Failed(reason), _) | (Health::Low(reason), Priority::Normal) => Err(Unwritable(reason.clone())),
            _ if state.items.len() >= QUEUE_CALL_BYTES => {
                Err(Unwritable("too many records are waiting for the disk".into()))
            }
            _ => Ok(()),
        }
    }

    /// Accounts share the size at which apply waits, because that delays all of them.
    pub(crate) fn has_share(&self, account: AccountId, accounts: usize) -> bool {
        let each = shares::reserved(QUEUE_APPLY_BYTES as u64, accounts);
        accounts < 2 || self.state.lock().reserved_bytes.get(&account.number()).is_none_or(|bytes| *bytes < each)
    }

    pub(crate) fn push_local(&self, record: &Record<'_>) {
        self.push(|state| {
            // Calls have been refused since long before this point.
            if state.items.len() >= QUEUE_LIMIT_BYTES && state.has_failed() {
                self.dropped.fetch_add(1, Ordering::Relaxed);
                return;
            }
            state.items.push(LOCAL);
            let bytes = put_bytes(&mut state.items, |out| record.encode(out)).len();
            if let Some(account) =
                record.identity.account.or(record.account).filter(|_| state.items.len() > QUEUE_APPLY_BYTES / 2)
            {
                *state.reserved_bytes.entry(account).or_default() += bytes as u64;
            }
        });
    }

    pub(crate) fn push_applied(&self, group: u32, (index, number): Position, error: &str, record: &[u8]) {
        self.push(|state| {
            state.items.push(APPLIED);
            put_numbers(&mut state.items, [group.into(), index, number]);
            for bytes in [error.as_bytes(), record] {
                put_bytes(&mut state.items, |out| out.extend_from_slice(bytes));
            }
        });
    }

    pub(crate) fn push_rewind(&self, group: u32, index: u64) {
        self.push(|state| {
            state.items.push(REWIND);
            put_numbers(&mut state.items, [group.into(), index]);
        });
    }

    pub(crate) fn push_reload(&self) {
        self.push(|state| state.items.push(RELOAD));
    }

    pub(crate) fn seal(&self) {
        self.state.lock().sealed = true;
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.state.lock().sealed
    }

    fn push(&self, write: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        if state.sealed {
            return;
        }
        let before = state.items.len();
        write(&mut state);
        if !state.unsynced || (before < QUEUE_BATCH_BYTES && state.items.len() >= QUEUE_BATCH_BYTES) {
            state.unsynced = true;
            self.changed.notify_all();
        }
    }

    /// Calls `waiter` when all items so far are durable, or as soon as that fails.
    pub(crate) fn when_synced(&self, waiter: Waiter) {
        let mut state = self.state.lock();
        match &state.health {
            _ if !state.unsynced => waiter(Ok(())),
            Health::Failed(reason) => waiter(Err(Unwritable(reason.clone()))),
            Health::Ok | Health::Low(_) => {
                state.waiters.push(waiter);
                self.changed.notify_all();
            }
        }
    }

    /// Waits until there is something to sync, or `timeout` has passed.
    pub(crate) fn wait_for_items(&self, timeout: Duration) {
        let is_idle = |state: &mut State| {
            !state.unsynced && !state.closing && state.waiters.is_empty() && state.health == Health::Ok
        };
        self.changed.wait_while_for(&mut self.state.lock(), is_idle, timeout);
    }

    /// Waits for a full batch, a waiter or `timeout`, and moves the items into the empty `items`. Returns the waiters,
    /// and whether the log is closing. While writing fails, items stay queued, where they count towards the limits.
    pub(crate) fn take(&self, items: &mut Vec<u8>, timeout: Duration) -> (Vec<Waiter>, bool) {
        let can_wait = |state: &mut State| {
            !state.closing
                && (state.has_failed() || (state.waiters.is_empty() && state.items.len() < QUEUE_BATCH_BYTES))
        };
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, can_wait, timeout);
        if state.closing || !state.has_failed() {
            std::mem::swap(items, &mut state.items);
            state.reserved_bytes.clear();
        }
        (std::mem::take(&mut state.waiters), state.closing)
    }

    /// Sets the health and returns the previous one. Unless it is `Failed`, all taken items must be durable.
    pub(crate) fn report(&self, health: Health) -> Health {
        let mut state = self.state.lock();
        match &health {
            Health::Failed(reason) => {
                state.waiters.drain(..).for_each(|waiter| waiter(Err(Unwritable(reason.clone()))))
            }
            Health::Ok | Health::Low(_) => state.unsynced = !state.items.is_empty(),
        }
        std::mem::replace(&mut state.health, health)
    }

    /// Tells the writer to sync and stop.
    pub(crate) fn close(&self) {
        self.state.lock().closing = true;
        self.changed.notify_all();
    }

    pub(crate) fn report_stopped(&self) {
        self.report(Health::Failed(STOPPING.into()));
        self.state.lock().stopped = true;
        self.changed.notify_all();
    }

    pub(crate) fn wait_until_stopped(&self) {
        self.changed.wait_while(&mut self.state.lock(), |state| !state.stopped);
    }
}

#[cfg(test)]
mod tests {
    use bascule_audit::record::Identity;

    use super::*;

    #[test]
    fn one_account_is_refused_before_its_records_delay_the_others() {
        let (queue, parameters) = (Queue::default(), "x".repeat(100_000));
        let [busy, quiet] = [1, 2].map(|number| AccountId::from_number(number).unwrap());
        let identity = Identity { account: Some(1), ..Identity::default() };
        let record = Record { identity, parameters: &parameters, ..Record::default() };
        while queue.has_share(busy, 2) {
            queue.push_local(&record);
            assert!(!queue.is_backlogged());
        }
        assert!(queue.bytes() > QUEUE_APPLY_BYTES / 2 && queue.has_share(quiet, 2) && queue.has_share(busy, 1));
        queue.take(&mut Vec::new(), Duration::ZERO);
        assert!(queue.has_share(busy, 2));
    }
}
