//! Remembers the messages that a pipe has received from a queue, and has neither deleted nor given up.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use bascule_model::time::BootMillis;
use bascule_targets::source::Handle;

/// The open messages. A message keeps its handle if it is received again meanwhile.
#[derive(Default)]
pub(super) struct OpenMessages {
    open: BTreeMap<Handle, OpenMessage>,
    /// The handles of the open messages, by their id.
    handles: HashMap<String, Handle>,
    last_handle: u64,
}

struct OpenMessage {
    id: String,
    /// Empty in a standard queue.
    fifo_group: String,
    receipt: String,
    hidden_since: BootMillis,
    failure: Option<(String, Duration)>,
    is_deleting: bool,
}

/// A message that goes back to its queue with an error.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FailedMessage {
    pub(super) receipt: String,
    pub(super) why: String,
    /// The pause that the target asked for.
    pub(super) wait: Duration,
}

impl OpenMessages {
    /// Returns the handle of a new message. One whose visibility timeout has ended while it was open needs only its new
    /// receipt.
    pub(super) fn add(&mut self, id: &str, fifo_group: &str, receipt: String, now: BootMillis) -> Option<Handle> {
        if let Some(known) = self.handles.get(id).and_then(|handle| self.open.get_mut(handle)) {
            (known.receipt, known.hidden_since) = (receipt, now);
            return None;
        }
        self.last_handle += 1;
        let (handle, id, fifo_group) = (Handle(self.last_handle), id.to_owned(), fifo_group.to_owned());
        self.handles.insert(id.clone(), handle);
        let message = OpenMessage { id, fifo_group, receipt, hidden_since: now, failure: None, is_deleting: false };
        self.open.insert(handle, message);
        Some(handle)
    }

    /// Returns the receipts. The messages stay open until [`Self::close`], so that none that comes again meanwhile is
    /// sent after its successors.
    pub(super) fn begin_deletion(&mut self, handles: &[Handle]) -> Vec<String> {
        let receipt = |handle: &Handle| {
            let message = self.open.get_mut(handle)?;
            message.is_deleting = true;
            Some(message.receipt.clone())
        };
        handles.iter().filter_map(receipt).collect()
    }

    pub(super) fn close(&mut self, handles: &[Handle]) {
        handles.iter().for_each(|handle| drop(self.remove(*handle)));
    }

    /// Closes a message, and returns its receipt.
    pub(super) fn take(&mut self, handle: Handle) -> Option<String> {
        self.remove(handle).map(|it| it.receipt)
    }

    /// Returns all receipts, in the order of their receives.
    pub(super) fn into_receipts(self) -> impl Iterator<Item = String> {
        self.open.into_values().map(|it| it.receipt)
    }

    fn remove(&mut self, handle: Handle) -> Option<OpenMessage> {
        self.open.remove(&handle).inspect(|it| _ = self.handles.remove(&it.id))
    }

    pub(super) fn note_failure(&mut self, handle: Handle, why: &str, wait: Duration) {
        if let Some(message) = self.open.get_mut(&handle) {
            message.failure = Some((why.to_owned(), wait));
        }
    }

    /// Returns the messages that have failed, and the receipts of those that only wait behind the failed one of their
    /// group. Their receive must not count, or the queue's redrive policy would move them although they were never sent.
    pub(super) fn close_failed(&mut self, handles: &[Handle]) -> (Vec<FailedMessage>, Vec<String>) {
        let (mut groups, mut failed, mut untried) = (HashSet::new(), Vec::new(), Vec::new());
        for OpenMessage { fifo_group, receipt, failure, .. } in handles.iter().filter_map(|it| self.remove(*it)) {
            if !fifo_group.is_empty() && !groups.insert(fifo_group) {
                untried.push(receipt);
            } else if let Some((why, wait)) = failure {
                failed.push(FailedMessage { receipt, why, wait });
            }
        }
        (failed, untried)
    }

    /// Returns the receipts of the messages that were last hidden `age_ms` ago or earlier, and notes their renewal.
    pub(super) fn renew(&mut self, age_ms: u64, now: BootMillis) -> Vec<String> {
        let due = self.open.values_mut().filter(|it| !it.is_deleting && now.since(it.hidden_since) >= age_ms);
        let renewed = due.map(|message| {
            message.hidden_since = now;
            message.receipt.clone()
        });
        renewed.collect()
    }

    /// Returns the first message that is not being deleted, with its receipt.
    pub(super) fn oldest(&self) -> Option<(Handle, String)> {
        self.open.iter().find(|(_, it)| !it.is_deleting).map(|(handle, it)| (*handle, it.receipt.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: BootMillis = BootMillis(1_000);

    #[test]
    fn a_message_that_comes_again_is_new_only_after_its_deletion_has_ended() {
        let mut all = OpenMessages::default();
        let handle = all.add("a", "g", "first".to_owned(), NOW).unwrap();
        assert_eq!(all.add("a", "g", "second".to_owned(), NOW), None);
        assert_eq!(all.begin_deletion(&[handle]), ["second"]);
        assert_eq!((all.add("a", "g", "third".to_owned(), NOW), all.renew(0, NOW), all.oldest()), (None, vec![], None));
        all.close(&[handle]);
        assert!(all.add("a", "g", "fourth".to_owned(), NOW).is_some_and(|new| new != handle));
    }

    #[test]
    fn only_the_first_message_of_a_group_counts_as_failed() {
        let mut all = OpenMessages::default();
        let given = [("a1", "a"), ("a2", "a"), ("x", ""), ("y", "")];
        let handles = given.map(|(id, group)| all.add(id, group, id.to_owned(), NOW).unwrap());
        handles.iter().for_each(|handle| all.note_failure(*handle, "no", Duration::ZERO));
        let (failed, untried) = all.close_failed(&handles);
        assert_eq!(failed.iter().map(|it| it.receipt.as_str()).collect::<Vec<_>>(), ["a1", "x", "y"]);
        assert_eq!((untried, all.oldest()), (vec!["a2".to_owned()], None));
    }
}
