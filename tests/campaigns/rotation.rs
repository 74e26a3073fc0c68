//! The rotation campaign: repeatedly replaces short-lived server and client certificates under load, without any failed
//! call. Between rotations it revokes a certificate or removes a CA, and checks that the client is disconnected in
//! time.
//!
//! In: the certificate lifetime and the number of rotations.
//! Out: call and failure counts, stream endings, and the time to each disconnect.
//! Never: retries by the campaign that could hide a failure; only the client library retries.

mod callers;
mod page;
mod victims;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use bascule_tests::Outcome;
use bascule_tests::certificates::TestCertificates;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::arguments::Arguments;
use crate::campaign::CampaignVerdict;
use crate::report;
use crate::rotation::callers::{Caller, RotationStats};
use crate::rotation::page::Page;
use crate::rotation::victims::{DisconnectCause, DisconnectTiming};
use crate::say;

/// The number of producers, each with its own connection.
const CALLERS: usize = 4;
/// The names of the subscribed queue, an empty queue and an idle bus.
const QUEUE: &str = "work";
const EMPTY: &str = "empty";
const QUIET: &str = "quiet";
/// The source of all events.
const SOURCE: &str = "campaign.rotation";
/// Timeout for the callers to stop.
const END: Duration = Duration::from_secs(60);

/// Runs the campaign and writes its page.
///
/// # Errors
/// Fails if the campaign cannot be carried out. Failed calls are reported in the verdict instead.
pub async fn run(arguments: &Arguments) -> Outcome<CampaignVerdict> {
    let life = Duration::from_secs(arguments.life_seconds.into());
    say(&format!("campaign rotation: certificates of {} s, replaced each {} s", life.as_secs(), life.as_secs() / 2));
    let (began, commit) = (Instant::now(), report::commit());
    let daemon = Daemon::start(&Options::default())?;
    let operator = Client::operator(&daemon).await?;
    operator.queued(QUEUE, &format!(r#"{{"source":["{SOURCE}"]}}"#)).await?;
    operator.bus(QUIET).await?;
    operator.queue(EMPTY).await?;
    drop(operator);
    let mut campaign = Campaign {
        certificates: TestCertificates::of(&daemon)?,
        daemon,
        life,
        seen: Arc::default(),
        rotations: 0,
        cuts: Vec::new(),
        wrong: Vec::new(),
    };
    campaign.replace_server()?;
    let (mut tasks, mut callers) = (JoinSet::new(), Vec::new());
    for number in 0..CALLERS + 3 {
        let caller = Caller::connect(&campaign.fresh()?, Arc::clone(&campaign.seen)).await?;
        callers.push(caller.clone());
        match number {
            0 => tasks.spawn(async move { caller.follow().await }),
            1 => tasks.spawn(async move { caller.tail().await }),
            2 => tasks.spawn(async move { caller.wait().await }),
            _ => tasks.spawn(async move { caller.put().await }),
        };
    }
    while campaign.rotations < arguments.rounds && arguments.limit.is_none_or(|limit| began.elapsed() < limit) {
        campaign.round(&callers).await?;
    }
    campaign.seen.stop();
    timeout(END, tasks.join_all()).await.context("callers do not end")?;
    campaign.judge();
    let page = Page { arguments, commit: &commit, campaign: &campaign, took: began.elapsed() };
    for wrong in &campaign.wrong {
        say(&format!("WRONG: {wrong}"));
    }
    report::keep(arguments, &page.text())?;
    say(&format!("campaign rotation: {}", page.verdict()));
    Ok(if campaign.wrong.is_empty() { CampaignVerdict::Passed } else { CampaignVerdict::Failed })
}

/// A running rotation campaign.
struct Campaign {
    daemon: Daemon,
    certificates: TestCertificates,
    life: Duration,
    seen: Arc<RotationStats>,
    rotations: u32,
    cuts: Vec<DisconnectTiming>,
    wrong: Vec<String>,
}

impl Campaign {
    /// Runs for half a certificate lifetime: rotates all certificates and disconnects one client.
    async fn round(&mut self, callers: &[Caller]) -> Outcome {
        let began = Instant::now();
        self.replace_server()?;
        for caller in callers {
            let context = self.fresh()?;
            if let Err(error) = caller.renew(&context).await {
                self.wrong.push(format!("rotation {}: a client cannot connect anew: {error:#}", self.rotations));
            }
        }
        let cause =
            if self.rotations.is_multiple_of(2) { DisconnectCause::Revoked } else { DisconnectCause::AuthorityRemoved };
        match victims::cut_off(&self.daemon, &self.certificates, cause, self.rotations, &self.cuts).await {
            Ok(cut) => {
                say(&format!("rotation {}: {} calls, {cut}", self.rotations, self.seen.calls()));
                self.cuts.push(cut);
            }
            Err(error) => self.wrong.push(format!("rotation {}: {error:#}", self.rotations)),
        }
        self.rotations += 1;
        tokio::time::sleep((self.life / 2).saturating_sub(began.elapsed())).await;
        Ok(())
    }

    /// Issues a client certificate with the campaign's lifetime.
    fn fresh(&self) -> Outcome<bascule_api::client::Context> {
        self.certificates.for_seconds("operator", i64::try_from(self.life.as_secs())?)
    }

    fn replace_server(&self) -> Outcome {
        let (certificate, key) = self.certificates.server_for_seconds(i64::try_from(self.life.as_secs())?)?;
        let pki = self.daemon.pki();
        replace(&pki.join("server.key"), &key)?;
        replace(&pki.join("server.pem"), &certificate)
    }

    fn judge(&mut self) {
        let seen = self.seen.failures();
        self.wrong.extend(seen);
        for cut in &self.cuts {
            if cut.stream_ms > victims::LIMIT_MS || cut.refused_ms > victims::LIMIT_MS {
                self.wrong.push(format!("a cut took too long: {cut}"));
            }
        }
        if self.cuts.is_empty() || self.seen.calls() == 0 || self.rotations < 2 {
            self.wrong.push("too little happened to show anything".to_owned());
        }
        if [self.seen.received(), self.seen.tailed(), self.seen.waits()].contains(&0) {
            self.wrong.push("a stream, or a receive that waits, brought nothing".to_owned());
        }
    }
}

/// Atomically replaces a file, with mode 0600.
fn replace(path: &Path, text: &str) -> Outcome {
    use std::os::unix::fs::PermissionsExt;
    let next = path.with_extension("next");
    fs::write(&next, text)?;
    fs::set_permissions(&next, fs::Permissions::from_mode(0o600))?;
    if let Err(error) = fs::rename(&next, path) {
        bail!("`{}`: {error}", path.display());
    }
    Ok(())
}
