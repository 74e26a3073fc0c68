//! The greedy account tests a target that never answers, until one node runs no more tests for it.

use anyhow::Context as _;
use bascule_api::admin::v1::TestTargetRequest;
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, signing, target_with_longest_timeout};
use bascule_tests::receiver::Receiver;
use tokio::task::JoinSet;
use tonic::{Request, Status};

use super::resources::Rules;
use super::{Greedy, LONG_CALL, PAUSE, Turn, exhaust, turn};

const NAME: &str = "tested";

pub(super) async fn play(greedy: &Greedy<'_>, rules: &mut Rules) -> Outcome<Turn> {
    let (receiver, mut targets) = (greedy.world.cluster.of_first_node(Receiver::start).await?, Vec::new());
    for (client, path) in greedy.both().into_iter().zip(["/hang", "/ok"]) {
        let arn = client.destination(NAME, &receiver.url(path), signing()).await?;
        targets
            .push((client.clone(), rules.add(client, "", NAME, vec![target_with_longest_timeout(NAME, &arn)]).await?));
    }
    let (mut tests, mut is_refused) = (JoinSet::new(), false);
    let take_all = exhaust(5 * PAUSE, async |_| {
        tests.spawn(test(targets[0].clone()));
        if let Some(Ok(Err(refusal))) = tests.try_join_next() {
            is_refused |= refusal.message().contains("for this account");
        }
        test(targets[1].clone()).await.context("another account was refused")?;
        Ok(is_refused)
    });
    turn("tests of targets", Box::pin(take_all)).await
}

async fn test((client, rule): (Client, String)) -> Result<(), Status> {
    let (target_id, sample) = (NAME.to_owned(), Some(entry(NAME, "sample", "{}")));
    let mut request = Request::new(TestTargetRequest { rule, target_id, sample, ..Default::default() });
    request.set_timeout(LONG_CALL);
    client.session().target_controls().test_target(request).await.map(drop)
}
