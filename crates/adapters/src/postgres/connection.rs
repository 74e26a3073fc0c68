//! One connection to PostgreSQL: sends statements in one round trip, and notices commits to the outbox.

use tokio::io::{AsyncRead, AsyncWrite};

use bascule_model::outbox::NOTIFY_CHANNEL;
use bascule_targets::outcome::AttemptOutcome;
use bascule_targets::source::{FETCH_LIMIT_BYTES, RECORD_LIMIT_BYTES, SourceError, SourceResult};

use super::codec::{self, Columns, Reply, Statement};
use crate::wire::{Malformed, Wire};

/// The most rows that a statement may return.
pub(super) const ANSWER_LIMIT_ROWS: usize = 2_000;
/// The bodies of a fetch, and the other columns of its rows.
const ANSWER_LIMIT_BYTES: usize = FETCH_LIMIT_BYTES + RECORD_LIMIT_BYTES + ANSWER_LIMIT_ROWS * 4 * 1_024;

/// The result of one statement.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Answer {
    pub(super) rows: Vec<Columns>,
    /// How many rows it has read or changed.
    pub(super) count: u64,
}

pub(super) struct Connection<S> {
    pub(super) wire: Wire<S>,
    /// The payload of the outbox's notifications.
    table: String,
    /// Whether a commit to the outbox was announced since this was cleared.
    pub(super) is_notified: bool,
    /// Stays set if a call fails or times out, so that its replies cannot pass for those of the next call.
    has_unread_replies: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    pub(super) fn new(stream: S, table: &str) -> Self {
        Self { wire: Wire::new(stream), table: table.to_owned(), is_notified: false, has_unread_replies: false }
    }

    /// Returns an answer for each statement.
    pub(super) async fn run(&mut self, statements: &[Statement<'_>]) -> SourceResult<Vec<Answer>> {
        if std::mem::replace(&mut self.has_unread_replies, true) {
            return Err(SourceError("an earlier call to PostgreSQL has failed. The pipe connects again".to_owned()));
        }
        statements.iter().for_each(|statement| codec::statement(&mut self.wire.output, *statement));
        codec::sync(&mut self.wire.output);
        let (mut answers, mut rows, mut size) = (Vec::new(), Vec::new(), 0);
        loop {
            let is_complete = answers.len() == statements.len();
            match self.next().await? {
                Reply::Ready if is_complete => break,
                Reply::Complete(count) if !is_complete => {
                    answers.push(Answer { rows: std::mem::take(&mut rows), count });
                }
                Reply::Row(columns) if !is_complete => {
                    size += columns.iter().flatten().map(|value| value.len()).sum::<usize>();
                    if size > ANSWER_LIMIT_BYTES || rows.len() == ANSWER_LIMIT_ROWS {
                        return Err(malformed("it has more rows or bytes than were asked for"));
                    }
                    // A copy, because a part of the input would keep all of it in memory.
                    rows.push(columns.iter().map(|value| value.as_deref().map(|it| it.to_vec().into())).collect());
                }
                _ => return Err(malformed("it does not fit the statements")),
            }
        }
        self.has_unread_replies = false;
        Ok(answers)
    }

    /// Waits until [`Self::is_notified`] is set. Cancelling it loses nothing.
    pub(super) async fn notified(&mut self) -> SourceResult<()> {
        while !self.is_notified {
            if self.read().await?.is_some() {
                return Err(malformed("a message came without a request"));
            }
        }
        Ok(())
    }

    /// Returns the next message that answers a request.
    pub(super) async fn next(&mut self) -> SourceResult<Reply> {
        loop {
            if let Some(reply) = self.read().await? {
                return Ok(reply);
            }
        }
    }

    async fn read(&mut self) -> SourceResult<Option<Reply>> {
        // Any number of notifications may come. They are not kept, and the callers limit the time.
        self.wire.allow(2 * RECORD_LIMIT_BYTES);
        match self.wire.next(codec::decode).await? {
            Reply::Error(error) => Err(error.into()),
            Reply::Ignored => Ok(None),
            Reply::Notification { channel, payload } => {
                self.is_notified |= channel == NOTIFY_CHANNEL && payload == self.table;
                Ok(None)
            }
            reply => Ok(Some(reply)),
        }
    }
}

pub(super) fn malformed(why: &'static str) -> SourceError {
    AttemptOutcome::from(Malformed(why)).into()
}

#[cfg(test)]
pub(super) mod tests {
    use std::io::Cursor;

    use tokio::io::{Join, Sink};

    use super::*;
    use crate::postgres::codec::tests::sent;

    const ONE: [Statement<'_>; 1] = [Statement { sql: "", parameters: &[] }];
    const ROW: &[u8] = b"D\0\x01\0\0\0\x01a";
    const END: &[u8] = b"CSELECT 1\0";
    const OURS: &[u8] = b"A\0\0\0\x01bascule_outbox\0ours\0";

    /// A connection to a server that sends these messages and closes.
    pub fn receiving(messages: &[&[u8]]) -> Connection<Join<Cursor<Vec<u8>>, Sink>> {
        Connection::new(tokio::io::join(Cursor::new(sent(messages).to_vec()), tokio::io::sink()), "ours")
    }

    #[tokio::test]
    async fn answers_must_fit_their_statements_and_are_limited() {
        let large = [&b"D\0\x01\0\x10\0\0"[..], &vec![b'a'; 1 << 20]].concat();
        let rows: [(&[&[u8]], &str); 8] = [
            (&[b"1", b"2", ROW, b"Nnotice", ROW, END, b"ZI"], "2 rows"),
            (&[&large, &large, &large, &large, &large, END, b"ZI"], "5 rows"),
            (&[ROW, b"ZI"], "does not fit"),
            (&[END, END, b"ZI"], "does not fit"),
            (&[ROW, END], "closed the connection"),
            (&[ROW, END, b"EC40001\0Mthe commit failed\0\0", b"ZI", END, b"ZI"], "the commit failed"),
            (&[ROW; ANSWER_LIMIT_ROWS + 1], "more rows or bytes"),
            (&[large.as_slice(); 14], "more rows or bytes"),
        ];
        for (messages, expected) in rows {
            let mut connection = receiving(messages);
            let found = connection.run(&ONE).await.map_or_else(|it| it.0, |it| format!("{} rows", it[0].rows.len()));
            assert!(found.contains(expected), "{expected}: {found}");
            assert!(connection.run(&ONE).await.is_err(), "{expected}");
        }
    }

    #[tokio::test]
    async fn a_notification_for_the_table_is_noticed_even_during_a_statement() {
        let other: &[u8] = b"A\0\0\0\x01bascule_outbox\0other\0";
        let rows: [(&[&[u8]], bool); 4] = [
            (&[END, OURS, b"ZI"], true),
            (&[END, b"ZI", other, OURS], true),
            (&[other, END, b"ZI", other], false),
            (&[END, b"ZI", ROW, OURS], false),
        ];
        for (messages, expected) in rows {
            let mut connection = receiving(messages);
            connection.run(&ONE).await.unwrap();
            assert_eq!(connection.notified().await.is_ok(), expected, "{messages:?}");
        }
    }
}
