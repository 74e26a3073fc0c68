//! The greedy account forwards events to another region faster than the link's rate. Another account's do not wait.

use anyhow::ensure;
use bascule_api::v1::{
    CreateRegionAcceptanceRequest, CreateRegionLinkRequest, DeleteRegionLinkRequest, IssueRegionLinkTokenRequest,
    RedeemRegionLinkTokenRequest, Target,
};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::principals::{allow, trust};
use bascule_tests::regions::{BUS, FORWARDER, FROM, Region, TO};

use super::resources::Rules;
use super::{DELIVERY_TIME, GREEDY, Greedy, OTHER, PATIENCE, PAUSE, Turn, repeat, turn};

const EVENTS_PER_SECOND: u32 = 50;
/// Of ten events each, at four times that rate.
const PUTS: usize = 240;
/// The other account's events, which last as long as those puts.
const OTHER_EVENTS: usize = 6;

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    let (far, operator) = (Box::pin(Region::start(&Region::plan(TO, 1))).await?, greedy.management().await?);
    Box::pin(link(&operator, &far)).await?;
    let (mut rules, mut names, [own, other]) = (Rules::default(), Vec::new(), greedy.both());
    let event = || entry(FORWARDER, "small", "{}");
    for client in greedy.both() {
        let service = trust(r#"{"Service":"events.amazonaws.com"}"#);
        let role_arn = client.role(FORWARDER, &service, &allow("events:PutEvents", "*")).await?;
        let name =
            rules.add(client, "", FORWARDER, vec![Target { role_arn, ..target("t", &far.bus_arn(BUS)) }]).await?;
        client.put_one(event()).await?;
        let first = client.settled("", &name, PATIENCE).await?;
        ensure!(first.iter().all(|it| it.delivered == 1), "{first:?}");
        names.push(name);
    }
    let take_all = repeat(PUTS, PAUSE, async |_| own.put(vec![event(); 10]).await.map(drop));
    let forward = repeat(OTHER_EVENTS, DELIVERY_TIME, async |_| {
        other.put_one(event()).await?;
        other.settled("", &names[1], DELIVERY_TIME).await.map(drop)
    });
    let played = turn("the rate of a link", Box::pin(async { tokio::try_join!(take_all, forward).map(drop) })).await;
    let backlog = own.deliveries("", &names[0]).await?;
    rules.delete().await?;
    let request = DeleteRegionLinkRequest { name: TO.to_owned(), ..Default::default() };
    operator.session().region_links().delete_region_link(request).await?;
    let played = played?;
    ensure!(backlog.iter().any(|it| it.pending > it.delivered), "the link was not too slow: {backlog:?}");
    Ok(played)
}

async fn link(operator: &Client, far: &Region) -> Outcome {
    let (mut from, mut to) = (operator.session().region_links(), far.client.session().region_links());
    let accounts = vec![GREEDY.to_owned(), OTHER.to_owned()];
    let link = CreateRegionLinkRequest {
        name: TO.to_owned(),
        endpoints: far.endpoints(),
        accounts: accounts.clone(),
        max_events_per_second: EVENTS_PER_SECOND,
        ..Default::default()
    };
    from.create_region_link(link).await?;
    let (name, buses) = (FROM.to_owned(), vec![far.bus_arn(BUS)]);
    to.create_region_acceptance(CreateRegionAcceptanceRequest { name, accounts, buses, ..Default::default() }).await?;
    let [own, other] = [GREEDY, OTHER].map(|account| format!("arn:aws:iam:{FROM}:{account}:root"));
    far.allow_puts_by(BUS, &[&own, &other]).await?;
    let request = IssueRegionLinkTokenRequest { name: TO.to_owned(), ..Default::default() };
    let token = from.issue_region_link_token(request).await?.into_inner().token;
    to.redeem_region_link_token(RedeemRegionLinkTokenRequest { name: FROM.to_owned(), token, ..Default::default() })
        .await?;
    Ok(())
}
