//! Two test clusters in different regions, with proxies between them that can cut or delay the link.
//!
//! In: how many nodes each region has.
//! Out: running regions; shortcuts that link them, forward events, and read what arrived.
//! Never: a fixed port, or an endpoint of a link that bypasses the proxies.

pub mod drill;
pub mod findings;
pub mod sender;

use std::time::Duration;

use anyhow::Context as _;
use bascule_api::v1::{
    CreateRegionAcceptanceRequest, CreateRegionLinkRequest, DeleteRegionAcceptanceRequest, DeleteRegionLinkRequest,
    DescribeRegionLinkRequest, GetRegionAcceptanceStatusRequest, GetRegionLinkStatusRequest,
    IssueRegionLinkTokenRequest, PutEventsRequestEntry, PutPermissionRequest, RedeemRegionLinkTokenRequest,
    RegionLinkState, RegionLinkStatus, Target,
};
use serde_json::{Value, json};

use crate::Outcome;
use crate::client::{Client, entry, secret, target};
use crate::daemon::Daemon;
use crate::ledger::Counts;
use crate::nodes::{Nodes, Plan, Ways};
use crate::peers::proxy::{Mode, Proxy};
use crate::principals::{ACCOUNT, allow, trust};
use crate::wait::{self, LONG_PAUSE, WAIT_TIMEOUT};

/// The sending region.
pub const FROM: &str = "us-east-1";
/// The receiving region.
pub const TO: &str = "eu-west-1";
/// The bus that both regions have.
pub const BUS: &str = "orders";
/// The name of the sender's rule, of its forwarder, and of the forwarder's role.
pub const FORWARDER: &str = "forward";
/// The name of the receiver's rule, of its target, and of its queue.
pub const ARRIVED: &str = "arrived";
/// `source` of the events that both rules match.
pub const SOURCE: &str = "test.regions";
/// The pattern of both rules.
pub const PATTERN: &str = r#"{"source":["test.regions"]}"#;
/// Maximum entries of one put.
const PUT_LIMIT_ENTRIES: usize = 10;

/// An event on [`BUS`] that both rules match.
#[must_use]
pub fn order(detail_type: &str, detail: &str) -> PutEventsRequestEntry {
    PutEventsRequestEntry { event_bus_name: BUS.to_owned(), ..entry(SOURCE, detail_type, detail) }
}

/// One cluster. Its management account is [`ACCOUNT`] in every region.
#[derive(Debug)]
pub struct Region {
    /// The region's name.
    pub name: String,
    /// Its nodes.
    pub nodes: Nodes,
    /// The operator's client at node 1.
    pub client: Client,
    /// The proxy in front of each node's `listen.region`, from node 1 on.
    pub proxies: Vec<Proxy>,
}

impl Region {
    /// Plans a region of `count` nodes, with as many shard groups.
    #[must_use]
    pub fn plan(name: &str, count: u32) -> Plan {
        Plan { region: name.to_owned(), has_region_listener: true, ways: Ways::Relayed, ..Plan::zones(count) }
    }

    /// Starts all nodes of the plan, and creates [`BUS`].
    ///
    /// # Errors
    /// Fails if the cluster does not form.
    pub async fn start(plan: &Plan) -> Outcome<Self> {
        Self::of(&plan.region, Box::pin(Nodes::form(plan)).await?).await
    }

    /// Like [`Region::start`], for a cluster whose first node is running.
    ///
    /// # Errors
    /// Fails if node 1 refuses a call, or no port is free.
    pub async fn of(name: &str, nodes: Nodes) -> Outcome<Self> {
        let mut proxies = Vec::new();
        for number in nodes.numbers() {
            let proxy = Proxy::start()?;
            proxy.forward_to(nodes.region_address(number)?);
            proxies.push(proxy);
        }
        let client = nodes.client(1).await?;
        client.bus(BUS).await?;
        Ok(Self { name: name.to_owned(), nodes, client, proxies })
    }

    /// Node 1.
    ///
    /// # Errors
    /// As [`Nodes::node`].
    pub fn daemon(&self) -> Outcome<&Daemon> {
        self.nodes.node(1)
    }

    /// The endpoints for a link to this region.
    #[must_use]
    pub fn endpoints(&self) -> Vec<String> {
        self.proxies.iter().map(|proxy| proxy.address().to_string()).collect()
    }

    /// The endpoint of one node.
    ///
    /// # Errors
    /// Fails if there is no such node.
    pub fn endpoint(&self, number: u64) -> Outcome<String> {
        let found = (1..).zip(self.endpoints()).find(|(of, _): &(u64, String)| *of == number);
        Ok(found.with_context(|| format!("there is no node {number}"))?.1)
    }

    /// The ARN of a bus of the management account.
    #[must_use]
    pub fn bus_arn(&self, bus: &str) -> String {
        format!("arn:aws:events:{}:{ACCOUNT}:event-bus/{bus}", self.name)
    }

    /// Sets the mode of all proxies in front of this region.
    pub fn set_proxies(&self, mode: Mode) {
        self.proxies.iter().for_each(|proxy| proxy.set(mode));
    }

    /// Replaces the policy of `bus` with one that lets the principal with this ARN put events.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn allow_puts(&self, bus: &str, principal: &str) -> Outcome {
        self.allow_puts_by(bus, &[principal]).await
    }

    /// Like [`Region::allow_puts`], for several principals.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn allow_puts_by(&self, bus: &str, principals: &[&str]) -> Outcome {
        let statement = json!({
            "Sid": "Forwarders",
            "Effect": "Allow",
            "Principal": {"AWS": principals},
            "Action": "events:PutEvents",
            "Resource": self.bus_arn(bus),
        });
        let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
        let request = PutPermissionRequest { event_bus_name: bus.to_owned(), policy, ..Default::default() };
        self.client.session().event_buses().put_permission(request).await?;
        Ok(())
    }
}

/// A sending and a receiving region.
#[derive(Debug)]
pub struct Pair {
    /// The sender, [`FROM`].
    pub from: Region,
    /// The receiver, [`TO`].
    pub to: Region,
}

impl Pair {
    /// Starts two regions of `nodes` nodes each, which are not linked.
    ///
    /// # Errors
    /// As [`Region::start`].
    pub async fn start(nodes: u32) -> Outcome<Self> {
        Self::start_with(&Region::plan(FROM, nodes), &Region::plan(TO, nodes)).await
    }

    /// Like [`Pair::start`], with plans that come from [`Region::plan`].
    ///
    /// # Errors
    /// As [`Region::start`].
    pub async fn start_with(from: &Plan, to: &Plan) -> Outcome<Self> {
        Ok(Self { from: Box::pin(Region::start(from)).await?, to: Box::pin(Region::start(to)).await? })
    }

    /// The link that [`Pair::link`] creates.
    #[must_use]
    pub fn link_request(&self) -> CreateRegionLinkRequest {
        CreateRegionLinkRequest { name: self.to.name.clone(), endpoints: self.to.endpoints(), ..Default::default() }
    }

    /// The acceptance that [`Pair::link`] creates: [`ACCOUNT`] may send to [`BUS`].
    #[must_use]
    pub fn acceptance_request(&self) -> CreateRegionAcceptanceRequest {
        CreateRegionAcceptanceRequest {
            name: self.from.name.clone(),
            accounts: vec![ACCOUNT.to_owned()],
            buses: vec![self.to.bus_arn(BUS)],
            ..Default::default()
        }
    }

    /// Creates the link and the acceptance, and pairs them.
    ///
    /// # Errors
    /// As [`Pair::pair_again`].
    pub async fn link(&self) -> Outcome {
        self.link_with(self.link_request(), self.acceptance_request()).await
    }

    /// Like [`Pair::link`], with other settings.
    ///
    /// # Errors
    /// As [`Pair::pair_again`].
    pub async fn link_with(&self, link: CreateRegionLinkRequest, acceptance: CreateRegionAcceptanceRequest) -> Outcome {
        self.from.client.session().region_links().create_region_link(link).await?;
        self.to.client.session().region_links().create_region_acceptance(acceptance).await?;
        Box::pin(self.pair_again()).await
    }

    /// Issues a link token at the sender.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn token(&self) -> Outcome<String> {
        let request = IssueRegionLinkTokenRequest { name: self.to.name.clone(), ..Default::default() };
        let answer = self.from.client.session().region_links().issue_region_link_token(request).await?.into_inner();
        Ok(answer.token.context("an answer without the token")?.value)
    }

    /// Redeems a new link token at the receiver, and waits until the link is paired.
    ///
    /// # Errors
    /// Fails if a call is rejected, or on timeout.
    pub async fn pair_again(&self) -> Outcome {
        let token = secret(&self.token().await?);
        let request = RedeemRegionLinkTokenRequest { name: self.from.name.clone(), token, ..Default::default() };
        self.to.client.session().region_links().redeem_region_link_token(request).await?;
        self.paired().await
    }

    /// Waits until the link is paired.
    ///
    /// # Errors
    /// Fails on timeout, with the link's status.
    pub async fn paired(&self) -> Outcome {
        let paired = wait::until_every(LONG_PAUSE, "the link is paired", WAIT_TIMEOUT, async || {
            let request = DescribeRegionLinkRequest { name: self.to.name.clone(), ..Default::default() };
            let answer = self.from.client.session().region_links().describe_region_link(request).await?.into_inner();
            Ok(answer.region_link.filter(|link| link.state() == RegionLinkState::Paired).map(drop))
        });
        let paired = Box::pin(paired).await;
        self.explained(paired).await
    }

    /// Forwards the events of [`order`] to the queue [`ARRIVED`] of the receiver. Returns the sender's control index.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn forward(&self) -> Outcome<u64> {
        let far = &self.to.client;
        let queue = far.queue(ARRIVED).await?;
        far.rule(BUS, ARRIVED, PATTERN).await?;
        far.targets(BUS, ARRIVED, vec![target(ARRIVED, &queue)]).await?;
        Box::pin(self.forward_to_bus()).await
    }

    /// Like [`Pair::forward`], without a rule or a queue at the receiver. The role may put events on any bus.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn forward_to_bus(&self) -> Outcome<u64> {
        self.to.allow_puts(BUS, &format!("arn:aws:iam:{}:{ACCOUNT}:root", self.from.name)).await?;
        let near = &self.from.client;
        let service = trust(r#"{"Service":"events.amazonaws.com"}"#);
        near.role(FORWARDER, &service, &allow("events:PutEvents", "*")).await?;
        near.rule(BUS, FORWARDER, PATTERN).await?;
        near.targets(BUS, FORWARDER, vec![self.forwarder(FORWARDER, BUS)]).await
    }

    /// A target for `bus` of the receiver, with the role that [`Pair::forward`] creates.
    #[must_use]
    pub fn forwarder(&self, id: &str, bus: &str) -> Target {
        Target { role_arn: format!("arn:aws:iam::{ACCOUNT}:role/{FORWARDER}"), ..target(id, &self.to.bus_arn(bus)) }
    }

    /// Puts `count` events at the sender, whose `detail.mark` counts from 0, and returns their ids.
    ///
    /// # Errors
    /// Fails if an entry is rejected.
    pub async fn put(&self, count: usize) -> Outcome<Vec<String>> {
        let entries: Vec<_> = (0..count).map(|mark| order("placed", &format!(r#"{{"mark":"{mark}"}}"#))).collect();
        let mut ids = Vec::new();
        for entries in entries.chunks(PUT_LIMIT_ENTRIES) {
            ids.extend(self.from.client.put(entries.to_vec()).await?);
        }
        Ok(ids)
    }

    /// Waits until the forwarder has nothing pending, then takes all events out of the receiver's queue.
    ///
    /// # Errors
    /// Fails on timeout, with the link's status.
    pub async fn arrived(&self) -> Outcome<Vec<Value>> {
        let settled = self.from.client.settled(BUS, FORWARDER, WAIT_TIMEOUT).await;
        self.explained(settled).await?;
        Box::pin(self.arrived_so_far()).await
    }

    /// Like [`Pair::arrived`], without waiting for what is pending at the sender.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn arrived_so_far(&self) -> Outcome<Vec<Value>> {
        self.to.client.settled(BUS, ARRIVED, WAIT_TIMEOUT).await?;
        let messages = self.to.client.drain(ARRIVED).await?;
        messages.iter().map(|message| Ok(serde_json::from_str(&message.body)?)).collect()
    }

    /// The forwarder's delivery counters.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn counts(&self) -> Outcome<Counts> {
        self.from.client.counts(BUS, FORWARDER, FORWARDER).await
    }

    /// The status of the link, at the sender.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn link_status(&self) -> Outcome<RegionLinkStatus> {
        let request = GetRegionLinkStatusRequest { name: self.to.name.clone() };
        let answer = self.from.client.session().region_links().get_region_link_status(request).await?.into_inner();
        answer.status.context("an answer without the status")
    }

    /// The status of the acceptance, at the receiver.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn acceptance_status(&self) -> Outcome<RegionLinkStatus> {
        let request = GetRegionAcceptanceStatusRequest { name: self.from.name.clone() };
        let answer = self.to.client.session().region_links().get_region_acceptance_status(request).await?.into_inner();
        answer.status.context("an answer without the status")
    }

    /// Adds the link's status to an error, since that usually names the cause.
    ///
    /// # Errors
    /// Fails if `outcome` is an error.
    pub async fn explained<T>(&self, outcome: Outcome<T>) -> Outcome<T> {
        match outcome {
            Ok(value) => Ok(value),
            Err(error) => Err(error.context(format!("the link's status: {:?}", Box::pin(self.link_status()).await))),
        }
    }

    /// Revokes the link, at the sender.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn revoke_link(&self) -> Outcome {
        let request = DeleteRegionLinkRequest { name: self.to.name.clone(), ..Default::default() };
        self.from.client.session().region_links().delete_region_link(request).await?;
        Ok(())
    }

    /// Revokes the acceptance, at the receiver.
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn revoke_acceptance(&self) -> Outcome {
        let request = DeleteRegionAcceptanceRequest { name: self.from.name.clone(), ..Default::default() };
        self.to.client.session().region_links().delete_region_acceptance(request).await?;
        Ok(())
    }

    /// Closes all connections to the receiver, and each new one.
    pub fn cut(&self) {
        self.to.set_proxies(Mode::Dead);
    }

    /// Ends a cut or a delay.
    pub fn heal(&self) {
        self.delay(Duration::ZERO);
    }

    /// Adds this time to each round trip to the receiver.
    pub fn delay(&self, delay: Duration) {
        self.to.set_proxies(Mode::Forward(delay));
    }
}
