//! Programs built on the released Rust client work against the current daemon. `./x released-client` builds them and runs this test.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::ensure;
use bascule_api::v1::DescribeQueueRequest;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::{Outcome, skip, wait};

/// Names the directory with the examples of one release.
const PROGRAMS_ENV: &str = "BASCULE_RELEASED_CLIENT";
/// How many events `put_events` sends.
const EVENTS: u64 = 100;

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn example(program: &Path, daemon: &Daemon) -> Outcome<Command> {
    let context = daemon.context()?;
    let mut command = Command::new(program);
    command.arg(&context.endpoint);
    for (name, pem) in [("client-ca.pem", &context.ca), ("client.pem", &context.cert), ("client.key", &context.key)] {
        let path = daemon.home().join(name);
        fs::write(&path, pem)?;
        command.arg(path);
    }
    Ok(command)
}

async fn wait_until_empty(client: &Client, queue: &str) -> Outcome {
    wait::until("follow_queue acknowledges all messages", Duration::from_secs(60), async || {
        let request = DescribeQueueRequest { queue_name: queue.to_owned(), ..DescribeQueueRequest::default() };
        let depth = client.session().queues().describe_queue(request).await?.into_inner();
        Ok((depth.visible_message_count + depth.in_flight_message_count == 0).then_some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_released_client_publishes_and_consumes() -> Outcome {
    let Some(programs) = std::env::var_os(PROGRAMS_ENV) else {
        skip("releases::rust_client::the_released_client_publishes_and_consumes", "run `./x released-client`")?;
        return Ok(());
    };
    let [put_events, follow_queue] = ["put_events", "follow_queue"].map(|name| Path::new(&programs).join(name));
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", r#"{"source":["example.rust"]}"#).await?;

    let put = example(&put_events, &daemon)?.output()?;
    ensure!(put.status.success(), "put_events failed: {}", String::from_utf8_lossy(&put.stderr));

    let printed = daemon.home().join("received.jsonl");
    let consumer = KillOnDrop(example(&follow_queue, &daemon)?.arg("inbox").stdout(File::create(&printed)?).spawn()?);
    wait_until_empty(&client, "inbox").await?;
    drop(consumer);
    let mut numbers = BTreeSet::new();
    for line in fs::read_to_string(printed)?.lines() {
        numbers.extend(serde_json::from_str::<serde_json::Value>(line)?["detail"]["number"].as_u64());
    }
    assert_eq!(numbers, (0..EVENTS).collect());

    let missing = example(&follow_queue, &daemon)?.arg("missing").output()?;
    let error = String::from_utf8_lossy(&missing.stderr);
    ensure!(!missing.status.success() && error.contains("ResourceNotFound"), "unexpected error: {error}");
    Ok(())
}
