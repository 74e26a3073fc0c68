//! The history of recent events.
//!
//! In: the steps of events on this node, and questions about them.
//! Out: encrypted files of bounded size, and answers that combine the files of all nodes.
//! Never: delaying a put or a delivery, or presenting an incomplete answer as complete.

mod access;
mod block;
mod encoded_block;
pub mod explain;
mod handlers;
mod lookup;
mod messages;
mod node;
mod payload_rates;
pub mod query;
mod recent_events;
mod recent_pages;
pub mod record;
mod recorder;
mod segment;
mod shares;
mod store;
mod writer;

bascule_handlers::feature! {
    ExplainEvent SearchEvents
}
