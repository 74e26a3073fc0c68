//! An HTTP proxy that opens tunnels for a login: a fake, or Tinyproxy.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use anyhow::{Context as _, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tempfile::TempDir;

use crate::Outcome;
use crate::process::Server;

/// The login that the proxy demands.
pub const LOGIN: &str = "node:proxy-password";
/// The one name that the fake can look up. It stands for `127.0.0.1`.
pub const KNOWN_NAME: &str = "known.test";

/// A running proxy.
pub struct HttpProxy {
    /// Where it listens.
    pub address: SocketAddr,
    _real: Option<Server>,
    home: TempDir,
}

impl HttpProxy {
    /// Starts Tinyproxy if its folder is given, and otherwise the fake.
    ///
    /// # Errors
    /// Fails if the proxy does not start.
    pub fn start(real: Option<&Path>) -> Outcome<Self> {
        let (home, listener) = (tempfile::tempdir()?, TcpListener::bind("127.0.0.1:0")?);
        let (address, log) = (listener.local_addr()?, home.path().join("log"));
        let Some(installed) = real else {
            File::create(&log)?;
            thread::spawn(move || {
                for client in listener.incoming().flatten().take_while(|_| log.exists()) {
                    let log = log.clone();
                    thread::spawn(move || drop(serve(&client, &log)));
                }
            });
            return Ok(Self { address, _real: None, home });
        };
        drop(listener);
        let (config, port, login) = (home.path().join("conf"), address.port(), LOGIN.replace(':', " "));
        let text = format!("Listen 127.0.0.1\nPort {port}\nBasicAuth {login}\nLogLevel Connect\nLogFile {log:?}\n");
        fs::write(&config, text)?;
        let mut command = Command::new(installed.join("tinyproxy"));
        let real = Server::start(command.arg("-d").arg("-c").arg(config), address, &home.path().join("output"))?;
        Ok(Self { address, _real: Some(real), home })
    }

    /// The `HOST:PORT` of each tunnel that it was asked for.
    ///
    /// # Errors
    /// Fails if its log cannot be read.
    pub fn tunnels(&self) -> Outcome<Vec<String>> {
        let host = |line: &str| Some(line.rsplit_once("CONNECT ")?.1.split_once(" HTTP/")?.0.to_owned());
        Ok(fs::read_to_string(self.log())?.lines().filter_map(host).collect())
    }

    fn log(&self) -> PathBuf {
        self.home.path().join("log")
    }
}

impl Drop for HttpProxy {
    fn drop(&mut self) {
        // The fake ends at the first connection after its log is gone.
        let _ = fs::remove_file(self.log());
        let _ = TcpStream::connect(self.address);
    }
}

fn serve(mut client: &TcpStream, log: &Path) -> Outcome {
    let mut reader = BufReader::new(client);
    let head: Vec<String> = (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let first = head.first().context("no request")?;
    File::options().append(true).open(log)?.write_all(format!("{first}\n").as_bytes())?;
    if !head.contains(&format!("Proxy-Authorization: Basic {}", STANDARD.encode(LOGIN))) {
        return Ok(client.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n")?);
    }
    let to: SocketAddr = first.split(' ').nth(1).context("no host")?.replace(KNOWN_NAME, "127.0.0.1").parse()?;
    ensure!(to.ip().is_loopback(), "{to} is not on this machine");
    let Ok(server) = TcpStream::connect(to) else { return Ok(client.write_all(b"HTTP/1.1 502 Bad Gateway\r\n\r\n")?) };
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
    thread::scope(|scope| {
        scope.spawn(|| (io::copy(&mut reader, &mut &server), server.shutdown(Shutdown::Both)));
        let _ = io::copy(&mut &server, &mut client);
        Ok(client.shutdown(Shutdown::Both)?)
    })
}
