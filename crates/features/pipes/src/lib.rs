//! Pipes, which read a queue, a broker or an outbox table, and send to one target.
//!
//! In: validated requests, and the records of sources.
//! Out: stored pipes, calls to their targets, and confirmations to their sources.
//! Never: storing a record, or confirming one that is neither delivered, filtered out nor in a dead-letter queue.
//!
//! `worker` starts a `runner` for each pipe of the groups that this node leads. A runner opens the source, and a
//! `session` moves its records: `window` decides which go next, `job` sends them, and `retries` remembers the failures.

mod access;
mod handlers;
mod item;
mod job;
mod limits;
mod metrics;
mod pipe;
mod queue_source;
mod retries;
mod runner;
mod session;
mod settings;
mod status;
mod template;
mod window;
pub mod worker;

bascule_handlers::feature! {
    CreatePipe DescribePipe UpdatePipe DeletePipe ListPipes StartPipe StopPipe GetPipeStatus
}
