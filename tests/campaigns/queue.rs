//! The queue campaign. Kills the daemon while several kinds of subscriber consume a queue, then checks that no message
//! was lost.
//!
//! In: a message count and a seed; for a negative control, the daemon with fault injection.
//! Out: whether every acknowledged message was received and deleted; redeliveries by cause; stream states and endings.
//! Never: assumes that a message was deleted just because the queue is empty.

mod analysis;
mod cause;
mod history;
mod page;
mod subscriber;
mod watch;

use std::env;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use bascule_api::client::subscription::Following;
use bascule_api::v1::{DescribeQueueRequest, DescribeQueueResponse};
use bascule_model::ambient::Entropy;
use bascule_tests::Outcome;
use bascule_tests::chance::{SystemAmbient, TestRng};
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::ledger::Put;
use bascule_tests::producers::{ProducerPlan, Producers};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::arguments::Arguments;
use crate::campaign::{CampaignVerdict, PLANTED_ENV};
use crate::queue::page::Page;
use crate::queue::subscriber::{Subscriber, SubscriberBehaviour};
use crate::queue::watch::{LARGE_BACKLOG, STUCK, SubscriberMonitor};
use crate::report;
use crate::say;

/// The name of the queue, its rule and its target.
const QUEUE: &str = "work";
/// The event source that the rule matches.
const SOURCE: &str = "campaign.queue";
/// Concurrent producers, each with one ten-entry put in flight.
const PRODUCERS: usize = 8;
/// Below this message count, the campaign uses few subscribers and one kill.
const LONG_MESSAGES: u32 = 20_000;
/// Messages per kill in a long campaign.
const MESSAGES_A_KILL: u32 = 10_000;
/// Deletions between two kills, at least.
const DELETIONS_A_KILL: u64 = 1_000;
/// The number of subscribers that share one connection.
const SUBSCRIBERS_A_CONNECTION: usize = 4;
/// Makes the faulty daemon acknowledge deletions without deleting.
const PLANT: (&str, &str) = ("BASCULE_PLANT", "no-delete");
/// Extra messages to put when the backlog runs low before every subscriber has received one.
const MORE: u64 = 2 * LARGE_BACKLOG;
/// Maximum backlog before the subscribers start.
const FIRST_MOST: u64 = 10_000;
/// Maximum time between kills. It is reported as a problem if a subscriber receives nothing in this time.
const STRETCH_LIMIT: Duration = Duration::from_secs(60);
/// Interval between checks of the queue depth.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The campaign stops after this long without a deletion.
const STANDSTILL: Duration = Duration::from_secs(90);
/// The first port and the number of ports to choose from. Below the ephemeral range, so that a client cannot connect to
/// itself, and above the fixed ports of the recorded data folders.
const PORTS: (u16, u16) = (24_000, 8_000);

/// The campaign's parameters, derived from its message count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueWorkload {
    /// Events to be acknowledged, at least.
    pub messages: u64,
    /// Subscribers.
    pub subscribers: usize,
    /// Kills.
    pub kills: u64,
    /// How long a message is hidden, in seconds.
    pub hidden_s: u32,
}

impl QueueWorkload {
    fn of(messages: u32) -> Self {
        let (subscribers, kills, hidden_s) = match messages {
            LONG_MESSAGES.. => (20, (messages / MESSAGES_A_KILL).min(10), 20),
            _ => (5, 1, 5),
        };
        Self { messages: messages.into(), subscribers, kills: kills.into(), hidden_s }
    }

    /// The last kill must happen before this many messages are deleted, so that a large backlog remains.
    fn last_kill(self) -> u64 {
        (self.messages * 9 / 10).min(self.messages.saturating_sub(MORE)).max(self.messages / 2)
    }

    /// Picks the deletion count for the next kill, given the kills and deletions so far. Spreads the remaining kills
    /// over the remaining messages.
    fn next_kill(self, made: u64, deleted: u64, rng: &mut TestRng) -> u64 {
        let (left, kills) = (self.last_kill().saturating_sub(deleted), self.kills.saturating_sub(made).max(1));
        let share = left / kills;
        let least = DELETIONS_A_KILL.min(share / 2);
        let most = (2 * share - least).min(left - least * (kills - 1)).max(least + 1);
        deleted + least + rng.below(most - least)
    }
}

/// Measurements of the kills.
#[derive(Debug, Default)]
pub struct Kills {
    /// The number of acknowledged deletions before each kill.
    pub after: Vec<u64>,
    /// Time until the daemon was ready again, in milliseconds.
    pub back_ms: Vec<u64>,
    /// For each start, the milliseconds until every subscriber had received a message.
    pub served_ms: Vec<u64>,
}

/// Runs the campaign and writes its page.
///
/// # Errors
/// Fails if the campaign cannot be carried out. Data loss is reported in the verdict instead.
pub async fn run(arguments: &Arguments) -> Outcome<CampaignVerdict> {
    let shape = QueueWorkload::of(arguments.messages);
    say(&format!("campaign queue: seed {}, {} messages, {} kills", arguments.seed, shape.messages, shape.kills));
    let (began, commit) = (Instant::now(), report::commit());
    let mut options = Options::default().grpc(free_port()?);
    if arguments.planted {
        let Some(binary) = env::var_os(PLANTED_ENV) else {
            say(&format!("campaign: `{PLANTED_ENV}` names no binary: `./x campaign queue --planted` makes it"));
            return Ok(CampaignVerdict::CannotRun);
        };
        options = options.binary(Path::new(&binary)).environment(PLANT.0, PLANT.1);
    }
    let daemon = Daemon::start(&options)?;
    Client::operator(&daemon).await?.queued(QUEUE, &format!(r#"{{"source":["{SOURCE}"]}}"#)).await?;
    let mut campaign = Campaign {
        shape,
        daemon,
        rng: TestRng::seeded(arguments.seed),
        shared: Arc::new(SubscriberMonitor::new(shape.subscribers)),
        kills: Kills::default(),
        wrong: Vec::new(),
        served_since: Instant::now(),
        was_served: false,
        wanted: shape.messages,
    };
    let subscribers = campaign.subscribers(arguments.forgetful).await?;
    let puts = campaign.play().await?;
    let emptied_s = began.elapsed().as_secs();
    campaign.shared.stop();
    let ended = subscribers.join_all();
    timeout(Duration::from_secs(60), ended).await.context("subscribers do not end")?;
    campaign.end();
    let page = Page::of(&campaign, arguments, &puts, &commit, began.elapsed());
    for wrong in &page.wrong {
        say(&format!("{}: {wrong}", if arguments.planted || arguments.forgetful { "FOUND" } else { "WRONG" }));
    }
    report::keep(arguments, &page.text())?;
    say(&format!("the queue was empty after {emptied_s} s"));
    say(&format!("campaign queue: {}", page.verdict()));
    Ok(if page.has_passed() { CampaignVerdict::Passed } else { CampaignVerdict::Failed })
}

/// A running queue campaign.
pub struct Campaign {
    /// The campaign's parameters.
    pub shape: QueueWorkload,
    /// The state shared with all subscribers.
    pub shared: Arc<SubscriberMonitor>,
    /// The kills.
    pub kills: Kills,
    /// Findings made during the run.
    pub wrong: Vec<String>,
    daemon: Daemon,
    rng: TestRng,
    /// The time at which the daemon last became ready.
    served_since: Instant,
    was_served: bool,
    /// The number of events to reach before the backlog is checked again.
    wanted: u64,
}

impl Campaign {
    async fn subscribers(&mut self, forgetful: bool) -> Outcome<JoinSet<()>> {
        let mut tasks = JoinSet::new();
        let mut session = Client::operator(&self.daemon).await?.session().clone();
        for number in 0..self.shape.subscribers {
            if number > 0 && number % SUBSCRIBERS_A_CONNECTION == 0 {
                session = Client::operator(&self.daemon).await?.session().clone();
            }
            let (behaviour, nth) = (
                SubscriberBehaviour::ALL[number % SubscriberBehaviour::ALL.len()],
                number / SubscriberBehaviour::ALL.len(),
            );
            let following = Following {
                queue_name: QUEUE.to_owned(),
                credits: behaviour.credits(nth),
                visibility_timeout: Some(self.shape.hidden_s),
            };
            let subscriber = Subscriber {
                number,
                behaviour,
                session: session.clone(),
                following,
                rng: TestRng::seeded(self.rng.draw()),
                forgets: forgetful && number == 0,
                kept: None,
                until_kept: 0,
                shared: Arc::clone(&self.shared),
            };
            tasks.spawn(subscriber.run());
        }
        Ok(tasks)
    }

    /// Runs puts and kills until all events are put and the queue is empty, or progress stops.
    async fn play(&mut self) -> Outcome<Vec<Put>> {
        let plan =
            ProducerPlan { producers: PRODUCERS, batch: 10, source: SOURCE.to_owned(), ..ProducerPlan::default() };
        let mut producers = Some(Producers::start([self.daemon.context()?], plan));
        let mut puts = Vec::new();
        let client = Client::operator(&self.daemon).await?;
        let mut next_kill = self.shape.next_kill(0, 0, &mut self.rng);
        self.fill(&client).await;
        let (mut deleted, mut moved, mut word, mut looked) = (0, Instant::now(), Instant::now(), Instant::now());
        let mut depth = None;
        loop {
            tokio::time::sleep(POLL_INTERVAL / 20).await;
            let is_complete = self.is_complete();
            if let Some(running) = producers.take_if(|running| self.is_enough(running, is_complete, depth.as_ref())) {
                puts = running.stop().await?;
                depth = None;
            }
            let deleted_now = self.shared.history().deleted;
            if deleted_now != deleted {
                (deleted, moved) = (deleted_now, Instant::now());
            }
            if deleted >= next_kill && is_complete && (self.kills.after.len() as u64) < self.shape.kills {
                self.kill(deleted).await?;
                next_kill = self.shape.next_kill(self.kills.after.len() as u64, deleted, &mut self.rng);
                (moved, depth) = (Instant::now(), None);
            }
            if looked.elapsed() > POLL_INTERVAL {
                depth = self.look(&client).await;
                looked = Instant::now();
            }
            if word.elapsed() > PROGRESS_INTERVAL {
                word = Instant::now();
                say(&self.word(depth.as_ref()));
            }
            let is_empty =
                depth.as_ref().is_some_and(|depth| depth.visible_message_count + depth.in_flight_message_count == 0);
            if producers.is_none() && is_empty {
                break;
            }
            if moved.elapsed() > STANDSTILL {
                self.wrong.push(format!("no deletion for {} s: {}", STANDSTILL.as_secs(), self.word(depth.as_ref())));
                if let Some(running) = producers.take() {
                    puts = running.stop().await?;
                }
                break;
            }
        }
        let made = self.kills.after.len() as u64;
        if made < self.shape.kills {
            self.wrong.push(format!("{made} of {} kills were made before the queue was empty", self.shape.kills));
        }
        self.shared.end_period();
        Ok(puts)
    }

    /// Builds a backlog of up to half the messages before starting the subscribers. Subscribers and producers run at
    /// about the same rate, so the backlog outlasts the final kill.
    async fn fill(&mut self, client: &Client) {
        let (least, began) = ((self.shape.messages / 2).min(FIRST_MOST), Instant::now());
        while began.elapsed() < STANDSTILL {
            let depth = self.look(client).await;
            if depth.is_some_and(|depth| depth.visible_message_count >= least) {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL / 5).await;
        }
        self.shared.open();
        self.served_since = Instant::now();
    }

    /// Whether the period since the last restart is complete: every subscriber got a message and the backlog was large.
    /// Also true if waiting longer cannot help; that case is reported as a problem.
    fn is_complete(&mut self) -> bool {
        let (is_served, was_plenty) = self.shared.served();
        if is_served && !self.was_served {
            self.kills.served_ms.push(millis(self.served_since.elapsed()));
        }
        self.was_served |= is_served;
        (is_served && was_plenty) || self.shared.plenty() > STUCK || self.served_since.elapsed() > STRETCH_LIMIT
    }

    /// Whether enough events were put. Raises the goal if the backlog runs low before every subscriber got a message.
    fn is_enough(&mut self, running: &Producers, is_complete: bool, depth: Option<&DescribeQueueResponse>) -> bool {
        let put = running.acknowledged();
        if put >= self.wanted && !is_complete && depth.is_some_and(|depth| depth.visible_message_count < LARGE_BACKLOG)
        {
            self.wanted = put + MORE;
        }
        running.hold(put >= self.wanted);
        put >= self.wanted && is_complete && self.kills.after.len() as u64 >= self.shape.kills
    }

    async fn look(&self, client: &Client) -> Option<DescribeQueueResponse> {
        let request = DescribeQueueRequest { queue_name: QUEUE.to_owned(), allow_stale: false };
        let answer =
            timeout(POLL_INTERVAL * 3, async { client.session().queues().describe_queue(request).await }).await;
        let depth = answer.ok().and_then(Result::ok).map(tonic::Response::into_inner);
        self.shared.record_backlog(depth.as_ref().map(|depth| depth.visible_message_count));
        depth
    }

    fn word(&self, depth: Option<&DescribeQueueResponse>) -> String {
        let history = self.shared.history();
        let (received, deleted) = (history.receipts, history.deleted);
        drop(history);
        let lies = depth.map_or_else(
            || "nobody says what lies there".to_owned(),
            |depth| {
                let more = if depth.counts_are_lower_bounds { "at least " } else { "" };
                format!("{more}{} visible, {} hidden", depth.visible_message_count, depth.in_flight_message_count)
            },
        );
        format!("{received} received, {deleted} deleted, {} kills; {lies}", self.kills.after.len())
    }

    async fn kill(&mut self, deleted: u64) -> Outcome {
        tokio::time::sleep(Duration::from_millis(self.rng.below(200))).await;
        let began = Instant::now();
        self.shared.dying();
        tokio::task::block_in_place(|| self.daemon.kill9())?;
        self.shared.dead();
        tokio::task::block_in_place(|| self.daemon.start_again())?;
        let back_ms = millis(began.elapsed());
        (self.served_since, self.was_served) = (Instant::now(), false);
        self.shared.start_period();
        self.kills.after.push(deleted);
        self.kills.back_ms.push(back_ms);
        say(&format!("kill {} after {deleted} deletions, back in {back_ms} ms", self.kills.after.len()));
        Ok(())
    }

    /// Stops the daemon gracefully. An unclean exit is a finding.
    fn end(&mut self) {
        match tokio::task::block_in_place(|| self.daemon.terminate()) {
            Ok(status) if status.success() => say(&format!("the daemon stopped with {status}")),
            Ok(status) => self.wrong.push(format!("STOP: told to stop, the daemon ended with {status}")),
            Err(error) => self.wrong.push(format!("STOP: {error:#}")),
        }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Finds an unused loopback port.
fn free_port() -> Outcome<SocketAddr> {
    for _ in 0..100 {
        let mut bytes = [0; 2];
        SystemAmbient.fill(&mut bytes)?;
        let address = SocketAddr::from(([127, 0, 0, 1], PORTS.0 + u16::from_le_bytes(bytes) % PORTS.1));
        if TcpListener::bind(address).is_ok() {
            return Ok(address);
        }
    }
    bail!("no port is free")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kills_happen_before_messages_run_out() {
        for messages in [1_000, 2_000, 5_000, 20_000, 100_000] {
            let shape = QueueWorkload::of(messages);
            let mut rng = TestRng::seeded(7);
            for _ in 0..100 {
                let mut deleted = 0;
                for made in 0..shape.kills {
                    let next = shape.next_kill(made, deleted, &mut rng);
                    let least = DELETIONS_A_KILL.min((shape.last_kill() - deleted) / (shape.kills - made) / 2);
                    assert!(next - deleted >= least, "{shape:?} {deleted} {next}");
                    deleted = next;
                }
                assert!(deleted <= shape.last_kill() && deleted <= shape.messages * 9 / 10, "{shape:?} {deleted}");
            }
        }
        assert_eq!(
            QueueWorkload::of(100_000),
            QueueWorkload { messages: 100_000, subscribers: 20, kills: 10, hidden_s: 20 }
        );
    }
}
