//! Measures a million one-time schedules on three nodes: their creation, their memory, how late they run at a steady
//! rate, and how fast a backlog runs while the control leader is killed. It fails unless each runs exactly once.
//!
//! Most schedules are created while there is only one node. The other two then join, and get them by snapshot.
//!
//! `--count N` sets the number of schedules. `--rate R` of them are due in each of `--seconds S` seconds, and all
//! others together afterwards. `--kills K` sets the number of kills.

use std::env;
use std::io::{self, Write};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use bascule_api::v1::{CreateScheduleGroupRequest, DeleteScheduleGroupRequest};
use bascule_tests::chance::now_ms;
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::schedules::{self, Load};
use bascule_tests::{Outcome, wait};

/// The daemon's default.
const GROUPS: u32 = 12;
const LIMIT: Duration = Duration::from_secs(3_600);
/// How long the schedules may take to reach two new nodes, for each 1,000 of them.
const JOIN_MS: u64 = 150;
const DAY_MS: u64 = 86_400_000;

#[derive(Clone, Copy)]
struct Arguments {
    count: u32,
    rate: u32,
    seconds: u32,
    kills: u32,
}

fn arguments() -> Outcome<Arguments> {
    let mut arguments = Arguments { count: 1_000_000, rate: 500, seconds: 60, kills: 3 };
    let mut words = env::args().skip(1).filter(|word| word != "--bench");
    while let Some(word) = words.next() {
        let setting = match word.as_str() {
            "--count" => &mut arguments.count,
            "--rate" => &mut arguments.rate,
            "--seconds" => &mut arguments.seconds,
            "--kills" => &mut arguments.kills,
            _ => bail!("this benchmark takes `--count N`, `--rate R`, `--seconds S` and `--kills K`, not `{word}`"),
        };
        let value = words.next().unwrap_or_default();
        *setting = value.parse().with_context(|| format!("`{word}` needs a number, not `{value}`"))?;
    }
    let steady = arguments.rate.saturating_mul(arguments.seconds);
    ensure!(
        (1..arguments.count).contains(&steady),
        "the rate times the seconds must be at least 1, and less than the count"
    );
    Ok(arguments)
}

fn say(line: &str) -> Outcome {
    Ok(writeln!(io::stdout(), "{line}")?)
}

fn memory(nodes: &Nodes, when: &str) -> Outcome {
    let mib = |number| Ok((nodes.node(number)?.rss_bytes()? >> 20).to_string());
    let started = nodes.numbers().into_iter().filter(|number| nodes.node(*number).is_ok());
    let each = started.map(mib).collect::<Outcome<Vec<_>>>()?;
    say(&format!("memory per node {when}: {} MiB", each.join(", ")))
}

/// Returns how long `count` creates may take at the measured rate, which falls as the tables grow.
fn allowance_ms(count: u32, per_second: f64) -> u64 {
    let allowance = Duration::from_secs_f64(1.5 * f64::from(count) / per_second + 5.0);
    allowance.as_secs() * 1_000
}

/// Measures the rate of creates, because due times must be chosen before the schedules exist.
async fn warm_up(nodes: &Nodes, load: &Load, count: u32) -> Outcome<f64> {
    let (mut stub, name) = (nodes.client(1).await?.session().schedules(), "warm-up");
    stub.create_schedule_group(CreateScheduleGroupRequest { name: name.to_owned(), ..Default::default() }).await?;
    let due_ms = now_ms() + DAY_MS;
    let per_second = load.create(nodes, (name, 0..(count / 50).max(500)), move |_| due_ms).await?;
    stub.delete_schedule_group(DeleteScheduleGroupRequest { name: name.to_owned(), ..Default::default() }).await?;
    Ok(per_second)
}

async fn join(nodes: &mut Nodes) -> Outcome {
    for number in [2, 3] {
        let began = Instant::now();
        nodes.admit(number).await?;
        say(&format!("node {number} joined and was ready after {:.1?}", began.elapsed()))?;
    }
    nodes.whole(LIMIT).await
}

/// Creates all schedules and receives the steady ones. Returns when the others are due.
async fn create_and_pace(nodes: &mut Nodes, load: &mut Load, arguments: Arguments) -> Outcome<u64> {
    let Arguments { count, rate, seconds, .. } = arguments;
    let (steady, steady_ms) = (rate * seconds, u64::from(seconds) * 1_000);
    let expected = warm_up(nodes, load, count).await?;
    let join_ms = 30_000 + JOIN_MS * u64::from(count / 1_000);
    // Three nodes on one machine create the steady ones, which counts as three times the work.
    let backlog_ms = now_ms() + allowance_ms(count + 3 * steady, expected) + join_ms + steady_ms + 15_000;
    let per_second = load.create(nodes, ("default", steady..count), move |_| backlog_ms).await?;
    say(&format!("created on one node: {per_second:.0} per second"))?;
    join(nodes).await?;
    let first_ms = now_ms() + allowance_ms(3 * steady, per_second);
    let due_ms = move |number| first_ms + u64::from(number / rate) * 1_000;
    let per_second = load.create(nodes, ("default", 0..steady), due_ms).await?;
    say(&format!("created on three nodes: {per_second:.0} per second"))?;
    memory(nodes, &format!("with {count} schedules"))?;
    if now_ms() + 1_000 > first_ms || first_ms + steady_ms > backlog_ms {
        say("WARNING: creating took longer than expected, so the next figure includes other work")?;
    }
    let mut late = load.receive(nodes, steady, first_ms + steady_ms).await?;
    late.sort_unstable();
    let [median, p99, most] = [50, 99, 100].map(|percent| late[(late.len() * percent).div_ceil(100) - 1]);
    say(&format!(
        "received after the due time, at {rate} per second: median {median} ms, 99 % {p99} ms, all {most} ms"
    ))?;
    Ok(backlog_ms / 1_000 * 1_000)
}

#[tokio::main]
async fn main() -> Outcome {
    let arguments = arguments()?;
    // Use the build folder, because the temporary folder may be in memory.
    let program = env::current_exe()?;
    let near = program.parent().context("the benchmark's path has no folder")?;
    let folder = tempfile::Builder::new().prefix("bench-").tempdir_in(near)?;
    let plan = Plan { groups: GROUPS, ways: Ways::Straight, home: Some(folder.path().to_owned()), ..Plan::zones(3) };
    let mut nodes = Box::pin(Nodes::begin(&plan, 1)).await?;
    let mut load = Load::prepare(&nodes, arguments.count).await?;
    memory(&nodes, "at the start")?;
    let backlog_ms = Box::pin(create_and_pace(&mut nodes, &mut load, arguments)).await?;
    let backlog = arguments.count - arguments.rate * arguments.seconds;
    wait::let_pass(Duration::from_millis(backlog_ms.saturating_sub(now_ms())), "the backlog becomes due").await;
    for kill in (1..=arguments.kills).rev() {
        schedules::until_left(&nodes, backlog / (arguments.kills + 1) * kill, LIMIT).await?;
        let restart = schedules::kill_leader(&mut nodes).await?;
        say(&format!("killed the control leader; it was ready again after {restart:.1?}"))?;
    }
    schedules::until_left(&nodes, 0, LIMIT).await?;
    let took = Duration::from_millis(now_ms().saturating_sub(backlog_ms));
    say(&format!(
        "{backlog} that were due together: {took:.1?}, {:.0} per second",
        f64::from(backlog) / took.as_secs_f64()
    ))?;
    nodes.whole(LIMIT).await?;
    memory(&nodes, "after the restarts")?;
    Box::pin(load.check(&nodes)).await?;
    say("each schedule ran exactly once")?;
    nodes.end()
}
