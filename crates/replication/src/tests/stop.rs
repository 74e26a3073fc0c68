//! Tests that a group ends its append streams with an error when it stops, and that openraft logs none.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::DefaultGuard;
use tracing::{Event, Level, Metadata, Subscriber};

use bascule_model::uid::NodeId;

use super::{GROUP, MemoryTables, group_over};
use crate::peers::PeerError;
use crate::raft::Vote;
use crate::wire;

const LEADER: NodeId = NodeId(2);

/// The modules that logged an error on this thread.
#[derive(Clone, Default)]
pub(super) struct ErrorLog(Arc<Mutex<Vec<&'static str>>>);

impl ErrorLog {
    /// Records until the guard is dropped.
    pub(super) fn record() -> (Self, DefaultGuard) {
        let log = Self::default();
        (log.clone(), tracing::subscriber::set_default(log))
    }

    pub(super) fn sources(&self) -> Vec<&'static str> {
        self.0.lock().unwrap().clone()
    }
}

impl Subscriber for ErrorLog {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() == Level::ERROR
    }

    fn event(&self, event: &Event<'_>) {
        self.0.lock().unwrap().push(event.metadata().target());
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

#[tokio::test]
async fn append_streams_end_with_an_error_at_a_stop_and_none_is_logged() {
    let vote = Vote::new_committed(1, LEADER.0);
    let request = AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
    let request = wire::append(GROUP, request);
    // The stop finds the requests unread, queued for the core, or answered. 200 are more than openraft buffers.
    for (count, turns) in [0, 1, 200].into_iter().flat_map(|count| (0..4).map(move |turns| (count, turns))) {
        let group = group_over(&Arc::default(), &MemoryTables::default()).await;
        let (errors, _recording) = ErrorLog::record();
        let requests = || Box::pin(stream::iter(vec![request.clone(); count]).chain(stream::pending()));
        let open = group.append(LEADER, requests());
        for _ in 0..turns {
            tokio::task::yield_now().await;
        }
        group.stop().await;
        // The stream ends once openraft's task has run again and dropped the requests.
        let open = tokio::time::timeout(Duration::from_secs(30), open.collect::<Vec<_>>()).await.ok();
        let later = group.append(LEADER, requests()).collect::<Vec<_>>().now_or_never();
        assert_eq!(errors.sources(), [""; 0], "{count} {turns}");
        assert!(matches!(open.as_deref(), Some([Err(PeerError::Broken { .. })])), "{count} {turns}: {open:?}");
        assert!(matches!(later.as_deref(), Some([Err(PeerError::Refused { .. })])), "{count} {turns}: {later:?}");
    }
}
