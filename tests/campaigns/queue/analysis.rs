//! Analyses the queue history for lost messages, redeliveries and their causes, and messages that return after
//! deletion.

use std::collections::{BTreeMap, BTreeSet};

use bascule_tests::ledger::{Put, PutStatus};

use crate::queue::cause::{RedeliveryCause, TOLERANCE_MS, Times};
use crate::queue::history::{Message, QueueHistory, Receipt, ReceiptAction, RejectedSettlement, STALE, UNKNOWN};

/// Error codes that are acceptable only around a kill.
const TRANSIENT_CODES: [&str; 4] = [UNKNOWN, "NO_LEADER", "OVERLOADED", "DRAINING"];

/// The result of analysing a queue history.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct QueueAnalysis {
    /// Events that were acknowledged.
    pub owed: u64,
    /// Events with an unknown put outcome that arrived.
    pub unknown_came: u64,
    /// Acknowledged events that no subscriber received.
    pub lost: Vec<String>,
    /// Messages that were received but cannot have been deleted by any recipient. If the queue is empty, they are
    /// lost.
    pub vanished: Vec<String>,
    /// Messages whose deletion was acknowledged.
    pub deleted: u64,
    /// Messages whose deletion was requested but got no response.
    pub unanswered: u64,
    /// Events that were never put, or that have a different id.
    pub strangers: Vec<String>,
    /// Events that were enqueued twice.
    pub doubled: Vec<String>,
    /// Messages with a repeated receive count or a rolled-back first receive. A receive must be durable before the
    /// client sees it.
    pub twice: Vec<String>,
    /// Messages received after their deletion was acknowledged.
    pub resurrected: Vec<String>,
    /// Settlements that were rejected for no valid reason.
    pub refused: Vec<String>,
    /// Redeliveries by cause.
    pub repeats: BTreeMap<RedeliveryCause, u64>,
    /// Receipts that were released with a nack.
    pub nacks: u64,
    /// Receipts that were unsettled or in transit during a kill.
    pub at_kill: u64,
    /// Other receipts that may have expired before the subscriber settled them.
    pub late: u64,
    /// Receipts that were extended past their first timeout and then deleted.
    pub kept: u64,
    /// Descriptions of premature redeliveries and ignored settlements.
    pub early: Vec<String>,
}

impl QueueAnalysis {
    /// Reconciles the puts with the history. `hidden_ms` is the minimum visibility timeout.
    #[must_use]
    pub fn of(puts: &[Put], history: &QueueHistory, hidden_ms: u64) -> Self {
        let mut account = Self::default();
        let mut seen: BTreeMap<&str, &str> = BTreeMap::new();
        for (id, message) in &history.messages {
            if let Some(other) = seen.insert(&message.mark, &message.event) {
                account.doubled.push(format!("{}: events {other} and {}", message.mark, message.event));
            }
            account.message(id, message, hidden_ms);
        }
        account.events(puts, &seen);
        account
    }

    fn events(&mut self, puts: &[Put], seen: &BTreeMap<&str, &str>) {
        let mut known: BTreeSet<&str> = BTreeSet::new();
        for put in puts {
            let came = seen.get(put.mark.as_str()).copied();
            match &put.fate {
                PutStatus::Acknowledged(id) => {
                    self.owed += 1;
                    match came {
                        None => self.lost.push(format!("{} (event {id})", put.mark)),
                        Some(event) if event != id => {
                            self.strangers.push(format!("{}: event {event}, not {id}", put.mark));
                        }
                        Some(_) => {}
                    }
                    known.insert(&put.mark);
                }
                PutStatus::Unknown(_) => {
                    self.unknown_came += u64::from(came.is_some());
                    known.insert(&put.mark);
                }
                PutStatus::Refused(_) => {}
            }
        }
        let strange = seen.iter().filter(|(mark, _)| !known.contains(*mark));
        self.strangers.extend(strange.map(|(mark, event)| format!("{mark}: event {event}, which nobody put")));
    }

    fn message(&mut self, id: &str, message: &Message, hidden_ms: u64) {
        let (receipts, last) = (&message.receipts, message.last_number());
        let named = format!("{} (message {id})", message.mark);
        if !receipts.iter().any(can_have_deleted) {
            self.vanished.push(format!("{named}, event {}", message.event));
        } else if receipts.iter().any(|receipt| receipt.ack_done.is_some()) {
            self.deleted += 1;
        } else {
            self.unanswered += 1;
        }
        if let Some(text) = twice(message) {
            self.twice.push(format!("{named}: {text}"));
        }
        let times = Times::of(message, hidden_ms);
        let came_back = resurrected(receipts, &times);
        if let Some(after) = came_back {
            self.resurrected.push(format!("{named}: receipt {}", after.number));
        }
        for receipt in receipts {
            self.receipt(&named, message, receipt, &times, hidden_ms);
        }
        for number in 1..last {
            let cause = times.cause(message, number, came_back.is_some());
            *self.repeats.entry(cause).or_default() += 1;
            if matches!(cause, RedeliveryCause::Early | RedeliveryCause::Ignored) {
                self.early.push(format!("{named}: {}: receipts {receipts:?}", cause.name()));
            }
        }
    }

    fn receipt(&mut self, named: &str, message: &Message, receipt: &Receipt, times: &Times, hidden_ms: u64) {
        self.nacks += u64::from(receipt.nacked);
        self.at_kill += u64::from(receipt.at_kill);
        // These receipts already have a known cause of redelivery.
        let is_told = receipt.nacked || receipt.left || receipt.at_kill;
        self.late += u64::from(!is_told && times.is_late(receipt));
        let held_ms = receipt.asked_ms.unwrap_or_default().saturating_sub(receipt.heard_ms);
        self.kept += u64::from(receipt.extended_ms.is_some() && receipt.ack_done.is_some() && held_ms > hidden_ms);
        for refused in receipt.refused.iter().filter(|refused| !is_fair(message, receipt, refused, times)) {
            let RejectedSettlement { ask, code, heard_ms } = refused;
            let after_ms = heard_ms.saturating_sub(receipt.heard_ms);
            let text = format!("{} of receipt {}: {code}, {after_ms} ms after it came", ask.name(), receipt.number);
            self.refused.push(format!("{named}: {text}"));
        }
    }

    /// Returns the number of redeliveries with this cause.
    #[must_use]
    pub fn repeats_by(&self, cause: RedeliveryCause) -> u64 {
        self.repeats.get(&cause).copied().unwrap_or_default()
    }
}

/// Describes a receive count that was issued twice for the message, if any.
fn twice(message: &Message) -> Option<String> {
    let mut takers: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
    for receipt in &message.receipts {
        takers.entry(receipt.number).or_default().push(receipt.subscriber);
    }
    let found = takers.iter().find(|(_, takers)| takers.len() > 1);
    let number = found.map(|(number, takers)| format!("receipt {number} was taken by the subscribers {takers:?}"));
    number.or_else(|| message.began_anew.then(|| "it was received for the first time at two times".to_owned()))
}

/// Any holder can delete the message, also after it has been received again.
const fn can_have_deleted(receipt: &Receipt) -> bool {
    receipt.ack_asked.is_some() && !receipt.ack_refused
}

/// Finds a message that was received after its deletion was acknowledged. The deletion must have used the same or an
/// earlier receipt. It does not count if the receipt can have been in transit when another one deleted the message.
fn resurrected<'a>(receipts: &'a [Receipt], times: &Times) -> Option<&'a Receipt> {
    receipts.iter().find(|after| {
        let issued_ms = times.over_ms(after.number.saturating_sub(1));
        let precedes = |before: &&Receipt| {
            let was_done = before.ack_done_ms.saturating_add(TOLERANCE_MS) < issued_ms;
            before.number == after.number || (before.number < after.number && was_done)
        };
        let deleted = receipts.iter().filter(precedes).filter_map(|before| before.ack_done);
        let Some(first) = deleted.min().filter(|done| *done < after.heard) else { return false };
        let asked = |later: &Receipt| later.ack_asked.is_some_and(|asked| asked < first) && !later.ack_refused;
        !receipts.iter().any(|later| later.number > after.number && asked(later))
    })
}

/// Whether a rejection is justified: the message may have been received again or deleted by an earlier holder, a
/// retried request had already succeeded, or the daemon was killed. A deletion is never stale.
fn is_fair(message: &Message, receipt: &Receipt, refused: &RejectedSettlement, times: &Times) -> bool {
    if refused.code != STALE {
        return TRANSIENT_CODES.contains(&refused.code.as_str()) && (receipt.at_kill || receipt.asked_again);
    }
    // An extension and a deletion were both retried after the stream lost their responses.
    let is_own = refused.ask == ReceiptAction::Extend && receipt.asked_again && receipt.ack_asked.is_some();
    let in_time = refused.heard_ms.saturating_add(TOLERANCE_MS) >= times.over_ms(receipt.number);
    // If this holder then deletes the message, a later receipt that was lost in transit never shows.
    let is_taken = in_time && (message.last_number() > receipt.number || can_have_deleted(receipt));
    let is_gone = message.receipts.iter().any(|earlier| earlier.number < receipt.number && can_have_deleted(earlier));
    refused.ask != ReceiptAction::Ack && (is_own || is_taken || is_gone)
}

#[cfg(test)]
mod tests {
    use bascule_api::time::timestamp;
    use bascule_api::v1::{QueueMessage, SettledReceipt};
    use bascule_model::time::Millis;

    use super::*;

    const HIDDEN_MS: u64 = 5_000;

    fn put(mark: &str) -> Put {
        Put { mark: mark.to_owned(), fate: PutStatus::Acknowledged(format!("event-of-{mark}")) }
    }

    /// Builds the message `m` with the receive count `number`.
    fn receipt(number: u32) -> QueueMessage {
        QueueMessage {
            message_id: "id-of-m".to_owned(),
            receipt_handle: format!("m-{number}"),
            body: r#"{"id":"event-of-m","detail":{"mark":"m"}}"#.to_owned(),
            receive_count: number,
            first_received_time: Some(timestamp(Millis(1_000))),
            ..QueueMessage::default()
        }
    }

    /// Analyses a script of `SUBSCRIBER:STEP` items. `h2@9` receives receipt 2 at second 9. `a2`, `n2` and `e2` ack,
    /// nack and extend it. `d2`, `s2` and `r2` get the response done, stale or no leader. `o2` receives it from a
    /// stream older than the last kill. `b` breaks the stream, `x` abandons it, and `k` kills the daemon.
    fn played(script: &str) -> QueueAnalysis {
        let (mut history, mut now_ms) = (QueueHistory::default(), 0);
        for step in script.split_whitespace() {
            let (subscriber, step) = step.split_once(':').unwrap_or(("0", step));
            let subscriber = subscriber.parse().unwrap();
            let (step, second) = step.split_once('@').unwrap_or((step, ""));
            now_ms = second.parse().map_or(now_ms, |second: u64| second * 1_000);
            let number = step[1..].parse().unwrap_or_default();
            let handles = [format!("m-{number}")];
            let settled = |code: &str| {
                let (receipt_handle, error_code) = (handles[0].clone(), code.to_owned());
                [SettledReceipt { receipt_handle, error_code, ..SettledReceipt::default() }]
            };
            match &step[..1] {
                "h" => history.record_receipt(subscriber, &receipt(number), true, now_ms),
                "o" => history.record_receipt(subscriber, &receipt(number), false, now_ms),
                "a" => history.record_request(subscriber, &handles, ReceiptAction::Ack, now_ms),
                "n" => history.record_request(subscriber, &handles, ReceiptAction::Nack, now_ms),
                "e" => history.record_request(subscriber, &handles, ReceiptAction::Extend, now_ms),
                "d" => history.settled(subscriber, &settled(""), now_ms),
                "s" => history.settled(subscriber, &settled(STALE), now_ms),
                "r" => history.settled(subscriber, &settled("NO_LEADER"), now_ms),
                "b" => history.broke(subscriber),
                "k" => history.killed(),
                "x" => history.left(subscriber),
                other => panic!("no step `{other}`"),
            }
        }
        QueueAnalysis::of(&[put("m")], &history, HIDDEN_MS)
    }

    /// Returns the names of the report's findings.
    fn found(account: &QueueAnalysis) -> Vec<&'static str> {
        let rows = [
            ("lost", &account.lost),
            ("vanished", &account.vanished),
            ("strangers", &account.strangers),
            ("doubled", &account.doubled),
            ("twice", &account.twice),
            ("resurrected", &account.resurrected),
            ("refused", &account.refused),
            ("early", &account.early),
        ];
        rows.into_iter().filter(|(_, items)| !items.is_empty()).map(|(name, _)| name).collect()
    }

    #[test]
    fn repeats_have_causes() {
        for (script, causes) in [
            ("0:h1@1 0:a1 0:d1", vec![]),
            ("0:h1@1 0:n1 0:d1 0:h2@2 0:a2 0:d2", vec![RedeliveryCause::Nack]),
            // A late nack does not cause the redelivery.
            ("0:h1@1 0:n1@6 0:h2@7 0:s1 0:a2 0:d2", vec![RedeliveryCause::Timeout]),
            // A nack causes a redelivery even if its response was lost and its retry is stale.
            ("0:h1@1 0:n1 k 0:b 1:h2@2 0:s1 1:a2 1:d2", vec![RedeliveryCause::Nack]),
            ("0:h1@1 0:x 1:h2@7 1:a2 1:d2", vec![RedeliveryCause::Abandoned]),
            ("0:h1@1 0:a1 k 1:h2@7 0:d1 1:a2 1:d2", vec![RedeliveryCause::Timeout]),
            // An earlier holder deletes the message, so the later one has nothing to settle.
            ("0:h1@1 1:h2@7 0:a1 0:d1 1:n2 1:s2", vec![RedeliveryCause::Timeout]),
            ("0:h1@1 0:a1@7 0:d1 1:h2@8 1:x", vec![RedeliveryCause::Timeout]),
            // The receipt that made an extension stale was lost in transit.
            ("0:h1@1 0:e1@7 0:s1 0:a1 0:d1", vec![]),
            // A receipt that is in transit during a kill is observed late.
            (
                "0:h1@1 0:x k 1:h3@11 2:o2@9 1:a3 1:d3 2:a2 2:d2",
                vec![RedeliveryCause::Abandoned, RedeliveryCause::Timeout],
            ),
            ("0:h1@1 0:a1 k 0:b 0:r1@6 0:h2@7 0:a2 0:d2", vec![RedeliveryCause::Timeout]),
            ("0:h2@7 0:a2 0:d2", vec![RedeliveryCause::LostInTransit]),
            (
                "0:h3@12 0:n3 0:d3 0:h4@12 0:a4 0:d4",
                vec![RedeliveryCause::Nack, RedeliveryCause::LostInTransit, RedeliveryCause::LostInTransit],
            ),
            // Redelivery after an extended timeout; then an extension and a deletion that are both retried.
            ("0:h1@1 0:e1@4 0:d1 0:x 1:h2@9 1:a2 1:d2", vec![RedeliveryCause::Abandoned]),
            ("0:h1@1 0:e1 0:a1 k 0:b 0:s1 0:d1", vec![]),
        ] {
            let account = played(script);
            let mut told = Vec::new();
            for (cause, count) in &account.repeats {
                told.extend((0..*count).map(|_| *cause));
            }
            assert_eq!(told, causes, "{script}");
            assert_eq!((account.owed, account.deleted, found(&account)), (1, 1, vec![]), "{script}");
        }
    }

    #[test]
    fn incorrect_daemon_behaviour_is_detected() {
        for (script, finds) in [
            // A kill rolls back a receive and its acknowledged deletion.
            ("0:h1@1 0:a1 0:d1 0:b 1:h1@3 1:a1 1:d1", vec!["twice", "resurrected"]),
            ("0:h1@1 0:a1 0:d1 k 0:b 0:h1@3 0:a1 0:d1", vec!["twice", "resurrected"]),
            // A message goes to two subscribers at once, or is redelivered as if it were new.
            ("0:h1@1 1:h1@1 0:a1 1:a1 0:d1 1:d1", vec!["twice"]),
            ("0:h1@1 k 0:b 1:h1@2 1:a1 1:d1", vec!["twice"]),
            ("0:h1@1 k 0:b 1:h2@2 1:a2 1:d2", vec!["early"]),
            ("0:h2@2 0:a2 0:d2", vec!["early"]),
            ("0:h1@1 0:x 1:h2@3 1:a2 1:d2", vec!["early"]),
            ("0:h1@1 1:h2@3 1:a2 1:d2", vec!["early"]),
            // A deletion is rejected but the message is gone, or a receipt is called stale for no reason.
            ("0:h1@1 0:a1 0:s1", vec!["vanished", "refused"]),
            ("0:h1@1 0:a1@6 0:s1@7", vec!["vanished", "refused"]),
            ("0:h1@1 k 0:a1@6 0:s1@7", vec!["vanished", "refused"]),
            ("0:h1@1 k 0:a1 0:s1@2 1:h2@7 1:a2 1:d2", vec!["refused"]),
            ("0:h1@1 1:h2@7 0:a1 0:s1 1:a2 1:d2", vec!["refused"]),
            ("0:h1@1 0:e1@2 0:s1 0:a1 0:d1", vec!["refused"]),
            ("0:h1@1 0:n1 0:s1 0:h2@7 0:a2 0:d2", vec!["refused", "early"]),
            ("0:h1@1 0:a1 0:r1 0:h2@7 0:a2 0:d2", vec!["refused", "early"]),
            // A timely ack is ignored and the message is redelivered. Only a kill would justify that.
            ("0:h1@1 0:a1 1:h2@7 0:d1 1:a2 1:d2", vec!["early"]),
            // No holder deleted the message.
            ("0:h1@1 0:a1 k 1:h2@7 0:r1 1:x", vec!["vanished"]),
            // An extension that was acknowledged and did nothing.
            ("0:h1@1 0:e1@4 0:d1 1:h2@7 1:a2 1:d2 0:a1@9 0:d1", vec!["early"]),
        ] {
            assert_eq!(found(&played(script)), finds, "{script}");
        }
        let kept = played("0:h1@1 0:e1@3 0:d1 0:e1@7 0:d1 0:a1@9 0:d1");
        assert_eq!((kept.kept, kept.late, found(&kept)), (1, 0, vec![]));
        let open = played("0:h1@1 0:a1 k 0:b 0:d1");
        assert_eq!((open.at_kill, open.late, open.nacks, found(&open)), (1, 0, 0, vec![]));
        let slow = played("0:h1@1 0:a1@5 0:d1");
        assert_eq!((slow.at_kill, slow.late, slow.kept), (0, 1, 0));
        let mut history = QueueHistory::default();
        history.record_receipt(0, &receipt(1), true, 1_000);
        let first_received_time = Some(timestamp(Millis(6_000)));
        history.record_receipt(0, &QueueMessage { first_received_time, ..receipt(2) }, true, 6_000);
        assert_eq!(QueueAnalysis::of(&[put("m")], &history, HIDDEN_MS).twice.len(), 1);
    }

    #[test]
    fn lost_and_resurrected_messages_are_detected() {
        let nothing = QueueAnalysis::of(&[put("m")], &QueueHistory::default(), HIDDEN_MS);
        assert_eq!((nothing.owed, nothing.lost.len()), (1, 1));
        let kept = played("0:h1@1");
        assert_eq!((kept.vanished.len(), kept.deleted, kept.unanswered), (1, 0, 0));
        let silent = played("0:h1@1 0:a1 0:x");
        assert_eq!((silent.vanished.len(), silent.deleted, silent.unanswered), (0, 0, 1));
        for (script, found) in [
            ("0:h1@1 0:a1 0:d1 1:h2@9", 1),
            ("0:h1@1 0:a1 0:d1 1:h2@9 1:a2 1:d2", 1),
            ("0:h1@1 0:a1 0:d1 1:h3@9", 1),
            // The second receipt was still in transit when a later one deleted the message.
            ("0:h1@1 2:h3@12 0:a1 2:a3 2:d3 0:d1 1:h2@13", 0),
            ("0:h1@1 1:h2@7 1:a2 1:d2 0:a1 0:d1", 0),
            // An earlier one deleted it after its timeout, or too soon for the second one to have been in transit.
            ("0:h1@1 0:a1@6 0:d1 1:h2@7", 0),
            ("0:h1@1 0:a1@5 0:d1 1:h2@7", 1),
        ] {
            assert_eq!(played(script).resurrected.len(), found, "{script}");
        }
        let mut history = QueueHistory::default();
        history.record_receipt(0, &receipt(1), true, 1_000);
        let strange = QueueAnalysis::of(&[put("other")], &history, HIDDEN_MS);
        assert_eq!((strange.lost.len(), strange.strangers.len()), (1, 1));
        let other = QueueMessage { message_id: "another".to_owned(), ..receipt(1) };
        history.record_receipt(0, &other, true, 1_000);
        assert_eq!(QueueAnalysis::of(&[put("m")], &history, HIDDEN_MS).doubled.len(), 1);
    }
}
