//! Lets one account's targets hang, while another account's must still get their events.

use bascule_tests::Outcome;
use bascule_tests::client::{Client, signing, target_with_longest_timeout};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::TestPrincipals;
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{self, WAIT_TIMEOUT};

use super::{MEMBER, SHOP, order};

/// Five targets hang on 20 events each. `held` attempts are their account's share.
async fn check(options: Options, event_bytes: usize, held: usize) -> Outcome {
    let mut daemon = Daemon::start(&options.set("node.groups=1"))?;
    let (principals, receiver) = (TestPrincipals::of(&daemon).await?, Receiver::start(&daemon)?);
    let (quiet, busy): (&Client, _) = (principals.operator(), principals.account(MEMBER, "").await?);
    quiet.webhook("fast", SHOP, &receiver.url("/ok")).await?;
    let arn = busy.destination("slow", &receiver.url("/hang"), signing()).await?;
    busy.rule("", "slow", SHOP).await?;
    busy.targets("", "slow", (0..5).map(|nth| target_with_longest_timeout(&format!("t{nth}"), &arn)).collect()).await?;
    for _ in 0..20 {
        busy.put_one(order(event_bytes)).await?;
    }
    let arrived = async |path: &str, least: usize| {
        let count = async || Ok(Some(receiver.at(path)?.len()).filter(|count| *count >= least));
        wait::until_every(wait::LONG_PAUSE, &format!("{least} calls reach {path}"), WAIT_TIMEOUT, count).await
    };
    arrived("/hang", held).await?;
    quiet.put_one(order(event_bytes)).await?;
    arrived("/ok", 1).await?;
    // Calls time out after a minute, and others then take their place.
    let times: Vec<u64> = receiver.at("/hang")?.iter().map(|call| call.time_ms).collect();
    let at_once = times.iter().filter(|time_ms| **time_ms < times[0] + 30_000).count();
    assert!(at_once <= held, "{at_once} calls were in flight");
    daemon.kill9()
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_targets_leave_attempts_to_other_accounts() -> Outcome {
    check(Options::small().set("delivery.max_unconfirmed_deliveries=32"), 1, 24).await
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_targets_leave_memory_to_other_accounts() -> Outcome {
    // An attempt counts its event twice, and the share is 96 MiB.
    check(Options::small(), 900_000, 55).await
}
