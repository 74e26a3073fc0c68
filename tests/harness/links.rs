//! Network links between nodes, which tests can cut and heal in each direction.
//!
//! In: each node's peer address.
//! Out: network namespaces, in which a cut drops packets. If namespaces are unavailable, loopback relays hold data
//! during a cut to mimic TCP retransmission.
//! Never: a byte that is lost within a connection, or a cut between a node and the test.

mod hosts;
mod relay;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use anyhow::Context as _;
use tokio::sync::watch;

use self::hosts::Hosts;
use self::relay::TcpRelay;
use crate::Outcome;

/// The node ids of a caller and a callee.
pub type Pair = (u64, u64);

/// The cut links, as (sender, receiver) pairs.
type Cuts = BTreeSet<Pair>;

/// The implementation of the links.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkKind {
    /// A network namespace for each node.
    Hosts,
    /// A relay for each ordered pair, in the test's process.
    Relays,
}

impl LinkKind {
    /// Chooses namespaces if available. Otherwise prints the reason and chooses relays.
    #[must_use]
    #[allow(clippy::print_stderr, reason = "which of the two it was belongs to what a test shows")]
    pub fn possible() -> Self {
        let Some(why) = hosts::unavailable_reason() else { return Self::Hosts };
        eprintln!("--- no network namespaces, so that wires are relays on loopback: {why}");
        Self::Relays
    }

    /// Returns a node's peer address. `move_count` is how often the whole cluster has changed addresses.
    #[must_use]
    pub fn address(self, number: u64, move_count: u8, port: u16) -> SocketAddr {
        match self {
            Self::Hosts => hosts::address(number, move_count, port),
            Self::Relays => SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
        }
    }
}

/// All links of a cluster. Dropping this closes every connection.
#[derive(Debug)]
pub struct Links {
    places: BTreeMap<Pair, SocketAddr>,
    cuts: watch::Sender<Cuts>,
    means: LinkBackend,
}

#[derive(Debug)]
enum LinkBackend {
    Hosts(Hosts),
    Relays(#[expect(dead_code, reason = "it carries until it is dropped")] TcpRelay),
}

impl Links {
    /// Creates a link for every ordered pair of nodes. The peer addresses must come from [`LinkKind::address`].
    ///
    /// # Errors
    /// Fails if the namespaces or relays cannot be set up.
    pub fn between(kind: LinkKind, nodes: &[(u64, SocketAddr)]) -> Outcome<Self> {
        let cuts = watch::channel(Cuts::new()).0;
        let pairs = nodes.iter().flat_map(|(caller, _)| {
            let others = nodes.iter().filter(move |(called, _)| called != caller);
            others.map(move |(called, place)| ((*caller, *called), *place))
        });
        if kind == LinkKind::Hosts {
            return Ok(Self { places: pairs.collect(), cuts, means: LinkBackend::Hosts(Hosts::between(nodes)?) });
        }
        let (relay, mut places) = (TcpRelay::start(None)?, BTreeMap::new());
        for (pair, target) in pairs {
            let listener = relay.listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
            places.insert(pair, listener.local_addr()?);
            relay.carry(pair, listener, target, cuts.subscribe());
        }
        Ok(Self { places, cuts, means: LinkBackend::Relays(relay) })
    }

    /// Returns the address that `caller` uses to reach `called`.
    ///
    /// # Errors
    /// Fails if there is no such link.
    pub fn address_of(&self, caller: u64, called: u64) -> Outcome<SocketAddr> {
        let place = self.places.get(&(caller, called)).copied();
        place.with_context(|| format!("there is no wire from node {caller} to node {called}"))
    }

    /// Returns the node's network namespace, or `None` if it shares the test's.
    #[must_use]
    pub fn namespace(&self, number: u64) -> Option<PathBuf> {
        match &self.means {
            LinkBackend::Hosts(hosts) => hosts.namespace(number),
            LinkBackend::Relays(_) => None,
        }
    }

    /// Makes a node's loopback address reachable from the test.
    ///
    /// # Errors
    /// Fails if the address cannot be bound in the test's namespace.
    pub fn expose_to_test(&self, number: u64, address: SocketAddr) -> Outcome {
        match &self.means {
            LinkBackend::Hosts(hosts) => hosts.let_in(number, address),
            LinkBackend::Relays(_) => Ok(()),
        }
    }

    /// Makes a loopback address of the test reachable from all nodes.
    ///
    /// # Errors
    /// Fails if the address cannot be bound in a node's namespace.
    pub fn expose_to_nodes(&self, address: SocketAddr) -> Outcome {
        match &self.means {
            LinkBackend::Hosts(hosts) => hosts.let_out(address),
            LinkBackend::Relays(_) => Ok(()),
        }
    }

    /// Blocks traffic from `sender` to `receiver`, but not the reverse.
    ///
    /// # Errors
    /// Fails if the network cannot be reconfigured.
    pub fn cut(&self, sender: u64, receiver: u64) -> Outcome {
        self.cut_all(|pair| pair == (sender, receiver))
    }

    /// Cuts a node off from all others, both ways.
    ///
    /// # Errors
    /// Fails if the network cannot be reconfigured.
    pub fn cut_off(&self, node: u64) -> Outcome {
        self.cut_all(|(sender, receiver)| sender == node || receiver == node)
    }

    /// Blocks a node's outgoing traffic to all peers. It still receives theirs.
    ///
    /// # Errors
    /// Fails if the network cannot be reconfigured.
    pub fn cut_outward(&self, node: u64) -> Outcome {
        self.cut_all(|(sender, _)| sender == node)
    }

    fn cut_all(&self, is_meant: impl Fn(Pair) -> bool) -> Outcome {
        let pairs: Vec<Pair> = self.places.keys().copied().filter(|pair| is_meant(*pair)).collect();
        self.cuts.send_modify(|cuts| cuts.extend(&pairs));
        match &self.means {
            LinkBackend::Hosts(hosts) => hosts.set(&pairs, false),
            LinkBackend::Relays(_) => Ok(()),
        }
    }

    /// Heals every cut.
    ///
    /// # Errors
    /// Fails if the network cannot be reconfigured.
    pub fn heal(&self) -> Outcome {
        let pairs: Vec<Pair> = self.cuts.send_replace(Cuts::new()).into_iter().collect();
        match &self.means {
            LinkBackend::Hosts(hosts) => hosts.set(&pairs, true),
            LinkBackend::Relays(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
