//! The messages that a broker has lent to a consumer. Each is *ready* for a fetch, *open*, or *held* after a release.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use bascule_model::time::Millis;
use bascule_targets::source::{Content, FETCH_LIMIT_BYTES, Fetch, Handle, Record};

/// A consumer takes no further message once its messages have this size.
pub const MEMORY_LIMIT_BYTES: usize = 64 * 1_024 * 1_024;
/// The same for their number.
const MEMORY_LIMIT_MESSAGES: usize = 20_000;
/// An estimate of what a message costs besides its content.
const OVERHEAD_BYTES: usize = 1_024;

/// The messages by the broker's number for them, each with the receipt `R` that acknowledges it.
pub struct Unacknowledged<R> {
    all: BTreeMap<u64, (Record, R)>,
    ready: VecDeque<u64>,
    open: HashMap<Handle, u64>,
    held: Vec<u64>,
    bytes: usize,
    last_handle: u64,
}

impl<R> Default for Unacknowledged<R> {
    fn default() -> Self {
        let (all, ready, open) = (BTreeMap::new(), VecDeque::new(), HashMap::new());
        Self { all, ready, open, held: Vec::new(), bytes: 0, last_handle: 0 }
    }
}

impl<R> Unacknowledged<R> {
    /// Adds a message whose number is new, and returns its size in memory. It gets its handle when it is fetched.
    pub fn insert(&mut self, number: u64, record: Record, receipt: R) -> usize {
        let bytes = memory_bytes(&record);
        self.bytes += bytes;
        self.all.insert(number, (record, receipt));
        self.ready.push_back(number);
        bytes
    }

    pub fn get_mut(&mut self, number: u64) -> Option<&mut (Record, R)> {
        self.all.get_mut(&number)
    }

    pub fn receipts(&mut self) -> impl Iterator<Item = &mut R> {
        self.all.values_mut().map(|(_, receipt)| receipt)
    }

    pub fn count(&self) -> usize {
        self.all.len()
    }

    pub fn ready_count(&self) -> usize {
        self.ready.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= MEMORY_LIMIT_BYTES || self.all.len() >= MEMORY_LIMIT_MESSAGES
    }

    pub fn lowest_number(&self) -> Option<u64> {
        self.all.keys().next().copied()
    }

    /// When the message with the lowest number was created.
    pub fn oldest(&self) -> Option<Millis> {
        self.all.values().next()?.0.created
    }

    /// Makes the held messages ready whose groups are not paused. They come before the others.
    pub fn resume(&mut self, paused: &BTreeSet<String>) {
        let is_due = |number: &mut u64| self.all.get(number).is_some_and(|(it, _)| !paused.contains(&it.group));
        let due: Vec<u64> = self.held.extract_if(.., is_due).collect();
        due.into_iter().rev().for_each(|number| self.ready.push_front(number));
    }

    /// Opens ready messages, up to the limits of a fetch.
    pub fn take(&mut self, fetch: &Fetch) -> Vec<Record> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        while records.len() < fetch.limit
            && bytes < FETCH_LIMIT_BYTES
            && let Some(number) = self.ready.pop_front()
        {
            let Some((record, _)) = self.all.get(&number) else { continue };
            if fetch.paused.contains(&record.group) {
                self.held.push(number);
                continue;
            }
            self.last_handle += 1;
            let handle = Handle(self.last_handle);
            self.open.insert(handle, number);
            bytes += content_bytes(record);
            records.push(Record { handle, ..record.clone() });
        }
        records
    }

    /// Holds open messages until [`Self::resume`].
    pub fn hold(&mut self, handles: &[Handle]) {
        self.held.extend(handles.iter().filter_map(|handle| self.open.remove(handle)));
    }

    /// Forgets open messages, and returns their receipts.
    pub fn remove(&mut self, handles: &[Handle]) -> Vec<R> {
        let remove = |handle| {
            let (record, receipt) = self.all.remove(&self.open.remove(handle)?)?;
            self.bytes -= memory_bytes(&record);
            Some(receipt)
        };
        handles.iter().filter_map(remove).collect()
    }
}

fn content_bytes(record: &Record) -> usize {
    match &record.content {
        Content::Read { fields, body, .. } => fields.len() + body.as_ref().map_or(0, |body| body.len()),
        Content::Unreadable(why) => why.len(),
    }
}

fn memory_bytes(record: &Record) -> usize {
    content_bytes(record) + OVERHEAD_BYTES
}
