//! Puts two linked regions under load, injects faults, and accounts for every event. The demo and the tests share it.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use bascule_api::v1::{CreateRegionAcceptanceRequest, CreateRegionLinkRequest, Target};

use super::findings::Findings;
use super::{ARRIVED, BUS, FORWARDER, PATTERN, Pair, Region, SOURCE};
use crate::Outcome;
use crate::client::{Client, entry, target};
use crate::ledger::{Counts, Ledger, read_event};
use crate::nodes::FORM_LIMIT;
use crate::peers::proxy::Mode;
use crate::principals::{ACCOUNT, TestPrincipals, allow, trust};
use crate::producers::{ProducerPlan, Producers};
use crate::wait::{self, LONG_PAUSE, WAIT_TIMEOUT};

/// The acceptance's pattern. A quarter of the load does not match it.
pub const ACCEPTED_PATTERN: &str = r#"{"detail-type":["placed"]}"#;
/// The detail type that the acceptance's pattern matches.
const ACCEPTED: &str = "placed";
/// A detail type that it does not match.
const REFUSED: &str = "internal";
/// A bus of the receiver that the acceptance does not list.
const OTHER_BUS: &str = "billing";
/// An account of the sender that the acceptance does not list.
const OTHER_ACCOUNT: &str = "111122223333";
/// The name of the rules and forwarders for that bus and that account.
const UNACCEPTED: &str = "unaccepted";
/// Events that each of them gets.
const UNACCEPTED_EVENTS: u64 = 10;
/// Events that show progress in one step.
const STEP_EVENTS: u64 = 10;
/// How long after a revocation an event may still cross.
const REVOCATION_LIMIT: Duration = Duration::from_secs(5);
/// How long a revoked link is watched after that. It is longer than the pause between two attempts of a forwarder.
const WATCH_SPAN: Duration = Duration::from_secs(3);
/// The round trip while leaders are killed, so that they leave transfers that are stored but not acknowledged.
const KILL_DELAY: Duration = Duration::from_millis(300);

/// Two regions under load.
#[derive(Debug)]
pub struct Drill {
    /// The regions.
    pub pair: Pair,
    traffic: Producers,
    /// The owner of each forwarder that the acceptance does not cover, and what it does not cover.
    unaccepted: Vec<(&'static str, Client)>,
    revocations: Findings,
}

/// What the receiver had stored when the time for a revocation ran out.
#[derive(Debug, Clone, Copy)]
pub struct Revoked {
    stored: u64,
    /// How long after the revocation the receiver's count last rose.
    pub last_arrival: Duration,
}

/// Links the regions through the API as the drill needs it: the sender allows all accounts, and the receiver only one.
///
/// # Errors
/// As [`Pair::link_with`].
pub async fn link(pair: &Pair, endpoints: Vec<String>) -> Outcome {
    pair.link_with(link_request(pair, endpoints), acceptance_request(pair)).await
}

/// The link that [`link`] creates.
#[must_use]
pub fn link_request(pair: &Pair, endpoints: Vec<String>) -> CreateRegionLinkRequest {
    CreateRegionLinkRequest { endpoints, accounts: vec!["*".to_owned()], ..pair.link_request() }
}

/// The acceptance that [`link`] creates.
#[must_use]
pub fn acceptance_request(pair: &Pair) -> CreateRegionAcceptanceRequest {
    CreateRegionAcceptanceRequest { event_pattern: ACCEPTED_PATTERN.to_owned(), ..pair.acceptance_request() }
}

/// The number of events that the receiver's rule has matched.
async fn stored(receiver: &Client) -> Outcome<u64> {
    let Counts { delivered, dead_lettered, pending, cancelled, expired } =
        receiver.counts(BUS, ARRIVED, ARRIVED).await?;
    Ok(delivered + dead_lettered + pending + cancelled + expired)
}

/// Waits until the receiver stores more events. It may have no leader at first.
async fn await_arrivals(receiver: &Client, when: &str) -> Outcome<u64> {
    let mut first = None;
    wait::until_every(LONG_PAUSE, &format!("events arrive {when}"), FORM_LIMIT, async || {
        let Ok(now) = stored(receiver).await else { return Ok(None) };
        Ok((now >= *first.get_or_insert(now) + STEP_EVENTS).then_some(now))
    })
    .await
}

impl Drill {
    /// Creates the forwarder between linked regions, and starts three producers that pause this long between puts.
    ///
    /// # Errors
    /// Fails if a call is rejected, or no event arrives.
    pub async fn start(pair: Pair, pause: Duration) -> Outcome<Self> {
        let plan = ProducerPlan {
            bus: BUS.to_owned(),
            detail_types: [ACCEPTED, ACCEPTED, ACCEPTED, REFUSED].map(str::to_owned).to_vec(),
            min_control_index: pair.forward().await?,
            ..ProducerPlan::retrying(3, pause, SOURCE)
        };
        let traffic = Producers::start(pair.from.nodes.planned_contexts()?, plan);
        let drill = Self { pair, traffic, unaccepted: Vec::new(), revocations: Findings::default() };
        drill.await_arrivals("before any fault").await?;
        Ok(drill)
    }

    /// Waits until more events have arrived, and returns how many have in all.
    ///
    /// # Errors
    /// Fails on timeout, with the link's status.
    pub async fn await_arrivals(&self, when: &str) -> Outcome<u64> {
        let arrived = Box::pin(await_arrivals(&self.pair.to.client, when)).await;
        self.pair.explained(arrived).await
    }

    /// Waits until the sender has acknowledged more puts, and returns how many it has in all.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn await_puts(&self, when: &str) -> Outcome<u64> {
        let acknowledged = || self.traffic.acknowledged();
        let least = acknowledged() + STEP_EVENTS;
        wait::until(&format!("puts are acknowledged {when}"), WAIT_TIMEOUT, async || {
            Ok(Some(acknowledged()).filter(|count| *count >= least))
        })
        .await
    }

    /// Cuts the link. The replies stop first, so that the sender has to repeat transfers that are already stored.
    ///
    /// # Errors
    /// Fails if the sender stops acknowledging puts.
    pub async fn cut(&self) -> Outcome {
        self.pair.to.set_proxies(Mode::Slow);
        let stored = self.received("stored")?;
        self.await_puts("while replies are kept back").await?;
        // Forwarding can lag behind the puts. If this times out, the sender may have had no free transfer, so `heal`
        // decides whether anything was repeated.
        let has_stored = async || Ok((self.received("stored")? > stored).then_some(()));
        drop(wait::until_every(LONG_PAUSE, "the receiver stores a transfer", WAIT_TIMEOUT, has_stored).await);
        self.pair.cut();
        self.await_puts("while the link is cut").await.map(drop)
    }

    /// Ends a cut, and waits until the receiver has recognized a repeat. Without one, the drill could not show that
    /// repeats store no second copy.
    ///
    /// # Errors
    /// Fails on timeout, with the link's status.
    pub async fn heal(&self) -> Outcome {
        self.pair.heal();
        let has_repeats = async || Ok((self.received("repeated")? > 0.0).then_some(()));
        let repeated =
            wait::until_every(LONG_PAUSE, "the receiver recognizes a repeat", WAIT_TIMEOUT, has_repeats).await;
        self.pair.explained(repeated).await
    }

    /// Counts the events that have reached the receiver's nodes with this outcome.
    fn received(&self, outcome: &str) -> Outcome<f64> {
        let (nodes, mut count) = (&self.pair.to.nodes, 0.0);
        for number in nodes.numbers() {
            let metrics = nodes.node(number)?.metrics()?;
            let own =
                metrics.iter().filter(|(name, _)| name.starts_with("bascule_region_events") && name.contains(outcome));
            count += own.map(|(_, value)| value).sum::<f64>();
        }
        Ok(count)
    }

    /// Sends events to a bus, and from an account, that everything allows except the acceptance. Returns the errors
    /// that their forwarders show.
    ///
    /// # Errors
    /// Fails if a call is rejected, or a forwarder shows no error.
    pub async fn send_unaccepted(&mut self) -> Outcome<Vec<String>> {
        let Pair { from, to } = &self.pair;
        let [own, other] = [ACCOUNT, OTHER_ACCOUNT].map(|account| format!("arn:aws:iam:{}:{account}:root", from.name));
        let queue = format!("arn:aws:sqs:{}:{ACCOUNT}:{ARRIVED}", to.name);
        to.client.bus(OTHER_BUS).await?;
        to.client.rule(OTHER_BUS, ARRIVED, PATTERN).await?;
        to.client.targets(OTHER_BUS, ARRIVED, vec![target(ARRIVED, &queue)]).await?;
        to.allow_puts(OTHER_BUS, &own).await?;
        to.allow_puts_by(BUS, &[&own, &other]).await?;

        let account = TestPrincipals::of(from.daemon()?).await?.account(OTHER_ACCOUNT, "").await?;
        let service = trust(r#"{"Service":"events.amazonaws.com"}"#);
        let role_arn = account.role(FORWARDER, &service, &allow("events:PutEvents", "*")).await?;
        let senders = [
            ("to a bus", from.client.clone(), self.pair.forwarder(UNACCEPTED, OTHER_BUS)),
            ("from an account", account, Target { role_arn, ..self.pair.forwarder(UNACCEPTED, BUS) }),
        ];
        let mut errors = Vec::new();
        for (what, client, forwarder) in senders {
            errors.push(Box::pin(send_until_refused(&client, forwarder)).await.context(what)?);
            self.unaccepted.push((what, client));
        }
        Ok(errors)
    }

    /// Kills the leader of `group` in both regions at once, waits until events cross without them, and starts them
    /// again. Returns the two nodes.
    ///
    /// # Errors
    /// Fails if no event crosses, or a region does not recover.
    pub async fn kill_leaders(&mut self, group: u32) -> Outcome<[u64; 2]> {
        self.pair.delay(KILL_DELAY);
        self.await_arrivals("over a slow link").await?;
        let leader = async |region: &Region| region.nodes.leader(group, &region.nodes.numbers()).await;
        let (sender, receiver) = (leader(&self.pair.from).await?, leader(&self.pair.to).await?);
        let Pair { from, to } = &mut self.pair;
        from.nodes.node_mut(sender)?.kill9()?;
        to.nodes.node_mut(receiver)?.kill9()?;
        let survivor = to.nodes.client(*to.nodes.others(receiver).first().context("no other node")?).await?;
        Box::pin(await_arrivals(&survivor, "while the leaders are dead")).await?;
        from.nodes.node_mut(sender)?.start_again()?;
        to.nodes.node_mut(receiver)?.start_again()?;
        from.nodes.whole(FORM_LIMIT).await?;
        to.nodes.whole(FORM_LIMIT).await?;
        self.pair.heal();
        Ok([sender, receiver])
    }

    /// Counts arrivals until the time for a revocation has run out. Call it right after the revocation.
    ///
    /// # Errors
    /// Fails if the receiver does not answer.
    pub async fn await_revocation(&self) -> Outcome<Revoked> {
        let (began, mut revoked) = (Instant::now(), None::<Revoked>);
        wait::until_every(LONG_PAUSE, "the receiver's count after the revocation", WAIT_TIMEOUT, async || {
            let asked = began.elapsed();
            let Ok(stored) = stored(&self.pair.to.client).await else { return Ok(None) };
            if revoked.is_none_or(|before| stored > before.stored) {
                revoked = Some(Revoked { stored, last_arrival: asked });
            }
            Ok(revoked.filter(|_| asked >= REVOCATION_LIMIT))
        })
        .await
    }

    /// Watches a revoked link under load, and records whether anything crosses and whether the rest is pending. Returns
    /// the number of pending events.
    ///
    /// # Errors
    /// Fails if a call is rejected, or the sender stops acknowledging puts.
    pub async fn watch(&mut self, side: &str, revoked: Revoked) -> Outcome<u64> {
        wait::let_pass(WATCH_SPAN, "nothing may cross in this time").await;
        let acknowledged = self.await_puts("after the revocation").await?;
        let (sender, stored) = (self.pair.counts().await?, stored(&self.pair.to.client).await?);
        let limit = REVOCATION_LIMIT.as_secs();
        let late = stored.saturating_sub(revoked.stored);
        self.revocations.expect(&format!("crossed later than {limit} s after the {side} revoked"), late, 0);
        let missing = acknowledged.saturating_sub(stored + sender.dead_lettered + sender.pending);
        self.revocations.expect("  did not cross, and were not pending then", missing, 0);
        Ok(sender.pending)
    }

    /// Stops the load, waits until the link has drained, and compares the puts with the receiver's queue and the
    /// sender's dead letters.
    ///
    /// # Errors
    /// Fails if a call is rejected, or the link does not drain.
    pub async fn finish(self) -> Outcome<(Pair, Findings)> {
        let Self { pair, traffic, unaccepted, revocations } = self;
        let mut ledger = Ledger::default();
        for sent in traffic.stop_with_details().await? {
            ledger.put(&sent.put, &[sent.detail_type.as_str()]);
        }
        let (arrived, dead) = (Box::pin(pair.arrived()).await?, pair.from.client.dead_letters(BUS).await?);
        for event in &arrived {
            ledger.delivered(ACCEPTED, &read_event(&event.to_string()).unwrap_or_default());
        }
        for letter in &dead {
            ledger.dead(REFUSED, &read_event(&letter.event).unwrap_or_default());
        }
        let report = ledger.report();
        let unexpected = |lane: &str| report.unexpected.iter().filter(|(of, _)| of == lane).count() as u64;
        let mut findings = Findings::default();
        findings.note("acknowledged by the sender", report.expected as u64);
        findings.note("  in the receiver's queue", arrived.len() as u64);
        findings.note("  dead letters, as the acceptance's pattern does not match", dead.len() as u64);
        findings.expect("  lost", report.absent.len() as u64, 0);
        findings.expect("second copies in the receiver's queue", report.repeats(), 0);
        findings.expect("stored, by the receiver's own count", stored(&pair.to.client).await?, arrived.len() as u64);
        findings.expect("arrived, but not accepted", unexpected(ACCEPTED), 0);
        findings.expect("dead letters, but accepted", unexpected(REFUSED), 0);
        for (what, client) in unaccepted {
            let pending = client.counts("", UNACCEPTED, UNACCEPTED).await?.pending;
            findings.expect(&format!("still pending {what} that is not accepted"), pending, UNACCEPTED_EVENTS);
        }
        findings.append(revocations);
        findings.details = report.to_string();
        Ok((pair, findings))
    }
}

/// Forwards events from the client's default bus, and returns the error of the first attempt.
async fn send_until_refused(client: &Client, forwarder: Target) -> Outcome<String> {
    client.rule("", UNACCEPTED, PATTERN).await?;
    let control_index = client.targets("", UNACCEPTED, vec![forwarder]).await?;
    for _ in 0..UNACCEPTED_EVENTS {
        client.put_after(control_index, entry(SOURCE, ACCEPTED, r#"{"mark":"unaccepted"}"#)).await?;
    }
    let mut seen = Vec::new();
    let refused = wait::until_every(LONG_PAUSE, "the forwarder shows an error", WAIT_TIMEOUT, async || {
        seen = client.deliveries("", UNACCEPTED).await?;
        Ok(seen.first().map(|it| it.last_error_message.clone()).filter(|message| !message.is_empty()))
    })
    .await;
    refused.with_context(|| format!("{seen:?}"))
}
