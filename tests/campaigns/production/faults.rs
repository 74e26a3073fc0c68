//! The table of faults, and how each is injected and repaired.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{bail, ensure};
use bascule_api::admin::v1::ResumeTargetRequest;
use bascule_api::client::Session;
use bascule_api::client::retry::Repeat;
use bascule_tests::Outcome;
use bascule_tests::chance::now_ms;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::PATIENCE;
use super::cluster::NodeFault;
use super::record::{Episode, Victim};
use super::signals::{Signal, State};
use super::verdict::{CLEARING_LIMIT_MS, NAMING_LIMIT_MS};
use super::world::World;
use crate::say;

/// Something that goes wrong in production.
#[derive(Debug)]
pub struct Fault {
    name: &'static str,
    kind: Kind,
    /// How long it lasts.
    pub span: Span,
    /// Text that the answer which names it must contain.
    words: &'static str,
    /// Whether `--short` injects it too.
    pub is_in_short_form: bool,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    /// The destination of this workload fails every attempt of its bad events.
    FailingEvents(&'static str),
    /// A handler takes seconds for each message, with another client in each round.
    SlowWorker,
    /// A fault of one node.
    Node(NodeFault),
}

/// How long a fault lasts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Span {
    /// While all others come and go.
    WholeRun,
    /// At least this long, once in each round.
    Seconds(u64),
}

/// The name of the fault that has a time limit of its own.
pub const NODE_PAUSES: &str = "a node pauses";

/// All faults, in the order of a round.
pub const FAULTS: &[Fault] = &[
    row("a webhook answers 503 to 5 % of the events", Kind::FailingEvents("orders"), Span::WholeRun, "last attempts"),
    row("5 % of the events have no NATS stream", Kind::FailingEvents("clicks"), Span::WholeRun, "last attempts").long(),
    row("an event blocks its key", Kind::FailingEvents("payments"), Span::WholeRun, "ERROR_FROM_TARGET"),
    // It outlasts the visibility timeout of the messages that the client has fetched ahead.
    row("a worker is slow", Kind::SlowWorker, Span::Seconds(50), ""),
    row("a disk hangs", Kind::Node(NodeFault::DiskHangs), Span::Seconds(25), "disk"),
    row("the leader's audit disk hangs", Kind::Node(NodeFault::AuditDiskHangs), Span::Seconds(25), "disk").long(),
    row(NODE_PAUSES, Kind::Node(NodeFault::Paused), Span::Seconds(25), "not responded"),
    row("a node is cut off", Kind::Node(NodeFault::CutOff), Span::Seconds(25), "not responded").long(),
    row("a node is lost and replaced", Kind::Node(NodeFault::Lost), Span::Seconds(15), "not responded"),
];

const fn row(name: &'static str, kind: Kind, span: Span, words: &'static str) -> Fault {
    Fault { name, kind, span, words, is_in_short_form: true }
}

impl Fault {
    const fn long(self) -> Self {
        Self { is_in_short_form: false, ..self }
    }

    /// Whether it is the fault of a node.
    pub const fn is_of_node(&self) -> bool {
        matches!(self.kind, Kind::Node(_))
    }

    /// Whether it can happen again after a node was replaced.
    pub const fn repeats(&self) -> bool {
        !matches!(self.kind, Kind::Node(NodeFault::CutOff))
    }

    /// Injects the fault, waits until it is named, repairs it, and waits until it clears. `choice` selects the victim.
    pub async fn play(&self, world: &World, choice: u64, has_run_ended: watch::Receiver<bool>) -> Episode {
        let victim = match self.kind {
            Kind::FailingEvents(name) => Victim::BadEvents(name),
            Kind::SlowWorker => {
                let lanes: Vec<_> = world.lanes.iter().filter(|lane| lane.workload.can_be_slow()).collect();
                Victim::Worker(lanes[choice as usize % lanes.len()].workload.name)
            }
            Kind::Node(fault) => Victim::Node(world.cluster.choose(fault, choice).await),
        };
        let mut episode = Episode::new(self.name, victim, now_ms());
        let played = Box::pin(self.steps(world, &mut episode, has_run_ended)).await;
        world.note(&format!("{} ({victim})", self.name), played);
        let after = |ms: Option<u64>| ms.map_or_else(|| "NEVER".to_owned(), |ms| format!("after {ms} ms"));
        let (named, cleared) = (after(episode.naming_ms()), after(episode.clearing_ms()));
        say(&format!("{} ({victim}): named {named}, cleared {cleared}", self.name));
        episode
    }

    async fn steps(&self, world: &World, episode: &mut Episode, mut has_run_ended: watch::Receiver<bool>) -> Outcome {
        let limit = |ms| if world.is_short { PATIENCE } else { Duration::from_millis(ms) };
        let signal = Signal { world, victim: episode.victim, words: self.words };
        let is_named = |state| state == State::Named;
        let (quiet_ms, answer) = signal.until(|state| state != State::Named, limit(CLEARING_LIMIT_MS)).await;
        ensure!(quiet_ms.is_some(), "it is named before it was injected: {answer}");

        let began = Instant::now();
        episode.began_ms = now_ms();
        self.switch(world, episode.victim, true).await?;
        (episode.named_ms, episode.named_as) = signal.until(is_named, limit(NAMING_LIMIT_MS)).await;
        match self.span {
            Span::WholeRun => drop(has_run_ended.wait_for(|has_ended| *has_ended).await),
            Span::Seconds(_) if world.is_short => drop(world.note(self.name, world.await_arrivals().await)),
            Span::Seconds(seconds) => sleep_until(began + Duration::from_secs(seconds)).await,
        }
        episode.stayed_named =
            episode.named_ms.is_some() && signal.until(is_named, limit(NAMING_LIMIT_MS)).await.0.is_some();

        let repaired = self.switch(world, episode.victim, false).await;
        episode.repaired_ms = now_ms();
        repaired?;
        (episode.cleared_ms, episode.last_answer) =
            signal.until(|state| state == State::Well, limit(CLEARING_LIMIT_MS)).await;
        Ok(())
    }

    /// Injects or repairs the fault.
    async fn switch(&self, world: &World, victim: Victim, is_on: bool) -> Outcome {
        match (self.kind, victim) {
            (Kind::FailingEvents(name), _) => {
                world.fail_bad_events(name, is_on)?;
                if !is_on {
                    Box::pin(resume(world, name)).await?;
                }
            }
            (Kind::SlowWorker, Victim::Worker(name)) => world.lane(name)?.is_slow.store(is_on, Ordering::Relaxed),
            (Kind::Node(fault), Victim::Node(id)) if is_on => world.cluster.inject(fault, id).await?,
            (Kind::Node(fault), Victim::Node(id)) => Box::pin(world.cluster.repair(fault, id)).await?,
            _ => bail!("it cannot happen to {victim}"),
        }
        Ok(())
    }
}

/// Ends the backoff of a target's failed events, as an operator does after a repair.
async fn resume(world: &World, name: &str) -> Outcome {
    let request = ResumeTargetRequest { rule: name.to_owned(), target_id: name.to_owned(), ..Default::default() };
    let send = |session: Session, request| async move { session.target_controls().resume_target(request).await };
    world.lane(name)?.login.endpoints.call(Repeat::Freely, request, send).await?;
    Ok(())
}
