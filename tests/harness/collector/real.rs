//! Runs the program in `tests/peers/otlp`, which wraps the OTLP receiver of the OpenTelemetry Collector.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError};

use anyhow::Context as _;
use tempfile::NamedTempFile;

use super::{Collector, Item};
use crate::Outcome;

/// The program. It is killed when this is dropped, and exits by itself when its standard input closes.
pub struct Real {
    grpc: SocketAddr,
    http: SocketAddr,
    process: Child,
    output: NamedTempFile,
    /// How many bytes of the output are parsed, and their items.
    read: Mutex<(usize, Vec<Item>)>,
}

impl Real {
    /// Starts the program that `tests/peers/install-otlp` has built in the folder `installed`.
    ///
    /// # Errors
    /// Fails if it does not start to listen.
    pub fn start(installed: &Path) -> Outcome<Self> {
        let (output, mut command) = (NamedTempFile::new()?, Command::new(installed.join("collector")));
        let mut process = command.arg(output.path()).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut line = String::new();
        BufReader::new(process.stdout.take().context("its output is not piped")?).read_line(&mut line)?;
        let (grpc, http) = line.trim().split_once(' ').context("the collector did not say where it listens")?;
        Ok(Self { grpc: grpc.parse()?, http: http.parse()?, process, output, read: Mutex::default() })
    }
}

impl Collector for Real {
    fn address(&self, protocol: &str) -> SocketAddr {
        if protocol == "grpc" { self.grpc } else { self.http }
    }

    fn find(&self, wanted: &dyn Fn(&Item) -> bool) -> Outcome<Option<Item>> {
        let mut read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        let (written, (from, items)) = (fs::read(self.output.path())?, &mut *read);
        // A line that is being written is left for the next time.
        for line in written[*from..].split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n")) {
            items.push(serde_json::from_slice(line)?);
            *from += line.len();
        }
        Ok(items.iter().find(|item| wanted(item)).cloned())
    }
}

impl Drop for Real {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}
