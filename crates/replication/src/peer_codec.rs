//! Encodes and decodes the proposals and queries that a node forwards to a leader. All other code works with the
//! decoded types.
//!
//! Each payload is a version byte followed by a message of `statemachine::codec`. It travels in a `bytes` field for two reasons: the
//! version byte is not valid protobuf, and generated code would silently drop unknown fields, which a leader must reject.

use bytes::Bytes;

use bascule_api::peer::v1::{AskAnswer, AskRequest, ProposeAnswer, ProposeRequest, propose_answer};
use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::codec;
use bascule_statemachine::codec::shard::Command;
use bascule_statemachine::codec::validate::InvalidMessage;
use bascule_statemachine::control::reply::Reply as ControlReply;
use bascule_statemachine::ports::propose::{ControlChange, ProposeError};
use bascule_statemachine::ports::query::forwarded::ForwardedQuery;
use bascule_statemachine::ports::query::wire::write_response;
use bascule_statemachine::shard::forward;

use crate::peers::{AskResult, ControlResult, PeerError, Peers, ShardProposal, ShardResult};

/// Sends a change of the control group through `call` and decodes the response.
///
/// # Errors
/// The error of `call`.
pub async fn send_change<F>(
    change: ControlChange,
    call: impl FnOnce(ProposeRequest) -> F,
) -> Result<ControlResult, PeerError>
where
    F: Future<Output = Result<ProposeAnswer, PeerError>>,
{
    let group = GroupId::CONTROL;
    let response = call(ProposeRequest { group: group.0, only_in_term: 0, commands: change.write() }).await?;
    Ok(decode_response(group, response, |bytes| Ok(ControlReply::from_wire(&codec::decode(bytes)?))))
}

/// Sends commands for a shard group through `call` and decodes the response.
///
/// # Errors
/// The error of `call`.
pub async fn send_commands<F>(
    proposal: ShardProposal,
    call: impl FnOnce(ProposeRequest) -> F,
) -> Result<ShardResult, PeerError>
where
    F: Future<Output = Result<ProposeAnswer, PeerError>>,
{
    let ShardProposal { group, only_in_term, commands, .. } = proposal;
    let count = commands.len() - usize::from(commands.last().is_some_and(Command::is_audit_record));
    let commands = forward::write_commands(commands);
    let response = call(ProposeRequest { group: group.0, only_in_term: only_in_term.unwrap_or(0), commands }).await?;
    Ok(decode_response(group, response, |bytes| forward::read_replies(bytes, count)))
}

/// Sends a query through `call` and decodes the response.
///
/// # Errors
/// The error of `call`.
pub async fn send_question<F>(query: ForwardedQuery, call: impl FnOnce(AskRequest) -> F) -> Result<AskResult, PeerError>
where
    F: Future<Output = Result<AskAnswer, PeerError>>,
{
    let response = call(AskRequest { question: query.write() }).await?;
    Ok(query.read_response(&response.answer))
}

/// If the response cannot be decoded, the outcome is unknown: the leader may have committed the proposal.
fn decode_response<T>(
    group: GroupId,
    response: ProposeAnswer,
    decode: impl FnOnce(&Bytes) -> Result<T, InvalidMessage>,
) -> Result<T, ProposeError> {
    let replies = match response.result {
        Some(propose_answer::Result::Replies(bytes)) => decode(&bytes),
        Some(propose_answer::Result::Error(bytes)) => return Err(ProposeError::read(group, &bytes)),
        None => Err(InvalidMessage::Missing { what: "a result" }),
    };
    replies.map_err(|error| ProposeError::undecodable(group, &error))
}

/// Decodes a proposal from `peer`, passes it to `local` and encodes the result. An invalid proposal never reaches `local`.
///
/// # Errors
/// The error of `local`.
pub async fn serve_proposal(
    local: &dyn Peers,
    peer: NodeId,
    request: ProposeRequest,
) -> Result<ProposeAnswer, PeerError> {
    let group = GroupId(request.group);
    let only_in_term = (request.only_in_term > 0).then_some(request.only_in_term);
    let reject = |error: InvalidMessage| {
        tracing::warn!(peer = peer.0, %group, why = %error, "rejected a proposal from a peer: cannot decode it");
        // Every build reads this as "nothing was written".
        ProposeError::NotLeading { group, leader: None }
    };
    let replies = if group == GroupId::CONTROL {
        match ControlChange::read(&request.commands) {
            Ok(change) => {
                let change = ControlChange { only_in_term: change.only_in_term.or(only_in_term), ..change };
                local.propose_control(peer, change).await?.map(|reply| codec::encode(&reply.to_wire()))
            }
            Err(error) => Err(reject(error)),
        }
    } else {
        match forward::read_commands(&request.commands) {
            Ok(commands) => {
                let proposal = ShardProposal { group, only_in_term, commands, account: None };
                local.propose_shard(peer, proposal).await?.map(|replies| forward::write_replies(&replies))
            }
            Err(error) => Err(reject(error)),
        }
    };
    let result = match replies {
        Ok(replies) => propose_answer::Result::Replies(replies),
        Err(error) => propose_answer::Result::Error(error.write()),
    };
    Ok(ProposeAnswer { result: Some(result) })
}

/// Decodes a query from `peer`, passes it to `local` and encodes the result.
///
/// # Errors
/// Fails with [`PeerError::Refused`] if the query is invalid, or with the error from `local`.
pub async fn serve_question(local: &dyn Peers, peer: NodeId, request: AskRequest) -> Result<AskAnswer, PeerError> {
    let query =
        ForwardedQuery::read(&request.question).map_err(|error| PeerError::Refused { peer, why: error.to_string() })?;
    Ok(AskAnswer { answer: write_response(&local.ask(peer, query).await?) })
}

#[cfg(test)]
mod tests;
