//! Runs the Python tests in `tests/aws`, which drive the AWS endpoint with boto3 and the AWS CLI.

use std::env;
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_tests::binaries::{self, Program};
use bascule_tests::repository::in_repository;
use bascule_tests::{Outcome, skip};

/// Declares a test for each part of the Python tests. The part `sqs` is `test_sqs.py` and `test_sqs_*.py`.
macro_rules! parts {
    ($($part:ident),+) => {
        const PARTS: &[&str] = &[$(stringify!($part)),+];
        $(
            #[test]
            fn $part() -> Outcome {
                run_part(stringify!($part))
            }
        )+
    };
}

parts!(
    audit, auth, causes, console, cloudtrail, deny, emulator, entrances, events, iam, import, kms, logs, pipes,
    scheduler, schemas, sqs, sts, webhooks, others
);

/// The part that ends last also checks that `docs/reference/compatibility.md` is current: see `tests/aws/harness/parts.py`.
fn run_part(part: &str) -> Outcome {
    // With `=`, pytest does not take a value for the path of a test.
    let (own, all) = (format!("--part={part}"), format!("--parts={}", PARTS.join(" ")));
    let records = format!("--records={}", binaries::folder()?.join("aws-records").display());
    pytest(part, &[], &[&own, &all, &records, "--check-docs", "-m", "not vectors and not terraform"])
}

#[test]
fn patterns_give_the_results_recorded_from_aws() -> Outcome {
    pytest("patterns_give_the_results_recorded_from_aws", &["BASCULE_VECTORS"], &["-m", "vectors"])
}

/// Skips the test unless the variables in `needs` are set, and `BASCULE_AWS_PYTHON`, which `./x test` sets.
fn pytest(test: &str, needs: &[&str], arguments: &[&str]) -> Outcome {
    const PYTHON_ENV: &str = "BASCULE_AWS_PYTHON";
    if let Some(missing) = [PYTHON_ENV].iter().chain(needs).find(|name| env::var_os(name).is_none()) {
        return Ok(skip(&format!("aws::{test}"), &format!("{missing} is not set"))?);
    }
    let python = env::var(PYTHON_ENV)?;
    let output = Command::new(&python)
        .args(["-B", "-m", "pytest", "-q"])
        .args(arguments)
        .current_dir(in_repository("tests/aws"))
        .env("BASCULED", Program::Daemon.find()?)
        .env("BASCULE", Program::Command.find()?)
        .output()
        .with_context(|| format!("cannot run {python}"))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    Ok(())
}
