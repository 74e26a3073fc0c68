//! Users of the greedy account take sessions, links and connections of one node's console until they are refused.

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::browser::{Browser, link_for};
use bascule_tests::client::Client;
use bascule_tests::principals::allow;

use super::{GREEDY, Greedy, Login, PAUSE, Turn, hold, turn};

/// A user's further links or sessions replace its oldest.
const LINKS_PER_USER: usize = 16;
/// Their links are more than an account's share.
const USERS: usize = 170;

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Vec<Turn>> {
    let (cluster, mut users) = (&greedy.world.cluster, Vec::new());
    for number in 0..USERS {
        users.push(
            cluster.create_user(&greedy.clients[0], &format!("viewer-{GREEDY}-{number}"), &allow("*", "*")).await?,
        );
    }
    let browser = Browser::of(&greedy.clients[0]).await?;
    let take_all = async {
        exhaust(&users, async |client| Browser::of(client).await.map(drop)).await?;
        Browser::of(&greedy.other).await.context("another account was refused").map(drop)?;
        hold().await;
        Ok(())
    };
    let sessions = turn("sessions of the console", Box::pin(take_all)).await?;
    let take_all = async {
        exhaust(&users, async |client| link_for(client).await.map(drop)).await?;
        let (mut held, mut refusal) = (Vec::new(), String::new());
        while let Ok(connection) = browser.hold_connection().await.map_err(|error| refusal = error.to_string()) {
            held.push(connection);
            tokio::time::sleep(PAUSE / 3).await;
        }
        ensure!(refusal.contains("its share"), "after {} connections: {refusal}", held.len());
        let other = async { Browser::of(&greedy.other).await?.hold_connection().await };
        other.await.context("another account was refused").map(drop)?;
        hold().await;
        Ok(())
    };
    Ok(vec![sessions, turn("links and connections of the console", Box::pin(take_all)).await?])
}

async fn exhaust(users: &[Login], take: impl AsyncFn(&Client) -> Outcome) -> Outcome {
    let mut refusal = String::new();
    for user in users {
        let client = Client::connect(&user.contexts[0]).await?;
        for _ in 0..LINKS_PER_USER {
            refusal = take(&client).await.err().map(|it| it.to_string()).unwrap_or_default();
        }
        tokio::time::sleep(PAUSE).await;
    }
    ensure!(refusal.contains("its share"), "the last was not refused for its account: {refusal}");
    Ok(())
}
