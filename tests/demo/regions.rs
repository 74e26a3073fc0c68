//! `demo --regions 2`: links two clusters under load, cuts the link, kills leaders, revokes the link on either side,
//! and accounts for every event.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use bascule_api::v1::RegionLinkHealth;
use bascule_tests::Outcome;
use bascule_tests::principals::ACCOUNT;
use bascule_tests::regions::drill::{ACCEPTED_PATTERN, Drill};
use bascule_tests::regions::{BUS, FROM, Pair, Region, TO};
use bascule_tests::wait::{self, LONG_PAUSE, WAIT_TIMEOUT};

use crate::commands::{Commands, EchoCommand, print_result};
use crate::say;

/// Pause between two puts of one producer.
const PUT_PAUSE: Duration = Duration::from_millis(40);

/// The CLI of both regions.
struct Operators {
    sender: Commands,
    receiver: Commands,
}

/// Runs the demo and returns whether all events are accounted for.
///
/// # Errors
/// Fails if a process cannot be started or a step times out.
pub async fn demo() -> Outcome<bool> {
    let began = Instant::now();
    let folder = tempfile::Builder::new().prefix("bascule-demo-").tempdir()?;
    say(&format!(
        "1. Start two clusters of three nodes, {FROM} and {TO}. Each has its own CA and keys, and a bus `{BUS}`:"
    ));
    let [from, to] = [FROM, TO].map(|name| {
        let mut plan = Region::plan(name, 3);
        plan.home = Some(folder.path().join(name));
        plan
    });
    let pair = Box::pin(Pair::start_with(&from, &to)).await?;
    say(&format!("   all nodes vote and lead a group after {:.1} s", began.elapsed().as_secs_f32()));
    let operator = |region: &Region| -> Outcome<Commands> {
        Ok(Commands::new(region.daemon()?, folder.path())?.in_region(&region.name))
    };
    let operators = Operators { sender: operator(&pair.from)?, receiver: operator(&pair.to)? };

    say("2. Link them with two commands and one token:");
    operators.accept(&pair, &operators.create(&pair)?).await?;

    say(&format!("3. Forward `{BUS}` to {TO}, and start three producers. The acceptance's pattern refuses a quarter:"));
    let mut drill = Box::pin(Drill::start(pair, PUT_PAUSE)).await?;
    say(&format!("   {} arrived before any fault", drill.await_arrivals("before any fault").await?));
    Box::pin(cut_and_heal(&drill, &operators)).await?;

    say("6. Forward to a bus, and from an account, that the policies allow but the acceptance does not list:");
    for error in Box::pin(drill.send_unaccepted()).await? {
        say(&format!("   {error}"));
    }
    say("7. SIGKILL to leaders in both regions at once, with transfers in flight:");
    for (group, name) in [(0, "the control group"), (1, "a shard group")] {
        let [sender, receiver] = Box::pin(drill.kill_leaders(group)).await?;
        say(&format!(
            "   events crossed without node {sender} of {FROM} and node {receiver} of {TO}, which led {name}"
        ));
    }
    Box::pin(revoke_on_both_sides(&mut drill, &operators)).await?;

    say("10. Stop the load, and compare the puts with the receiver's queue and the sender's dead letters:");
    let (pair, findings) = Box::pin(drill.finish()).await?;
    print_result(&findings.to_string());
    let result = if findings.is_right() { "every event is accounted for" } else { "the check FAILED" };
    print_result(&format!("{result}, after {:.1} s", began.elapsed().as_secs_f32()));
    pair.from.nodes.end()?;
    pair.to.nodes.end()?;
    Ok(findings.is_right())
}

async fn cut_and_heal(drill: &Drill, operators: &Operators) -> Outcome {
    let pair = &drill.pair;
    say("4. Cut the link. Puts go on, and both sides show the failure:");
    drill.cut().await?;
    wait::until_every(LONG_PAUSE, "both sides show that the link is down", WAIT_TIMEOUT, async || {
        let both = [pair.link_status().await?, pair.acceptance_status().await?];
        Ok(both.iter().all(|status| status.health() == RegionLinkHealth::Down).then_some(()))
    })
    .await?;
    operators.sender.show(&["region", "link", "describe", TO])?;
    operators.receiver.show(&["region", "link", "describe", FROM])?;

    say("5. Heal it:");
    let (began, before) = (Instant::now(), pair.counts().await?);
    drill.heal().await?;
    let drained = wait::until_every(LONG_PAUSE, "the backlog drains", WAIT_TIMEOUT, async || {
        let now = pair.counts().await?;
        let done = (now.delivered + now.dead_lettered).saturating_sub(before.delivered + before.dead_lettered);
        Ok((done >= before.pending).then_some(()))
    })
    .await;
    pair.explained(drained).await?;
    say(&format!("   a backlog of {} events drained in {:.1} s", before.pending, began.elapsed().as_secs_f32()));
    Ok(())
}

async fn revoke_on_both_sides(drill: &mut Drill, operators: &Operators) -> Outcome {
    say("8. The receiver revokes its acceptance, and later accepts a new token:");
    revoke(drill, &operators.receiver, "receiver", FROM).await?;
    let token = token_in(&operators.sender, &["region", "link", "token", TO])?;
    operators.accept(&drill.pair, &token).await?;
    drill.await_arrivals("after the new acceptance").await?;

    say("9. The sender revokes its link, and later creates a new one:");
    revoke(drill, &operators.sender, "sender", TO).await?;
    operators.accept(&drill.pair, &operators.create(&drill.pair)?).await
}

async fn revoke(drill: &mut Drill, commands: &Commands, side: &str, other_region: &str) -> Outcome {
    commands.run(&["region", "link", "revoke", other_region], EchoCommand::Yes)?;
    let revoked = drill.await_revocation().await?;
    let pending = drill.watch(side, revoked).await?;
    let last = revoked.last_arrival.as_secs_f32();
    say(&format!("   arrivals stopped after {last:.1} s; {pending} events are pending at the sender"));
    Ok(())
}

impl Operators {
    /// Creates the link and returns its token.
    fn create(&self, pair: &Pair) -> Outcome<String> {
        let endpoints = pair.to.endpoints();
        let mut words = vec!["region", "link", "create", TO, "--account", "*"];
        words.extend(endpoints.iter().flat_map(|endpoint| ["--endpoint", endpoint.as_str()]));
        token_in(&self.sender, &words)
    }

    async fn accept(&self, pair: &Pair, token: &str) -> Outcome {
        let words =
            ["region", "link", "accept", token, "--bus", BUS, "--account", ACCOUNT, "--pattern", ACCEPTED_PATTERN];
        self.receiver.run(&words, EchoCommand::Yes)?;
        pair.paired().await
    }
}

/// Runs a command that prints a link token.
fn token_in(commands: &Commands, words: &[&str]) -> Outcome<String> {
    let output = commands.run(words, EchoCommand::Yes)?;
    Ok(output["Token"].as_str().context("the command printed no `Token`")?.to_owned())
}
