//! Adds up the messages that queues have in the shard groups. If one group does not answer, there is no sum.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::{StreamExt, stream};

use bascule_api::status::Refusal;
use bascule_api::v1::{DescribeQueueResponse, QueueCounts};
use bascule_ingress::errors;
use bascule_ingress::stack::Authorized;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_permissions::operation::Operation;

use crate::Handlers;

/// How many queues of a listing are counted at once.
const LIST_COUNT_LIMIT_QUEUES: usize = 8;
/// How long a listing waits for its counts.
const LIST_COUNT_LIMIT_MS: u64 = 4_000;

/// The counts of a queue, and its size in bytes if it has a limit.
pub(super) type Counted = (QueueCounts, u64);

fn unknown(reason: &str) -> Counted {
    (QueueCounts { counts_unknown_reason: reason.to_owned(), ..QueueCounts::default() }, 0)
}

pub(super) fn unanswered() -> Counted {
    unknown("a shard group did not answer; check `bascule cluster status`")
}

pub(super) fn known(counted: &DescribeQueueResponse) -> Counted {
    let counts = QueueCounts {
        visible_message_count: Some(counted.visible_message_count),
        in_flight_message_count: Some(counted.in_flight_message_count),
        delayed_message_count: Some(counted.delayed_message_count),
        oldest_message_age_seconds: Some(counted.oldest_message_age_seconds),
        counts_are_lower_bounds: counted.counts_are_lower_bounds,
        counts_unknown_reason: String::new(),
    };
    (counts, counted.message_bytes.unwrap_or_default())
}

impl Handlers {
    /// Returns the description of a queue without its settings.
    pub(super) async fn count_messages(&self, queue: Uid) -> Result<DescribeQueueResponse, Refusal> {
        let leaders = &self.services.leaders;
        let asked: Vec<_> = leaders.groups().into_iter().map(|group| leaders.depth(group, queue)).collect();
        let depths = try_join_all(asked).await.map_err(|error| errors::query_error(&error))?;
        let (oldest_ms, now) =
            (depths.iter().map(|it| it.oldest_ms).filter(|ms| *ms > 0).min(), self.services.clock.wall());
        Ok(DescribeQueueResponse {
            queue: None,
            visible_message_count: depths.iter().map(|it| it.visible).sum(),
            in_flight_message_count: depths.iter().map(|it| it.in_flight.saturating_sub(it.delayed)).sum(),
            delayed_message_count: depths.iter().map(|it| it.delayed).sum(),
            oldest_message_age_seconds: oldest_ms.map_or(0, |ms| now.since(Millis(ms)) / 1_000),
            counts_are_lower_bounds: depths.iter().any(|it| it.more),
            // Totals are available only if every group reports its size.
            message_count: depths.iter().map(|it| it.size.map(|size| size.messages)).sum(),
            message_bytes: depths.iter().map(|it| it.size.map(|size| size.bytes)).sum(),
        })
    }

    /// Counts each queue that the caller may describe. It never fails, because a listing must work during an outage.
    pub(super) async fn count_listed(&self, permit: &Authorized, queues: &[&Arc<bascule_view::Queue>]) -> Vec<Counted> {
        let (mut all, mut asked) = (Vec::new(), Vec::new());
        for (at, queue) in queues.iter().enumerate() {
            if permit.may_on_queue(Operation::DescribeQueue, queue.settings.name.as_str()) {
                let uid = queue.uid;
                asked.push(async move { (at, self.count_messages(uid).await) });
                all.push(unanswered());
            } else {
                all.push(unknown("the caller may not sqs:GetQueueAttributes on the queue"));
            }
        }
        let mut answers = stream::iter(asked).buffer_unordered(LIST_COUNT_LIMIT_QUEUES);
        let collect = async {
            while let Some((at, counted)) = answers.next().await {
                if let (Some(counts), Ok(counted)) = (all.get_mut(at), counted) {
                    *counts = known(&counted);
                }
            }
        };
        let _ = tokio::time::timeout(Duration::from_millis(LIST_COUNT_LIMIT_MS), collect).await;
        all
    }
}
