//! Runs seeds on a thread pool, and runs time-limited campaigns with progress reports.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::injected_faults::{INJECTED_BUGS, InjectedBug};
use super::report::{DetectionStats, Sums, commit};
use super::run::{Report, simulate};
use super::seeds::describe;

/// Seeds per injected fault in a campaign. A delivery during an old lease shows in only a few of them.
const PLANT_SEEDS: u64 = 40;
/// Every nth seed is run twice to check determinism.
const TWICE_EVERY: u64 = 50;
/// Interval between progress reports.
const PROGRESS: Duration = Duration::from_secs(30);
/// A seed that takes longer than this counts as hung.
const SEED_LIMIT: Duration = Duration::from_secs(900);

type Work = Box<dyn Iterator<Item = (u64, InjectedBug)> + Send>;

/// What the threads share.
struct Shared {
    work: Mutex<Work>,
    /// Each thread's current seed and its start time.
    running: Mutex<BTreeMap<usize, (u64, Instant)>>,
}

impl Shared {
    fn next(&self, job: usize) -> Option<(u64, InjectedBug)> {
        let next = self.work.lock().next();
        let mut running = self.running.lock();
        match next {
            Some((seed, _)) => drop(running.insert(job, (seed, Instant::now()))),
            None => drop(running.remove(&job)),
        }
        next
    }

    /// A seed that takes too long.
    fn stuck(&self) -> Option<u64> {
        self.running.lock().values().find(|(_, since)| since.elapsed() > SEED_LIMIT).map(|(seed, _)| *seed)
    }
}

/// Runs the work on `jobs` threads and passes on reports as they complete. Returns a hung seed as the error, and leaks
/// its thread.
pub(crate) fn run_all(jobs: usize, work: Work, mut heard: impl FnMut(Option<Report>)) -> Result<(), u64> {
    let shared = Arc::new(Shared { work: Mutex::new(work), running: Mutex::default() });
    let (done, reports) = mpsc::sync_channel(2 * jobs);
    for job in 0..jobs {
        let (shared, done) = (Arc::clone(&shared), done.clone());
        let work = move || {
            while let Some((seed, bug)) = shared.next(job) {
                if done.send(once_or_twice(seed, bug)).is_err() {
                    return;
                }
            }
        };
        thread::Builder::new().name(format!("seeds-{job}")).spawn(work).unwrap();
    }
    drop(done);
    loop {
        match reports.recv_timeout(Duration::from_secs(1)) {
            Ok(report) => heard(Some(report)),
            Err(RecvTimeoutError::Timeout) => heard(None),
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
        if let Some(seed) = shared.stuck() {
            return Err(seed);
        }
    }
}

fn once_or_twice(seed: u64, bug: InjectedBug) -> Report {
    let mut report = simulate(seed, bug);
    if bug == InjectedBug::Nothing && seed.is_multiple_of(TWICE_EVERY) && report.wrong.is_empty() {
        let again = simulate(seed, bug);
        if again.hash != report.hash {
            let pairs = report.lines.iter().zip(&again.lines).enumerate();
            let differs = pairs.into_iter().find(|(_, (one, other))| one != other);
            report.wrong.push(format!("one seed was two histories: {differs:?}"));
        }
    }
    report
}

/// Timing of a campaign's progress reports.
struct Progress {
    began: Instant,
    said: Instant,
}

impl Progress {
    fn begin() -> Self {
        let now = Instant::now();
        Self { began: now, said: now }
    }

    fn look(&mut self, sums: &Sums) {
        if self.said.elapsed() >= PROGRESS {
            self.said = Instant::now();
            let took_s = self.began.elapsed().as_secs();
            let _ = writeln!(std::io::stderr(), "simulation: {} in {took_s} s", sums.so_far(took_s));
        }
    }
}

/// Runs every injected fault, then seeds starting at `first` until the time is up, and writes the report.
pub(crate) fn campaign(first: u64, minutes: u64, jobs: usize) {
    // Read the commit now, since it may change during the run.
    let commit = commit();
    let mut sums = Sums::default();
    let mut progress = Progress::begin();
    let plants = INJECTED_BUGS.into_iter().flat_map(|bug| (1..=PLANT_SEEDS).map(move |seed| (seed, bug)));
    let mut found: BTreeMap<usize, DetectionStats> =
        (0..INJECTED_BUGS.len()).map(|at| (at, DetectionStats::new(INJECTED_BUGS[at]))).collect();
    let stuck = run_all(jobs, Box::new(plants), |report| {
        if let Some(report) = report {
            found.values_mut().filter(|found| found.bug == report.shape.bug).for_each(|found| found.add(&report));
        }
    });
    sums.record_hang(stuck.err());
    let _ = writeln!(
        std::io::stderr(),
        "simulation: {} of {} plants found",
        found.values().filter(|found| found.is_found()).count(),
        INJECTED_BUGS.len()
    );
    let found: Vec<DetectionStats> = found.into_values().collect();
    let (began, limit) = (Instant::now(), Duration::from_secs(minutes * 60));
    let work = (first..).take_while(move |_| began.elapsed() < limit).map(|seed| (seed, InjectedBug::Nothing));
    let stuck = run_all(jobs, Box::new(work), |report| {
        if let Some(report) = report {
            if !report.wrong.is_empty() {
                let _ = writeln!(std::io::stderr(), "{}", describe(&report));
            }
            sums.add(&report);
        }
        progress.look(&sums);
    });
    sums.record_hang(stuck.err());
    sums.write(&commit, (first, minutes, jobs), began.elapsed().as_secs(), &found);
    let missed: Vec<_> = found.iter().filter(|found| !found.is_found()).map(|found| found.bug).collect();
    assert!(missed.is_empty(), "not found in {PLANT_SEEDS} seeds: {missed:?}");
    assert!(sums.failed().is_empty(), "{}", sums.failed().join("\n"));
}
