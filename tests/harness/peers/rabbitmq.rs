//! The peers of RabbitMQ targets: a fake, and the real server. The exchange `events` leads to the queue `events`.
//!
//! In: a test's options.
//! Out: a running peer on loopback ports, and the messages that it holds.
//! Never: a server that the test did not start.

mod source;

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, ensure};
use bascule_api::v1::CreateServiceDestinationRequest;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpSocket;

use crate::peers::broker::{self, Fake, Process, State};
use crate::peers::{Arrival, Behaviour, Kind, Peer, Setup};
use crate::{Outcome, wait};

/// RabbitMQ, for the conformance suite.
pub const KIND: Kind = Kind {
    name: "rabbitmq",
    has_delivery_id: true,
    fake: |front| Ok(Box::new(Fake::start(setup(front), serve)?)),
    program: "rabbitmq",
    real: |front, installed| Ok(Box::new(Server::start(front, installed, &[])?)),
};

/// The `frame_max` of both peers.
const FRAME_BYTES: u32 = 8_192;
/// The real server's `max_message_size`.
pub const MESSAGE_LIMIT_BYTES: usize = 100_000;

fn setup(front: SocketAddr) -> Setup {
    let (exchange, routing_key) = ("events".to_owned(), "$.detail-type".to_owned());
    broker::setup(front, CreateServiceDestinationRequest { exchange, routing_key, ..Default::default() })
}

/// Returns the channel and the payload.
fn read_frame(input: &mut impl Read) -> Outcome<(u8, Vec<u8>)> {
    let mut start = [0; 7];
    input.read_exact(&mut start)?;
    let size = u32::from_be_bytes(start[3..].try_into()?);
    ensure!(size <= FRAME_BYTES - 8, "a frame of {size} bytes");
    let mut payload = vec![0; size as usize + 1];
    input.read_exact(&mut payload)?;
    ensure!(payload.pop() == Some(0xce), "a frame without its end");
    Ok((start[2], payload))
}

/// Finds a text in the table of a message's headers.
fn text_entry(properties: &[u8], name: &str) -> Option<String> {
    let key = [[name.len() as u8].as_slice(), name.as_bytes(), b"S".as_slice()].concat();
    let start = properties.windows(key.len()).position(|window| window == key)? + key.len();
    let (length, rest) = properties[start..].split_first_chunk::<4>()?;
    String::from_utf8(rest.get(..u32::from_be_bytes(*length) as usize)?.to_vec()).ok()
}

fn write_frame(mut client: &TcpStream, kind: u8, channel: u8, parts: &[&[u8]]) -> Outcome {
    Ok(client.write_all(&frame(kind, channel, parts)?)?)
}

fn frame(kind: u8, channel: u8, parts: &[&[u8]]) -> Outcome<Vec<u8>> {
    let payload = parts.concat();
    let mut frame = vec![kind, 0, channel];
    frame.extend(u32::try_from(payload.len())?.to_be_bytes());
    frame.extend(payload);
    frame.push(0xce);
    Ok(frame)
}

/// Reads the frames of the login, and answers them.
fn open(client: &TcpStream, input: &mut impl Read) -> Outcome {
    input.read_exact(&mut [0; 8])?;
    write_frame(client, 1, 0, &[b"\0\x0a\0\x0a\0\x09\0\0\0\0\0\0\0\x05PLAIN\0\0\0\x05en_US"])?;
    ensure!(read_frame(input)?.1.ends_with(b"\0app\0secret\x05en_US"), "a wrong login");
    write_frame(client, 1, 0, &[&[0, 10, 0, 30, 0, 0], &FRAME_BYTES.to_be_bytes(), &[0, 60]])?;
    read_frame(input)?;
    ensure!(read_frame(input)?.1.starts_with(&[0, 10, 0, 40]), "an unexpected method");
    write_frame(client, 1, 0, &[&[0, 10, 0, 41, 0]])
}

/// The routing key `silent` blocks the connection, `slow` is never confirmed, `unbound` has no queue, and `refused`
/// closes its channel.
fn serve(client: &TcpStream, state: &Mutex<State>) -> Outcome {
    let mut input = BufReader::new(client);
    open(client, &mut input)?;
    // The last tag of each open channel.
    let mut tags = BTreeMap::<u8, u64>::new();
    loop {
        let (channel, publish) = read_frame(&mut input)?;
        match publish[..] {
            // channel.open, exchange.declare and confirm.select.
            [0, class @ (20 | 40 | 85), 0, 10, ..] => {
                tags.insert(channel, 0);
                write_frame(client, 1, channel, &[&[0, class, 0, 11, 0, 0, 0, 0]])?;
                continue;
            }
            // channel.close-ok.
            [0, 20, 0, 41] => continue,
            _ => {}
        }
        let key = publish.strip_prefix(b"\0\x3c\0\x28\0\0\x06events").and_then(|rest| rest.strip_suffix(b"\x01"));
        let key = String::from_utf8(key.context("not a mandatory message")?[1..].to_vec())?;
        if key == "silent" {
            write_frame(client, 1, 0, &[b"\0\x0a\0\x3c\x0blow on disk"])?;
            return Ok(io::copy(&mut input, &mut io::sink()).map(drop)?);
        }
        let header = read_frame(&mut input)?.1;
        let mut body = Vec::new();
        while (body.len() as u64) < u64::from_be_bytes(header[4..12].try_into()?) {
            body.extend(read_frame(&mut input)?.1);
        }
        // `message-id` is the last property, and a delivery id has 36 characters.
        let deduplication_id = Some(String::from_utf8(header[header.len() - 36..].to_vec())?);
        let trace = super::w3c_trace(|name| text_entry(&header, name));
        let Some(tag) = tags.get_mut(&channel) else { continue };
        *tag += 1;
        let behaviour = match key.as_str() {
            "slow" => continue,
            "refused" => Behaviour::Refuse,
            "unbound" => {
                write_frame(client, 1, channel, &[b"\0\x3c\0\x32\x01\x38\x08NO_ROUTE\0\0"])?;
                write_frame(client, 2, channel, &[&header])?;
                write_frame(client, 3, channel, &[&body])?;
                Behaviour::Accept
            }
            _ => broker::receive(state, Arrival { body, key: Some(key), deduplication_id, trace }),
        };
        if behaviour == Behaviour::Refuse {
            tags.remove(&channel);
            write_frame(client, 1, channel, &[b"\0\x14\0\x28\x01\x96\x07refused\0\x3c\0\x28"])?;
        } else {
            let method = if behaviour == Behaviour::Throttle { 120 } else { 80 };
            write_frame(client, 1, channel, &[&[0, 60, 0, method], &tag.to_be_bytes(), &[0]])?;
        }
    }
}

/// A running RabbitMQ, which the test sets up and reads through the management API.
pub struct Server {
    /// The broker and `epmd` are killed before the folder is removed.
    broker: Process,
    _epmd: Process,
    folder: TempDir,
    /// What starts the broker.
    command: Command,
    _ports: [(TcpSocket, SocketAddr); 5],
    front: SocketAddr,
    address: SocketAddr,
    /// Where it listens with TLS, if it was given certificates.
    pub tls_address: SocketAddr,
    management: SocketAddr,
    /// What was taken from the queue so far.
    taken: Mutex<Vec<Arrival>>,
}

/// Keeps a port from other tests. A server that sets `SO_REUSEADDR` can still listen on it.
fn reserve() -> Outcome<(TcpSocket, SocketAddr)> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(SocketAddr::from(([127, 0, 0, 1], 0)))?;
    let address = socket.local_addr()?;
    Ok((socket, address))
}

impl Server {
    /// Starts the server with the user `app`. `files` are names and contents for its folder: `advanced.config`
    /// turns on OAuth 2, and `ca.pem` with `certificate.pem` and `key.pem` turns on TLS.
    ///
    /// # Errors
    /// Fails with the server's log if it does not start.
    pub fn start(front: SocketAddr, installed: &Path, files: &[(&str, &str)]) -> Outcome<Self> {
        Self::with_message_limit(front, installed, files, MESSAGE_LIMIT_BYTES)
    }

    /// Like [`Self::start`], with another `max_message_size`.
    ///
    /// # Errors
    /// Fails with the server's log if it does not start.
    pub fn with_message_limit(
        front: SocketAddr,
        installed: &Path,
        files: &[(&str, &str)],
        limit_bytes: usize,
    ) -> Outcome<Self> {
        let folder = tempfile::Builder::new().prefix("bascule-rabbitmq-").tempdir()?;
        let reserved = [reserve()?, reserve()?, reserve()?, reserve()?, reserve()?];
        let [address, tls_address, management, epmd, distribution] = reserved.each_ref().map(|(_, address)| *address);
        let (home, port) = (folder.path(), management.port());
        let mut plugins = "rabbitmq_management".to_owned();
        let mut config = format!(
            "listeners.tcp.1 = {address}\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = {port}\n\
             distribution.listener.interface = 127.0.0.1\nlog.console = true\nlog.file = false\n\
             frame_max = {FRAME_BYTES}\nmax_message_size = {limit_bytes}\n"
        );
        let has = |file: &str| files.iter().any(|(name, _)| *name == file);
        if has("advanced.config") {
            plugins += ",rabbitmq_auth_backend_oauth2";
            config += "auth_backends.1 = internal\nauth_backends.2 = rabbit_auth_backend_oauth2\n";
        }
        if has("ca.pem") {
            plugins += ",rabbitmq_auth_mechanism_ssl";
            config += &format!(
                "listeners.ssl.1 = {tls_address}\nssl_options.cacertfile = {0}/ca.pem\n\
                 ssl_options.certfile = {0}/certificate.pem\nssl_options.keyfile = {0}/key.pem\n\
                 ssl_options.verify = verify_peer\nssl_options.fail_if_no_peer_cert = false\n\
                 ssl_cert_login_from = common_name\nauth_mechanisms.1 = PLAIN\nauth_mechanisms.2 = EXTERNAL\n",
                home.display()
            );
        }
        fs::write(home.join("rabbitmq.conf"), config)?;
        fs::write(home.join("plugins"), format!("[{plugins}].\n"))?;
        files.iter().try_for_each(|(name, content)| fs::write(home.join(name), content))?;
        let bin = installed.canonicalize()?.join("bin");
        let [mut epmd, mut command] =
            ["epmd", "rabbitmq-server"].map(|it| command(&bin.join(it), home, epmd.port(), distribution.port()));
        let _epmd = Process::start(&mut epmd, home.join("epmd.log"), "")?;
        let (broker, taken) = (launch(&mut command, home)?, Mutex::default());
        let server =
            Self { broker, _epmd, folder, command, _ports: reserved, front, address, tls_address, management, taken };
        let full = json!({ "x-max-length": 0, "x-overflow": "reject-publish" });
        server.call("PUT", "queues/%2F/events", &json!({ "durable": true }))?;
        server.call("PUT", "queues/%2F/full", &json!({ "durable": true, "arguments": full }))?;
        server.call("PUT", "exchanges/%2F/events", &json!({ "durable": true, "type": "topic" }))?;
        server.add_user("app", ".*")?;
        server.behave(Behaviour::Accept)?;
        Ok(server)
    }

    /// Kills the broker, and starts it again with the same data and ports.
    ///
    /// # Errors
    /// Fails with the server's log if it does not start.
    pub fn restart(&mut self) -> Outcome {
        self.broker.kill();
        self.broker = launch(&mut self.command, self.folder.path())?;
        Ok(())
    }

    /// Adds a user with the password `secret`, who may publish to the exchanges that match `write`.
    ///
    /// # Errors
    /// Fails if the server refuses.
    pub fn add_user(&self, name: &str, write: &str) -> Outcome {
        self.call("PUT", &format!("users/{name}"), &json!({ "password": "secret", "tags": "" }))?;
        let permissions = json!({ "configure": "", "write": write, "read": "" });
        self.call("PUT", &format!("permissions/%2F/{name}"), &permissions).map(drop)
    }

    /// Calls the management API as `guest`.
    ///
    /// # Errors
    /// Fails unless the call succeeds, or deletes what does not exist.
    pub fn call(&self, method: &str, path: &str, body: &Value) -> Outcome<Value> {
        let (mut stream, body) = (TcpStream::connect(self.management)?, body.to_string());
        stream.set_read_timeout(Some(wait::WAIT_TIMEOUT))?;
        let (login, size) = (STANDARD.encode("guest:guest"), body.len());
        let request = format!(
            "{method} /api/{path} HTTP/1.0\r\nHost: localhost\r\nAuthorization: Basic {login}\r\n\
             Content-Type: application/json\r\nContent-Length: {size}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes())?;
        let response = io::read_to_string(stream)?;
        let status = response.split(' ').nth(1).unwrap_or_default();
        ensure!(status.starts_with('2') || (method, status) == ("DELETE", "404"), "{method} {path}: {response}");
        let (_, content) = response.split_once("\r\n\r\n").unwrap_or_default();
        Ok(serde_json::from_str(content).unwrap_or_default())
    }
}

fn launch(command: &mut Command, home: &Path) -> Outcome<Process> {
    Process::start(command, home.join("rabbitmq-server.log"), "Server startup complete")
}

fn command(program: &Path, home: &Path, epmd_port: u16, distribution_port: u16) -> Command {
    let mut command = Command::new(program);
    command.current_dir(home).env_clear().env("HOME", home).envs([
        ("PATH", "/usr/bin:/bin"),
        ("LANG", "C.UTF-8"),
        ("RABBITMQ_NODENAME", "test@localhost"),
        ("ERL_EPMD_ADDRESS", "127.0.0.1"),
        // The start script then replaces itself with the server, which can be killed by its id.
        ("RABBITMQ_ALLOW_INPUT", "1"),
        (
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
            "-noinput +S 1 +sbwt none +sbwtdcpu none +sbwtdio none -start_epmd false",
        ),
    ]);
    command.env("ERL_EPMD_PORT", epmd_port.to_string()).env("RABBITMQ_DIST_PORT", distribution_port.to_string());
    for (variable, name) in [
        ("RABBITMQ_CONF_ENV_FILE", "none"),
        ("RABBITMQ_CONFIG_FILE", "rabbitmq.conf"),
        ("RABBITMQ_ADVANCED_CONFIG_FILE", "advanced.config"),
        ("RABBITMQ_ENABLED_PLUGINS_FILE", "plugins"),
        ("RABBITMQ_MNESIA_BASE", "data"),
        ("RABBITMQ_LOG_BASE", "logs"),
    ] {
        command.env(variable, home.join(name));
    }
    command
}

impl Peer for Server {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn setup(&self) -> Setup {
        setup(self.front)
    }

    /// Binds the exchange to the normal queue or to a full one, or denies every routing key on new channels.
    fn behave(&self, behaviour: Behaviour) -> Outcome {
        let write = if behaviour == Behaviour::Refuse { "^$" } else { ".*" };
        self.call("PUT", "topic-permissions/%2F/app", &json!({ "exchange": "events", "write": write, "read": "" }))?;
        let (bound, other) = if behaviour == Behaviour::Throttle { ("full", "events") } else { ("events", "full") };
        self.call("POST", &format!("bindings/%2F/e/events/q/{bound}"), &json!({ "routing_key": "#" }))?;
        self.call("DELETE", &format!("bindings/%2F/e/events/q/{other}/%2523"), &json!({})).map(drop)
    }

    fn arrivals(&self) -> Outcome<Vec<Arrival>> {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        // The server takes too long to return a large queue in one reply.
        let request = json!({ "count": 2_000, "ackmode": "ack_requeue_false", "encoding": "base64" });
        loop {
            let reply = self.call("POST", "queues/%2F/events/get", &request)?;
            let messages = reply.as_array().context("the reply is not a list")?;
            if messages.is_empty() {
                return Ok(taken.clone());
            }
            for message in messages {
                ensure!(message["properties"]["delivery_mode"] == 2, "the message is not persistent: {message}");
                taken.push(Arrival {
                    body: STANDARD.decode(message["payload"].as_str().unwrap_or_default())?,
                    key: message["routing_key"].as_str().map(str::to_owned),
                    deduplication_id: message["properties"]["message_id"].as_str().map(str::to_owned),
                    trace: Vec::new(),
                });
            }
        }
    }
}
