//! The greedy account asks one node for more short work at once than it runs at a time. Another account then asks too.

use anyhow::Context as _;
use bascule_api::admin::v1::LookupEventsRequest;
use bascule_api::iam::v1::{CheckPolicyRequest, SimulatePrincipalPolicyRequest};
use bascule_api::v1::{
    CreateEncryptionKeyRequest, DescribeQueueRequest, GetDiscoveredSchemaRequest, GetMetricDataRequest, SchemaType,
    SearchEventsRequest,
};
use bascule_tests::Outcome;
use bascule_tests::client::Client;
use bascule_tests::principals::allow;
use futures_util::future::try_join_all;

use super::resources::fill_queue;
use super::{GREEDY, Greedy, OTHER, PAUSE, Turn, repeat, turn};

#[derive(Debug, Clone, Copy)]
enum Work {
    Change,
    Simulation,
    PolicyAnalysis,
    SchemaAnalysis,
    AuditLookup,
    MetricsRead,
    HistorySearch,
    Count,
    ProviderCall,
}

/// Each with a number of calls that is more than a node runs at a time.
const WORK: [(Work, usize); 9] = [
    (Work::Change, 80),
    (Work::Simulation, 16),
    (Work::PolicyAnalysis, 16),
    (Work::SchemaAnalysis, 16),
    (Work::AuditLookup, 16),
    (Work::MetricsRead, 80),
    (Work::HistorySearch, 16),
    (Work::Count, 100),
    (Work::ProviderCall, 20),
];
const ROUNDS: usize = 2;
const QUEUE: &str = "counted";

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    for client in greedy.both() {
        fill_queue(client, QUEUE, 12_000, "x").await?;
    }
    let take_all = repeat(ROUNDS * WORK.len(), 15 * PAUSE, async |number| {
        let (work, count) = WORK[number % WORK.len()];
        let ask = |client, account, nth| Box::pin(ask(work, client, account, format!("short-{number}-{nth}")));
        let own = try_join_all((0..count).map(|nth| ask(&greedy.clients[0], GREEDY, nth)));
        let other = async { ask(&greedy.other, OTHER, 0).await.context("another account was refused") };
        tokio::try_join!(own, other).map(drop).with_context(|| format!("{work:?}"))
    });
    turn("short work of each kind", Box::pin(take_all)).await
}

async fn ask(work: Work, client: &Client, account: &str, name: String) -> Outcome {
    let (session, event_bus_name) = (client.session(), "default".to_owned());
    match work {
        Work::Change => drop(client.queue(&name).await?),
        Work::Simulation => {
            let policy_source_arn = format!("arn:aws:iam::{account}:user/app-{account}");
            let action_names = vec!["events:PutEvents".to_owned()];
            let request = SimulatePrincipalPolicyRequest { policy_source_arn, action_names, ..Default::default() };
            session.authorization().simulate_principal_policy(request).await?;
        }
        Work::PolicyAnalysis => {
            let request = CheckPolicyRequest {
                kind: "identity".to_owned(),
                document: allow("events:*", "*"),
                ..Default::default()
            };
            session.analysis().check_policy(request).await?;
        }
        Work::SchemaAnalysis => {
            let events = vec![r#"{"source":"shop","detail-type":"order","detail":{"total":1}}"#.to_owned()];
            let request = GetDiscoveredSchemaRequest { events, r#type: SchemaType::JsonSchema202012.into() };
            session.discoverers().get_discovered_schema(request).await?;
        }
        Work::AuditLookup => {
            session.audit().lookup_events(LookupEventsRequest { page_size: 1, ..Default::default() }).await?;
        }
        Work::MetricsRead => {
            let metric_names = vec!["EventsPublished".to_owned()];
            let request = GetMetricDataRequest { metric_names, event_bus_name, ..Default::default() };
            session.metrics().get_metric_data(request).await?;
        }
        Work::HistorySearch => {
            let request = SearchEventsRequest { event_bus_name, page_size: 1, ..Default::default() };
            session.event_history().search_events(request).await?;
        }
        Work::Count => {
            let request = DescribeQueueRequest { queue_name: QUEUE.to_owned(), ..Default::default() };
            session.queues().describe_queue(request).await?;
        }
        Work::ProviderCall => {
            let request = CreateEncryptionKeyRequest { name, ..Default::default() };
            session.encryption_keys().create_encryption_key(request).await?;
        }
    }
    Ok(())
}
