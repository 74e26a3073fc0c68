//! Lets `basculed revoke` ask the running node whether a revocation has reached the other nodes.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use std::{io, thread};

use bascule_pki::revoked::hex;

use crate::limits::{REVOCATION_POLL_MS, REVOCATION_WAIT_LIMIT_MS};
use crate::process::health;

/// The revocation status that the running node reports.
#[derive(Debug, PartialEq, Eq)]
enum PropagationReply {
    /// Every node rejects the certificate.
    Everywhere,
    /// Only this node rejects the certificate until the operator acts.
    LocalOnly(String),
    /// The revocation has not reached the other nodes yet.
    Pending(String),
    /// No compatible node responds at the address.
    Unreachable,
}

/// Polls the node at `address` until the revocation has reached the other nodes or the wait times out. Returns the
/// message to print.
pub fn wait_for_propagation(address: SocketAddr, token_file: Option<&Path>, serial: &[u8]) -> String {
    let serial = hex(serial);
    if address.port() == 0 {
        return format!(
            "The running node will reject the certificate within five seconds and notify the other nodes. To \
             confirm, check that `bascule certificate list` shows {serial}."
        );
    }
    let mut why = String::new();
    for _ in 0..REVOCATION_WAIT_LIMIT_MS / REVOCATION_POLL_MS {
        match read(health::get(address, token_file, &format!("/revoked/{serial}"))) {
            PropagationReply::Everywhere => {
                return "Every node will reject the certificate within five seconds.".to_owned();
            }
            PropagationReply::LocalOnly(why) => return format!("The revocation applies to this node only: {why}."),
            PropagationReply::Unreachable => return unreachable_node(address, &serial),
            PropagationReply::Pending(now) => why = now,
        }
        thread::sleep(Duration::from_millis(REVOCATION_POLL_MS));
    }
    format!(
        "This node will reject the certificate within five seconds. The other nodes have not been notified \
         yet: {why}. This node keeps retrying. To confirm, check that `bascule certificate list` shows \
         {serial}."
    )
}

fn unreachable_node(address: SocketAddr, serial: &str) -> String {
    format!(
        "No node responds on {address} (listen.admin). When this node starts, it will reject the certificate \
         and notify the other nodes. To revoke it on all nodes now: bascule certificate revoke {serial}"
    )
}

fn read(answer: io::Result<String>) -> PropagationReply {
    let Ok(answer) = answer else { return PropagationReply::Unreachable };
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    let mut words = head.split_whitespace();
    let is_http = words.next().is_some_and(|word| word.starts_with("HTTP/"));
    let why = body.lines().next().unwrap_or_default().to_owned();
    match words.next().filter(|_| is_http) {
        Some("200") => PropagationReply::Everywhere,
        Some("409") => PropagationReply::LocalOnly(why),
        Some("503") => PropagationReply::Pending(why),
        _ => PropagationReply::Unreachable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn propagation_responses_parse() {
        for (answer, expected) in [
            ("HTTP/1.0 200 OK\r\n\r\nrevoked on all nodes\n", PropagationReply::Everywhere),
            ("HTTP/1.0 409 Conflict\r\na: b\r\n\r\nan upgrade\n", PropagationReply::LocalOnly("an upgrade".to_owned())),
            ("HTTP/1.0 503 Service Unavailable\r\n\r\nno lead\n", PropagationReply::Pending("no lead".to_owned())),
            ("HTTP/1.0 404 Not Found\r\n\r\n", PropagationReply::Unreachable),
            ("SSH-2.0 200\r\n", PropagationReply::Unreachable),
            ("", PropagationReply::Unreachable),
        ] {
            assert_eq!(read(Ok(answer.to_owned())), expected, "{answer}");
        }
        assert_eq!(read(Err(io::ErrorKind::ConnectionRefused.into())), PropagationReply::Unreachable);
    }

    #[test]
    fn unreachable_node_is_reported_with_advice() {
        let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        drop(socket);
        let said = wait_for_propagation(address, None, &[0x4a, 1]);
        assert!(said.contains("When this node starts") && said.ends_with("bascule certificate revoke 4a01"), "{said}");
        assert!(
            wait_for_propagation("127.0.0.1:0".parse().unwrap(), None, &[0x4a, 1]).contains("bascule certificate list")
        );
    }
}
