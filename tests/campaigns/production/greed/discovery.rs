//! The greedy account keeps a node's discovery busy with new kinds of events. Another account's schema does not wait.

use std::time::{Duration, Instant};

use anyhow::bail;
use bascule_api::v1::{CreateDiscovererRequest, DeleteDiscovererRequest, DescribeSchemaRequest};
use bascule_tests::client::{Client, entry};
use bascule_tests::{Outcome, wait};
use tonic::{Code, Status};

use super::{GREEDY, Greedy, OTHER, PAUSE, Turn, turn};

const NAME: &str = "all";
/// Writing one round of the greedy account takes more than twice as long.
const SCHEMA_TIME: Duration = Duration::from_secs(4);
/// Each round is twice as long as the one before, so they reach that length in the first half of this time.
const SPAN: Duration = Duration::from_secs(30);

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    for (client, account) in greedy.both().into_iter().zip([GREEDY, OTHER]) {
        let event_bus_arn = format!("arn:aws:events:us-east-1:{account}:event-bus/default");
        let request = CreateDiscovererRequest { name: NAME.to_owned(), event_bus_arn, ..Default::default() };
        client.session().discoverers().create_discoverer(request).await?;
    }
    let began = Instant::now();
    let kinds = || (0..).take_while(|_| began.elapsed() < SPAN).map(|number| format!("Kind{number}"));
    let take_all = async {
        let mut sent = Vec::new();
        for kind in kinds() {
            tokio::join!(greedy.clients[0].put_one(entry("greedy", &kind, "{}")), tokio::time::sleep(PAUSE)).0?;
            sent.push((kind, Instant::now()));
        }
        for (kind, _) in sent.iter().rev().filter(|(_, at)| at.elapsed() > SCHEMA_TIME) {
            let described = Box::pin(describe(&greedy.clients[0], "greedy", kind)).await;
            if described.is_err_and(|it| it.code() == Code::NotFound) {
                return Outcome::Ok(());
            }
        }
        bail!("the discovery kept up with {} kinds of the greedy account", sent.len())
    };
    let discover = async {
        for kind in kinds() {
            greedy.other.put_one(entry("other", &kind, "{}")).await?;
            let is_there = async || Ok(Box::pin(describe(&greedy.other, "other", &kind)).await.ok());
            wait::until_every(wait::LONG_PAUSE, "another account's schema", SCHEMA_TIME, is_there).await?;
        }
        Ok(())
    };
    let played =
        turn("the discovery of schemas", Box::pin(async { tokio::try_join!(take_all, discover).map(drop) })).await;
    for client in greedy.both() {
        let request = DeleteDiscovererRequest { name: NAME.to_owned(), ..Default::default() };
        client.session().discoverers().delete_discoverer(request).await?;
    }
    played
}

async fn describe(client: &Client, source: &str, kind: &str) -> Result<(), Status> {
    let (registry_name, name) = ("discovered-schemas".to_owned(), format!("{source}@{kind}"));
    let request = DescribeSchemaRequest { registry_name, name, ..Default::default() };
    client.session().schemas().describe_schema(request).await.map(drop)
}
