//! The failover campaign: kills, pauses, partitions and powers off the nodes of a cluster under load, one fault at a
//! time.
//!
//! In: fault counts, a seed and the built programs; for a negative control, the daemon with fault injection.
//! Out: a line per fault, and a report with availability gaps, event totals and all faults.
//! Never: a fault while no put is in flight, a fault before the cluster has recovered, or an unbounded wait for missing
//! events.

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bascule_tests::Outcome;
use bascule_tests::chance::TestRng;

use crate::arguments::Arguments;
use crate::campaign::{CampaignVerdict, PLANT, PLANTED_ENV};
use crate::failover::cluster::LaunchOptions;
use crate::failover::inject::InjectedLoss;
use crate::failover::oracle::LANES;
use crate::failover::page::{FaultRecord, Page};
use crate::failover::plan::{Fault, Role};
use crate::failover::status::{ObservedCluster, Victim};
use crate::failover::world::FailoverEnv;
use crate::report;
use crate::say;

mod cluster;
mod gaps;
mod inject;
mod load;
mod oracle;
mod page;
pub mod plan;
mod recorder;
mod session;
mod status;
mod world;

/// Minimum number of entries acknowledged between two faults.
const BETWEEN_FAULTS: u64 = 1_000;
/// The number of faults between full audits.
const AUDIT_EVERY: usize = 10;
/// How long to wait for a put to be in flight at the node chosen for the fault. After that, a put at any node is
/// enough.
const UNANSWERED_LIMIT: Duration = Duration::from_secs(2);

/// Longer recoveries are reported as slow, but do not fail the campaign, since the machine may be busy.
const SLOW: Duration = Duration::from_secs(10);

/// The state of a running campaign.
struct Campaign {
    world: FailoverEnv,
    rng: TestRng,
    planted: InjectedLoss,
    /// The cluster's last healthy state.
    status: ObservedCluster,
    acknowledged_before: u64,
    repeats_before: u64,
    /// The remaining allowance of duplicates from the last fault.
    repeats_left: u64,
}

/// Runs a campaign and writes its page.
///
/// # Errors
/// Fails if the campaign cannot be carried out. Data loss is reported in the verdict instead.
pub async fn run(arguments: &Arguments) -> Outcome<CampaignVerdict> {
    let Some(options) = launch_options(arguments)? else {
        say(&format!("campaign: `{PLANTED_ENV}` names no binary: `./x campaign failover --planted` makes it"));
        return Ok(CampaignVerdict::CannotRun);
    };
    let folder = tempfile::Builder::new().prefix("bascule-failover-").tempdir()?;
    say(&format!("campaign failover: seed {}", arguments.seed));
    let verdict = within(folder.path(), arguments, &options).await;
    if !matches!(verdict, Ok(CampaignVerdict::Passed)) {
        say(&format!("campaign failover: seed {}; logs are kept in {}", arguments.seed, folder.keep().display()));
    }
    verdict
}

/// Returns the launch options, or `None` if a negative control lacks its daemon binary.
fn launch_options(arguments: &Arguments) -> Outcome<Option<LaunchOptions>> {
    if !arguments.planted {
        return Ok(Some(LaunchOptions::default()));
    }
    let Some(binary) = env::var_os(PLANTED_ENV).map(PathBuf::from) else { return Ok(None) };
    anyhow::ensure!(binary.is_file(), "`{PLANTED_ENV}` names `{}`, which is no file", binary.display());
    Ok(Some(LaunchOptions { binary: Some(binary), environment: Some(PLANT), has_disks: true }))
}

/// The campaign's accumulated results.
struct Sums<'a> {
    arguments: &'a Arguments,
    began: Instant,
    rng: TestRng,
    /// The number of planned faults.
    planned: usize,
    strikes: Vec<FaultRecord>,
    /// Findings that belong to no single fault.
    wrong: Vec<String>,
    lost: u64,
    figures: BTreeMap<String, u64>,
}

impl Sums<'_> {
    fn is_wrong(&self) -> bool {
        !self.wrong.is_empty() || self.strikes.iter().any(|strike| !strike.wrong.is_empty())
    }

    fn is_over(&self) -> bool {
        self.is_wrong() || self.arguments.limit.is_some_and(|limit| self.began.elapsed() > limit)
    }

    /// Forms a cluster, injects these faults, and audits the result.
    async fn part(&mut self, home: &Path, options: &LaunchOptions, faults: &[(Fault, Role)]) -> Outcome {
        let began = Instant::now();
        let mut world = FailoverEnv::build(home, options, self.arguments.planted).await?;
        let status = world.whole().await?;
        say(&format!("the cluster stands after {} ms", began.elapsed().as_millis()));
        world.begin()?;
        let planted = if self.arguments.planted { InjectedLoss::NoSync } else { InjectedLoss::Nothing };
        let rng = self.rng.clone();
        let mut campaign =
            Campaign { world, rng, planted, status, acknowledged_before: 0, repeats_before: 0, repeats_left: 0 };
        for (at, (fault, role)) in (1..).zip(faults) {
            if self.is_over() {
                break;
            }
            match campaign.fault(*fault, *role).await {
                Ok(strike) => {
                    say(&page::line(self.strikes.len() + 1, self.planned, &strike));
                    self.strikes.push(strike);
                }
                Err(error) => self.wrong.push(format!("{} of {}: {error:#}", fault.word(), role.word())),
            }
            if !self.is_wrong() && at % AUDIT_EVERY == 0 {
                self.wrong = campaign.audit().await;
            }
        }
        // Always run the final audit, even after an early stop, to report what was lost.
        for wrong in campaign.audit().await {
            if !self.wrong.contains(&wrong) {
                self.wrong.push(wrong);
            }
        }
        self.rng = campaign.rng.clone();
        self.lost += campaign.world.lost();
        for (name, count) in campaign.figures() {
            *self.figures.entry(name).or_default() += count;
        }
        if !self.is_wrong() {
            tokio::task::block_in_place(|| campaign.world.stop())?;
        }
        Ok(())
    }

    /// Computes the verdict and writes the report.
    fn end(self, commit: &str) -> Outcome<CampaignVerdict> {
        let Self { arguments, strikes, wrong, .. } = &self;
        let word = if arguments.planted { "FOUND" } else { "WRONG" };
        let all = strikes.iter().flat_map(|strike| &strike.wrong).chain(wrong);
        all.for_each(|wrong| say(&format!("{word}: {wrong}")));
        let has_passed = if arguments.planted { self.lost > 0 } else { !self.is_wrong() };
        let page = Page {
            commit,
            arguments,
            planned: self.planned,
            strikes,
            wrong,
            figures: self.figures.iter().map(|(name, count)| (name.clone(), *count)).collect(),
            took: self.began.elapsed(),
            has_passed,
        };
        report::keep(arguments, &page::text(&page))?;
        say(&gaps::tables(strikes));
        say(&format!("campaign failover: {}", page::verdict(&page)));
        Ok(if has_passed { CampaignVerdict::Passed } else { CampaignVerdict::Failed })
    }
}

/// Runs two clusters in turn: one on the normal file system, for realistic gaps, and one on slower loop-mounted disks,
/// for power cuts.
async fn within(home: &Path, arguments: &Arguments, options: &LaunchOptions) -> Outcome<CampaignVerdict> {
    let commit = report::commit();
    let mut rng = TestRng::seeded(arguments.seed);
    let mut plan = plan::plan(arguments.faults, &mut rng);
    if arguments.planted {
        // The cluster detects and rejects a single node that lost data. Only a loss on all nodes goes unnoticed.
        plan = plan.into_iter().map(|(_, role)| (Fault::PowerCutOfAll, role)).collect();
    }
    let (cuts, others): (Vec<_>, Vec<_>) = plan.iter().partition(|(fault, _)| fault.takes_a_disk());
    let mut sums = Sums {
        arguments,
        began: Instant::now(),
        rng,
        planned: plan.len(),
        strikes: Vec::new(),
        wrong: Vec::new(),
        lost: 0,
        figures: BTreeMap::new(),
    };
    for (name, has_disks, faults) in [("folders", false, others), ("disks", true, cuts)] {
        if faults.is_empty() || sums.is_over() {
            continue;
        }
        let home = home.join(name);
        fs::create_dir_all(&home)?;
        sums.part(&home, &LaunchOptions { has_disks, ..options.clone() }, &faults).await?;
    }
    sums.end(&commit)
}

impl Campaign {
    /// Injects one fault under load and checks the recovery.
    async fn fault(&mut self, fault: Fault, role: Role) -> Outcome<FaultRecord> {
        if self.planted == InjectedLoss::NoSync {
            // Flush the setup and the verified events, so that the cluster survives and only new events are lost.
            for id in self.world.cluster.nodes.numbers() {
                tokio::task::block_in_place(|| self.world.cluster.disk(id)?.flush())?;
            }
        }
        self.world.acknowledged(self.acknowledged_before + BETWEEN_FAULTS).await?;
        let drained = self.world.steer(role).await.context("nobody can be drained")?;
        let before = self.world.status_with_leader().await?;
        let nodes = self.world.cluster.nodes.numbers();
        let Victim { node, role, groups } = before.victim(role, &nodes, &mut self.rng)?;
        let unanswered = self.unanswered(node).await?;
        let acknowledged = self.world.recorder.acknowledged() - self.acknowledged_before;
        self.acknowledged_before += acknowledged;
        let began = Instant::now();
        self.world.recorder.begin_gaps(began);
        let struck = inject::inject_and_heal(&mut self.world.cluster, fault, node, &mut self.rng, self.planted).await;
        let mut wrong = struck.context("the blow")?.wrong;
        let healed = Instant::now();
        let under_load = self.world.whole().await;
        // Read the gaps before the load is paused.
        let gaps = self.world.recorder.gaps(Instant::now());
        let at_rest = if under_load.is_ok() { under_load } else { self.world.whole_at_rest().await };
        let after = match at_rest {
            Ok(after) => after,
            Err(error) => {
                wrong.push(format!("{error:#}"));
                self.world.status().await.unwrap_or_else(|_| self.status.clone())
            }
        };
        let whole = Instant::now();
        if let Err(error) = self.world.drained().await {
            wrong.push(format!("{error:#}"));
        }
        if let Some(drained) = drained {
            self.world.resume(drained).await.context("what was drained does not lead again")?;
        }
        let leads_ended = after.shard_terms_since(&self.status);
        let repeats = self.world.ledger.totals(&LANES).repeats - self.repeats_before;
        let mut strike = FaultRecord {
            fault,
            role,
            node,
            groups: groups.iter().map(|group| (*group, before.term(*group), after.term(*group))).collect(),
            unanswered,
            gaps,
            acknowledged,
            terms: after.terms_since(&self.status),
            leads_ended,
            repeats,
            repeats_limit: page::repeats_of(leads_ended) + self.repeats_left,
            whole_after: whole - healed,
            drained_after: whole.elapsed(),
            slow: Vec::new(),
            wrong,
        };
        strike.slow = slow(&strike);
        if repeats > strike.repeats_limit {
            strike.wrong.push(format!("{repeats} repeats of at most {}", strike.repeats_limit));
        }
        self.repeats_left = page::repeats_of(leads_ended).min(strike.repeats_limit.saturating_sub(repeats));
        self.repeats_before += repeats;
        self.status = after;
        Ok(strike)
    }

    /// Waits until puts are in flight, preferably at the victim. Returns their number in total and at the victim.
    async fn unanswered(&self, victim: u64) -> Outcome<(usize, usize)> {
        let began = Instant::now();
        loop {
            let seen = self.world.unanswered(victim);
            let late = began.elapsed() > UNANSWERED_LIMIT;
            if seen.1 > 0 || late && seen.0 > 0 {
                return Ok(seen);
            }
            anyhow::ensure!(began.elapsed() < 10 * UNANSWERED_LIMIT, "no put is without an answer");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    async fn audit(&mut self) -> Vec<String> {
        let began = Instant::now();
        let wrong = match self.world.audit().await {
            Ok(wrong) => wrong,
            Err(error) => vec![format!("{error:#}")],
        };
        let (ledger, writes) = (&self.world.ledger, self.world.recorder.writes().count);
        say(&format!(
            "account after {} ms: {} acknowledged, {} missing, {} unknown, {} repeats, {writes} control writes: {}",
            began.elapsed().as_millis(),
            ledger.acknowledged(),
            ledger.absent(u64::MAX).count() as u64,
            ledger.totals(&LANES).unknown,
            ledger.totals(&LANES).repeats,
            if wrong.is_empty() { "in order" } else { "NOT IN ORDER" },
        ));
        wrong
    }

    fn figures(&self) -> Vec<(String, u64)> {
        let (ledger, recorder) = (&self.world.ledger, &self.world.recorder);
        let mut figures = vec![
            ("events acknowledged".to_owned(), ledger.acknowledged()),
            ("acknowledged events missing".to_owned(), ledger.absent(u64::MAX).count() as u64),
            ("events arrived".to_owned(), ledger.totals(&LANES).delivered),
            ("deliveries repeated".to_owned(), ledger.totals(&LANES).repeats),
            ("puts of unknown outcome".to_owned(), ledger.totals(&LANES).unknown),
            ("of those arrived".to_owned(), ledger.totals(&LANES).unknown_delivered),
            ("control writes acknowledged".to_owned(), recorder.writes().count),
        ];
        figures.extend(recorder.refusals().into_iter().map(|(why, count)| (format!("told `{why}`"), count)));
        figures
    }
}

fn slow(strike: &FaultRecord) -> Vec<String> {
    let spans = [("whole", strike.whole_after), ("drained", strike.drained_after)];
    spans.into_iter().filter(|(_, span)| *span > SLOW).map(|(what, span)| format!("{what} after {span:?}")).collect()
}
