//! Adds, restarts and readdresses the nodes of a test cluster.

use std::net::SocketAddr;
use std::thread;

use anyhow::ensure;
use bascule_api::client::Context;

use super::{FORM_LIMIT, NodeLayout, Nodes, Plan, create_links};
use crate::Outcome;
use crate::links::{LinkKind, Links};

impl Nodes {
    /// Starts the first `count` nodes. The others get a configuration file; add them with [`Nodes::admit`].
    ///
    /// # Errors
    /// As [`Nodes::form`].
    pub async fn begin(plan: &Plan, count: u64) -> Outcome<Self> {
        let mut nodes = Self::first(plan)?;
        for number in 2..=count {
            nodes.admit(number).await?;
        }
        nodes.whole_among(&(1..=count).collect::<Vec<u64>>(), FORM_LIMIT).await?;
        Ok(nodes)
    }

    /// Joins the next node with a token for its zone, and starts it.
    ///
    /// # Errors
    /// Fails if the node cannot join or start.
    pub async fn admit(&mut self, number: u64) -> Outcome {
        let zone = self.zone(number)?.to_owned();
        let token = self.token(&zone).await?;
        let said = self.join(number, &token)?;
        ensure!(said.code == Some(0), "node {number} was not let in: {}", said.errors);
        ensure!(
            said.output.contains(&format!("node {number} of")),
            "node {number} has another number: {}",
            said.output
        );
        self.start(number)
    }

    /// Joins and starts a new node with the zone and client addresses of a stopped one, and returns its id. It needs
    /// [`super::Ways::Straight`] or relays, and the new node's links cannot be cut.
    ///
    /// # Errors
    /// Fails if the node cannot join or start.
    pub fn admit_in_place_of(&mut self, stopped: u64, token: &str) -> Outcome<u64> {
        let number = self.places.len() as u64 + 1;
        let (home, peer) = (self.home.join(format!("node-{number}")), self.ports.reserve()?);
        let place = NodeLayout { number, home, peer, ..self.place(stopped)?.clone() };
        self.configure(&place)?;
        self.places.push(place);
        let said = self.join(number, token)?;
        ensure!(said.code == Some(0), "node {number} was not let in: {}", said.errors);
        self.start(number)?;
        Ok(number)
    }

    /// Returns the operator's context for every planned node, whether started or not.
    ///
    /// # Errors
    /// Fails if the first node was never started.
    pub fn planned_contexts(&self) -> Outcome<Vec<Context>> {
        let operator = self.context(1)?;
        self.numbers().into_iter().map(|number| self.at(number, &operator)).collect()
    }

    /// Returns each node's peer address.
    #[must_use]
    pub fn peer_addresses(&self) -> Vec<SocketAddr> {
        self.places.iter().map(|place| place.peer).collect()
    }

    /// Stops all nodes gracefully and concurrently.
    ///
    /// # Errors
    /// Fails if a node does not exit cleanly.
    pub fn stop_all(&mut self) -> Outcome {
        for daemon in &self.daemons {
            daemon.ask_to_stop()?;
        }
        for daemon in &mut self.daemons {
            let status = daemon.await_exit()?;
            ensure!(status.success(), "basculed ended with {status}:\n{}", daemon.log_tail());
        }
        Ok(())
    }

    /// Starts all nodes concurrently, since none becomes ready without a majority.
    ///
    /// # Errors
    /// Fails if a node does not become ready.
    pub fn start_all(&mut self) -> Outcome {
        thread::scope(|scope| {
            let starting: Vec<_> = self.daemons.iter_mut().map(|daemon| scope.spawn(|| daemon.start_again())).collect();
            starting.into_iter().try_for_each(|start| match start.join() {
                Ok(started) => started,
                Err(_) => anyhow::bail!("a start panicked"),
            })
        })
    }

    /// Gives all nodes new addresses and links, and updates their configuration. The nodes must be stopped. Existing
    /// receivers become unreachable.
    ///
    /// # Errors
    /// Fails if no port is free or a file cannot be written.
    pub fn move_all(&mut self) -> Outcome {
        self.move_count += 1;
        for place in &mut self.places {
            place.peer = self.wires.address(place.number, self.move_count, self.ports.reserve()?.port());
        }
        // Drop the old links first, because they occupy the client ports.
        self.links = Links::between(LinkKind::Relays, &[])?;
        self.links = create_links(&self.places, self.wires)?;
        for (daemon, place) in self.daemons.iter_mut().zip(&self.places) {
            daemon.run_in(self.links.namespace(place.number));
        }
        self.places.iter().try_for_each(|place| self.configure(place))
    }

    /// Gives a stopped node a new address without updating the other nodes' configuration.
    ///
    /// # Errors
    /// Fails if there is no such node, no port is free, or a file cannot be written.
    pub fn move_one(&mut self, number: u64) -> Outcome {
        let port = self.ports.reserve()?.port();
        for place in self.places.iter_mut().filter(|place| place.number == number) {
            place.peer.set_port(port);
        }
        self.configure(self.place(number)?)
    }
}
