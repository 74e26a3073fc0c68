//! The lanes of the campaign's events, and what the ledger must show for them.

use bascule_tests::ledger::{Ledger, Put};

/// Maximum examples per finding.
pub const NAMED: usize = 5;

/// Where an event goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    /// Delivery to a webhook receiver. A failover may cause duplicates.
    Hook,
    /// To a queue. The message is enqueued exactly once, when its put is applied.
    Queue,
}

/// The names of both lanes in the ledger.
pub const LANES: [&str; 2] = [Lane::Hook.name(), Lane::Queue.name()];

impl Lane {
    /// Its name in the ledger.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Hook => "hook",
            Self::Queue => "queue",
        }
    }

    /// The mark suffixes that select this lane.
    #[must_use]
    pub const fn ends(self) -> &'static [&'static str] {
        match self {
            Self::Hook => &["0", "1", "2", "3", "4", "5", "6", "7"],
            // Receives and deletes are writes too, so with a larger share the consumers would fall behind.
            Self::Queue => &["8", "9"],
        }
    }
}

/// Records a put for the lane that its mark selects.
pub fn record(ledger: &mut Ledger, put: &Put) {
    let is_queued = Lane::Queue.ends().iter().any(|end| put.mark.ends_with(end));
    ledger.put(put, &[if is_queued { Lane::Queue } else { Lane::Hook }.name()]);
}

/// Returns violations that waiting cannot fix. Call it only while no put is in flight, since an event may arrive before
/// its acknowledgement.
pub fn wrong(ledger: &Ledger) -> Vec<String> {
    let (report, mut wrong) = (ledger.report(), Vec::new());
    let twice: Vec<_> = report.repeated.keys().filter(|(lane, _)| lane == Lane::Queue.name()).collect();
    if !twice.is_empty() {
        wrong.push(format!(
            "{} came twice into the queue, among them {:?}",
            twice.len(),
            &twice[..twice.len().min(NAMED)]
        ));
    }
    if let strange @ [_, ..] = &report.unexpected[..] {
        wrong.push(format!(
            "{} arrived with an unknown mark or id, among them {:?}",
            strange.len(),
            &strange[..strange.len().min(NAMED)]
        ));
    }
    wrong
}

#[cfg(test)]
mod tests {
    use bascule_tests::ledger::{PutStatus, ReceivedEvent};

    use super::*;

    fn put(mark: &str, fate: PutStatus) -> Put {
        Put { mark: mark.to_owned(), fate }
    }

    fn arrival(mark: &str, id: &str) -> ReceivedEvent {
        ReceivedEvent { id: id.to_owned(), mark: mark.to_owned() }
    }

    /// Checks the numbers of missing events, duplicates and findings. Each put has an event id, `?` (unknown) or `!`
    /// (rejected).
    fn check(puts: &[(&str, &str)], arrivals: &[(Lane, &str, &str)], missing: u64, repeats: u64, wrong: usize) {
        for arrivals_first in [0, arrivals.len()] {
            let mut ledger = Ledger::default();
            let (before, after) = arrivals.split_at(arrivals_first);
            let take = |ledger: &mut Ledger, rows: &[(Lane, &str, &str)]| {
                rows.iter().for_each(|(lane, mark, id)| ledger.delivered(lane.name(), &arrival(mark, id)));
            };
            take(&mut ledger, before);
            for (mark, told) in puts {
                let fate = match *told {
                    "?" => PutStatus::Unknown("cut".to_owned()),
                    "!" => PutStatus::Refused("NO_LEADER".to_owned()),
                    id => PutStatus::Acknowledged(id.to_owned()),
                };
                record(&mut ledger, &put(mark, fate));
            }
            take(&mut ledger, after);
            let seen =
                (ledger.absent(u64::MAX).count() as u64, ledger.totals(&["hook"]).repeats, super::wrong(&ledger).len());
            assert_eq!(seen, (missing, repeats, wrong), "{puts:?} {arrivals:?}, {arrivals_first} first: {ledger:?}");
        }
    }

    #[test]
    fn missing_duplicate_and_unexpected_events_are_detected() {
        use Lane::{Hook, Queue};
        check(&[("1", "a"), ("8", "b")], &[(Hook, "1", "a"), (Queue, "8", "b")], 0, 0, 0);
        check(&[("1", "a"), ("8", "b")], &[(Queue, "8", "b")], 1, 0, 0);
        check(&[("1", "a")], &[(Hook, "1", "a"), (Hook, "1", "a"), (Hook, "1", "a")], 0, 2, 0);
        check(&[("8", "a")], &[(Queue, "8", "a"), (Queue, "8", "a")], 0, 0, 1);
        check(&[("1", "?"), ("2", "?")], &[(Hook, "1", "x")], 0, 0, 0);
        check(&[("1", "?")], &[(Hook, "1", "x"), (Hook, "1", "y")], 0, 0, 1);
        check(&[("1", "a")], &[(Hook, "1", "b")], 0, 0, 1);
        check(&[("1", "!")], &[(Hook, "1", "b")], 0, 0, 1);
        check(&[], &[(Hook, "1", "b"), (Queue, "8", "c"), (Queue, "8", "c")], 0, 0, 2);
    }

    #[test]
    fn missing_count_covers_only_the_first_acknowledged_events() {
        let mut ledger = Ledger::default();
        for mark in ["1", "2", "3"] {
            record(&mut ledger, &put(mark, PutStatus::Acknowledged(mark.to_owned())));
        }
        ledger.delivered("hook", &arrival("1", "1"));
        assert_eq!([0, 1, 2, 3].map(|of_first| ledger.absent(of_first).count()), [0, 0, 1, 2]);
        assert_eq!((ledger.acknowledged(), ledger.absent(u64::MAX).count()), (3, 2));
    }
}
