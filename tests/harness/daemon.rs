//! Starts, stops and inspects a `basculed` process, and prints the end of its log when dropped.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use bascule_api::client::Context;
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use tempfile::TempDir;

use crate::Outcome;
use crate::binaries::Program;

/// How long a start may take, recovery included.
const START_LIMIT: Duration = Duration::from_secs(240);
/// How long an orderly stop may take; the daemon's own limit is 30 s.
const STOP_LIMIT: Duration = Duration::from_secs(45);
/// Timeout for reading metrics.
const METRICS_TIMEOUT: Duration = Duration::from_secs(10);
/// Lines of the log that are shown when a daemon is dropped.
const SHOWN_LINES: usize = 40;

/// Options for starting a daemon. Unset options use the daemon's defaults.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The folder for data, keys and certificates. If `None`, uses a temporary folder that is deleted with the
    /// [`Daemon`].
    pub home: Option<PathBuf>,
    /// Overrides the daemon binary.
    pub binary: Option<PathBuf>,
    /// Additional environment variables.
    pub environment: Vec<(String, String)>,
    /// Settings, `section.key=value`.
    pub settings: Vec<String>,
    /// A fixed gRPC address. If `None`, the system picks a new port at each start.
    pub grpc: Option<SocketAddr>,
    /// The same for the admin listener.
    pub admin: Option<SocketAddr>,
    /// The configuration file of a node created by `init` or `join`. If `None`, runs `basculed dev`.
    pub config: Option<PathBuf>,
    /// The network namespace to run in, as `/proc/PID/ns/net`. Defaults to the test's own.
    pub namespace: Option<PathBuf>,
}

impl Options {
    /// Options for a new daemon with three shard groups, which needs less processor time to start and to idle. A long
    /// run keeps the default number.
    #[must_use]
    pub fn small() -> Self {
        if crate::is_long() { Self::default() } else { Self::default().set("node.groups=3") }
    }

    /// Runs a node with this configuration file. Its base folder is `home`.
    #[must_use]
    pub fn config(mut self, config: &Path) -> Self {
        self.config = Some(config.to_owned());
        self
    }

    /// Uses this folder and keeps it afterwards.
    #[must_use]
    pub fn home(mut self, home: &Path) -> Self {
        self.home = Some(home.to_owned());
        self
    }

    /// Uses this daemon binary.
    #[must_use]
    pub fn binary(mut self, binary: &Path) -> Self {
        self.binary = Some(binary.to_owned());
        self
    }

    /// Sets an environment variable, such as `BASCULE_PLANT`.
    #[must_use]
    pub fn environment(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Adds a setting, such as `log.level=debug`.
    #[must_use]
    pub fn set(mut self, setting: &str) -> Self {
        self.settings.push(setting.to_owned());
        self
    }

    /// Sets a fixed gRPC address, so that clients can reconnect after a restart.
    #[must_use]
    pub const fn grpc(mut self, address: SocketAddr) -> Self {
        self.grpc = Some(address);
        self
    }
}

/// A daemon process, which is killed on drop.
#[derive(Debug)]
pub struct Daemon {
    options: Options,
    binary: PathBuf,
    home: PathBuf,
    _temp_dir: Option<TempDir>,
    running: Option<DaemonProcess>,
}

#[derive(Debug)]
struct DaemonProcess {
    child: Child,
    grpc: SocketAddr,
    admin: SocketAddr,
    aws: Option<SocketAddr>,
}

/// A daemon that is not ready yet.
#[derive(Debug)]
pub struct StartingDaemon {
    lines: Receiver<String>,
}

/// The line that `basculed` prints when it is ready.
#[derive(Debug, Deserialize)]
struct Ready {
    event: String,
    grpc: SocketAddr,
    admin: SocketAddr,
    aws: Option<SocketAddr>,
}

/// The content of `context.toml`. Paths are relative to that file.
#[derive(Debug, Deserialize)]
struct ContextFile {
    endpoint: String,
    ca: PathBuf,
    certificate: PathBuf,
    key: PathBuf,
}

/// Builds a command that runs in `namespace`, if given. The child process is the program itself, not a wrapper.
pub(crate) fn command_in(namespace: Option<&Path>, program: &Path) -> Command {
    let Some(namespace) = namespace else { return Command::new(program) };
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", namespace.display())).arg(program);
    command
}

impl Daemon {
    /// Starts a daemon and waits until it is ready.
    ///
    /// # Errors
    /// Fails if the binary is missing, or the daemon exits or is not ready within four minutes.
    pub fn start(options: &Options) -> Outcome<Self> {
        let binary = match &options.binary {
            Some(binary) => binary.clone(),
            None => Program::Daemon.find()?,
        };
        let passing = match &options.home {
            Some(_) => None,
            None => Some(tempfile::Builder::new().prefix("bascule-test-").tempdir()?),
        };
        let home = options.home.clone().or_else(|| passing.as_ref().map(|folder| folder.path().to_owned()));
        let home = home.context("a daemon needs a folder")?;
        fs::create_dir_all(&home)?;
        let mut daemon = Self { options: options.clone(), binary, home, _temp_dir: passing, running: None };
        daemon.start_again()?;
        Ok(daemon)
    }

    /// Starts the daemon again in the same folder, on new ports unless they are fixed. Does nothing if it is running.
    ///
    /// # Errors
    /// As [`Daemon::start`].
    pub fn start_again(&mut self) -> Outcome {
        if self.running.is_some() {
            return Ok(());
        }
        let starting = self.launch(&[])?;
        self.wait_ready(&starting)
    }

    /// Starts a stopped daemon with extra arguments. Call [`Daemon::wait_ready`] to wait until it is ready.
    ///
    /// # Errors
    /// Fails if the daemon is already running or cannot be spawned.
    pub fn launch(&mut self, words: &[&str]) -> Outcome<StartingDaemon> {
        ensure!(self.running.is_none(), "the daemon runs");
        let log = OpenOptions::new().create(true).append(true).open(self.log_path())?;
        let mut command = command_in(self.options.namespace.as_deref(), &self.binary);
        match &self.options.config {
            Some(config) => {
                command.arg("--config").arg(config);
            }
            None => {
                let anywhere = SocketAddr::from(([127, 0, 0, 1], 0));
                command.args(["dev", "--grpc", &self.options.grpc.unwrap_or(anywhere).to_string()]);
                command
                    .args(["--admin", &self.options.admin.unwrap_or(anywhere).to_string(), "--data"])
                    .arg(&self.home);
            }
        }
        for setting in &self.options.settings {
            command.arg("--set").arg(setting);
        }
        command.args(words);
        command.envs(self.options.environment.iter().map(|(name, value)| (name, value)));
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
        let mut child = command.spawn().with_context(|| format!("`{}` cannot be started", self.binary.display()))?;
        let output = child.stdout.take();
        // From here on, any failure drops `DaemonProcess`, which kills the process.
        let unknown = SocketAddr::from(([0, 0, 0, 0], 0));
        self.running = Some(DaemonProcess { child, grpc: unknown, admin: unknown, aws: None });
        let (send, lines) = mpsc::channel();
        let output = output.context("its output is not piped")?;
        // Keep reading, or the daemon would block on a full pipe.
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                let _ = send.send(line);
            }
        });
        Ok(StartingDaemon { lines })
    }

    /// Sets the binary for future starts.
    pub fn run_program(&mut self, program: &Path) {
        program.clone_into(&mut self.binary);
    }

    /// Sets the network namespace for future starts.
    pub fn run_in(&mut self, namespace: Option<PathBuf>) {
        self.options.namespace = namespace;
    }

    /// Waits until the daemon is ready, and kills it on failure.
    ///
    /// # Errors
    /// Fails if the daemon exits or is not ready within four minutes.
    pub fn wait_ready(&mut self, starting: &StartingDaemon) -> Outcome {
        match self.await_ready(starting) {
            Ok(ready) => {
                let running = self.running.as_mut().context("the daemon does not run")?;
                (running.grpc, running.admin, running.aws) = (ready.grpc, ready.admin, ready.aws);
                Ok(())
            }
            Err(error) => {
                self.running = None;
                Err(error)
            }
        }
    }

    fn await_ready(&mut self, starting: &StartingDaemon) -> Outcome<Ready> {
        match starting.lines.recv_timeout(START_LIMIT) {
            Ok(line) => {
                let ready: Ready = serde_json::from_str(&line).with_context(|| format!("no ready line: `{line}`"))?;
                ensure!(ready.event == "ready", "no ready line: `{line}`");
                Ok(ready)
            }
            Err(RecvTimeoutError::Timeout) => {
                bail!("basculed said nothing within {START_LIMIT:?}:\n{}", self.log_tail())
            }
            Err(RecvTimeoutError::Disconnected) => {
                let running = self.running.as_mut().context("the daemon does not run")?;
                let status = running.child.wait()?;
                bail!("basculed ended before it served, {status}:\n{}", self.log_tail())
            }
        }
    }

    fn alive(&self) -> Outcome<&DaemonProcess> {
        self.running.as_ref().context("the daemon does not run")
    }

    /// Returns the gRPC address.
    ///
    /// # Errors
    /// Fails if the daemon is not running.
    pub fn grpc(&self) -> Outcome<SocketAddr> {
        Ok(self.alive()?.grpc)
    }

    /// Returns the address of the health and metrics endpoints.
    ///
    /// # Errors
    /// Fails if the daemon is not running.
    pub fn admin(&self) -> Outcome<SocketAddr> {
        Ok(self.alive()?.admin)
    }

    /// Returns the address of the AWS endpoint.
    ///
    /// # Errors
    /// Fails if the daemon is not running, or has none.
    pub fn aws(&self) -> Outcome<SocketAddr> {
        self.alive()?.aws.context("`listen.aws` is not set")
    }

    /// Returns the process id.
    ///
    /// # Errors
    /// Fails if the daemon is not running.
    pub fn pid(&self) -> Outcome<u32> {
        Ok(self.alive()?.child.id())
    }

    /// Whether the process is still running.
    ///
    /// # Errors
    /// Fails if the process status cannot be read.
    pub fn is_running(&mut self) -> Outcome<bool> {
        let Some(running) = &mut self.running else { return Ok(false) };
        Ok(running.child.try_wait()?.is_none())
    }

    /// Loads the operator's context from `context.toml`.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn context(&self) -> Outcome<Context> {
        // A rotation of the CA replaces the key and the certificate one after the other.
        for _ in 0..20 {
            let context = self.read_context()?;
            if !context.has_unusable_credentials() {
                return Ok(context);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        self.read_context()
    }

    fn read_context(&self) -> Outcome<Context> {
        let path = self.context_path();
        let text = fs::read_to_string(&path).with_context(|| format!("`{}`", path.display()))?;
        let file: ContextFile = toml::from_str(&text)?;
        let read = |name: &Path| fs::read(self.home.join(name)).with_context(|| format!("`{}`", name.display()));
        Ok(Context {
            endpoint: file.endpoint,
            ca: read(&file.ca)?,
            cert: read(&file.certificate)?,
            key: read(&file.key)?,
        })
    }

    /// The options of the next start.
    pub const fn options_mut(&mut self) -> &mut Options {
        &mut self.options
    }

    /// The context file, for the command line.
    #[must_use]
    pub fn context_path(&self) -> PathBuf {
        self.home.join("context.toml")
    }

    /// The base folder for all of the daemon's files.
    #[must_use]
    pub fn home(&self) -> &Path {
        &self.home
    }

    /// The data folder.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.home.join("data")
    }

    /// The folder of certificates.
    #[must_use]
    pub fn pki(&self) -> PathBuf {
        self.home.join("pki")
    }

    /// The file that collects the daemon's standard error across restarts.
    #[must_use]
    pub fn log_path(&self) -> PathBuf {
        self.home.join("daemon.log")
    }

    /// Kills the daemon with SIGKILL. Also succeeds if the process has already exited.
    ///
    /// # Errors
    /// Fails if the daemon is not running or cannot be signalled.
    pub fn kill9(&mut self) -> Outcome {
        let mut running = self.running.take().context("the daemon does not run")?;
        running.child.kill()?;
        running.child.wait()?;
        Ok(())
    }

    /// Stops the daemon gracefully.
    ///
    /// # Errors
    /// Fails if the daemon is not running, cannot be signalled, or does not exit in time.
    pub fn terminate(&mut self) -> Outcome<ExitStatus> {
        self.ask_to_stop()?;
        self.await_exit()
    }

    /// Stops the daemon gracefully without printing its log. Use after a successful run.
    ///
    /// # Errors
    /// Fails if [`Daemon::terminate`] fails or the exit code is not zero.
    pub fn end(mut self) -> Outcome {
        let status = self.terminate()?;
        ensure!(status.success(), "basculed ended with {status}:\n{}", self.log_tail());
        self._temp_dir = None;
        // Dropping would print the end of the log.
        std::mem::forget(self);
        Ok(())
    }

    /// Waits for a stopping daemon to exit. Sends no signal, because a second one would stop it immediately.
    ///
    /// # Errors
    /// As [`Daemon::terminate`].
    pub fn await_exit(&mut self) -> Outcome<ExitStatus> {
        let mut running = self.running.take().context("the daemon does not run")?;
        let began = Instant::now();
        loop {
            if let Some(status) = running.child.try_wait()? {
                return Ok(status);
            }
            ensure!(began.elapsed() < STOP_LIMIT, "basculed did not stop within {STOP_LIMIT:?}:\n{}", self.log_tail());
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// Stops the daemon gracefully, checks its exit code, and starts it again.
    ///
    /// # Errors
    /// Fails if stopping or starting fails, or the exit code is not zero.
    pub fn restart(&mut self) -> Outcome {
        let status = self.terminate()?;
        ensure!(status.success(), "basculed ended with {status}:\n{}", self.log_tail());
        self.start_again()
    }

    /// Sends SIGHUP, which reloads the certificates.
    ///
    /// # Errors
    /// Fails if the daemon is not running or cannot be signalled.
    pub fn reload(&self) -> Outcome {
        self.signal(Signal::HUP)
    }

    /// Sends SIGTERM without waiting for the exit.
    ///
    /// # Errors
    /// Fails if the daemon is not running or cannot be signalled.
    pub fn ask_to_stop(&self) -> Outcome {
        self.signal(Signal::TERM)
    }

    /// Sends SIGSTOP to simulate a hung machine: connections stay open but get no responses.
    ///
    /// # Errors
    /// Fails if the daemon is not running or cannot be signalled.
    pub fn pause(&self) -> Outcome {
        crate::process::pause(&self.alive()?.child)
    }

    /// Resumes a paused daemon.
    ///
    /// # Errors
    /// Fails if the daemon is not running or cannot be signalled.
    pub fn go_on(&self) -> Outcome {
        self.signal(Signal::CONT)
    }

    fn signal(&self, signal: Signal) -> Outcome {
        let pid = Pid::from_child(&self.alive()?.child);
        kill_process(pid, signal).context("the signal was not sent")
    }

    /// Reads `/metrics` and returns the values by name and labels.
    ///
    /// # Errors
    /// Fails if the daemon is not running or does not respond.
    pub fn metrics(&self) -> Outcome<BTreeMap<String, f64>> {
        let answer = self.scrape()?;
        let samples = answer.lines().filter_map(|line| line.rsplit_once(' '));
        Ok(samples.filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?))).collect())
    }

    /// Returns the whole response to a request for the metrics.
    ///
    /// # Errors
    /// Fails if the daemon is not running or does not respond.
    pub fn scrape(&self) -> Outcome<String> {
        let mut tcp = TcpStream::connect(self.admin()?)?;
        tcp.set_read_timeout(Some(METRICS_TIMEOUT))?;
        write!(tcp, "GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")?;
        let mut answer = String::new();
        tcp.read_to_string(&mut answer)?;
        Ok(answer)
    }

    /// Returns the resident memory in bytes.
    ///
    /// # Errors
    /// Fails if the daemon is not running or `/proc` is unavailable.
    pub fn rss_bytes(&self) -> Outcome<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid()?))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS")?;
        let kilobytes: u64 = line.trim().trim_end_matches(" kB").parse()?;
        Ok(kilobytes * 1_024)
    }

    /// Returns the processor time used so far. Unlike elapsed time, it does not grow while other processes run.
    ///
    /// # Errors
    /// Fails if the daemon is not running or `/proc` is unavailable.
    pub fn processor_time(&self) -> Outcome<Duration> {
        let text = fs::read_to_string(format!("/proc/{}/stat", self.pid()?))?;
        let (_, fields) = text.rsplit_once(')').context("no stat")?;
        // Fields 14 and 15 of proc_pid_stat(5) count ticks of 10 ms.
        let ticks = fields.split_whitespace().skip(11).take(2).map(str::parse::<u64>).sum::<Result<u64, _>>()?;
        Ok(Duration::from_millis(ticks * 10))
    }

    /// Returns the last lines of the log.
    #[must_use]
    pub fn log_tail(&self) -> String {
        let Ok(file) = File::open(self.log_path()) else { return "no log".to_owned() };
        let lines: Vec<String> = BufReader::new(file).lines().map_while(Result::ok).collect();
        lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n")
    }
}

impl Drop for Daemon {
    #[allow(clippy::print_stderr, reason = "runners show what a test prints where it failed, and only there")]
    fn drop(&mut self) {
        self.running = None;
        eprintln!("--- the end of {}:\n{}\n---", self.log_path().display(), self.log_tail());
    }
}

impl Drop for DaemonProcess {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
