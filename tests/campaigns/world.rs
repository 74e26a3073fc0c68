//! The crash campaign's environment: a daemon, a receiver, lanes of every kind, and the ledger of all rounds.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use bascule_api::v1::{DeleteRuleRequest, RemoveTargetsRequest, Target};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, dead_letters_to, retries, signing, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::ledger::{Ledger, LedgerReport, Put, PutStatus, read_event};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait;

use crate::archived::{self, ArchiveLedger};
use crate::arrivals::{Messages, Requests, drain, mark};
use crate::lanes::{
    DOOMED, DOOMED_ENDS, DOOMED_PATH, ExpectedOutcome, LANES, LETTERS, Lane, LaneDestination, pattern, wants,
};

/// Timeout for pending deliveries to finish, except in failing lanes.
const SETTLE_LIMIT: Duration = Duration::from_secs(120);
/// The maximum event age in the failing lane. This is the smallest allowed value.
const FAILING_AGE_SECONDS: u32 = 60;

/// The daemon under test with its targets and ledger.
pub struct CrashEnv {
    /// The daemon.
    pub daemon: Daemon,
    /// The puts of all rounds, which the archive must hold.
    pub archive: ArchiveLedger,
    _receiver: Receiver,
    requests: Requests,
    queues: BTreeMap<&'static str, Messages>,
    doomed: String,
    ledger: Ledger,
}

impl CrashEnv {
    /// Starts a daemon and makes all lanes.
    ///
    /// # Errors
    /// Fails if the daemon does not start or a call is rejected.
    pub async fn build(options: &Options) -> Outcome<Self> {
        let daemon = Daemon::start(options)?;
        let receiver = Receiver::start(&daemon)?;
        let client = Client::operator(&daemon).await?;
        archived::create(&client).await?;
        let connection = client.connection("receiver", signing()).await?;
        let letters = client.queue(LETTERS).await?;
        let doomed = client.destination_over("doomed", &receiver.url(DOOMED_PATH), &connection).await?;
        let mut targets: BTreeMap<&str, Vec<Target>> = BTreeMap::new();
        for lane in &LANES {
            let arn = match lane.goal {
                LaneDestination::Path(path) => {
                    client.destination_over(lane.name, &receiver.url(path), &connection).await?
                }
                LaneDestination::Queue(queue) => client.queue(queue).await?,
            };
            let mut one = target(lane.name, &arn);
            match lane.end {
                ExpectedOutcome::Delivered => {}
                ExpectedOutcome::Refused => one.dead_letter_config = dead_letters_to(&letters),
                ExpectedOutcome::Fails => one.retry_policy = retries(0, FAILING_AGE_SECONDS),
            }
            targets.entry(lane.rule).or_default().push(one);
        }
        for (rule, targets) in targets {
            let ends = LANES.iter().find(|lane| lane.rule == rule).map(|lane| lane.ends).unwrap_or_default();
            client.rule("", rule, &pattern(ends)).await?;
            client.targets("", rule, targets).await?;
        }
        let requests = Requests::of(&receiver);
        let queues = LANES.iter().filter_map(|lane| queue_of(*lane)).chain([LETTERS]);
        let queues = queues.map(|queue| (queue, Messages::default())).collect();
        let (archive, ledger) = Default::default();
        Ok(Self { daemon, archive, _receiver: receiver, requests, queues, doomed, ledger })
    }

    /// Creates the temporary rule that is deleted during this round.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn make_doomed(&self, round: u32) -> Outcome {
        let (client, rule) = (Client::operator(&self.daemon).await?, doomed(round));
        client.rule("", &rule, &pattern(DOOMED_ENDS)).await?;
        client.targets("", &rule, vec![target("doomed", &self.doomed)]).await?;
        Ok(())
    }

    /// Records a round's puts for the lanes that they match.
    pub fn put(&mut self, round: u32, source: &str, puts: &[Put]) {
        let doomed = doomed(round);
        for put in puts {
            self.archive.put(put);
            let own: Vec<&str> =
                LANES.iter().filter(|lane| wants(lane.ends, &put.mark)).map(|lane| lane.name).collect();
            let put = Put { mark: mark(source, &put.mark), fate: put.fate.clone() };
            self.ledger.put(&put, &own);
            if wants(DOOMED_ENDS, &put.mark) && !matches!(put.fate, PutStatus::Refused(_)) {
                // The rule is deleted concurrently, so zero deliveries and one delivery are both correct.
                let fate = PutStatus::Unknown("its rule went away".to_owned());
                self.ledger.put(&Put { fate, ..put }, &[&doomed]);
            }
        }
    }

    /// Waits until nothing is pending and records all arrivals. Waits for failing lanes only if `is_end` is set.
    ///
    /// # Errors
    /// Fails on timeout, or if a call is rejected.
    pub async fn settle(&mut self, is_end: bool) -> Outcome {
        let client = Client::operator(&self.daemon).await?;
        for lane in LANES.iter().filter(|lane| is_end || lane.end != ExpectedOutcome::Fails) {
            let _ = client.settled("", lane.rule, SETTLE_LIMIT).await?;
        }
        // Read the daemon's counters before the arrivals, so that a delivery in between is not counted as lost.
        for lane in &LANES {
            self.ledger.counted(lane.name, client.counts("", lane.rule, lane.name).await?);
        }
        for lane in &LANES {
            if let Some(queue) = queue_of(*lane) {
                self.messages(queue, drain(&client, queue).await?)?;
            }
        }
        self.messages(LETTERS, drain(&client, LETTERS).await?)?;
        self.requests()?;
        self.table(&client).await
    }

    /// Records messages received from a queue.
    ///
    /// # Errors
    /// Fails if a message is not a campaign event.
    pub fn messages(&mut self, queue: &'static str, messages: Vec<bascule_api::v1::QueueMessage>) -> Outcome {
        for event in self.queues.entry(queue).or_default().fresh(messages)? {
            match LANES.iter().find(|lane| queue_of(**lane) == Some(queue)) {
                Some(lane) => self.ledger.delivered(lane.name, &event),
                None => LANES
                    .iter()
                    .filter(|lane| lane.end == ExpectedOutcome::Refused)
                    .for_each(|lane| self.ledger.dead(lane.name, &event)),
            }
        }
        Ok(())
    }

    fn requests(&mut self) -> Outcome {
        for (path, event) in self.requests.taken()? {
            match LANES.iter().find(|lane| lane.goal == LaneDestination::Path(static_path(&path))) {
                Some(lane) => self.ledger.delivered(lane.name, &event),
                None => {
                    let round = event.mark.split_once('/').and_then(|(source, _)| source.strip_prefix("round."));
                    let round = round.with_context(|| format!("`{}` came to `{path}`", event.mark))?;
                    self.ledger.delivered(&format!("{DOOMED}{round}"), &event);
                }
            }
        }
        Ok(())
    }

    async fn table(&mut self, client: &Client) -> Outcome {
        for letter in client.dead_letters("").await? {
            let event = read_event(&letter.event).context("a dead letter without its event")?;
            let source: serde_json::Value = serde_json::from_str(&letter.event)?;
            let mark = mark(source["source"].as_str().unwrap_or_default(), &event.mark);
            self.ledger.dead(&letter.target_id, &bascule_tests::ledger::ReceivedEvent { mark, ..event });
        }
        Ok(())
    }

    /// Reconciles all rounds so far.
    #[must_use]
    pub fn account(&self) -> LedgerReport {
        self.ledger.report()
    }
}

/// Deletes a round's temporary rule, which may already be partly or fully deleted.
///
/// # Errors
/// Fails if the rule cannot be deleted.
pub async fn delete_doomed(client: &Client, round: u32) -> Outcome {
    let rule = doomed(round);
    let request =
        RemoveTargetsRequest { rule: rule.clone(), ids: vec!["doomed".to_owned()], ..RemoveTargetsRequest::default() };
    // The target may be gone already. If it remains, deleting the rule fails below.
    let _ = client.session().targets().remove_targets(request).await;
    let request = DeleteRuleRequest { name: rule, ..DeleteRuleRequest::default() };
    client.session().rules().delete_rule(request).await?;
    Ok(())
}

/// Retries deleting the temporary rule until it succeeds.
///
/// # Errors
/// Fails on timeout.
pub async fn see_doomed_gone(daemon: &Daemon, round: u32) -> Outcome {
    let client = Client::operator(daemon).await?;
    wait::until("the doomed rule gone", wait::WAIT_TIMEOUT, async || Ok(delete_doomed(&client, round).await.ok())).await
}

fn doomed(round: u32) -> String {
    format!("{DOOMED}{round}")
}

fn queue_of(lane: Lane) -> Option<&'static str> {
    match lane.goal {
        LaneDestination::Queue(queue) => Some(queue),
        LaneDestination::Path(_) => None,
    }
}

/// Maps a request path to its lane's path. Unknown paths belong to the temporary rules.
fn static_path(path: &str) -> &'static str {
    let paths = LANES.iter().filter_map(|lane| match lane.goal {
        LaneDestination::Path(known) => Some(known),
        LaneDestination::Queue(_) => None,
    });
    paths.into_iter().find(|known| *known == path).unwrap_or(DOOMED_PATH)
}
