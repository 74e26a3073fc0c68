//! Runs the Rust client examples, the Python example if grpcio is installed, and the example shop.
//!
//! In: the examples' own files, and a daemon.
//! Out: the events that the examples put and received.
//! Never: a copy of an example.

#[expect(dead_code, reason = "its main is what `cargo run --example` calls")]
#[path = "../../crates/api/examples/follow_queue.rs"]
mod follow_queue;
#[expect(dead_code, reason = "its main is what `cargo run --example` calls")]
#[path = "../../crates/api/examples/put_events.rs"]
mod put_events;

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::ledger::read_event;
use bascule_tests::repository::in_repository;
use bascule_tests::{is_long, skip};

#[tokio::test(flavor = "multi_thread")]
async fn rust_examples_receive_the_events_they_put() -> Outcome {
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", r#"{"source":["example.rust"]}"#).await?;
    let context = daemon.context()?;
    let mut owed: BTreeSet<String> =
        put_events::put(&context, 250).await.map_err(anyhow::Error::from_boxed)?.into_iter().collect();
    assert_eq!(owed.len(), 250);
    let mut failed = BTreeSet::new();
    let followed = follow_queue::follow(&context, "inbox", |body| {
        let id = read_event(body).map(|event| event.id).unwrap_or_default();
        // Fail the first delivery of 25 messages.
        if failed.len() < 25 && failed.insert(id.clone()) {
            return Err("not now".to_owned());
        }
        owed.remove(&id);
        Ok(owed.is_empty())
    });
    tokio::time::timeout(Duration::from_secs(60), followed)
        .await
        .context("not everything came")?
        .map_err(anyhow::Error::from_boxed)?;
    ensure!(owed.is_empty() && failed.len() == 25, "{} are missing", owed.len());
    ensure!(client.receive("inbox", None).await?.is_empty(), "what was acknowledged is there still");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn python_example_receives_the_events_it_puts() -> Outcome {
    let python = std::env::var("BASCULE_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let has = Command::new(&python).args(["-c", "import grpc, grpc_status, grpc_tools, tomllib"]).output();
    if !has.is_ok_and(|output| output.status.success()) {
        let reason = "python3 has no grpcio; BASCULE_PYTHON may name one that has";
        skip("examples::python_example_receives_the_events_it_puts", reason)?;
        return Ok(());
    }
    let daemon = Daemon::start(&Options::default())?;
    let script = in_repository("examples/python/put_and_receive.py");
    let context = daemon.context_path();
    let events = if is_long() { 10_000 } else { 500 };
    let count = events.to_string();
    let run = move || Command::new(python).arg(script).arg("--context").arg(context).args(["--count", &count]).output();
    let output = tokio::task::spawn_blocking(run).await??;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(output.status.success(), "{said}\n{}", String::from_utf8_lossy(&output.stderr));
    ensure!(said.contains(&format!("put {events} events")) && said.contains("0 are missing"), "{said}");
    Ok(())
}

/// Waits until the shop shows each case that its page describes, and checks that the worker lacks other rights.
const SHOP_CHECK: &str = r#"
has() { for _ in $(seq 600); do "$BASCULE" $1 | grep -q "$2" && return; sleep 0.2; done; echo "never: $1" >&2; exit 1; }
has "event search --bus shop --detail-type Parcel --outcome delivered" shop.packer
has "event search --bus shop --outcome archived" shop.checkout
has "dead-letter list --bus shop -o json" "cannot ship order 5 to AQ"
has "dead-letter list --bus shop -o json" "amount"
"$BASCULE" --context "${BASCULE_CONTEXT%/node/*}/packer/context.toml" pipe stop orders 2>&1 | grep ACCESS_DENIED
"#;

#[test]
fn the_shop_ships_orders_and_shows_its_faults() -> Outcome {
    if !is_long() || std::env::var_os("SHOP_PACKER").is_none() {
        return Ok(skip("examples::the_shop_ships_orders_and_shows_its_faults", "it runs with `./x test --long`")?);
    }
    let run = in_repository("examples/shop/run");
    let output = Command::new(run).args(["sh", "-c", SHOP_CHECK]).output()?;
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    ensure!(output.status.success() && stdout.contains("http://127.0.0.1:"), "{stdout}{stderr}");
    Ok(())
}
