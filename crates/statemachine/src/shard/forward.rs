//! Encodes and decodes shard commands forwarded to a leader, and their replies.

use bytes::Bytes;

use crate::codec;
use crate::codec::shard::reply::Replies;
use crate::codec::shard::{Command, Commands};
use crate::codec::validate::{self, InvalidMessage};
use crate::limits::{COMMANDS_LIMIT_BYTES, COMMANDS_LIMIT_COUNT, RESPONSE_LIMIT_BYTES};
use crate::shard;
use crate::shard::reply::Reply;

/// Encodes `commands` in order.
#[must_use]
pub fn write_commands(commands: Vec<Command>) -> Bytes {
    codec::encode(&Commands { commands })
}

/// Decodes at most 1,024 commands and 2 MiB from [`write_commands`]. Rejects unknown commands, which would stop every
/// replica once committed.
///
/// # Errors
/// Fails if the message is invalid. None of its commands may then be proposed.
pub fn read_commands(bytes: &Bytes) -> Result<Vec<Command>, InvalidMessage> {
    let Commands { commands } =
        validate::read_list("forwarded commands", bytes, COMMANDS_LIMIT_BYTES, COMMANDS_LIMIT_COUNT)?;
    if commands.iter().any(|command| shard::validate::kind(command).is_none()) {
        return Err(InvalidMessage::NewerBuild);
    }
    Ok(commands)
}

/// Encodes the replies to a call's commands, in order.
#[must_use]
pub fn write_replies(replies: &[Reply]) -> Bytes {
    codec::encode(&Replies { replies: replies.iter().map(Reply::to_wire).collect() })
}

/// Decodes exactly `commands` replies from [`write_replies`].
///
/// # Errors
/// Fails if the message is invalid. The commands may still have been applied.
pub fn read_replies(bytes: &Bytes, commands: usize) -> Result<Vec<Reply>, InvalidMessage> {
    let Replies { replies } = validate::read_list("replies", bytes, RESPONSE_LIMIT_BYTES, commands)?;
    if replies.len() < commands {
        return Err(InvalidMessage::Missing { what: "replies to some commands" });
    }
    replies.into_iter().map(Reply::from_wire).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::codec::CodecError;
    use crate::codec::shard::{
        Append, Attach, Checkpoint, DeadLetter, Detach, DetachReason, Enqueue, Event, Expire, FinalStatus, Item, Kind,
        Measure, Outcome, ParkedDelivery, Receipt, Receive, Redrive, Settle, Settlement, Stamp, Token, Tombstone,
    };
    use crate::shard::reply::wire::tests::every;

    fn command(kind: Kind) -> Command {
        Command { kind: Some(kind) }
    }

    /// Every kind of command.
    pub(crate) fn commands() -> Vec<Command> {
        let id = || Bytes::from_static(&[7; 16]);
        let stamp = Some(Stamp { control_index: 5, rules: [3, 4].into(), ..Stamp::default() });
        let event = Event { event_id: id(), arrival_id: id(), bus: 2, stamp, frame: Bytes::from_static(&[9; 40]) };
        let token = Some(Token { bus: 2, mac: id(), content: id(), event_id: id(), kept_ms: 9, ..Token::default() });
        let (terminal, reason) = (FinalStatus::Cancelled as i32, "rule-gone".to_owned());
        let outcomes = vec![Outcome { sequence: 8, target: 12, terminal, reason }];
        let owed = vec![ParkedDelivery { sequence: 1, attempts: 2, due_ms: u64::MAX, fault: "TIMEOUT".to_owned() }];
        let why = DetachReason::Slow as i32;
        let receipt = Some(Receipt { queue: 5, sequence: 1, target: 12, received: 1 });
        let settlements = vec![Settlement { receipt, visible_in_ms: Some(0), unseen: true, accepts_older: false }];
        let redrive = Some(Redrive { queue: 6, after: 3, source: "arn".to_owned(), keeps_count: true });
        let kinds = [
            Kind::Append(Append { events: vec![event], token, origin: None, guards: None, defers_index: false }),
            Kind::Checkpoint(Checkpoint { watermark: 1, outcomes }),
            Kind::Detach(Detach { target: 12, rule: 4, pending: owed, followed: 1, lane: true, why, created_at: 5 }),
            Kind::Attach(Attach { target: 12 }),
            Kind::DeadLetter(DeadLetter { sequence: 1, target: 12, ..DeadLetter::default() }),
            Kind::Enqueue(Enqueue {
                sequence: 1,
                target: 12,
                queue: 5,
                delay_s: 0,
                frame: Bytes::from_static(&[1; 9]),
            }),
            Kind::Receive(Receive { queue: 5, limit: 10, visibility_ms: 30_000, redrive, fifo: None, wait_ms: 0 }),
            Kind::Settle(Settle { settlements }),
            Kind::Tombstone(Tombstone { uid: 5 }),
            Kind::Expire(Expire { uid: 5, kept_ms: 0, items: vec![Item { sequence: 1, target: 12 }] }),
            Kind::Measure(Measure { queue: 5 }),
        ];
        kinds.map(command).to_vec()
    }

    #[test]
    fn commands_read_back() {
        for commands in
            [Vec::new(), commands(), vec![command(Kind::Attach(Attach { target: 1 })); COMMANDS_LIMIT_COUNT]]
        {
            assert_eq!(read_commands(&write_commands(commands.clone())), Ok(commands));
        }
    }

    #[test]
    fn invalid_forwarded_commands_are_rejected() {
        let check = |commands: Vec<Command>, expected_text: &str| {
            assert_eq!(read_commands(&write_commands(commands)).unwrap_err().to_string(), expected_text);
        };
        let later = "the command requires a newer build";
        let outcome = |terminal| {
            let outcomes = vec![Outcome { sequence: 1, target: 1, terminal, reason: String::new() }];
            command(Kind::Checkpoint(Checkpoint { watermark: 1, outcomes }))
        };
        check(vec![Command::default()], later);
        check(vec![outcome(1), outcome(6)], later);
        check(vec![outcome(0)], later);
        check(vec![command(Kind::Detach(Detach { target: 1, rule: 1, why: 9, ..Detach::default() }))], later);
        let attach = command(Kind::Attach(Attach { target: 1 }));
        check(vec![attach; COMMANDS_LIMIT_COUNT + 1], "too many forwarded commands: 1025 (the limit is 1024)");
        // Each command takes two bytes, so only the count limit is exceeded.
        check(vec![Command::default(); 5_000], "too many forwarded commands: 1025 (the limit is 1024)");
        let frame = Bytes::from(vec![0; COMMANDS_LIMIT_BYTES]);
        let large = command(Kind::Enqueue(Enqueue { frame, ..Enqueue::default() }));
        check(vec![large], "too many bytes in a message: 2097168 (the limit is 2097152)");
        let newer = Bytes::from_static(&[1, 0x0a, 2, 0x5a, 0]);
        assert_eq!(read_commands(&newer), Err(CodecError::NotCanonical.into()), "kind 11 is a later build's");
    }

    #[test]
    fn reply_count_must_match_command_count() {
        let (replies, count) = (every(), every().len());
        let bytes = write_replies(&replies);
        assert_eq!(read_replies(&bytes, count), Ok(replies));
        assert_eq!(read_replies(&write_replies(&[]), 0), Ok(Vec::new()));
        let many = InvalidMessage::TooMany { what: "replies", count: count as u64, limit: count as u64 - 1 };
        assert_eq!(read_replies(&bytes, count - 1), Err(many));
        let few = InvalidMessage::Missing { what: "replies to some commands" };
        assert_eq!(read_replies(&bytes, count + 1), Err(few.clone()));
        assert_eq!(read_replies(&write_replies(&[]), 1), Err(few));
        assert_eq!(read_replies(&Bytes::new(), 0), Err(CodecError::Empty.into()));
    }
}
