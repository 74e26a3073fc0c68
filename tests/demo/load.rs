//! Puts events at full speed until the daemon is killed, then resends the unacknowledged ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use bascule_api::client::Context;
use bascule_api::v1::{PutEventsRequest, PutEventsRequestEntry};
use bascule_tests::Outcome;
use bascule_tests::chance::now_ms;
use bascule_tests::client::Client;
use bascule_tests::daemon::Daemon;
use bascule_tests::ledger::{Put, PutStatus};
use bascule_tests::producers::{ProducerPlan, Producers, Sender, SentEvent, outcome};
use bascule_tests::receiver::Receiver;
use serde_json::Value;

use crate::commands::{Commands, EchoCommand};
use crate::say;
use crate::script::{self, Script};

/// The number of concurrent puts.
const OPEN_PUTS: usize = 128;
/// The number of connections for the puts.
const CONNECTIONS: usize = 4;
/// Minimum acknowledged puts before the kill.
const ACKNOWLEDGED_LEAST: u64 = 300;
/// Minimum in-flight puts, and in-flight deliveries, at the time of the kill.
const OPEN_LEAST: usize = 50;
/// Polling interval while waiting for those conditions.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout for those conditions.
const MOMENT_LIMIT: Duration = Duration::from_secs(40);
/// The number of concurrent puts when resending.
const AGAIN_IN_FLIGHT: &str = "16";

/// The outcomes of all puts.
#[derive(Debug, Default)]
pub struct Puts {
    /// By mark, the ids of acknowledged events.
    pub ids: BTreeMap<String, String>,
    /// Puts that were sent and never answered.
    pub unanswered: usize,
    /// Deliveries in flight at the receiver at the time of the kill.
    pub open: usize,
}

impl Puts {
    /// How many were acknowledged.
    #[must_use]
    pub fn acknowledged(&self) -> usize {
        self.ids.len()
    }

    /// Merges the acknowledgements of `other` into this result.
    #[must_use]
    pub fn join(mut self, other: Self) -> Self {
        self.ids.extend(other.ids);
        self
    }
}

/// Sends the next event of the script. Its mark is the number of its line.
struct ScriptSender {
    client: Client,
    entries: Arc<[PutEventsRequestEntry]>,
    next: Arc<AtomicUsize>,
}

impl Sender for ScriptSender {
    async fn send(&mut self, request: PutEventsRequest, events: &mut [SentEvent]) {
        let at = self.next.fetch_add(1, Ordering::Relaxed);
        let Some(entry) = self.entries.get(at) else {
            return outcome::set_all(events, &PutStatus::Refused(outcome::NO_CONNECTION.to_owned()));
        };
        events[0].put.mark = (at + 1).to_string();
        // A failed call counts as unanswered. Calls fail only after the kill.
        let request = PutEventsRequest { entries: vec![entry.clone()], ..request };
        if let Ok(response) = self.client.session().events().put_events(request).await {
            outcome::set_each(events, response.get_ref());
        }
    }
}

/// Puts events until enough work is in flight, kills the daemon, and returns the outcomes so far.
///
/// # Errors
/// Fails on timeout, if an entry is rejected, or if the daemon cannot be killed.
pub async fn until_killed(
    script: &Script,
    (daemon, publisher): (&mut Daemon, &Context),
    receiver: &Receiver,
    control_index: u64,
) -> Outcome<Puts> {
    let entries: Arc<[_]> = script.events.iter().map(script::Event::entry).collect();
    let next = Arc::new(AtomicUsize::new(0));
    let mut clients = Vec::new();
    for _ in 0..CONNECTIONS {
        clients.push(Client::connect(publisher).await?);
    }
    let plan = ProducerPlan { producers: OPEN_PUTS, min_control_index: control_index, ..ProducerPlan::default() };
    let producers = Producers::through(plan, |nth| ScriptSender {
        client: clients[nth % CONNECTIONS].clone(),
        entries: Arc::clone(&entries),
        next: Arc::clone(&next),
    });
    let began = Instant::now();
    let open = loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let open = open_deliveries(receiver)?;
        let (in_flight, acknowledged) = (producers.unanswered(), producers.acknowledged());
        // A slow node, as under emulation, never has many deliveries at once.
        let open_least = if next.load(Ordering::Relaxed) > entries.len() * 3 / 4 { 1 } else { OPEN_LEAST };
        if acknowledged >= ACKNOWLEDGED_LEAST && open >= open_least && in_flight > OPEN_PUTS * 3 / 4 {
            break open;
        }
        ensure!(
            began.elapsed() < MOMENT_LIMIT && next.load(Ordering::Relaxed) < entries.len(),
            "timed out waiting for enough load: {acknowledged} acknowledged, {in_flight} puts and {open} \
             deliveries in flight"
        );
    };
    producers.hold(true);
    daemon.kill9()?;
    let (mut ids, mut unanswered) = (BTreeMap::new(), 0);
    for Put { mark, fate } in producers.stop().await? {
        match fate {
            PutStatus::Acknowledged(id) => drop(ids.insert(mark, id)),
            PutStatus::Unknown(why) if why == outcome::NO_RESULT => unanswered += 1,
            PutStatus::Unknown(why) | PutStatus::Refused(why) => bail!("the entry in line {mark} was refused: {why}"),
        }
    }
    ensure!(
        unanswered >= OPEN_LEAST,
        "only {unanswered} puts were unanswered when the daemon was killed: run it again"
    );
    Ok(Puts { ids, unanswered, open })
}

/// Counts the receiver's unanswered requests, from their arrival times and the delays in their paths.
fn open_deliveries(receiver: &Receiver) -> Outcome<usize> {
    let now = now_ms();
    let open = receiver.records()?.into_iter().filter(|record| {
        let mut words = record.path.split('/').skip(1);
        let slow = (words.next() == Some("slow")).then(|| words.next()?.parse::<u64>().ok()).flatten();
        slow.is_some_and(|after_ms| record.time_ms + after_ms > now)
    });
    Ok(open.count())
}

/// Resends the unacknowledged events through the CLI, with new marks.
///
/// # Errors
/// Fails if the command fails or an event is rejected.
pub fn put_again(commands: &Commands, script: &Script, first: &Puts, control_index: u64) -> Outcome<Puts> {
    let missing: Vec<usize> = (1..=script.events.len()).filter(|n| !first.ids.contains_key(&n.to_string())).collect();
    let lines: Vec<String> = missing.iter().map(|n| script.events[n - 1].line_again(*n)).collect();
    let file = commands.file("again.jsonl", &(lines.join("\n") + "\n"))?;
    let index = control_index.to_string();
    let words = ["event", "put", "--file", &file, "--in-flight", AGAIN_IN_FLIGHT, "--min-control-index", &index];
    let answer = commands.run(&words, EchoCommand::Yes)?;
    let entries = answer["Entries"].as_array().context("an answer without `Entries`")?;
    let ids: BTreeMap<String, String> = entries.iter().filter_map(|entry| told(entry, &missing)).collect();
    ensure!(ids.len() == missing.len(), "{} events were resent, but {} were accepted", missing.len(), ids.len());
    let never = missing.len() - first.unanswered.min(missing.len());
    say(&format!(
        "     {} accepted: {} that were unanswered, {never} that had not been put",
        ids.len(),
        first.unanswered
    ));
    Ok(Puts { ids, ..Puts::default() })
}

fn told(entry: &Value, missing: &[usize]) -> Option<(String, String)> {
    let line = usize::try_from(entry["Line"].as_u64()?).ok()?;
    let number = missing.get(line.checked_sub(1)?)?;
    Some((script::again(*number), entry["EventId"].as_str()?.to_owned()))
}
