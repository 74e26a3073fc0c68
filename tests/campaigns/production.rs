//! The production campaign: runs many workloads on three nodes at once, injects partial faults, and checks that each
//! fault is reported and harms nothing else. In its other parts, a greedy account exhausts what the accounts share.
//!
//! To extend it, add a row to `workloads::WORKLOADS`, `faults::FAULTS` or `greed::TURNS`, or a check to `verdict`.
//!
//! In: a selection of parts and a seed; NATS and the drivers of the client packages.
//! Out: for each event, when it arrived; for each fault, when it was named and when it cleared.
//! Never: an arrival that only the daemon reports, or a limit on speed in the short form.
//!
//! Three nodes of a release build serve three accounts, with smaller capacities than by default. The load is small,
//! because nodes and clients share one machine. The report lists the clients that did not run for lack of a toolchain.
//! `BASCULE_DRIVERS` names a folder with `LANG/driver` already built.
//!
//! Each of the `parts` has a cluster and a report of its own, and `--part NAME` runs one alone. `--turns disk,quotas`
//! runs only those turns of `greed`, and `--turns none` only the faults. Each fault happens once, to a victim that the
//! seed chooses. `--rounds` and `--minutes` repeat the faults with other victims.
//!
//! A part passes if all of this holds:
//!
//! - In each turn of `greed`, the other accounts are not refused and keep the audit records of their puts. They put at
//!   least 50 events, and each arrives within 2 s. Their p99 is only reported, because it depends on the machine.
//! - Every acknowledged event arrives, and each event on a bus is in its archive exactly once.
//! - An ordered webhook and a FIFO queue get each key in order, and a repeated put gets the same ids.
//! - An event that no fault touches arrives within 2 s of its put or due time. It has 10 s during a node's fault, and
//!   12 s while a node is paused. A message that a failed node had received gets its visibility timeout in addition.
//! - While all nodes are well, no put fails and no worker gets a message twice. During a node's fault, most puts of
//!   each workload succeed.
//! - Each fault is named within 30 s, is still named at its end, and clears within 60 s of its repair.
//!
//! `./x test` runs the form `--short`, with development builds, a fake broker, only the Rust client and the CLI, and no
//! fourth account. After a failure, the nodes' logs are in `production-PART-logs` beside the report.

pub mod cluster;
mod faults;
mod greed;
mod keys;
mod machine;
mod page;
mod parts;
pub mod programs;
mod record;
mod senders;
mod signals;
mod verdict;
mod workers;
mod workloads;
mod world;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bascule_tests::chance::now_ms;
use bascule_tests::{Outcome, wait};
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::faults::{FAULTS, Fault, Span};
pub use self::greed::TURNS;
pub use self::parts::Part;
use self::record::{Episode, Run};
use self::senders::Senders;
use self::world::World;
use crate::arguments::Arguments;
use crate::campaign::CampaignVerdict;
use crate::{report, say};

/// The time before each fault in which the strict limit for arrivals applies.
const CALM: Duration = Duration::from_secs(10);
/// The pause between two looks at something that is awaited.
const POLL: Duration = Duration::from_millis(500);
/// The longest wait for anything that has no limit of its own. It allows for a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

/// The size of the cluster.
const NODES: u32 = 3;

/// The bugs of `--planted`, each with text of the finding that it must cause.
const BUGS: [(&str, &str); 3] = [
    ("early-promotion", "arrived before"),
    ("fallback-group", "sequence number went"),
    ("token-before-commit", "in its archive"),
];

/// How a part ended.
struct PartResult {
    /// The verdict in words.
    summary: String,
    /// What is wrong.
    findings: Vec<String>,
}

/// Runs the campaign and writes its reports.
///
/// # Errors
/// Fails if the summary cannot be written, or a cluster with a planted bug cannot start. All else is in the verdict.
pub async fn run(arguments: &Arguments) -> Outcome<CampaignVerdict> {
    if !arguments.is_short && (world::installed_nats().is_none() || programs::driver_path("python").is_none()) {
        say("campaign production: NATS or the Python driver is missing; `./x campaign production` installs them");
        return Ok(CampaignVerdict::CannotRun);
    }
    say(&format!("campaign production: seed {}", arguments.seed));
    if !arguments.planted {
        return Box::pin(run_parts(arguments)).await;
    }
    let mut verdict = CampaignVerdict::Passed;
    for (bug, text) in BUGS {
        if let Some(finding) = Box::pin(find_bug(arguments, bug, text)).await? {
            say(&format!("campaign production: the planted bug `{bug}` was found: {finding}"));
        } else {
            say(&format!("campaign production: FAILED: the planted bug `{bug}` was not found"));
            verdict = CampaignVerdict::Failed;
        }
    }
    Ok(verdict)
}

/// Returns the finding with `text` that a planted bug causes. Some bugs show only if a fault hits a leader to which
/// another node forwards a put, so this tries one seed for each node that a fault can hit.
async fn find_bug(arguments: &Arguments, bug: &str, text: &str) -> Outcome<Option<String>> {
    for seed in (0..NODES).map(|offset| arguments.seed.wrapping_add(offset.into())) {
        let result = Box::pin(run_part(&Arguments { seed, ..arguments.clone() }, Part::Faults, Some(bug))).await?;
        if let Some(finding) = result.findings.into_iter().find(|it| it.contains(text)) {
            return Ok(Some(finding));
        }
        say(&format!("campaign production: the faults of seed {seed} did not show the planted bug `{bug}`"));
    }
    Ok(None)
}

/// Runs the selected parts one after another. A part that fails does not stop the others.
async fn run_parts(arguments: &Arguments) -> Outcome<CampaignVerdict> {
    let (mut verdict, mut summaries) = (CampaignVerdict::Passed, Vec::new());
    for part in Part::selected(arguments) {
        say(&format!("campaign production: the part `{}` begins", part.name()));
        let result = Box::pin(run_part(arguments, part, None)).await.unwrap_or_else(|error| PartResult {
            summary: "FAILED: it stopped without a report".to_owned(),
            findings: vec![format!("{error:#}")],
        });
        for finding in &result.findings {
            say(&format!("WRONG: {finding}"));
            verdict = CampaignVerdict::Failed;
        }
        summaries.push((part, result.summary));
    }
    for (part, summary) in &summaries {
        say(&format!("campaign production, part `{}`: {summary}", part.name()));
    }
    if arguments.part.is_none() {
        report::keep(arguments, &page::overview(arguments, &summaries))?;
    }
    Ok(verdict)
}

/// Runs a part on a new cluster. Without a planted bug, it also writes the part's report.
async fn run_part(arguments: &Arguments, part: Part, bug: Option<&str>) -> Outcome<PartResult> {
    let (began, commit, name) = (Instant::now(), report::commit(), page::report_name(part));
    if bug.is_none() {
        // Otherwise an early failure would leave the report of an earlier run.
        report::keep_as(arguments, &name, "This part has not finished. See the output of the campaign.\n")?;
    }
    let world = Arc::new(Box::pin(World::create(arguments, bug)).await?);
    let mut workers = workers::start(&world);
    let senders = Senders::start(&world);
    world.await_arrivals().await?;
    say(&format!("{} workloads are running", world.lanes.len()));
    let began_ms = now_ms();
    let (episodes, turns) = if part == Part::Faults {
        (Box::pin(inject_faults(&world, arguments)).await, Vec::new())
    } else {
        let played = Box::pin(greed::play(&world, &senders, &part.turns(arguments))).await;
        (Vec::new(), world.note("a greedy account", played).unwrap_or_default())
    };
    let lanes = Box::pin(world.collect(senders.stop().await?)).await?;
    workers.shutdown().await;
    let run = Run { began_ms, lanes, episodes, turns, errors: world.errors() };
    let verdict = verdict::judge(&run, !arguments.is_short);
    let took = began.elapsed();
    let page = page::Page { arguments, part, commit: &commit, world: &world, run: &run, verdict: &verdict, took };
    if bug.is_none() {
        report::keep_as(arguments, &name, &page.text())?;
        if !verdict.findings.is_empty()
            && let Some(folder) = &arguments.evidence
        {
            world.cluster.keep_logs(&folder.join(format!("{name}-logs"))).await?;
        }
    }
    Ok(PartResult { summary: page.summary(), findings: verdict.findings })
}

/// Injects the lasting faults, and meanwhile the others in turn. To save time, the short form lets only the faults of
/// nodes take turns, and ends each fault once it is named and events have arrived in spite of it.
async fn inject_faults(world: &Arc<World>, arguments: &Arguments) -> Vec<Episode> {
    let takes_turns = |fault: &&Fault| fault.is_of_node() || (!world.is_short && fault.span != Span::WholeRun);
    let faults = FAULTS.iter().filter(|fault| fault.is_in_short_form || !world.is_short);
    let (in_turn, lasting): (Vec<&Fault>, Vec<&Fault>) = faults.partition(takes_turns);
    let (end, has_ended) = watch::channel(false);
    let mut background = JoinSet::new();
    for fault in lasting {
        let (world, has_ended) = (Arc::clone(world), has_ended.clone());
        background.spawn(async move { Box::pin(fault.play(&world, 0, has_ended)).await });
    }
    let (began, mut episodes) = (Instant::now(), Vec::new());
    let turns = (0..arguments.rounds).flat_map(|round| in_turn.iter().map(move |fault| (round, *fault)));
    for (round, fault) in turns.filter(|(round, fault)| *round == 0 || fault.repeats()) {
        if round > 0 && arguments.limit.is_some_and(|limit| began.elapsed() >= limit) {
            break;
        }
        if !world.is_short {
            wait::let_pass(CALM, "events are measured between faults too").await;
        }
        let choice = arguments.seed.wrapping_add(round.into());
        let episode = Box::pin(fault.play(world, choice, has_ended.clone())).await;
        // A fault of a second node would cost the majority.
        let must_stop = fault.is_of_node() && episode.cleared_ms.is_none();
        episodes.push(episode);
        if must_stop {
            break;
        }
    }
    end.send_replace(true);
    episodes.extend(background.join_all().await);
    episodes.sort_by_key(|episode| episode.began_ms);
    episodes
}
