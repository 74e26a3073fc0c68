//! A daemon whose default bus has the archive `kept`, and the calls that the replay tests share.

use std::ops::Range;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::v1::{self, PutEventsRequestEntry, Replay, ReplayState, StartReplayRequest};
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::{Outcome, command, wait};
use serde_json::Value;

pub const EVERYTHING: &str = r#"{"source":["shop"]}"#;
pub const REPLAYED: &str = r#"{"replay-name":[{"exists":true}]}"#;
pub const LIMIT: Duration = Duration::from_secs(120);
/// 2020-01-01T00:00:00Z.
const FIRST_SECOND: i64 = 1_577_836_800;

pub struct Fixture {
    pub daemon: Daemon,
    pub client: Client,
    /// Replays the whole archive under the name `again`.
    pub request: StartReplayRequest,
    /// More environment variables for [`Fixture::cli`].
    pub environment: Vec<(String, String)>,
}

impl Fixture {
    pub async fn start() -> Outcome<Self> {
        Self::with(&Options::default()).await
    }

    pub async fn with(options: &Options) -> Outcome<Self> {
        let daemon = Daemon::start(options)?;
        let client = Client::operator(&daemon).await?;
        Ok(Self { request: archive(&client, "kept", "default").await?, daemon, client, environment: Vec::new() })
    }

    /// Runs the CLI, checks its exit code, and returns its output and errors.
    pub fn cli(&self, line: &str, code: i32) -> Outcome<String> {
        let mut command = Command::new(Program::Command.find()?);
        command.args(line.split(' ')).args(["--output", "table"]).envs(self.environment.clone());
        let done = command.env("BASCULE_CONTEXT", self.daemon.context_path()).output()?;
        ensure!(done.status.code() == Some(code), "{line}: {done:?}");
        Ok(String::from_utf8([done.stdout, done.stderr].concat())?)
    }

    pub fn json(&self, line: &str) -> Outcome<Value> {
        command::run_json(&self.daemon, &line.split(' ').collect::<Vec<_>>())
    }

    /// Puts numbered events and returns their IDs.
    pub async fn put(&self, numbers: Range<u32>) -> Outcome<Vec<String>> {
        let mut ids = Vec::new();
        for call in numbers.map(event).collect::<Vec<_>>().chunks(10) {
            ids.extend(self.client.put(call.to_vec()).await?);
        }
        Ok(ids)
    }

    /// Empties a queue and returns its events in the order of their numbers.
    pub async fn events(&self, queue: &str) -> Outcome<Vec<Value>> {
        let messages = self.client.drain(queue).await?;
        let mut events = messages.iter().map(|it| serde_json::from_str(&it.body)).collect::<Result<Vec<Value>, _>>()?;
        events.sort_by_key(number);
        Ok(events)
    }

    pub async fn numbers(&self, queue: &str) -> Outcome<Vec<u64>> {
        Ok(self.events(queue).await?.iter().map(number).collect())
    }
}

/// An event whose time is `number` seconds into the year 2020.
pub fn event(number: u32) -> PutEventsRequestEntry {
    let time = Some(prost_types::Timestamp { seconds: FIRST_SECOND + i64::from(number), nanos: 0 });
    PutEventsRequestEntry { time, ..entry("shop", "order", &format!(r#"{{"n":{number}}}"#)) }
}

pub fn number(event: &Value) -> u64 {
    event["detail"]["n"].as_u64().unwrap_or(u64::MAX)
}

/// Creates an archive, and returns a request that replays it.
pub async fn archive(client: &Client, name: &str, bus: &str) -> Outcome<StartReplayRequest> {
    let describe = v1::DescribeEventBusRequest { name: bus.to_owned(), ..Default::default() };
    let arn = client
        .session()
        .event_buses()
        .describe_event_bus(describe)
        .await?
        .into_inner()
        .event_bus
        .context("no bus")?
        .arn;
    let create = v1::CreateArchiveRequest { name: name.to_owned(), event_bus_arn: arn.clone(), ..Default::default() };
    let archive =
        client.session().archives().create_archive(create).await?.into_inner().archive.context("no archive")?;
    let destination = Some(v1::ReplayDestination { arn, ..Default::default() });
    Ok(StartReplayRequest {
        name: "again".to_owned(),
        event_source_arn: archive.arn,
        destination,
        ..Default::default()
    })
}

pub async fn archived(client: &Client, name: &str) -> Outcome<u64> {
    let request = v1::DescribeArchiveRequest { name: name.to_owned(), ..Default::default() };
    Ok(client
        .session()
        .archives()
        .describe_archive(request)
        .await?
        .into_inner()
        .archive
        .context("no archive")?
        .event_count
        .unwrap_or_default())
}

pub async fn describe(client: &Client, name: &str) -> Outcome<Replay> {
    let request = v1::DescribeReplayRequest { name: name.to_owned(), allow_stale: false };
    client.session().replays().describe_replay(request).await?.into_inner().replay.context("no replay")
}

pub fn replayed(replay: &Replay) -> u64 {
    replay.progress.as_ref().map_or(0, |progress| progress.replayed_count)
}

pub fn is_completed(replay: &Replay) -> bool {
    replay.state() == ReplayState::Completed
}

/// Waits until the replay `again` meets a condition.
pub async fn until(client: &Client, condition: impl Fn(&Replay) -> bool) -> Outcome<Replay> {
    let mut last = String::new();
    let found = wait::until("the replay's condition", LIMIT, async || {
        let replay = describe(client, "again").await;
        last = format!("{replay:?}");
        Ok(replay.ok().filter(&condition))
    });
    let found = found.await;
    found.context(last)
}
