//! The three nodes, their faults, and the users who call them.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{DescribeClusterRequest, DescribeClusterResponse};
use bascule_api::client::Context;
use bascule_api::client::endpoints::Endpoints;
use bascule_api::v1::ListRulesRequest;
use bascule_tests::chance::SystemAmbient;
use bascule_tests::client::Client;
use bascule_tests::collector::{Collector as _, Fake, PROTOCOLS};
use bascule_tests::daemon::Daemon;
use bascule_tests::hung_disk::{self, Hang};
use bascule_tests::nodes::{Nodes, Plan, Ways};
use bascule_tests::peers::proxy::Proxy;
use bascule_tests::principals::{TestPrincipals, allow};
use bascule_tests::receiver::Receiver;
use bascule_tests::{Outcome, command};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::Mutex;
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::workloads::ACCOUNTS;
use crate::arguments::Arguments;
use crate::campaign::{PLANT, PLANTED_ENV};

/// The default of `node.groups`. The short form has one group for each node.
const GROUPS: u32 = 12;
/// The life of the users' certificates. The cluster's status reports one that is near its end.
const CERTIFICATE_SECONDS: i64 = 30 * 24 * 3_600;
/// How long `cluster replace` may wait.
const REPLACE_SECONDS: &str = "300";
/// The time for one answer about the cluster's status, as in the CLI.
const STATUS_LIMIT: Duration = Duration::from_secs(10);

/// What can happen to one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeFault {
    /// None of its syncs return.
    DiskHangs,
    /// Only the syncs of its audit log do not return. It leads the control group.
    AuditDiskHangs,
    /// It is frozen, and its connections stay open.
    Paused,
    /// Clients reach it, but the other nodes do not. It must be one of the first three.
    CutOff,
    /// It is killed. The repair is a new node at the same client address.
    Lost,
}

/// A user with the addresses of all nodes.
#[derive(Clone)]
pub struct Login {
    /// One context for each node.
    pub contexts: Vec<Context>,
    /// The same as a context file.
    pub file: PathBuf,
    /// A client that fails over between the nodes.
    pub endpoints: Endpoints,
}

impl Login {
    /// Writes the context file.
    pub fn write(nodes: &Nodes, name: &str, user: &Context) -> Outcome<Self> {
        let contexts = nodes.numbers().into_iter().map(|id| nodes.at(id, user)).collect::<Outcome<Vec<_>>>()?;
        let mut text = format!("endpoint = {}\n", json!(contexts.iter().map(|it| &it.endpoint).collect::<Vec<_>>()));
        for (key, pem) in [("ca", &user.ca), ("certificate", &user.cert), ("key", &user.key)] {
            let path = nodes.home().join(format!("{name}.{key}"));
            fs::write(&path, pem)?;
            fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
            text += &format!("{key} = \"{name}.{key}\"\n");
        }
        let file = nodes.home().join(format!("{name}.toml"));
        fs::write(&file, text)?;
        Ok(Self { endpoints: endpoints(&contexts)?, contexts, file })
    }

    /// A client with connections of its own, as another process would have.
    pub fn connect(&self) -> Outcome<Endpoints> {
        endpoints(&self.contexts)
    }

    fn run(&self, words: &[&str]) -> Outcome<String> {
        let said = command::run_with_context(&self.file, words)?;
        ensure!(said.code == Some(0), "`bascule {}` failed: {}{}", words.join(" "), said.output, said.errors);
        Ok(said.output)
    }
}

fn endpoints(contexts: &[Context]) -> Outcome<Endpoints> {
    Ok(Endpoints::new(contexts, Arc::new(SystemAmbient), Arc::new(SystemAmbient))?)
}

/// A cluster in which at most one node has a fault.
pub struct Cluster {
    /// The number of shard groups.
    pub groups: u32,
    /// A folder for files that the nodes use.
    pub folder: TempDir,
    /// The OTLP collector, behind the proxy to which the nodes send.
    pub collector: (Proxy, Fake),
    operator: Login,
    state: Mutex<ClusterState>,
}

struct ClusterState {
    nodes: Nodes,
    /// The id of the node at each address of a [`Login`].
    members: Vec<u64>,
    hang: Option<Hang>,
}

impl Cluster {
    /// Starts the nodes, and a webhook receiver that they trust. `bug` is planted in each node.
    pub async fn form(arguments: &Arguments, bug: Option<&str>) -> Outcome<(Self, Receiver)> {
        let folder = tempfile::Builder::new().prefix("bascule-production-").tempdir()?;
        let mut plan = Plan { ways: Ways::Straight, binary: arguments.daemon.clone(), ..Plan::zones(super::NODES) };
        plan.environment.push(hung_disk::environment(folder.path())?);
        // Member accounts deliver to the receivers too.
        plan = plan.set("delivery.allow_private=127.0.0.0/8 account=*");
        if let Some(bug) = bug {
            let binary = std::env::var_os(PLANTED_ENV)
                .context("run `./x campaign production --planted`, which builds the daemon")?;
            plan.binary = Some(binary.into());
            plan.environment.push((PLANT.0.into(), bug.into()));
        }
        let (proxy, collector) = (Proxy::start()?, Fake::start()?);
        proxy.forward_to(collector.address(PROTOCOLS[0]));
        if !arguments.is_short {
            (plan.groups, plan.ways) = (GROUPS, Ways::Relayed);
            plan = super::greed::settings(folder.path(), proxy.address())?
                .iter()
                .map(String::as_str)
                .fold(plan, Plan::set);
        }
        let nodes = Nodes::form(&plan).await?;
        let (receiver, operator) = (nodes.receiver()?, Login::write(&nodes, "operator", &nodes.context(1)?)?);
        let state = Mutex::new(ClusterState { members: nodes.numbers(), nodes, hang: None });
        Ok((Self { groups: plan.groups, folder, collector: (proxy, collector), operator, state }, receiver))
    }

    /// Creates the accounts, and returns a user of each.
    pub async fn create_accounts(&self, accounts: &[&str]) -> Outcome<Vec<Login>> {
        let principals = TestPrincipals::of(self.state.lock().await.nodes.node(1)?).await?;
        let mut logins = Vec::new();
        for &account in accounts {
            let exists = account == ACCOUNTS[0];
            let owner = if exists { principals.operator().clone() } else { principals.account(account, "").await? };
            logins.push(self.create_user(&owner, &format!("app-{account}"), &allow("*", "*")).await?);
        }
        Ok(logins)
    }

    /// Creates a user in the account of `owner`. With an empty policy it has no rights. The name is also that of its
    /// certificate, so it must contain the account's id.
    pub async fn create_user(&self, owner: &Client, name: &str, policy: &str) -> Outcome<Login> {
        let state = self.state.lock().await;
        let principals = TestPrincipals::of(state.nodes.node(1)?).await?;
        principals.user_by(owner, name, policy).await?;
        let user = principals.certificates().for_seconds(name, CERTIFICATE_SECONDS)?;
        // Only a certificate on record outlasts the removal of a node.
        let pki = state.nodes.node(1)?.pki();
        fs::write(pki.join("staged"), &user.cert)?;
        fs::rename(pki.join("staged"), pki.join(format!("issued-{name}.pem")))?;
        Login::write(&state.nodes, name, &user)
    }

    /// Runs the CLI as the operator.
    pub fn operate(&self, words: &[&str]) -> Outcome {
        block_in_place(|| self.operator.run(words)).map(drop)
    }

    /// Reads something from the node at the first address of each [`Login`].
    pub async fn of_first_node<T>(&self, read: impl FnOnce(&Daemon) -> Outcome<T>) -> Outcome<T> {
        let state = self.state.lock().await;
        block_in_place(|| read(state.nodes.node(state.members[0])?))
    }

    /// Waits until every node knows all changes so far, which a read makes it do.
    pub async fn await_views(&self) -> Outcome {
        for context in &self.operator.contexts {
            Client::connect(context).await?.session().rules().list_rules(ListRulesRequest::default()).await?;
        }
        Ok(())
    }

    /// Asks another node than this one for the cluster's status.
    pub async fn status_without(&self, id: u64) -> Outcome<DescribeClusterResponse> {
        let at = self.state.lock().await.members.iter().position(|member| *member != id).context("no other node")?;
        let ask = async {
            let client = Client::connect(&self.operator.contexts[at]).await?;
            Ok(client.session().cluster().describe_cluster(DescribeClusterRequest {}).await?.into_inner())
        };
        timeout(STATUS_LIMIT, Box::pin(ask)).await.context("the node does not answer")?
    }

    /// Chooses the node for a fault. Successive choices reach every address. Returns 0, which no node has, if the fault
    /// needs the control group's leader and there is none.
    pub async fn choose(&self, fault: NodeFault, choice: u64) -> u64 {
        if fault == NodeFault::AuditDiskHangs {
            let status = self.status_without(0).await.unwrap_or_default();
            return status.groups.first().map_or(0, |control| control.leader_node_id);
        }
        let members = &self.state.lock().await.members;
        members[(choice as usize).wrapping_add(fault as usize) % members.len()]
    }

    /// Begins a fault.
    pub async fn inject(&self, fault: NodeFault, id: u64) -> Outcome {
        let ClusterState { nodes, hang, .. } = &mut *self.state.lock().await;
        let node = nodes.node_mut(id)?;
        match fault {
            NodeFault::DiskHangs => *hang = Some(Hang::under(node.home())?),
            NodeFault::AuditDiskHangs => *hang = Some(Hang::under(&node.data().join("audit"))?),
            NodeFault::Paused => block_in_place(|| node.pause())?,
            NodeFault::CutOff => nodes.links().cut_off(id)?,
            NodeFault::Lost => block_in_place(|| node.kill9())?,
        }
        Ok(())
    }

    /// Ends a fault.
    pub async fn repair(&self, fault: NodeFault, id: u64) -> Outcome {
        let mut state = self.state.lock().await;
        match fault {
            NodeFault::DiskHangs | NodeFault::AuditDiskHangs => state.hang = None,
            NodeFault::Paused => state.nodes.node(id)?.go_on()?,
            NodeFault::CutOff => state.nodes.links().heal()?,
            NodeFault::Lost => block_in_place(|| self.replace(&mut state, id))?,
        }
        Ok(())
    }

    /// Follows the manual. The removal also rotates the cluster's keys.
    fn replace(&self, state: &mut ClusterState, id: u64) -> Outcome {
        let created = self.operator.run(&["cluster", "token", "create", "--zone", state.nodes.zone(id)?])?;
        let created: Value = serde_json::from_str(&created)?;
        // All nodes share one disk, which the data of several lost nodes would fill.
        fs::remove_dir_all(state.nodes.node(id)?.data())?;
        let new = state.nodes.admit_in_place_of(id, created["Token"].as_str().context("no token")?)?;
        state.members.iter_mut().filter(|member| **member == id).for_each(|member| *member = new);
        self.operator.run(&["cluster", "replace", &id.to_string(), "--yes", "--wait", REPLACE_SECONDS]).map(drop)
    }

    /// Copies the logs of all nodes into a folder, in place of its content.
    pub async fn keep_logs(&self, folder: &Path) -> Outcome {
        let _ = fs::remove_dir_all(folder);
        fs::create_dir_all(folder)?;
        let nodes = &self.state.lock().await.nodes;
        for id in nodes.numbers() {
            // A node that could not start has put its log into the error.
            if let Ok(node) = nodes.node(id) {
                fs::copy(node.log_path(), folder.join(format!("node-{id}.log")))?;
            }
        }
        Ok(())
    }
}
