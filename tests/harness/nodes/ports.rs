//! Chooses ports for nodes, and keeps other tests from choosing them while a node is stopped.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;

use anyhow::bail;
use bascule_model::ambient::Entropy;

use crate::Outcome;
use crate::chance::SystemAmbient;
use crate::daemon::Options;

/// The ports to choose from, below the ephemeral range and the fixed ports of the recorded data folders.
const PORTS: Range<u16> = 10_000..21_000;
/// Maximum attempts to find a free port.
const TRIES: usize = 1_000;

/// TCP ports that stay reserved until this is dropped.
///
/// A reservation is the UDP port of the same number. Other test processes see it, and it leaves the TCP port free.
#[derive(Debug, Default)]
pub struct ReservedPorts(Vec<UdpSocket>);

impl ReservedPorts {
    /// Gives each listener of a dev node a reserved port. A node that waits for disk space closes its listeners, and
    /// the kernel could give a port that it chose to another test meanwhile.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn assign(&mut self, mut options: Options) -> Outcome<Options> {
        (options.grpc, options.admin) = (Some(self.reserve()?), Some(self.reserve()?));
        for listener in ["aws", "console"] {
            options = options.set(&format!("listen.{listener}={}", self.reserve()?));
        }
        Ok(options)
    }

    /// Returns a loopback address that is neither in use nor reserved.
    pub(crate) fn reserve(&mut self) -> Outcome<SocketAddr> {
        for _ in 0..TRIES {
            let mut bytes = [0; 2];
            SystemAmbient.fill(&mut bytes)?;
            let port = PORTS.start + u16::from_le_bytes(bytes) % (PORTS.end - PORTS.start);
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
            if self.try_reserve(address) {
                return Ok(address);
            }
        }
        bail!("no port is free")
    }

    fn try_reserve(&mut self, address: SocketAddr) -> bool {
        let Ok(reservation) = UdpSocket::bind(address) else { return false };
        let is_free = TcpListener::bind(address).is_ok();
        if is_free {
            self.0.push(reservation);
        }
        is_free
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserved_port_can_be_used_but_not_reserved_again() {
        let mut ports = ReservedPorts::default();
        let address = ports.reserve().unwrap();
        assert!(!ReservedPorts::default().try_reserve(address));
        TcpListener::bind(address).unwrap();
    }
}
