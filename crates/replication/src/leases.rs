//! Keeps a new leader from acting while an earlier one may still hold its lease.
//!
//! A lease lasts from the request that a majority last answered. Every later election has a voter from that majority. So
//! each voter says how long ago it heard from a leader, and the winner waits for the rest of the longest lease. After
//! an election timeout nothing is left of it.
//!
//! In: the requests of leaders, lost connections, and granted votes.
//! Out: from when this node may use its own lease; whether it has lost its leader.
//! Never: reads a clock.
//!
//! Until its lease ends, an old leader that is still running can answer queries, such as a queue's depth, from older
//! rows.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::limits::LEASE_LIMIT_MS;

/// What one replica knows about the leases of its group.
#[derive(Debug)]
pub(crate) struct Leases {
    length: Duration,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    heard_at: Instant,
    /// The highest term in which a leader was heard.
    heard_term: u64,
    is_leader_lost: bool,
    /// The term that a leader has offered to this node, after giving up its lease.
    offered_term: u64,
    own_from: Instant,
}

impl Leases {
    /// A node that starts has forgotten whose lease it confirmed, so it assumes that it has just heard a leader.
    pub(crate) const fn new(length: Duration, now: Instant) -> Self {
        let state = State { heard_at: now, heard_term: 0, is_leader_lost: false, offered_term: 0, own_from: now };
        Self { length, state: Mutex::new(state) }
    }

    /// Records a leader's request, before it is answered.
    pub(crate) fn heard(&self, term: u64, now: Instant) {
        let mut state = self.state.lock();
        (state.heard_at, state.heard_term, state.is_leader_lost) = (now, state.heard_term.max(term), false);
    }

    /// Records that the leader cannot be reached. Its next request undoes that.
    pub(crate) fn lose_leader(&self) {
        self.state.lock().is_leader_lost = true;
    }

    pub(crate) fn is_leader_lost(&self) -> bool {
        self.state.lock().is_leader_lost
    }

    /// Records that the leader of the term before has asked this node to take over.
    pub(crate) fn offered(&self, term: u64) {
        self.state.lock().offered_term = term;
    }

    /// What this voter tells the candidate of `term`. If that term has a leader already, it was elected without this vote.
    pub(crate) fn left_before(&self, term: u64, now: Instant) -> Duration {
        let state = self.state.lock();
        if state.heard_term >= term { Duration::ZERO } else { (state.heard_at + self.length).duration_since(now) }
    }

    /// Records a vote for this node in `term`, before it is counted.
    pub(crate) fn granted(&self, term: u64, voter_left: Duration, now: Instant) {
        let left = self.left_before(term, now).max(voter_left.min(Duration::from_millis(LEASE_LIMIT_MS)));
        let mut state = self.state.lock();
        if state.offered_term != term {
            state.own_from = state.own_from.max(now + left);
        }
    }

    /// The time from which no earlier leader holds a lease, if this node leads.
    pub(crate) fn own_from(&self) -> Instant {
        self.state.lock().own_from
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn a_winner_waits_for_the_longest_lease_that_a_voter_has_confirmed() {
        let start = Instant::now();
        for (what, heard_ms, offered_term, voters_left_ms, own_from_ms) in [
            ("after a timeout", Some(4_000), 0, [0, 0], 5_000),
            ("it has just heard the leader", Some(4_800), 0, [0, 100], 5_700),
            ("a voter has just heard the leader", None, 0, [850, 100], 5_850),
            ("a voter has a longer lease", None, 0, [0, 2_900], 7_900),
            ("a voter reports too much", None, 0, [0, u64::MAX], 5_000 + LEASE_LIMIT_MS),
            ("the leader has handed over", Some(4_999), 8, [900, 900], 0),
            ("a hand-over was in an earlier term", Some(4_999), 7, [0, 0], 5_899),
        ] {
            let leases = Leases::new(ms(900), start);
            heard_ms.into_iter().for_each(|at| leases.heard(7, start + ms(at)));
            leases.offered(offered_term);
            for left in voters_left_ms {
                leases.granted(8, ms(left), start + ms(5_000));
            }
            assert_eq!(leases.own_from(), start + ms(own_from_ms), "{what}");
        }
    }

    #[test]
    fn a_voter_reports_the_lease_before_its_start_but_not_the_candidates_own() {
        let start = Instant::now();
        let leases = Leases::new(ms(900), start);
        assert_eq!(leases.left_before(8, start + ms(100)), ms(800));
        leases.lose_leader();
        assert!(leases.is_leader_lost());
        leases.heard(8, start + ms(200));
        assert!(!leases.is_leader_lost());
        assert_eq!([8, 9].map(|term| leases.left_before(term, start + ms(300))), [ms(0), ms(800)]);
    }
}
