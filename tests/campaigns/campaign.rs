//! Runs the crash and power-cut rounds: apply load, inject a fault, restart the daemon, and check every event.

use std::env;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Context as _;
use bascule_tests::Outcome;
use bascule_tests::chance::TestRng;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::ledger::{LedgerReport, PutStatus};
use bascule_tests::producers::{ProducerPlan, Producers};

use crate::accept_loss;
use crate::archived::ArchiveLedger;
use crate::arguments::{Arguments, CampaignName};
use crate::arrivals::Consumer;
use crate::audit_records;
use crate::disk::LoopDisk;
use crate::lanes::{ExpectedOutcome, LANES, LaneDestination, source};
use crate::report::{self, Page};
use crate::round_stats::{self, Round};
use crate::say;
use crate::unsynced::UnsyncedFiles;
use crate::world::{CrashEnv, delete_doomed, see_doomed_gone};

/// The variable with the path of a daemon built with fault injection.
pub const PLANTED_ENV: &str = "BASCULED_PLANTED";
/// The environment setting that makes that daemon skip syncs.
pub const PLANT: (&str, &str) = ("BASCULE_PLANT", "no-sync");
/// The number of concurrent producers.
const PRODUCERS: usize = 8;
/// The daemon's default number of shard groups.
const GROUPS: u64 = 12;
/// Maximum duplicate deliveries per group and crash.
const UNCONFIRMED_DELIVERIES: u64 = 1_024;
/// One in this many power cuts loses all unsynced data. The others keep some of it, corrupted.
const PLAIN_CUTS: u64 = 4;
/// The queue that the background consumer reads.
const PULLED: &str = "pulled";

/// How a campaign ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CampaignVerdict {
    /// Nothing was lost, or the injected loss was detected.
    Passed,
    /// A check failed, or an injected loss went undetected.
    Failed,
    /// This machine cannot run the campaign.
    CannotRun,
}

/// The way in which the daemon is crashed.
enum CrashKind {
    Kill,
    PowerCut(LoopDisk),
}

impl CrashKind {
    /// Crashes the daemon and leaves its folder ready for the next start. Returns the number of corrupted files.
    fn inject(&self, daemon: &mut Daemon, rng: &mut TestRng, is_planted: bool) -> Outcome<u64> {
        match self {
            Self::Kill => daemon.kill9().map(|()| 0),
            // The negative control must lose all unsynced data, so it skips this case.
            Self::PowerCut(disk) if !is_planted && rng.below(PLAIN_CUTS) != 0 => {
                daemon.pause()?;
                let written = UnsyncedFiles::read(&daemon.data())?;
                disk.cut()?;
                daemon.kill9()?;
                disk.remount()?;
                written.restore_corrupted(rng)
            }
            Self::PowerCut(disk) => {
                disk.cut()?;
                // Give the daemon a moment without its disk, during which it must not acknowledge anything.
                std::thread::sleep(Duration::from_millis(rng.below(150)));
                if daemon.is_running()? {
                    daemon.kill9()?;
                }
                disk.remount().map(|()| 0)
            }
        }
    }
}

/// How to crash the daemon. A negative control also supplies a daemon that skips syncs.
struct CrashSetup {
    crash: CrashKind,
    planted: Option<NoSyncDaemon>,
}

/// A daemon that acknowledges without a sync.
struct NoSyncDaemon {
    binary: PathBuf,
    home: PathBuf,
}

impl CrashSetup {
    /// Restarts the daemon and records any failure in the round. Returns false if no daemon is running.
    fn start_again(&self, daemon: &mut Daemon, round: &mut Round) -> bool {
        let Err(refused) = daemon.start_again() else { return true };
        round.wrong.push(format!("the daemon does not start on what is left: {refused:#}"));
        let Some(planted) = &self.planted else { return false };
        let started = accept_loss::accept(&planted.binary, &planted.home, PLANT).and_then(|()| daemon.start_again());
        if let Err(error) = started {
            round.wrong.push(format!("nor does it with the loss accepted: {error:#}"));
            return false;
        }
        true
    }

    /// In a negative control, flushes the setup before the load starts, so that only events are lost.
    fn prepare(&self) -> Outcome {
        match (&self.crash, &self.planted) {
            (CrashKind::PowerCut(disk), Some(_)) => disk.flush(),
            _ => Ok(()),
        }
    }
}

/// When the rule of a round is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DeletionTiming {
    Before,
    AtCrash,
    After,
}

/// Runs a campaign and writes its page.
///
/// # Errors
/// Fails if the campaign cannot be carried out. Data loss is reported in the verdict instead.
pub async fn run(arguments: &Arguments) -> Outcome<CampaignVerdict> {
    let folder = tempfile::Builder::new().prefix("bascule-campaign-").tempdir()?;
    let home = folder.path().join("daemon");
    let mut options = Options::default().home(&home);
    let mut planted = None;
    if arguments.planted {
        let Some(binary) = env::var_os(PLANTED_ENV).map(PathBuf::from) else {
            say(&format!("campaign: `{PLANTED_ENV}` names no binary: `./x campaign power-cut --planted` makes it"));
            return Ok(CampaignVerdict::CannotRun);
        };
        options = options.binary(&binary).environment(PLANT.0, PLANT.1);
        planted = Some(NoSyncDaemon { binary, home: home.clone() });
    }
    let crash = match arguments.name {
        CampaignName::Crash
        | CampaignName::Queue
        | CampaignName::Rotation
        | CampaignName::Failover
        | CampaignName::Production
        | CampaignName::Order => CrashKind::Kill,
        CampaignName::PowerCut => {
            CrashKind::PowerCut(LoopDisk::make(&folder.path().join("image"), &home.join("data"))?)
        }
    };
    let setup = CrashSetup { crash, planted };
    say(&format!("campaign {}: seed {}", arguments.name.word(), arguments.seed));
    let (began, commit) = (Instant::now(), report::commit());
    let mut world = CrashEnv::build(&options).await?;
    let mut rounds = rounds(arguments, &mut world, &setup, began).await?;
    if rounds.iter().all(|round| round.wrong.is_empty()) {
        say("waiting for what fails to be given up");
        let wrong = end(&mut world).await?;
        if let Some(last) = rounds.last_mut() {
            last.wrong = wrong;
        }
    }
    let found: Vec<&String> = rounds.iter().flat_map(|round| &round.wrong).collect();
    let word = if arguments.planted { "FOUND" } else { "WRONG" };
    for wrong in &found {
        say(&format!("{word}: {wrong}"));
    }
    let lost = !world.account().lost.is_empty();
    let verdict = match arguments.planted {
        true if lost => CampaignVerdict::Passed,
        false if found.is_empty() => CampaignVerdict::Passed,
        _ => CampaignVerdict::Failed,
    };
    let page =
        Page { commit: &commit, arguments, rounds: &rounds, account: &world.account(), took: began.elapsed(), verdict };
    report::write(&page)?;
    if verdict == CampaignVerdict::Passed && !arguments.planted {
        let stopped = world.daemon.terminate()?;
        say(&format!("the daemon stopped with {stopped}"));
    }
    say(&format!("campaign {}: {}", arguments.name.word(), report::verdict(&page)));
    Ok(verdict)
}

async fn rounds(
    arguments: &Arguments,
    world: &mut CrashEnv,
    setup: &CrashSetup,
    began: Instant,
) -> Outcome<Vec<Round>> {
    let mut rng = TestRng::seeded(arguments.seed);
    let mut rounds: Vec<Round> = Vec::new();
    let mut repeats_before = 0;
    for number in 1..=arguments.rounds {
        if arguments.limit.is_some_and(|limit| began.elapsed() > limit) {
            break;
        }
        let mut round = round(number, world, setup, &mut rng).await?;
        let account = world.account();
        round.repeats = account.repeats() - repeats_before;
        repeats_before = account.repeats();
        round.wrong.extend(judge(&account, &round));
        say(&round_stats::line(number, &round));
        // The ledger must detect the injected loss; the daemon's own detection is not enough.
        let is_over = if arguments.planted { !account.lost.is_empty() } else { !round.wrong.is_empty() };
        rounds.push(round);
        if is_over {
            break;
        }
    }
    Ok(rounds)
}

/// Runs one round. Problems are recorded as findings where possible.
async fn round(number: u32, world: &mut CrashEnv, setup: &CrashSetup, rng: &mut TestRng) -> Outcome<Round> {
    let mut round = Round::default();
    let timing =
        [DeletionTiming::Before, DeletionTiming::AtCrash, DeletionTiming::After][usize::try_from(rng.below(3))?];
    let batch = [1, 4, 10, 10][usize::try_from(rng.below(4))?];
    let plan = ProducerPlan { producers: PRODUCERS, batch, source: source(number), ..ProducerPlan::default() };
    let since = SystemTime::now();
    world.make_doomed(number).await?;
    setup.prepare()?;
    let source = plan.source.clone();
    let context = world.daemon.context()?;
    let producers = Producers::start([context.clone()], plan);
    let consumer = Consumer::start(context, PULLED);
    pause(rng, 50, 2_500).await;
    if timing == DeletionTiming::Before {
        delete_doomed(&Client::operator(&world.daemon).await?, number).await?;
        pause(rng, 0, 500).await;
    }
    // Sometimes crash again during recovery.
    let crashes = 1 + u64::from(rng.below(4) == 0);
    for nth in 0..crashes {
        if nth > 0 {
            pause(rng, 0, 300).await;
        }
        if timing == DeletionTiming::AtCrash && nth == 0 {
            let client = Client::operator(&world.daemon).await?;
            tokio::spawn(async move { delete_doomed(&client, number).await });
            pause(rng, 0, 30).await;
        }
        let is_planted = setup.planted.is_some();
        let struck = tokio::task::block_in_place(|| setup.crash.inject(&mut world.daemon, rng, is_planted));
        round.damaged += struck.context("the blow")?;
        let began = Instant::now();
        round.crashes += 1;
        if !tokio::task::block_in_place(|| setup.start_again(&mut world.daemon, &mut round)) {
            return Ok(round);
        }
        round.back_ms = round.back_ms.max(millis(began.elapsed()));
        producers.redirect(world.daemon.context()?);
        consumer.redirect(world.daemon.context()?);
    }
    pause(rng, 100, 1_000).await;
    see_doomed_gone(&world.daemon, number).await?;
    let puts = producers.stop().await?;
    let began = Instant::now();
    let mut archive = ArchiveLedger::default();
    for put in &puts {
        archive.put(put);
        match put.fate {
            PutStatus::Acknowledged(_) => round.acknowledged += 1,
            PutStatus::Unknown(_) => round.unknown += 1,
            PutStatus::Refused(_) => round.refused += 1,
        }
    }
    let owed_before = world.account().expected;
    world.put(number, &source, &puts);
    world.messages(PULLED, consumer.stop().await?)?;
    if let Err(error) = world.settle(false).await {
        round.wrong.push(format!("it does not settle: {error:#}"));
    }
    round.settled_ms = millis(began.elapsed());
    round.wrong.extend(audit_records::check(&world.daemon, since, &puts).await?);
    round.wrong.extend(archive.check_since(&Client::operator(&world.daemon).await?, since).await);
    round.owed = (world.account().expected - owed_before) as u64;
    Ok(round)
}

/// Waits for the failing lane to finish too, and runs the final checks.
async fn end(world: &mut CrashEnv) -> Outcome<Vec<String>> {
    if let Err(error) = world.settle(true).await {
        return Ok(vec![format!("it does not settle at the end: {error:#}")]);
    }
    let account = world.account();
    let mut wrong = judge(&account, &Round { crashes: 1, ..Round::default() });
    if !account.absent.is_empty() {
        wrong.push(format!("{} are nowhere although nothing is pending", account.absent.len()));
    }
    wrong.extend(world.archive.check_all(&Client::operator(&world.daemon).await?).await);
    Ok(wrong)
}

/// Returns the problems in the ledger after a round.
fn judge(account: &LedgerReport, round: &Round) -> Vec<String> {
    let mut wrong = Vec::new();
    if let Err(error) = account.ensure_complete() {
        wrong.push(error.to_string());
    }
    let lane = |name: &str| LANES.iter().find(|lane| lane.name == name);
    let nowhere =
        account.absent.iter().filter(|(name, _)| lane(name).is_some_and(|lane| lane.end != ExpectedOutcome::Fails));
    let nowhere: Vec<_> = nowhere.take(5).collect();
    if !nowhere.is_empty() {
        wrong.push(format!("nowhere although nothing is pending, among others: {nowhere:?}"));
    }
    if !account.both.is_empty() {
        wrong.push(format!("{} are both delivered and dead", account.both.len()));
    }
    // A message is enqueued when its event is applied, so it must never be duplicated.
    let queued = |name: &String| lane(name).is_some_and(|lane| matches!(lane.goal, LaneDestination::Queue(_)));
    let twice: Vec<_> = account.repeated.keys().filter(|(name, _)| queued(name)).take(5).collect();
    if !twice.is_empty() {
        wrong.push(format!("twice in a queue, among others: {twice:?}"));
    }
    let limit = UNCONFIRMED_DELIVERIES * GROUPS * round.crashes;
    if round.repeats > limit {
        wrong.push(format!("{} repeats of at most {limit}", round.repeats));
    }
    wrong
}

async fn pause(rng: &mut TestRng, least_ms: u64, more_ms: u64) {
    tokio::time::sleep(Duration::from_millis(least_ms + rng.below(more_ms))).await;
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
