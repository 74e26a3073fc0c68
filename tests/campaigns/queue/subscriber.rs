//! A subscriber that consumes the queue across kills and records what it receives and requests.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bascule_api::client::Session;
use bascule_api::client::subscription::{Following, Heard, Subscription};
use bascule_api::error::Error;
use bascule_api::v1::QueueMessage;
use bascule_tests::chance::{TestRng, now_ms};
use tokio::time::timeout;

use crate::queue::history::ReceiptAction;
use crate::queue::watch::SubscriberMonitor;

/// Maximum messages that a subscriber handles in one batch.
pub const BATCH_MESSAGES: usize = 10;
/// Timeout for closing a stream.
const CLOSE_LIMIT: Duration = Duration::from_secs(10);
/// Pause before retrying to open a stream.
const PAUSE: Duration = Duration::from_millis(100);
/// Pause after each batch, while a backlog is being built.
const BACKLOG_PAUSE: Duration = Duration::from_millis(500);
/// Extensions per visibility timeout for held messages.
const EXTENSIONS: u32 = 4;
/// Minimum and maximum hold time, in fifths of a visibility timeout. Messages are held until the backlog is small, so
/// that a failed extension would lead to a redelivery.
const KEPT_FIFTHS: (u32, u32) = (8, 20);
/// The number of visible messages that counts as a small backlog.
const FEW: u64 = 50;

/// What a subscriber does with messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubscriberBehaviour {
    /// Deletes every message.
    Steady,
    /// Releases every tenth message with a delay of up to two seconds, and deletes the others.
    Giver,
    /// Extends messages before deleting them, and sometimes holds a batch past its original timeout.
    Keeper,
    /// Sometimes abandons its stream with unsettled messages.
    Leaver,
    /// Takes 30 ms per message.
    Slow,
}

impl SubscriberBehaviour {
    /// All behaviours, assigned to subscribers in turn.
    pub const ALL: [Self; 5] = [Self::Steady, Self::Giver, Self::Keeper, Self::Leaver, Self::Slow];

    /// The description used in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Steady => "deletes all",
            Self::Giver => "gives every tenth back for 0 to 2 s",
            Self::Keeper => "extends, waits up to 100 ms, then deletes; holds a hand past its timeout now and then",
            Self::Leaver => "leaves its stream without a word every 100 to 300 messages",
            Self::Slow => "takes 30 ms for each",
        }
    }

    /// Returns the stream credits for the nth subscriber with this behaviour.
    #[must_use]
    pub const fn credits(self, nth: usize) -> u32 {
        match self {
            Self::Steady => [1, 20, 100, 400][nth % 4],
            Self::Giver => [5, 30, 60, 100][nth % 4],
            Self::Keeper => [2, 10, 20, 40][nth % 4],
            Self::Leaver => [3, 10, 50, 200][nth % 4],
            Self::Slow => [1, 4, 8, 16][nth % 4],
        }
    }
}

/// How a stream was left by its subscriber.
enum StreamExit {
    Stopped,
    Abandoned,
}

/// Messages held past their timeout by repeated extensions.
pub struct HeldMessages {
    handles: Vec<String>,
    since: Instant,
    extended: Instant,
}

/// One subscriber.
pub struct Subscriber {
    /// Its number.
    pub number: usize,
    /// The subscriber's behaviour.
    pub behaviour: SubscriberBehaviour,
    /// The subscriber's connection, which may be shared with others.
    pub session: Session,
    /// The subscription's parameters.
    pub following: Following,
    /// The subscriber's random number generator.
    pub rng: TestRng,
    /// Negative control: deletes one message without recording it.
    pub forgets: bool,
    /// The messages that are currently held.
    pub kept: Option<HeldMessages>,
    /// The number of messages until the next batch is held.
    pub until_kept: u64,
    /// The state shared by all subscribers.
    pub shared: Arc<SubscriberMonitor>,
}

impl Subscriber {
    /// Consumes the queue until the campaign stops.
    pub async fn run(mut self) {
        while !self.shared.is_stopping() {
            let Some(kills) = self.shared.opens(self.number) else {
                tokio::time::sleep(PAUSE / 20).await;
                continue;
            };
            let mut stream = match self.session.subscribe(self.following.clone()).await {
                Ok(stream) => stream,
                Err(error) => {
                    self.shared.ended(self.number, &format!("not opened: {}", name(&error)), 0);
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
            };
            if !self.shared.opened(kills) {
                drop(stream);
                self.shared.ended(self.number, "OPENED_AROUND_A_KILL", self.following.credits);
                continue;
            }
            match self.follow(&mut stream).await {
                Ok(StreamExit::Stopped) => self.close(stream).await,
                Ok(StreamExit::Abandoned) => {
                    drop(stream);
                    self.leave();
                    self.shared.ended(self.number, "LEFT_WITHOUT_A_WORD", self.following.credits);
                }
                Err(error) => {
                    self.leave();
                    self.shared.gave_up(self.number, &name(&error), self.following.credits);
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    fn leave(&mut self) {
        self.kept = None;
        self.shared.history().left(self.number);
    }

    async fn follow(&mut self, stream: &mut Subscription) -> Result<StreamExit, Error> {
        let mut until_left = 100 + self.rng.below(200);
        while !self.shared.is_stopping() {
            let tending =
                self.kept.as_ref().map_or(PAUSE * 100, |kept| self.extension().saturating_sub(kept.extended.elapsed()));
            let mut next = tokio::select! {
                heard = stream.next() => Ok(heard),
                () = self.shared.stopped() => return Ok(StreamExit::Stopped),
                () = tokio::time::sleep(tending) => {
                    self.extend_held(stream).await?;
                    continue;
                }
            };
            let mut batch = Vec::new();
            while let Ok(heard) = next {
                let heard = heard?;
                let is_message = matches!(heard, Heard::Message(_));
                self.hear(heard, &mut batch);
                // Poll without waiting only after a message, since such a poll cannot reopen a stream.
                if !is_message || batch.len() >= BATCH_MESSAGES {
                    break;
                }
                next = timeout(Duration::ZERO, stream.next()).await;
            }
            let taken = batch.len() as u64;
            if self.behaviour == SubscriberBehaviour::Leaver && taken >= until_left {
                return Ok(StreamExit::Abandoned);
            }
            until_left = until_left.saturating_sub(taken);
            if !batch.is_empty() {
                self.act(stream, batch).await?;
            }
            // Subscribers can keep up with the producers, but only a backlog shows whether one of them starves.
            if !self.shared.has_seen_backlog() {
                tokio::time::sleep(BACKLOG_PAUSE).await;
            }
            self.extend_held(stream).await?;
        }
        Ok(StreamExit::Stopped)
    }

    fn hear(&mut self, heard: Heard, batch: &mut Vec<QueueMessage>) {
        match heard {
            Heard::Message(message) => {
                let fresh = self.shared.received(self.number);
                // Injected fault: do not record this message.
                if self.forgets && message.receive_count == 1 && self.shared.forget() {
                    batch.push(*message);
                    return;
                }
                self.shared.history().record_receipt(self.number, &message, fresh, now_ms());
                batch.push(*message);
            }
            Heard::Settled(results) => self.shared.history().settled(self.number, &results, now_ms()),
            Heard::State { state, .. } => self.shared.state(self.number, state.as_str_name()),
            Heard::Ended { code, .. } => {
                self.shared.history().broke(self.number);
                self.shared.broke(self.number);
                self.shared.ended(self.number, &code, self.following.credits);
            }
        }
    }

    fn asked(&self, handles: &[String], ask: ReceiptAction) {
        self.shared.history().record_request(self.number, handles, ask, now_ms());
    }

    async fn act(&mut self, stream: &mut Subscription, batch: Vec<QueueMessage>) -> Result<(), Error> {
        let mut handles: Vec<String> = batch.into_iter().map(|message| message.receipt_handle).collect();
        match self.behaviour {
            SubscriberBehaviour::Steady | SubscriberBehaviour::Leaver => {}
            SubscriberBehaviour::Giver => {
                let (back, rest): (Vec<_>, Vec<_>) = handles.into_iter().partition(|_| self.rng.below(10) == 0);
                if !back.is_empty() {
                    let delay_s = u32::try_from(self.rng.below(3)).unwrap_or_default();
                    self.asked(&back, ReceiptAction::Nack);
                    stream.nack(back, delay_s).await?;
                }
                handles = rest;
            }
            SubscriberBehaviour::Keeper => {
                self.extend(stream, handles.clone()).await?;
                if self.kept.is_none() && self.until_kept == 0 {
                    self.until_kept = 500 + self.rng.below(500);
                    let now = Instant::now();
                    self.kept = Some(HeldMessages { handles, since: now, extended: now });
                    return Ok(());
                }
                self.until_kept = self.until_kept.saturating_sub(handles.len() as u64);
                tokio::time::sleep(Duration::from_millis(self.rng.below(100))).await;
            }
            SubscriberBehaviour::Slow => tokio::time::sleep(Duration::from_millis(30 * handles.len() as u64)).await,
        }
        if handles.is_empty() {
            return Ok(());
        }
        self.asked(&handles, ReceiptAction::Ack);
        stream.ack(handles).await
    }

    fn hidden_s(&self) -> u32 {
        self.following.visibility_timeout.unwrap_or_default()
    }

    /// Returns the interval between extensions of held messages.
    fn extension(&self) -> Duration {
        Duration::from_secs(self.hidden_s().into()) / EXTENSIONS
    }

    async fn extend(&self, stream: &mut Subscription, handles: Vec<String>) -> Result<(), Error> {
        self.asked(&handles, ReceiptAction::Extend);
        stream.extend(handles, self.hidden_s()).await
    }

    /// Extends the held messages when due, and eventually deletes them.
    async fn extend_held(&mut self, stream: &mut Subscription) -> Result<(), Error> {
        let interval = self.extension();
        let Some(kept) = self.kept.as_mut().filter(|kept| kept.extended.elapsed() >= interval) else { return Ok(()) };
        kept.extended = Instant::now();
        let (handles, fifth) = (kept.handles.clone(), interval * EXTENSIONS / 5);
        let (held, (least, most)) = (kept.since.elapsed(), KEPT_FIFTHS);
        if held < fifth * least || (held < fifth * most && self.shared.visible() >= FEW) {
            return self.extend(stream, handles).await;
        }
        self.kept = None;
        self.asked(&handles, ReceiptAction::Ack);
        stream.ack(handles).await
    }

    /// Closes the stream gracefully and records the remaining responses.
    async fn close(&mut self, stream: Subscription) {
        let heard = match timeout(CLOSE_LIMIT, stream.close()).await {
            Ok(Ok(heard)) => heard,
            Ok(Err(error)) => return self.shared.gave_up(self.number, &name(&error), self.following.credits),
            Err(_) => return self.shared.gave_up(self.number, "NOT_CLOSED_IN_TIME", self.following.credits),
        };
        for heard in heard {
            self.hear(heard, &mut Vec::new());
        }
        self.shared.ended(self.number, "CLOSED", 0);
    }
}

/// Returns a stable label for an error.
fn name(error: &Error) -> String {
    match error {
        Error::Refused(refusal) => refusal.reason.name().to_owned(),
        Error::Foreign { code, .. } => format!("CONNECTION_LOST ({code:?})"),
        other => format!("{other:?}").split([' ', '{', '(']).next().unwrap_or_default().to_owned(),
    }
}
