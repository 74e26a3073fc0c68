//! `basculed health`: queries a running node's readiness, for supervisors whose health check is a command.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use crate::config::{self, ConfigSources};
use crate::limits::{HEALTH_LIMIT_BYTES, HEALTH_LIMIT_MS};
use crate::process::error::Error;
use crate::process::supplied_secret::admin_token;

/// Checks the readiness of the configured node.
///
/// # Errors
/// Fails if the configuration is invalid, or if the node is unreachable or not ready.
pub fn health(sources: &ConfigSources, must_be_active: bool) -> Result<(), Error> {
    let address = config::read(sources)?.listen.admin;
    let refused = |why: String| Error::NotReady { address, why };
    if address.port() == 0 {
        return Err(refused("`listen.admin` has port 0, so the actual port is unknown: set a fixed port".to_owned()));
    }
    match get(address, None, if must_be_active { "/readyz/active" } else { "/readyz" }) {
        Ok(answer) => parse_readiness(&answer).map_err(refused),
        Err(error) => Err(refused(error.to_string())),
    }
}

/// Queries `/readyz` at `address`. The inner error is the reason why the node is not ready.
///
/// # Errors
/// Fails if the connection fails or times out.
pub fn query_readiness(address: SocketAddr) -> io::Result<Result<(), String>> {
    Ok(parse_readiness(&get(address, None, "/readyz")?))
}

/// Sends a GET request to the admin listener and returns the raw response, including headers.
///
/// # Errors
/// Fails if the connection fails or times out.
pub fn get(address: SocketAddr, token_file: Option<&Path>, path: &str) -> io::Result<String> {
    let token = token_file.map(admin_token).transpose().map_err(io::Error::other)?;
    let header = token.map(|token| format!("authorization: Bearer {token}\r\n")).unwrap_or_default();
    let limit = Duration::from_millis(HEALTH_LIMIT_MS);
    let mut stream = TcpStream::connect_timeout(&reachable(address), limit)?;
    stream.set_read_timeout(Some(limit))?;
    stream.set_write_timeout(Some(limit))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n{header}\r\n").as_bytes())?;
    let mut answer = Vec::new();
    stream.take(HEALTH_LIMIT_BYTES).read_to_end(&mut answer).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => io::Error::new(ErrorKind::TimedOut, "the request timed out"),
        _ => error,
    })?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Replaces a wildcard address with loopback.
#[must_use]
pub fn reachable(address: SocketAddr) -> SocketAddr {
    let ip = match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, address.port())
}

fn parse_readiness(answer: &str) -> Result<(), String> {
    let mut words = answer.lines().next().unwrap_or_default().split(' ');
    let spoken = words.next().is_some_and(|word| word.starts_with("HTTP/"));
    match words.next().filter(|_| spoken) {
        Some("200") => Ok(()),
        Some("503") => {
            let reason = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body).lines().next().unwrap_or_default();
            Err(if reason.is_empty() { "no reason was given".to_owned() } else { reason.to_owned() })
        }
        _ => Err("the process on this port is not basculed".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn answers_are_judged() {
        let rows = [
            ("HTTP/1.0 200 OK\r\n\r\nready\n", Ok(())),
            ("HTTP/1.0 503 Service Unavailable\r\na: b\r\n\r\nthe node is starting\n", Err("the node is starting")),
            ("HTTP/1.0 503 Service Unavailable\r\n\r\n", Err("no reason was given")),
            ("HTTP/1.0 404 Not Found\r\n\r\n", Err("the process on this port is not basculed")),
            ("SSH-2.0-x 200\r\n", Err("the process on this port is not basculed")),
            ("", Err("the process on this port is not basculed")),
        ];
        for (answer, expected) in rows {
            assert_eq!(parse_readiness(answer), expected.map_err(str::to_owned), "{answer}");
        }
    }

    #[test]
    fn wildcard_listener_is_queried_on_loopback() {
        for (told, asked) in [("0.0.0.0:1", "127.0.0.1:1"), ("[::]:1", "[::1]:1"), ("10.0.0.1:1", "10.0.0.1:1")] {
            assert_eq!(reachable(told.parse().unwrap()), asked.parse().unwrap());
        }
    }

    #[test]
    fn unreachable_node_fails_the_health_check() {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        drop(socket);
        assert_eq!(query_readiness(address).unwrap_err().kind(), ErrorKind::ConnectionRefused);
    }
}
