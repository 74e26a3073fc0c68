//! Holds the steps of each bus until they are written, and shares the memory and the writer between the buses.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bascule_model::name::AccountId;
use bascule_model::shares::{Accounts, Shares};
use bascule_model::uid::Uid;
use bascule_view::Bus;

use super::logged_step::LoggedStep;

/// A bus's turn ends after this many bytes.
const BATCH_LIMIT_BYTES: usize = 256 << 10;

pub(super) struct Queue {
    pub(super) is_closed: bool,
    free_bytes: usize,
    /// Keeps an account with many buses from taking all of the memory.
    shares: Shares,
    /// Only the buses that have steps or gaps.
    buses: BTreeMap<Uid, BusQueue>,
    /// The order in which the accounts take turns, and the buses within each.
    turns: VecDeque<(AccountId, VecDeque<Uid>)>,
}

struct BusQueue {
    bus: Arc<Bus>,
    steps: VecDeque<LoggedStep>,
    bytes: usize,
    dropped: u64,
}

/// The oldest steps of one bus.
pub(super) struct Batch {
    /// The bus as it was at its latest step.
    pub(super) bus: Arc<Bus>,
    pub(super) steps: Vec<LoggedStep>,
    /// The steps that did not fit since the bus's previous batch.
    pub(super) dropped: u64,
}

impl Queue {
    pub(super) const fn new(limit_bytes: usize) -> Self {
        Self {
            is_closed: false,
            free_bytes: limit_bytes,
            shares: Shares::new(limit_bytes as u64),
            buses: BTreeMap::new(),
            turns: VecDeque::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.buses.is_empty()
    }

    /// Returns false if the step is dropped. A bus may hold as much as stays free, so busy buses get equal shares and
    /// leave room for a quiet one.
    pub(super) fn push(&mut self, bus: &Arc<Bus>, step: LoggedStep, accounts: Accounts) -> bool {
        if self.is_closed {
            return false;
        }
        if !self.buses.contains_key(&bus.uid) {
            match self.turns.iter_mut().find(|(account, _)| *account == bus.account) {
                Some((_, buses)) => buses.push_back(bus.uid),
                None => self.turns.push_back((bus.account, VecDeque::from([bus.uid]))),
            }
        }
        let empty = || BusQueue { bus: Arc::clone(bus), steps: VecDeque::new(), bytes: 0, dropped: 0 };
        let (own, size) = (self.buses.entry(bus.uid).or_insert_with(empty), step.size_bytes());
        if !Arc::ptr_eq(&own.bus, bus) {
            own.bus = Arc::clone(bus);
        }
        if own.bytes + 2 * size > self.free_bytes || self.shares.take(bus.account, size as u64, accounts).is_err() {
            own.dropped += 1;
            return false;
        }
        own.bytes += size;
        self.free_bytes -= size;
        own.steps.push_back(step);
        true
    }

    /// Takes a batch from the bus whose turn it is.
    pub(super) fn take(&mut self) -> Option<Batch> {
        let (account, mut buses) = self.turns.pop_front()?;
        let uid = buses.pop_front()?;
        let own = self.buses.get_mut(&uid)?;
        let (mut steps, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_LIMIT_BYTES
            && let Some(step) = own.steps.pop_front()
        {
            bytes += step.size_bytes();
            steps.push(step);
        }
        own.bytes -= bytes;
        self.free_bytes += bytes;
        self.shares.release(own.bus.account, bytes as u64);
        let batch = Batch { bus: Arc::clone(&own.bus), steps, dropped: std::mem::take(&mut own.dropped) };
        if own.steps.is_empty() {
            self.buses.remove(&uid);
        } else {
            buses.push_back(uid);
        }
        if !buses.is_empty() {
            self.turns.push_back((account, buses));
        }
        Some(batch)
    }
}
