//! Queries and responses as values, so that they can be forwarded to another node.

use bascule_model::id::EventId;
use bascule_model::uid::{ControlIndex, GroupId, Sequence, Uid};

use super::BlockedKeysQuery;
use crate::codec;
use crate::codec::query::DeadLetterMessage as LetterMessage;
use crate::codec::shard::KeyHeads;
use crate::limits::{DEAD_LETTER_PAGE_LIMIT_BYTES, DEAD_LETTER_PAGE_LIMIT_ROWS};
use crate::ports::query::{Depth, PurgeMark, StoredDeadLetter, TargetBacklog, TrackedEvent};
use crate::shard::archive_read::{ArchivePage, ArchiveQuery};

/// A [`LeaderQueries`](super::LeaderQueries) call that is forwarded as a query rather than as a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForwardedQuery {
    /// Asks which of the groups led by the receiver have visible messages.
    Hinted {
        /// The queue.
        queue: Uid,
    },
    /// Waits for a visible message in any group led by the receiver. The response lists the groups with visible
    /// messages, and is empty after a timeout.
    Visible {
        /// The queue.
        queue: Uid,
        /// Maximum time to wait, up to [`VISIBLE_LIMIT_MS`](crate::limits::VISIBLE_LIMIT_MS).
        limit_ms: u64,
    },
    /// [`LeaderQueries::depth`](super::Ask::depth).
    Depth {
        /// The group.
        group: GroupId,
        /// The queue.
        queue: Uid,
    },
    /// Reads or counts an archive's events.
    Archive {
        /// The group.
        group: GroupId,
        /// What is asked.
        query: ArchiveQuery,
    },
    /// Lists a bus's dead letters. The response may be truncated.
    Letters {
        /// The group.
        group: GroupId,
        /// The bus.
        bus: Uid,
        /// The sequence number and target to continue after.
        after: (Sequence, Uid),
        /// Maximum rows to return, 1 to [`DEAD_LETTER_PAGE_LIMIT_ROWS`].
        limit_rows: usize,
    },
    /// Asks for a target's delivery status.
    TargetStatus {
        /// The group.
        group: GroupId,
        /// The target.
        target: Uid,
        /// Its rule.
        rule: Uid,
        /// The control index at which the target was created.
        created_at: ControlIndex,
    },
    /// [`LeaderQueries::event`](super::Ask::event).
    Event {
        /// The group.
        group: GroupId,
        /// The bus.
        bus: Uid,
        /// The event.
        id: EventId,
    },
    /// Deletes one chunk of a queue's messages. This is a write, so its outcome is unknown if no response arrives.
    Purge {
        /// The group.
        group: GroupId,
        /// The queue.
        queue: Uid,
        /// The progress so far, or `None` for the first step.
        mark: Option<PurgeMark>,
    },
    /// Lists a target's blocked keys.
    BlockedKeys(BlockedKeysQuery),
}

impl ForwardedQuery {
    /// Returns the query's group, if it targets one.
    #[must_use]
    pub const fn group(&self) -> Option<GroupId> {
        match self {
            Self::Hinted { .. } | Self::Visible { .. } => None,
            Self::BlockedKeys(query) => Some(GroupId(query.group)),
            Self::Depth { group, .. }
            | Self::Archive { group, .. }
            | Self::Letters { group, .. }
            | Self::TargetStatus { group, .. }
            | Self::Event { group, .. }
            | Self::Purge { group, .. } => Some(*group),
        }
    }
}

/// The response to a [`ForwardedQuery`].
#[derive(Debug, Clone, PartialEq)]
pub enum QueryResponse {
    /// The response to [`ForwardedQuery::Hinted`] and [`ForwardedQuery::Visible`], oldest message first.
    Groups(Vec<GroupId>),
    /// The response to [`ForwardedQuery::Depth`].
    Depth(Depth),
    /// The response to [`ForwardedQuery::Archive`].
    Archive(ArchivePage),
    /// The response to [`ForwardedQuery::Letters`].
    Letters {
        /// The queried group's dead letters, in order.
        letters: Vec<StoredDeadLetter>,
        /// Whether the response was truncated. If so, query again after the last row.
        more: bool,
    },
    /// The response to [`ForwardedQuery::TargetStatus`].
    TargetStatus(TargetBacklog),
    /// The response to [`ForwardedQuery::Event`].
    Event(Option<TrackedEvent>),
    /// The response to [`ForwardedQuery::Purge`].
    Purged {
        /// Messages deleted.
        count: u64,
        /// Where to continue, if more messages may remain.
        mark: Option<PurgeMark>,
    },
    /// The response to [`ForwardedQuery::BlockedKeys`].
    BlockedKeys(KeyHeads),
}

impl QueryResponse {
    /// Builds a response with as many dead letters as fit, always including the first.
    #[must_use]
    pub fn letters(mut letters: Vec<StoredDeadLetter>) -> Self {
        let found = letters.len();
        let mut bytes = 0;
        let room = letters.iter().take(DEAD_LETTER_PAGE_LIMIT_ROWS).take_while(|letter| {
            let is_first = bytes == 0;
            bytes += codec::size(&LetterMessage { sequence: letter.sequence.0, row: Some(letter.to_row()) });
            is_first || bytes <= DEAD_LETTER_PAGE_LIMIT_BYTES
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
    fn dead_letter_pages_are_limited_by_rows_and_bytes() {
        let check = |sizes: &[usize], expected: (usize, bool)| {
            let letter = |(place, size): (usize, &usize)| {
                let message = MessageRow { frame: Bytes::from(vec![0; *size]), ..MessageRow::default() };
                StoredDeadLetter {
                    group: GroupId(1),
                    sequence: Sequence(place as u64 + 1),
                    target: Uid(1),
                    message: StoredMessage(message),
                }
            };
            let all: Vec<StoredDeadLetter> = sizes.iter().enumerate().map(letter).collect();
            let QueryResponse::Letters { letters, more } = QueryResponse::letters(all.clone()) else {
                panic!("no letters")
            };
            assert_eq!((letters.len(), more), expected, "{sizes:?}");
            assert_eq!(letters, all[..letters.len()], "from the first on");
        };
        let half = DEAD_LETTER_PAGE_LIMIT_BYTES / 2;
        check(&[], (0, false));
        check(&[1, 2, 3], (3, false));
        check(&[half, half - 64], (2, false));
        check(&[half, half], (1, true));
        check(&[DEAD_LETTER_PAGE_LIMIT_BYTES * 2], (1, false));
        check(&[DEAD_LETTER_PAGE_LIMIT_BYTES * 2, 1], (1, true));
        check(&[1, DEAD_LETTER_PAGE_LIMIT_BYTES * 2, 1], (1, true));
        check(&[0; DEAD_LETTER_PAGE_LIMIT_ROWS], (DEAD_LETTER_PAGE_LIMIT_ROWS, false));
        check(&[0; DEAD_LETTER_PAGE_LIMIT_ROWS + 1], (DEAD_LETTER_PAGE_LIMIT_ROWS, true));
    }
}
