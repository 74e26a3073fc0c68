//! The port for questions to all nodes, about what each one keeps outside the Raft groups.

use std::sync::Arc;

use bytes::Bytes;

use bascule_model::ambient::PortFuture;
use bascule_model::uid::NodeId;

/// How long a node may take to answer.
pub const ANSWER_LIMIT_MS: u64 = 5_000;
/// The same for a call to a target, which can have a timeout of a minute.
const RELAYED_ANSWER_LIMIT_MS: u64 = 65_000;
/// Maximum size of one node's answer.
pub const ANSWER_LIMIT_BYTES: usize = 4 * 1_048_576;
/// The most questions about one topic that a node asks at a time for its callers. All topics share a limited number of
/// requests to each peer, and those of the node itself must not be refused.
pub const TOPIC_LIMIT_QUESTIONS: usize = 64;

/// What a question is about. Each topic defines its own bodies. The numbers are sent between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// What a node has heard from a linked region.
    RegionContacts = 1,
    /// The history of events.
    History = 2,
    /// The metrics of accounts, buses and rules.
    Metrics = 3,
    /// What each account stores and puts.
    Usage = 4,
    /// Whether a node reaches a target.
    TargetChecks = 5,
    /// A call to a target that the asking node cannot reach.
    RelayedCalls = 6,
    /// How a pipe is doing.
    Pipes = 7,
    /// Who consumes a queue.
    Consumers = 8,
}

/// Returns how long a node may take to answer a question about the topic with this number.
#[must_use]
pub const fn answer_limit_ms(topic: u32) -> u64 {
    if topic == Topic::RelayedCalls as u32 { RELAYED_ANSWER_LIMIT_MS } else { ANSWER_LIMIT_MS }
}

/// Answers the questions of one topic. An error says in plain words why it cannot.
pub type TopicHandler = Arc<dyn Fn(Bytes) -> PortFuture<'static, Result<Bytes, String>> + Send + Sync>;

/// Asks the members of the cluster, and answers them.
pub trait NodeQueries: Send + Sync {
    /// Asks every member at once, this node too, and returns the answers in order of node. An error says in plain words
    /// why a node gave no answer, without naming the node.
    fn ask_all(&self, topic: Topic, body: Bytes) -> PortFuture<'_, Vec<(NodeId, Result<Bytes, String>)>>;

    /// Returns the id of this node.
    fn own_node(&self) -> NodeId;

    /// Asks one member, as [`NodeQueries::ask_all`] does.
    fn ask_one(&self, node: NodeId, topic: Topic, body: Bytes) -> PortFuture<'_, Result<Bytes, String>>;

    /// Sets the handler of a topic. It is dropped when the node stops.
    fn serve(&self, topic: Topic, handler: TopicHandler);
}
