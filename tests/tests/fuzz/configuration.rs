//! Fuzzes configuration files by running `basculed check` on each input.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};

use bascule_tests::Outcome;
use bascule_tests::binaries::Program;
use bascule_tests::chance::TestRng;
use bascule_tests::repository::in_repository;

use super::{mutate, run};

/// Divides the number of inputs, because starting a process costs as much as hundreds of parser calls.
const SHARE: u64 = 20;
/// The allowed exit codes: valid, or invalid (`EX_CONFIG`).
const ENDS: [i32; 2] = [0, 78];
/// Maximum error output per input byte. A four-byte line can cause an error, but no error may quote the whole file.
const COMPLAINTS_FACTOR: usize = 64;

#[test]
fn fuzzed_configurations_are_valid_or_rejected() -> Outcome {
    let example = fs::read(in_repository("config/basculed.toml"))?;
    let small = b"[node]\ndata = \"/d\"\nregion = \"us-east-1\"\naccount = \"000000000000\"\n[listen]\ngrpc = \"127.0.0.1:0\"\n".to_vec();
    let corpus = [example, small];
    let (folder, program) = (tempfile::tempdir()?, Program::Daemon.find()?);
    let path = folder.path().join("basculed.toml");
    let seed = TestRng::from_env("configurations").draw();
    for nth in 0..run::inputs(SHARE) {
        let input = mutate::mutated(&corpus, &mut TestRng::seeded(seed.wrapping_add(nth)));
        fs::write(&path, &input)?;
        let mut command = Command::new(&program);
        let ended =
            command.arg("check").arg("--config").arg(&path).stdin(Stdio::null()).stdout(Stdio::null()).output()?;
        let said = String::from_utf8_lossy(&ended.stderr);
        let is_known = ended.status.code().is_some_and(|code| ENDS.contains(&code)) && ended.status.signal().is_none();
        assert!(
            is_known && !said.contains("panicked"),
            "input {nth}: {}: {said}: `{}`",
            ended.status,
            input.escape_ascii()
        );
        let limit = COMPLAINTS_FACTOR * (input.len() + 256);
        assert!(said.len() < limit, "input {nth} of {} bytes: {} bytes of complaints", input.len(), said.len());
    }
    Ok(())
}
