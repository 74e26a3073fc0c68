//! Starts a daemon once with `--accept-loss` on a `basculed dev` folder, as an operator would.
//!
//! Only negative controls (runs with a deliberately faulty daemon) need this. A daemon that acknowledged writes without
//! syncing refuses to restart on its data. But it must be running to check that the ledger also detects the loss.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use rustix::process::{Pid, Signal, kill_process};

/// Starts the daemon, waits until it is ready, and stops it gracefully.
///
/// # Errors
/// Fails if the daemon does not become ready or does not exit cleanly.
pub fn accept(binary: &Path, home: &Path, environment: (&str, &str)) -> Outcome {
    let path = home.join("accepting.toml");
    fs::write(&path, configuration(home))?;
    let mut command = Command::new(binary);
    command.arg("--config").arg(&path).arg("--accept-loss").env(environment.0, environment.1);
    let log = fs::OpenOptions::new().create(true).append(true).open(home.join("daemon.log"))?;
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log).spawn()?;
    let mut line = String::new();
    let output = child.stdout.take().context("its output is not piped")?;
    // Returns when the daemon is ready or has exited.
    BufReader::new(output).read_line(&mut line)?;
    if line.contains("\"ready\"") {
        kill_process(Pid::from_child(&child), Signal::TERM)?;
    }
    let ended = child.wait()?;
    ensure!(line.contains("\"ready\"") && ended.success(), "with the loss accepted it ended with {ended}");
    Ok(())
}

/// Returns a configuration equivalent to the defaults of `basculed dev`.
fn configuration(home: &Path) -> String {
    let path = |name: &str| home.join(name).display().to_string();
    format!(
        "[node]\ndata = {:?}\nregion = \"us-east-1\"\naccount = \"000000000000\"\n\
         [listen]\ngrpc = \"127.0.0.1:0\"\nadmin = \"127.0.0.1:0\"\n\
         [tls]\nfolder = {:?}\n[keys]\nroot = {:?}\n\
         [delivery]\nallow_private = [\"127.0.0.0/8\"]\nroots = {:?}\n",
        path("data"),
        path("pki"),
        path("keys/root.key"),
        path("pki/authority.pem"),
    )
}
