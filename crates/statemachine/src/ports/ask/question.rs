//! Queries and responses as values, so that they can be forwarded to another node.

use bascule_model::id::EventId;
use bascule_model::uid::{ControlIndex, GroupId, Sequence, Uid};

use crate::codec;
use crate::codec::ask::Letter as LetterMessage;
use crate::limits::{LETTERS_LIMIT_BYTES, LETTERS_LIMIT_ROWS};
use crate::ports::ask::{Depth, Letter, PurgeMark, Standing, Tracked};

/// A call of [`Ask`](super::Ask) that is forwarded as a query rather than as a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Question {
    /// [`Ask::hinted`](super::Ask::hinted), for the groups that the receiver leads.
    Hinted {
        /// The queue.
        queue: Uid,
    },
    /// [`Ask::visible`](super::Ask::visible), for the groups that the receiver leads. The response lists the groups
    /// with visible messages, and is empty after a timeout.
    Visible {
        /// The queue.
        queue: Uid,
        /// Maximum time to wait, up to [`VISIBLE_LIMIT_MS`](crate::limits::VISIBLE_LIMIT_MS).
        limit_ms: u64,
    },
    /// [`Ask::depth`](super::Ask::depth).
    Depth {
        /// The group.
        group: GroupId,
        /// The queue.
        queue: Uid,
    },
    /// [`Ask::letters`](super::Ask::letters). The response may be truncated.
    Letters {
        /// The group.
        group: GroupId,
        /// The bus.
        bus: Uid,
        /// The sequence number and target to continue after.
        after: (Sequence, Uid),
        /// Maximum rows to return, 1 to [`LETTERS_LIMIT_ROWS`].
        limit_rows: usize,
    },
    /// [`Ask::standing`](super::Ask::standing).
    Standing {
        /// The group.
        group: GroupId,
        /// The target.
        target: Uid,
        /// Its rule.
        rule: Uid,
        /// The control index at which the target was created.
        minted: ControlIndex,
    },
    /// [`Ask::event`](super::Ask::event).
    Event {
        /// The group.
        group: GroupId,
        /// The bus.
        bus: Uid,
        /// The event.
        id: EventId,
    },
    /// [`Ask::purge`](super::Ask::purge). This is a write, so its outcome is unknown if no response arrives.
    Purge {
        /// The group.
        group: GroupId,
        /// The queue.
        queue: Uid,
        /// The progress so far, or `None` for the first step.
        mark: Option<PurgeMark>,
    },
}

impl Question {
    /// Returns the query's group, if it targets one.
    #[must_use]
    pub const fn group(&self) -> Option<GroupId> {
        match self {
            Self::Hinted { .. } | Self::Visible { .. } => None,
            Self::Depth { group, .. }
            | Self::Letters { group, .. }
            | Self::Standing { group, .. }
            | Self::Event { group, .. }
            | Self::Purge { group, .. } => Some(*group),
        }
    }
}

/// The response to a [`Question`].
#[derive(Debug, Clone, PartialEq)]
pub enum Answer {
    /// The response to [`Question::Hinted`] and [`Question::Visible`], oldest message first.
    Groups(Vec<GroupId>),
    /// The response to [`Question::Depth`].
    Depth(Depth),
    /// The response to [`Question::Letters`].
    Letters {
        /// The queried group's dead letters, in order.
        letters: Vec<Letter>,
        /// Whether the response was truncated. If so, query again after the last row.
        more: bool,
    },
    /// The response to [`Question::Standing`].
    Standing(Standing),
    /// The response to [`Question::Event`].
    Event(Option<Tracked>),
    /// The response to [`Question::Purge`].
    Purged {
        /// Messages deleted.
        count: u64,
        /// Where to continue, if more messages may remain.
        mark: Option<PurgeMark>,
    },
}

impl Answer {
    /// Builds a response with as many dead letters as fit, always including the first.
    #[must_use]
    pub fn letters(mut letters: Vec<Letter>) -> Self {
        let found = letters.len();
        let mut bytes = 0;
        let room = letters.iter().take(LETTERS_LIMIT_ROWS).take_while(|letter| {
            let is_first = bytes == 0;
            bytes += codec::size(&LetterMessage { sequence: letter.sequence.0, row: Some(letter.to_row()) });
            is_first || bytes <= LETTERS_LIMIT_BYTES
        });
        let room = room.count();
        letters.truncate(room);
        Self::Letters { more: room < found, letters }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::codec::shard::MessageRow;
    use crate::shard::stored::StoredMessage;

    #[test]
    fn letters_are_cut_by_rows_and_bytes() {
        let check = |sizes: &[usize], expected: (usize, bool)| {
            let letter = |(place, size): (usize, &usize)| {
                let message = MessageRow { frame: Bytes::from(vec![0; *size]), ..MessageRow::default() };
                Letter {
                    group: GroupId(1),
                    sequence: Sequence(place as u64 + 1),
                    target: Uid(1),
                    message: StoredMessage(message),
                }
            };
            let all: Vec<Letter> = sizes.iter().enumerate().map(letter).collect();
            let Answer::Letters { letters, more } = Answer::letters(all.clone()) else { panic!("no letters") };
            assert_eq!((letters.len(), more), expected, "{sizes:?}");
            assert_eq!(letters, all[..letters.len()], "from the first on");
        };
        let half = LETTERS_LIMIT_BYTES / 2;
        check(&[], (0, false));
        check(&[1, 2, 3], (3, false));
        check(&[half, half - 64], (2, false));
        check(&[half, half], (1, true));
        check(&[LETTERS_LIMIT_BYTES * 2], (1, false));
        check(&[LETTERS_LIMIT_BYTES * 2, 1], (1, true));
        check(&[1, LETTERS_LIMIT_BYTES * 2, 1], (1, true));
        check(&[0; LETTERS_LIMIT_ROWS], (LETTERS_LIMIT_ROWS, false));
        check(&[0; LETTERS_LIMIT_ROWS + 1], (LETTERS_LIMIT_ROWS, true));
    }
}
