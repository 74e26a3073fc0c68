//! Pipes on whole daemons.
//!
//! In: daemons, and the sources and targets that each test starts.
//! Out: a failure for each record that is lost or out of order, and for trouble that is not named.
//! Never: a request to anything but the test's own servers.

mod brokers;
mod interruptions;
mod kafka;
mod kafka_source;
mod kit;
mod nats;
mod outbox;
mod queues;
mod rabbitmq;
mod sqs;
mod trouble;
