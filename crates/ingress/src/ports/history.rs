//! The port through which handlers explain and search recent events.

use std::sync::Arc;

use bascule_api::status::Refusal;
use bascule_api::v1::{EventOutcome, ExplainEventResponse, HistoryCoverage, RecentEvent};
use bascule_model::ambient::PortFuture;
use bascule_model::id::EventId;
use bascule_model::time::Millis;
use bascule_routing::event_text::TextPermit;
use bascule_view::{Bus, EncryptionKey, View};

/// An event to explain, and what the caller may learn about it.
#[derive(Clone)]
pub struct ExplainQuery {
    /// A view that has everything committed before the call.
    pub view: Arc<View>,
    /// The bus.
    pub bus: Arc<Bus>,
    /// Set if the bus is the hidden one of schedules.
    pub runs: Option<Runs>,
    /// The event.
    pub id: EventId,
    /// The only rule to report on.
    pub rule: Option<String>,
    /// Whether the answer may have the event's text and the values of its fields.
    pub shows_content: bool,
    /// Lets the answer have what errors quote of events.
    pub texts: Option<TextPermit>,
    /// The account's other buses whose history the caller may read.
    pub other_buses: Vec<Arc<Bus>>,
    /// Decides about the account's queue with this name.
    pub queue_rights: Arc<dyn Fn(&str) -> QueueRights + Send + Sync>,
    /// Whether the caller is not denied the key that a message came with.
    pub may_decrypt: Arc<dyn Fn(&EncryptionKey) -> bool + Send + Sync>,
}

/// What the caller may learn about an event's message in a queue.
#[derive(Debug, Clone, Copy, Default)]
pub struct QueueRights {
    /// Who received it.
    pub sees_consumers: bool,
    /// The errors of its consumers, given [`ExplainQuery::texts`].
    pub sees_errors: bool,
}

/// Selects the runs of one group among those of its account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Runs {
    /// The group's name.
    pub group: String,
    /// The uids of its lanes.
    pub lanes: Vec<u64>,
    /// Earlier runs belong to a deleted group of the same name.
    pub since: Millis,
    /// The ARN of the only schedule to list, or empty.
    pub schedule_arn: String,
}

/// One page of a search.
pub struct SearchQuery {
    /// A view that has everything committed before the call.
    pub view: Arc<View>,
    /// The bus.
    pub bus: Arc<Bus>,
    /// Which events.
    pub filter: SearchFilter,
    /// Lets the answer have what errors quote of events.
    pub texts: Option<TextPermit>,
    /// Whether the answer has the start of each event's detail.
    pub shows_preview: bool,
    /// The most events to return.
    pub limit: usize,
    /// Where the previous page ended.
    pub cursor: Option<Vec<u8>>,
}

/// The conditions of a search.
pub struct SearchFilter {
    /// The exact source.
    pub source: Option<String>,
    /// The exact detail type.
    pub detail_type: Option<String>,
    /// A valid event pattern, or empty.
    pub pattern: String,
    /// Set if the bus is the hidden one of schedules.
    pub runs: Option<Runs>,
    /// Any of these outcomes; empty for all.
    pub outcomes: Vec<EventOutcome>,
    /// Only events that a validator found invalid.
    pub invalid_only: bool,
    /// The earliest time of arrival.
    pub from: Millis,
    /// Events arrived before this time.
    pub to: Millis,
}

/// The result of a [`SearchQuery`].
pub struct SearchPage {
    /// The events, newest first.
    pub events: Vec<RecentEvent>,
    /// How complete the history is.
    pub coverage: HistoryCoverage,
    /// Where to go on, unless this is the last page.
    pub cursor: Option<Vec<u8>>,
}

/// Answers from the history of all nodes. The daemon uses `bascule_history::explain::Explainer`.
pub trait EventHistory: Send + Sync {
    /// Explains an event. An unknown id is an answer too.
    fn explain(&self, query: ExplainQuery) -> PortFuture<'_, Result<ExplainEventResponse, Refusal>>;

    /// Returns one page, or `None` if the cursor is not valid.
    fn search(&self, query: SearchQuery) -> PortFuture<'_, Option<SearchPage>>;
}
