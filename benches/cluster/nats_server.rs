//! One `nats-server` process on loopback, and connections to it.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use async_nats::{Client, ConnectOptions};
use bascule_tests::Outcome;

/// How long one call may take.
pub const CALL_LIMIT: Duration = Duration::from_secs(10);

/// A server. It is killed when it is dropped.
pub struct Server {
    /// Where it listens for clients.
    pub address: SocketAddr,
    program: PathBuf,
    /// The path of its configuration and its log, without their extensions.
    files: PathBuf,
    child: Option<Child>,
}

impl Server {
    /// Writes the configuration to `FILES.conf` and starts the server, which logs to `FILES.log`.
    ///
    /// # Errors
    /// Fails if the process cannot be started.
    pub fn launch(program: &Path, files: &Path, address: SocketAddr, config: &str) -> Outcome<Self> {
        fs::write(files.with_extension("conf"), format!("listen: \"{address}\"\n{config}"))?;
        let mut server = Self { address, program: program.to_owned(), files: files.to_owned(), child: None };
        server.start()?;
        Ok(server)
    }

    /// Starts the server after it was killed.
    ///
    /// # Errors
    /// Fails if the process cannot be started.
    pub fn start(&mut self) -> Outcome {
        let log = File::options().create(true).append(true).open(self.files.with_extension("log"))?;
        let mut command = Command::new(&self.program);
        command.arg("-c").arg(self.files.with_extension("conf"));
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.child = Some(command.spawn().with_context(|| format!("`{}`", self.program.display()))?);
        Ok(())
    }

    /// Kills the server.
    ///
    /// # Errors
    /// Fails if the server is not running or cannot be killed.
    pub fn kill(&mut self) -> Outcome {
        let mut child = self.child.take().context("the server does not run")?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// Returns the process id, unless the server was killed.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // It may have been killed already.
        let _ = self.kill();
    }
}

/// Returns `count` different loopback addresses that are not in use.
///
/// # Errors
/// Fails if no port is free.
pub fn free_addresses(count: usize) -> Outcome<Vec<SocketAddr>> {
    let held = (0..count).map(|_| Ok(TcpListener::bind("127.0.0.1:0")?)).collect::<Outcome<Vec<_>>>()?;
    held.iter().map(|socket| Ok(socket.local_addr()?)).collect()
}

/// Connects a client that reconnects to any of these servers, with the certificates in the folder `certificates`.
///
/// # Errors
/// Fails if the connection cannot be established.
pub async fn connect(certificates: &Path, servers: &[SocketAddr]) -> Outcome<Client> {
    let urls: Vec<String> = servers.iter().map(|address| format!("tls://{address}")).collect();
    let file = |name: &str| certificates.join(name);
    let options = ConnectOptions::new()
        .require_tls(true)
        .ignore_discovered_servers()
        .add_root_certificates(file("authority.pem"))
        .add_client_certificate(file("node.pem"), file("node.key"))
        .connection_timeout(Duration::from_secs(2))
        .request_timeout(Some(CALL_LIMIT));
    Ok(options.connect(urls).await?)
}
