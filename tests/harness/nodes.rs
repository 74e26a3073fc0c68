//! A test cluster on loopback, created with `init` and `join`, whose network links can be cut.
//!
//! In: how many nodes in which zones, and how many groups.
//! Out: running daemons that all vote and share the leadership; each node's report of the cluster status.
//! Never: a fixed port, a wait without a deadline, or killing a process that the test did not start.

mod changes;
mod ports;

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{
    CreateJoinTokenRequest, CreateJoinTokenResponse, DescribeClusterRequest, DescribeClusterResponse,
};
use bascule_api::client::Context;
use tempfile::TempDir;

pub use self::ports::ReservedPorts;
use crate::Outcome;
use crate::binaries::Program;
use crate::certificates::TestCertificates;
use crate::client::Client;
use crate::command::CliOutput;
use crate::daemon::{Daemon, Options, command_in};
use crate::links::{LinkKind, Links};
use crate::receiver::{Receiver, SECRET};
use crate::wait;

/// How long a cluster may take to form or to recover from a fault.
pub const FORM_LIMIT: Duration = Duration::from_secs(60);
/// Timeout of a status request. A partitioned node responds slowly.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two health checks. Each connects to every node, which then asks all the others.
const HEALTH_PAUSE: Duration = Duration::from_millis(250);
/// Replicas per shard group, given enough nodes.
const REPLICAS: usize = 3;
/// Replicas of the control group, given enough nodes.
const CONTROL_REPLICAS: usize = 5;

/// How nodes connect to each other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Ways {
    /// Through the most realistic links available that can be cut.
    #[default]
    Wired,
    /// Through loopback relays, which can be cut and behave the same on every machine.
    Relayed,
    /// Directly, so that relay latency does not affect measurements.
    Straight,
}

/// The specification of a test cluster.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The zone of each node, from node 1 on.
    pub zones: Vec<String>,
    /// Shard groups.
    pub groups: u32,
    /// Settings of every node, `section.key=value`.
    pub settings: Vec<String>,
    /// Additional environment variables for every node.
    pub environment: Vec<(String, String)>,
    /// The base folder. If `None`, uses a temporary folder that is deleted with the [`Nodes`].
    pub home: Option<PathBuf>,
    /// Overrides the daemon binary.
    pub binary: Option<PathBuf>,
    /// How the nodes connect to each other.
    pub ways: Ways,
    /// The region's name.
    pub region: String,
    /// Whether the nodes set `listen.region`. Other regions cannot reach it with [`Ways::Wired`].
    pub has_region_listener: bool,
}

impl Plan {
    /// Plans `count` nodes, each in its own zone (`zone-1`, …), and `count` shard groups.
    #[must_use]
    pub fn zones(count: u32) -> Self {
        let zones = (1..=count).map(|nth| format!("zone-{nth}")).collect();
        Self {
            zones,
            groups: count,
            settings: Vec::new(),
            environment: Vec::new(),
            home: None,
            binary: None,
            ways: Ways::Wired,
            region: "us-east-1".to_owned(),
            has_region_listener: false,
        }
    }

    /// Adds a setting for every node, such as `log.level=debug`.
    #[must_use]
    pub fn set(mut self, setting: &str) -> Self {
        self.settings.push(setting.to_owned());
        self
    }
}

/// A node's zone, folder and addresses.
#[derive(Debug, Clone)]
struct NodeLayout {
    number: u64,
    zone: String,
    home: PathBuf,
    grpc: SocketAddr,
    peer: SocketAddr,
    admin: SocketAddr,
    region: SocketAddr,
}

/// A test cluster, whose nodes are killed on drop.
#[derive(Debug)]
pub struct Nodes {
    plan: Plan,
    binary: PathBuf,
    home: PathBuf,
    places: Vec<NodeLayout>,
    daemons: Vec<Daemon>,
    wires: LinkKind,
    /// How often the whole cluster has changed addresses.
    move_count: u8,
    links: Links,
    ports: ReservedPorts,
    _temp_dir: Option<TempDir>,
}

impl Nodes {
    /// Creates the first node with `init` and the others with `join`, then waits until the cluster is healthy.
    ///
    /// # Errors
    /// Fails if a program is missing or fails, or the cluster is not healthy within [`FORM_LIMIT`].
    pub async fn form(plan: &Plan) -> Outcome<Self> {
        let mut nodes = Self::first(plan)?;
        for number in 2..=nodes.places.len() as u64 {
            let token = nodes.token("").await?;
            let said = nodes.join(number, &token)?;
            ensure!(said.code == Some(0), "node {number} was not let in: {}", said.errors);
            ensure!(
                said.output.contains(&format!("node {number} of")),
                "node {number} has another number: {}",
                said.output
            );
            nodes.start(number)?;
        }
        nodes.whole(FORM_LIMIT).await?;
        Ok(nodes)
    }

    /// Starts only the first node. The others get a configuration file; add them with [`Nodes::join`].
    ///
    /// # Errors
    /// Fails if a program is missing or fails.
    pub fn first(plan: &Plan) -> Outcome<Self> {
        Self::first_by(plan, &["init"])
    }

    /// Creates the first node with this `basculed` command, and starts it.
    pub(crate) fn first_by(plan: &Plan, command: &[&str]) -> Outcome<Self> {
        let binary = plan.binary.clone().map_or_else(|| Program::Daemon.find(), Ok)?;
        let passing = match &plan.home {
            Some(_) => None,
            None => Some(tempfile::Builder::new().prefix("bascule-nodes-").tempdir()?),
        };
        let home = plan.home.clone().or_else(|| passing.as_ref().map(|folder| folder.path().to_owned()));
        let home = home.context("nodes need a folder")?;
        let wires = if plan.ways == Ways::Wired { LinkKind::possible() } else { LinkKind::Relays };
        let mut ports = ReservedPorts::default();
        let places = places(&home, &plan.zones, wires, &mut ports)?;
        let links = create_links(&places, wires)?;
        let plan = plan.clone();
        let daemons = Vec::new();
        let mut nodes =
            Self { plan, binary, home, places, daemons, wires, move_count: 0, links, ports, _temp_dir: passing };
        for place in &nodes.places {
            nodes.configure(place)?;
        }
        let config = nodes.config_path(1)?;
        let said = nodes.basculed(1, &[command, &["--config", &config.display().to_string()]].concat())?;
        ensure!(said.code == Some(0), "the first node was not made: {}", said.errors);
        nodes.start(1)?;
        Ok(nodes)
    }

    /// The base folder of all nodes.
    #[must_use]
    pub fn home(&self) -> &Path {
        &self.home
    }

    /// The ids of all nodes.
    #[must_use]
    pub fn numbers(&self) -> Vec<u64> {
        self.places.iter().map(|place| place.number).collect()
    }

    /// A node's zone.
    ///
    /// # Errors
    /// Fails if there is no such node.
    pub fn zone(&self, number: u64) -> Outcome<&str> {
        Ok(&self.place(number)?.zone)
    }

    /// A node's `listen.peer`. It cannot be reached with [`Ways::Wired`].
    ///
    /// # Errors
    /// Fails if there is no such node.
    pub fn peer_address(&self, number: u64) -> Outcome<SocketAddr> {
        Ok(self.place(number)?.peer)
    }

    /// A node's `listen.region`.
    ///
    /// # Errors
    /// Fails if there is no such node.
    pub fn region_address(&self, number: u64) -> Outcome<SocketAddr> {
        Ok(self.place(number)?.region)
    }

    /// The network links between the nodes.
    #[must_use]
    pub const fn links(&self) -> &Links {
        &self.links
    }

    /// A node that was started.
    ///
    /// # Errors
    /// Fails if the node was never started.
    pub fn node(&self, number: u64) -> Outcome<&Daemon> {
        self.daemons.get(index(number)).with_context(|| format!("node {number} was never started"))
    }

    /// Returns a started node mutably, for example to kill or restart it.
    ///
    /// # Errors
    /// Fails if the node was never started.
    pub fn node_mut(&mut self, number: u64) -> Outcome<&mut Daemon> {
        self.daemons.get_mut(index(number)).with_context(|| format!("node {number} was never started"))
    }

    /// Returns the operator's context for this node.
    ///
    /// # Errors
    /// Fails if the node was never started or a file cannot be read.
    pub fn context(&self, number: u64) -> Outcome<Context> {
        self.node(number)?.context()
    }

    /// Returns the operator's context for every started node.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn contexts(&self) -> Outcome<Vec<Context>> {
        self.daemons.iter().map(Daemon::context).collect()
    }

    /// Returns a copy of `context` that points to this node.
    ///
    /// # Errors
    /// Fails if there is no such node.
    pub fn at(&self, number: u64, context: &Context) -> Outcome<Context> {
        Ok(Context { endpoint: endpoint(self.place(number)?.grpc), ..context.clone() })
    }

    /// Connects to this node as the operator.
    ///
    /// # Errors
    /// Fails if the node is not running or rejects the connection.
    pub async fn client(&self, number: u64) -> Outcome<Client> {
        Client::connect(&self.context(number)?).await
    }

    /// Starts a webhook receiver on loopback with a certificate that all nodes trust.
    ///
    /// # Errors
    /// Fails if the receiver does not start.
    pub fn receiver(&self) -> Outcome<Receiver> {
        let pki = self.node(1)?.pki();
        // Campaigns run for hours.
        let (certificate, key) = TestCertificates::of(self.node(1)?)?.server_for_seconds(30 * 24 * 3_600)?;
        fs::write(pki.join("receiver.pem"), certificate)?;
        fs::write(pki.join("receiver.key"), key)?;
        let receiver = Receiver::within(&self.home.join("receiver"), &pki, &[SECRET])?;
        self.links.expose_to_nodes(receiver.address())?;
        Ok(receiver)
    }

    /// Creates a join token for one node. An empty `zone` allows any zone.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn token(&self, zone: &str) -> Outcome<String> {
        Ok(self.join_token(zone, 0).await?.token)
    }

    /// Creates a join token with the given lifetime (0 for the default) and returns the full response.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn join_token(&self, zone: &str, life_seconds: u32) -> Outcome<CreateJoinTokenResponse> {
        let request =
            CreateJoinTokenRequest { zone: zone.to_owned(), life_seconds, ..CreateJoinTokenRequest::default() };
        Ok(self.client(1).await?.session().cluster().create_join_token(request).await?.into_inner())
    }

    /// Runs `basculed join` with a node's configuration.
    ///
    /// # Errors
    /// Fails if the program cannot be run.
    pub fn join(&self, number: u64, token: &str) -> Outcome<CliOutput> {
        let config = self.config_path(number)?;
        self.basculed(number, &["join", "--config", &config.display().to_string(), "--token", token])
    }

    /// Starts a newly created node for the first time. Nodes must be started in id order.
    ///
    /// # Errors
    /// Fails if the node does not become ready.
    pub fn start(&mut self, number: u64) -> Outcome {
        ensure!(self.daemons.len() == index(number), "node {number} is not the next to be started");
        let place = self.place(number)?;
        // Joined nodes have no operator certificate, so use the first node's.
        let pki = self.places.first().context("no nodes")?.home.join("pki");
        let context = format!(
            "endpoint = \"{}\"\nca = \"{pki}/authority.pem\"\ncertificate = \"{pki}/operator.pem\"\nkey = \"{pki}/operator.key\"\n",
            endpoint(place.grpc),
            pki = pki.display()
        );
        fs::write(place.home.join("context.toml"), context)?;
        let mut options = Options::default().home(&place.home).config(&self.config_path(number)?).binary(&self.binary);
        options.settings.clone_from(&self.plan.settings);
        options.environment.clone_from(&self.plan.environment);
        options.namespace = self.links.namespace(number);
        self.daemons.push(Daemon::start(&options)?);
        Ok(())
    }

    /// Starts stopped nodes concurrently with extra arguments, since none becomes ready without a majority. Returns the
    /// nodes that failed, with their errors.
    ///
    /// # Errors
    /// Fails if a node was never started, is already running, or cannot be spawned.
    pub fn start_together(&mut self, numbers: &[u64], words: &[&str]) -> Outcome<Vec<(u64, anyhow::Error)>> {
        let mut starting = Vec::new();
        for number in numbers {
            starting.push((*number, self.node_mut(*number)?.launch(words)?));
        }
        let mut refused = Vec::new();
        for (number, starting) in starting {
            if let Err(error) = self.node_mut(number)?.wait_ready(&starting) {
                refused.push((number, error.context(format!("node {number} does not start"))));
            }
        }
        Ok(refused)
    }

    /// How a node sees the cluster now.
    ///
    /// # Errors
    /// Fails if the node is unreachable, rejects the call or times out.
    pub async fn status(&self, number: u64) -> Outcome<DescribeClusterResponse> {
        let look = async {
            let client = self.client(number).await?;
            let answer = client.session().cluster().describe_cluster(DescribeClusterRequest {}).await?;
            Ok(answer.into_inner())
        };
        tokio::time::timeout(STATUS_TIMEOUT, look).await.with_context(|| format!("node {number} said nothing"))?
    }

    /// Waits until the cluster is healthy: all nodes are reachable, all voters have caught up, no moves are pending,
    /// and every node leads a group.
    ///
    /// # Errors
    /// Fails on timeout, naming the remaining problem.
    pub async fn whole(&self, limit: Duration) -> Outcome {
        self.whole_among(&self.numbers(), limit).await
    }

    /// Like [`Nodes::whole`], for a cluster of exactly these nodes.
    ///
    /// # Errors
    /// As [`Nodes::whole`].
    pub async fn whole_among(&self, asked: &[u64], limit: Duration) -> Outcome {
        let mut amiss = String::new();
        let seen = wait::until_every(HEALTH_PAUSE, "the cluster is whole", limit, async || {
            for number in asked {
                amiss = match self.status(*number).await {
                    Ok(status) => health_problem(&status, asked.len()).unwrap_or_default(),
                    Err(error) => format!("node {number}: {error:#}"),
                };
                if !amiss.is_empty() {
                    return Ok(None);
                }
            }
            Ok(Some(()))
        });
        let done = seen.await;
        done.with_context(|| amiss)
    }

    /// Asks the given nodes for the leader of a group. Group 0 is the control group.
    ///
    /// # Errors
    /// Fails if no node reports a leader in time.
    pub async fn leader(&self, group: u32, asked: &[u64]) -> Outcome<u64> {
        wait::until_every(wait::LONG_PAUSE, &format!("a leader of group {group}"), wait::WAIT_TIMEOUT, async || {
            for number in asked {
                let Ok(status) = self.status(*number).await else { continue };
                let leader = status.groups.iter().find(|seen| seen.id == group).map_or(0, |seen| seen.leader_node_id);
                if asked.contains(&leader) {
                    return Ok(Some(leader));
                }
            }
            Ok(None)
        })
        .await
    }

    /// Stops all nodes gracefully and concurrently, without printing logs. Use after a successful run.
    ///
    /// # Errors
    /// Fails if a node does not exit cleanly.
    pub fn end(mut self) -> Outcome {
        for daemon in &self.daemons {
            daemon.ask_to_stop()?;
        }
        for mut daemon in self.daemons.drain(..) {
            let status = daemon.await_exit()?;
            ensure!(status.success(), "basculed ended with {status}:\n{}", daemon.log_tail());
            // Dropping would print the end of the log.
            std::mem::forget(daemon);
        }
        Ok(())
    }

    /// All nodes but this one.
    #[must_use]
    pub fn others(&self, number: u64) -> Vec<u64> {
        self.numbers().into_iter().filter(|other| *other != number).collect()
    }

    fn place(&self, number: u64) -> Outcome<&NodeLayout> {
        self.places.get(index(number)).with_context(|| format!("there is no node {number}"))
    }

    fn config_path(&self, number: u64) -> Outcome<PathBuf> {
        Ok(self.place(number)?.home.join("node.toml"))
    }

    fn configure(&self, place: &NodeLayout) -> Outcome {
        let NodeLayout { number, zone, home, grpc, peer, admin, region } = place;
        fs::create_dir_all(home)?;
        // The cluster assigns the id of a joining node.
        let id = if *number == 1 { "id = 1\n" } else { "" };
        let listener = if self.plan.has_region_listener { format!("region = \"{region}\"\n") } else { String::new() };
        let mut seeds = Vec::new();
        for other in self.places.iter().filter(|other| other.number != *number) {
            let place = match self.plan.ways {
                Ways::Relayed if *number > self.plan.zones.len() as u64 => other.peer,
                Ways::Wired | Ways::Relayed => self.links.address_of(*number, other.number)?,
                Ways::Straight => other.peer,
            };
            seeds.push(format!("\"{}={place}\"", other.number));
        }
        let text = format!(
            "[node]\ndata = \"{home}/data\"\nzone = \"{zone}\"\nregion = \"{name}\"\naccount = \"000000000000\"\ngroups = {groups}\n{id}\
             [listen]\ngrpc = \"{grpc}\"\npeer = \"{peer}\"\nadmin = \"{admin}\"\n{listener}\
             [peers]\nseeds = [{seeds}]\n\
             [tls]\nfolder = \"{home}/pki\"\nnames = [\"localhost\", \"127.0.0.1\"]\n\
             [keys]\nroot = \"{home}/root.key\"\n\
             [delivery]\nallow_private = [\"127.0.0.0/8\"]\nroots = \"{home}/pki/authority.pem\"\n\
             [log]\nformat = \"text\"\n",
            home = home.display(),
            name = self.plan.region,
            groups = self.plan.groups,
            seeds = seeds.join(", "),
        );
        Ok(fs::write(home.join("node.toml"), text)?)
    }

    /// Runs `basculed` with these arguments in a node's namespace and waits for it to exit.
    ///
    /// # Errors
    /// Fails if the program cannot be run.
    pub fn basculed(&self, number: u64, words: &[&str]) -> Outcome<CliOutput> {
        let environment = self.plan.environment.iter().map(|(name, value)| (name, value));
        let done = command_in(self.links.namespace(number).as_deref(), &self.binary)
            .args(words)
            .envs(environment)
            .stdin(Stdio::null())
            .output();
        let done = done.with_context(|| format!("`{}` cannot be run", self.binary.display()))?;
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        Ok(CliOutput { code: done.status.code(), output: text(done.stdout), errors: text(done.stderr) })
    }
}

/// Returns why a cluster of `count` nodes is not healthy, or `None` if it is.
fn health_problem(status: &DescribeClusterResponse, count: usize) -> Option<String> {
    if status.majority_unconfirmed {
        return Some("no majority".to_owned());
    }
    if status.nodes.len() != count {
        return Some(format!("{} nodes of {count}", status.nodes.len()));
    }
    for sight in &status.nodes {
        let number = sight.node.as_ref().map_or(0, |node| node.id);
        if let Some(reason) = &sight.not_ready_reason {
            return Some(format!("node {number} is not ready: {reason}"));
        }
        // Of two nodes, one may have all voters.
        if !sight.reachable || (sight.led_group_count == 0 && count != 2) {
            let (reached, led) = (sight.reachable, sight.led_group_count);
            return Some(format!("node {number}: reachable {reached}, leads {led}"));
        }
    }
    for group in &status.groups {
        let ready = group.replicas.iter().filter(|replica| replica.votes && replica.caught_up).count();
        let wanted = match count {
            CONTROL_REPLICAS.. if group.id == 0 => CONTROL_REPLICAS,
            REPLICAS.. => REPLICAS,
            _ => 1,
        };
        if ready != wanted || group.leader_node_id == 0 {
            return Some(format!("`{}`: {ready} voters, led by {}", group.name, group.leader_node_id));
        }
    }
    let steps = status.plan.as_ref().map_or(0, |plan| plan.steps.len());
    (steps > 0).then(|| format!("{steps} steps are left"))
}

fn index(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX).wrapping_sub(1)
}

fn endpoint(grpc: SocketAddr) -> String {
    format!("https://localhost:{}", grpc.port())
}

/// Creates the links between nodes and exposes their client ports to the test.
fn create_links(places: &[NodeLayout], wires: LinkKind) -> Outcome<Links> {
    let peers: Vec<(u64, SocketAddr)> = places.iter().map(|place| (place.number, place.peer)).collect();
    let links = Links::between(wires, &peers)?;
    for place in places {
        links.expose_to_test(place.number, place.grpc)?;
        links.expose_to_test(place.number, place.admin)?;
    }
    Ok(links)
}

fn places(home: &Path, zones: &[String], wires: LinkKind, ports: &mut ReservedPorts) -> Outcome<Vec<NodeLayout>> {
    let addresses = (0..zones.len() * 4).map(|_| ports.reserve()).collect::<Outcome<Vec<SocketAddr>>>()?;
    let places =
        zones.iter().zip(addresses.as_chunks::<4>().0).zip(1..).map(|((zone, addresses), number)| NodeLayout {
            number,
            zone: zone.clone(),
            home: home.join(format!("node-{number}")),
            grpc: addresses[0],
            peer: wires.address(number, 0, addresses[1].port()),
            admin: addresses[2],
            region: addresses[3],
        });
    Ok(places.collect())
}
