//! The greedy account holds the memory of one node's AWS endpoint with large responses that it never reads.

use std::net::SocketAddr;

use anyhow::ensure;
use bascule_egress::aws::credentials::Credentials;
use bascule_egress::aws::sigv4;
use bascule_model::time::Millis;
use bascule_tests::Outcome;
use bascule_tests::chance::now_ms;
use bascule_tests::daemon::Daemon;
use bascule_tests::https::Caller;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;

use super::resources::{access_key, fill_queue};
use super::{GREEDY, Greedy, OTHER, PAUSE, Turn, bodies, exhaust, turn};

const QUEUE: &str = "large";
/// The receivers use this many loopback addresses, so that none meets the limit of one address.
const ADDRESSES: usize = 5;
/// They are more than the endpoint's whole memory.
const MOST_RESPONSES: usize = 60;

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    let mut keys = Vec::new();
    for (client, account) in greedy.both().into_iter().zip([GREEDY, OTHER]) {
        // XML makes it five times as large, which is more than the kernel buffers.
        fill_queue(client, QUEUE, 1, &"&".repeat(1_000_000)).await?;
        keys.push(access_key(client, format!("app-{account}")).await?);
    }
    let (to, mut held) = (greedy.world.cluster.of_first_node(Daemon::aws).await?, Vec::new());
    let take_all = exhaust(5 * PAUSE, async |number| {
        let response = receive(&keys[0], GREEDY, 2 + (number % ADDRESSES) as u8, to).await?;
        if response.status() == 200 {
            held.push(response);
            ensure!(held.len() <= MOST_RESPONSES, "{} unread responses were not too many", held.len());
            return Ok(false);
        }
        let refusal = format!("{:?}", response.collect().await?.to_bytes());
        ensure!(refusal.contains("too many large"), "after {} responses: {refusal}", held.len());
        let body = receive(&keys[1], OTHER, 1, to).await?.collect().await?.to_bytes();
        ensure!(body.len() > 1_000_000, "another account was refused: {body:?}");
        tokio::time::sleep(40 * PAUSE).await;
        Ok(true)
    });
    turn("the responses of the AWS endpoint", Box::pin(take_all)).await
}

async fn receive(key: &Credentials, account: &str, host: u8, to: SocketAddr) -> Outcome<Response<Incoming>> {
    let stream = bodies::connect(&Caller::new(None, "http/1.1"), host, to).await?;
    let (mut sender, connection) = Box::pin(http1::handshake(TokioIo::new(stream))).await?;
    tokio::spawn(connection);
    let url = format!("https://localhost/{account}/{QUEUE}");
    let form = format!("Action=ReceiveMessage&Version=2012-11-05&VisibilityTimeout=0&QueueUrl={url}");
    let request = Request::post("https://localhost/").header("content-type", "application/x-www-form-urlencoded");
    let mut request = request.body(Bytes::from(form))?;
    sigv4::sign(&mut request, key, "us-east-1", "sqs", Millis(now_ms()))?;
    Ok(sender.send_request(request.map(Full::new)).await?)
}
