//! Detects whether this node has lost log entries or a vote after acknowledging them. If it has, it must not vote.

use std::collections::BTreeMap;

use bascule_api::peer::v1::{GreetAnswer, GroupState, Matching};
use bascule_model::uid::{GroupId, NodeId};

use crate::limits::BEHIND_LIMIT_TIMES;

/// A leader's report of what this node has acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AckClaim {
    pub(super) group: GroupId,
    pub(super) leader: NodeId,
    /// The leader's term.
    pub(super) leads_in: u64,
    pub(super) acknowledged: ReplicaPosition,
}

/// A local log or vote that is behind what this node acknowledged to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LogLoss {
    pub(super) claim: AckClaim,
    pub(super) there: ReplicaPosition,
}

/// A replica's term and last log index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ReplicaPosition {
    /// The highest term in which the replica voted or followed a leader.
    pub(super) term: u64,
    /// The last entry of its log.
    pub(super) index: u64,
}

impl AckClaim {
    /// Compares the claim with the local state and returns the loss, if any.
    pub(super) fn check_against(self, ours: &[GroupState]) -> Option<LogLoss> {
        let ours = ours.iter().find(|state| state.group == self.group.0)?;
        let there = ReplicaPosition { term: ours.term, index: ours.last };
        // Ignore a leader from an older term: a later leader may legitimately have truncated those entries.
        let leads = self.leads_in >= there.term;
        let less = there.index < self.acknowledged.index || there.term < self.acknowledged.term;
        (less && leads).then_some(LogLoss { claim: self, there })
    }
}

/// Returns the acknowledgments in a leader's response that the local logs lack.
pub(super) fn unmet_claims(peer: NodeId, answer: &GreetAnswer, ours: &[GroupState]) -> Vec<AckClaim> {
    let claim = |known: &Matching| {
        let leads = |state: &&GroupState| state.group == known.group && state.leader == peer.0;
        let claim = AckClaim {
            group: GroupId(known.group),
            leader: peer,
            leads_in: answer.groups.iter().find(leads)?.term,
            acknowledged: ReplicaPosition { term: known.term, index: known.index },
        };
        claim.check_against(ours).map(|behind| behind.claim)
    };
    answer.matching.iter().filter_map(claim).collect()
}

/// Formats the error message for a lost log entry or vote.
pub(super) fn loss_message(LogLoss { claim: AckClaim { group, leader, acknowledged, .. }, there }: LogLoss) -> String {
    format!(
        "this node has lost log entries or a vote that it had acknowledged, so it must not vote under this id \
         again: {group} ends at entry {} in term {} here, but its leader, node {}, saw entry {} in term {}. \
         If you restored an older copy of the data folder, restore the newest one. Otherwise run `bascule \
         cluster replace` against another node, then join again with an empty folder",
        there.index, there.term, leader.0, acknowledged.index, acknowledged.term
    )
}

/// Logs that appear to have lost entries. Only the local log can clear a suspicion, even if the reporting leader goes
/// away. Raft RPCs are blocked while any suspicion remains.
#[derive(Default)]
pub(super) struct SuspectedLosses(BTreeMap<(GroupId, NodeId), SuspectedLoss>);

pub(super) struct SuspectedLoss {
    claim: AckClaim,
    there: Option<ReplicaPosition>,
    /// Number of consecutive checks that found the log unchanged.
    times: u32,
}

impl SuspectedLosses {
    /// Records the leaders' current claims. Earlier claims are kept, because a restarted or re-elected leader forgets
    /// past acknowledgments.
    pub(super) fn record(&mut self, behind: &[AckClaim]) {
        for claim in behind {
            let suspicion = self.0.entry((claim.group, claim.leader));
            suspicion.or_insert(SuspectedLoss { claim: *claim, there: None, times: 0 }).claim = *claim;
        }
    }

    /// Clears suspicions where the log has the entries after all, or follows a later leader that truncated them.
    pub(super) fn clear_refuted(&mut self, ours: &[GroupState]) {
        self.0.retain(|_, suspicion| suspicion.claim.check_against(ours).is_some());
    }

    /// Returns the first confirmed loss: entries are missing and the log has not grown over several checks. One check
    /// is not enough, because the local state can lag briefly.
    pub(super) fn confirm(&mut self, ours: &[GroupState]) -> Option<LogLoss> {
        self.clear_refuted(ours);
        for suspicion in self.0.values_mut() {
            let behind = suspicion.claim.check_against(ours)?;
            suspicion.times = if suspicion.there == Some(behind.there) { suspicion.times + 1 } else { 1 };
            suspicion.there = Some(behind.there);
            if suspicion.times >= BEHIND_LIMIT_TIMES {
                return Some(behind);
            }
        }
        None
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A claim by leader node 2 in term 3 that entries up to 9 were acknowledged.
    fn claim(group: u32) -> AckClaim {
        let acknowledged = ReplicaPosition { term: 3, index: 9 };
        AckClaim { group: GroupId(group), leader: NodeId(2), leads_in: 3, acknowledged }
    }

    #[test]
    fn log_loss_is_suspected_before_it_is_confirmed() {
        let ours = |last| [1, 2].map(|group| GroupState { group, term: 3, last, ..GroupState::default() });
        // Each round has the leader's claims, the last local index, and whether a loss should be suspected or
        // confirmed.
        let check = |rounds: &[(&[u32], u64)], expected: &str| {
            let mut suspected = SuspectedLosses::default();
            let weighed = rounds.iter().map(|(says, last)| {
                let claims: Vec<AckClaim> = says.iter().map(|group| claim(*group)).collect();
                suspected.record(&claims);
                suspected.confirm(&ours(*last))
            });
            let certain = weighed.fold(None, |found, now| found.or(now)).is_some();
            let found = if certain { "certain" } else { ["in doubt", "well"][usize::from(suspected.is_empty())] };
            assert_eq!(found, expected, "{rounds:?}");
        };
        check(&[(&[1], 5)], "in doubt");
        check(&[(&[1], 5), (&[1], 5), (&[1], 5)], "certain");
        // A claim still counts after the leader hangs or restarts.
        check(&[(&[1], 5), (&[], 5)], "in doubt");
        check(&[(&[1], 5), (&[], 5), (&[], 5)], "certain");
        check(&[(&[1], 5), (&[1], 5), (&[1], 6)], "in doubt");
        check(&[(&[1], 5), (&[], 9)], "well");
        check(&[(&[1], 5), (&[], 9), (&[1], 5), (&[], 5)], "in doubt");
        check(&[(&[2], 5), (&[1], 5), (&[], 5)], "certain");
    }

    #[test]
    fn only_a_current_leader_can_report_a_lost_log_or_vote() {
        // Each case has the response (leads, term), the acknowledgment (term, index), the local state (term, last
        // index), and whether data was lost.
        let check = |(leads, term), (followed, index), (own_term, last), expected: bool| {
            let state = |term, last, leads| GroupState {
                group: 1,
                term,
                last,
                leader: if leads { 2 } else { 3 },
                ..GroupState::default()
            };
            let answer = GreetAnswer {
                groups: vec![state(term, 99, leads)],
                matching: vec![Matching { group: 1, index, term: followed }],
                ..GreetAnswer::default()
            };
            let found = unmet_claims(NodeId(2), &answer, &[state(own_term, last, false)]);
            assert_eq!(!found.is_empty(), expected, "{term} {followed} {index} {own_term} {last}: {found:?}");
        };
        check((true, 5), (5, 9), (5, 9), false);
        check((true, 5), (5, 9), (5, 8), true);
        check((true, 5), (5, 9), (4, 9), true);
        check((true, 5), (0, 9), (4, 9), false);
        check((true, 5), (0, 0), (0, 0), false);
        check((true, 5), (5, 9), (6, 8), false);
        check((false, 5), (5, 9), (5, 8), false);
        check((true, 5), (5, 9), (5, 12), false);
    }
}
