//! What the tests of pipes ask of a real broker, through Java's own clients.

use std::net::SocketAddr;

use serde::Serialize;

/// One step of an application or an operator. The first broker has the id 1.
#[derive(Debug, Clone, Serialize)]
#[serde(tag = "do", rename_all = "snake_case")]
#[expect(missing_docs, reason = "the fields have Kafka's own names")]
pub enum Command<'a> {
    /// Creates a topic with one partition at each of the leaders. It takes batches of up to 40 MB.
    Create { topic: &'a str, leaders: &'a [u32] },
    /// Adds partitions, until there are this many.
    Grow { topic: &'a str, partitions: u32 },
    /// Moves a partition to another broker.
    Move { topic: &'a str, partition: u32, leader: u32 },
    /// Stores records. A transaction with a new name begins, and an empty name means none.
    Send { topic: &'a str, codec: &'a str, transaction: &'a str, records: &'a [NewRecord] },
    /// Commits or aborts a transaction.
    End { transaction: &'a str, commits: bool },
    /// Deletes old records, as retention does.
    DeleteBefore { topic: &'a str, partition: u32, offset: u64 },
    /// Sets a group's offset, as `kafka-consumer-groups.sh --reset-offsets` does.
    Reset { topic: &'a str, group: &'a str, partition: u32, offset: u64 },
    /// Makes a consumer join a group, and stay.
    Join { topic: &'a str, group: &'a str },
    /// Takes all rights on topics and groups from the user `app`, except to read those that this and earlier calls name.
    Allow { topic: &'a str, group: &'a str },
    /// Starts the broker 2, which advertises `front`. Answers with the port at which it listens.
    AddBroker { front: SocketAddr },
    /// Answers with the distance of the group's offsets from the ends. A partition without an offset counts as 1.
    Lag { topic: &'a str, group: &'a str },
    /// Answers how many committed records Java's consumer reads.
    Count { topic: &'a str },
}

/// A record to store.
#[derive(Debug, Clone, Default, Serialize)]
pub struct NewRecord {
    /// `None` leaves the choice to the producer.
    pub partition: Option<u32>,
    /// Its key.
    pub key: Option<String>,
    /// Its value.
    pub value: Option<String>,
    /// The number of spaces to add to the value.
    pub padding: usize,
    /// The name and the value of each header.
    pub headers: Vec<(String, String)>,
}
