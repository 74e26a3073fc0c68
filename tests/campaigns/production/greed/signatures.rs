//! Users of the greedy account send signed changes until one node's AWS endpoint remembers no more of them.

use anyhow::{Context as _, ensure};
use bascule_egress::aws::credentials::Credentials;
use bascule_egress::aws::sigv4;
use bascule_model::time::Millis;
use bascule_tests::Outcome;
use bascule_tests::chance::now_ms;
use bascule_tests::client::Client;
use bascule_tests::daemon::Daemon;
use bascule_tests::https::{Caller, Connection};
use bascule_tests::principals::allow;
use futures_util::future::try_join_all;
use hyper::Request;

use super::resources::access_key;
use super::{GREEDY, Greedy, OTHER, PAUSE, Turn, repeat, turn};

/// Each has a limit of its own. Together they can exceed their account's share.
const USERS: usize = 8;
const USER_LIMIT_CHANGES: usize = 50_000;
/// The endpoint remembers an unknown operation too, and that needs no write.
const UNKNOWN: &str = "Absent";

struct Signer {
    credentials: Credentials,
    connection: Connection,
    calls: usize,
}

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    let fill = async |number| {
        let mut user = Box::pin(Signer::create(greedy, (&greedy.clients[0], GREEDY), number)).await?;
        while !user.is_refused().await? {
            ensure!(user.calls <= USER_LIMIT_CHANGES, "a user was not refused");
        }
        Ok(())
    };
    // At the pace of a turn, the first would be forgotten before the share is full.
    try_join_all((0..USERS).map(fill)).await?;
    let mut own = Box::pin(Signer::create(greedy, (&greedy.clients[0], GREEDY), USERS)).await?;
    let mut other = Box::pin(Signer::create(greedy, (&greedy.other, OTHER), USERS + 1)).await?;
    let hold = repeat(1, PAUSE, async |_| {
        // A refusal closes the connection.
        own.connection = connect(greedy).await?;
        ensure!(own.is_refused().await?, "a new user of the greedy account was not refused");
        other.call("PutRule").await.context("another account was refused")
    });
    turn("the changes that the AWS endpoint remembers", Box::pin(hold)).await
}

async fn connect(greedy: &Greedy<'_>) -> Outcome<Connection> {
    Caller::new(None, "http/1.1").keep_alive(greedy.world.cluster.of_first_node(Daemon::aws).await?).await
}

impl Signer {
    async fn create(greedy: &Greedy<'_>, (owner, account): (&Client, &str), number: usize) -> Outcome<Self> {
        let (cluster, user_name) = (&greedy.world.cluster, format!("signer-{number}-{account}"));
        cluster.create_user(owner, &user_name, &allow("*", "*")).await?;
        let credentials = access_key(owner, user_name).await?;
        Ok(Self { credentials, connection: connect(greedy).await?, calls: 0 })
    }

    async fn is_refused(&mut self) -> Outcome<bool> {
        let error = self.call(UNKNOWN).await.err().context("an unknown operation succeeded")?.to_string();
        let is_refused = error.contains("too many changes");
        ensure!(is_refused || error.contains("UnknownOperation"), "after {} calls: {error}", self.calls);
        Ok(is_refused)
    }

    async fn call(&mut self, operation: &str) -> Outcome {
        self.calls += 1;
        let mut request = Request::post("https://localhost/")
            .header("x-amz-target", format!("AWSEvents.{operation}"))
            .header("content-type", "application/x-amz-json-1.1")
            .header("amz-sdk-invocation-id", self.calls)
            .body(r#"{"Name":"signed","EventPattern":"{\"source\":[\"signed\"]}"}"#.into())?;
        sigv4::sign(&mut request, &self.credentials, "us-east-1", "events", Millis(now_ms()))?;
        self.connection.send(request).await.map(drop)
    }
}
