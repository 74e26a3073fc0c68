//! Why a connection or a call failed.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::net::IpAddr;

use bascule_pki::external::cause_of;

use crate::limits::CAUSE_LIMIT_CHARS;

/// Why a service gave no answer. A target's owner may see the message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// A name resolves to an address that may not be called. The field has that address and is only for the log: it would
    /// reveal internal DNS records.
    #[error(
        "the host name resolves to a private address, shown in the node's log. Allow it in `delivery.allow_private`"
    )]
    Forbidden(String),
    /// The host is a literal private address that is not allowed.
    #[error("{0} is a private address. Allow it in `delivery.allow_private`")]
    PrivateAddress(IpAddr),
    /// The address may be called only with TLS.
    #[error("plain text is allowed only to private addresses in `delivery.allow_private`. Use TLS")]
    PlaintextForbidden,
    /// A webhook's address may be called only with HTTPS.
    #[error("plain HTTP is allowed only to private addresses in `delivery.allow_http`. Use `https://`")]
    HttpForbidden,
    /// The connection failed or broke.
    #[error("{0}")]
    Connection(String),
    /// The connection or the call timed out.
    #[error("the endpoint did not respond in time")]
    Timeout,
}

impl Failure {
    /// Classifies an error by its causes. The words of libraries go only to the log.
    pub(crate) fn of(error: &(dyn Error + 'static)) -> Self {
        let mut why = None;
        for cause in std::iter::successors(Some(error), |cause| deeper(*cause)) {
            if let Some(failure) = cause.downcast_ref::<Self>() {
                return failure.clone();
            }
            let io = cause.downcast_ref::<io::Error>();
            if io.is_some_and(|io| io.kind() == ErrorKind::TimedOut) {
                return Self::Timeout;
            }
            let own = io.and_then(of_socket).or_else(|| cause.downcast_ref().and_then(of_http));
            why = cause_of(cause).or(own.map(str::to_owned)).or(why);
        }
        Self::because(&why.unwrap_or_else(|| {
            tracing::info!(error, "a connection to an outside service failed");
            "the server broke the rules of the protocol, or the connection was lost. The node's log has the details"
                .to_owned()
        }))
    }

    /// A failed connection. The cause may quote a server's certificate.
    #[must_use]
    pub fn because(why: &str) -> Self {
        let why: String = why.chars().filter(|c| !c.is_control()).take(CAUSE_LIMIT_CHARS).collect();
        Self::Connection(format!("the connection failed: {why}"))
    }
}

fn deeper<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error.downcast_ref::<io::Error>() {
        // Its `source` skips the error that it wraps.
        Some(io) => Some(io.get_ref()?),
        None => error.source(),
    }
}

const CLOSED: &str = "the server closed the connection before it had answered. It may have stopped, or expect TLS";

fn of_socket(error: &io::Error) -> Option<&'static str> {
    Some(match error.kind() {
        ErrorKind::ConnectionRefused => "it was refused, so nothing listens on that port. Check that the service runs",
        ErrorKind::ConnectionReset
        | ErrorKind::ConnectionAborted
        | ErrorKind::BrokenPipe
        | ErrorKind::UnexpectedEof => CLOSED,
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable | ErrorKind::NetworkDown => {
            "this node has no route to the host. Check the address and the network"
        }
        ErrorKind::AddrNotAvailable | ErrorKind::AddrInUse => {
            "this node has no free port, or no address of that IP version"
        }
        ErrorKind::PermissionDenied => "a firewall on this node forbids it",
        // EMFILE and ENFILE have no kind of their own.
        _ if matches!(error.raw_os_error(), Some(23 | 24)) => "this node has too many open files. Raise its limit",
        _ => return None,
    })
}

fn of_http(error: &hyper::Error) -> Option<&'static str> {
    if error.is_parse() {
        return Some("the server's answer is not valid HTTP. Check the port, and whether it expects TLS");
    }
    (error.is_incomplete_message() || error.is_closed() || error.is_canceled()).then_some(CLOSED)
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::of(&error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_words_of_a_library_are_shown() {
        for (error, expected) in [
            (io::Error::from(ErrorKind::ConnectionRefused), "nothing listens"),
            (io::Error::new(ErrorKind::UnexpectedEof, "library"), CLOSED),
            (io::Error::other(io::Error::from(ErrorKind::ConnectionReset)), CLOSED),
            (io::Error::other(Failure::because("own words")), "own words"),
            (io::Error::new(ErrorKind::TimedOut, "library"), "did not respond in time"),
            (io::Error::other("library"), "The node's log has the details"),
        ] {
            let shown = Failure::from(error).to_string();
            assert!(shown.contains(expected) && !shown.contains("library"), "{shown}");
        }
    }
}
