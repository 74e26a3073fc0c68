//! Lets one account make more changes at once than the control group's leader takes.

use std::cell::Cell;

use bascule_tests::Outcome;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::TestPrincipals;
use futures_util::future::{join, join_all};

use super::{MEMBER, SHOP};

#[tokio::test(flavor = "multi_thread")]
async fn one_accounts_changes_do_not_get_those_of_another_refused() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (quiet, mut connections) = (principals.account(MEMBER, "").await?, Vec::new());
    for _ in 0..5 {
        connections.push(Client::operator(&daemon).await?);
    }
    let is_done = &Cell::new(false);
    let flood = connections.iter().cycle().take(600).map(|busy| async move {
        while !is_done.get() {
            drop(busy.rule("", "busy", SHOP).await);
        }
    });
    let changes = async {
        let mut results = Vec::new();
        for number in 0..10 {
            results.push(quiet.rule("", &format!("quiet-{number}"), SHOP).await);
        }
        is_done.set(true);
        results
    };
    for result in join(join_all(flood), changes).await.1 {
        result?;
    }
    daemon.end()
}
