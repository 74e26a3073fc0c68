//! Converts between openraft's RPC types and `bascule.peer.v1` messages, rejecting invalid ones.

use std::time::Duration;

use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest, VoteResponse,
};

use bascule_api::peer::v1 as peer;
use bascule_model::uid::GroupId;

use crate::encode::{self, EncodeError};
use crate::raft::{Entry, LogId, Types, Vote};

/// Converts a log id to its wire format.
pub(crate) fn log_id(id: &LogId) -> peer::LogId {
    peer::LogId { term: id.committed_leader_id().term, index: id.index() }
}

pub(crate) fn read_log_id(wire: peer::LogId) -> LogId {
    LogId::new_term_index(wire.term, wire.index)
}

/// Converts a vote to its wire format.
pub(crate) fn vote(vote: &Vote) -> peer::Vote {
    peer::Vote { term: vote.leader_id.term, node: vote.leader_id.voted_for, committed: vote.committed }
}

pub(crate) fn read_vote(wire: Option<peer::Vote>) -> Result<Vote, EncodeError> {
    let wire = wire.ok_or_else(|| missing("vote"))?;
    let of = if wire.committed { Vote::new_committed } else { Vote::new };
    Ok(of(wire.term, wire.node))
}

/// Converts an append request to its wire format.
pub(crate) fn append(group: GroupId, request: AppendEntriesRequest<Types>) -> peer::AppendRequest {
    peer::AppendRequest {
        group: group.0,
        vote: Some(vote(&request.vote)),
        previous: request.prev_log_id.as_ref().map(log_id),
        entries: request.entries.iter().map(entry).collect(),
        committed: request.leader_commit.as_ref().map(log_id),
    }
}

fn entry(entry: &Entry) -> peer::Entry {
    peer::Entry {
        id: Some(log_id(&entry.log_id)),
        payload: encode::payload(&entry.payload),
        clear: encode::is_clear(&entry.payload),
    }
}

/// Decodes an append request. Entries must follow the previous log id without gaps, or they would corrupt the log.
pub(crate) fn read_append(wire: peer::AppendRequest) -> Result<AppendEntriesRequest<Types>, EncodeError> {
    let previous = wire.previous.map(read_log_id);
    let first = previous.map_or(0, |previous| previous.index() + 1);
    let mut entries = Vec::with_capacity(wire.entries.len());
    for (due, entry) in (first..).zip(wire.entries) {
        let id = read_log_id(entry.id.ok_or_else(|| missing("log id"))?);
        if id.index() != due {
            let why = format!("got entry {}, expected entry {due}", id.index());
            return Err(EncodeError::Invalid { what: "append", why });
        }
        entries.push(Entry { log_id: id, payload: encode::read_payload(&entry.payload, entry.clear)? });
    }
    Ok(AppendEntriesRequest {
        vote: read_vote(wire.vote)?,
        prev_log_id: previous,
        entries,
        leader_commit: wire.committed.map(read_log_id),
    })
}

/// Converts an append result to its wire format.
pub(crate) fn appended(result: &AppendResult<Types>) -> peer::AppendAnswer {
    use peer::append_answer::Result as Answer;
    let answer = match result {
        Ok(last) => Answer::Matched(peer::Matched { last: last.as_ref().map(log_id) }),
        // Without the hint, the leader finds the end of the common log by a binary search.
        Err(AppendError::Conflict { log_id: at, hint: _ }) => Answer::Conflict(log_id(at)),
        Err(AppendError::HigherVote(higher)) => Answer::Higher(vote(higher)),
    };
    peer::AppendAnswer { result: Some(answer) }
}

pub(crate) fn read_appended(wire: peer::AppendAnswer) -> Result<AppendResult<Types>, EncodeError> {
    use peer::append_answer::Result as Answer;
    Ok(match wire.result.ok_or_else(|| missing("append response"))? {
        Answer::Matched(matched) => Ok(matched.last.map(read_log_id)),
        Answer::Conflict(at) => Err(AppendError::Conflict { log_id: read_log_id(at), hint: None }),
        Answer::Higher(higher) => Err(AppendError::HigherVote(read_vote(Some(higher))?)),
    })
}

/// Whether a request is a vote or a pre-vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VoteKind {
    Vote,
    PreVote,
}

pub(crate) fn campaign(group: GroupId, request: &VoteRequest<Types>, campaign: VoteKind) -> peer::VoteRequest {
    peer::VoteRequest {
        group: group.0,
        vote: Some(vote(&request.vote)),
        last: request.last_log_id.as_ref().map(log_id),
        transfer: request.leadership_transfer_from.is_some(),
        tentative: campaign == VoteKind::PreVote,
    }
}

/// Decodes a vote request for a voter whose own vote is `held`.
///
/// The message does not name the leader whose lease a transfer ends. That is the one leader of the term before the
/// candidate's, so a transfer that arrives late cannot end the lease of a later leader.
pub(crate) fn read_campaign(
    wire: peer::VoteRequest,
    held: Vote,
) -> Result<(VoteRequest<Types>, VoteKind), EncodeError> {
    let campaign = if wire.tentative { VoteKind::PreVote } else { VoteKind::Vote };
    let vote = read_vote(wire.vote)?;
    let follows_that_leader = held.committed && vote.leader_id.term.checked_sub(1) == Some(held.leader_id.term);
    let request = VoteRequest {
        vote,
        last_log_id: wire.last.map(read_log_id),
        leadership_transfer_from: (wire.transfer && follows_that_leader).then_some(held),
    };
    Ok((request, campaign))
}

pub(crate) fn voted(response: &VoteResponse<Types>, lease_left: Duration) -> peer::VoteAnswer {
    peer::VoteAnswer {
        vote: Some(vote(&response.vote)),
        granted: response.vote_granted,
        last: response.last_log_id.as_ref().map(log_id),
        lease_left_ms: lease_left.as_nanos().div_ceil(1_000_000) as u64,
    }
}

pub(crate) fn read_voted(wire: peer::VoteAnswer) -> Result<VoteResponse<Types>, EncodeError> {
    let vote = read_vote(wire.vote)?;
    Ok(VoteResponse { vote, vote_granted: wire.granted, last_log_id: wire.last.map(read_log_id) })
}

pub(crate) fn transfer(group: GroupId, request: &TransferLeaderRequest<Types>) -> peer::TransferRequest {
    peer::TransferRequest {
        group: group.0,
        from: Some(vote(request.from_leader())),
        to: *request.to_node_id(),
        last: request.last_log_id().map(log_id),
    }
}

pub(crate) fn read_transfer(wire: peer::TransferRequest) -> Result<TransferLeaderRequest<Types>, EncodeError> {
    Ok(TransferLeaderRequest::new(read_vote(wire.from)?, wire.to, wire.last.map(read_log_id)))
}

fn missing(what: &'static str) -> EncodeError {
    EncodeError::Invalid { what, why: "it is missing".to_owned() }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::raft::{Payload, Proposal};

    fn entries(indexes: &[u64]) -> Vec<Entry> {
        let entry = |index: &u64| Entry {
            log_id: LogId::new_term_index(2, *index),
            payload: Payload::Normal(Proposal::new(Bytes::from_static(b"\x01x"), index.is_multiple_of(2))),
        };
        indexes.iter().map(entry).collect()
    }

    fn request(previous: Option<u64>, indexes: &[u64]) -> AppendEntriesRequest<Types> {
        AppendEntriesRequest {
            vote: Vote::new_committed(3, 1),
            prev_log_id: previous.map(|index| LogId::new_term_index(2, index)),
            entries: entries(indexes),
            leader_commit: Some(LogId::new_term_index(2, 4)),
        }
    }

    #[test]
    fn appends_round_trip_and_gaps_are_rejected() {
        for (previous, indexes) in [(None, vec![0, 1, 2]), (Some(4), vec![5, 6]), (Some(4), vec![]), (None, vec![])] {
            let wire = append(GroupId(7), request(previous, &indexes));
            assert_eq!(wire.group, 7);
            let read = read_append(wire).unwrap();
            let sent = request(previous, &indexes);
            assert_eq!(
                (read.vote, read.prev_log_id, read.leader_commit),
                (sent.vote, sent.prev_log_id, sent.leader_commit)
            );
            assert_eq!(read.entries, sent.entries);
        }
        for (previous, indexes) in [(None, vec![1]), (Some(4), vec![6]), (Some(4), vec![5, 7]), (Some(4), vec![5, 5])] {
            let read = read_append(append(GroupId(7), request(previous, &indexes)));
            assert!(matches!(read, Err(EncodeError::Invalid { what: "append", .. })), "{previous:?} {indexes:?}");
        }
        let without_vote = peer::AppendRequest { vote: None, ..append(GroupId(7), request(None, &[0])) };
        assert!(read_append(without_vote).is_err());
    }

    #[test]
    fn answers_read_back() {
        let id = LogId::new_term_index(2, 9);
        for answer in [
            Ok(Some(id)),
            Ok(None),
            Err(AppendError::Conflict { log_id: id, hint: None }),
            Err(AppendError::HigherVote(Vote::new(4, 2))),
        ] {
            assert_eq!(read_appended(appended(&answer)).unwrap(), answer);
        }
        assert!(read_appended(peer::AppendAnswer::default()).is_err());
        let granted = VoteResponse::<Types> { vote: Vote::new(4, 2), vote_granted: true, last_log_id: Some(id) };
        let answer = voted(&granted, Duration::from_micros(1_001));
        assert_eq!((read_voted(answer).unwrap(), answer.lease_left_ms), (granted, 2));
        let handed = TransferLeaderRequest::<Types>::new(Vote::new_committed(3, 1), 2, Some(id));
        assert_eq!(read_transfer(transfer(GroupId(1), &handed)).unwrap(), handed);
    }

    #[test]
    fn transfer_ends_only_the_lease_of_the_term_before() {
        let leader = Vote::new_committed(3, 1);
        for (case, sent, held, read) in [
            ("the voter follows that leader", Some(leader), leader, Some(leader)),
            ("an ordinary election", None, leader, None),
            ("the voter follows a later leader", Some(leader), Vote::new_committed(4, 3), None),
            ("the voter follows an earlier leader", Some(leader), Vote::new_committed(2, 3), None),
            ("the voter knows no leader", Some(leader), Vote::new(3, 1), None),
        ] {
            let request = |from| VoteRequest::<Types> {
                vote: Vote::new(4, 2),
                last_log_id: Some(LogId::new_term_index(2, 9)),
                leadership_transfer_from: from,
            };
            for kind in [VoteKind::Vote, VoteKind::PreVote] {
                let wire = campaign(GroupId(1), &request(sent), kind);
                assert_eq!(read_campaign(wire, held).unwrap(), (request(read), kind), "{case}");
            }
        }
    }
}
