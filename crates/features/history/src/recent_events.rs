//! Supplies pattern trials with the decrypted events of a bus.

use bascule_ingress::ports::recent_events::{RecentEvent, RecentEvents, RecentPage};
use bascule_model::ambient::PortFuture;
use bascule_model::id::EventId;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::shard::OriginKind;
use bascule_statemachine::shard::archive_read::Window;
use bascule_view::View;

use crate::query::History;
use crate::record::{EventRecord, Filter};

/// No rule saw a refused or quarantined event, and a redrive names its target.
fn was_matched_against_rules(record: &EventRecord) -> bool {
    record.outcome().was_matched() && record.origin.as_ref().is_none_or(|it| it.kind() != OriginKind::Redrive)
}

impl RecentEvents for History {
    fn read<'a>(
        &'a self,
        view: &'a View,
        bus: Uid,
        window: Window,
        limit: usize,
        cursor: Option<&'a [u8]>,
    ) -> PortFuture<'a, Option<RecentPage>> {
        Box::pin(async move {
            let (from_ms, to_ms) = (window.from.0, window.to.0);
            let filter = Filter {
                bus,
                from_ms,
                to_ms,
                source: None,
                detail_type: None,
                pattern: String::new(),
                runs: None,
                outcomes: Vec::new(),
                invalid_only: false,
                with_frames: true,
            };
            let (mut records, cursor, coverage) = self.search(&filter, limit, cursor).await.ok()?;
            records.retain(was_matched_against_rules);
            let mut page = RecentPage { events: Vec::new(), cursor, notes: coverage.notes };
            for record in records {
                let payload = self.payload(view, &record).await.map_err(|why| why.to_string());
                page.events.push(RecentEvent {
                    id: EventId::from_slice(&record.event_id).map(|id| id.to_string()).unwrap_or_default(),
                    received: Millis(record.received_ms),
                    text: payload.map(|payload| String::from_utf8_lossy(&payload.body).into_owned()),
                });
                tokio::task::coop::consume_budget().await;
            }
            for (node, _) in coverage.silent {
                page.notes.push(format!("node {} did not answer, so events may be missing", node.0));
            }
            if page.cursor.is_none() && coverage.since_ms > from_ms {
                page.notes.push(format!("the history reaches back to {}", Millis(coverage.since_ms).rfc3339_seconds()));
            }
            Some(page)
        })
    }
}
