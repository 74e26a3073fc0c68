//! The outside services that tests send events to: a fake and a real peer of each kind of target.
//!
//! In: how a peer should answer.
//! Out: the resources by which an account reaches it, and the events that it accepted.
//! Never: an address other than loopback, or a count that the daemon reports about itself.

pub mod aws;
pub mod broker;
pub mod grpc;
pub mod http_proxy;
pub mod kafka;
pub mod nats;
pub mod postgres;
pub mod proxy;
pub mod rabbitmq;
pub mod s3;

use std::env;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use bascule_api::iam::v1::{CreateRoleRequest, PutRolePolicyRequest};
use bascule_api::v1::{ConnectionAuthorization, CreateConnectionRequest, CreateServiceDestinationRequest, Target};
use serde_json::Value;

use crate::client::Client;
use crate::peers::proxy::Proxy;
use crate::{Outcome, principals};

/// Every kind of outside target.
pub const KINDS: &[Kind] = &[
    // AWS
    aws::kind!("lambda", LAMBDA, false, "moto"),
    aws::kind!("states", STATES, true, "moto"),
    aws::kind!("sns", SNS, false, "moto"),
    aws::kind!("sqs", SQS, false, "moto"),
    aws::kind!("sqs-fifo", SQS_FIFO, true, "moto"),
    aws::kind!("kinesis", KINESIS, false, "moto"),
    aws::kind!("apigateway", API, true, "none"),
    aws::kind!("awsbus", BUS, false, "moto"),
    kafka::KIND,
    grpc::KIND,
    nats::KIND,
    rabbitmq::KIND,
];

/// Starts a fake. The argument is the proxy: the address for `setup`, and the one that a broker advertises.
pub type StartFake = fn(SocketAddr) -> Outcome<Box<dyn Peer>>;
/// Starts a real peer, given the proxy and the result of [`installed`].
pub type StartReal = fn(SocketAddr, &Path) -> Outcome<Box<dyn Peer>>;

/// A kind of target and its peers.
#[derive(Debug, Clone, Copy)]
pub struct Kind {
    /// Its name. For a service destination, the kind in its ARN.
    pub name: &'static str,
    /// Whether the peer gets the delivery id, as a deduplication id or in a header.
    pub has_delivery_id: bool,
    /// Starts the fake.
    pub fake: StartFake,
    /// The real peer's program, for [`installed`].
    pub program: &'static str,
    /// Starts the real peer.
    pub real: StartReal,
}

/// A running service. It stops when it is dropped.
pub trait Peer: Send + Sync {
    /// Where it listens.
    fn address(&self) -> SocketAddr;

    /// What an account creates to reach it through the proxy.
    fn setup(&self) -> Setup;

    /// Changes how it answers.
    ///
    /// # Errors
    /// Fails if the peer cannot be changed.
    fn behave(&self, behaviour: Behaviour) -> Outcome;

    /// Everything that it has accepted.
    ///
    /// # Errors
    /// Fails if the peer cannot be asked.
    fn arrivals(&self) -> Outcome<Vec<Arrival>>;
}

/// The resources of one target. [`create`] fills in names, ids, the role and the ARNs of what it creates.
#[derive(Debug, Clone, Default)]
pub struct Setup {
    /// The login.
    pub connection: ConnectionAuthorization,
    /// The destination of a broker or gRPC service.
    pub destination: Option<CreateServiceDestinationRequest>,
    /// The target.
    pub target: Target,
}

/// How a peer answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Behaviour {
    /// It takes events.
    #[default]
    Accept,
    /// It takes none now, so the daemon must retry.
    Throttle,
    /// It rejects them, so they become dead letters.
    Refuse,
}

/// An event that a peer accepted.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Arrival {
    /// The payload.
    pub body: Vec<u8>,
    /// Its key, subject or message group.
    pub key: Option<String>,
    /// The id by which the peer can detect repeats.
    pub deduplication_id: Option<String>,
    /// Its `traceparent` and `tracestate`, or its trace header in AWS. Only fakes are sure to record it.
    pub trace: Vec<String>,
}

/// Returns the values of `traceparent` and `tracestate` that `find` knows.
pub fn w3c_trace(find: impl FnMut(&'static str) -> Option<String>) -> Vec<String> {
    ["traceparent", "tracestate"].into_iter().filter_map(find).collect()
}

impl Arrival {
    /// The event's `detail.mark`; empty if it has none.
    #[must_use]
    pub fn mark(&self) -> String {
        let event: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        event["detail"]["mark"].as_str().unwrap_or_default().to_owned()
    }
}

/// Returns the folder into which `./x test --long` installed a real peer. For `moto`, returns its server program.
#[must_use]
pub fn installed(program: &str) -> Option<PathBuf> {
    let peers = PathBuf::from(env::var_os("BASCULE_PEERS")?);
    let path = if program == "moto" { env::var_os("BASCULE_MOTO")?.into() } else { peers.join(program) };
    path.exists().then_some(path)
}

/// A peer behind its proxy.
pub struct Reachable {
    /// The name of its kind, and of the resources that [`Self::create`] makes.
    pub name: &'static str,
    /// The proxy.
    pub proxy: Proxy,
    /// The peer.
    pub peer: Box<dyn Peer>,
}

impl Kind {
    /// Starts the real peer if its path is given, and otherwise the fake.
    ///
    /// # Errors
    /// Fails if the peer does not start.
    pub fn start(&self, real: Option<&Path>) -> Outcome<Reachable> {
        let proxy = Proxy::start()?;
        let peer = match real {
            Some(path) => (self.real)(proxy.address(), path),
            None => (self.fake)(proxy.address()),
        };
        let peer = peer.with_context(|| format!("cannot start the peer of `{}`", self.name))?;
        proxy.forward_to(peer.address());
        Ok(Reachable { name: self.name, proxy, peer })
    }
}

impl Reachable {
    /// The marks of the events that the peer accepted.
    ///
    /// # Errors
    /// Fails if the peer cannot be asked.
    pub fn marks(&self) -> Outcome<Vec<String>> {
        Ok(self.peer.arrivals()?.iter().map(Arrival::mark).collect())
    }

    /// Calls [`create`] with the peer's setup.
    ///
    /// # Errors
    /// Fails if a call is refused.
    pub async fn create(&self, client: &Client) -> Outcome<Target> {
        create(client, self.name, self.name, self.peer.setup()).await
    }
}

/// Creates a connection, a role and, if the setup has one, the destination `KIND/NAME`. Returns the target, whose id is
/// `name`. For a target in AWS, each call needs its own account, region or service.
///
/// # Errors
/// Fails if a call is refused.
pub async fn create(client: &Client, kind: &str, name: &str, setup: Setup) -> Outcome<Target> {
    let (session, mut target) = (client.session(), setup.target);
    let authorization = Some(setup.connection);
    let request = CreateConnectionRequest { name: name.to_owned(), authorization, ..Default::default() };
    let connection = session.connections().create_connection(request).await?.into_inner().connection;
    let connection_arn = connection.context("an answer without the connection")?.arn;
    if let Some(destination) = setup.destination {
        let request = CreateServiceDestinationRequest { name: format!("{kind}/{name}"), connection_arn, ..destination };
        let created = session.service_destinations().create_service_destination(request).await?.into_inner();
        target.arn = created.service_destination.context("an answer without the destination")?.arn;
    }
    Ok(Target { id: name.to_owned(), role_arn: role(client, name).await?, ..target })
}

/// Creates a role with which rules may invoke every target.
async fn role(client: &Client, name: &str) -> Outcome<String> {
    let assume_role_policy_document = principals::trust(r#"{"Service":"events.amazonaws.com"}"#);
    let request = CreateRoleRequest { role_name: name.to_owned(), assume_role_policy_document, ..Default::default() };
    let role = client.session().roles().create_role(request).await?.into_inner().role;
    let request = PutRolePolicyRequest {
        role_name: name.to_owned(),
        policy_name: "targets".to_owned(),
        policy_document: principals::allow("*", "*"),
        ..Default::default()
    };
    client.session().roles().put_role_policy(request).await?;
    Ok(role.context("an answer without the role")?.arn)
}
