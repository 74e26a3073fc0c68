//! Buses of the greedy account log more than the file takes. Another account's bus loses no record.
//!
//! The file is a pipe that the campaign reads slowly. Outrunning a real disk would take all of the processors.

use std::path::Path;

use anyhow::ensure;
use bascule_api::v1::{LogConfig, LogDestination, LogDetail, LogLevel, PutEventsRequestEntry, UpdateEventBusRequest};
use bascule_tests::Outcome;
use bascule_tests::chance::TestRng;
use bascule_tests::client::Client;
use rustix::fs::{CWD, Mode, mkfifoat};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::unix::pipe;
use tokio::time::{sleep, timeout};

use super::{GREEDY, Greedy, OTHER, PATIENCE, PAUSE, Turn, noise, turn};

const PIPE: &str = "delivery.log";
/// Without the account's share, they would leave little of the memory to other buses.
const BUSES: usize = 8;
/// Their unread records are more than the whole memory.
const EVENTS: usize = 1_200;
const EVENT_BYTES: usize = 50_000;
/// One record is read after this many pauses.
const READ_INTERVAL: usize = 5;
/// The other account puts one event after this many pauses.
const OTHER_INTERVAL: usize = 20;

pub(super) fn setting(folder: &Path) -> Outcome<String> {
    mkfifoat(CWD, folder.join(PIPE), Mode::RUSR | Mode::WUSR)?;
    Ok(format!("delivery.log_file={}", folder.join(PIPE).display()))
}

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    let pipe =
        pipe::OpenOptions::new().read_write(true).open_receiver(greedy.world.cluster.folder.path().join(PIPE))?;
    let (mut lines, mut kept, mut expected) = (BufReader::new(pipe).lines(), String::new(), Vec::new());
    for (client, buses) in greedy.both().into_iter().zip([BUSES, 1]) {
        for number in 0..buses {
            create_logged_bus(client, &bus_name(number), LogDestination::File).await?;
        }
    }
    // Only the other account's records and the gaps matter.
    let is_kept = |line: &str| line.contains(OTHER) || line.contains("LOG_RECORDS_DROPPED");
    let flood = async {
        let mut random = TestRng::from_env("greed");
        let mut event =
            |bus| PutEventsRequestEntry { event_bus_name: bus_name(bus), ..noise(&mut random, EVENT_BYTES) };
        for pauses in 0..EVENTS {
            let (put, ()) = tokio::join!(greedy.clients[0].put_one(event(pauses % BUSES)), sleep(PAUSE / 2));
            put?;
            if pauses % OTHER_INTERVAL == 0 {
                expected.push(greedy.other.put_one(event(0)).await?);
            }
            if pauses % READ_INTERVAL == 0
                && let Ok(line) = timeout(PAUSE, lines.next_line()).await
            {
                kept.extend(line?.filter(|line| is_kept(line)).map(|line| line + "\n"));
            }
        }
        Ok(())
    };
    let played = turn("the memory of the delivery log", Box::pin(flood)).await?;
    // The node has written everything when the pipe stays empty.
    while let Ok(line) = timeout(PATIENCE / 20, lines.next_line()).await {
        kept.extend(line?.filter(|line| is_kept(line)).map(|line| line + "\n"));
    }
    let has_gap = |account| kept.lines().any(|line| line.contains("LOG_RECORDS_DROPPED") && line.contains(account));
    ensure!(has_gap(GREEDY), "the greedy account's log has no gap");
    let lost = expected.iter().filter(|id| !kept.contains(*id)).count();
    ensure!(lost == 0 && !has_gap(OTHER), "another account's log has a gap, and lacks {lost} events");
    Ok(played)
}

fn bus_name(number: usize) -> String {
    format!("logged-{number}")
}

pub(super) async fn create_logged_bus(client: &Client, name: &str, to: LogDestination) -> Outcome {
    client.bus(name).await?;
    let log = LogConfig {
        level: LogLevel::Trace.into(),
        include_detail: LogDetail::Full.into(),
        destinations: vec![to.into()],
        ..Default::default()
    };
    let request = UpdateEventBusRequest { name: name.to_owned(), log_config: Some(log), ..Default::default() };
    client.session().event_buses().update_event_bus(request).await?;
    Ok(())
}
