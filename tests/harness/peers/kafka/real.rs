//! Runs Apache Kafka through `tests/peers/KafkaPeer.java`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use anyhow::Context as _;
use bascule_api::v1::KafkaSaslMechanism;
use serde::Deserialize;
use tempfile::TempDir;

use crate::Outcome;
use crate::peers::kafka::commands;
use crate::peers::kafka::{PASSWORD, login, setup};
use crate::peers::{Arrival, Behaviour, Peer, Setup};

/// The first answer includes the broker's start.
const ANSWER_LIMIT: Duration = Duration::from_secs(120);

/// A running broker whose topic has seven partitions, and takes batches of up to 100,000 bytes.
pub struct Broker {
    process: Mutex<Process>,
    installed: PathBuf,
    folder: TempDir,
    front: SocketAddr,
    ports: BTreeMap<String, u16>,
}

/// It is killed when this is dropped.
struct Process {
    child: Child,
    input: ChildStdin,
    lines: mpsc::Receiver<String>,
}

impl Process {
    fn start(front: SocketAddr, installed: &Path, folder: &Path) -> Outcome<Self> {
        let mut command = Command::new("java");
        command.args(["-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]);
        // The codecs unpack native libraries, which a killed program would leave behind.
        command.args(["--enable-native-access=ALL-UNNAMED", "-Djava.io.tmpdir=."]);
        command.args(["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp"]);
        command.arg(format!("{0}/classes:{0}/libs/*", installed.display()));
        command.arg("KafkaPeer").arg(front.to_string()).current_dir(folder);
        let log = File::options().create(true).append(true).open(folder.join("log"))?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
        let mut child = command.spawn().context("cannot start `java`")?;
        let (input, output) = child.stdin.take().zip(child.stdout.take()).context("no pipes")?;
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || BufReader::new(output).lines().map_while(Result::ok).all(|it| sender.send(it).is_ok()));
        Ok(Self { child, input, lines })
    }

    fn ask(&mut self, line: &str, folder: &Path) -> Outcome<String> {
        let log = || fs::read_to_string(folder.join("log")).unwrap_or_default();
        self.input.write_all(line.as_bytes()).with_context(log)?;
        self.lines.recv_timeout(ANSWER_LIMIT).with_context(log)
    }

    fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A record, as Java's consumer reads it.
#[derive(Debug, Deserialize)]
pub struct Record {
    /// Its key.
    pub key: String,
    /// Its value.
    pub body: String,
    /// The header with the delivery id.
    pub id: String,
    /// Where it is.
    pub partition: u32,
    /// Where Java's producer would have put it.
    pub java_partition: u32,
}

impl Broker {
    /// Starts a broker. With a certificate and its key, it also listens with TLS, and demands that same certificate.
    ///
    /// # Errors
    /// Fails with the broker's log if it does not start.
    pub fn start(front: SocketAddr, installed: &Path, tls: Option<(&str, &str)>) -> Outcome<Self> {
        let folder = tempfile::Builder::new().prefix("bascule-kafka-").tempdir()?;
        if let Some((certificate, key)) = tls {
            fs::write(folder.path().join("certificate.pem"), certificate)?;
            fs::write(folder.path().join("identity.pem"), format!("{key}{certificate}"))?;
        }
        let installed = installed.canonicalize()?;
        let process = Mutex::new(Process::start(front, &installed, folder.path())?);
        let mut broker = Self { process, installed, folder, front, ports: BTreeMap::new() };
        broker.ports = serde_json::from_str(&broker.ask("")?)?;
        Ok(broker)
    }

    /// The address of the listener `FRONT`, `SSL` or `SASL_SSL`.
    #[must_use]
    pub fn listener(&self, name: &str) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.ports.get(name).copied().unwrap_or_default()))
    }

    /// Reads the whole topic.
    ///
    /// # Errors
    /// Fails if the broker does not answer.
    pub fn records(&self) -> Outcome<Vec<Record>> {
        Ok(serde_json::from_str(&self.ask("arrivals\n")?)?)
    }

    /// Runs a command with Java's clients. Its answer is 0 unless the command says otherwise.
    ///
    /// # Errors
    /// Fails with the broker's log if the command does.
    pub fn run(&self, command: &commands::Command<'_>) -> Outcome<u64> {
        Ok(self.ask(&format!("{}\n", serde_json::to_string(command)?))?.parse()?)
    }

    /// Kills the broker, and starts it again with the same ports and data.
    ///
    /// # Errors
    /// Fails with the broker's log if it does not start.
    pub fn restart(&self) -> Outcome {
        let mut process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        process.kill();
        *process = Process::start(self.front, &self.installed, self.folder.path())?;
        process.ask("", self.folder.path()).map(drop)
    }

    /// The broker's warnings and errors, over all its starts.
    #[must_use]
    pub fn warnings(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// The file with the first records of a partition.
    #[must_use]
    pub fn log_file(&self, topic: &str, partition: u32) -> PathBuf {
        self.folder.path().join(format!("data/{topic}-{partition}/{:020}.log", 0))
    }

    fn ask(&self, line: &str) -> Outcome<String> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner).ask(line, self.folder.path())
    }
}

impl Peer for Broker {
    fn address(&self) -> SocketAddr {
        self.listener("FRONT")
    }

    fn setup(&self) -> Setup {
        setup(self.front, login(PASSWORD), KafkaSaslMechanism::Unspecified)
    }

    fn behave(&self, behaviour: Behaviour) -> Outcome {
        self.ask(&format!("{behaviour:?}\n").to_lowercase()).map(drop)
    }

    fn arrivals(&self) -> Outcome<Vec<Arrival>> {
        let arrival = |it: Record| Arrival {
            body: it.body.into(),
            key: Some(it.key),
            deduplication_id: Some(it.id),
            trace: Vec::new(),
        };
        Ok(self.records()?.into_iter().map(arrival).collect())
    }
}
