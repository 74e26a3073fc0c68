//! A Bascule cluster with its clients, its rules and the events that they match.

use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use bascule_api::admin::v1::UpdateQuotasRequest;
use bascule_api::v1::{PutEventsRequestEntry, Target};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use tokio::task::JoinSet;

use crate::events;

/// The number of rules on the bus. An event matches at most one.
pub const RULES: u64 = 1_000;
/// Shard groups: the default of a cluster.
const GROUPS: u32 = 12;
/// The total number of client connections, across all nodes.
pub const CONNECTIONS: usize = 6;
/// The number of rules created concurrently.
const MAKERS: usize = 8;

/// The cluster.
pub struct Cluster {
    /// The daemons.
    pub nodes: Nodes,
    clients: Vec<Client>,
}

impl Cluster {
    /// Forms a cluster of `count` nodes in `home`, each in a zone of its own and with the additional `setting`.
    ///
    /// # Errors
    /// Fails if a daemon does not start or rejects a connection.
    pub async fn form(home: &Path, count: u32, binary: Option<PathBuf>, setting: &str) -> Outcome<Self> {
        fs::create_dir_all(home)?;
        let plan =
            Plan { groups: GROUPS, home: Some(home.to_owned()), binary, ways: Ways::Straight, ..Plan::zones(count) };
        let plan = plan
            .set("log.level=warn")
            // Raise the rate limits, since all load comes from one principal on one bus.
            .set("limits.principal_calls_per_second=1000000")
            .set("limits.bus_events_per_second=10000000")
            .set(setting);
        let nodes = Nodes::form(&plan).await?;
        let mut clients = Vec::new();
        for nth in 0..CONNECTIONS as u64 {
            clients.push(nodes.client(nth % u64::from(count) + 1).await?);
        }
        Ok(Self { nodes, clients })
    }

    /// Creates [`RULES`] rules with this target. The rule `rule-N` matches the kind `kind-N`.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn create_rules(&self, target: Option<Target>) -> Outcome {
        let quotas = UpdateQuotasRequest { rules_per_event_bus: Some(2_000), ..UpdateQuotasRequest::default() };
        self.client(0).session().quotas().update_quotas(quotas).await?;
        let mut makers = JoinSet::new();
        for maker in 0..MAKERS {
            let (client, target) = (self.client(maker).clone(), target.clone());
            makers.spawn(async move {
                for number in (maker as u64..RULES).step_by(MAKERS) {
                    let name = format!("rule-{number}");
                    client.rule("", &name, &pattern(&format!("kind-{number}"))).await?;
                    if let Some(target) = &target {
                        client.targets("", &name, vec![target.clone()]).await?;
                    }
                }
                Outcome::Ok(())
            });
        }
        while let Some(made) = makers.join_next().await {
            made??;
        }
        self.nodes.whole(FORM_LIMIT).await
    }

    /// Returns a caller's connection. Consecutive callers use different nodes.
    pub fn client(&self, caller: usize) -> &Client {
        &self.clients[caller % self.clients.len()]
    }

    /// Builds an event with the chosen content.
    pub fn event(&self, number: Option<u64>, kind: impl Display) -> PutEventsRequestEntry {
        entry("bench", "Benched", &events::detail(number, kind))
    }

    /// Puts events in one call and returns their number.
    ///
    /// # Errors
    /// Fails if the call or an event is rejected.
    pub async fn put(&self, caller: usize, entries: Vec<PutEventsRequestEntry>) -> Outcome<u64> {
        let count = entries.len();
        let ids = self.client(caller).put(entries).await?;
        ensure!(ids.len() == count, "{} answers to {count} entries", ids.len());
        Ok(count as u64)
    }

    /// Returns the daemons' process ids.
    ///
    /// # Errors
    /// Fails if a daemon is not running.
    pub fn pids(&self) -> Outcome<Vec<u32>> {
        self.nodes.numbers().into_iter().map(|number| self.nodes.node(number)?.pid()).collect()
    }
}

/// Returns the pattern that matches the events of one kind.
pub fn pattern(kind: &str) -> String {
    format!(r#"{{"source":["bench"],"detail-type":["Benched"],"detail":{{"kind":["{kind}"]}}}}"#)
}
