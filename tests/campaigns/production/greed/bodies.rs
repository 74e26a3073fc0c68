//! The greedy account holds the memory of one node's AWS endpoint with large requests that it never completes.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::daemon::Daemon;
use bascule_tests::https::Caller;
use futures_util::future::try_join_all;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{sleep, sleep_until};
use tokio_rustls::client::TlsStream;

use super::{Greedy, Turn, turn};

/// The largest request.
const BODY_BYTES: usize = 4 << 20;
/// Their requests are more than the endpoint's whole memory.
const SENDERS: u8 = 70;
/// The senders use this many loopback addresses, so that none meets the limit of one address.
const ADDRESSES: u8 = 7;
/// The endpoint waits this long for a body.
const BODY_TIME: Duration = Duration::from_secs(10);
/// The senders begin within one [`BODY_TIME`], and all hold their requests for a second one.
const SPAN: Duration = BODY_TIME.saturating_mul(2);

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    let to = greedy.world.cluster.of_first_node(Daemon::aws).await?;
    let [own, other] = [&greedy.login, greedy.other_login].map(|it| Caller::new(it.contexts.first(), "http/1.1"));
    let (own, spaces) = (&own, &vec![b' '; BODY_BYTES - 1]);
    let hold = |sender: u8| async move {
        let (began, mut is_refused) = (Instant::now(), false);
        sleep(BODY_TIME * u32::from(sender) / u32::from(SENDERS)).await;
        while began.elapsed() < SPAN {
            let next = Instant::now() + BODY_TIME;
            let mut stream = connect(own, 2 + sender % ADDRESSES, to).await?;
            // A connection counts for an account from its first call.
            put(&mut stream, 0).await?;
            let reply = exchange(&mut stream, BODY_BYTES, spaces).await;
            is_refused |= reply.is_ok_and(|reply| reply.contains("too many large requests"));
            sleep_until(next.into()).await;
        }
        Outcome::Ok(is_refused)
    };
    let send_large = async {
        let began = Instant::now();
        while began.elapsed() < SPAN {
            put(&mut connect(&other, 1, to).await?, 900_000).await.context("another account was refused")?;
            sleep(BODY_TIME / 4).await;
        }
        Ok(())
    };
    let take_all = async {
        let (refused, ()) = tokio::try_join!(try_join_all((0..SENDERS).map(hold)), send_large)?;
        ensure!(refused.contains(&true), "no large request was refused");
        Ok(())
    };
    turn("the requests of the AWS endpoint", Box::pin(take_all)).await
}

pub(super) async fn connect(caller: &Caller, host: u8, to: SocketAddr) -> Outcome<TlsStream<TcpStream>> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((Ipv4Addr::new(127, 0, 0, host), 0).into())?;
    Box::pin(caller.handshake(socket.connect(to).await?)).await
}

/// Puts a small event, in a request that is padded with spaces.
async fn put(stream: &mut TlsStream<TcpStream>, padding_bytes: usize) -> Outcome {
    let entries = json!({"Entries": [{"Source": "greedy", "DetailType": "large", "Detail": "{}"}]});
    let body = entries.to_string() + &" ".repeat(padding_bytes);
    let reply = exchange(stream, body.len(), body.as_bytes()).await?;
    ensure!(reply.contains(r#""FailedEntryCount":0"#), "{reply}");
    Ok(())
}

/// Announces a body of `length`, sends `body`, and returns the response.
async fn exchange(stream: &mut TlsStream<TcpStream>, length: usize, body: &[u8]) -> Outcome<String> {
    let head = format!(
        "POST / HTTP/1.1\r\nhost: localhost\r\nx-amz-target: AWSEvents.PutEvents\r\n\
         content-type: application/x-amz-json-1.1\r\ncontent-length: {length}\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await?;
    // A refusal closes the connection while the body is being written.
    if stream.write_all(body).await.is_ok() {
        let _ = stream.flush().await;
    }
    let mut reply = Vec::new();
    while !reply.ends_with(b"}") && stream.read_buf(&mut reply).await? > 0 {}
    Ok(String::from_utf8_lossy(&reply).into_owned())
}
