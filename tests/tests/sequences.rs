//! Runs the Python tests in `tests/sequences`, in which random calls must not get around a Deny.
//!
//! An owner has a bus whose events, secrets and searches contain marked texts, called canaries. While its events flow,
//! a caller makes over a thousand random gRPC calls, at least one of every operation. The caller is a user of the same
//! account to whom that bus is denied, or a guest account with rights on another bus. The test fails if a canary
//! reaches the caller, or if a text of the caller reaches the bus or its targets. It also fails if an operation never
//! succeeded and is not in `EXCUSED` in `sequence.py`.
//!
//! In `test_partial.py` the caller is denied only reading: by one action, key, tag or condition, or as the manual
//! recommends. There every field is set, deleted names are taken again, a second account damages what it owns, and
//! trials of policies are compared with the saved policies.
//!
//! `BASCULE_SEED=20 BASCULE_SEQUENCES=5` runs the seeds 20 to 24. A seed fixes the choices, but not the timing of
//! deliveries. With an even seed, the bus has no key and records full events in the audit log. With `--long` and
//! `BASCULE_RELEASED`, the generator must find known faults of the releases 0.3.0 and 0.4.0.
//!
//! Requests are built from `proto/`, so a new operation joins by itself. A text field with a new name needs a row in
//! `fields.py`. The test uses one node. It does not cover the AWS endpoint, the console, brokers, a second region or
//! signed partner events.

use std::env;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_tests::binaries::Program;
use bascule_tests::released::{Release, ReleasedBinaries};
use bascule_tests::repository::in_repository;
use bascule_tests::{Outcome, is_long, skip};

#[test]
fn a_user_cannot_get_around_a_deny() -> Outcome {
    pytest(
        "sequences::a_user_cannot_get_around_a_deny",
        &Program::Daemon.find()?,
        "test_sequences and not guest and not released",
    )
}

#[test]
fn a_guest_account_gets_only_what_it_was_granted() -> Outcome {
    pytest(
        "sequences::a_guest_account_gets_only_what_it_was_granted",
        &Program::Daemon.find()?,
        "guest and not released",
    )
}

#[test]
fn partial_denies_hold() -> Outcome {
    pytest("sequences::partial_denies_hold", &Program::Daemon.find()?, "drawn_denies")
}

#[test]
fn the_denies_of_the_manual_hold() -> Outcome {
    pytest("sequences::the_denies_of_the_manual_hold", &Program::Daemon.find()?, "manual")
}

#[test]
fn neighbours_do_no_harm_and_trials_predict_policies() -> Outcome {
    let name = "sequences::neighbours_do_no_harm_and_trials_predict_policies";
    pytest(name, &Program::Daemon.find()?, "a_neighbour or a_trial")
}

#[test]
fn the_known_faults_of_0_4_are_found() -> Outcome {
    const NAME: &str = "sequences::the_known_faults_of_0_4_are_found";
    if !is_long() {
        return Ok(skip(NAME, "it runs with `./x test --long`")?);
    }
    match ReleasedBinaries::of(Release::V0_4, NAME)? {
        Some(released) => pytest(NAME, &released.basculed, "of_0_4"),
        None => Ok(()),
    }
}

#[test]
fn the_known_faults_of_0_3_are_found() -> Outcome {
    const NAME: &str = "sequences::the_known_faults_of_0_3_are_found";
    if !is_long() {
        return Ok(skip(NAME, "it runs with `./x test --long`")?);
    }
    match ReleasedBinaries::of(Release::V0_3, NAME)? {
        Some(released) => pytest(NAME, &released.basculed, "released"),
        None => Ok(()),
    }
}

/// Runs the tests whose names match `selection`. Skips them without `BASCULE_AWS_PYTHON`, which `./x test` sets.
fn pytest(test: &str, daemon: &Path, selection: &str) -> Outcome {
    let Ok(python) = env::var("BASCULE_AWS_PYTHON") else {
        return Ok(skip(test, "BASCULE_AWS_PYTHON is not set")?);
    };
    let output = Command::new(&python)
        .args(["-B", "-m", "pytest", "-q", "-k", selection])
        .current_dir(in_repository("tests/sequences"))
        .env("BASCULED", daemon)
        .env("GRPC_VERBOSITY", "NONE")
        .output()
        .with_context(|| format!("cannot run {python}"))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    Ok(())
}
