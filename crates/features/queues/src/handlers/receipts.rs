//! Encodes and verifies receipt handles, which identify one receive of a message and are authenticated with the
//! cluster's handle key.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_keyring::mac::{HandleKeys, HandleKind, MAC_BYTES};
use bascule_model::limits::VISIBILITY_LIMIT_SECONDS;
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec::shard::Receipt;

use crate::limits::RECEIPT_LIMIT_CHARS;

const FORMAT: u8 = 1;
/// Adds the time of the receive. Since feature level 1.
const TIMED_FORMAT: u8 = 2;
const CLEAR_BYTES: usize = 1 + 4 + 8 + 8 + 8 + 4;

/// Encodes a receipt as a handle.
pub(super) fn write(keys: &HandleKeys, group: GroupId, receipt: &Receipt, received_at: Option<Millis>) -> String {
    let mut bytes = Vec::with_capacity(CLEAR_BYTES + 8 + MAC_BYTES);
    bytes.push(if received_at.is_some() { TIMED_FORMAT } else { FORMAT });
    bytes.extend_from_slice(&group.0.to_be_bytes());
    bytes.extend_from_slice(&receipt.queue.to_be_bytes());
    bytes.extend_from_slice(&receipt.sequence.to_be_bytes());
    bytes.extend_from_slice(&receipt.target.to_be_bytes());
    bytes.extend_from_slice(&receipt.received.to_be_bytes());
    bytes.extend(received_at.into_iter().flat_map(|time| time.0.to_be_bytes()));
    let mac = keys.sign(HandleKind::Receipt, &bytes);
    bytes.extend_from_slice(&mac);
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Decodes and verifies a receipt handle for `queue`.
///
/// # Errors
/// Fails with [`Reason::ReceiptHandleInvalid`] if this cluster did not issue the handle for this queue.
pub(super) fn read(keys: &HandleKeys, queue: Uid, handle: &str) -> Result<(GroupId, Receipt, Option<Millis>), Refusal> {
    let refused = || Refusal::new(Reason::ReceiptHandleInvalid, "the receipt handle is not valid for this queue");
    if handle.len() > RECEIPT_LIMIT_CHARS {
        return Err(refused());
    }
    let bytes = URL_SAFE_NO_PAD.decode(handle).map_err(|_| refused())?;
    let (clear, mac) = bytes.split_last_chunk::<MAC_BYTES>().ok_or_else(refused)?;
    let timed = clear.len() == CLEAR_BYTES + 8 && clear[0] == TIMED_FORMAT;
    let known = timed || clear.len() == CLEAR_BYTES && clear[0] == FORMAT;
    if !known || !keys.verify(HandleKind::Receipt, clear, mac) {
        return Err(refused());
    }
    let mut rest = &clear[1..];
    let mut take = |bytes: usize| {
        let (head, tail) = rest.split_at(bytes);
        rest = tail;
        head.iter().fold(0_u64, |number, byte| number << 8 | u64::from(*byte))
    };
    // Four bytes always fit in a `u32`.
    let group = GroupId(u32::try_from(take(4)).map_err(|_| refused())?);
    let (of, sequence, target) = (take(8), take(8), take(8));
    let received = u32::try_from(take(4)).map_err(|_| refused())?;
    if Uid(of) != queue {
        return Err(refused());
    }
    Ok((group, Receipt { queue: of, sequence, target, received }, timed.then(|| Millis(take(8)))))
}

/// Shortens a visibility timeout so that it expires at most 12 hours after the message was received.
pub(super) fn cap_visibility(timeout_ms: u64, received_at: Option<Millis>, now: Millis) -> u64 {
    let hidden_ms = received_at.map_or(0, |time| now.since(time));
    timeout_ms.min((u64::from(VISIBILITY_LIMIT_SECONDS) * 1_000).saturating_sub(hidden_ms))
}

#[cfg(test)]
mod tests {
    use bascule_keyring::secret::Secret;

    use super::*;

    #[test]
    fn a_message_is_hidden_for_at_most_twelve_hours() {
        const HOUR: u64 = 3_600_000;
        for (timeout, elapsed, expected) in [(12, 0, 12), (1, 5, 1), (12, 5, 7), (1, 12, 0), (1, 20, 0)] {
            assert_eq!(cap_visibility(timeout * HOUR, Some(Millis(9)), Millis(9 + elapsed * HOUR)), expected * HOUR);
        }
        assert_eq!(cap_visibility(HOUR, None, Millis(99 * HOUR)), HOUR);
    }

    #[test]
    fn receipt_handles_round_trip_and_forged_ones_are_rejected() {
        let keys = HandleKeys::new(&Secret::new([1; 32]), None);
        let receipt = Receipt { queue: 9, sequence: u64::MAX, target: 1 << 48, received: u32::MAX };
        let untimed = write(&keys, GroupId(3), &receipt, None);
        assert_eq!(read(&keys, Uid(9), &untimed).unwrap(), (GroupId(3), receipt, None));
        let handle = write(&keys, GroupId(3), &receipt, Some(Millis(7)));
        assert_eq!(read(&keys, Uid(9), &handle).unwrap(), (GroupId(3), receipt, Some(Millis(7))));
        let other = HandleKeys::new(&Secret::new([2; 32]), None);
        assert!(read(&other, Uid(9), &handle).is_err());
        assert!(read(&keys, Uid(8), &handle).is_err());
        for at in 0..handle.len() {
            let mut altered = handle.clone().into_bytes();
            altered[at] = if altered[at] == b'A' { b'B' } else { b'A' };
            let altered = String::from_utf8(altered).unwrap();
            let read = read(&keys, Uid(9), &altered);
            assert!(read.is_err(), "{at}");
        }
        for handle in ["", "*", "AAAA", &"A".repeat(66), &"A".repeat(5_000)] {
            assert!(read(&keys, Uid(9), handle).is_err());
        }
    }
}
