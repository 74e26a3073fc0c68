//! Runs a few rounds of each campaign, so that the campaigns keep working between long runs.
//!
//! `./x test` kills the daemon in two rounds under load, once with subscribers and once in a cluster, cuts the power
//! once, rotates short-lived certificates, and runs the short form of `production`. `./x test --long` runs more rounds,
//! and checks that injected faults are detected.

use std::env;
use std::process::{Command, ExitStatus, Stdio};

use bascule_tests::binaries::Program;
use bascule_tests::{Outcome, is_long, skip};

/// Set by `./x test --long` to the daemon built with fault injection.
const PLANTED_ENV: &str = "BASCULED_PLANTED";
/// The exit code of a campaign that cannot run on this machine.
const CANNOT_RUN: i32 = 3;

fn campaign(words: &[&str]) -> Outcome<ExitStatus> {
    let mut command = Command::new(Program::Campaign.find()?);
    Ok(command.args(words).arg("--no-evidence").stdin(Stdio::null()).status()?)
}

/// Runs a campaign in long runs only. Otherwise, or if this machine cannot run it, records a skip.
fn long(name: &str, words: &[&str]) -> Outcome {
    if !is_long() {
        return Ok(skip(name, "it runs with `./x test --long`")?);
    }
    if words.contains(&"--planted") && env::var_os(PLANTED_ENV).is_none() {
        return Ok(skip(name, &format!("{PLANTED_ENV} is not set"))?);
    }
    passes(name, words)
}

/// Runs a campaign, or records a skip if this machine cannot run it.
fn passes(name: &str, words: &[&str]) -> Outcome {
    let ended = campaign(words)?;
    if ended.code() == Some(CANNOT_RUN) {
        return Ok(skip(name, "power cannot be cut here: it takes root and loop devices")?);
    }
    assert!(ended.success(), "the campaign ended with {ended}");
    Ok(())
}

#[test]
fn nothing_is_lost_by_kills() -> Outcome {
    let ended = campaign(&["crash", "--rounds", if is_long() { "3" } else { "2" }])?;
    assert!(ended.success(), "the campaign ended with {ended}");
    Ok(())
}

#[test]
fn nothing_is_lost_by_a_failover() -> Outcome {
    let ended = campaign(&["failover", "--kills", "1", "--cuts", "0", "--power", "0", "--seed", "1"])?;
    assert!(ended.success(), "the campaign ended with {ended}");
    Ok(())
}

#[test]
fn no_message_is_lost_by_a_kill_under_subscribers() -> Outcome {
    let ended = campaign(&["queue", "--messages", "2000", "--seed", "1"])?;
    assert!(ended.success(), "the campaign ended with {ended}");
    Ok(())
}

#[test]
fn no_call_fails_while_certificates_are_replaced() -> Outcome {
    let ended = campaign(&["rotation", "--rounds", "4", "--life", "12"])?;
    assert!(ended.success(), "the campaign ended with {ended}");
    Ok(())
}

#[test]
fn partial_faults_in_production_are_named_and_stop_nothing_else() -> Outcome {
    let ended = campaign(&["production", "--short", "--seed", "1"])?;
    assert!(ended.success(), "the campaign ended with {ended}");
    Ok(())
}

#[test]
fn puts_through_leader_kills_are_stored_once_and_arrive_in_order() -> Outcome {
    long("puts_through_leader_kills_are_stored_once_and_arrive_in_order", &["order", "--rounds", "12"])
}

#[test]
fn bugs_in_order_and_tokens_are_detected() -> Outcome {
    long("bugs_in_order_and_tokens_are_detected", &["production", "--planted", "--seed", "1"])
}

#[test]
fn forgetful_subscriber_is_detected() -> Outcome {
    long("forgetful_subscriber_is_detected", &["queue", "--forgetful", "--messages", "2000", "--seed", "1"])
}

#[test]
fn daemon_that_skips_deletions_is_detected() -> Outcome {
    long("daemon_that_skips_deletions_is_detected", &["queue", "--planted", "--messages", "2000", "--seed", "1"])
}

#[test]
fn nothing_is_lost_by_power_cuts() -> Outcome {
    let size: &[&str] = if is_long() { &["--rounds", "3"] } else { &["--rounds", "1", "--seed", "1"] };
    passes("nothing_is_lost_by_power_cuts", &[&["power-cut"], size].concat())
}

#[test]
fn daemon_that_skips_syncs_is_detected() -> Outcome {
    long("daemon_that_skips_syncs_is_detected", &["power-cut", "--planted", "--rounds", "5"])
}
