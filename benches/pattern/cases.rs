//! A benchmark case: a rule set, its events, and each implementation's time per event.

use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bascule_pattern::matcher::{Matcher, Scratch};
use bascule_pattern::{Event, Pattern};
use quamina::{Quamina, QuaminaBuilder};
use sonic_rs::LazyValue;

use crate::bare;

/// The implementation to measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// Our matcher with the kernel that a daemon selects. It validates the whole event, after a UTF-8 check.
    Ours,
    /// The crate `quamina`, which does not validate and stops after the last field that it needs.
    Quamina,
    /// sonic-rs, which validates the whole text but looks up no fields.
    Sonic,
    /// The bare structural scan.
    Bare,
}

/// All implementations.
pub const SIDES: [Side; 4] = [Side::Ours, Side::Quamina, Side::Sonic, Side::Bare];

/// How long each implementation is measured per round.
const STRETCH: Duration = Duration::from_millis(15);
/// Events between two clock readings.
const BATCH: usize = 200;
/// Above this rule count, quamina's results are not compared with ours. It reports false matches at 100,000 rules.
const PEER_IS_RIGHT_RULES: usize = 10_000;

/// A case.
pub struct Case {
    pub name: String,
    pub rules: usize,
    pub matched: usize,
    /// quamina's match count, if it accepts the rules.
    pub peer_matched: Option<usize>,
    pub allocations: u64,
    pub bytes_a_rule: f64,
    pub build: Duration,
    pub matcher: Matcher,
    pub patterns: Vec<Arc<Pattern>>,
    events: Arc<[String]>,
    peer: Option<Quamina<u32>>,
    /// Nanoseconds per event, by implementation and round.
    pub times: [Vec<f64>; SIDES.len()],
    /// The same for our matcher with each kernel, in the order of [`Scratch::for_each_kernel`].
    pub kernel_times: Vec<Vec<f64>>,
}

impl Case {
    /// Builds both matchers and compares their results with each other and with the reference evaluator.
    ///
    /// # Errors
    /// Fails if a rule is invalid or the results differ.
    pub fn new(name: &str, rules: &[String], events: &Arc<[String]>, scratch: &mut Scratch) -> Result<Self> {
        let patterns: Vec<Arc<Pattern>> =
            rules.iter().map(|text| Pattern::parse(text).map(Arc::new)).collect::<Result<_, _>>()?;
        // Use wall time, because CPU time is too coarse for small builds.
        let began = Instant::now();
        let matcher = Matcher::build((0..).zip(patterns.iter().cloned()));
        let build = began.elapsed();
        let (mut found, mut matched) = (Vec::with_capacity(1_000), 0);
        for (at, event) in events.iter().enumerate() {
            matcher.find(event, scratch, &mut found)?;
            if at < (400_000 / patterns.len().max(1)).clamp(1, 50) {
                ensure!(found == plainly(&patterns, event)?, "{name}: the evaluator differs on {event}");
            }
            matched += found.len();
        }
        let info = allocation_counter::measure(|| {
            for event in &events[..] {
                let _ = black_box(matcher.find(event, scratch, &mut found));
            }
        });
        let peer = if rules.len() > 100_000 { None } else { peer(rules) };
        let mut peer_matched = None;
        if let Some(peer) = &peer {
            let mut count = 0;
            for event in &events[..] {
                count += peer.matches_for_event(event.as_bytes())?.len();
            }
            ensure!(
                rules.len() > PEER_IS_RIGHT_RULES || count == matched,
                "{name}: quamina finds {count}, we {matched}"
            );
            peer_matched = Some(count);
        }
        Ok(Self {
            name: name.to_owned(),
            rules: rules.len(),
            matched,
            peer_matched,
            allocations: info.count_total,
            bytes_a_rule: matcher.heap_bytes() as f64 / rules.len().max(1) as f64,
            build,
            matcher,
            patterns,
            events: Arc::clone(events),
            peer,
            times: Default::default(),
            kernel_times: Scratch::for_each_kernel().map(|_| Vec::new()).collect(),
        })
    }

    /// Matches all events once. Not inlined, so that it shows up in profiles.
    #[inline(never)]
    pub fn alone(&mut self, scratch: &mut Scratch) {
        let mut found = Vec::with_capacity(1_000);
        for event in &self.events[..] {
            let _ = black_box(self.matcher.find(event, scratch, &mut found));
        }
    }

    /// Measures our matcher with the kernel of `scratch`.
    fn ours(&self, scratch: &mut Scratch) -> f64 {
        let mut found = Vec::with_capacity(1_000);
        time(&self.events, |event| {
            // Real input arrives as bytes, so include UTF-8 validation.
            if let Ok(event) = std::str::from_utf8(black_box(event.as_bytes())) {
                drop(self.matcher.find(event, scratch, &mut found));
            }
        })
    }

    /// Measures each kernel and each side for a moment. `kernels` come from [`Scratch::for_each_kernel`].
    pub fn round(&mut self, kernels: &mut [Scratch]) {
        let ours: Vec<f64> = kernels.iter_mut().map(|scratch| self.ours(scratch)).collect();
        self.kernel_times.iter_mut().zip(&ours).for_each(|(times, time)| times.push(*time));
        let mut places = Vec::with_capacity(10_000);
        for side in SIDES {
            let time = match (side, &self.peer) {
                (Side::Ours, _) => ours[0],
                (Side::Quamina, Some(peer)) => {
                    time(&self.events, |event| drop(black_box(peer.matches_for_event(event.as_bytes()))))
                }
                (Side::Quamina, None) => continue,
                (Side::Sonic, _) => time(&self.events, |event| {
                    drop(black_box(sonic_rs::from_slice::<LazyValue<'_>>(event.as_bytes())));
                }),
                (Side::Bare, _) => time(&self.events, |event| {
                    bare::scan(event.as_bytes(), &mut places);
                    black_box(&places);
                }),
            };
            self.times[side as usize].push(time);
        }
    }

    /// The average event's length.
    pub fn bytes(&self) -> usize {
        self.events.iter().map(String::len).sum::<usize>() / self.events.len()
    }
}

/// Builds a quamina matcher, if it accepts all rules.
fn peer(rules: &[String]) -> Option<Quamina<u32>> {
    // Disable the limits meant for untrusted rules.
    let builder = QuaminaBuilder::new().with_arena_byte_budget(usize::MAX).with_max_states_per_pattern(usize::MAX);
    let mut peer = builder.build().ok()?;
    for (number, rule) in (0..).zip(rules) {
        peer.add_pattern(number, rule).ok()?;
    }
    Some(peer)
}

fn plainly(patterns: &[Arc<Pattern>], line: &str) -> Result<Vec<u32>> {
    let event = Event::parse(line)?;
    let mut found = Vec::new();
    for (number, pattern) in (0..).zip(patterns) {
        if pattern.matches(&event)? {
            found.push(number);
        }
    }
    Ok(found)
}

/// Returns this thread's CPU time, which other processes affect less than wall time.
fn spent() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}

/// Returns the CPU time per event in nanoseconds.
pub fn time(events: &[String], mut one: impl FnMut(&str)) -> f64 {
    let (began, mut seen) = (spent(), 0);
    for batch in events.chunks(BATCH).cycle() {
        batch.iter().for_each(|event| one(black_box(event)));
        seen += batch.len();
        let took = spent() - began;
        if took >= STRETCH {
            return took.as_nanos() as f64 / seen as f64;
        }
    }
    f64::NAN
}
