//! The messages that SQS hides for a pipe: the open ones, and those that did not fit into their fetch.

use std::collections::{HashMap, HashSet, VecDeque};

use bascule_model::time::BootMillis;
use bascule_targets::source::{Content, FETCH_LIMIT_BYTES, Handle, Record};

#[derive(Default)]
pub struct InFlight {
    /// By message id.
    hidden: HashMap<String, Hidden>,
    /// The id and the group of each open message.
    open: HashMap<Handle, (String, String)>,
    /// In the order in which they came.
    waiting: VecDeque<Record>,
    last_handle: u64,
}

struct Hidden {
    /// Only the newest receipt handle is sure to work.
    receipt: String,
    since: BootMillis,
    duration_ms: u64,
}

impl InFlight {
    /// Adds what a receive brought. A message that is known already only gets its new receipt handle.
    pub fn add(&mut self, messages: Vec<(Record, String)>, now: BootMillis, duration_ms: u64) {
        for (record, receipt) in messages {
            if self.hidden.insert(record.name.clone(), Hidden { receipt, since: now, duration_ms }).is_none() {
                self.waiting.push_back(record);
            }
        }
    }

    /// Opens waiting messages, up to the limits of a fetch. Those whose time has ended belong to the queue again.
    pub fn take(&mut self, limit: usize, now: BootMillis) -> Vec<Record> {
        let has_ended = |it: &&Record| self.hidden.get(&it.name).is_none_or(|it| now.since(it.since) >= it.duration_ms);
        let ended = self.waiting.iter().filter(has_ended).map(|record| record.group.clone()).collect();
        self.forget_waiting(&ended);
        let (mut records, mut bytes) = (Vec::new(), 0);
        while records.len() < limit
            && bytes < FETCH_LIMIT_BYTES
            && let Some(mut record) = self.waiting.pop_front()
        {
            self.last_handle += 1;
            record.handle = Handle(self.last_handle);
            self.open.insert(record.handle, (record.name.clone(), record.group.clone()));
            if let Content::Read { fields, body: Some(body), .. } = &record.content {
                bytes += fields.len() + body.len();
            }
            records.push(record);
        }
        records
    }

    /// Forgets open messages, and returns their receipt handles.
    pub fn remove(&mut self, handles: &[Handle]) -> Vec<String> {
        handles.iter().filter_map(|handle| Some(self.hidden.remove(&self.open.remove(handle)?.0)?.receipt)).collect()
    }

    /// Forgets open messages, and the waiting ones of their groups, which must not overtake them.
    pub fn forget(&mut self, handles: &[Handle]) {
        let groups = handles.iter().filter_map(|handle| Some(self.open.get(handle)?.1.clone())).collect();
        self.remove(handles);
        self.forget_waiting(&groups);
    }

    /// Returns the receipt handles of the messages that have used half of their time, and counts it from now.
    pub fn renew(&mut self, now: BootMillis, duration_ms: u64) -> Vec<String> {
        let due = self.hidden.values_mut().filter(|it| now.since(it.since) >= it.duration_ms / 2);
        let renew = |it: &mut Hidden| {
            (it.since, it.duration_ms) = (now, duration_ms);
            it.receipt.clone()
        };
        due.map(renew).collect()
    }

    fn forget_waiting(&mut self, groups: &HashSet<String>) {
        self.waiting.retain(|record| {
            let stays = !groups.contains(&record.group);
            if !stays {
                self.hidden.remove(&record.name);
            }
            stays
        });
    }
}
