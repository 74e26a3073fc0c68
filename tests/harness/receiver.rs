//! Runs a webhook receiver process and reads the requests that it recorded.
//!
//! In: the daemon's certificate for local receivers; how each path behaves, which may change while it runs.
//! Out: one record for each request, written before the request is answered.
//! Never: a response to a request that was not recorded.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::Outcome;
use crate::binaries::Program;
use crate::daemon::Daemon;

pub mod behaviour;

/// Startup timeout.
const START_LIMIT: Duration = Duration::from_secs(30);
/// The default secret for verifying signatures.
pub const SECRET: &str = "whsec_dGVzdHMgb2YgYmFzY3VsZSwgMzIgYnl0ZXMgbG9uZyE=";
/// The file of recorded requests in the receiver's folder.
pub const RECORDS: &str = "requests.jsonl";
/// The file of per-path behaviours in the receiver's folder.
pub const BEHAVIOUR: &str = "behaviour.json";

/// The result of verifying a request's signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SignatureCheck {
    /// The signature matches.
    Valid,
    /// The signature does not match.
    Invalid,
    /// The request is not signed.
    Absent,
}

/// One request.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Record {
    /// Milliseconds since 1970.
    pub time_ms: u64,
    /// The same in microseconds.
    pub time_us: u64,
    /// Its method.
    pub method: String,
    /// Its path, without the query.
    pub path: String,
    /// Its query.
    pub query: String,
    /// `webhook-id`; empty if there is none.
    pub webhook_id: String,
    /// `webhook-timestamp`; empty if there is none.
    pub webhook_timestamp: String,
    /// The result of verifying the signature.
    pub signature: SignatureCheck,
    /// `id` of the event in the body; empty if there is none.
    pub event_id: String,
    /// `detail.mark` of the event in the body; empty if there is none.
    pub mark: String,
    /// The response status, or 0 if there is no response.
    pub status: u16,
    /// All headers. For a repeated name, the last value.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: String,
}

impl Record {
    /// Whether the response had a 2xx status.
    #[must_use]
    pub const fn is_accepted(&self) -> bool {
        self.status >= 200 && self.status < 300
    }
}

/// The line that the receiver prints when it is listening.
#[derive(Debug, Serialize, Deserialize)]
pub struct Ready {
    /// The listen address.
    pub address: SocketAddr,
}

/// A running receiver. Dropping it kills the process.
#[derive(Debug)]
pub struct Receiver {
    child: Child,
    // The receiver exits when its standard input closes, even if the test is killed.
    _stdin: Option<ChildStdin>,
    _temp_dir: Option<TempDir>,
    folder: PathBuf,
    address: SocketAddr,
    read: Mutex<(u64, Vec<Record>)>,
    /// Locked until the file is written, so that two changes at once do not undo each other.
    behaviours: Mutex<BTreeMap<String, String>>,
}

impl Receiver {
    /// Starts a receiver in a temporary folder, using the daemon's receiver certificate.
    ///
    /// # Errors
    /// Fails if the binary is missing or does not start listening in time.
    pub fn start(daemon: &Daemon) -> Outcome<Self> {
        let passing = tempfile::Builder::new().prefix("bascule-receiver-").tempdir()?;
        let folder = passing.path().to_owned();
        let mut receiver = Self::within(&folder, &daemon.pki(), &[SECRET])?;
        receiver._temp_dir = Some(passing);
        Ok(receiver)
    }

    /// Starts a receiver that writes to `folder` and keeps it. Uses the receiver certificate in `pki` and verifies
    /// signatures with `secrets`.
    ///
    /// # Errors
    /// As [`Receiver::start`].
    pub fn within(folder: &Path, pki: &Path, secrets: &[&str]) -> Outcome<Self> {
        Self::within_at(folder, pki, secrets, None)
    }

    /// Like [`Receiver::within`], with an optional fixed address for targets that already point to it.
    ///
    /// # Errors
    /// As [`Receiver::start`].
    pub fn within_at(folder: &Path, pki: &Path, secrets: &[&str], listen: Option<SocketAddr>) -> Outcome<Self> {
        fs::create_dir_all(folder)?;
        let mut command = Command::new(Program::Receiver.find()?);
        command.arg("--folder").arg(folder).arg("--certificate").arg(pki.join("receiver.pem"));
        command.arg("--key").arg(pki.join("receiver.key")).arg("--until-stdin-closes");
        for secret in secrets {
            command.arg("--secret").arg(secret);
        }
        if let Some(address) = listen {
            command.arg("--listen").arg(address.to_string());
        }
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("no receiver")?;
        let stdin = child.stdin.take();
        let output = child.stdout.take().context("its output is not piped")?;
        let unknown = SocketAddr::from(([0, 0, 0, 0], 0));
        let mut receiver = Self {
            child,
            _stdin: stdin,
            _temp_dir: None,
            folder: folder.to_owned(),
            address: unknown,
            read: Mutex::new((0, Vec::new())),
            behaviours: Mutex::default(),
        };
        let (send, lines) = mpsc::channel();
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                let _ = send.send(line);
            }
        });
        let line = lines.recv_timeout(START_LIMIT).context("the receiver did not say where it listens")?;
        receiver.address = serde_json::from_str::<Ready>(&line).with_context(|| line.clone())?.address;
        Ok(receiver)
    }

    /// The listen address.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// The URL of a path, for instance `/ok` or `/status/500`; see [`behaviour::Behaviour`].
    #[must_use]
    pub fn url(&self, path: &str) -> String {
        format!("https://{}{path}", self.address)
    }

    /// The receiver's folder.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Makes `path` behave like the path `like`, such as `/ok`. Other paths are unchanged.
    ///
    /// # Errors
    /// Fails if the file cannot be written or `like` is not a known behaviour.
    pub fn behave(&self, path: &str, like: &str) -> Outcome {
        ensure!(behaviour::Behaviour::read(like).is_some(), "`{like}` is no behaviour");
        let file = self.folder.join(BEHAVIOUR);
        let mut rows = self.behaviours.lock().unwrap_or_else(PoisonError::into_inner);
        rows.insert(path.to_owned(), like.to_owned());
        let next = self.folder.join("behaviour.next");
        fs::write(&next, serde_json::to_string(&*rows)?)?;
        Ok(fs::rename(next, file)?)
    }

    /// Returns all requests received so far.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn records(&self) -> Outcome<Vec<Record>> {
        let mut read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        let (from, records) = &mut *read;
        let path = self.folder.join(RECORDS);
        let Ok(mut file) = File::open(&path) else { return Ok(Vec::new()) };
        file.seek(SeekFrom::Start(*from))?;
        let mut text = String::new();
        file.read_to_string(&mut text)?;
        // A line that is being written is left for the next time.
        let whole = text.rfind('\n').map_or(0, |end| end + 1);
        for line in text[..whole].lines() {
            records.push(serde_json::from_str(line).with_context(|| line.to_owned())?);
        }
        *from += whole as u64;
        Ok(records.clone())
    }

    /// Returns the requests received at `path`.
    ///
    /// # Errors
    /// As [`Receiver::records`].
    pub fn at(&self, path: &str) -> Outcome<Vec<Record>> {
        Ok(self.records()?.into_iter().filter(|record| record.path == path).collect())
    }

    /// Kills the receiver. Its records remain readable.
    ///
    /// # Errors
    /// Fails if the process cannot be killed.
    pub fn kill(&mut self) -> Outcome {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
