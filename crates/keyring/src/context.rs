//! The context that an encrypted frame is bound to. Decryption fails for any other bus, event, kind or match stamp.

use bascule_model::id::{ClusterId, EventId};
use bascule_model::uid::Uid;
use smallvec::SmallVec;

/// The kind of encrypted data. The numbers are stored, so never reuse or change them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum RecordKind {
    /// An event as it was put.
    Event = 1,
    /// The transformed input for one target.
    Input = 2,
    /// A message sent directly to a queue.
    Message = 3,
    /// An audit record inside its control command.
    Audit = 4,
    /// Credentials of a connection.
    Credentials = 5,
    /// A rule's or target's definition.
    Definition = 6,
    /// The secret of an access key.
    AccessKey = 7,
    /// The part of an error text that may quote an event.
    Quotation = 8,
}

impl RecordKind {
    /// Every kind, in order of number.
    pub const ALL: &'static [Self] = &[
        Self::Event,
        Self::Input,
        Self::Message,
        Self::Audit,
        Self::Credentials,
        Self::Definition,
        Self::AccessKey,
        Self::Quotation,
    ];

    /// Converts a stored number to a kind. Returns `None` if this build does not know the number.
    #[must_use]
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| *kind as u8 == number)
    }
}

/// A frame's context, which together with the format is its associated data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameContext {
    /// The cluster.
    pub cluster: ClusterId,
    /// The bus that the event was put on, or the resource that owns the data.
    pub bus: Uid,
    /// The event id, or the equivalent id for other kinds.
    pub event: EventId,
    /// The kind of data.
    pub kind: RecordKind,
    /// The hash of the canonical match stamp from `model::id`, or zeros if there is no stamp.
    pub stamp_hash: [u8; 16],
}

/// Associated data. A context, a frame's head and a slot's header fit without an allocation.
pub(crate) type Associated = SmallVec<u8, 256>;

const LABEL: &[u8; 13] = b"bascule frame";

impl FrameContext {
    /// Encodes all fields at a fixed width so that the encoding is unambiguous.
    pub(crate) fn encode(&self, format: u8) -> Associated {
        let mut bytes = Associated::from(LABEL.as_slice());
        bytes.push(format);
        bytes.extend_from_slice_copy(&self.cluster.0);
        bytes.extend_from_slice_copy(&self.bus.0.to_be_bytes());
        bytes.extend_from_slice_copy(&self.event.0);
        bytes.push(self.kind as u8);
        bytes.extend_from_slice_copy(&self.stamp_hash);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_keep_their_numbers() {
        let numbers: Vec<u8> = RecordKind::ALL.iter().map(|kind| *kind as u8).collect();
        assert_eq!(numbers, [1, 2, 3, 4, 5, 6, 7, 8]);
        for kind in RecordKind::ALL {
            assert_eq!(RecordKind::from_number(*kind as u8), Some(*kind));
        }
        assert_eq!(RecordKind::from_number(0), None);
        assert_eq!(RecordKind::from_number(9), None);
    }
}
