//! Forwarded messages keep their wire format, and unknown fields are rejected in both directions.

use std::future::ready;

use prost::Message;

use bascule_model::uid::{ControlIndex, Uid};
use bascule_statemachine::codec::{control, shard};
use bascule_statemachine::ports::query::LeaderQueryError;
use bascule_statemachine::ports::query::forwarded::QueryResponse;
use bascule_statemachine::shard::reply::Reply as ShardReply;

use super::*;
use crate::no_peers::NoPeers;

const PEER: NodeId = NodeId(2);
const SHARD: GroupId = GroupId(3);
const QUESTION: ForwardedQuery = ForwardedQuery::Hinted { queue: Uid(5) };
/// Field 1000 with the value 1.
const UNKNOWN_FIELD: &[u8] = &[0xc0, 0x3e, 1];

fn change() -> ControlChange {
    let kind = control::Kind::DeleteQueue(control::ByName { name: "q".to_owned() });
    let command = control::Command { kind: Some(kind), ..control::Command::default() };
    ControlChange { command, record: Bytes::new(), only_in_term: None }
}

fn proposal() -> ShardProposal {
    let command = shard::Command { kind: Some(shard::Kind::Checkpoint(shard::Checkpoint::default())) };
    ShardProposal { group: SHARD, only_in_term: Some(7), commands: vec![command], account: None }
}

fn append(payload: &Bytes, suffix: &[u8]) -> Bytes {
    [payload, suffix].concat().into()
}

fn record<T>(sent: &mut Vec<Vec<u8>>, request: &impl Message) -> std::future::Ready<Result<T, PeerError>> {
    sent.push(request.encode_to_vec());
    ready(Err(PeerError::Removed { peer: PEER }))
}

#[tokio::test]
async fn requests_keep_the_released_wire_format() {
    let mut sent = Vec::new();
    send_question(QUESTION, |request| record(&mut sent, &request)).await.unwrap_err();
    send_commands(proposal(), |request| record(&mut sent, &request)).await.unwrap_err();
    send_change(change(), |request| record(&mut sent, &request)).await.unwrap_err();
    assert_eq!(sent[0], [0x0a, 5, 1, 0x0a, 2, 0x08, 5]);
    assert_eq!(sent[1], [0x08, 3, 0x10, 7, 0x1a, 5, 1, 0x0a, 2, 0x12, 0]);
    assert_eq!(sent[2], [0x1a, 9, 1, 0x0a, 6, 0x92, 2, 3, 0x0a, 1, b'q']);
}

#[tokio::test]
async fn requests_with_unknown_fields_do_not_reach_the_leader() {
    for (suffix, valid) in [(&[][..], true), (UNKNOWN_FIELD, false)] {
        // `NoPeers` fails every call that reaches it with `Unreachable`.
        let propose = |request: ProposeRequest| {
            serve_proposal(&NoPeers, PEER, ProposeRequest { commands: append(&request.commands, suffix), ..request })
        };
        let control = send_change(change(), propose).await;
        let shard = send_commands(proposal(), propose).await;
        let ask = |request: AskRequest| {
            serve_question(&NoPeers, PEER, AskRequest { question: append(&request.question, suffix) })
        };
        let asked = send_question(QUESTION, ask).await;
        if valid {
            for error in [control.unwrap_err(), shard.unwrap_err(), asked.unwrap_err()] {
                assert!(matches!(error, PeerError::Unreachable { .. }), "{error}");
            }
        } else {
            assert_eq!(control, Ok(Err(ProposeError::NotLeading { group: GroupId::CONTROL, leader: None })));
            assert_eq!(shard, Ok(Err(ProposeError::NotLeading { group: SHARD, leader: None })));
            assert!(matches!(asked, Err(PeerError::Refused { .. })), "{asked:?}");
        }
    }
}

#[tokio::test]
async fn responses_with_unknown_fields_leave_the_outcome_unknown() {
    for (suffix, valid) in [(&[][..], true), (UNKNOWN_FIELD, false)] {
        let respond = |bytes: Bytes| {
            ready(Ok(ProposeAnswer { result: Some(propose_answer::Result::Replies(append(&bytes, suffix))) }))
        };
        let reply = control::Reply { index: 9, ..control::Reply::default() };
        let control = send_change(change(), |_| respond(codec::encode(&reply))).await.unwrap();
        let shard =
            send_commands(proposal(), |_| respond(forward::write_replies(&[ShardReply::Deposed]))).await.unwrap();
        let answer = append(&write_response(&Ok(QueryResponse::Groups(vec![SHARD]))), suffix);
        let asked = send_question(QUESTION, |_| ready(Ok(AskAnswer { answer }))).await.unwrap();
        if valid {
            assert_eq!(control.unwrap().index, ControlIndex(9));
            assert_eq!(shard, Ok(vec![ShardReply::Deposed]));
            assert_eq!(asked, Ok(QueryResponse::Groups(vec![SHARD])));
        } else {
            assert!(matches!(control, Err(ProposeError::Unknown { .. })), "{control:?}");
            assert!(matches!(shard, Err(ProposeError::Unknown { .. })), "{shard:?}");
            assert!(matches!(asked, Err(LeaderQueryError::Propose(ProposeError::Unknown { .. }))), "{asked:?}");
        }
    }
}
