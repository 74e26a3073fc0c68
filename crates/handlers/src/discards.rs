//! Says how many events or messages a change discards, for its answer and its dry run.
//!
//! The count is taken just before the change. It never keeps the change from being made, so a group that does not answer
//! in time makes it a lower bound.

use std::time::Duration;

use futures_util::future::join_all;

use bascule_api::v1::Warning;
use bascule_ingress::audit::DISCARDS_DATA;
use bascule_ingress::services::Services;
use bascule_model::time::Millis;
use bascule_statemachine::ports::query::{Depth, LeaderQueryError};
use bascule_view::{Lane, Queue};

use crate::limits::DISCARDS_COUNT_LIMIT_MS;

/// A sum over all shard groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Count {
    /// What was counted.
    pub total: u64,
    /// Whether there may be more.
    pub is_lower_bound: bool,
}

impl Count {
    /// Returns the warning about these `things`, unless there are none for certain.
    fn warning(self, subject: &str, things: &str, fate: &str) -> Option<Warning> {
        let warning_message = match self {
            Self { total: 0, is_lower_bound: false } => return None,
            Self { total: 0, .. } => format!("any {things} {fate}; not all shard groups could count them"),
            Self { total, is_lower_bound: true } => format!("at least {total} {things} {fate}"),
            Self { total, .. } => format!("{total} {things} {fate}"),
        };
        let (warning_code, subject) = (DISCARDS_DATA.to_owned(), subject.to_owned());
        Some(Warning { warning_code, subject, warning_message, ..Warning::default() })
    }
}

async fn sum<T>(
    answers: Vec<impl Future<Output = Result<T, LeaderQueryError>>>,
    count: impl Fn(T) -> (u64, bool),
) -> Count {
    let limit = Duration::from_millis(DISCARDS_COUNT_LIMIT_MS);
    let mut bounded = Vec::new();
    for answer in answers {
        bounded.push(tokio::time::timeout(limit, answer));
    }
    let mut sum = Count::default();
    for answer in join_all(bounded).await {
        let (total, has_more) = answer.ok().and_then(Result::ok).map_or((0, true), &count);
        sum = Count { total: sum.total + total, is_lower_bound: sum.is_lower_bound || has_more };
    }
    sum
}

/// Counts the messages of a queue in the groups that have one from before `stored_before`.
async fn messages_before(services: &Services, queue: &Queue, stored_before: Millis) -> Count {
    let asked = services.leaders.groups().into_iter().map(|group| services.leaders.depth(group, queue.uid)).collect();
    let count =
        |it: Depth| if it.oldest_ms < stored_before.0 { (it.visible + it.in_flight, it.more) } else { (0, false) };
    sum(asked, count).await
}

/// Counts the messages of a queue.
pub async fn messages(services: &Services, queue: &Queue) -> Count {
    messages_before(services, queue, Millis::LAST).await
}

/// Warns about the undelivered events of a target that is to be removed or replaced.
pub async fn of_target(services: &Services, lane: &Lane) -> Option<Warning> {
    let ask = |group| services.leaders.target_status(group, lane.uid, lane.rule, lane.created_at);
    let asked = services.leaders.groups().into_iter().map(ask).collect();
    let id = lane.target.id.as_str();
    let count = sum(asked, |backlog| (backlog.pending, backlog.more)).await;
    count.warning(id, &format!("undelivered events of target `{id}`"), "are dropped")
}

/// Warns about the messages of a queue that is to be deleted.
pub async fn of_queue(services: &Services, queue: &Queue) -> Option<Warning> {
    let name = queue.settings.name.as_str();
    messages(services, queue).await.warning(name, &format!("messages of queue `{name}`"), "are deleted with it")
}

/// Warns if a queue has messages that are older than a shorter retention period. Leaders know only the age of their
/// oldest message, so the number is an upper bound.
pub async fn of_retention(services: &Services, queue: &Queue, retention_ms: u64) -> Option<Warning> {
    if retention_ms >= u64::from(queue.settings.retention_s) * 1_000 {
        return None;
    }
    let (name, oldest) = (queue.settings.name.as_str(), Millis(services.clock.wall().0.saturating_sub(retention_ms)));
    let fate = "are at risk: the shorter retention period deletes those that are older than it now";
    messages_before(services, queue, oldest).await.warning(name, &format!("messages of queue `{name}`"), fate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_says_whether_its_number_is_complete() {
        for (total, is_lower_bound, expected) in [
            (0, false, None),
            (0, true, Some("any events are dropped; not all shard groups could count them")),
            (3, true, Some("at least 3 events are dropped")),
            (3, false, Some("3 events are dropped")),
        ] {
            let warning = Count { total, is_lower_bound }.warning("t", "events", "are dropped");
            assert_eq!(warning.map(|it| it.warning_message).as_deref(), expected);
        }
    }
}
