//! Delays append requests that only carry a new commit index, and drops them if another request follows in time.
//!
//! Each request carries the commit index, so under load this halves the messages between nodes. No caller waits for a
//! follower to learn of a commit in a shard group: the leader answers.

use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use tokio::time::timeout_at;

use bascule_api::peer::v1::AppendRequest;

use crate::limits::COMMIT_DELAY_MS;
use crate::runtime;

/// Passes `requests` on, without the empty ones that a later request replaces within [`COMMIT_DELAY_MS`].
pub(super) fn merged(requests: impl Stream<Item = AppendRequest> + Unpin) -> impl Stream<Item = AppendRequest> {
    stream::unfold((requests.fuse(), true), |(mut requests, is_first)| async move {
        let mut request = requests.next().await?;
        let until = runtime::now() + Duration::from_millis(COMMIT_DELAY_MS);
        // The peer opens the stream only when it has the first request.
        while !is_first && request.entries.is_empty() {
            let Ok(Some(next)) = timeout_at(until, requests.next()).await else { break };
            request = next;
        }
        Some((request, (requests, false)))
    })
}

#[cfg(test)]
mod tests {
    use bascule_api::peer::v1::Entry;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_empty_requests_wait_and_none_waits_longer_than_the_delay() {
        const DELAY: u64 = COMMIT_DELAY_MS;
        // Input: the time and number of entries of each request. Output: the position and time of those sent.
        for (case, input, output) in [
            ("the first request", vec![(0, 0), (100, 1)], vec![(0, 0), (1, 100)]),
            ("replaced by entries", vec![(0, 1), (1, 0), (2, 1)], vec![(0, 0), (2, 2)]),
            ("nothing follows", vec![(0, 1), (1, 0), (100, 1)], vec![(0, 0), (1, 1 + DELAY), (2, 100)]),
            ("the later of two", vec![(0, 1), (1, 0), (2, 0), (100, 1)], vec![(0, 0), (2, 1 + DELAY), (3, 100)]),
            ("the stream ends", vec![(0, 1), (1, 0)], vec![(0, 0), (1, 1)]),
        ] {
            let start = runtime::now();
            let requests = stream::iter((0..).zip(input)).then(|(group, (ms, entries))| async move {
                tokio::time::sleep_until(start + Duration::from_millis(ms)).await;
                AppendRequest { group, entries: vec![Entry::default(); entries], ..AppendRequest::default() }
            });
            let sent = merged(Box::pin(requests)).map(|sent| (sent.group, (runtime::now() - start).as_millis() as u64));
            assert_eq!(sent.collect::<Vec<_>>().await, output, "{case}");
        }
    }
}
