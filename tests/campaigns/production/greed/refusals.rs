//! Users of the greedy account make denied calls until a node only counts them. Another account's are still recorded.

use std::time::Instant;

use anyhow::ensure;
use bascule_api::admin::v1::UpdateAccountQuotasRequest;
use bascule_tests::client::{Client, reason};
use bascule_tests::{Outcome, audit};
use futures_util::future::try_join_all;

use super::{GREEDY, Greedy, OTHER, PAUSE, TURN, Turn, turn};

/// Each has a limit of its own. Together they can exceed their account's share.
const USERS: [&str; 3] = ["denied-1", "denied-2", "denied-3"];
/// The calls of each user after a pause. The share counts by the minute, and a turn can lie half in each of two.
const CALLS: usize = 5;
/// The other account makes one call after this many pauses.
const OTHER_INTERVAL: usize = 20;

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    let mut users = Vec::new();
    for name in USERS {
        let login = greedy.world.cluster.create_user(&greedy.clients[0], name, "").await?;
        greedy.world.cluster.await_views().await?;
        users.push(Client::connect(&login.contexts[0]).await?);
    }
    let mut pauses = 0_usize;
    let flood = async {
        let (began, mut ticks) = (Instant::now(), tokio::time::interval(PAUSE));
        while began.elapsed() < TURN {
            let callers = users.iter().flat_map(|user| [user; CALLS]);
            try_join_all(
                callers.chain(pauses.is_multiple_of(OTHER_INTERVAL).then_some(&greedy.other)).map(denied_call),
            )
            .await?;
            pauses += 1;
            ticks.tick().await;
        }
        Ok(())
    };
    let played = turn("the records of refusals", Box::pin(flood)).await?;
    let reader = greedy.management().await?;
    let recorded = async |user: &str| {
        let attributes = [("Username", user), ("EventName", "UpdateAccountQuotas")];
        Outcome::Ok(audit::records(reader.session(), &attributes).await?.len())
    };
    let (own, others) = (recorded(USERS[0]).await?, recorded(&format!("app-{OTHER}")).await?);
    ensure!(own < pauses * CALLS, "all {own} refusals of a greedy user were recorded");
    ensure!(others == pauses.div_ceil(OTHER_INTERVAL), "another account has {others} records after {pauses} pauses");
    Ok(played)
}

/// Only the management account may make this call.
async fn denied_call(client: &Client) -> Outcome {
    let request = UpdateAccountQuotasRequest { account_id: GREEDY.to_owned(), ..Default::default() };
    let result = client.session().quotas().update_account_quotas(request).await;
    ensure!(result.as_ref().is_err_and(|it| reason(it) == "ACCESS_DENIED"), "{result:?}");
    Ok(())
}
