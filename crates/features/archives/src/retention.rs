//! Deletes expired events from archives and log groups in the groups that this node leads, and exports the archives' size.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry::metrics::{Gauge, Meter};
use tokio::sync::watch;

use bascule_delivery::context::DeliveryContext;
use bascule_delivery::limits::RETENTION_INTERVAL_MS;
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec::shard::{Command, ExpireArchive, Kind};
use bascule_statemachine::control::archive::SizeLimit;
use bascule_statemachine::ports::query::LeaderQueries;
use bascule_statemachine::ports::tables::Read;
use bascule_statemachine::shard::archive_read::{self, ArchiveQuery};
use bascule_statemachine::shard::reply::Reply;
use bascule_view::log_groups;

type Failure = Box<dyn Error + Send + Sync>;

/// The background task that enforces the retention periods and size limits of archives.
#[derive(Clone)]
pub(crate) struct ArchiveRetention {
    queries: Arc<dyn LeaderQueries>,
    events: Gauge<u64>,
    bytes: Gauge<u64>,
}

impl ArchiveRetention {
    pub(crate) fn new(queries: Arc<dyn LeaderQueries>, meter: &Meter) -> Self {
        let gauge = |name: &'static str, description: &'static str| {
            let gauge = meter.u64_gauge(name).with_description(description).build();
            gauge.record(0, &[]);
            gauge
        };
        let events = gauge("bascule_archive_events", "Events in all archives, in the groups that this node leads.");
        let bytes = gauge("bascule_archive_bytes", "JSON size of archived events, in the groups that this node leads.");
        Self { queries, events, bytes }
    }

    /// Runs until `stop` is set. A deletion can be interrupted at any point, and the next leader continues it.
    pub(crate) async fn run(self, context: Arc<DeliveryContext>, mut stop: watch::Receiver<bool>) {
        let rounds = async {
            loop {
                if !self.round(&context).await {
                    tokio::time::sleep(Duration::from_millis(RETENTION_INTERVAL_MS)).await;
                }
            }
        };
        tokio::select! {
            _ = rounds => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }

    /// Takes one step for each archive and group, so that a large deletion does not delay the others. Returns whether
    /// anything was deleted.
    async fn round(&self, context: &DeliveryContext) -> bool {
        let view = context.view_store.current();
        let archives: Vec<Uid> = view.every_archive().map(|archive| archive.uid).collect();
        let logs: Vec<_> = view.every_log_group().map(|log| (log.uid, log_groups::shard(&view, log))).collect();
        let (mut deleted, mut events, mut bytes) = (false, 0, 0);
        for led in context.propose.led_groups() {
            let group = led.group;
            for &uid in &archives {
                let step = self.expire(context, group, led.term, uid).await.and_then(|progress| {
                    deleted |= progress;
                    Ok(ArchiveQuery::Totals(uid).answer(&*context.tables.view(group)?)?)
                });
                match step {
                    Ok(totals) => (events, bytes) = (events + totals.count, bytes + totals.bytes),
                    Err(error) => {
                        tracing::info!(%group, %uid, %error, "could not delete expired events of an archive; will retry");
                    }
                }
            }
            for &(uid, _) in logs.iter().filter(|(_, shard)| *shard == Some(group)) {
                match self.expire(context, group, led.term, uid).await {
                    Ok(progress) => deleted |= progress,
                    Err(error) => {
                        tracing::info!(%group, %uid, %error, "could not delete expired events of a log group; will retry");
                    }
                }
            }
        }
        self.events.record(events, &[]);
        self.bytes.record(bytes, &[]);
        deleted
    }

    async fn expire(&self, context: &DeliveryContext, group: GroupId, term: u64, uid: Uid) -> Result<bool, Failure> {
        // One account can have thousands of log groups, whose reads must not hold up this thread's other tasks.
        tokio::task::coop::consume_budget().await;
        let (now, kept_ms) = (context.propose.time(group, term), context.view_store.current().retention_ms(uid));
        let size = context.put.quotas().usage().archives.get(&uid).copied().unwrap_or_default();
        if !has_rows_to_delete(&*context.tables.view(group)?, uid, (now, kept_ms), size.first_minute)? {
            return Ok(false);
        }
        // The owner may have extended the period or the limit without this node knowing yet, and a deletion cannot be undone.
        let index = self.queries.barrier().await?;
        let view = context.view_store.reached(index).await.ok_or("this node's view is behind")?;
        let limit = SizeLimit { max_bytes: size.max_bytes, drop_oldest: true };
        let first_minute =
            if view.archive(uid).is_some_and(|it| it.limit == Some(limit)) { size.first_minute } else { 0 };
        let kind =
            Some(Kind::ExpireArchive(ExpireArchive { archive: uid.0, kept_ms: view.retention_ms(uid), first_minute }));
        let replies = context.propose.shard(group, Some(term), vec![Command { kind }]).await?;
        Ok(matches!(replies.as_slice(), [Reply::Expired(1..)]))
    }
}

fn has_rows_to_delete(
    rows: &dyn Read,
    uid: Uid,
    (now, kept_ms): (Millis, u64),
    first_minute: u64,
) -> Result<bool, Failure> {
    let oldest = || archive_read::minutes(rows, uid, archive_read::totals(rows, uid)?.expired_minute, 1);
    let is_too_large = first_minute > 0 && oldest()?.first().is_some_and(|(minute, _)| *minute < first_minute);
    Ok(is_too_large || archive_read::has_expired_rows(rows, uid, now, kept_ms)?)
}
