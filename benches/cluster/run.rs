//! The surroundings of one run: its folders, its command line, the peer's program and progress lines.

use std::env;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use bascule_tests::Outcome;

/// The variable with the path of the NATS server binary.
const PEER_ENV: &str = "BASCULE_BENCH_NATS";

/// Prints a progress line to standard error.
///
/// # Errors
/// Fails if the output cannot be written.
pub fn say(text: &str) -> Outcome {
    Ok(writeln!(io::stderr(), "{text}")?)
}

/// A run's temporary folders: one on disk for data, and one in memory for discarded deliveries.
pub struct Folders {
    /// Holds the data of the servers.
    pub disk: tempfile::TempDir,
    memory: tempfile::TempDir,
}

impl Folders {
    /// Creates both folders.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn make() -> Outcome<Self> {
        // Use the build folder, because the temporary folder may be in memory.
        let near = env::current_exe()?;
        let near = near.parent().context("the benchmark's own binary lies nowhere")?;
        let disk = tempfile::Builder::new().prefix("bench-").tempdir_in(near)?;
        let shm = Path::new("/dev/shm");
        let memory = if shm.is_dir() { shm.to_owned() } else { env::temp_dir() };
        Ok(Self { disk, memory: tempfile::Builder::new().prefix("bascule-bench-").tempdir_in(memory)? })
    }

    /// Creates a folder in memory.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn discarded(&self, name: &str) -> Outcome<PathBuf> {
        let folder = self.memory.path().join(name);
        fs::create_dir_all(&folder)?;
        Ok(folder)
    }
}

/// Returns the NATS server's program, and warns if there is none.
///
/// # Errors
/// As [`say`].
pub fn peer_program() -> Outcome<Option<PathBuf>> {
    let program = env::var_os(PEER_ENV).map(PathBuf::from);
    if program.is_none() {
        say("THE PEER IS NOT HERE: FIGURES WITHOUT RATIOS")?;
    }
    Ok(program)
}

/// Returns the command-line arguments without the report path.
pub fn said() -> Vec<String> {
    let words: Vec<String> = env::args().skip(1).filter(|word| word != "--bench").collect();
    let place = words.iter().position(|word| word == "--evidence");
    let dropped = |at: usize| place.is_some_and(|place| at == place || at == place + 1);
    words.into_iter().enumerate().filter_map(|(at, word)| (!dropped(at)).then_some(word)).collect()
}
