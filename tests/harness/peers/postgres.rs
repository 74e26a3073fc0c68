//! A private PostgreSQL server on loopback, with the database `shop` and its user `app`, whose password is `secret`.

use std::fs::{self, File, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;

use crate::Outcome;
use crate::nodes::ReservedPorts;
use crate::wait::{LONG_PAUSE, WAIT_TIMEOUT};

/// PostgreSQL refuses to run as root, so it then runs as `nobody`.
const NOBODY: u32 = 65_534;
/// What a session prints when its statements have ended.
const END_MARK: &str = "end of the statements";

/// How a server differs from the default.
#[derive(Debug, Clone, Copy)]
pub struct Settings<'a> {
    /// The lines of `pg_hba.conf` for TCP.
    pub logins: &'a str,
    /// Further lines of `postgresql.conf`.
    pub config: &'a str,
    /// The names and contents of files that `config` refers to.
    pub files: &'a [(&'a str, &'a str)],
}

impl Default for Settings<'_> {
    fn default() -> Self {
        Self { logins: "host all all 127.0.0.1/32 scram-sha-256", config: "", files: &[] }
    }
}

/// A server, which is stopped when this is dropped. It keeps its address and data through restarts.
pub struct Server {
    process: Option<Child>,
    folder: TempDir,
    programs: PathBuf,
    address: SocketAddr,
    _ports: ReservedPorts,
}

impl Server {
    /// Creates the database and starts the server. `installed` is the result of [`super::installed`] for `postgres`.
    ///
    /// # Errors
    /// Fails, with its output, if the server does not start.
    pub fn start(installed: &Path, settings: Settings<'_>) -> Outcome<Self> {
        // `nobody` may be unable to reach the cache, or a `TMPDIR` of root.
        let parent = if owner().is_some() { "/tmp".into() } else { std::env::temp_dir() };
        let folder = tempfile::Builder::new().prefix("bascule-postgres-").tempdir_in(parent)?;
        let programs = folder.path().join("programs");
        succeed(Command::new("cp").arg("-a").arg(installed.join(".")).arg(&programs))?;
        chown(folder.path(), owner(), owner())?;
        let mut ports = ReservedPorts::default();
        let mut server = Self { process: None, folder, programs, address: ports.reserve()?, _ports: ports };
        let options = ["--pgdata=data", "--username=admin", "--encoding=UTF8", "--no-locale", "--no-sync"];
        succeed(server.command("initdb").args(options))?;
        server.configure(settings)?;
        server.resume()?;
        server.session_in("postgres")?.run("CREATE DATABASE shop; CREATE ROLE app LOGIN PASSWORD 'secret';")?;
        Ok(server)
    }

    /// Where it listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// The source of a pipe that reads from it.
    #[must_use]
    pub fn url(&self) -> String {
        format!("postgres://{}/shop", self.address)
    }

    /// Replaces the settings, from the next start on.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn configure(&self, settings: Settings<'_>) -> Outcome {
        let (port, folder) = (self.address.port(), self.folder.path());
        // Tests end processes but not the machine, so commits are durable without syncs.
        let config = format!(
            "listen_addresses = '127.0.0.1'\nport = {port}\nunix_socket_directories = '{}'\nfsync = off\n\
             shared_buffers = 32MB\ndynamic_shared_memory_type = mmap\n{}\n",
            folder.display(),
            settings.config
        );
        let logins = format!("local all admin trust\n{}\n", settings.logins);
        for (name, text) in [("postgresql.conf", &*config), ("pg_hba.conf", &logins)].iter().chain(settings.files) {
            let path = folder.join("data").join(name);
            fs::write(&path, text)?;
            fs::set_permissions(&path, Permissions::from_mode(0o600))?;
            chown(&path, owner(), owner())?;
        }
        Ok(())
    }

    /// Stops it at once, as in a crash: its next start recovers from the log.
    pub fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            // SIGKILL would leave its children and its shared memory behind.
            let _ = kill_process(Pid::from_child(&process), Signal::QUIT);
            let _ = process.wait();
        }
    }

    /// Starts it after [`Self::stop`], and waits until it accepts logins.
    ///
    /// # Errors
    /// Fails, with its output, if it ends or takes too long.
    pub fn resume(&mut self) -> Outcome {
        ensure!(self.process.is_none(), "PostgreSQL is already running");
        let (log, began) = (self.folder.path().join("log"), Instant::now());
        let (mut command, output) = (self.command("postgres"), File::create(&log)?);
        let process = self.process.insert(command.args(["-D", "data"]).stdout(Stdio::null()).stderr(output).spawn()?);
        while !fs::read_to_string(&log)?.contains("database system is ready to accept") {
            let is_starting = process.try_wait()?.is_none() && began.elapsed() < 4 * WAIT_TIMEOUT;
            ensure!(is_starting, "PostgreSQL did not start: {}", fs::read_to_string(&log)?);
            thread::sleep(LONG_PAUSE);
        }
        Ok(())
    }

    /// Stops it and starts it again.
    ///
    /// # Errors
    /// As [`Self::resume`].
    pub fn restart(&mut self) -> Outcome {
        self.stop();
        self.resume()
    }

    /// Runs statements in a new session.
    ///
    /// # Errors
    /// As [`Session::run`].
    pub fn run(&self, sql: &str) -> Outcome<String> {
        self.session()?.run(sql)
    }

    /// Opens a session of the superuser in `shop`.
    ///
    /// # Errors
    /// Fails if `psql` cannot be started.
    pub fn session(&self) -> Outcome<Session> {
        self.session_in("shop")
    }

    fn session_in(&self, database: &str) -> Outcome<Session> {
        let (mut command, port) = (self.command("psql"), self.address.port().to_string());
        command.args(["--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1"]);
        command.args(["--username=admin", "--dbname", database, "--port", &port, "--host"]).arg(self.folder.path());
        let errors = tempfile::NamedTempFile::new()?;
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors.reopen()?).spawn()?;
        let output = BufReader::new(process.stdout.take().context("psql has no output")?);
        Ok(Session { process, output, errors })
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs.join("bin").join(program));
        command.env_clear().env("LD_LIBRARY_PATH", self.programs.join("lib")).env("PGCLIENTENCODING", "UTF8");
        command.current_dir(self.folder.path()).stdin(Stdio::null());
        if let Some(id) = owner() {
            command.uid(id).gid(id);
        }
        command
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}

/// A connection of the application. Dropping it rolls back its open transaction.
pub struct Session {
    process: Child,
    output: BufReader<ChildStdout>,
    errors: tempfile::NamedTempFile,
}

impl Session {
    /// Runs statements, and returns their rows as lines, with `|` between the columns.
    ///
    /// # Errors
    /// Fails with the server's message if one fails, which also ends the session.
    pub fn run(&mut self, sql: &str) -> Outcome<String> {
        let input = self.process.stdin.as_mut().context("psql has no input")?;
        // If psql has ended, its message follows.
        let _ = input.write_all(format!("{sql};\n\\echo {END_MARK}\n").as_bytes());
        let mut rows = String::new();
        loop {
            ensure!(self.output.read_line(&mut rows)? > 0, "psql failed: {}", fs::read_to_string(self.errors.path())?);
            if let Some(rows) = rows.trim_end().strip_suffix(END_MARK) {
                return Ok(rows.trim_end().to_owned());
            }
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The user and group of the server, unless they are those of the test.
fn owner() -> Option<u32> {
    geteuid().is_root().then_some(NOBODY)
}

fn succeed(command: &mut Command) -> Outcome {
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
