//! The greedy account keeps a node's discovery busy with new kinds of events. Another account's schema does not wait.

use std::time::{Duration, Instant};

use bascule_api::v1::{CreateDiscovererRequest, DeleteDiscovererRequest, DescribeSchemaRequest};
use bascule_tests::client::entry;
use bascule_tests::{Outcome, wait};

use super::{GREEDY, Greedy, OTHER, PAUSE, TURN, Turn, turn};

const NAME: &str = "all";
/// Writing one round of the greedy account takes more than twice as long.
const SCHEMA_TIME: Duration = Duration::from_secs(4);

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    for (client, account) in greedy.both().into_iter().zip([GREEDY, OTHER]) {
        let event_bus_arn = format!("arn:aws:events:us-east-1:{account}:event-bus/default");
        let request = CreateDiscovererRequest { name: NAME.to_owned(), event_bus_arn, ..Default::default() };
        client.session().discoverers().create_discoverer(request).await?;
    }
    let began = Instant::now();
    let kinds = || (0..).take_while(|_| began.elapsed() < TURN).map(|number| format!("Kind{number}"));
    let take_all = async {
        for kind in kinds() {
            greedy.clients[0].put_one(entry("greedy", &kind, "{}")).await?;
            tokio::time::sleep(PAUSE).await;
        }
        Outcome::Ok(())
    };
    let discover = async {
        for kind in kinds() {
            greedy.other.put_one(entry("other", &kind, "{}")).await?;
            let (registry_name, name) = ("discovered-schemas".to_owned(), format!("other@{kind}"));
            let request = DescribeSchemaRequest { registry_name, name, ..Default::default() };
            let describe = async || Ok(greedy.other.session().schemas().describe_schema(request.clone()).await.ok());
            wait::until_every(wait::LONG_PAUSE, "another account's schema", SCHEMA_TIME, describe).await?;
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
