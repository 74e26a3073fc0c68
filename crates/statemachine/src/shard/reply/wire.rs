//! Converts shard replies to and from their wire format.

use bytes::Bytes;

use bascule_model::uid::Sequence;

use crate::codec::Blank;
use crate::codec::shard::reply as message;
use crate::codec::shard::{MessageRow, Receipt, StoreResults};
use crate::codec::validate::{self, InvalidMessage};
use crate::limits::{RECEIVE_LIMIT_ROWS, SETTLE_LIMIT_ROWS, TRANSFER_LIMIT_EVENTS};
use crate::shard::reply::{LeasedMessage, Reply, SettleResult, ShardRejection, StoredIn, TransferResult};
use crate::shard::stored::StoredMessage;

impl Reply {
    /// Converts the reply to its wire format.
    #[must_use]
    pub fn to_wire(&self) -> message::Reply {
        use message::Kind;
        let kind = match self {
            Self::Deposed => Kind::Deposed(Blank {}),
            Self::Refused(refusal) => Kind::Refused(refusal_to_wire(*refusal) as i32),
            Self::Appended(sequences) => {
                let sequences = sequences.iter().map(|sequence| sequence.0).collect();
                Kind::Appended(message::Appended { sequences })
            }
            Self::Repeated(id) => Kind::Repeated(Bytes::copy_from_slice(id)),
            Self::TokenReused => Kind::TokenReused(Blank {}),
            Self::TokensFull => Kind::TokensFull(Blank {}),
            Self::Moved => Kind::Moved(Blank {}),
            Self::Checkpointed { watermark, ended } => {
                Kind::Checkpointed(message::Checkpointed { watermark: watermark.0, ended: *ended })
            }
            Self::Detached { taken, refs, reached, more } => {
                Kind::Detached(message::Detached { taken: *taken, refs: *refs, reached: reached.0, more: *more })
            }
            Self::Attached(detached) => Kind::Attached(*detached),
            Self::Stored(location) => {
                Kind::Placed(message::StoredInMessage { place: Some(location_to_wire(*location)) })
            }
            Self::Received(received) => {
                let messages = received.iter().map(received_to_wire).collect();
                Kind::Received(message::ReceivedMessages { messages })
            }
            Self::NoQueue => Kind::NoQueue(Blank {}),
            Self::Settled(settled) => {
                let settled = settled.iter().map(|settled| settled_to_wire(*settled) as i32).collect();
                Kind::Settled(message::Settlements { settled })
            }
            Self::TombstoneAdded { rows, more } => {
                Kind::TombstoneAdded(message::TombstoneResult { rows: *rows, more: *more })
            }
            Self::Expired(count) => Kind::Expired(*count),
            Self::Results(results) => Kind::Results(StoreResults { results: results.clone() }),
            Self::Noted => Kind::Noted(Blank {}),
            Self::Measured { more } => Kind::Measured(*more),
            Self::Replay(progress) => Kind::Replay((**progress).clone()),
            Self::Transferred(results) => {
                let results = results.iter().map(|result| transferred_to_wire(*result) as i32).collect();
                Kind::Transferred(message::TransferResults { results })
            }
        };
        message::Reply { kind: Some(kind) }
    }

    /// Converts from the wire format, rejecting missing or unknown values.
    ///
    /// # Errors
    /// Fails if the message is not a valid reply.
    pub fn from_wire(message: message::Reply) -> Result<Self, InvalidMessage> {
        use message::Kind;
        Ok(match validate::required("the reply to a command", message.kind)? {
            Kind::Deposed(Blank {}) => Self::Deposed,
            Kind::Refused(number) => Self::Refused(refusal_from_wire(number)?),
            Kind::Appended(appended) => Self::Appended(appended.sequences.into_iter().map(Sequence).collect()),
            Kind::Repeated(id) => Self::Repeated(validate::bytes16("the id of the repeated event", &id)?),
            Kind::TokenReused(Blank {}) => Self::TokenReused,
            Kind::TokensFull(Blank {}) => Self::TokensFull,
            Kind::Moved(Blank {}) => Self::Moved,
            Kind::Checkpointed(message::Checkpointed { watermark, ended }) => {
                Self::Checkpointed { watermark: Sequence(watermark), ended }
            }
            Kind::Detached(message::Detached { taken, refs, reached, more }) => {
                Self::Detached { taken, refs, reached: Sequence(reached), more }
            }
            Kind::Attached(detached) => Self::Attached(detached),
            Kind::Placed(placed) => Self::Stored(location_from_wire(placed)?),
            Kind::Received(received) => {
                validate::check_limit("received messages", received.messages.len() as u64, RECEIVE_LIMIT_ROWS as u64)?;
                Self::Received(received.messages.into_iter().map(received_from_wire).collect::<Result<_, _>>()?)
            }
            Kind::NoQueue(Blank {}) => Self::NoQueue,
            Kind::Settled(settled) => {
                validate::check_limit("settled receipts", settled.settled.len() as u64, SETTLE_LIMIT_ROWS as u64)?;
                Self::Settled(settled.settled.into_iter().map(settled_from_wire).collect::<Result<_, _>>()?)
            }
            Kind::TombstoneAdded(message::TombstoneResult { rows, more }) => Self::TombstoneAdded { rows, more },
            Kind::Expired(count) => Self::Expired(count),
            Kind::Noted(_) => Self::Noted,
            Kind::Results(list) => Self::Results(list.results),
            Kind::Measured(more) => Self::Measured { more },
            Kind::Replay(progress) => Self::Replay(Box::new(progress)),
            Kind::Transferred(message::TransferResults { results }) => {
                validate::check_limit("transferred events", results.len() as u64, TRANSFER_LIMIT_EVENTS as u64)?;
                Self::Transferred(results.into_iter().map(transferred_from_wire).collect::<Result<_, _>>()?)
            }
        })
    }
}

/// Checks that a message row has all the fields that identify its frame.
pub(crate) fn check_complete(row: MessageRow) -> Result<MessageRow, InvalidMessage> {
    validate::bytes16("the event id of a message", &row.event_id)?;
    validate::bytes16("the delivery id of a message", &row.delivery_id)?;
    validate::bytes16("the stamp hash of a message", &row.stamp_hash)?;
    validate::uid("the bus of a message", row.bus)?;
    Ok(row)
}

fn received_to_wire(received: &LeasedMessage) -> message::ReceivedMessage {
    message::ReceivedMessage { receipt: Some(received.receipt), row: Some(received.message.0.clone()) }
}

fn received_from_wire(message: message::ReceivedMessage) -> Result<LeasedMessage, InvalidMessage> {
    let receipt: Receipt = validate::required("the receipt of a message", message.receipt)?;
    validate::uid("the queue of a receipt", receipt.queue)?;
    validate::nonzero("the sequence of a receipt", receipt.sequence)?;
    validate::uid("the target of a receipt", receipt.target)?;
    validate::nonzero("the count of a receipt", u64::from(receipt.received))?;
    Ok(LeasedMessage {
        receipt,
        message: StoredMessage(check_complete(validate::required("the row of a message", message.row)?)?),
    })
}

const fn refusal_to_wire(refusal: ShardRejection) -> message::RejectionCode {
    match refusal {
        ShardRejection::Incomplete => message::RejectionCode::Incomplete,
        ShardRejection::Unsorted => message::RejectionCode::Unsorted,
        ShardRejection::TooMany => message::RejectionCode::TooMany,
        ShardRejection::NoUid => message::RejectionCode::NoUid,
    }
}

fn refusal_from_wire(number: i32) -> Result<ShardRejection, InvalidMessage> {
    match message::RejectionCode::try_from(number) {
        Ok(message::RejectionCode::Incomplete) => Ok(ShardRejection::Incomplete),
        Ok(message::RejectionCode::Unsorted) => Ok(ShardRejection::Unsorted),
        Ok(message::RejectionCode::TooMany) => Ok(ShardRejection::TooMany),
        Ok(message::RejectionCode::NoUid) => Ok(ShardRejection::NoUid),
        Ok(message::RejectionCode::Unspecified) | Err(_) => {
            Err(InvalidMessage::Unknown { what: "the refusal", number: i64::from(number) })
        }
    }
}

const fn location_to_wire(location: StoredIn) -> message::StoredInKind {
    match location {
        StoredIn::Queue(queue) => message::StoredInKind::Queue(queue.0),
        StoredIn::Bus(bus) => message::StoredInKind::Bus(bus.0),
        StoredIn::Full(bus) => message::StoredInKind::Full(bus.0),
        StoredIn::Gone => message::StoredInKind::Gone(Blank {}),
        StoredIn::Ended => message::StoredInKind::Ended(Blank {}),
    }
}

fn location_from_wire(placed: message::StoredInMessage) -> Result<StoredIn, InvalidMessage> {
    Ok(match validate::required("the location of a delivery", placed.place)? {
        message::StoredInKind::Queue(queue) => StoredIn::Queue(validate::uid("the queue of a delivery", queue)?),
        message::StoredInKind::Bus(bus) => StoredIn::Bus(validate::uid("the bus of a delivery", bus)?),
        message::StoredInKind::Full(bus) => StoredIn::Full(validate::uid("the full bus of a delivery", bus)?),
        message::StoredInKind::Gone(Blank {}) => StoredIn::Gone,
        message::StoredInKind::Ended(Blank {}) => StoredIn::Ended,
    })
}

const fn settled_to_wire(settled: SettleResult) -> message::SettleResultCode {
    match settled {
        SettleResult::Deleted => message::SettleResultCode::Deleted,
        SettleResult::Moved => message::SettleResultCode::Moved,
        SettleResult::Stale => message::SettleResultCode::Stale,
        SettleResult::Gone => message::SettleResultCode::Gone,
    }
}

fn settled_from_wire(number: i32) -> Result<SettleResult, InvalidMessage> {
    match message::SettleResultCode::try_from(number) {
        Ok(message::SettleResultCode::Deleted) => Ok(SettleResult::Deleted),
        Ok(message::SettleResultCode::Moved) => Ok(SettleResult::Moved),
        Ok(message::SettleResultCode::Stale) => Ok(SettleResult::Stale),
        Ok(message::SettleResultCode::Gone) => Ok(SettleResult::Gone),
        Ok(message::SettleResultCode::Unspecified) | Err(_) => {
            Err(InvalidMessage::Unknown { what: "the result of a settlement", number: i64::from(number) })
        }
    }
}

const fn transferred_to_wire(result: TransferResult) -> message::TransferResultCode {
    match result {
        TransferResult::Stored => message::TransferResultCode::Stored,
        TransferResult::Repeated => message::TransferResultCode::Repeated,
        TransferResult::BelowFloor => message::TransferResultCode::BelowFloor,
        TransferResult::NoRoom => message::TransferResultCode::NoRoom,
        TransferResult::TokenReused => message::TransferResultCode::TokenReused,
        TransferResult::Moved => message::TransferResultCode::Moved,
        TransferResult::TokensFull => message::TransferResultCode::TokensFull,
    }
}

fn transferred_from_wire(number: i32) -> Result<TransferResult, InvalidMessage> {
    match message::TransferResultCode::try_from(number) {
        Ok(message::TransferResultCode::Stored) => Ok(TransferResult::Stored),
        Ok(message::TransferResultCode::Repeated) => Ok(TransferResult::Repeated),
        Ok(message::TransferResultCode::BelowFloor) => Ok(TransferResult::BelowFloor),
        Ok(message::TransferResultCode::NoRoom) => Ok(TransferResult::NoRoom),
        Ok(message::TransferResultCode::TokenReused) => Ok(TransferResult::TokenReused),
        Ok(message::TransferResultCode::Moved) => Ok(TransferResult::Moved),
        Ok(message::TransferResultCode::TokensFull) => Ok(TransferResult::TokensFull),
        Ok(message::TransferResultCode::Unspecified) | Err(_) => {
            Err(InvalidMessage::Unknown { what: "the result of a transferred event", number: i64::from(number) })
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use bascule_model::uid::Uid;

    use super::*;
    use crate::codec;
    use crate::codec::shard::{Attribute, KIND_BODY};

    /// Returns a message with all fields set and maximal numbers.
    pub(crate) fn row() -> MessageRow {
        let attribute = Attribute { name: "ERROR_CODE".to_owned(), value: "ß".to_owned() };
        MessageRow {
            event_id: Bytes::from_static(&[1; 16]),
            delivery_id: Bytes::from_static(&[0; 16]),
            bus: u64::MAX,
            stamp_hash: Bytes::from_static(&[3; 16]),
            frame: Bytes::from(vec![4; 300]),
            body: None,
            enqueued_ms: u64::MAX,
            due_ms: u64::MAX,
            received: u32::MAX,
            attributes: vec![attribute, Attribute::default()],
            kind: KIND_BODY,
            first_received_ms: u64::MAX,
            received_before: u32::MAX,
            fifo: None,
            last_error: "ß".to_owned(),
        }
    }

    /// Returns a message with only the required fields.
    pub(crate) fn bare_row() -> MessageRow {
        let id = || Bytes::from_static(&[0; 16]);
        MessageRow { event_id: id(), delivery_id: id(), stamp_hash: id(), bus: 1, ..MessageRow::default() }
    }

    fn received(receipt: [u64; 3], count: u32, row: MessageRow) -> LeasedMessage {
        let [queue, sequence, target] = receipt;
        LeasedMessage { receipt: Receipt { queue, sequence, target, received: count }, message: StoredMessage(row) }
    }

    /// Returns every variant, with minimal and maximal values.
    pub(crate) fn every() -> Vec<Reply> {
        let most = Sequence(u64::MAX);
        let detached = |taken, reached, more| Reply::Detached { taken, refs: taken, reached, more };
        let messages = vec![received([u64::MAX; 3], u32::MAX, row()), received([1, 2, 3], 4, bare_row())];
        let mut replies = vec![
            Reply::Deposed,
            Reply::Appended(Vec::new()),
            Reply::Appended(vec![Sequence(0), Sequence(1), most]),
            Reply::Repeated([0; 16]),
            Reply::Repeated([0xff; 16]),
            Reply::TokenReused,
            Reply::TokensFull,
            Reply::Moved,
            Reply::Checkpointed { watermark: Sequence(0), ended: 0 },
            Reply::Checkpointed { watermark: most, ended: u32::MAX },
            detached(0, Sequence(0), false),
            detached(u32::MAX, most, true),
            Reply::Attached(false),
            Reply::Attached(true),
            Reply::Received(Vec::new()),
            Reply::Received(messages),
            Reply::Received(vec![received([1, 2, 3], 4, bare_row()); RECEIVE_LIMIT_ROWS]),
            Reply::NoQueue,
            Reply::Settled(Vec::new()),
            Reply::Settled(vec![SettleResult::Deleted, SettleResult::Moved, SettleResult::Stale, SettleResult::Gone]),
            Reply::Settled(vec![SettleResult::Deleted; SETTLE_LIMIT_ROWS]),
            Reply::TombstoneAdded { rows: 0, more: false },
            Reply::TombstoneAdded { rows: u32::MAX, more: true },
            Reply::Expired(0),
            Reply::Expired(u32::MAX),
            Reply::Noted,
            Reply::Results(vec![Default::default()]),
            Reply::Measured { more: false },
            Reply::Measured { more: true },
            Reply::Replay(Box::default()),
            Reply::Transferred(vec![TransferResult::Stored, TransferResult::Repeated, TransferResult::BelowFloor]),
            Reply::Transferred(vec![TransferResult::NoRoom, TransferResult::TokenReused, TransferResult::TokensFull]),
        ];
        let refusals =
            [ShardRejection::Incomplete, ShardRejection::Unsorted, ShardRejection::TooMany, ShardRejection::NoUid];
        replies.extend(refusals.map(Reply::Refused));
        let places = [
            StoredIn::Queue(Uid(1)),
            StoredIn::Bus(Uid(u64::MAX)),
            StoredIn::Full(Uid(2)),
            StoredIn::Gone,
            StoredIn::Ended,
        ];
        replies.extend(places.map(Reply::Stored));
        replies
    }

    #[test]
    fn replies_read_back() {
        for reply in every() {
            let bytes = codec::encode(&reply.to_wire());
            assert_eq!(Reply::from_wire(codec::decode_foreign(&bytes).unwrap()), Ok(reply));
        }
        // Field numbers above 15 take two bytes.
        let number = |bytes: &[u8]| {
            let low = u32::from(bytes[1] & 0x7f);
            (if bytes[1] < 0x80 { low } else { low | u32::from(bytes[2]) << 7 }) >> 3
        };
        let numbers: std::collections::BTreeSet<_> =
            every().iter().map(|reply| number(&codec::encode(&reply.to_wire()))).collect();
        assert_eq!(
            numbers,
            (1..=15).chain([20, 30, 50, 51, 52, 53]).collect(),
            "each variant has a row and a number of its own"
        );
    }

    #[test]
    fn invalid_replies_are_rejected() {
        use message::Kind;
        let check = |kind: Option<Kind>, expected_text: &str| {
            let error = Reply::from_wire(message::Reply { kind: kind.clone() }).unwrap_err();
            assert_eq!(error.to_string(), expected_text, "{kind:?}");
        };
        let received = |receipt: Option<Receipt>, row: Option<MessageRow>| {
            let messages = vec![message::ReceivedMessage { receipt, row }];
            Some(Kind::Received(message::ReceivedMessages { messages }))
        };
        let sound = Receipt { queue: 1, sequence: 2, target: 3, received: 4 };
        let receipt = Some(sound);
        let placed = |location| Some(Kind::Placed(message::StoredInMessage { place: location }));
        let settled = |settled| Some(Kind::Settled(message::Settlements { settled }));
        let other = |change: fn(&mut MessageRow)| {
            let mut row = bare_row();
            change(&mut row);
            Some(row)
        };
        check(None, "the message is missing the reply to a command");
        check(Some(Kind::Refused(0)), "the refusal `0` is unknown to this build");
        check(Some(Kind::Refused(5)), "the refusal `5` is unknown to this build");
        check(Some(Kind::Refused(-1)), "the refusal `-1` is unknown to this build");
        check(Some(Kind::Repeated(Bytes::new())), "the id of the repeated event has `0` bytes instead of `16`");
        check(
            Some(Kind::Repeated(Bytes::from_static(&[1; 17]))),
            "the id of the repeated event has `17` bytes instead of `16`",
        );
        check(placed(None), "the message is missing the location of a delivery");
        check(placed(Some(message::StoredInKind::Queue(0))), "the message is missing the queue of a delivery");
        check(placed(Some(message::StoredInKind::Bus(0))), "the message is missing the bus of a delivery");
        check(placed(Some(message::StoredInKind::Full(0))), "the message is missing the full bus of a delivery");
        check(settled(vec![1, 0]), "the result of a settlement `0` is unknown to this build");
        check(settled(vec![5]), "the result of a settlement `5` is unknown to this build");
        check(settled(vec![1; SETTLE_LIMIT_ROWS + 1]), "too many settled receipts: 1025 (the limit is 1024)");
        check(received(None, other(|_| {})), "the message is missing the receipt of a message");
        check(received(receipt, None), "the message is missing the row of a message");
        let lacks = |change: fn(&mut Receipt)| {
            let mut receipt = sound;
            change(&mut receipt);
            received(Some(receipt), other(|_| {}))
        };
        check(lacks(|receipt| receipt.queue = 0), "the message is missing the queue of a receipt");
        check(lacks(|receipt| receipt.sequence = 0), "the message is missing the sequence of a receipt");
        check(lacks(|receipt| receipt.target = 0), "the message is missing the target of a receipt");
        check(lacks(|receipt| receipt.received = 0), "the message is missing the count of a receipt");
        let with = |change| received(receipt, other(change));
        check(with(|row| row.event_id.clear()), "the event id of a message has `0` bytes instead of `16`");
        check(with(|row| row.delivery_id.truncate(8)), "the delivery id of a message has `8` bytes instead of `16`");
        check(with(|row| row.stamp_hash.clear()), "the stamp hash of a message has `0` bytes instead of `16`");
        check(with(|row| row.bus = 0), "the message is missing the bus of a message");
        let message = message::ReceivedMessage { receipt, row: Some(bare_row()) };
        let messages = vec![message; RECEIVE_LIMIT_ROWS + 1];
        let many = Some(Kind::Received(message::ReceivedMessages { messages }));
        check(many, "too many received messages: 501 (the limit is 500)");
    }
}
