//! Tests that subscriptions and tails of a role session use the role's permissions and end with the session.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::client::subscription::{Following, Subscription};
use bascule_api::error::Error;
use bascule_api::iam::v1::{AssumeRoleRequest, RevokeRoleSessionsRequest};
use bascule_api::reasons::Reason;
use bascule_api::v1::TailEventsRequest;
use bascule_api::v1::tail_events_response::Says;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, document, trust};
use bascule_tests::{Outcome, command};
use tokio::time::timeout;

const OTHER: &str = "111122223333";
/// Timeout for an immediate response on a busy machine.
const SOON: Duration = Duration::from_secs(30);

async fn subscribe(client: &Client, queue: &str) -> Result<Subscription, Error> {
    let following = Following { queue_name: queue.to_owned(), credits: 10, visibility_timeout: None };
    client.session().subscribe(following).await
}

/// Subscribes and returns the rejection. Fails if the subscription is accepted.
async fn refused(client: &Client, queue: &str) -> Outcome<(Reason, String)> {
    let next = async { subscribe(client, queue).await?.message().await };
    told(timeout(SOON, next).await.context("nothing is said")?)
}

fn told<T: std::fmt::Debug>(ended: Result<T, Error>) -> Outcome<(Reason, String)> {
    match ended {
        Err(Error::Refused(refusal)) => Ok((refusal.reason, refusal.message.clone())),
        other => anyhow::bail!("{other:?}"),
    }
}

async fn tailed(client: &Client) -> Result<Option<Says>, Error> {
    client.session().tail(TailEventsRequest::default()).await?.next().await
}

#[tokio::test(flavor = "multi_thread")]
async fn subscription_reads_the_queue_in_the_session_account() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let other = principals.account(OTHER, "").await?;
    // The same name in both accounts, and one connection for both callers.
    for (client, source) in [(principals.operator(), "ours"), (&other, "theirs")] {
        client.queued("inbox", r#"{"source":["ours","theirs"]}"#).await?;
        client.put_one(entry(source, "sold", "{}")).await?;
    }
    for (client, source) in [(&other, "theirs"), (principals.operator(), "ours")] {
        let mut stream = subscribe(client, "inbox").await?;
        let message = timeout(SOON, stream.message()).await.context(source)??;
        ensure!(message.body.contains(&format!("\"source\":\"{source}\"")), "{source}: {}", message.body);
        stream.ack(vec![message.receipt_handle]).await?;
        stream.close().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_subscribes_and_deletes_as_the_session() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let other = principals.account(OTHER, "").await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("token");
    let request = AssumeRoleRequest {
        role_arn: format!("arn:aws:iam::{OTHER}:role/OrganizationAccountAccessRole"),
        role_session_name: "night".to_owned(),
        ..AssumeRoleRequest::default()
    };
    let token = principals.operator().session().sessions().assume_role(request).await?.into_inner().session_token;
    write_private(&file, &token)?;
    for (client, source) in [(principals.operator(), "ours"), (&other, "theirs")] {
        client.queued("inbox", r#"{"source":["ours","theirs"]}"#).await?;
        client.put_one(entry(source, "sold", "{}")).await?;
    }
    let file = file.to_string_lossy().into_owned();
    let words = ["queue", "subscribe", "inbox", "--delete", "--count", "1", "--session-token-file", &file];
    let said = command::run(&daemon, &words)?;
    ensure!(said.code == Some(0) && said.output.contains("theirs"), "{said:?}");
    // The message in the user's own account is untouched, and the other account's was consumed.
    ensure!(principals.operator().drain_at_least("inbox", 1).await?.len() == 1);
    ensure!(other.drain("inbox").await?.is_empty());
    Ok(())
}

fn write_private(path: &Path, text: &str) -> Outcome {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    Ok(file.write_all(text.as_bytes())?)
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_has_role_permissions_and_ends_with_its_session() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let operator = principals.operator();
    operator.queue("inbox").await?;
    let (queue, bus) = (
        format!("arn:aws:sqs:us-east-1:{ACCOUNT}:inbox"),
        format!("arn:aws:events:us-east-1:{ACCOUNT}:event-bus/default"),
    );
    let open = trust(r#"{"AWS":"000000000000"}"#);
    let arn = operator.role("idle", &open, &document(&[("Allow", "sqs:ListQueues", "*")])).await?;
    // The operator may subscribe and tail, but the role may do neither.
    let idle = operator.assume(&arn, "night").await?;
    let (reason, message) = refused(&idle, "inbox").await?;
    ensure!(reason == Reason::AccessDenied && message.contains("assumed-role/idle/night"), "{reason:?} {message}");
    let (reason, message) = told(tailed(&idle).await)?;
    ensure!(reason == Reason::AccessDenied && message.contains("assumed-role/idle/night"), "{reason:?} {message}");

    let rights = document(&[("Allow", "sqs:ReceiveMessage", &queue), ("Allow", "bascule:TailEvents", &bus)]);
    let arn = operator.role("reader", &open, &rights).await?;
    let reader = operator.assume(&arn, "night").await?;
    let mut stream = subscribe(&reader, "inbox").await?;
    let mut tail = reader.session().tail(TailEventsRequest::default()).await?;
    ensure!(matches!(timeout(SOON, tail.next()).await??, Some(Says::Started(_))));
    ensure!(timeout(Duration::from_millis(300), stream.message()).await.is_err(), "there is no message");
    let revoke = RevokeRoleSessionsRequest { role_name: "reader".to_owned(), ..RevokeRoleSessionsRequest::default() };
    operator.session().roles().revoke_role_sessions(revoke).await?;
    for (reason, message) in [
        told(timeout(SOON, stream.message()).await.context("the subscription outlives its session")?)?,
        told(timeout(SOON, tail.next()).await.context("the tail outlives its session")?)?,
    ] {
        ensure!(reason == Reason::AccessDenied && message.contains("revoked"), "{reason:?} {message}");
    }
    Ok(())
}
