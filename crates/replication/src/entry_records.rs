//! The audit records of one Raft entry. The leader encrypts them together, and every replica stores them after apply.
//!
//! Each record is preceded by three varints: the start and end of its call's commands in the entry, and its length.
//!
//! The records are encrypted apart from their commands. Otherwise every replica would encrypt each event a second time.
//! The state machines never see them.

use std::io;
use std::ops::Range;

use bytes::Bytes;

use bascule_model::fault::{Fault, Kind};
use bascule_model::uid::GroupId;
use bascule_ports::audit::{AppliedRecord, EntryAudit};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::ports::propose::ProposeError;
use bascule_statemachine::shard::reply::Reply as ShardReply;

/// Collects the records of the next entry.
#[derive(Default)]
pub(crate) struct EntryRecords(Vec<u8>);

impl EntryRecords {
    /// Adds the record of the call that proposed `commands`, unless it is empty.
    pub(crate) fn push(&mut self, commands: Range<usize>, record: &[u8]) {
        if record.is_empty() {
            return;
        }
        for number in [commands.start, commands.end, record.len()] {
            // A `Vec` grows as needed, so this cannot fail.
            let _ = prost::encode_length_delimiter(number, &mut self.0);
        }
        self.0.extend_from_slice(record);
    }

    /// Returns the encrypted records, or no bytes if there are none, and starts over.
    pub(crate) fn finish(&mut self, audit: &dyn EntryAudit, group: GroupId) -> Result<Bytes, ProposeError> {
        if self.0.is_empty() {
            return Ok(Bytes::new());
        }
        let encrypted = audit.encrypt(group, &self.0);
        self.0.clear();
        encrypted.map(Bytes::from).map_err(|error| {
            tracing::error!(%group, %error, "refused a change: cannot encrypt its audit record");
            // Nothing was written, so the caller may try another leader.
            ProposeError::NotLeading { group, leader: None }
        })
    }
}

/// Splits decrypted records. `refusal` returns why apply refused a range of commands.
pub(crate) fn read(
    mut plain: &[u8],
    refusal: impl Fn(Range<usize>) -> Option<Fault>,
) -> io::Result<Vec<AppliedRecord<'_>>> {
    let malformed = || io::Error::new(io::ErrorKind::InvalidData, "the audit records of an entry are malformed");
    let mut records = Vec::new();
    while !plain.is_empty() {
        let mut number = || prost::decode_length_delimiter(&mut plain).map_err(|_| malformed());
        let (start, end, length) = (number()?, number()?, number()?);
        let (bytes, rest) = plain.split_at_checked(length).ok_or_else(malformed)?;
        records.push(AppliedRecord { bytes, refusal: refusal(start..end) });
        plain = rest;
    }
    Ok(records)
}

/// Returns why a control command had no effect.
pub(crate) fn control_refusal(outcome: &Outcome) -> Option<Fault> {
    match outcome {
        Outcome::Done(_) => None,
        Outcome::Refused(fault) => Some(fault.clone()),
        Outcome::Dropped => Some(leader_changed()),
    }
}

/// Returns why a shard command had no effect. Shard groups know no names.
pub(crate) fn shard_refusal(reply: &ShardReply) -> Option<Fault> {
    match reply {
        ShardReply::Deposed => Some(leader_changed()),
        ShardReply::Refused(why) => Some(Fault::invalid("command", format!("{why:?}"), "")),
        ShardReply::TokenReused => Some(Fault::RequestReused { request_id: String::new() }),
        ShardReply::TokensFull => Some(Fault::Throttled { retry_after_ms: 0 }),
        ShardReply::NoQueue => Some(Fault::not_found(Kind::Queue, "")),
        _ => None,
    }
}

fn leader_changed() -> Fault {
    Fault::Unavailable { reason: "the leader changed".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_record_gets_the_outcome_of_its_own_commands() {
        let replies = [ShardReply::Expired(1), ShardReply::Deposed, ShardReply::Expired(1), ShardReply::NoQueue];
        let mut records = EntryRecords::default();
        for (commands, record) in [(0..1, "done"), (1..2, ""), (2..4, "refused"), (4..4, "no command")] {
            records.push(commands, record.as_bytes());
        }
        let found = read(&records.0, |commands| replies[commands].iter().find_map(shard_refusal)).unwrap();
        let expected = [("done", None), ("refused", Some(Fault::not_found(Kind::Queue, ""))), ("no command", None)];
        assert_eq!(found, expected.map(|(text, refusal)| AppliedRecord { bytes: text.as_bytes(), refusal }));
    }

    #[test]
    fn truncated_records_are_rejected() {
        let mut records = EntryRecords::default();
        records.push(200..201, &[7; 300]);
        for length in 1..records.0.len() {
            assert!(read(&records.0[..length], |_| None).is_err(), "{length} bytes");
        }
    }
}
