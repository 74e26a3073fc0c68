//! The greedy account sends webhooks with new ids until every shard group refuses them.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::daemon::Daemon;
use bascule_tests::https::{Caller, Connection, SignedBody};
use futures_util::future::join_all;

use super::{GREEDY, Greedy, HOLD, OTHER, PATIENCE, PAUSE, Turn, turn};

const SECRET: &str = "the secret of the campaign";
/// Each sends one webhook after a pause.
const SENDERS: usize = 24;
/// An id decides the shard group, so this many reach all of them.
const IDS_FOR_ALL_GROUPS: usize = 100;

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    for (client, account) in greedy.both().into_iter().zip([GREEDY, OTHER]) {
        client.queued("hooks", r#"{"source":["github"]}"#).await?;
        client.github_source(account, SECRET).await?;
    }
    greedy.world.cluster.await_views().await?;
    let (address, caller) = (greedy.world.cluster.of_first_node(Daemon::aws).await?, Caller::new(None, "http/1.1"));
    let body = SignedBody::new(SECRET, "{}");
    let send = async |connection: &mut Connection, account: &str, id: usize| {
        connection.send_signed_webhook(&format!("/webhooks/{account}/code"), &body, &id.to_string()).await
    };
    let take_all = async {
        let (began, mut ticks) = (Instant::now(), tokio::time::interval(PAUSE));
        let (mut connections, mut ids, mut refused_in_a_row) = (Vec::new(), 0.., 0);
        for _ in 0..SENDERS {
            connections.push(caller.keep_alive(address).await?);
        }
        let mut full = None::<Instant>;
        while refused_in_a_row < IDS_FOR_ALL_GROUPS || full.is_none_or(|at| at.elapsed() < HOLD) {
            ensure!(began.elapsed() < 2 * PATIENCE, "the ids of {} webhooks were not too many", ids.start);
            for result in join_all(connections.iter_mut().zip(&mut ids).map(|(to, id)| send(to, GREEDY, id))).await {
                refused_in_a_row = match result {
                    Err(refusal) if refusal.to_string().contains("`DeduplicationIds`") => refused_in_a_row + 1,
                    result => result.map(|_| 0)?,
                };
            }
            full = full.or((refused_in_a_row >= IDS_FOR_ALL_GROUPS).then(Instant::now));
            ticks.tick().await;
        }
        let mut connection = caller.keep_alive(address).await?;
        for id in 0..IDS_FOR_ALL_GROUPS {
            send(&mut connection, OTHER, id).await.context("another account was refused")?;
        }
        Ok(())
    };
    turn("the ids of webhooks", Box::pin(take_all)).await
}
