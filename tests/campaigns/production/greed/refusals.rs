//! Users of the greedy account make denied calls until a node only counts them. Another account's are still recorded.

use anyhow::ensure;
use bascule_api::admin::v1::UpdateAccountQuotasRequest;
use bascule_tests::client::{Client, reason};
use bascule_tests::{Outcome, audit};
use futures_util::future::try_join_all;

use super::{GREEDY, Greedy, OTHER, PAUSE, Turn, turn};

/// Each has a limit of its own. Together they can exceed their account's share.
const USERS: [&str; 3] = ["denied-333333333333-1", "denied-333333333333-2", "denied-333333333333-3"];
/// The calls of each user after a pause.
const CALLS: usize = 10;
/// The share counts by the minute, and a turn can lie half in each of two. Half of these are enough to exceed it.
const PAUSES: usize = 700;
/// The other account makes one call after this many pauses.
const OTHER_INTERVAL: usize = 10;

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    let mut users = Vec::new();
    for name in USERS {
        let login = greedy.world.cluster.create_user(&greedy.clients[0], name, "").await?;
        greedy.world.cluster.await_views().await?;
        users.push(Client::connect(&login.contexts[0]).await?);
    }
    let flood = async {
        let mut ticks = tokio::time::interval(PAUSE);
        for pauses in 0..PAUSES {
            let callers = users.iter().flat_map(|user| [user; CALLS]);
            try_join_all(
                callers.chain(pauses.is_multiple_of(OTHER_INTERVAL).then_some(&greedy.other)).map(denied_call),
            )
            .await?;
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
    ensure!(own < PAUSES * CALLS, "all {own} refusals of a greedy user were recorded");
    ensure!(others == PAUSES.div_ceil(OTHER_INTERVAL), "another account has {others} records after {PAUSES} pauses");
    Ok(played)
}

/// Only the management account may make this call.
async fn denied_call(client: &Client) -> Outcome {
    let request = UpdateAccountQuotasRequest { account_id: GREEDY.to_owned(), ..Default::default() };
    let result = client.session().quotas().update_account_quotas(request).await;
    ensure!(result.as_ref().is_err_and(|it| reason(it) == "ACCESS_DENIED"), "{result:?}");
    Ok(())
}
