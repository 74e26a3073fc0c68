//! Measures how many bytes of tables a node needs for each byte that is put, by how many places keep the events, and
//! how many remain once nothing needs them and the node is idle.

use std::io::{self, Write as _};
use std::time::Duration;

use anyhow::ensure;
use bascule_api::v1::DeleteArchiveRequest;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::table_size::{ORDER_BYTES, ORDERS, put_orders, table_bytes};
use bascule_tests::{Outcome, wait};

const EVENTS: u64 = 5_000;
/// A node flushes its rows every minute.
const IDLE_TIME: Duration = Duration::from_secs(75);
/// Each row's name, its number of queues, and whether it has an archive.
const ROWS: [(&str, usize, bool); 4] = [
    ("an archive", 0, true),
    ("one queue", 1, false),
    ("ten queues", 10, false),
    ("ten queues and an archive", 10, true),
];

/// Returns the running node after all is deleted again, the size of its tables without events, and that with them.
async fn fill_and_empty(queues: usize, has_archive: bool) -> Outcome<(Daemon, u64, u64)> {
    let mut daemon = Daemon::start(&Options::default().set("limits.principal_calls_per_second=1000000"))?;
    let (client, names) = (Client::operator(&daemon).await?, Vec::from_iter((0..queues).map(|nth| format!("q{nth}"))));
    for name in &names {
        client.queued(name, ORDERS).await?;
    }
    if has_archive {
        client.archive("orders", "", "").await?;
    }
    let empty = flushed_bytes(&mut daemon)?;
    put_orders(&Client::operator(&daemon).await?, EVENTS).await?;
    let full = flushed_bytes(&mut daemon)?;
    let client = Client::operator(&daemon).await?;
    for name in &names {
        ensure!(client.drain_at_least(name, EVENTS as usize).await?.len() as u64 == EVENTS, "`{name}` has repeats");
    }
    if has_archive {
        let request = DeleteArchiveRequest { name: "orders".to_owned(), ..DeleteArchiveRequest::default() };
        client.session().archives().delete_archive(request).await?;
    }
    Ok((daemon, empty, full))
}

/// A node writes all its rows when it stops.
fn flushed_bytes(daemon: &mut Daemon) -> Outcome<u64> {
    daemon.terminate()?;
    let bytes = table_bytes(&daemon.data())?;
    daemon.start_again()?;
    Ok(bytes)
}

#[tokio::main]
async fn main() -> Outcome {
    let (mut out, mut measured) = (io::stdout(), Vec::new());
    for (name, queues, has_archive) in ROWS {
        measured.push((name, fill_and_empty(queues, has_archive).await?));
    }
    wait::let_pass(IDLE_TIME, "the nodes free their space without any call").await;
    writeln!(
        out,
        "| {EVENTS} orders of {ORDER_BYTES} bytes in | Tables per byte put | After deleting all |\n|---|---|---|"
    )?;
    for (name, (daemon, empty, full)) in measured {
        let per_byte = |bytes: u64| bytes.saturating_sub(empty) as f64 / (EVENTS * ORDER_BYTES as u64) as f64;
        writeln!(out, "| {name} | {:.2} | {:.2} |", per_byte(full), per_byte(table_bytes(&daemon.data())?))?;
        daemon.end()?;
    }
    Ok(())
}
